//! The simulator (tier 1): whole nodes without sockets, in a world that is a seed.
//!
//! ```text
//! Schedule ──> World { nodes, network, servers, clock } ──> invariants at every step, liveness after healing
//!                 │ each node: MembershipCore + apply (the real ones), a model of Raft, a shell as small as can be
//! ```
//!
//! * A history is data, drawn from its seed, and the same seed has the same digest in any process.
//! * Chaos, then healing, then the history must come to one of the ends that there may be (see `liveness.rs`).
//! * What must occur in a run and did not makes it fail (`coverage.rs`); each rule put out of force must be noticed
//!   (`mutants.rs`).
//!
//! The data and the failovers of Redis servers are a world of their own, [`data`]. docs/BENCHMARKS.md has figures.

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
pub use run::{Failure, History, Many, Times, first_caught, kind_of, run, run_many, shrink};
pub use script::Script;
pub use steady::SLOW_SEEDS;
