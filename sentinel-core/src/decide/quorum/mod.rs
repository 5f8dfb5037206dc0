//! Decides when a master is objectively down (ODOWN), and when to propose a failover. An *opinion* is one sentinel's view of a
//! master. Opinions go directly to peers, and expire.
//!
//! ```text
//! facts of own monitors --> own opinion --(on change, and each second)--> peers
//! own + peers' opinions --tally--> ODOWN (every node) --Raft leader only--> propose OpenFailover
//! ```
//!
//! * ODOWN is not committed. It is evaluated on every input, and ends when the opinions do. It also needs this node's agreement,
//!   unless the others have agreed for a while without it.
//! * Only members that monitor a master count (see [`crate::observe::delegation`]). Other opinions are discarded.
//! * Only a Raft leader with a majority opens a failover. If it does not monitor the master, it relies on the sentinels that do,
//!   and names one of them as failover leader.
//! * A group has at most one open failover. Failed attempts back off from 0.1 to 5 s, whereas sentinel.c
//!   `sentinelStartFailoverIfNeeded` waits twice `failover-timeout`.
//! * No failover is opened while failover is disabled for the master (see [`crate::commit::disabled`]).
//! * A failover is delayed while a replica certainly still receives data from the master, or while no sentinel sees a promotable
//!   replica. The admin API shows the reason, and `operators/why.rs` makes its forecasts by the same rules.
//! * Newly listed replicas are proposed until the log has them: by the Raft leader or, if that does not monitor the master, by a
//!   sentinel that does.

mod connecting_replicas;
mod discovery;
mod evaluate;
mod foreign_sentinels;
mod grace_period;
pub(crate) mod open;
mod opinion;
mod parking;
mod recording;
mod reporting;
pub mod safeguard;
pub mod sync;
mod unrelated;

pub(crate) use discovery::next_to_forget;
pub(crate) use foreign_sentinels::{is_left_to_them, take_hello};
pub(crate) use open::{is_seen_serving, just_recovered, receiving_replica};
pub(crate) use opinion::mark_changed;

#[cfg(test)]
mod tests;
