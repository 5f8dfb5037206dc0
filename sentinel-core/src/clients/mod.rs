//! Decides what a sentinel reports to clients, scripts and starting servers, and controls their access.

pub mod acl;
pub mod address_wait;
pub mod boot_role;
pub mod credentials;
pub mod events;
pub mod late_address;
pub mod scripts;
pub mod stale_reads;
