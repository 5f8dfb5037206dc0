//! Drives [`sentinel_core::membership`] from one task. docs/dev/MEMBERSHIP.md describes the protocol.
//!
//! ```text
//! peer connections --PeerPorts------\                    /--> peers: dial targets, statement, allowlist
//! links to servers --HelloSink-------> queue --> Task --+---> raft-store: bootstrap, join, leave, propose, change members
//! operators ---------MembersHandle--/             ^     +---> links to servers: PUBLISH
//!                                  tick, RaftStatus      \--> NodeView::members, NodeView::unjoined_peers
//! ```
//!
//! * This module makes no decisions: `inputs` and `facts` build the core's inputs, and `task` runs its effects.
//! * Slow work (a proposal, a membership change, a change of cluster) runs in a separate task. Its completion is another input,
//!   and the core requests no more of that work until then.
//! * The queue is bounded, and connection events are sent only once. After an overflow all peer connections are therefore
//!   re-established, so that the core keeps no stale state.

mod allowlist;
mod facts;
mod handle;
mod inputs;
mod late;
mod merging;
mod proposing;
mod task;
mod votes;

pub use handle::MembersHandle;
pub use inputs::{Inputs, Listener};
pub use task::{Members, MembersParts, Running};
pub use votes::load_votes;
