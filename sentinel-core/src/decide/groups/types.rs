//! Defines the inputs that the node passes to the engine, and the effects that it runs for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::event::Event;
use sentinel_proto::hello::Hello;
use sentinel_proto::peer::{Digest, Opinion};
use sentinel_proto::types::{HostPort, MasterName, NodeId};

use super::proposal::Proposer;
use super::tilt::TiltTimes;
use crate::commit::{Command, Group, State};
use crate::model::instance::{InstanceFacts, Progress};
use crate::model::set_aside::{CopyResult, Reading};
use crate::observe::monitor::{Listing, ProbeLevel};
use crate::operation::{
    Crash, FailoverPreview, FailoverRequest, Guard, NoChoice, Operation, OperationResult,
};
use crate::time::MonoTime;

/// An input to the engine.
#[derive(Debug, Clone)]
pub enum GroupsInput {
    /// This node has a new Raft ID, because it joined, left or bootstrapped a cluster. Precedes that cluster's first state.
    Identity(NodeId),
    /// A newer applied state or, if the cluster ID differs, the state of another cluster.
    State(Arc<State>),
    /// New facts from one of this node's monitors.
    Instance(MasterName, Arc<InstanceFacts>),
    /// The new offset and timestamps of an otherwise unchanged server.
    Progressed(MasterName, HostPort, Progress),
    /// This server's monitor has stopped.
    InstanceGone(MasterName, HostPort),
    /// The master at the address lists these replicas.
    Listed(MasterName, HostPort, Listing),
    /// A Redis Sentinel's hello about a group, published on one of its servers or sent directly to this node.
    Hello(MasterName, Hello),
    /// Opinions of another sentinel.
    Opinions(NodeId, Vec<Opinion>),
    /// Another sentinel's digest of all opinions.
    Digest(NodeId, Digest),
    /// Raft role of this node.
    Raft {
        /// The Raft leader, if known. A node that has not joined a cluster is its own leader.
        raft_leader: Option<NodeId>,
        /// This node reaches a majority. Also true before it has joined: it then records what it discovers locally, but cannot act.
        has_majority: bool,
    },
    /// Sentinels that this node is connected to.
    Peers(BTreeSet<NodeId>),
    /// Whether most voters have fallen silent. See [`crate::reconcile::is_cut_off`].
    CutOff(bool),
    /// The masters whose failover this sentinel leaves to Redis Sentinels.
    Abstains(BTreeSet<MasterName>),
    /// New measurements of the sentinels' links and disks.
    Infrastructure(crate::observe::infrastructure::Infrastructure),
    /// The result of a proposal: its log index, or `None` if it was refused or lost.
    Proposed(MasterName, Proposer, Option<u64>),
    /// An operation ended. It counts once, and only while its guard holds.
    Operated {
        /// The number from `Execute`.
        operation: u64,
        /// The instance it was sent to.
        instance: HostPort,
        /// The guard from `Execute`.
        guard: Guard,
        /// The outcome.
        result: OperationResult,
    },
    /// Asks how a client's failover request would begin. Answered with [`GroupsEffect::Answer`].
    Ask {
        /// Number to be repeated in the answer.
        number: u64,
        /// The client's request.
        requested: FailoverRequest,
    },
    /// The proxies have drained for the [`GroupsEffect::ProxyHold`] with this failover epoch.
    Drained(MasterName, u64),
    /// The state of the [`GroupsEffect::Copy`] with this number.
    Copied(MasterName, u64, CopyProgress),
    /// The latest survey of a group's settings.
    Surveyed(MasterName, crate::observe::preflight::sync::Survey),
    /// Replaces the crashes armed by `SENTINEL SIMULATE-FAILURE`.
    Arm(BTreeSet<Crash>),
    /// New timing values from `SENTINEL DEBUG`.
    Times(Times),
    /// The time from `poll_timeout` has been reached.
    Timer,
}

/// The state of a copy that the node is making.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CopyProgress {
    /// The server has forked for its snapshot, so it may now be parked.
    SnapshotBegun,
    /// The file is synced, or there is none.
    Ended(CopyResult),
}

/// Times that `SENTINEL DEBUG` can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Times {
    /// When TILT begins and ends.
    pub tilt: TiltTimes,
    /// A replica without progress for this long, in milliseconds, no longer holds the others up (`SLAVE-RECONF-TIMEOUT`).
    pub reconf_timeout_ms: u64,
}

impl Default for Times {
    fn default() -> Self {
        Self {
            tilt: TiltTimes::default(),
            reconf_timeout_ms: 10_000,
        }
    }
}

/// An action that the engine asks the node to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupsEffect {
    /// Send to all peers at once.
    Broadcast(Vec<Opinion>),
    /// Send to all peers that can read it.
    Digest(Digest),
    /// This sentinel's opinions about healthy masters were still current at this time.
    Confirmed(NodeId, MonoTime),
    /// Set the probe level of all servers of this group.
    ProbeLevel(MasterName, ProbeLevel),
    /// Publish this event.
    Event(Event),
    /// Propose this entry, and answer with `Proposed`.
    Propose(MasterName, Proposer, Command),
    /// Propose this entry without reporting the result.
    ProposeUntracked(Command),
    /// The observations of this group changed.
    Changed(MasterName),
    /// TILT began at this time, or has ended if `None`.
    Tilt(Option<MonoTime>),
    /// Run an operation on a server, and answer with `Operated`.
    Execute {
        /// Number to be repeated in the answer.
        operation: u64,
        /// The server's address.
        instance: HostPort,
        /// What to do.
        what: Operation,
        /// What must hold when it is sent.
        guard: Guard,
    },
    /// Send `CLIENT PAUSE WRITE` for this many milliseconds on the server's probe link, even if that is silent. Nothing answers it.
    PauseWrites(MasterName, HostPort, u64),
    /// Read from the paused server of the group's set-aside record with this number into a file, and answer with `Copied`.
    Copy(Arc<Group>, u64, Box<Reading>),
    /// Set a replica's `reconf_sent`, `reconf_inprog` or `reconf_done` flag, or clear it if `None`.
    ReplicaFlag(MasterName, HostPort, Option<Reconf>),
    /// The answer to [`GroupsInput::Ask`].
    Answer {
        /// The number from `Ask`.
        number: u64,
        /// The failover leader and replica, or the reason for refusing.
        answer: Result<FailoverPreview, NoChoice>,
    },
    /// Ask the master's proxies to hold their clients; answer with `Drained` if they all do.
    ProxyHold {
        /// The group.
        master: MasterName,
        /// The epoch of this failover.
        failover_epoch: u64,
        /// The config epoch of the master that is being replaced.
        config_epoch: u64,
    },
    /// End the hold. The proxies send nothing more to a master older than this config epoch.
    Resume(MasterName, u64),
    /// Exit with status 99, before anything else is done.
    Crash(Crash),
}

/// The failover that this node leads, as clients see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Executing {
    /// Sentinel's name of the state (`failover-state`).
    pub state: &'static str,
    /// Forced by SENTINEL FAILOVER.
    pub forced: bool,
}

/// Sentinel's `reconf` flags of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reconf {
    /// `reconf_sent`: it was told to replicate from the new master.
    Sent,
    /// `reconf_inprog`: it names the new master.
    InProgress,
    /// `reconf_done`: its link is up, or it is no longer awaited.
    Done,
}
