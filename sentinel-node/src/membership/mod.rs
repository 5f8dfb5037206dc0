//! The shell of [`sentinel_core::membership`]: one task that feeds the core and does what it asks for.
//!
//! ```text
//! connections (peers) --PeerPorts--\                            /--> peers: whom to dial, what to say, whose word counts
//! links to servers ---HelloSink-----> queue -> MembersTask ----<---> raft-store: found, enter, leave, propose, change members
//! operators -------MembersControl--/    ^  tick, RaftStatus      \--> links to servers: PUBLISH
//!                                       |                         \-> NodeView::members, lone_met: what operators see
//! ```
//!
//! * Nothing is decided here: `inputs` translates what happened, `task` runs effects, `facts` copies what Raft says.
//! * What takes time (a proposal, a change of the membership, another generation) runs in a task of its own, whose end is an
//!   input again; the core asks for the next one only then.
//! * The queue is bounded. What comes from connections is told once: when it is full, the connections are made anew, so that
//!   nothing is believed that is not so.

mod allowlist;
mod facts;
mod handle;
mod inputs;
mod merging;
mod proposing;
mod task;

pub use handle::MembersHandle;
pub use inputs::{Inputs, Listener};
pub use task::{Members, MembersParts, Running};
