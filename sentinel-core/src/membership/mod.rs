//! Forms the sentinels into one Raft cluster and maintains it: bootstrap, joining, replacement, recovery, and enabling failover.
//!
//! Sentinels discover each other through hellos, which they publish on the monitored servers. Once connected, they exchange
//! statements, in which each describes itself, its cluster and its masters.
//!
//! ```text
//!   Unjoined --R3 admitted--> Joining --log received--> Joined (learner or voter; at most one is the Raft leader)
//!      |  ^                      |                       ^  |
//!      |  |                      |      R2 bootstrap     |  |
//!      +--|----------------------|-----------------------+  |
//!         +----------------------+--------------------------+  R6 dissolve, R7 leave, R16 rejoin
//! ```
//!
//! Each phase is a type in `phase/` that owns its state. Every change of cluster passes through `Leaving`, in which the node
//! waits for its store. What the phases have in common is `Knowledge`: the configuration file, Raft's status, the connected
//! peers and the hellos. The Raft leader's duties are in `leadership/`.
//!
//! * An unjoined node never bootstraps while it hears of a cluster that has enabled failover, and sends no command to any server.
//! * Anybody may publish a hello, so a hello can only delay a decision. Decisions rest on statements from authenticated peers.
//! * A Raft ID never has two logs: a node takes a new ID whenever it leaves or rebuilds a cluster.
//! * Precedence between clusters depends on rank (a number drawn at bootstrap) and ID, never on time or size.
//!
//! [`MembershipCore::step`] is pure. `sentinel-node` and the simulator run its effects. docs/dev/MEMBERSHIP.md explains the
//! numbered rules. Redis Sentinel has no membership: whoever publishes a hello is a sentinel (`sentinelProcessHelloMessage`).

mod admission;
mod announcer;
mod connections;
mod core;
mod departure;
mod expected;
mod explain;
mod file_import;
mod follow;
mod hellos;
mod join_request;
mod knowledge;
mod leadership;
pub mod liveness;
mod merge;
mod migration;
mod mutants;
mod offer;
mod output;
mod overlap;
mod pace;
mod peers;
mod phase;
mod presence;
mod reasons;
pub mod recovery;
mod removal;
mod snapshot;
mod statement;
mod succession;
mod trust;
mod types;

pub use self::core::MembershipCore;
pub use admission::raft_sender_id;
pub use migration::{Vote, VoteRequest, Votes};
pub use mutants::Mutant;
pub use offer::Offer;
pub use pace::{TickDelay, status_delay_ms};
pub use reasons::Reason;
pub use removal::{Removal, RemoveRefusal};
pub use snapshot::{ClusterSnapshot, MasterSnapshot, MemberSnapshot, Role};
pub use trust::secret_masters;
pub use types::{
    BootstrapCause, Config, ConfigChange, Dialled, Effect, Input, Local, PeerConnected, Published, RaftFacts,
    RebuildCause, Request, Topic,
};

/// The interval of [`Input::Tick`].
pub const TICK_MS: u64 = 200;
/// The hello interval until failover is enabled, and while there is no Raft leader.
pub const HELLO_MS: u64 = 1_000;
/// The Raft leader's hello interval once failover is enabled.
pub const HELLO_WHEN_ENABLED_MS: u64 = 5_000;
/// A hello keeps its sender known, trusted and dialled for this long.
pub const HELLO_TTL_MS: u64 = 10_000;
/// A hello this recent shows that its sender is active now.
const RECENT_MS: u64 = 1_500;
/// The longest gap between a node's own hellos that still counts as receiving them.
const ECHO_GAP_MS: u64 = 2_500;
/// The silence after which a member counts as gone, and the leaderless time after which a cluster that never enabled failover is left.
pub const GONE_MS: u64 = 30_000;
/// A sentinel that cannot take part delays the bootstrap, and the first `EnableFailover`, for about this long.
const OUTSIDER_WAIT_MS: u64 = 8_000;
/// The longest that either side waits for a merge.
const MERGE_MS: u64 = 30_000;
/// A node that was not scheduled for this long restarts its waits, because it may have missed something.
pub const MAX_STEP_GAP_MS: u64 = 1_000;
/// After this long without a Raft leader, every member publishes hellos.
const NO_LEADER_MS: u64 = 4_000;
/// A member that has been silent for this long loses its place to a newcomer with its `myid` or address.
const REPLACE_MS: u64 = 2_000;
/// A log that lacks at most this many entries is caught up. With hundreds of masters, some are always in flight.
const IN_FLIGHT_ENTRIES: u64 = 64;
/// The maximum number of voters. Further members stay learners.
pub const MAX_VOTERS: usize = 7;
/// The maximum number of members.
pub const MAX_MEMBERS: usize = 64;

#[cfg(test)]
mod tests;
