//! Where the rooms are joined into one process. It is the only room that knows all others.
//!
//! | File | Joins |
//! |---|---|
//! | `run` | everything, in the order of the start and of the end |
//! | `start` | the actors |
//! | `ports` | the actors and what they call outside |
//! | `front` | the listeners and their servers |

mod actors;
mod listeners;
mod ports;
mod run;
mod upgrade;

pub use run::run;
