//! Holds the observations that all membership phases share: the configuration file, Raft's status, the connected peers and the
//! hellos. It makes no decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::peer::LOG_VERSION;
use sentinel_proto::types::{HostPort, MasterName, NodeId, PublicKey};

use super::admission::Refusals;
use super::hellos::Hellos;
use super::migration::Migration;
use super::mutants::Mutants;
use super::peers::Peers;
use super::recovery::{Processes, Roles};
use super::types::{Dialled, Local, RaftFacts};
use super::{ECHO_GAP_MS, HELLO_TTL_MS};
use crate::commit::{Member, State};
use crate::model::history::Lineage;
use crate::model::hostnames::Hostnames;
use crate::observe::infrastructure::{Measured, Measurements};
use crate::time::MonoTime;

/// A node counts towards enabling failover for a master once it has received its own hellos for this long.
const ECHO_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct Knowledge {
    pub(super) local: Local,
    pub(super) started: MonoTime,
    /// This node's address.
    pub(super) address: HostPort,
    pub(super) raft: RaftFacts,
    /// When a working Raft leader was last known, or the cluster was joined.
    leader_seen_at: MonoTime,
    /// Since when the current configuration has been in use, with its index.
    config_since: (u64, MonoTime),
    pub(super) hostnames: Arc<Hostnames>,
    /// The addresses of the `sentinel peer` lines.
    pub(super) configured_peers: BTreeSet<HostPort>,
    /// The servers that report the master role.
    pub(super) reported_masters: BTreeMap<MasterName, Vec<HostPort>>,
    /// The servers at a group's addresses that belong to another deployment.
    pub(super) foreign: BTreeSet<(MasterName, HostPort)>,
    /// The roles of the reachable servers. They are known only during a merge.
    pub(super) roles: BTreeMap<MasterName, Roles>,
    pub(super) processes: Processes,
    pub(super) peers: Peers,
    pub(super) hellos: Hellos,
    pub(super) migration: Migration,
    pub(super) refusals: Refusals,
    pub(super) measured: Arc<Measurements>,
    /// The address of another process with our key, and when it was last seen. This node does nothing meanwhile.
    pub(super) key_conflict: Option<(HostPort, MonoTime)>,
    /// Why the store could not change its cluster, and when.
    pub(super) store_error: Option<(String, MonoTime)>,
    pub(super) mutants: Mutants,
}

impl Knowledge {
    pub(super) fn new(mut local: Local, raft: RaftFacts, address: HostPort, now: MonoTime) -> Self {
        local.settings = match raft.cluster_id {
            0 => Arc::clone(&raft.state),
            _ => without_lineages(&local.settings),
        };
        Self {
            configured_peers: local.peers.iter().cloned().collect(),
            local,
            started: now,
            address,
            raft,
            leader_seen_at: now,
            config_since: (0, now),
            hostnames: Arc::default(),
            reported_masters: BTreeMap::new(),
            foreign: BTreeSet::new(),
            roles: BTreeMap::new(),
            processes: Processes::default(),
            peers: Peers::default(),
            hellos: Hellos::default(),
            migration: Migration::default(),
            refusals: Refusals::default(),
            measured: Arc::default(),
            key_conflict: None,
            store_error: None,
            mutants: Mutants::default(),
        }
    }

    /// Records Raft's status, and returns whether the node has changed its cluster.
    pub(super) fn set_raft(&mut self, raft: RaftFacts, now: MonoTime) -> bool {
        let has_moved = (raft.raft_id, raft.cluster_id) != (self.raft.raft_id, self.raft.cluster_id);
        if has_moved || raft.config.index != self.config_since.0 {
            self.config_since = (raft.config.index, now);
        }
        if has_moved {
            self.leader_seen_at = now;
            self.store_error = None;
        }
        if raft.cluster_id == 0 {
            self.local.settings = Arc::clone(&raft.state);
        } else if has_moved {
            self.local.settings = without_lineages(&self.local.settings);
        }
        self.raft = raft;
        has_moved
    }

    pub(super) fn set_hostnames(&mut self, hostnames: Arc<Hostnames>) {
        self.hostnames = hostnames;
        self.configured_peers = self
            .local
            .peers
            .iter()
            .flat_map(|line| self.resolved(line))
            .collect();
    }

    pub(super) fn expire(&mut self, now: MonoTime) {
        self.hellos.expire(now);
        self.peers.expire(now);
        self.refusals.expire(now);
        self.refusals.rule_out_clusters(&self.raft, &self.peers);
        self.remember_heard(now);
        self.key_conflict
            .take_if(|(_, at)| now.ms_since(*at) >= HELLO_TTL_MS);
        self.store_error
            .take_if(|(_, at)| now.ms_since(*at) >= HELLO_TTL_MS);
        if !self.peers.has_offer() {
            self.roles.clear();
        }
    }

    /// This node's member record.
    pub(super) fn member(&self) -> Member {
        Member {
            myid: self.local.myid.clone(),
            address: self.address.clone(),
            key: self.local.key,
            monitors: Arc::clone(&self.local.monitors),
            monitors_all: !self.local.peers.is_empty(),
        }
    }

    pub(super) fn is_own_address(&self, address: &HostPort) -> bool {
        *address == self.address || self.peers.dialled(address) == Some(&Dialled::Myself)
    }

    /// Whether this node monitors a master.
    pub(super) fn monitors(&self, name: &MasterName) -> bool {
        let state = &self.raft.state;
        if !self.raft.has_log {
            return self.local.settings.groups.contains_key(name);
        }
        self.local.monitors.contains(name)
            || state.groups.contains_key(name)
                && (!self.local.peers.is_empty() || state.membership.monitored_by_all.contains(name))
    }

    /// The masters that this node monitors.
    pub(super) fn monitored(&self) -> BTreeSet<MasterName> {
        if !self.raft.has_log {
            return self.local.settings.groups.keys().cloned().collect();
        }
        let known = self.raft.state.groups.keys().filter(|name| self.monitors(name));
        known.chain(&*self.local.monitors).cloned().collect()
    }

    pub(super) fn is_enabled(&self, name: &MasterName) -> bool {
        self.raft.state.membership.enabled.contains(name)
    }

    pub(super) fn is_file_imported(&self) -> bool {
        self.local.imported_by == self.raft.cluster_id
    }

    /// Whether this node receives its own hellos. Where the servers refuse them, complete `peer` lines count instead.
    pub(super) fn hears_itself(&self, name: &MasterName, now: MonoTime) -> bool {
        self.hellos.echoed_for(name, ECHO_MS, now)
            || (self.local.alone && now.ms_since(self.started) >= ECHO_GAP_MS)
            || (self.hellos.refusal(name).is_some() && self.expected_keys().is_some())
    }

    /// To be called before each input. Inputs report only changes, so a working Raft leader has worked until now.
    pub(super) fn note_working_leader(&mut self, now: MonoTime) {
        if self.has_working_leader() {
            self.leader_seen_at = now;
        }
    }

    pub(super) fn leaderless_ms(&self, now: MonoTime) -> u64 {
        match self.has_working_leader() {
            true => 0,
            false => now.ms_since(self.leader_seen_at),
        }
    }

    /// Whether the Raft leader reports that it no longer leads, or has left for another cluster. Heartbeats cannot show this, because
    /// a leader that has lost its majority still sends them from time to time.
    pub(super) fn has_stale_leader(&self) -> bool {
        let raft_leader = self.raft_leader().and_then(|(_, key)| self.peers.get(&key));
        raft_leader.is_some_and(|peer| {
            peer.statement.cluster_id != self.raft.cluster_id
                || peer
                    .statement
                    .cluster
                    .as_ref()
                    .is_some_and(|cluster| !cluster.is_leader)
        })
    }

    pub(super) fn has_working_leader(&self) -> bool {
        self.raft.raft_leader.is_some() && !self.has_stale_leader()
    }

    pub(super) fn config_age_ms(&self, now: MonoTime) -> u64 {
        now.ms_since(self.config_since.1)
    }

    /// The Raft leader's address and key, unless it is this node.
    pub(super) fn raft_leader(&self) -> Option<(HostPort, PublicKey)> {
        let raft_leader = self.raft.raft_leader.filter(|node| *node != self.raft.raft_id)?;
        let member = self.raft.state.members.get(&raft_leader)?;
        let connected = self.peers.get(&member.key).map(|peer| &peer.address);
        Some((connected.unwrap_or(&member.address).clone(), member.key))
    }

    pub(super) fn addresses<'a>(&self, nodes: impl Iterator<Item = &'a NodeId>) -> Vec<HostPort> {
        let members = nodes.filter_map(|node| self.raft.state.members.get(node));
        members.map(|member| member.address.clone()).collect()
    }

    pub(super) fn measured_of(&self, node: NodeId) -> Measured {
        self.measured.get(&node).copied().unwrap_or_default()
    }

    /// The newest log version that all trusted peers understand. Unjoined ones count, because they may be about to join.
    pub(super) fn common_log_version(&self, now: MonoTime) -> u32 {
        self.trusted(now)
            .map(|(_, peer)| peer.statement.version)
            .fold(LOG_VERSION, u32::min)
    }
}

/// Drops the replication histories, which a cluster does not import and which take most of the memory.
fn without_lineages(settings: &State) -> Arc<State> {
    let (mut settings, none) = (settings.clone(), Arc::<Lineage>::default());
    for group in settings.groups.values_mut() {
        Arc::make_mut(group).lineage = Arc::clone(&none);
    }
    Arc::new(settings)
}
