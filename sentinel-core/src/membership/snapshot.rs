//! Builds this node's view of the cluster for operators, as `SENTINEL RAFT MEMBERS` shows it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::peer::LOG_VERSION;
use sentinel_proto::types::{HostPort, MasterName, NodeId, SentinelId};

use super::HELLO_TTL_MS;
use super::knowledge::Knowledge;
use super::output::Reasons;
use super::reasons::Reason;
use crate::commit::{Membership, State, Suspension};
use crate::observe::infrastructure::Measured;
use crate::time::MonoTime;

/// A sentinel's role in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Counts for the majority.
    Voter,
    /// Gets the log, observes and counts toward `quorum`.
    Learner,
    /// Named by a file, not seen yet.
    Expected,
    /// Not joined.
    Unjoined,
}

impl Role {
    /// The name in `MEMBERS`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Expected => "expected",
            Self::Unjoined => "lone",
        }
    }
}

/// One sentinel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberSnapshot {
    /// Its Raft ID, if it is a member.
    pub node: Option<NodeId>,
    /// Its `myid`, unless it is expected by address only.
    pub myid: Option<SentinelId>,
    /// Its address.
    pub address: HostPort,
    /// Its role.
    pub role: Role,
    /// It is this node.
    pub is_self: bool,
    /// It is the Raft leader.
    pub leads: bool,
    /// The masters that it monitors.
    pub monitors: Arc<BTreeSet<MasterName>>,
    /// How many of them this node monitors too.
    pub shared_masters: usize,
    /// It is connected, or this node itself, and its disk works.
    pub healthy: bool,
    /// Milliseconds since it was last heard, if it was since this node started.
    pub last_contact_ms: Option<u64>,
    /// Its last log index. Only the Raft leader knows that of other members.
    pub last_index: Option<u64>,
    /// Milliseconds for which it has been connected without a break.
    pub stable_ms: Option<u64>,
    /// Its log version.
    pub version: Option<u32>,
    /// Its measured round-trip time and disk latency.
    pub measured: Measured,
}

/// One master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterSnapshot {
    /// Its name.
    pub name: MasterName,
    /// Failover is enabled, unless it is suspended.
    pub enabled: bool,
    /// Why failover is suspended, if it is.
    pub suspended_for: Option<Suspension>,
    /// The number of Redis Sentinels that this node hears.
    pub redis_sentinels: u32,
    /// Why failover is not enabled.
    pub reason: Option<String>,
}

/// The whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterSnapshot {
    /// The cluster's ID, or 0.
    pub cluster_id: u64,
    /// The members, then the expected and the unjoined sentinels.
    pub members: Vec<MemberSnapshot>,
    /// The masters, sorted by name.
    pub masters: Vec<MasterSnapshot>,
    /// The committed membership that `masters` shows.
    pub membership: Arc<Membership>,
    /// How many more voters may fail.
    pub failures_tolerated: u64,
    /// This member reaches neither a majority nor a Raft leader that has one.
    pub has_lost_majority: bool,
    /// A sentinel connected or joined within the last few seconds.
    pub is_forming: bool,
    /// This voter should finish a pending membership change before it stops.
    pub is_needed_for_change: bool,
    /// Warnings about the way in which masters share sentinels. Each is about one master.
    pub warnings: Vec<crate::observe::preflight::Finding>,
    /// Why failover is not enabled for any master.
    pub reason: Option<String>,
}

impl ClusterSnapshot {
    /// Looks up a master.
    #[must_use]
    pub fn master(&self, name: &MasterName) -> Option<&MasterSnapshot> {
        let found = self.masters.binary_search_by(|master| master.name.cmp(name));
        self.masters.get(found.ok()?)
    }

    /// Whether stalled disks leave too few voters to commit. Heartbeats do not show that.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        let voters = || self.members.iter().filter(|member| member.role == Role::Voter);
        voters().any(|voter| voter.measured.is_stalled())
            && voters().filter(|voter| voter.healthy).count() <= voters().count() / 2
    }

    /// This snapshot with the masters as `state` has them, or `None` if they already agree. Snapshots are taken on ticks, so
    /// they lag behind the log, from which `why` and the replies to changes are answered.
    #[must_use]
    pub fn caught_up_with(&self, state: &State) -> Option<Self> {
        let membership = &state.membership;
        let agrees = |row: &MasterSnapshot| {
            row.enabled == membership.enabled.contains(&row.name)
                && row.suspended_for == membership.suspended.get(&row.name).copied()
        };
        let is_current = Arc::ptr_eq(&self.membership, membership) || self.masters.iter().all(agrees);
        if is_current || self.cluster_id != membership.cluster_id {
            return None;
        }
        let mut current = self.clone();
        for row in current.masters.iter_mut().filter(|row| !agrees(row)) {
            row.enabled = membership.enabled.contains(&row.name);
            row.suspended_for = membership.suspended.get(&row.name).copied();
            row.reason = row
                .suspended_for
                .map(|cause| Reason::Suspended(cause).to_string());
        }
        Some(current)
    }
}

pub(super) fn cluster(
    known: &Knowledge,
    reasons: &Reasons,
    is_needed_for_change: bool,
    now: MonoTime,
) -> ClusterSnapshot {
    let raft = &known.raft;
    let mut members: Vec<MemberSnapshot> = match raft.cluster_id {
        0 => vec![this_node(known, Role::Unjoined, Arc::new(known.monitored()))],
        _ => raft
            .config
            .members()
            .into_iter()
            .filter_map(|node| member(known, node, monitored_by(known, node), now))
            .collect(),
    };
    let own = known.monitored();
    for member in &mut members {
        member.shared_masters = member.monitors.intersection(&own).count();
    }
    members.extend(expected(known));
    members.extend(known.unjoined_peers(now).map(|(_, peer)| MemberSnapshot {
        myid: Some(peer.statement.myid.clone()),
        monitors: Arc::new(peer.statement.masters.keys().cloned().collect()),
        healthy: true,
        last_contact_ms: Some(0),
        stable_ms: Some(now.ms_since(peer.since)),
        version: Some(peer.statement.version),
        ..address_only(&peer.address, Role::Unjoined)
    }));
    let reason = reasons.get(&None).map(ToString::to_string);
    let has_lost_majority = raft.has_log && super::succession::has_lost_majority(known, now);
    let is_leaderless = raft.raft_leader.is_none() || has_lost_majority;
    ClusterSnapshot {
        cluster_id: raft.cluster_id,
        members,
        masters: masters(known, reasons, reason.as_deref(), is_leaderless),
        membership: Arc::clone(&raft.state.membership),
        has_lost_majority,
        failures_tolerated: known.failures_tolerated(&BTreeSet::new()),
        is_forming: known
            .trusted(now)
            .any(|(_, peer)| now.ms_since(peer.since) < HELLO_TTL_MS),
        is_needed_for_change,
        warnings: super::overlap::findings(known, now),
        reason,
    }
}

/// Updates the members, without looking at any master.
pub(super) fn refreshed(known: &Knowledge, before: &ClusterSnapshot, now: MonoTime) -> ClusterSnapshot {
    let refresh = |old: &MemberSnapshot| {
        let new = old
            .node
            .and_then(|node| member(known, node, Arc::clone(&old.monitors), now));
        MemberSnapshot {
            shared_masters: old.shared_masters,
            ..new.unwrap_or_else(|| old.clone())
        }
    };
    ClusterSnapshot {
        members: before.members.iter().map(refresh).collect(),
        ..before.clone()
    }
}

/// The trusted sentinels of each master that are not members yet. An unjoined node lists all its peers.
pub(super) fn newcomers(
    known: &Knowledge,
    now: MonoTime,
) -> BTreeMap<MasterName, Vec<(SentinelId, HostPort)>> {
    let raft = &known.raft;
    let is_member = |myid: &SentinelId| raft.state.members.values().any(|member| member.myid == *myid);
    let mut newcomers: BTreeMap<MasterName, Vec<(SentinelId, HostPort)>> = BTreeMap::new();
    for (key, peer) in known.peers.iter() {
        let statement = &peer.statement;
        let may_join = raft.cluster_id == 0 || [0, raft.cluster_id].contains(&statement.cluster_id);
        // Trust is checked last, because it may look at every master.
        if may_join
            && statement.myid != known.local.myid
            && !is_member(&statement.myid)
            && known.is_trusted(key, peer, now)
        {
            for (name, _) in statement.masters.iter().filter(|(_, about)| about.monitored) {
                newcomers
                    .entry(name.clone())
                    .or_default()
                    .push((statement.myid.clone(), peer.address.clone()));
            }
        }
    }
    newcomers
}

fn monitored_by(known: &Knowledge, node: NodeId) -> Arc<BTreeSet<MasterName>> {
    let state = &known.raft.state;
    Arc::new(match node == known.raft.raft_id {
        true => known.monitored(),
        false => state
            .groups
            .keys()
            .filter(|name| state.monitors(node, name))
            .cloned()
            .collect(),
    })
}

/// A sentinel of which only the address is known.
fn address_only(address: &HostPort, role: Role) -> MemberSnapshot {
    MemberSnapshot {
        node: None,
        myid: None,
        address: address.clone(),
        role,
        is_self: false,
        leads: false,
        monitors: Arc::default(),
        shared_masters: 0,
        healthy: false,
        last_contact_ms: None,
        last_index: None,
        stable_ms: None,
        version: None,
        measured: Measured::default(),
    }
}

fn this_node(known: &Knowledge, role: Role, monitors: Arc<BTreeSet<MasterName>>) -> MemberSnapshot {
    let (raft, measured) = (&known.raft, known.measured_of(known.raft.raft_id));
    MemberSnapshot {
        node: Some(raft.raft_id),
        myid: Some(known.local.myid.clone()),
        is_self: true,
        leads: raft.leads,
        monitors,
        healthy: known.key_conflict.is_none() && known.store_error.is_none() && !measured.is_stalled(),
        measured,
        last_contact_ms: Some(0),
        last_index: Some(raft.last_entry.1),
        version: Some(LOG_VERSION),
        ..address_only(&known.address, role)
    }
}

fn member(
    known: &Knowledge,
    node: NodeId,
    monitors: Arc<BTreeSet<MasterName>>,
    now: MonoTime,
) -> Option<MemberSnapshot> {
    let raft = &known.raft;
    let role = if raft.config.is_voter(node) {
        Role::Voter
    } else {
        Role::Learner
    };
    if node == raft.raft_id {
        return Some(this_node(known, role, monitors));
    }
    let (member, measured) = (raft.state.members.get(&node)?, known.measured_of(node));
    let peer = known.peers.get(&member.key);
    let connected =
        peer.filter(|peer| (peer.statement.cluster_id, peer.statement.raft_id) == (raft.cluster_id, node));
    Some(MemberSnapshot {
        node: Some(node),
        myid: Some(member.myid.clone()),
        leads: raft.raft_leader == Some(node),
        monitors,
        healthy: connected.is_some() && !measured.is_stalled(),
        measured,
        last_contact_ms: known
            .peers
            .heard_at(member.key.fingerprint(), now)
            .map(|at| now.ms_since(at)),
        last_index: raft.matched.get(&node).copied(),
        stable_ms: connected.map(|peer| now.ms_since(peer.since)),
        version: peer.map(|peer| peer.statement.version),
        ..address_only(&member.address, role)
    })
}

fn expected(known: &Knowledge) -> Vec<MemberSnapshot> {
    let mut rows: Vec<MemberSnapshot> = Vec::new();
    for expected in known
        .raft
        .state
        .membership
        .expected
        .iter()
        .filter(|expected| !known.has_arrived(expected))
    {
        match rows
            .iter_mut()
            .find(|row| row.address == expected.address && row.myid == expected.myid)
        {
            Some(row) => {
                Arc::make_mut(&mut row.monitors).insert(expected.master.clone());
            }
            None => rows.push(MemberSnapshot {
                myid: expected.myid.clone(),
                monitors: Arc::new(BTreeSet::from([expected.master.clone()])),
                ..address_only(&expected.address, Role::Expected)
            }),
        }
    }
    rows
}

fn masters(
    known: &Knowledge,
    reasons: &Reasons,
    general: Option<&str>,
    is_leaderless: bool,
) -> Vec<MasterSnapshot> {
    let raft = &known.raft;
    let row = |name: &MasterName| {
        let enabled = known.is_enabled(name);
        let general = general.filter(|_| !enabled || is_leaderless);
        MasterSnapshot {
            name: name.clone(),
            enabled,
            suspended_for: raft.state.membership.suspended.get(name).copied(),
            redis_sentinels: u32::try_from(known.hellos.redis_sentinels(name).len()).unwrap_or(u32::MAX),
            reason: reasons
                .get(&Some(name.clone()))
                .map(ToString::to_string)
                .or_else(|| general.map(str::to_owned)),
        }
    };
    raft.state.groups.keys().map(row).collect()
}
