//! Lists the server states that need an operator's attention but block no failover, such as a parked (read-only) master, or a
//! protected or unrelated server. See `docs/DATA.md`.

use sentinel_proto::EvidenceClass;
use sentinel_proto::types::{HostPort, MasterName, WallTime};

use super::why::Obstacle;
use crate::commit::Group;
use crate::decide::data::protection::{Overwrite, overwrite};
use crate::decide::data::restart::awaits_lost_data;
use crate::decide::data::selection::better_than_master;
use crate::decide::data::unrelated::is_unrelated;
use crate::decide::groups::GroupObservations;
use crate::model::instance::ReplicationLink;
use crate::observe::preflight::Finding;
use crate::time::MonoTime;

/// A problem with one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerNote {
    /// The server.
    pub server: HostPort,
    kind: NoteKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum NoteKind {
    /// The master is parked. The field is a reachable server with more data, if any. `data-park no` then does not release the
    /// master, because its new writes would be lost when that server is promoted.
    Parked(Option<HostPort>),
    /// The master is parked because an unreachable replica would replace it, whatever `data-park` says.
    ParkedForReplica,
    /// Holds the reason, as `+data-held` words it.
    Protected(&'static str),
    /// A `FAILOVER` command on the master blocks its writes.
    HandingOver,
    /// An unrelated server is at a replica's address.
    Foreign,
    /// Such a server is a master, and has the address of a replaced one. It may be that server, with a very old file.
    SecondMaster,
    /// An unrelated server is at the master's address, and no replica can replace it.
    ForeignMaster,
    /// Under `durability sync`, a new process at the master's address whose history cannot be traced.
    RestartedMaster,
    /// This sentinel pauses the writes of the master, because both are cut off.
    Isolated,
    /// The master refuses this sentinel's login, so it is not monitored.
    LoginRefused,
    /// A replica that cannot connect to a running master.
    LinkDown,
    /// A replica that is not linked, while the master has begun this many full syncs in a row.
    SyncLoop(u32),
}

/// The name of the note about a second master, which may be taking the group's writes.
pub const SECOND_MASTER: &str = "second-master";

/// The name of the note about a replica that never finishes its sync, and so falls further behind.
pub const SYNC_LOOP: &str = "sync-loop";

/// How long a link must be down to be reported. A replica tries to connect once a second.
const LINK_DOWN_MS: u64 = 5_000;

fn link_trouble(
    group: &Group,
    observations: &GroupObservations,
    server: &HostPort,
    now: MonoTime,
) -> Option<NoteKind> {
    let facts = observations
        .instances
        .get(server)
        .filter(|facts| facts.connected)?;
    let report = facts.report.as_ref().filter(|report| {
        report.follows.as_ref() == Some(&group.address) && report.link != ReplicationLink::Up
    })?;
    let master = observations.instances.get(&group.address);
    let full_syncs = master.and_then(|master| master.snapshot.as_ref()?.memory.full_syncs.as_ref());
    let looping = full_syncs.and_then(|syncs| syncs.looping(group.replicas.len()));
    let down_ms = report.link_down_ms.unwrap_or(now.ms_since(report.role_since));
    let is_down = report.link == ReplicationLink::Down && !report.awaits_sync && down_ms >= LINK_DOWN_MS;
    looping
        .map(NoteKind::SyncLoop)
        .or(is_down.then_some(NoteKind::LinkDown))
}

pub(super) fn refuses_login(observations: &GroupObservations, server: &HostPort) -> bool {
    (observations.instances.get(server)).is_some_and(|facts| facts.class == EvidenceClass::Auth)
}

pub(super) fn server_notes(
    group: &Group,
    observations: &GroupObservations,
    now: MonoTime,
    wall: WallTime,
) -> Vec<ServerNote> {
    let on_master = |kind| ServerNote {
        server: group.address.clone(),
        kind,
    };
    let isolated = (observations.is_master_paused).then(|| on_master(NoteKind::Isolated));
    // During a failover the other states are transient.
    if group.plan.is_some() {
        return Vec::from_iter(isolated);
    }
    let view = observations.view(group, now, wall);
    let parked = group.lineage.parked.as_ref().map(|_| ServerNote {
        server: group.address.clone(),
        kind: match better_than_master(&view) {
            None if awaits_lost_data(&view) => NoteKind::ParkedForReplica,
            better => NoteKind::Parked(better.cloned()),
        },
    });
    let was_master = |server| {
        group
            .lineage
            .servers
            .get(server)
            .is_some_and(|record| record.was_master)
    };
    let detached = group.replicas.keys().filter_map(|server| {
        let kind = match (overwrite(&view, server), group.lineage.protected.get(server)) {
            (Overwrite::Unrelated, _) if view.is_master(server) && was_master(server) => {
                NoteKind::SecondMaster
            }
            (Overwrite::Unrelated, _) => view.snapshot(server).map(|_| NoteKind::Foreign)?,
            (Overwrite::Wait, Some(protection)) => NoteKind::Protected(protection.text()),
            _ if group.ledger.is_some() => return None,
            (other, _) => NoteKind::Protected(other.protection_text()?),
        };
        Some(ServerNote {
            server: server.clone(),
            kind,
        })
    });
    let master = view.snapshot(&group.address);
    let stuck = master
        .filter(|snapshot| snapshot.is_handing_over)
        .map(|_| on_master(NoteKind::HandingOver));
    let is_foreign = master.is_some() && is_unrelated(&view, &group.address);
    let foreign = is_foreign.then(|| ServerNote {
        server: group.address.clone(),
        kind: match group.ledger {
            Some(_) => NoteKind::RestartedMaster,
            None => NoteKind::ForeignMaster,
        },
    });
    let refusing = refuses_login(observations, &group.address).then(|| on_master(NoteKind::LoginRefused));
    let unlinked = group.replicas.keys().filter(|_| view.is_master(&group.address));
    let unlinked = unlinked.filter_map(|server| {
        Some(ServerNote {
            server: server.clone(),
            kind: link_trouble(group, observations, server, now)?,
        })
    });
    isolated
        .into_iter()
        .chain(parked)
        .chain(refusing)
        .chain(foreign)
        .chain(stuck)
        .chain(detached)
        .chain(unlinked)
        .collect()
}

impl ServerNote {
    /// What `check` says about it. It has findings of its own for an isolated master and a refused login.
    #[must_use]
    pub fn finding(&self, master: &MasterName) -> Option<Finding> {
        let why = "it takes no part in a failover, and may lack writes that the others have";
        (!matches!(self.kind, NoteKind::Isolated | NoteKind::LoginRefused))
            .then(|| Finding::new(self.name(), &self.server, self.text(), why, self.remedy(master)))
    }

    pub(super) fn is_isolated(&self) -> bool {
        self.kind == NoteKind::Isolated
    }

    /// The machine-readable name: that of the matching event, if there is one, without its `+`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self.kind {
            NoteKind::Parked(_) | NoteKind::ParkedForReplica => "data-parked",
            NoteKind::Protected(_) => "data-held",
            NoteKind::HandingOver => "master-failover-state",
            NoteKind::Foreign | NoteKind::ForeignMaster | NoteKind::RestartedMaster => "foreign-instance",
            NoteKind::SecondMaster => SECOND_MASTER,
            NoteKind::Isolated => "isolated-master",
            NoteKind::LoginRefused => "login-refused",
            NoteKind::LinkDown => "link-down",
            NoteKind::SyncLoop(_) => SYNC_LOOP,
        }
    }

    /// A description for operators.
    #[must_use]
    pub fn text(&self) -> String {
        let server = &self.server;
        match &self.kind {
            NoteKind::Parked(None) | NoteKind::ParkedForReplica => {
                format!("{server} is read-only because unreachable servers may have more data")
            }
            NoteKind::Parked(Some(better)) => format!("{server} is read-only because {better} has more data"),
            NoteKind::Protected(why) => format!("{server} is protected from being overwritten: {why}"),
            NoteKind::HandingOver => format!(
                "{server} blocks writes: its master_failover_state shows a FAILOVER command in progress"
            ),
            NoteKind::RestartedMaster => {
                format!(
                    "{server} has restarted since it was the master, and its data cannot be compared with the confirmed writes"
                )
            }
            NoteKind::LoginRefused => format!("{server} is not monitored: it refuses this sentinel's login"),
            NoteKind::LinkDown => format!("{server} cannot connect to the master"),
            NoteKind::SyncLoop(count) => format!(
                "{server} repeats its full sync: the master has begun {count} in a row, because the writes during each overflow its client-output-buffer-limit"
            ),
            NoteKind::SecondMaster => format!(
                "{server} is a second master: it was replaced, and is not demoted because its data has none of this group's history"
            ),
            NoteKind::Isolated => format!(
                "{server} takes no writes: this sentinel pauses them, because most sentinels and a replica have fallen silent, and may have replaced it"
            ),
            NoteKind::Foreign => format!("{server} is ignored because it holds unrelated data"),
            NoteKind::ForeignMaster => {
                format!(
                    "{server} is at the master's address but holds unrelated data, so no replica is attached to it"
                )
            }
        }
    }

    /// How an operator can fix the problem.
    #[must_use]
    pub fn remedy(&self, master: &MasterName) -> String {
        let server = &self.server;
        match &self.kind {
            NoteKind::Parked(None) => {
                format!(
                    "start the unreachable servers, or accept this server's data: sentinelctl set {master} data-park=no"
                )
            }
            NoteKind::ParkedForReplica => format!(
                "start the unreachable servers, or wait for data-grace to pass. To end the wait, lower it: sentinelctl set {master} data-grace=1"
            ),
            NoteKind::Parked(Some(better)) => format!(
                "start the unreachable servers, or give up their data: sentinelctl failover {master} --to {better}"
            ),
            NoteKind::Protected(_) => format!(
                "compare INFO keyspace on it and on the master. To keep its data and discard conflicting writes elsewhere, run \
                 'sentinelctl accept-loss {master} {server}'. To keep the master's data and overwrite EVERY protected server, \
                 run 'sentinelctl accept-loss {master}'"
            ),
            NoteKind::HandingOver => format!(
                "if it does not finish, send FAILOVER ABORT to that server, or run 'sentinelctl failover {master}'"
            ),
            NoteKind::RestartedMaster => {
                "check that it has loaded its own files, and start it through boot-role".to_owned()
            }
            NoteKind::LoginRefused => Obstacle::LoginRefused.remedy(master),
            NoteKind::LinkDown => "check its masterauth and masteruser, and its log".to_owned(),
            NoteKind::SyncLoop(_) => {
                "raise the limit on all servers to hold the writes of one sync, for example CONFIG SET client-output-buffer-limit \"replica 1gb 0 0\"".to_owned()
            }
            NoteKind::SecondMaster => {
                "if it is the old master with an old file, send it REPLICAOF with the master's address. If it belongs to another \
                 deployment, move it to another address"
                    .to_owned()
            }
            NoteKind::Isolated => {
                "repair the network. If the other hosts are really down, restart this sentinel, which ends the pause".to_owned()
            }
            NoteKind::Foreign => {
                "move that server to another address, and start the original server there".to_owned()
            }
            NoteKind::ForeignMaster => format!(
                "if its data is correct, run 'sentinelctl accept-loss {master}'; otherwise move it to another \
                 address, and start the original server there"
            ),
        }
    }
}
