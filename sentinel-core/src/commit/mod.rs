//! Defines the replicated state machine: the state, the commands in the Raft log, and how they are applied.
//!
//! A group is one master with its replicas. A plan is the log's record of one failover of a group.
//!
//! ```text
//! Command --apply(&mut State, index)--> Outcome + Vec<Change>
//!
//! plan of a group:   (none) --Open--> Opened --Choose--> Chosen --Switch--> Switched --Close--> (none, history)
//!                                        \________________/ Close(abandoned)
//!                                         any phase: Reassign (another failover leader, next generation)
//! ```
//!
//! Invariants:
//! * at most one open plan per group; `failover_epoch` never repeats; epochs never fall;
//! * one address per `config_epoch`;
//! * `apply` is synchronous, total and deterministic: time and choices are in the command;
//! * a plan opens only if failover is enabled and not suspended for its master; `EnableFailover` is permanent;
//! * nothing is applied after `Dissolve`, which is rejected once failover is enabled for any master;
//! * nothing grows beyond [`limits`];
//! * a stale or contradicting command is `Outcome::Rejected`, never an error, and changes nothing.
//!
//! References: sentinel.c `sentinelFailoverSwitchToPromotedSlave`, `sentinelVoteLeader`; Raft section 5.3.

pub mod apply;
mod apply_data;
mod apply_group;
pub mod apply_import;
mod apply_ledger;
mod apply_members;
mod attributed;
pub mod audit;
pub mod bootstrap;
pub mod change;
pub mod command;
pub mod disabled;
pub mod downtime;
mod draining;
pub mod files;
pub mod limits;
mod master_map;
pub mod merge;
pub mod options;
pub mod payload;
pub mod plan;
mod positions;
pub mod provenance;
pub mod rollback;
mod set_aside;
mod sparse_map;
pub mod state;
mod stored;
mod trusted_aof;
mod write_fence;

pub use apply::apply;
pub use apply_ledger::LedgerChange;
pub use apply_members::apply_raft_config;
pub use audit::{Attribution, Audit, Author};
pub use change::Change;
pub use command::{Command, Conclusion, Outcome, Rejection};
pub use downtime::Downtime;
pub use draining::{Drain, DrainMark, Draining};
pub use master_map::{MasterMap, MasterSet};
pub use options::{GroupOptions, OptionChange};
pub use plan::{
    ClosedPlan, EvidenceNote, LATER_STEPS_SINCE, Phase, Plan, PlanCause, PlanOutcome, Refusal, RefusalReason,
    Step,
};
pub use positions::{MAX_POSITIONS, OffsetUpdate, Positions};
pub use set_aside::SetAsideStep;
pub use state::{
    Expected, Group, HISTORY_LENGTH, KnownReplica, Member, Membership, Recovery, State, Suspension,
};
pub use write_fence::Fence;
pub(crate) use write_fence::PAUSE_SINCE;

/// From this log version on, every member can prove a secret, and knows [`GroupOptions::is_from_client`].
pub(crate) const SECRETS_SINCE: u32 = 14;
