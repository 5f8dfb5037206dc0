//! Loads and parses configuration files.

pub(super) mod advice;
mod data_dir;
pub(super) mod journal;
pub(super) mod load;
pub(super) mod mistakes;
pub(super) mod newer;
pub(super) mod parse;
pub(super) mod plain;
mod secrets;
pub(super) mod sentinel;
pub(super) mod text;
