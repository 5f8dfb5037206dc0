//! Starts the threads and connects the components. This is the only module that depends on all others.
//!
//! | File | Purpose |
//! |---|---|
//! | `run` | The order of startup and shutdown |
//! | `actors` | Starts the actors |
//! | `ports` | Callbacks between the actors and other components |
//! | `listeners` | The client and admin ports |

mod actors;
mod listeners;
mod password_files;
mod ports;
mod run;

pub use run::run;
