//! Sentinels whose files nobody changed form one group, and stay one: real processes through all that an operator, a
//! scheduler or an attacker does to them. The protocol is in docs/dev/MEMBERSHIP.md.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod attacker;
mod attacks;
mod earlier_build;
mod files;
mod forming;
mod headless;
mod hellos;
mod histories;
mod inputs;
mod newcomer;
mod redis_sentinel;
mod unjoined;

mod tutorial;
mod unrelated;
mod wiped;
