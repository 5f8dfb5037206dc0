//! How sentinels become one group, and stay one: who founds, joins, leaves, replaces whom, and from when on a group may act.
//!
//! ```text
//!            R2 Found                         R4 Settle(n): R5 it may act on n
//!   lone ---------------> group of one  ---------------------------------------> acts
//!    |  \__ R3 Join ____> learner, voter __/   |                                   |
//!    |                                         | R6 Dissolve, R7 Leave             | R8 Suspend(n): another settled
//!    ^_________________________________________|  (nothing settled)                |    group goes first; a word lifts it
//!    ^______________________ R10: its group was made anew without it ______________|
//!
//!   R9  a wiped node takes the place of its former self      R10 of two voters one is gone: the other goes on alone
//!   R11 counting: members that watch the name                R12 a newcomer brings epochs, and an address only before Settle
//!   R13 nobody waits who knows whom to expect                R14 each state in which nothing acts has a reason and a remedy
//!   R15 absent members are demoted and forgotten             R16 a damaged member rejoins     R17 recovery from one survivor
//! ```
//!
//! * A lone node founds nothing while it hears of a group, and gives no order to any server.
//! * Nothing is decided by a hello, except that it can delay the *first* Settle: what counts is what was said on a connection
//!   on which both sides proved their keys.
//! * A raft id never has two logs: leaving and founding anew draw a new one.
//! * The order of groups (rank, then gid) is drawn at founding: never time, never size.
//!
//! Pure: [`MembershipCore::step`] takes an input at a time and says what is to be done; the shell of `sentinel-node` and the
//! simulator of `integration` drive it. docs/dev/MEMBERSHIP.md has the protocol with its reasons. Timings are here.
//!
//! Reference: Raft, section 6 (joint consensus). Deviation from Sentinel: there is no group in Sentinel; whoever publishes a
//! hello is a sentinel (sentinel.c `sentinelProcessHelloMessage`).

mod admission;
mod core;
mod dissolve;
mod follow;
mod gone;
mod hearing;
mod intake;
mod join;
mod leave;
mod lines;
pub mod liveness;
mod lone;
mod mutants;
mod pace;
mod placement;
mod reasons;
pub mod recovery;
mod removal;
mod retirement;
mod settle;
mod shown;
mod statement;
mod trust;
mod types;
mod understand;

pub use self::core::MembershipCore;
pub use admission::may_speak_raft;
pub use mutants::Mutant;
pub use pace::{Rest, rest_after_look_ms};
pub use reasons::Reason;
pub use removal::{Removal, RemoveRefusal};
pub use shown::{MemberShown, MembersShown, NameShown, Role};
pub use types::{
    Config, ConfigChange, Effect, FoundedBy, Gone, Input, LineIs, Met, Own, Published, RaftFacts, Topic, Word,
};

/// How often [`Input::Tick`] is given.
pub const TICK_MS: u64 = 200;
/// Between two hellos about a name that is not settled, or while there is no raft_leader.
pub const HELLO_MS: u64 = 1_000;
/// Between two hellos of the raft_leader of a group that acts.
pub const HELLO_SETTLED_MS: u64 = 5_000;
/// A hello keeps its speaker known, trusted and dialled for this long.
pub const HEARD_MS: u64 = 10_000;
/// A hello that arrived within this time is "now": two of them may be lost.
const NOW_MS: u64 = 1_500;
/// One's own hellos come back at least this often ...
const OWN_GAP_MS: u64 = 2_500;
/// ... and for this long, before a node counts for a name.
const OWN_MS: u64 = 1_000;
/// For this long the set of nodes that were met does not change, before one of them founds.
const MET_MS: u64 = 1_000;
/// A node with quorum 1 listens for so long before it founds alone.
const SILENCE_MS: u64 = 5_000;
/// A node that was told that it may join asks again after this, until it has the log.
const ASK_AGAIN_MS: u64 = 1_500;
/// A lone node asks to join this often.
const ASK_MS: u64 = 700;
/// A newcomer is connected for this long before it becomes a voter.
const VOTER_MS: u64 = 1_000;
/// For this long nothing speaks against a Settle.
const QUIET_MS: u64 = 3_000;
/// Who was not heard for this long, while another answers at its address, is gone; so long without a raft_leader a half-made
/// group is left.
pub const GONE_MS: u64 = 30_000;
/// So long without a raft_leader, while a majority is connected, a half-made group is left: elections need no second.
const STUCK_MS: u64 = 60_000;
/// Who has not looked for so long does not know that it was quiet meanwhile, and begins to wait anew.
pub const LOOKS_MS: u64 = 1_000;
/// A raft_leader that was not heard for this long is none.
const NO_LEADER_MS: u64 = 4_000;
/// The raft_leader of a dissolved group waits this long for the others to have the entry.
const DISSOLVED_MS: u64 = 5_000;
/// A proposal or a change without an answer is made again after this.
const PATIENCE_MS: u64 = 5_000;
/// Between two proposals of a member about itself.
const OWN_LINES_MS: u64 = 1_500;
/// Voters at most; the rest stay learners.
pub const MAX_VOTERS: usize = 7;
/// Members at most.
pub const MAX_MEMBERS: usize = 64;

#[cfg(test)]
mod tests;
