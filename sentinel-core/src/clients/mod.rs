//! What clients, scripts and starting servers are told, and who may ask.

pub mod acl;
pub mod address_wait;
pub mod boot_role;
pub mod credentials;
pub mod events;
pub mod scripts;
pub mod stale_reads;
