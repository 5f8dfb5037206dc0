//! A deterministic simulator that runs whole nodes without sockets. The top-level modules simulate cluster membership.
//!
//! ```text
//! Schedule ──> World { nodes, network, servers, clock } ──> invariants at every step, liveness after healing
//!                 │ each node: the real MembershipCore and apply, a model of Raft, and a minimal shell
//! ```
//!
//! * A history is one simulated execution, generated from a seed. A seed yields the same digest in any process.
//! * Faults are injected and then healed, after which the history must reach an acceptable end state (`liveness.rs`).
//! * A run fails if a required kind of event never occurs (`coverage.rs`). Every mutation, which disables one rule, must be
//!   detected (`mutants.rs`).
//!
//! [`data`] is a separate simulation of failovers and Redis data. docs/BENCHMARKS.md has figures.

mod branches;
mod chaos;
mod coverage;
pub mod data;
mod disk;
pub mod evictions;
mod invariants;
mod liveness;
mod mutants;
mod net;
mod node;
mod raft_log;
mod raft_model;
mod replication;
pub mod rng;
mod run;
mod schedule;
mod script;
mod search;
mod servers;
mod shell;
mod steady;
mod trace;
pub mod upkeep;
mod world;

pub use coverage::Coverage;
pub use mutants::{AnyMutant, WorldMutantId};
pub use run::{Failure, History, Summary, Times, first_caught, kind_of, run, run_many, shrink};
pub use script::Script;
pub use steady::SLOW_SEEDS;
