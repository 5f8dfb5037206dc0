//! Warns of sentinels that are shared between replication groups in a way that one cluster per process cannot serve.

use sentinel_proto::types::MasterName;

use super::knowledge::Knowledge;
use crate::observe::preflight::Finding;
use crate::time::MonoTime;

const REMEDY: &str = "run one sentinel process per master on the shared host, each with its own file and port. Stop the sentinels of all these masters, remove their data directories, and start them again";

pub(super) fn findings(known: &Knowledge, now: MonoTime) -> Vec<Finding> {
    let names = known
        .raft
        .state
        .groups
        .keys()
        .filter(|_| known.raft.enable_in_log);
    names
        .filter_map(|name| divided(known, name, now).or_else(|| dependent(known, name)))
        .collect()
}

/// The master's sentinels are in two clusters that will never merge, because both have enabled failover.
fn divided(known: &Knowledge, name: &MasterName, now: MonoTime) -> Option<Finding> {
    let mut outsiders = known
        .peers
        .iter()
        .filter(|(_, peer)| ![0, known.raft.cluster_id].contains(&peer.statement.cluster_id));
    let (_, outsider) = outsiders.find(|(key, peer)| {
        // If both clusters have enabled failover for this master, one suspends it instead (R8 in docs/dev/MEMBERSHIP.md).
        peer.statement
            .masters
            .get(name)
            .is_some_and(|about| about.monitored && about.enabled != known.is_enabled(name))
            && peer
                .statement
                .cluster
                .as_ref()
                .is_some_and(|cluster| cluster.enable_in_log)
            && known.is_trusted(*key, peer, now)
    })?;
    Some(Finding::new(
        "divided-sentinels",
        name,
        format!(
            "the sentinel at {} monitors it too, but belongs to another cluster",
            outsider.address
        ),
        "a sentinel votes in only one cluster, so this master tolerates fewer sentinel failures than it appears to",
        REMEDY,
    ))
}

/// Warns if a majority of the master's own sentinels is not a majority of the cluster.
fn dependent(known: &Knowledge, name: &MasterName) -> Option<Finding> {
    let (state, voters) = (&known.raft.state, &known.raft.config.new);
    let own = voters.iter().filter(|node| state.monitors(**node, name)).count();
    (known.is_enabled(name) && own > 0 && own / 2 < voters.len() / 2).then(|| {
        Finding::new(
            "dependent-sentinels",
            name,
            format!("only {own} of the cluster's {} voters monitor it", voters.len()),
            "every voter counts for the majority, so stopping the sentinels of other masters can stop its failovers",
            REMEDY,
        )
    })
}
