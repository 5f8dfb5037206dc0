//! Prepares the state with which a surviving sentinel starts a new cluster after the majority is lost, and checks whether an operator
//! may request that (R17 and R18 in docs/dev/MEMBERSHIP.md).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::info::InstanceReport;
use sentinel_proto::{HostPort, MasterName, WallTime};

use super::knowledge::Knowledge;
use crate::commit::audit::Entry;
use crate::commit::{Attribution, Author, Group, KnownReplica, State, Suspension};
use crate::model::history::{Branch, Lineage, Position};
use crate::time::MonoTime;

/// The remedy that every message about a missing majority gives.
pub const NO_MAJORITY_REMEDY: &str = "start the missing sentinels, or repair the network between them. If they are lost for good, run 'sentinelctl recover' on one survivor";

/// Epochs jump past any that the lost majority can have used.
const EPOCH_JUMP: u64 = 1_000_000;
/// A sentinel that has just started needs this long to reach the others and the servers.
const CONNECT_MS: u64 = 2_000;

/// The reachable servers of a group, each with the server that it replicates from, or `None` if it is a master.
pub type Roles = BTreeMap<HostPort, Option<HostPort>>;

/// What is known of the servers' processes, by address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Processes {
    /// The `run_id` of each reachable server.
    pub run_ids: BTreeMap<HostPort, smol_str::SmolStr>,
    /// How long each reachable server has been running.
    pub uptimes_ms: BTreeMap<HostPort, u64>,
    /// The servers whose hosts refuse connections.
    pub stopped: std::collections::BTreeSet<HostPort>,
}

/// The last `INFO` of each server that reports the master role, by group.
pub type Reports = BTreeMap<(MasterName, HostPort), InstanceReport>;

/// Why `recover` is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoverRefusal {
    /// There is no state to recover.
    #[error(
        "this sentinel has no cluster state: run 'sentinelctl recover' on a survivor, or 'sentinelctl found' if there is none"
    )]
    NoState,
    /// The cluster works.
    #[error("a majority of the sentinels is reachable, so there is nothing to recover")]
    HasMajority,
    /// The others may not have connected yet.
    #[error("this sentinel has only just started: try again in a few seconds")]
    TooEarly,
    /// Another survivor has a longer log.
    #[error("the sentinel at {0} has newer state: run 'sentinelctl recover' there")]
    Behind(HostPort),
}

/// Whether an operator may run `recover` on this sentinel.
pub(super) fn check(known: &Knowledge, now: MonoTime) -> Result<(), RecoverRefusal> {
    let raft = &known.raft;
    let mut members = known
        .trusted(now)
        .map(|(_, peer)| peer)
        .filter(|peer| peer.statement.cluster_id == raft.cluster_id);
    if !raft.has_log {
        Err(RecoverRefusal::NoState)
    } else if known.has_working_leader() || raft.config.is_majority(&known.connected_members()) {
        Err(RecoverRefusal::HasMajority)
    } else if now.ms_since(known.started) < CONNECT_MS {
        Err(RecoverRefusal::TooEarly)
    } else {
        members.try_for_each(|peer| match &peer.statement.cluster {
            Some(cluster) if cluster.raft_leader.is_some() => Err(RecoverRefusal::HasMajority),
            Some(cluster) if cluster.last_log_id > raft.last_entry => {
                Err(RecoverRefusal::Behind(peer.address.clone()))
            }
            _ => Ok(()),
        })
    }
}

/// The master according to the servers; `None` if they do not show one clearly.
#[must_use]
pub fn real_master<'a>(group: &'a Group, roles: &'a Roles) -> Option<&'a HostPort> {
    let is_master = |server: &HostPort| roles.get(server) == Some(&None);
    // A head is where a chain of replicas ends: a master, or an unreachable server.
    let is_head = |server: &&HostPort| is_master(server) || !roles.contains_key(*server);
    let mut heads: BTreeSet<&HostPort> = roles.values().flatten().filter(is_head).collect();
    if heads.is_empty() {
        // Without replicas to confirm it, only the recorded master is trusted.
        let is_sole = roles
            .keys()
            .filter(|server| is_master(server))
            .eq([&group.address]);
        return is_sole.then_some(&group.address);
    }
    if heads.len() > 1 {
        heads.retain(|server| is_master(server));
    }
    heads.first().copied().filter(|_| heads.len() == 1)
}

/// What [`prepare_manual`] will do, one line for each master.
#[must_use]
pub fn forecast(state: &State, roles: &BTreeMap<MasterName, Roles>) -> String {
    let line = |group: &Arc<Group>| {
        let (name, recorded) = (&group.name, &group.address);
        match roles.get(name).and_then(|roles| real_master(group, roles)) {
            Some(master) if master == recorded => format!("{name}: the master stays {master}\n"),
            Some(master) => {
                format!("{name}: the master is {master}; this sentinel had recorded {recorded}\n")
            }
            None => format!(
                "{name}: paused, because the servers show no clear master. Attach all servers to the right one with REPLICAOF, then run 'sentinelctl resume {name}'\n"
            ),
        }
    };
    let sync = state.groups.values().filter(|group| group.ledger.is_some());
    let warnings = sync.map(|group| format!("{}: durability sync lapses until all replicas are attached; a failover before then can lose confirmed writes\n", group.name));
    state.groups.values().map(line).chain(warnings).collect()
}

/// Corrects a survivor's state, which may have missed failovers. A master that the servers do not confirm is paused.
pub fn prepare_manual(state: &mut State, roles: &BTreeMap<MasterName, Roles>, at: WallTime) {
    state.current_epoch = state.current_epoch.saturating_add(EPOCH_JUMP);
    state.recovery.recovered_at = None;
    let membership = Arc::make_mut(&mut state.membership);
    membership.expected = Arc::default();
    for group in state.groups.values_mut().map(Arc::make_mut) {
        (group.plan, group.config_epoch) = (None, state.current_epoch);
        // The survivor's `durability sync` ledger may lack newer sync replicas and a higher minimum offset.
        group.ledger = None;
        match roles
            .get(&group.name)
            .and_then(|roles| real_master(group, roles))
            .cloned()
        {
            None => {
                membership
                    .suspended
                    .insert(group.name.clone(), Suspension::Paused);
            }
            Some(master) if master != group.address => {
                let mut protected = group.lineage.protected.clone();
                protected.remove(&master);
                group.lineage = Arc::new(Lineage {
                    protected,
                    ..Lineage::default()
                });
                group.replicas.remove(&master);
                group.replicas.insert(
                    std::mem::replace(&mut group.address, master),
                    KnownReplica { since: at },
                );
            }
            Some(_) => {}
        }
    }
}

/// Prepares a survivor's state for an automatic recovery. Nothing is paused, and the recorded masters and histories stay, unless a
/// master was replaced by a server that continues its history. The data safety rules decide everything else.
pub fn prepare_automatic(
    state: &mut State,
    roles: &BTreeMap<MasterName, Roles>,
    reports: &Reports,
    at: WallTime,
) {
    state.current_epoch = state.current_epoch.saturating_add(EPOCH_JUMP);
    state.recovery.recovered_at = Some(at);
    // The audit entry needs an index of its own.
    state.last_applied = state.last_applied.saturating_add(1);
    Arc::make_mut(&mut state.membership).expected = Arc::default();
    for group in state.groups.values_mut() {
        let Some((master, branch)) = roles
            .get(&group.name)
            .and_then(|roles| successor(group, roles, reports))
        else {
            continue;
        };
        let group = Arc::make_mut(group);
        let old = std::mem::replace(&mut group.address, master.clone());
        (group.plan, group.config_epoch) = (None, state.current_epoch);
        let lineage = Arc::make_mut(&mut group.lineage);
        lineage.chain.insert(branch);
        lineage.depose(&old);
        lineage.mark_possible_master(&master);
        lineage.protected.remove(&master);
        group.replicas.remove(&master);
        group.replicas.insert(old, KnownReplica { since: at });
    }
    if let Some(survivor) = state.members.values().next() {
        let author = Author {
            name: "auto-recover".to_owned(),
            request: "automatic recovery".to_owned(),
            ..Author::default()
        };
        let entry = Entry {
            index: state.last_applied,
            by: Attribution {
                author,
                sentinel: survivor.myid.clone(),
                at,
            },
            master: None,
            summary: format!(
                "automatic recovery of the cluster from the sentinel at {}",
                survivor.address
            ),
            options: Vec::new(),
        };
        Arc::make_mut(&mut state.audit).push(entry);
    }
}

/// The master of a failover that the survivor missed, with its replication ID.
fn successor(group: &Group, roles: &Roles, reports: &Reports) -> Option<(HostPort, Branch)> {
    let is_deposed = roles.get(&group.address) != Some(&None);
    let master =
        real_master(group, roles).filter(|master| is_deposed && group.replicas.contains_key(*master))?;
    let (report, lineage) = (
        reports.get(&(group.name.clone(), master.clone()))?,
        &group.lineage,
    );
    let fork = Position::before(report).filter(|fork| lineage.chain.knows(&fork.id))?;
    let was_promoted = lineage
        .servers
        .get(master)
        .is_some_and(|record| report.run_id.as_ref() == Some(&record.run_id));
    // A server that restarted from an old snapshot also reports a fork of this history.
    let recorded = lineage
        .servers
        .get(&group.address)
        .and_then(|record| record.position.as_ref());
    // `false`: the fork is a fixed position, and not the report of a master that still writes under that replication ID.
    let has_everything = recorded
        .and_then(|position| lineage.chain.excess(position, &fork, false))
        .is_some_and(|excess| excess.bytes == 0);
    let branch = Branch::forked(report.replid.as_ref()?, &fork);
    (was_promoted || has_everything).then(|| (master.clone(), branch))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commit::{Command, GroupOptions, apply};

    /// The master's port after a recovery that recorded port 1; `None` if it is paused. Port 0 stands for no master.
    fn recovered(servers: &[(u16, u16)]) -> Option<u16> {
        let (at, name, mut state) = (
            |port| HostPort::new("10.0.0.1", port),
            MasterName::new("m").unwrap(),
            State::default(),
        );
        apply(
            &mut state,
            1,
            &Command::Monitor {
                master: name.clone(),
                address: at(1),
                options: GroupOptions::with_quorum(2),
                at: WallTime(0),
            },
        );
        let roles = servers
            .iter()
            .map(|&(port, master)| (at(port), (master > 0).then(|| at(master))));
        prepare_manual(&mut state, &[(name.clone(), roles.collect())].into(), WallTime(1));
        let group = state.groups.get(&name).unwrap();
        assert!(group.has_server(&at(1)) && group.config_epoch >= EPOCH_JUMP);
        state
            .membership
            .suspended
            .is_empty()
            .then_some(group.address.port)
    }

    #[test]
    fn the_replicas_decide_which_server_is_the_master() {
        assert_eq!(recovered(&[(1, 0), (2, 1), (3, 2)]), Some(1));
        assert_eq!(recovered(&[(1, 0)]), Some(1));
        assert_eq!(recovered(&[(2, 1), (3, 1)]), Some(1), "it is down");
        assert_eq!(
            recovered(&[(1, 0), (2, 0), (3, 2)]),
            Some(2),
            "the old master returned"
        );
        assert_eq!(
            recovered(&[(2, 0), (3, 2), (4, 1)]),
            Some(2),
            "a failover was half done"
        );
    }

    #[test]
    fn an_unclear_master_is_paused() {
        assert_eq!(recovered(&[]), None);
        assert_eq!(recovered(&[(1, 0), (2, 0)]), None);
        assert_eq!(recovered(&[(1, 0), (2, 0), (3, 1), (4, 2)]), None);
    }
}
