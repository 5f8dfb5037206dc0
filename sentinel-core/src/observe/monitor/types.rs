//! Defines the inputs and effects of the state machine that monitors one server.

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
/// The longest probe period in a suspect group.
pub(super) const SUSPECT_PROBE_PERIOD_MS: u64 = 100;
/// The shortest probe period. A probe costs about 0.1 ms of CPU at both ends.
const MIN_PROBE_PERIOD_MS: u64 = 10;

/// A master's probe period: a sixth of `down-after-milliseconds`. A hang is assumed to have begun halfway between two probes, so
/// it is detected after 0.92 to 1.08 times that setting.
#[must_use]
pub fn probe_period_ms(down_after_ms: u64) -> u64 {
    (down_after_ms / 6).clamp(MIN_PROBE_PERIOD_MS, MAX_PROBE_PERIOD_MS)
}

/// How intensively a group's servers are probed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProbeLevel {
    /// Nothing is suspected.
    #[default]
    Calm,
    /// A failure is suspected, or a failover is in progress: probe fast, and poll the replication state.
    Suspect,
    /// An ODOWN quorum reports the master down.
    Agreed,
}

/// A monitor's settings: what the committed state says about its server, and how often to probe it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The master's name.
    pub master: MasterName,
    /// The group's sequence number, in the order in which this node began to monitor its groups.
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
    /// All addresses of the group, including the master's, in the form that the log uses.
    pub group: Arc<Vec<HostPort>>,
    /// The group's recorded replication history and processes.
    pub lineage: Arc<Lineage>,
    /// Failover is enabled for the master, so hellos about it are no longer urgent.
    pub is_enabled: bool,
    /// How intensively to probe.
    pub probe_level: ProbeLevel,
    /// The node-wide conditions.
    pub conditions: Conditions,
}

impl Assignment {
    /// Whether to open the command connection in advance. With many groups a suspicion is not enough: a load spike makes hundreds
    /// suspect in turn, and each connection would stay open for half a minute.
    #[must_use]
    pub fn expects_commands(&self) -> bool {
        match self.probe_level {
            ProbeLevel::Calm => false,
            ProbeLevel::Suspect => !self.conditions.has_many_groups,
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
    /// This host lacks a descriptor, port or memory, or forbids the connection. This says nothing about the server.
    OurFault,
    /// TCP did not connect within its deadline.
    ConnectTimeout,
    /// TCP connected, but the handshake was not answered.
    HandshakeTimeout,
    /// WRONGPASS, NOAUTH, NOPERM.
    Auth,
    /// Answered with something that is not RESP, or with an error to the handshake.
    Protocol,
    /// The other side closed an established link.
    Closed,
    /// An established link was reset, or broke in another way.
    Reset,
}

impl LinkFailure {
    /// The class of evidence that this failure provides.
    #[must_use]
    pub fn class(self) -> EvidenceClass {
        match self {
            Self::Refused => EvidenceClass::Refused,
            Self::Unreachable => EvidenceClass::Unreachable,
            Self::OurFault => EvidenceClass::OurFault,
            Self::ConnectTimeout | Self::Closed | Self::Reset => EvidenceClass::Silent,
            Self::HandshakeTimeout => EvidenceClass::Hung,
            Self::Auth => EvidenceClass::Auth,
            Self::Protocol => EvidenceClass::ErrorReply,
        }
    }
}

impl LinkFailure {
    /// The operating system's error text, for a connection that failed immediately.
    #[must_use]
    pub fn os_error_text(self) -> Option<&'static str> {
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

/// An input to a monitor.
#[derive(Debug, Clone)]
pub enum MonitorInput {
    /// The committed state, the probe level or the node's conditions changed.
    Assigned(Assignment),
    /// The probe link is up, handshake done.
    LinkUp {
        /// The generation from `Connect`.
        generation: u64,
    },
    /// The probe link failed or ended.
    LinkFailed {
        /// The generation from `Connect`.
        generation: u64,
        /// The cause.
        failure: LinkFailure,
    },
    /// A probe was answered.
    Probed {
        /// The generation of the link that carried the probe.
        generation: u64,
        /// The reply to PING.
        ping: PingAnswer,
        /// The reply to ROLE.
        role: RoleAnswer,
    },
    /// `INFO replication` arrived (on the command link, or with an operation).
    Info(Box<InstanceReport>),
    /// INFO with all sections arrived.
    FullInfo(Box<InstanceReport>),
    /// This sentinel has closed the probe link itself.
    Disconnected,
    /// `rename-command` has changed, so a command that the server refused may now work.
    Renamed,
    /// The host name no longer resolves to the IP of the probe link, so its replies were those of another server.
    Moved,
    /// New results of host name lookups.
    Hostnames(Arc<Hostnames>),
    /// ROLE arrived with an operation.
    RoleSeen(RoleReport),
    /// The result of `KillScript`.
    ScriptKill(ScriptKill),
    /// The deadline asked for with [`super::MonitorCore::poll_timeout`] passed.
    Timer,
}

/// A master's list of replicas, with addresses in the form that the log uses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// The listed replicas.
    pub replicas: Vec<HostPort>,
    /// Replicas in the log that are aliases of another server in the log.
    pub aliases: Vec<HostPort>,
    /// A listed replica address that cannot be right: the master's own, or loopback when the master is remote.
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

/// An action that a monitor asks the node to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MonitorEffect {
    /// Connect the probe link; answer with `LinkUp` or `LinkFailed`. An existing link stays open until the new one is up.
    Connect {
        /// Identifies this connection in later inputs.
        generation: u64,
        /// Deadline for the TCP connection, in milliseconds.
        timeout_ms: u64,
    },
    /// Stop using the probe link. One with an unanswered probe stays open for [`crate::decide::groups::GroupsEffect::PauseWrites`].
    Disconnect,
    /// Send PING and, when `with_role`, ROLE. This cancels any attempt to replace the link.
    SendProbe {
        /// The generation of the link to use.
        generation: u64,
        /// Ask for the role too.
        with_role: bool,
    },
    /// Request INFO.
    SendInfo {
        /// Request all sections, instead of only `replication`.
        full: bool,
    },
    /// Send SCRIPT KILL if this node reaches a Raft majority; answer with `ScriptKill`.
    KillScript,
    /// Publish this event.
    Event(Event),
    /// The facts have changed, and must be published in full.
    Changed,
    /// Only the facts' [`crate::model::instance::Progress`] has changed.
    Progressed,
    /// The master lists these replicas.
    ReplicasListed(Listing),
    /// Look up a host name that the server reported, unless that was done recently.
    LookUp(String),
}
