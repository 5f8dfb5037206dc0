//! Inputs and effects of a monitor.

use std::borrow::Cow;
use std::sync::Arc;

use sentinel_proto::EvidenceClass;
use sentinel_proto::event::Event;
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::{HostPort, MasterName};

use super::periods::Conditions;
use crate::model::history::Lineage;
use crate::model::hostnames::Hostnames;
use crate::operation::OperationResult;

/// Probes are at most this far apart, in milliseconds (Sentinel's ping period).
pub(super) const MAX_PROBE_PERIOD_MS: u64 = 1_000;
/// ... and, while something is suspect, this far.
pub(super) const SUSPECT_PROBE_PERIOD_MS: u64 = 100;
/// Never faster: a probe costs about 0.1 ms of CPU at both ends.
const MIN_PROBE_PERIOD_MS: u64 = 10;

/// Milliseconds between probes of a master for a `down-after-milliseconds`: a sixth. When a hang began is known to within this
/// time, and it is taken to have begun in the middle: so it is noticed after 0.92 to 1.08 of down-after.
#[must_use]
pub fn probe_period_ms(down_after_ms: u64) -> u64 {
    (down_after_ms / 6).clamp(MIN_PROBE_PERIOD_MS, MAX_PROBE_PERIOD_MS)
}

/// How closely to look at the instances of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProbeLevel {
    /// Nothing is suspected.
    #[default]
    Calm,
    /// Something is, or a plan is open: probe fast, and poll the state of the replication.
    Suspect,
    /// A coordinated failover has not switched yet. Address queries wait for the master's `INFO`, so poll that too.
    Coordinated,
    /// As many sentinels as the quorum asks for call the master down.
    Agreed,
}

/// What the committed state says about the instance, and how closely to look.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// Group.
    pub master: MasterName,
    /// Of the groups of this node in the order in which it began to watch them.
    pub number: u32,
    /// The group's committed master.
    pub master_address: HostPort,
    /// Role this instance should have.
    pub role: ReportedRole,
    /// Config epoch of the group: a new one starts evidence afresh.
    pub config_epoch: u64,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// `crash-down-after-milliseconds`; 0 = off.
    pub crash_down_after_ms: u64,
    /// `master-reboot-down-after-period`; 0 = off.
    pub reboot_down_after_ms: u64,
    /// All addresses of the group as the log spells them, the master's among them.
    pub group: Arc<Vec<HostPort>>,
    /// How its servers are told from foreign ones.
    pub lineage: Arc<Lineage>,
    /// The name is settled: nobody waits for the next hello about it.
    pub is_enabled: bool,
    /// How closely to look.
    pub probe_level: ProbeLevel,
    /// How this node is.
    pub conditions: Conditions,
}

impl Assignment {
    /// Whether the connection for orders is to be made before there is one. In a crowd a busy moment makes hundreds suspect, one
    /// after the other, and each connection would stay for half a minute.
    #[must_use]
    pub fn expects_commands(&self) -> bool {
        match self.probe_level {
            ProbeLevel::Calm => false,
            ProbeLevel::Suspect | ProbeLevel::Coordinated => !self.conditions.has_many_groups,
            ProbeLevel::Agreed => true,
        }
    }
}

/// Why a link could not be made or ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkFailure {
    /// ECONNREFUSED, or a reset while connecting.
    Refused,
    /// EHOSTUNREACH, ENETUNREACH and the like.
    Unreachable,
    /// This host has no descriptor, port or memory for it, or forbids it: says nothing of the server.
    OurFault,
    /// TCP did not connect within its deadline.
    ConnectTimeout,
    /// TCP connected, but the handshake was not answered.
    HandshakeTimeout,
    /// WRONGPASS, NOAUTH, NOPERM.
    Auth,
    /// Answered with something that is not RESP, or with an error to the handshake.
    Protocol,
    /// An established link ended.
    Closed,
}

impl LinkFailure {
    /// The evidence it is.
    #[must_use]
    pub fn class(self) -> EvidenceClass {
        match self {
            Self::Refused => EvidenceClass::Refused,
            Self::Unreachable => EvidenceClass::Unreachable,
            Self::OurFault => EvidenceClass::OurFault,
            Self::ConnectTimeout | Self::Closed => EvidenceClass::Silent,
            Self::HandshakeTimeout => EvidenceClass::Hung,
            Self::Auth => EvidenceClass::Auth,
            Self::Protocol => EvidenceClass::ErrorReply,
        }
    }
}

impl LinkFailure {
    /// The system's text, when it refused to connect at once.
    #[must_use]
    pub fn at_once(self) -> Option<&'static str> {
        match self {
            Self::Refused => Some("Connection refused"),
            Self::Unreachable => Some("No route to host"),
            _ => None,
        }
    }
}

/// Answer to PING: `Ok` = the status text, `Err` = the error text with its code first.
pub type PingAnswer = Result<Cow<'static, str>, String>;

/// Answer to ROLE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoleAnswer {
    /// Not asked.
    NotAsked,
    /// NOPERM or unknown command: not asked again on this link; INFO is polled instead.
    Refused,
    /// Not usable (LOADING and the like).
    Unusable,
    /// A role.
    Role(RoleReport),
}

/// The outcome of `SCRIPT KILL`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptKill {
    /// The server killed the script.
    Killed,
    /// No script was running any more. Every sentinel sends the command, so another one may have been first.
    AlreadyEnded,
    /// The server refused, usually because the script has written.
    Refused,
    /// There was no majority, no connection or no reply.
    NoAnswer,
}

impl From<&OperationResult> for ScriptKill {
    fn from(result: &OperationResult) -> Self {
        match result {
            OperationResult::Refused(error) if error.starts_with("NOTBUSY") => Self::AlreadyEnded,
            OperationResult::Refused(_) => Self::Refused,
            _ if result.is_answer() => Self::Killed,
            _ => Self::NoAnswer,
        }
    }
}

/// What a monitor is told.
#[derive(Debug, Clone)]
pub enum MonitorInput {
    /// The committed state, the attention or the conditions changed.
    Assigned(Assignment),
    /// The probe link is up, handshake done.
    LinkUp {
        /// Of the `Connect`.
        generation: u64,
    },
    /// The probe link failed or ended.
    LinkFailed {
        /// Of the `Connect`.
        generation: u64,
        /// Why.
        failure: LinkFailure,
    },
    /// A probe was answered.
    Probed {
        /// Link it was sent on.
        generation: u64,
        /// PING.
        ping: PingAnswer,
        /// ROLE.
        role: RoleAnswer,
    },
    /// `INFO replication` arrived (on the command link, or with an operation).
    Info(Box<InstanceReport>),
    /// INFO with all sections arrived.
    FullInfo(Box<InstanceReport>),
    /// This sentinel has closed the probe link itself.
    Disconnected,
    /// The host name no longer resolves to the IP of the probe link, so its replies were those of another server.
    Moved,
    /// What host names resolve to changed.
    Hostnames(Arc<Hostnames>),
    /// ROLE arrived with an operation.
    RoleSeen(RoleReport),
    /// The result of `KillScript`.
    ScriptKill(ScriptKill),
    /// The deadline asked for with [`super::MonitorCore::poll_timeout`] passed.
    Timer,
}

/// What a master says of its replicas, in the spelling of the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// Those that it lists.
    pub replicas: Vec<HostPort>,
    /// Replicas of the log that are other names of a server that it has already.
    pub aliases: Vec<HostPort>,
    /// An address that it lists, but which cannot be that replica's own.
    pub misnamed: Option<HostPort>,
}

impl From<Vec<HostPort>> for Listing {
    fn from(replicas: Vec<HostPort>) -> Self {
        Self {
            replicas,
            ..Self::default()
        }
    }
}

/// What a monitor asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MonitorEffect {
    /// Connect the probe link; answer with `LinkUp` or `LinkFailed`. An existing link stays open until the new one is up.
    Connect {
        /// To be repeated in the answers.
        generation: u64,
        /// Deadline for the TCP connection, in milliseconds.
        timeout_ms: u64,
    },
    /// Close the probe link.
    Disconnect,
    /// Send PING and, when `with_role`, ROLE. This cancels any attempt to replace the link.
    SendProbe {
        /// Of the link.
        generation: u64,
        /// Ask for the role too.
        with_role: bool,
    },
    /// Ask for INFO; `full` = all sections, else `replication` only.
    SendInfo {
        /// All sections.
        full: bool,
    },
    /// Send SCRIPT KILL, as long as a majority stands behind this node; answer with `ScriptKill`.
    KillScript,
    /// Publish.
    Event(Event),
    /// The facts changed in a way that others decide on.
    Changed,
    /// ... in nothing but their [`crate::model::instance::Progress`].
    WentOn,
    /// The master lists these replicas.
    ReplicasListed(Listing),
    /// Look up this host name, or again when that was long ago: the instance reported it.
    LookUp(String),
}
