//! From the applied state back to the text of the file, and onto the disk.

pub(crate) mod atomic_replace;
pub(super) mod compose;
pub(super) mod export;
pub(super) mod replace;
pub(super) mod rewrite;
pub(super) mod wanted;
