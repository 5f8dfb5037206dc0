//! Combines the statements (status messages) of the connected members, so that the Raft leader also knows of the outside sentinels
//! and clusters that only other members can see.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::peer::{KnownCluster, Statement};
use sentinel_proto::types::{HostPort, MasterName, NodeId, SentinelId};

use crate::membership::admission::objection;
use crate::membership::knowledge::Knowledge;
use crate::membership::mutants::Mutant;
use crate::observe::repair_delay::ABSENT_MS;
use crate::time::MonoTime;

#[derive(Debug, Default)]
pub(super) struct Reports {
    /// The connected members, including this node.
    pub(super) connected: BTreeSet<NodeId>,
    /// The other clusters that members are connected to.
    pub(super) clusters: BTreeSet<KnownCluster>,
    /// The connected members whose file is not imported yet.
    pub(super) not_imported: BTreeSet<NodeId>,
    /// One report for each master whose failover is not enabled yet.
    pub(super) masters: BTreeMap<MasterName, MasterReport>,
    /// All expected sentinels are connected and expect the same set (R13 in docs/dev/MEMBERSHIP.md).
    pub(super) all_expected_connected: bool,
}

#[derive(Debug, Default, Clone)]
pub(super) struct MasterReport {
    /// A sentinel that monitors the master is unjoined, or in another cluster that has not enabled failover.
    pub(super) has_outsider: bool,
    /// A sentinel that monitors the master has been admitted, but is not in the configuration yet.
    pub(super) has_newcomer: bool,
    /// A member receives the hellos of another cluster that has enabled failover.
    pub(super) hears_other_cluster: bool,
    /// This node receives any other sentinel's hellos.
    pub(super) hears_anybody: bool,
    /// The Redis Sentinels that any member hears.
    pub(super) redis_sentinels: BTreeMap<SentinelId, HostPort>,
    /// The members that receive their own hellos.
    pub(super) hear_themselves: BTreeSet<NodeId>,
}

impl Reports {
    pub(super) fn collect(known: &Knowledge, own: &Statement, now: MonoTime) -> Self {
        let raft = &known.raft;
        let mut reports = Self {
            connected: known.connected_members(),
            all_expected_connected: known.all_expected_connected(now),
            ..Self::default()
        };
        reports.add(known, own, true);
        for statement in known.peers.statements() {
            if statement.cluster_id == raft.cluster_id && reports.connected.contains(&statement.raft_id) {
                reports.add(known, statement, false);
            }
        }
        reports.add_admitted(known, now);
        // A predecessor has ended, unless an automatic recovery left it its precedence.
        let has_ended = |other: &KnownCluster| {
            raft.state.membership.predecessors.contains(&other.cluster_id) && other.rank >= raft.rank
        };
        // While the cluster forms, only the Raft leader knows which sentinels it has refused.
        let is_unrelated = |other: &KnownCluster| {
            let mut statements = known.peers.statements();
            !raft.enable_in_log
                && statements.any(|statement| {
                    statement.cluster_id == other.cluster_id && known.is_other_deployment(statement, now)
                })
        };
        reports
            .clusters
            .retain(|other| other.cluster_id != raft.cluster_id && !has_ended(other) && !is_unrelated(other));
        reports
    }

    /// Adds the nodes that have entered the cluster and will be in its configuration soon.
    fn add_admitted(&mut self, known: &Knowledge, now: MonoTime) {
        for (key, peer) in known.trusted(now) {
            let statement = &peer.statement;
            let is_new =
                statement.cluster_id == known.raft.cluster_id && !known.raft.config.has(statement.raft_id);
            if is_new && now.ms_since(peer.since) < ABSENT_MS && objection(known, key, peer, now).is_none() {
                for (name, _) in statement.masters.iter().filter(|(_, about)| about.monitored) {
                    self.masters.entry(name.clone()).or_default().has_newcomer = true;
                }
            }
        }
    }

    fn add(&mut self, known: &Knowledge, statement: &Statement, is_own: bool) {
        if !statement.config_applied {
            self.not_imported.insert(statement.raft_id);
        }
        let counts = is_own || !known.mutants.has(Mutant::OwnReportsOnly);
        if let Some(cluster) = statement.cluster.as_ref().filter(|_| counts) {
            self.clusters.extend(cluster.known_clusters.iter().cloned());
        }
        for (name, about) in statement
            .masters
            .iter()
            .filter(|(name, _)| !known.is_enabled(name))
        {
            let report = self.masters.entry(name.clone()).or_default();
            if counts {
                report.has_outsider |= about.knows_unjoined;
                report.hears_other_cluster |= about.hears_other_cluster;
                report.redis_sentinels.extend(about.redis_sentinels.clone());
            }
            report.hears_anybody |= is_own && about.hears_other_sentinels;
            if about.hears_own_hellos {
                report.hear_themselves.insert(statement.raft_id);
            }
        }
    }
}
