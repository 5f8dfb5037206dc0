//! What a data server that starts is to be.
//!
//! Redis starts as what its file says: a former master as a master, also with an empty disk, and its replicas copy whatever it
//! has. So a server asks before it starts:
//!
//! | The server | is told |
//! |---|---|
//! | any, under `durability sync` | to follow its own address |
//! | the committed master, and nobody else is known to hold data | to be the master |
//! | ... and some that were in sync are away | to wait for them, at most `data-grace`: they may hold more, and would copy it |
//! | ... and others that hold data are there | to follow its own address |
//! | ... and nobody is there | to be the master if it has data, else to wait for somebody who has |
//! | a replica, and the master that is up is known to have all that it held | to follow that master |
//! | any other replica | to follow its own address |
//! | one that is not known yet, and has data | to follow its own address |
//! | one that is not known yet, and is empty | to follow the master, once there is one |
//!
//! Who follows its own address serves reads, takes no writes, and copies nobody. The sentinels compare what it shows with what the others
//! show, and tell it whom to follow, or to be the master ([`crate::decide::data`]). So nobody waits for a server that waits, and whoever comes
//! first after an outage loses nothing to one that comes later with less. The master is no exception: one that comes back with an old
//! snapshot would take writes for as long as its replacement takes, and lose them. Only where the sentinels give no orders (the master is
//! paused) it is told to be the master, since nobody would tell it later.
//!
//! Invariant: "be the master" is said to the committed master only, and not to an empty one while a server that holds data
//! is there, or one that is known to keep them may come back.

use std::collections::BTreeSet;
use std::fmt;

use sentinel_proto::types::HostPort;

use crate::commit::Group;
use crate::model::history::Position;

/// What it is to be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootRole {
    /// Nobody's replica.
    Master,
    /// A replica of this server, which may be itself.
    ReplicaOf(HostPort),
    /// Nothing yet: ask again.
    Wait(BootWait),
}

/// Why a server is not to start yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootWait {
    /// It was the master, and a failover is about to replace it.
    Replaced,
    /// It is the master, and these may hold more.
    Others(Vec<HostPort>),
    /// It is the master and has nothing, these have.
    Holders(Vec<HostPort>),
    /// It is new, and the master does not answer.
    NoMaster(HostPort),
}

impl fmt::Display for BootWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replaced => f.write_str("this server was the master, and a failover is replacing it"),
            Self::Others(others) => write!(
                f,
                "this server is the master, but {} may hold more data: start that server first, or wait \
                 for data-grace to expire",
                listed(others)
            ),
            Self::Holders(holders) => write!(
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

/// Who asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Starting<'a> {
    /// The server, as the log spells it.
    pub server: &'a HostPort,
    /// What is on its disk; `None` = nobody has looked, what the log remembers counts.
    pub has_data: Option<bool>,
    /// For how long it has been told to wait.
    pub waited_ms: u64,
}

/// Who is there.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Running {
    /// The master, if it answers and says that it is one.
    pub master: Option<LiveMaster>,
    /// Replicas that have shown what they hold.
    pub replicas: BTreeSet<HostPort>,
    /// Those of them that hold keys now, on a disk or not.
    pub holding: BTreeSet<HostPort>,
    /// The sentinels give no orders about this group: it is paused, or another group of sentinels acts.
    pub is_left_alone: bool,
}

/// A master that answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiveMaster {
    /// Its process.
    pub run_id: String,
    /// How far it is.
    pub position: Option<Position>,
}

/// Judges one server.
#[must_use]
pub fn boot_role(group: &Group, starting: Starting<'_>, running: &Running) -> BootRole {
    let Starting { server, has_data, .. } = starting;
    if group.ledger.is_some() {
        return BootRole::ReplicaOf(server.clone());
    }
    let records = &group.lineage.servers;
    let master = running.master.as_ref();
    let keeps = |address: &HostPort| {
        records
            .get(address)
            .is_some_and(|r| r.may_have_file() && r.keys > 0)
    };
    let has_data = has_data.unwrap_or_else(|| keeps(server));
    if *server == group.address {
        // A snapshot may be one of nothing.
        let has_data = has_data && records.get(server).is_none_or(|record| record.keys > 0);
        return master_role(group, starting.waited_ms, has_data, running);
    }
    if !group.replicas.contains_key(server) {
        return match master {
            _ if has_data => BootRole::ReplicaOf(server.clone()),
            Some(_) => BootRole::ReplicaOf(group.address.clone()),
            None => BootRole::Wait(BootWait::NoMaster(group.address.clone())),
        };
    }
    let own = records.get(server).and_then(|record| record.position.as_ref());
    let is_contained = master.is_some_and(|master| {
        let is_known = records
            .get(&group.address)
            .is_some_and(|record| record.run_id == master.run_id);
        let excess = own
            .zip(master.position.as_ref())
            .and_then(|(own, theirs)| group.lineage.line.excess(own, theirs, true));
        is_known && excess.is_some_and(|excess| excess.bytes == 0 && excess.is_exact)
    });
    match !has_data || is_contained && !group.lineage.protected.contains_key(server) {
        true => BootRole::ReplicaOf(group.address.clone()),
        false => BootRole::ReplicaOf(server.clone()),
    }
}

fn master_role(group: &Group, waited_ms: u64, has_data: bool, running: &Running) -> BootRole {
    if group.plan.is_some() {
        return BootRole::Wait(BootWait::Replaced);
    }
    let records = &group.lineage.servers;
    let keeps = |replica: &HostPort| {
        records
            .get(replica)
            .is_some_and(|r| r.may_have_file() && r.keys > 0)
    };
    let holds = |replica: &&HostPort| running.holding.contains(*replica) || keeps(replica);
    let holders: Vec<&HostPort> = group.replicas.keys().filter(holds).collect();
    if holders.is_empty() {
        return BootRole::Master;
    }
    let is_there = |replica: &&HostPort| running.replicas.contains(*replica);
    let was_in_sync = |replica: &&HostPort| records.get(*replica).is_some_and(|record| record.in_sync);
    let awaited = holders.iter().filter(|r| was_in_sync(r) && !is_there(r));
    let awaited: Vec<HostPort> = awaited.map(|replica| (*replica).clone()).collect();
    let is_over = awaited.is_empty() || waited_ms >= group.options.data_grace_ms;
    let is_compared = !running.is_left_alone && holders.iter().any(is_there);
    match (is_over, is_compared, has_data) {
        (true, true, _) => BootRole::ReplicaOf(group.address.clone()),
        (true, false, true) => BootRole::Master,
        (false, _, true) => BootRole::Wait(BootWait::Others(awaited)),
        (_, _, false) => BootRole::Wait(BootWait::Holders(holders.into_iter().cloned().collect())),
    }
}

#[cfg(test)]
#[path = "boot_role_tests.rs"]
mod tests;
