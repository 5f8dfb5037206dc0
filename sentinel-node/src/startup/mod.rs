//! Starts the threads and connects the components. This is the only module that depends on all others.
//!
//! | File | Purpose |
//! |---|---|
//! | `run` | The order of startup and shutdown |
//! | `actors` | Starts the actors |
//! | `ports` | Callbacks between the actors and other components |
//! | `listeners` | The client and admin ports |
//! | `upgrade` | Checks for an upgrade from the first release |

mod actors;
mod listeners;
mod ports;
mod run;
mod upgrade;

pub use run::run;
