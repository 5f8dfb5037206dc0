//! What waits for an operator although it holds no failover back: a parked master, servers that are left alone (docs/DATA.md).

use sentinel_proto::types::{HostPort, MasterName, WallTime};

use crate::commit::Group;
use crate::decide::data::protection::{Overwrite, overwrite};
use crate::decide::data::selection::better_than_master;
use crate::decide::data::unrelated::is_unrelated;
use crate::decide::groups::GroupObservations;
use crate::model::instance::ReplicationLink;
use crate::time::MonoTime;

/// Something about one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remark {
    /// The server.
    pub server: HostPort,
    matter: Matter,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Matter {
    /// With the server in reach that holds more. Beside one, `data-park no` does not let the master serve: what it took would be
    /// lost when that one is promoted.
    Parked(Option<HostPort>),
    Held(&'static str),
    /// A `FAILOVER` command on the master blocks its writes.
    HandingOver,
    Foreign,
    /// In the master's place, and nobody is there to take it.
    ForeignMaster,
    /// Under `durability sync`, a new process in the master's place whose history cannot be traced.
    RestartedMaster,
    /// A replica that cannot connect to a running master.
    LinkDown,
}

/// A replica tries to connect once a second.
const LINK_DOWN_MS: u64 = 5_000;

fn is_link_down(group: &Group, observations: &GroupObservations, server: &HostPort, now: MonoTime) -> bool {
    let facts = observations.instances.get(server).filter(|facts| facts.connected);
    facts
        .and_then(|facts| facts.report.as_ref())
        .is_some_and(|report| {
            let down_ms = report.link_down_ms.unwrap_or(now.ms_since(report.role_since));
            report.follows.as_ref() == Some(&group.address)
                && report.link == ReplicationLink::Down
                && down_ms >= LINK_DOWN_MS
        })
}

pub(super) fn remarks(
    group: &Group,
    observations: &GroupObservations,
    now: MonoTime,
    wall: WallTime,
) -> Vec<Remark> {
    // In the middle of a failover the next report says otherwise.
    if group.plan.is_some() {
        return Vec::new();
    }
    let view = observations.view(group, now, wall);
    let parked = group.lineage.parked.as_ref().map(|_| Remark {
        server: group.address.clone(),
        matter: Matter::Parked(better_than_master(&view).cloned()),
    });
    let alone = group.replicas.keys().filter_map(|server| {
        let matter = match (overwrite(&view, server), group.lineage.protected.get(server)) {
            (Overwrite::Unrelated, _) => view.snapshot(server).map(|_| Matter::Foreign)?,
            (Overwrite::Wait, Some(protection)) => Matter::Held(protection.text()),
            _ if group.ledger.is_some() => return None,
            (other, _) => Matter::Held(other.held()?),
        };
        Some(Remark {
            server: server.clone(),
            matter,
        })
    });
    let master = view.snapshot(&group.address);
    let stuck = master
        .filter(|snapshot| snapshot.is_handing_over)
        .map(|_| Remark {
            server: group.address.clone(),
            matter: Matter::HandingOver,
        });
    let is_foreign = master.is_some() && is_unrelated(&view, &group.address);
    let foreign = is_foreign.then(|| Remark {
        server: group.address.clone(),
        matter: match group.ledger {
            Some(_) => Matter::RestartedMaster,
            None => Matter::ForeignMaster,
        },
    });
    let unlinked = group
        .replicas
        .keys()
        .filter(|server| view.is_master(&group.address) && is_link_down(group, observations, server, now));
    let unlinked = unlinked.map(|server| Remark {
        server: server.clone(),
        matter: Matter::LinkDown,
    });
    parked
        .into_iter()
        .chain(foreign)
        .chain(stuck)
        .chain(alone)
        .chain(unlinked)
        .collect()
}

impl Remark {
    /// For programs: the event that said it, without its sign.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self.matter {
            Matter::Parked(_) => "data-parked",
            Matter::Held(_) => "data-held",
            Matter::HandingOver => "master-failover-state",
            Matter::Foreign | Matter::ForeignMaster | Matter::RestartedMaster => "foreign-instance",
            Matter::LinkDown => "link-down",
        }
    }

    /// What is the case.
    #[must_use]
    pub fn text(&self) -> String {
        let server = &self.server;
        match &self.matter {
            Matter::Parked(None) => {
                format!("{server} is read-only because unreachable servers may have more data")
            }
            Matter::Parked(Some(better)) => format!("{server} is read-only because {better} has more data"),
            Matter::Held(why) => format!("{server} is protected from being overwritten: {why}"),
            Matter::HandingOver => format!(
                "{server} blocks writes: its master_failover_state shows a FAILOVER command in progress"
            ),
            Matter::RestartedMaster => {
                format!(
                    "{server} has restarted since it was the master, and its data cannot be compared with the confirmed writes"
                )
            }
            Matter::LinkDown => format!("{server} cannot connect to the master"),
            Matter::Foreign => format!("{server} is ignored because it holds unrelated data"),
            Matter::ForeignMaster => {
                format!(
                    "{server} is at the master's address but holds unrelated data, so no replica is attached to it"
                )
            }
        }
    }

    /// What to do.
    #[must_use]
    pub fn remedy(&self, master: &MasterName) -> String {
        let HostPort { host, port } = &self.server;
        match &self.matter {
            Matter::Parked(None) => {
                format!(
                    "start the unreachable servers, or accept this server's data with SENTINEL SET {master} data-park no"
                )
            }
            Matter::Parked(Some(HostPort { host, port })) => format!(
                "start the unreachable servers, or give up their data with SENTINEL FAILOVER {master} TO {host} {port}"
            ),
            Matter::Held(_) => format!(
                "to keep its data and discard conflicting writes elsewhere: SENTINEL ACCEPT-LOSS {master} \
                 {host} {port}; to keep the master's data and overwrite EVERY protected server: SENTINEL \
                 ACCEPT-LOSS {master}"
            ),
            Matter::HandingOver => format!(
                "if it does not finish, send FAILOVER ABORT to that server, or run SENTINEL FAILOVER {master}"
            ),
            Matter::RestartedMaster => {
                "check that it has loaded its own files, and start it through boot-role".to_owned()
            }
            Matter::LinkDown => "check its masterauth and masteruser, and its log".to_owned(),
            Matter::Foreign => {
                "move that server to another address, and start the original server there".to_owned()
            }
            Matter::ForeignMaster => format!(
                "if its data is correct, run SENTINEL ACCEPT-LOSS {master}; otherwise move it to another \
                 address, and start the original server there"
            ),
        }
    }
}
