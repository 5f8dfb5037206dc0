//! Inputs, effects and the soft state of a group.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::event::Event;
use sentinel_proto::hello::Hello;
use sentinel_proto::peer::{Digest, Opinion};
use sentinel_proto::types::{HostPort, MasterName, NodeId};

use super::proposal::Proposer;
use super::tilt::TiltTimes;
use crate::commit::{Command, State};
use crate::model::instance::{InstanceFacts, Progress};
use crate::observe::monitor::{Listing, ProbeLevel};
use crate::operation::{
    Crash, FailoverPreview, FailoverRequest, Guard, NoChoice, Operation, OperationResult,
};
use crate::time::MonoTime;

/// What the core is told.
#[derive(Debug, Clone)]
pub enum GroupsInput {
    /// This node is another one to Raft: it entered, left or founded a group. Comes before the first state of that.
    Identity(NodeId),
    /// A newer applied state; or, with another gid, that of another group of sentinels.
    State(Arc<State>),
    /// Facts of one of this node's monitors.
    Instance(MasterName, Arc<InstanceFacts>),
    /// ... and all that is new of them, for instances that go on as they did.
    WentOn(MasterName, HostPort, Progress),
    /// That monitor ended.
    InstanceGone(MasterName, HostPort),
    /// The master at the address lists these replicas.
    Listed(MasterName, HostPort, Listing),
    /// A classic sentinel says this of a group: on one of its servers, or directly to us.
    Hello(MasterName, Hello),
    /// Opinions of another sentinel.
    Opinions(NodeId, Vec<Opinion>),
    /// Its digest of all opinions.
    Digest(NodeId, Digest),
    /// Raft role of this node.
    Raft {
        /// Who leads; a lone node leads itself. `None` = not known.
        raft_leader: Option<NodeId>,
        /// In touch with a majority; also a lone node, which records what it finds in its own settings, and may act on nothing.
        has_majority: bool,
    },
    /// Sentinels that this node is connected to.
    Peers(BTreeSet<NodeId>),
    /// New measurements of the sentinels' links and disks.
    Infrastructure(crate::observe::infrastructure::Infrastructure),
    /// A proposal for this group got its answer: applied at this log index, `None` = refused or lost.
    Proposed(MasterName, Proposer, Option<u64>),
    /// An operation ended. It counts once, and only while its guard holds.
    Operated {
        /// Its number.
        operation: u64,
        /// The instance it was sent to.
        instance: HostPort,
        /// What it was asked for under: group, plan, generation, chosen replica.
        guard: Guard,
        /// Result.
        result: OperationResult,
    },
    /// A client wants a failover: whom would this node promote? Answered with [`GroupsEffect::Answer`].
    Ask {
        /// Number to be repeated in the answer.
        number: u64,
        /// What it wants.
        requested: FailoverRequest,
    },
    /// The proxies have drained for the [`GroupsEffect::ProxyHold`] with this failover epoch.
    Drained(MasterName, u64),
    /// What the latest survey of a `sync` group found, and whether the guarantee was in force then.
    Surveyed(MasterName, bool, Vec<crate::observe::preflight::Finding>),
    /// Replaces the armed crashes.
    Arm(BTreeSet<Crash>),
    /// `SENTINEL DEBUG` changed them.
    Times(Times),
    /// The deadline passed.
    Timer,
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

/// What it asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupsEffect {
    /// Send to all peers at once.
    Broadcast(Vec<Opinion>),
    /// Send to all peers that can read it.
    Digest(Digest),
    /// The calm opinions of this sentinel were still its own at that time.
    Confirmed(NodeId, MonoTime),
    /// Look so closely at all instances of this group.
    ProbeLevel(MasterName, ProbeLevel),
    /// Publish.
    Event(Event),
    /// Propose; answer with `Proposed`.
    Propose(MasterName, Proposer, Command),
    /// Propose; nobody waits for what becomes of it.
    Note(Command),
    /// The soft state of this group changed.
    Changed(MasterName),
    /// TILT since then; `None` = over.
    Tilt(Option<MonoTime>),
    /// Do this; answer with `Operated`.
    Execute {
        /// Number to be repeated in the answer.
        operation: u64,
        /// Instance.
        instance: HostPort,
        /// What to do.
        what: Operation,
        /// What must hold when it is sent.
        guard: Guard,
    },
    /// `reconf_sent`, `reconf_inprog`, `reconf_done` of a replica; `None` = none.
    ReplicaFlag(MasterName, HostPort, Option<Reconf>),
    /// The answer to [`GroupsInput::Ask`].
    Answer {
        /// Its number.
        number: u64,
        /// Who would promote whom now.
        answer: Result<FailoverPreview, NoChoice>,
    },
    /// Ask the master's proxies to hold their clients; answer with `Drained` if they all do.
    ProxyHold {
        /// The group.
        master: MasterName,
        /// Of the plan.
        failover_epoch: u64,
        /// Of the master that is to be replaced.
        config_epoch: u64,
    },
    /// End the hold. The proxies send nothing more to a master older than this config epoch.
    Resume(MasterName, u64),
    /// Exit with status 99, before anything else is done.
    Crash(Crash),
}

/// The failover that this node executes, as clients see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Executing {
    /// Sentinel's name of the state (`failover-state`).
    pub state: &'static str,
    /// Forced by SENTINEL FAILOVER.
    pub forced: bool,
    /// Asked for by SENTINEL FAILOVER ... COORDINATED.
    pub coordinated: bool,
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
