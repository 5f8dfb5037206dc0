//! One node: the real cores, and the ends of its links.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::engine::Engine;
use sentinel_core::observe::monitor::{Assignment, MonitorCore, MonitorInput, ProbeLevel};
use sentinel_core::operation::{FailoverRequest, Guard, Operation, OperationResult};
use sentinel_core::time::{MonoTime, WallTime};

use sentinel_proto::types::NodeId;

/// Which core is woken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Which {
    Monitor(usize),
    Groups,
}

/// What goes into a core of a node.
#[derive(Debug)]
pub(crate) enum Inbound {
    Monitor(usize, MonitorInput),
    Groups(GroupsInput),
}

/// What waits for the command connection to a server.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) operation: u64,
    pub(crate) what: Operation,
    pub(crate) guard: Box<Guard>,
}

/// The request under way.
#[derive(Debug)]
pub(crate) struct Current {
    pub(crate) number: u64,
    pub(crate) request: Request,
    /// It left: it may be done though nobody answers.
    pub(crate) sent: bool,
}

/// The command connection: one request after the other.
#[derive(Debug, Default)]
pub(crate) struct Commands {
    pub(crate) waiting: VecDeque<Request>,
    pub(crate) current: Option<Current>,
}

/// One monitored server, at a node.
#[derive(Debug)]
pub(crate) struct Watch {
    pub(crate) core: MonitorCore,
    pub(crate) assignment: Assignment,
    /// Generation of the probe link, and the process at its other end.
    pub(crate) link: Option<(u64, u64)>,
    /// Generation of the link that is being made.
    pub(crate) connecting: Option<u64>,
    /// The `INFO` that is awaited on that link.
    pub(crate) info: Option<super::info::InfoRequest>,
    pub(crate) commands: Commands,
    pub(crate) wake: Option<u64>,
}

/// What is gone when the process ends.
#[derive(Debug)]
pub(crate) struct Memory {
    /// By instance.
    pub(crate) monitors: BTreeMap<usize, Watch>,
    pub(crate) groups: Engine,
    pub(crate) groups_wake: Option<u64>,
    pub(crate) probe_level: ProbeLevel,
    pub(crate) in_tilt: bool,
    pub(crate) raft: Option<(Option<NodeId>, bool)>,
    /// Until when what it has applied may be taken for what is committed.
    pub(crate) fresh_until: Option<MonoTime>,
    pub(crate) peers: BTreeSet<usize>,
    pub(crate) told_peers: bool,
    /// Clients that asked for a failover, and wait for whether somebody could be promoted.
    pub(crate) asked: BTreeMap<u64, Asking>,
    /// It has asked the proxies to hold, and not resumed them.
    pub(crate) is_holding: bool,
}

/// `SENTINEL FAILOVER` under way.
#[derive(Debug)]
pub(crate) struct Asking {
    pub(crate) requested: FailoverRequest,
    pub(crate) since: u64,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) boot: u64,
    /// Thousandths of real time.
    pub(crate) rate: u64,
    pub(crate) offset: u64,
    /// Milliseconds by which its wall clock was set.
    pub(crate) set_by: i64,
    pub(crate) stands_until: u64,
    /// It applies no entry before.
    pub(crate) stalls_until: u64,
    /// When it has no descriptors for connections to servers.
    pub(crate) starved: Range<u64>,
    /// Entries that its cores were told of.
    pub(crate) applied: usize,
    /// Entries from here on are news; those before were applied by this process or an earlier one.
    pub(crate) published: usize,
    pub(crate) back_at: u64,
    pub(crate) memory: Option<Box<Memory>>,
    /// When each other node was last heard.
    pub(crate) heard: [u64; super::schedule::NODES],
}

impl Node {
    pub(crate) fn mono(&self, now: u64) -> MonoTime {
        MonoTime(self.offset + now * self.rate / 1_000)
    }

    /// When its clock will show that.
    pub(crate) fn real(&self, at: MonoTime) -> u64 {
        (at.0.saturating_sub(self.offset) * 1_000).div_ceil(self.rate)
    }

    pub(crate) fn wall(&self, now: u64) -> WallTime {
        WallTime((1_700_000_000_000 + self.mono(now).0).saturating_add_signed(self.set_by))
    }

    pub(crate) fn runs(&self, now: u64) -> bool {
        self.memory.is_some() && now >= self.stands_until
    }
}

/// An operation that was not answered, or not even sent.
pub(crate) fn unanswered(sent: bool) -> OperationResult {
    match sent {
        true => OperationResult::Unanswered("no answer in time".to_owned()),
        false => OperationResult::Unreachable("no connection".to_owned()),
    }
}
