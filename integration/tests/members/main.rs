//! End-to-end tests of membership: sentinels on unmodified config files must form one cluster and keep it, whatever an
//! operator, a scheduler or an attacker does. `docs/dev/MEMBERSHIP.md` describes the protocol.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod attacker;
mod attacks;
mod files;
mod forming;
mod headless;
mod hellos;
mod histories;
mod inputs;
mod newcomer;
mod redis_sentinel;
mod stored;
mod unjoined;

mod tutorial;
mod unrelated;
mod votes;
mod wiped;
