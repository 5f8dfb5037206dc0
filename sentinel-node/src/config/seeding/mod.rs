//! What the lines about masters mean to the log: at the start, to a lone node, and as a text that somebody applies.

pub(crate) mod authorship;
pub(crate) mod declared;
pub mod seed;
pub mod settings;
