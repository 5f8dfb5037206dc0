//! The actors, which drive the state machines (cores) of `sentinel-core`. All of them run on one actix System thread.
//!
//! A handler reads the clock once, steps its core, and runs the effects. Nothing blocks here, no actor asks another,
//! and only [`supervisor`] holds addresses; the others hold recipients of the messages they emit.

pub mod gateway;
mod hellos;
pub mod messages;
pub mod monitor;
pub mod peers;
pub mod quorum;
pub mod supervisor;
mod timer;
pub mod why;
