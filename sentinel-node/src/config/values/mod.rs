//! What a file can say: the words of a line, the values of each subject with their checks, and all of them as one [`types::Config`].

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
