//! The failover simulation runs whole nodes against model Redis servers that hold data.
//!
//! ```text
//! Schedule ──> World { nodes, log, network, servers, clients } ──> invariants at every step, convergence after healing
//!                 │ each node: the real MonitorCore per server, Engine and events, in a minimal shell
//!                 │ the log: the real `apply` on one agreed sequence, which the nodes receive late
//! ```
//!
//! Failover is enabled from the start, and membership never changes; the crate's top-level modules simulate that.
//! docs/dev/SIMULATION.md describes the model.

mod chaos;
mod client;
mod coverage;
mod explain;
mod history;
mod info;
mod instances;
mod invariants;
mod links;
mod log;
mod mutant_search;
mod mutants;
mod mutations;
mod net;
mod node;
mod operations;
mod operator;
mod outcomes;
mod proxies;
mod queue;
mod raft;
mod reads;
mod redis;
mod replication;
mod replies;
mod run;
mod safeguard_schedule;
mod schedule;
mod script;
mod set_aside;
mod side_by_side;
mod sync;
mod sync_schedule;
mod transcript;
mod variation;
mod world;

pub use coverage::DataCoverage;
pub use invariants::Kind as InvariantKind;
pub use mutant_search::{detect_in_known_case, first_detected, median_seeds};
pub use mutants::{DataMutant, KnownCase};
pub use outcomes::Outcomes;
pub use redis::Persistence;
pub use run::{Failure, History, Options, Summary, run, run_many, shrink};
pub(crate) use script::ms as parse_ms;
pub use side_by_side::ModelServers;
pub use sync::Durability;
pub use transcript::Scenario;
