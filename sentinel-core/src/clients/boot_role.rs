//! Decides the role that a starting Redis server should take.
//!
//! Redis starts in the role that its file names. A former master starts as a master even with an empty disk, and its replicas
//! then copy it. So a server asks the sentinels before it starts:
//!
//! | Server | Answer |
//! |---|---|
//! | Any, under `durability sync` | Start parked |
//! | The committed master, if no other server is known to have data | Be the master |
//! | ... if in-sync replicas are unreachable | Wait up to `data-grace`: they may have more data, and would copy this server |
//! | ... if replicas with data are running | Start parked |
//! | ... if none of them is running | Be the master if it has data; otherwise wait for a server that has |
//! | A replica that is empty, or whose data the running master is known to contain | Replicate from the master |
//! | Any other replica | Start parked |
//! | An unknown server with data | Start parked |
//! | An unknown, empty server | Replicate from the master, once there is one |
//!
//! A parked server, represented here as a replica of itself, serves reads, rejects writes and copies nothing. The sentinels compare
//! it with the others, and then attach or promote it ([`crate::decide::data`]). So servers never wait for each other in a cycle, and
//! the first to start after an outage is not overwritten by a later one that has less. The master is parked too: with an old
//! snapshot, it would accept writes until it is replaced, and lose them. The exception is a master for which failover is disabled,
//! because no sentinel would promote it later.
//!
//! Invariant: only the committed master is told to be the master. An empty one is not, while a server with data is running, or
//! one that is known to have persisted data may return.

use std::collections::BTreeSet;
use std::fmt;

use sentinel_proto::types::HostPort;

use crate::commit::Group;
use crate::model::history::Position;

/// The answer to a starting server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootRole {
    /// Start as the master.
    Master,
    /// Start as a replica of this address. The server's own address means parked.
    ReplicaOf(HostPort),
    /// Do not start yet, and ask again.
    Wait(BootWait),
}

/// Why a server must not start yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootWait {
    /// It was the master, and a failover is about to replace it.
    Replaced,
    /// It is the master, and these unreachable replicas may have more data.
    UnreachableReplicas(Vec<HostPort>),
    /// It is the master and is empty, while these replicas may have data.
    ReplicasWithData(Vec<HostPort>),
    /// It is new, and the master does not answer.
    NoMaster(HostPort),
}

impl fmt::Display for BootWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replaced => f.write_str("this server was the master, and a failover is replacing it"),
            Self::UnreachableReplicas(others) => write!(
                f,
                "this server is the master, but {} may hold more data: start that server first, or wait \
                 for data-grace to expire",
                listed(others)
            ),
            Self::ReplicasWithData(holders) => write!(
                f,
                "this server is the master and would restart empty, while {} may hold the data: start \
                 that server so that it can take over",
                listed(holders)
            ),
            Self::NoMaster(master) => {
                write!(
                    f,
                    "this server is new and has no master to replicate from: {master} does not answer as the master"
                )
            }
        }
    }
}

fn listed(servers: &[HostPort]) -> String {
    let each: Vec<String> = servers.iter().map(ToString::to_string).collect();
    each.join(", ")
}

/// The server that asks for its role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StartingServer<'a> {
    /// Its address, as written in the Raft log.
    pub server: &'a HostPort,
    /// Whether its disk has data. With `None`, the log's record of the server decides.
    pub has_data: Option<bool>,
    /// How long it has waited so far.
    pub waited_ms: u64,
}

/// What this sentinel observes of the group's running servers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RunningServers {
    /// The master, if it replies and reports the master role.
    pub master: Option<LiveMaster>,
    /// The replicas that have reported their data.
    pub replicas: BTreeSet<HostPort>,
    /// Those of them that currently have keys, persisted or not.
    pub with_keys: BTreeSet<HostPort>,
    /// The sentinels send no commands to this group, for example because failover is paused or another cluster manages it.
    pub is_failover_disabled: bool,
}

/// A master that answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiveMaster {
    /// Its `run_id`.
    pub run_id: String,
    /// Its replication ID and offset.
    pub position: Option<Position>,
}

/// Decides the role of one starting server.
#[must_use]
pub fn boot_role(group: &Group, starting: StartingServer<'_>, running: &RunningServers) -> BootRole {
    let StartingServer { server, has_data, .. } = starting;
    if group.ledger.is_some() {
        return BootRole::ReplicaOf(server.clone());
    }
    let records = &group.lineage.servers;
    let master = running.master.as_ref();
    let has_persisted_keys = |address: &HostPort| {
        records
            .get(address)
            .is_some_and(|r| r.may_have_file() && r.keys > 0)
    };
    let has_data = has_data.unwrap_or_else(|| has_persisted_keys(server));
    if *server == group.address {
        // The snapshot on disk may contain no keys. During a pause it may be a restored backup, which nothing would compare later.
        let may_have_keys =
            running.is_failover_disabled || records.get(server).is_none_or(|record| record.keys > 0);
        let has_data = has_data && may_have_keys;
        return master_role(group, starting.waited_ms, has_data, running);
    }
    if !group.replicas.contains_key(server) {
        return match master {
            _ if has_data => BootRole::ReplicaOf(server.clone()),
            Some(_) => BootRole::ReplicaOf(group.address.clone()),
            None => BootRole::Wait(BootWait::NoMaster(group.address.clone())),
        };
    }
    // A former master may have written far beyond its recorded offset.
    let own = records
        .get(server)
        .filter(|record| record.in_sync || !record.was_master);
    let own = own.and_then(|record| record.position.as_ref());
    let is_contained = master.is_some_and(|master| {
        let is_known = records
            .get(&group.address)
            .is_some_and(|record| record.run_id == master.run_id);
        // `true`: the master writes its replication ID, so it has everything under that ID, however old its report is.
        let excess = own
            .zip(master.position.as_ref())
            .and_then(|(own, theirs)| group.lineage.chain.excess(own, theirs, true));
        is_known && excess.is_some_and(|excess| excess.bytes == 0 && excess.is_exact)
    });
    match !has_data || is_contained && !group.lineage.protected.contains_key(server) {
        true => BootRole::ReplicaOf(group.address.clone()),
        false => BootRole::ReplicaOf(server.clone()),
    }
}

fn master_role(group: &Group, waited_ms: u64, has_data: bool, running: &RunningServers) -> BootRole {
    if group.plan.is_some() {
        return BootRole::Wait(BootWait::Replaced);
    }
    let records = &group.lineage.servers;
    let has_persisted_keys = |replica: &HostPort| {
        records
            .get(replica)
            .is_some_and(|r| r.may_have_file() && r.keys > 0)
    };
    let may_have_data =
        |replica: &&HostPort| running.with_keys.contains(*replica) || has_persisted_keys(replica);
    let holders: Vec<&HostPort> = group.replicas.keys().filter(may_have_data).collect();
    if holders.is_empty() {
        return BootRole::Master;
    }
    let is_running = |replica: &&HostPort| running.replicas.contains(*replica);
    let was_in_sync = |replica: &&HostPort| records.get(*replica).is_some_and(|record| record.in_sync);
    let awaited = holders.iter().filter(|r| was_in_sync(r) && !is_running(r));
    let awaited: Vec<HostPort> = awaited.map(|replica| (*replica).clone()).collect();
    let is_wait_over = awaited.is_empty() || waited_ms >= group.options.data_grace_ms;
    let can_compare = !running.is_failover_disabled && holders.iter().any(is_running);
    match (is_wait_over, can_compare, has_data) {
        // The master's own address: it starts parked, until the sentinels have compared it with the replicas.
        (true, true, _) => BootRole::ReplicaOf(group.address.clone()),
        (true, false, true) => BootRole::Master,
        (false, _, true) => BootRole::Wait(BootWait::UnreachableReplicas(awaited)),
        (_, _, false) => BootRole::Wait(BootWait::ReplicasWithData(holders.into_iter().cloned().collect())),
    }
}

#[cfg(test)]
#[path = "boot_role_tests.rs"]
mod tests;
