//! Updates a master's address from what Redis Sentinels and the servers report, until this cluster enables failover (R12 in
//! docs/dev/MEMBERSHIP.md).

use sentinel_proto::hello::Hello;
use sentinel_proto::types::{HostPort, MasterName};

use super::knowledge::Knowledge;
use super::output::Output;
use super::types::Topic;
use crate::commit::Command;
use crate::commit::apply_import::{ImportEffect, effect_of};
use crate::commit::payload::Import;
use crate::time::WallTime;

/// The configured master `expected` replicates from `address`, which is monitored instead.
pub(super) fn replica(
    known: &Knowledge,
    master: MasterName,
    expected: HostPort,
    address: HostPort,
    out: &mut Output<'_>,
) {
    let raft = &known.raft;
    let decides = (raft.cluster_id == 0 || raft.leads)
        && !known.is_enabled(&master)
        && known.hellos.redis_sentinels(&master).is_empty();
    let Some(group) = raft
        .state
        .groups
        .get(&master)
        .filter(|group| decides && group.address == expected)
    else {
        return;
    };
    let (topic, config_epoch) = (Topic::Follow(master.clone()), group.config_epoch);
    if !out.is_proposing(&topic) {
        out.log(format!("{master}: the configured master {expected} (config epoch {config_epoch}) is a replica of {address}, which is monitored instead"));
    }
    out.propose(
        topic,
        vec![Command::CorrectAddress {
            master,
            address,
            expected,
            config_epoch,
        }],
    );
}

/// A Redis Sentinel announces another master with a higher config epoch, as in `sentinelProcessHelloMessage`.
///
/// Anybody who may `PUBLISH` can forge this. So while our master still reports that role, the announced server must report it too.
pub(super) fn redis_sentinel(known: &Knowledge, name: &MasterName, hello: &Hello, out: &mut Output<'_>) {
    let raft = &known.raft;
    // The hello may reach only this node, so any member proposes it. That needs the cluster's state, a Raft leader, and a cluster
    // that is not about to dissolve.
    let decides =
        (raft.cluster_id == 0 || raft.has_log && raft.raft_leader.is_some()) && !raft.dissolve_in_log;
    let Some(group) = raft.state.groups.get(name).filter(|_| decides) else {
        return;
    };
    let moves = effect_of(&raft.state, group, &hello.master, hello.config_epoch) == ImportEffect::Replaces;
    let is_master = |server: &HostPort| {
        known
            .reported_masters
            .get(name)
            .is_some_and(|masters| masters.contains(server))
    };
    if moves && (!is_master(&group.address) || is_master(&hello.master)) {
        let servers = group.replicas.keys().chain([&group.address]);
        let command = Command::Import(Import {
            master: name.clone(),
            address: hello.master.clone(),
            options: Box::new(group.options.clone()),
            config_epoch: hello.config_epoch,
            current_epoch: hello.current_epoch,
            replicas: servers
                .filter(|server| **server != hello.master)
                .cloned()
                .collect(),
            at: WallTime::default(),
        });
        out.propose(Topic::Follow(name.clone()), vec![command]);
    }
}
