//! Copies a server's writes to this sentinel's disk, and keeps those files within their limits. The core decides what is copied:
//! see `sentinel_core::model::set_aside`.

mod copy;
mod files;

pub use copy::copy;
pub use files::{Files, file_name};
