//! The process among others: in the background, under a service manager, in `ps`; signals, and a planned end.

pub mod background;
pub mod disk;
pub mod resign;
pub mod signals;
pub mod supervise;
pub mod title;
