//! Writes the applied state back to the configuration file.

pub(crate) mod atomic_replace;
pub(super) mod compose;
pub(super) mod export;
pub(super) mod replace;
pub(super) mod rewrite;
pub(super) mod wanted;
