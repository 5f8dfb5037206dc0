//! Decides whether this node may return a master address that no majority confirms (`sentinel stale-reads`).
//!
//! A node without a majority may have missed a failover. If it withholds the address, it answers as for an unknown name, so that
//! clients ask the next sentinel. It never answers with an error, at which redis-py stops.

use sentinel_proto::types::HostPort;

use crate::commit::Group;
use crate::model::instance::ReportedRole;
use crate::time::MonoTime;

/// Probes are at most a second apart.
const MAX_PROBE_VALIDITY_MS: u64 = 2_000;
/// Allows for scheduling delays on a busy machine.
const MIN_PROBE_VALIDITY_MS: u64 = 100;

/// `sentinel stale-reads`: what a node without a majority answers to address queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StaleReads {
    /// The last committed master, dead or alive, unless the servers show that it was replaced. Start scripts depend on an answer.
    /// Only under this rule is the new master served before the log has it: see [`super::late_address`].
    #[default]
    Known,
    /// Only what this node can itself verify.
    Auto,
    /// The last committed address, whatever its age.
    Yes,
    /// Nothing, as for an unknown name.
    No,
}

/// What this node itself sees of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServerObservation<'a> {
    /// The send time of the last probe that got a valid reply.
    pub answered_probe: Option<MonoTime>,
    /// It is connected, and not subjectively down.
    pub is_up: bool,
    /// The role that it reported on the current connection, if any.
    pub role: Option<ReportedRole>,
    /// The master that it last reported.
    pub follows: Option<&'a HostPort>,
    /// Its link to that master is up.
    pub is_linked: bool,
    /// Its `run_id`.
    pub run_id: &'a str,
}

impl ServerObservation<'_> {
    /// Whether the server at `address` is configured to replicate from another server. A parked one is not.
    #[must_use]
    pub fn follows_another(&self, address: &HostPort) -> bool {
        self.role == Some(ReportedRole::Replica)
            && self
                .follows
                .is_some_and(|master| master != address && *master != sentinel_proto::types::PARKING_ADDRESS)
    }
}

impl StaleReads {
    /// Whether the master's address may be returned, given what `observe` reports of the group's servers.
    #[must_use]
    pub fn may_return_address<'a>(
        self,
        group: &Group,
        observe: impl Fn(&HostPort) -> Option<ServerObservation<'a>>,
        now: MonoTime,
    ) -> bool {
        match self {
            Self::Yes => true,
            Self::No => false,
            Self::Auto => observe(&group.address)
                .is_some_and(|master| is_verified(master, group.options.down_after_ms, now)),
            Self::Known => !is_replaced(group, observe),
        }
    }
}

/// Uses the probe's send time, because a reply that waited in the socket while this process was stopped proves nothing.
fn is_verified(master: ServerObservation<'_>, down_after_ms: u64, now: MonoTime) -> bool {
    let recent_ms = (down_after_ms / 2).clamp(MIN_PROBE_VALIDITY_MS, MAX_PROBE_VALIDITY_MS);
    master
        .answered_probe
        .is_some_and(|at| now.ms_since(at) <= recent_ms)
        && master.is_up
        && master.role == Some(ReportedRole::Master)
}

/// Whether the servers show that a failover has replaced the master. A server that restarts as a master, or as a replica of a dead
/// server, only obeys its file. If that counted, the other servers' start scripts could wait for an address forever.
fn is_replaced<'a>(group: &Group, observe: impl Fn(&HostPort) -> Option<ServerObservation<'a>>) -> bool {
    observe(&group.address).is_some_and(|master| master.follows_another(&group.address) && master.is_linked)
        || group
            .replicas
            .keys()
            .any(|replica| was_promoted(group, replica, &observe))
}

/// Whether the process that is recorded as a replica now reports the master role.
pub(super) fn was_promoted<'a>(
    group: &Group,
    replica: &HostPort,
    observe: &impl Fn(&HostPort) -> Option<ServerObservation<'a>>,
) -> bool {
    let recorded = group
        .lineage
        .servers
        .get(replica)
        .filter(|record| !record.was_master);
    recorded.zip(observe(replica)).is_some_and(|(record, observed)| {
        observed.role == Some(ReportedRole::Master) && record.run_id == observed.run_id
    })
}
