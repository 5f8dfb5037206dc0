//! Builds this node's statement: the description of itself, its cluster and its masters that it sends to every connected peer.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::peer::{ClusterStatement, KnownCluster, LOG_VERSION, MasterStatement, Statement};
use sentinel_proto::types::{KeyHash, MasterName};

use super::RECENT_MS;
use super::knowledge::Knowledge;
use super::succession::{has_leader, is_branch};
use crate::time::MonoTime;

pub(super) fn build(known: &Knowledge, now: MonoTime) -> Statement {
    let raft = &known.raft;
    Statement {
        version: LOG_VERSION,
        myid: known.local.myid.clone(),
        raft_id: raft.raft_id,
        cluster_id: raft.cluster_id,
        rank: raft.rank,
        former_memberships: raft.left.clone(),
        monitors_all: !known.local.peers.is_empty(),
        masters: masters(known, now),
        cluster: (raft.cluster_id != 0 && raft.has_log).then(|| cluster(known, now)),
        expected_keys: known.expected_keys(),
        config_applied: known.is_file_imported(),
        vouched_keys: vouches(known, now),
    }
}

fn masters(known: &Knowledge, now: MonoTime) -> BTreeMap<MasterName, MasterStatement> {
    let (raft, hellos) = (&known.raft, &known.hellos);
    let of_unjoined: BTreeSet<&MasterName> = known
        .unjoined_peers(now)
        .flat_map(|(_, peer)| peer.statement.masters.keys())
        .collect();
    let not_imported = known
        .local
        .settings
        .groups
        .values()
        .filter(|own| !raft.state.groups.contains_key(&own.name));
    let groups = raft.state.groups.values().chain(not_imported);
    let voted = known.voted(now);
    groups
        .map(|group| {
            let name = &group.name;
            // Once failover is enabled, hellos no longer matter. Reporting them would resend the whole statement for each.
            let enabled = known.is_enabled(name);
            let others = || hellos.other_members(name, raft.cluster_id, now);
            let about = MasterStatement {
                monitored: known.monitors(name),
                enabled,
                address: group.address.clone(),
                config_epoch: group.config_epoch,
                replicas: match raft.cluster_id {
                    0 => group.replicas.keys().cloned().collect(),
                    _ => BTreeSet::new(),
                },
                is_master: known
                    .reported_masters
                    .get(name)
                    .is_some_and(|masters| masters.contains(&group.address)),
                hears_own_hellos: !enabled && known.hears_itself(name, now),
                // Redis Sentinels that have this sentinel's vote count as a cluster that manages the master.
                hears_other_cluster: others().any(|(_, sender)| sender.is_enabled)
                    || !enabled && voted.contains(name),
                hears_other_sentinels: !enabled && hellos.hears_anybody(name, RECENT_MS, now),
                knows_unjoined: of_unjoined.contains(name) || others().any(|(_, sender)| !sender.is_enabled),
                redis_sentinels: hellos.redis_sentinels(name),
            };
            (name.clone(), about)
        })
        .collect()
}

fn cluster(known: &Knowledge, now: MonoTime) -> ClusterStatement {
    let raft = &known.raft;
    let raft_leader = match raft.leads {
        true => Some((known.address.clone(), known.local.key)),
        false => known.raft_leader().filter(|_| !known.has_stale_leader()),
    };
    // The log's position changes with every entry, and matters only without a Raft leader.
    let (term, last_log_id) = match known.has_working_leader() {
        true => (0, (0, 0)),
        false => (raft.term, raft.last_entry),
    };
    ClusterStatement {
        term,
        last_log_id,
        config_index: raft.config.index,
        members: raft.config.members(),
        is_leader: raft.leads,
        raft_leader_key: raft_leader.as_ref().map(|(_, key)| key.fingerprint()),
        raft_leader: raft_leader.map(|(address, _)| address),
        enable_in_log: raft.enable_in_log,
        dissolved: raft.dissolve_in_log,
        predecessors: raft.state.membership.predecessors.clone(),
        known_clusters: other_clusters(known, now),
    }
}

/// The other clusters that trusted, related peers belong to.
///
/// One without a Raft leader has no precedence, because it can neither act nor admit anybody. It counts only if it may have enabled
/// failover and is not a branch of ours, so that a cluster which is still forming dissolves and helps it to recover.
fn other_clusters(known: &Knowledge, now: MonoTime) -> Vec<KnownCluster> {
    let members = known.trusted(now).filter(|(key, peer)| {
        let statement = &peer.statement;
        let is_alive = statement.cluster.as_ref().is_some_and(|cluster| {
            !cluster.dissolved
                && (has_leader(statement) || cluster.enable_in_log && !is_branch(known, statement))
        });
        ![0, known.raft.cluster_id].contains(&statement.cluster_id)
            && is_alive
            && known.is_related(*key, peer)
            && !known.is_other_deployment(statement, now)
    });
    let clusters = members.map(|(key, peer)| {
        let statement = &peer.statement;
        let is_branch = is_branch(known, statement);
        // A master is suspended only for a cluster that really manages it (R8 in docs/dev/MEMBERSHIP.md).
        let conflicts =
            |name: &MasterName| has_leader(statement) && (is_branch || known.shares_servers(name, statement));
        let masters = statement
            .masters
            .iter()
            .filter(|(name, _)| !known.is_enabled(name) || conflicts(name));
        KnownCluster {
            joinable: known.is_related_by_file(key, peer)
                && !known.refusals.is_refused_by(statement.cluster_id, now),
            rank: statement.rank,
            cluster_id: statement.cluster_id,
            masters: masters
                .map(|(name, about)| (name.clone(), about.enabled))
                .collect(),
        }
    });
    clusters.collect::<BTreeSet<_>>().into_iter().collect()
}

/// The keys that this node asks its peers to trust: those of members, and those of hello senders with the masters that they
/// announced. They are not needed if all peers have the password.
fn vouches(known: &Knowledge, now: MonoTime) -> BTreeMap<KeyHash, BTreeSet<MasterName>> {
    let mut vouches: BTreeMap<KeyHash, BTreeSet<MasterName>> = BTreeMap::new();
    let mut peers = known.peers.iter().peekable();
    if known.raft.cluster_id == 0 || peers.peek().is_some() && peers.all(|(_, peer)| peer.has_credentials) {
        return vouches;
    }
    for (name, key, _) in known.hellos.senders() {
        if known.hellos.has_heard(*key, name, now) && known.monitors(name) {
            vouches.entry(*key).or_default().insert(name.clone());
        }
    }
    vouches.extend(
        known
            .raft
            .state
            .members
            .values()
            .map(|member| (member.key.fingerprint(), BTreeSet::new())),
    );
    vouches
}
