//! Defines [`types::Config`] and its parts, with the tokenising and validation of individual directives.

pub(super) mod access;
pub(super) mod acl;
pub mod ciphers;
pub(super) mod kind;
pub(super) mod known;
pub(super) mod learned;
pub(super) mod limits;
pub(super) mod lines;
pub(super) mod log;
pub(super) mod parameters;
pub(super) mod scripts;
pub(super) mod secret;
pub(super) mod tls;
pub(super) mod types;
