//! Tests on the deployments of `make parity`: bad conditions, charts, upgrades, mishaps and restarts.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod conditions;
mod crashes;
mod mishaps;
mod restarts;
mod returned_master;
mod set_aside;
mod sidecars;
mod surroundings;
mod upgrades;
mod upkeep;
