//! End-to-end tests of the rules in `docs/DATA.md`: restarts, outages, manual promotions and unrelated servers.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod boot_role;
mod counted_loss;
mod empty_master;
mod history;
mod inputs;
mod manual_promotion;
mod outages;
mod parity;
mod parking;
mod planned_failover;
mod quick_restart;
mod rare_faults;
mod redis_model;
mod routine_faults;
mod set_aside;
mod total_outage;
mod unrelated;
