//! Makes Redis look as the log says: executes open plans, takes over plans of dead executors, and repairs whatever
//! differs at any other time. One per node, for all groups.
//!
//! Level-triggered: each input re-derives the next action from the applied plan, the facts, and what is on its way.
//! Nothing is remembered that a successor would need; it continues the same plan from the log.
//!
//! ```text
//! plan.phase   executor's work
//! Opened       ask all replicas afresh -> select -> propose Choose  (none: propose Close no-good-replica)
//! Chosen       forced: pause writes, wait for equal offsets (revoke)
//!              coordinated: the master hands over by itself      (does not work out: resume writes, propose Close)
//!              a choice that had to wait is compared with the others again (reselection)
//!              promote what is still what was chosen (fitness), confirm by ROLE
//!              forced: the old master steps down
//!              propose Switch                                      (unreachable, unfit: Choose the next candidate)
//! Switched     point the others at the new master, parallel-syncs at a time -> propose Close
//! no plan      caretaker: demote a replica that is a master, re-point a replica of the wrong master
//! ```
//!
//! The caretaker is the raft_leader; where it does not watch the name, another watcher ([`crate::watching`]).
//!
//! Invariants: nothing is done about a name that may not be acted on ([`crate::standstill`]), or that this node does not watch;
//! a state-changing operation carries a `Guard` that the shell checks against the *applied* state and a
//! fresh authority before sending; `Promote` is only ever asked for the replica of an applied phase `Chosen`;
//! at most one operation per instance is on its way; a result counts once, and only while its guard holds; a plan is not
//! closed while a promotion is unresolved.
//!
//! References: sentinel.c `sentinelFailoverStateMachine`, `sentinelReconfReconfNextSlave`; docs/dev/ARCHITECTURE.md.
//! Deviation: stock Sentinel waits for the next INFO at each step and 8 s before demoting; here the reply counts.

mod coordinated;
mod dispatch;
mod drive;
mod handed;
mod held;
mod inquire;
mod loss;
mod master_recovery;
mod need;
mod orders;
mod park;
mod protect;
mod reconf;
pub mod request;
mod reselection;
mod revoke;
mod revoked;
mod rollback;
mod switch;
mod sync_failover;
mod sync_replicas;
mod take_over;

#[cfg(test)]
mod late_tests;
#[cfg(test)]
mod tests;
