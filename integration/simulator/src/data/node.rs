//! The state of one sentinel in the failover simulation: the real cores, its clock and its connections.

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
pub(crate) enum CoreId {
    Monitor(usize),
    Groups,
}

/// An input for one of a node's cores.
#[derive(Debug)]
pub(crate) enum Inbound {
    Monitor(usize, MonitorInput),
    Groups(GroupsInput),
}

/// An operation that is queued for a server's command connection.
#[derive(Debug)]
pub(crate) struct Request {
    /// The core's ID for the operation, which is returned with the result.
    pub(crate) operation: u64,
    pub(crate) what: Operation,
    pub(crate) guard: Box<Guard>,
}

/// The request in progress.
#[derive(Debug)]
pub(crate) struct ActiveRequest {
    pub(crate) number: u64,
    pub(crate) request: Request,
    /// Whether it was sent, and so may be executed even if no reply arrives.
    pub(crate) sent: bool,
}

/// The command connection, which carries one request at a time.
#[derive(Debug, Default)]
pub(crate) struct Commands {
    pub(crate) waiting: VecDeque<Request>,
    pub(crate) current: Option<ActiveRequest>,
}

/// A node's monitor of one server, with its connections.
#[derive(Debug)]
pub(crate) struct Monitor {
    pub(crate) core: MonitorCore,
    pub(crate) assignment: Assignment,
    /// Generation of the probe link, and the process at its other end.
    pub(crate) link: Option<(u64, u64)>,
    /// Generation of the link that is being made.
    pub(crate) connecting: Option<u64>,
    /// The `INFO` that is awaited on that link.
    pub(crate) info: Option<super::info::InfoRequest>,
    pub(crate) commands: Commands,
    /// When its armed timer fires, in simulation time.
    pub(crate) wake: Option<u64>,
}

/// The state that is lost when the process ends.
#[derive(Debug)]
pub(crate) struct Memory {
    /// By instance.
    pub(crate) monitors: BTreeMap<usize, Monitor>,
    pub(crate) groups: Engine,
    pub(crate) groups_wake: Option<u64>,
    pub(crate) probe_level: ProbeLevel,
    pub(crate) in_tilt: bool,
    /// The Raft leader and whether there is a majority, as last reported to the core.
    pub(crate) raft: Option<(Option<NodeId>, bool)>,
    /// The end of its read lease, during which its applied state counts as current.
    pub(crate) fresh_until: Option<MonoTime>,
    pub(crate) peers: BTreeSet<usize>,
    pub(crate) peers_reported: bool,
    /// The peers that have fallen silent.
    pub(crate) silent: BTreeSet<NodeId>,
    /// The failover requests that are waiting for the core to find a candidate.
    pub(crate) pending_failovers: BTreeMap<u64, PendingFailover>,
    /// It has asked the proxies to hold, and not resumed them.
    pub(crate) is_holding: bool,
}

/// A pending `SENTINEL FAILOVER`.
#[derive(Debug)]
pub(crate) struct PendingFailover {
    pub(crate) requested: FailoverRequest,
    pub(crate) since: u64,
}

#[derive(Debug)]
pub(crate) struct Node {
    /// Counts its starts, so that events for an earlier process can be dropped.
    pub(crate) boot: u64,
    /// The speed of its clock, in thousandths of real time.
    pub(crate) rate: u64,
    /// The reading of its clock at simulation time 0.
    pub(crate) offset: u64,
    /// The total adjustment of its wall clock, in milliseconds.
    pub(crate) wall_shift_ms: i64,
    pub(crate) frozen_until: u64,
    /// It applies no entries until this time.
    pub(crate) stalls_until: u64,
    /// The period in which it has no file descriptors for connections to servers.
    pub(crate) starved: Range<u64>,
    /// The number of entries that its cores have received.
    pub(crate) applied: usize,
    /// The number of entries whose events this process or an earlier one has published.
    pub(crate) published: usize,
    pub(crate) restart_at: u64,
    pub(crate) memory: Option<Box<Memory>>,
    /// When each other node was last heard.
    pub(crate) heard_at: [u64; super::schedule::NODES],
}

impl Node {
    pub(crate) fn mono(&self, now: u64) -> MonoTime {
        MonoTime(self.offset + now * self.rate / 1_000)
    }

    /// Converts a time on this node's clock to simulation time.
    pub(crate) fn real(&self, at: MonoTime) -> u64 {
        (at.0.saturating_sub(self.offset) * 1_000).div_ceil(self.rate)
    }

    pub(crate) fn wall(&self, now: u64) -> WallTime {
        WallTime((1_700_000_000_000 + self.mono(now).0).saturating_add_signed(self.wall_shift_ms))
    }

    pub(crate) fn runs(&self, now: u64) -> bool {
        self.memory.is_some() && now >= self.frozen_until
    }
}

/// The result of an operation that timed out, before or after it was sent.
pub(crate) fn unanswered(sent: bool) -> OperationResult {
    match sent {
        true => OperationResult::Unanswered("no answer in time".to_owned()),
        false => OperationResult::Unreachable("no connection".to_owned()),
    }
}
