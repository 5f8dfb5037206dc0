//! From facts and opinions to ODOWN, and from ODOWN to the proposal of a failover. One per node, for all groups.
//!
//! ```text
//! facts of own monitors --> own opinion --(on change, and each second)--> peers
//! own + peers' opinions --tally--> ODOWN (every node) --raft_leader only--> propose OpenFailover
//! ```
//!
//! * ODOWN is soft: evaluated on every input, ends when the opinions do. It needs the agreement of this node too, or
//!   that the others have agreed for a while without it (a node that is alone with its view is outvoted).
//! * Only members that watch a name are counted for it, see [`crate::observe::delegation`]; what others say is not even kept.
//! * Only the raft_leader, in touch with a majority, proposes. At most one plan per group is open; failed attempts back
//!   off from 0.1 to 5 s. Nothing waits 2 x failover-timeout (sentinel.c `sentinelStartFailoverIfNeeded` does). One that does
//!   not watch the name goes by what the watchers say, and names one of them as executor.
//! * Nothing is opened for a name that may not be acted on, see [`crate::commit::disabled`].
//! * A failover is held back, with a reason that the admin API shows, while a replica certainly still receives from
//!   the master, or while nobody sees a replica that could be promoted.
//! * Whoever asks is told what holds a failover back, or would, and whom it would promote, by the same rules (`why.rs`).
//! * Replicas that the master lists and the log does not know are proposed, until it knows them, by the raft_leader or, where it
//!   does not watch the name, by another watcher.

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
pub mod sync;
mod unrelated;

pub(crate) use discovery::next_to_forget;
pub(crate) use foreign_sentinels::heard;
pub(crate) use open::{is_just_back, is_seen_serving, witness};
pub(crate) use opinion::show;

#[cfg(test)]
mod tests;
