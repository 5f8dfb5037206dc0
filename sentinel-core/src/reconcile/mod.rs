//! The reconciler makes the Redis servers match the Raft log.
//!
//! The log records each failover as a plan, which names the sentinel that carries it out: the failover leader. That sentinel runs
//! one of three procedures. The first two share the state machine in `procedure.rs`.
//!
//! | File | Started by | The old master |
//! |---|---|---|
//! | `automatic.rs` | ODOWN | is unreachable, and is kept if it returns in time |
//! | `forced.rs` | `SENTINEL FAILOVER` | is paused until the replica has caught up, then steps down |
//! | `sync.rs` | either, under `durability sync` | is parked, like every other server |
//!
//! They are built from `steps/`. `reconciler.rs` picks the procedure for a plan. Between plans, `repair/` corrects servers that
//! differ from the log.
//!
//! Procedures are level-triggered: each step derives the next action from the committed plan, the monitors' reports and the
//! commands in flight. A successor needs nothing from its predecessor's memory.
//!
//! Invariants:
//! * Nothing is sent for a master that this node does not monitor, or whose failover is disabled ([`crate::commit::disabled`]).
//! * A command that changes a server carries a `Guard`, which the node checks against the log and a majority before sending.
//! * Only the replica of a committed `Chosen` phase is promoted.
//! * Each server has at most one command in flight. Its reply counts once, and only while its guard holds.
//! * A plan is not closed while the outcome of a promotion is unknown.
//!
//! Redis Sentinel (`sentinelFailoverStateMachine`) waits for the next INFO at each step. Here the reply to the command counts.

mod automatic;
mod candidate;
mod context;
mod forced;
mod procedure;
mod reconciler;
mod repair;
pub mod request;
mod steps;
mod sync;
mod take_over;
mod work;

pub(crate) use reconciler::Reconciler;
pub use repair::isolation::is_cut_off;

#[cfg(test)]
mod late_tests;
#[cfg(test)]
mod tests;
