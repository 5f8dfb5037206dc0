//! Finds the master for a sentinel that has no majority and has missed a failover. Many clients ask only their first sentinel, and
//! could not write until that one caught up.
//!
//! The address comes from a peer's statement, or from the servers' roles. It never comes from a hello, which anybody with `PUBLISH`
//! can forge. It is only served to clients: decisions, statements, files and exports use the stored state.

use std::sync::Arc;

use sentinel_proto::peer::Statement;
use sentinel_proto::types::{HostPort, MasterName};

use super::stale_reads::{ServerObservation, was_promoted};
use crate::commit::{Group, KnownReplica, State, Suspension};
use crate::model::hostnames::Hostnames;
use crate::model::instance::ReportedRole;

/// A master's address that this sentinel's log does not have yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LateAddress {
    /// One of the group's servers.
    pub address: HostPort,
    /// The peer's config epoch or, for an inferred address, the stored one.
    pub config_epoch: u64,
    /// No peer has named it. The servers' roles suggest it.
    pub is_inferred: bool,
}

impl LateAddress {
    /// Whether the stored state has yet to reach this address.
    #[must_use]
    pub fn is_ahead_of(&self, group: &Group) -> bool {
        group.has_server(&self.address) && (self.config_epoch, self.is_inferred) > (group.config_epoch, false)
    }

    /// The group as clients are shown it.
    #[must_use]
    pub fn shown(&self, stored: &Group) -> Group {
        let mut group = Group {
            address: self.address.clone(),
            config_epoch: self.config_epoch,
            plan: None,
            // The records of the servers predate the failover.
            lineage: Arc::default(),
            ..stored.clone()
        };
        if let Some(KnownReplica { since }) = group.replicas.remove(&self.address) {
            group
                .replicas
                .insert(stored.address.clone(), KnownReplica { since });
        }
        group
    }
}

/// The groups whose stored address may be outdated: all of them, unless a majority has confirmed the state (`is_fresh`).
/// Even that proves nothing about a master that another cluster manages, or that a Redis Sentinel got this one's vote for.
#[must_use]
pub fn doubtful_groups<'a>(state: &'a State, is_fresh: bool, voted: &[MasterName]) -> Vec<&'a Arc<Group>> {
    if !is_fresh {
        return state.groups.values().collect();
    }
    let suspensions = state.membership.suspended.iter();
    suspensions
        .filter(|(_, suspension)| matches!(suspension, Suspension::ForCluster(_)))
        .map(|(name, _)| name)
        .chain(voted)
        .filter_map(|name| state.groups.get(name))
        .collect()
}

/// What a sentinel without a majority knows besides its log.
#[derive(Debug, Clone, Copy)]
pub struct Sources<'a> {
    /// The statements of the trusted, related peers.
    pub peers: &'a [Arc<Statement>],
    /// This sentinel's cluster, or 0.
    pub cluster_id: u64,
    /// The majority has been missing for longer than an election takes, and this sentinel's file has no `durability sync`.
    pub may_infer: bool,
    /// Compares addresses that are written in different forms.
    pub hostnames: &'a Hostnames,
}

impl Sources<'_> {
    /// The address to serve instead of the stored one. `current` is the previous result.
    #[must_use]
    pub fn late_address<'o>(
        &self,
        group: &Group,
        current: Option<&LateAddress>,
        observe: impl Fn(&HostPort) -> Option<ServerObservation<'o>>,
    ) -> Option<LateAddress> {
        let role = |server: &HostPort| observe(server).and_then(|observed| observed.role);
        let is_master = |server: &HostPort| role(server) == Some(ReportedRole::Master);
        // Like a stored address, it stays while its server is dead. It ends if the servers are back in their stored roles.
        // Its promotion by this cluster closes the monitor's connection, which must not end it just before the switch.
        let chosen = group.plan.as_deref().and_then(|plan| plan.phase.replica());
        let is_undone = |late: &LateAddress| {
            is_master(&group.address)
                && chosen != Some(&late.address)
                && !is_master(&late.address)
                && (late.is_inferred || role(&late.address).is_some())
        };
        let current = current.filter(|late| late.is_ahead_of(group) && !is_undone(late));
        let stated = self.stated(group).filter(|late| is_master(&late.address));
        // Of equal candidates the last one wins, so a new inference replaces an old one.
        let candidates = stated
            .chain(current.cloned())
            .chain(self.inferred(group, &observe));
        candidates.max_by_key(|late| late.config_epoch)
    }

    /// The servers that peers name in a higher config epoch.
    fn stated(&self, group: &Group) -> impl Iterator<Item = LateAddress> {
        // Under `durability sync`, only this cluster's log makes a master.
        let counts = |peer: &&Arc<Statement>| {
            !group.options.is_sync || [0, peer.cluster_id].contains(&self.cluster_id)
        };
        self.peers.iter().filter(counts).filter_map(|peer| {
            let named = peer
                .masters
                .get(&group.name)
                .filter(|named| named.enabled && named.config_epoch > group.config_epoch)?;
            let address = group
                .servers()
                .find(|server| self.is_same(server, &named.address))?;
            Some(LateAddress {
                address: address.clone(),
                config_epoch: named.config_epoch,
                is_inferred: false,
            })
        })
    }

    /// The only replica that has become a master without restarting, once another server is linked to it.
    fn inferred<'o>(
        &self,
        group: &Group,
        observe: &impl Fn(&HostPort) -> Option<ServerObservation<'o>>,
    ) -> Option<LateAddress> {
        // A member that knows a Raft leader would name a new master.
        let is_informed = |peer: &Arc<Statement>| {
            peer.cluster_id == self.cluster_id
                && peer
                    .cluster
                    .as_ref()
                    .is_some_and(|cluster| cluster.raft_leader.is_some())
        };
        if !self.may_infer || group.options.is_sync || self.peers.iter().any(is_informed) {
            return None;
        }
        let mut promoted = group
            .replicas
            .keys()
            .filter(|replica| was_promoted(group, replica, observe));
        let address = promoted.next().filter(|_| promoted.next().is_none())?;
        let is_attached = |observed: ServerObservation<'_>| {
            observed.role == Some(ReportedRole::Replica)
                && observed.is_linked
                && observed
                    .follows
                    .is_some_and(|master| self.is_same(master, address))
        };
        group
            .servers()
            .filter_map(observe)
            .any(is_attached)
            .then(|| LateAddress {
                address: address.clone(),
                config_epoch: group.config_epoch,
                is_inferred: true,
            })
    }

    fn is_same(&self, one: &HostPort, other: &HostPort) -> bool {
        self.hostnames.same(one, other) == Some(true)
    }
}

#[cfg(test)]
#[path = "late_address_tests.rs"]
mod tests;
