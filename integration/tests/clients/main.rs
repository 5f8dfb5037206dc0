//! Client libraries, access control and misbehaving clients.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod bad_input;
mod libraries;
mod replay_switch;
mod rules;
mod service;
mod users;
