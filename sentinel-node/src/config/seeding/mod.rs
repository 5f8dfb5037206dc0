//! Turns per-master configuration lines into changes of the replicated state: at startup, for a node that has not joined a
//! cluster, and for `sentinelctl apply`.

pub(crate) mod authorship;
pub(crate) mod declared;
pub mod seed;
pub mod settings;
