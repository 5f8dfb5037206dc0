//! What waits for an operator although it holds no failover back: a parked master, servers that are left alone (docs/DATA.md).

use sentinel_proto::types::{HostPort, MasterName, WallTime};

use crate::data::AttachRow;
use crate::failover::left_alone;
use crate::groups::GroupSoft;
use crate::lineage::Kinship;
use crate::replicated::Group;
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
    Held(AttachRow),
    Foreign,
    /// In the master's place, and nobody is there to take it.
    ForeignMaster,
}

pub(super) fn remarks(group: &Group, soft: &GroupSoft, now: MonoTime, wall: WallTime) -> Vec<Remark> {
    // In the middle of a failover the next report says otherwise.
    if group.plan.is_some() {
        return Vec::new();
    }
    let parked = group.lineage.parked.as_ref().map(|_| Remark {
        server: group.address.clone(),
        matter: Matter::Parked(soft.room(group, now, wall).better_than_master().cloned()),
    });
    let alone = left_alone(soft, group, now, wall).map(|(server, row)| Remark {
        server,
        matter: match row {
            AttachRow::Foreign => Matter::Foreign,
            row => Matter::Held(row),
        },
    });
    let master = soft.instances.get(&group.address);
    let is_foreign = master.is_some_and(|m| m.connected && matches!(m.kinship, Kinship::Foreign(_)));
    let foreign = is_foreign.then(|| Remark {
        server: group.address.clone(),
        matter: Matter::ForeignMaster,
    });
    parked.into_iter().chain(foreign).chain(alone).collect()
}

impl Remark {
    /// For programs: the event that said it, without its sign.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self.matter {
            Matter::Parked(_) => "data-parked",
            Matter::Held(_) => "data-held",
            Matter::Foreign | Matter::ForeignMaster => "foreign-instance",
        }
    }

    /// What is the case.
    #[must_use]
    pub fn text(&self) -> String {
        let server = &self.server;
        match &self.matter {
            Matter::Parked(None) => format!("{server} takes no writes: servers that are away may hold more"),
            Matter::Parked(Some(better)) => format!("{server} takes no writes: {better} holds more"),
            Matter::Held(row) => format!("{server} is left alone: {}", row.text()),
            Matter::Foreign => format!("{server} is left alone: {}", AttachRow::Foreign.text()),
            Matter::ForeignMaster => {
                format!(
                    "{server} is in the master's place, and nothing shows that it is of this group: nobody is told to follow it"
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
                    "start those that are away; or let it serve now, and they copy it: SENTINEL SET {master} data-park no"
                )
            }
            Matter::Parked(Some(HostPort { host, port })) => format!(
                "start those that are away; or go on with that one, without what only others have: SENTINEL FAILOVER {master} TO {host} {port}"
            ),
            Matter::Held(_) => format!(
                "to keep what it holds, and give up what only others have: SENTINEL ACCEPT-LOSS {master} {host} {port}; \
                 to keep what the master holds, and overwrite EVERY server that is left alone: SENTINEL ACCEPT-LOSS {master}"
            ),
            Matter::Foreign => {
                "move that server to another address, and start the group's own one there".to_owned()
            }
            Matter::ForeignMaster => format!(
                "if it holds the group's data: SENTINEL ACCEPT-LOSS {master}; else move it to another address, and start the group's own \
                 server there"
            ),
        }
    }
}
