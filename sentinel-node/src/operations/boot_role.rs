//! The role that a starting server should take: see [`sentinel_core::clients::boot_role`].

use sentinel_core::clients::boot_role::{BootRole, LiveMaster, RunningServers, StartingServer, boot_role};
use sentinel_core::commit::Group;
use sentinel_core::model::history::Position;
use sentinel_proto::{EvidenceClass, HostPort, MasterName};

use crate::changes::control::ControlError;
use crate::views::view::ReportedRole;

use super::Operations;
use crate::views::instances::Reader;

/// The server's group, and the role that it should take.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BootAnswer {
    pub(crate) master: MasterName,
    pub(crate) role: BootRole,
    /// The server is new and starts parked (as a replica of an unreachable address), so no master will list it.
    pub(crate) needs_adding: bool,
}

impl Operations {
    /// `master` names the group of a server that is not known yet.
    pub(crate) async fn boot_role(
        &self,
        starting: StartingServer<'_>,
        master: Option<&str>,
    ) -> Result<BootAnswer, ControlError> {
        let is_certain = self.view.freshness.is_certain().await;
        let reader = self.reader();
        if reader.state.is_unjoined() {
            // The sentinels may in turn be waiting for this server.
            let members = self.view.members.load();
            let cause = members
                .masters
                .iter()
                .find_map(|name| name.reason.as_deref())
                .or(members.reason.as_deref());
            return Err(ControlError::Disabled(format!(
                "this sentinel has not joined a cluster yet: {}",
                cause.unwrap_or("try again")
            )));
        }
        if !is_certain {
            return Err(ControlError::NoMajority(
                "this sentinel's state may be out of date: try again, or ask another sentinel".to_owned(),
            ));
        }
        let server = starting.server;
        let (group, server) = match reader.group_of_server(server) {
            Some((group, address)) => (group, address),
            None => {
                let named = master.and_then(|name| reader.group(name));
                (
                    named.ok_or_else(|| sentinel_core::operators::requests::unknown_server(server))?,
                    server.clone(),
                )
            }
        };
        let replicas = group
            .replicas
            .keys()
            .filter_map(|replica| Some((replica, may_have_keys(&reader, group, replica)?)));
        let replicas: Vec<(&HostPort, bool)> = replicas.collect();
        let address = |(replica, _): &(&HostPort, bool)| (*replica).clone();
        let running = RunningServers {
            master: live_master(&reader, group),
            replicas: replicas.iter().map(address).collect(),
            with_keys: replicas
                .iter()
                .filter(|(_, has_keys)| *has_keys)
                .map(address)
                .collect(),
            is_failover_disabled: !reader.state.may_act(&group.name),
        };
        let starting = StartingServer {
            server: &server,
            ..starting
        };
        let role = boot_role(group, starting, &running);
        // The core expresses "parked" as a replica of the server's own address.
        let is_parked = role == BootRole::ReplicaOf(server.clone());
        Ok(BootAnswer {
            master: group.name.clone(),
            needs_adding: is_parked && !group.has_server(&server),
            role: match is_parked {
                true => BootRole::ReplicaOf(sentinel_proto::types::PARKING_ADDRESS.clone()),
                false => role,
            },
        })
    }
}

/// Returns `None` if the replica is unreachable or has not reported yet.
fn may_have_keys(reader: &Reader<'_>, group: &Group, replica: &HostPort) -> Option<bool> {
    let view = reader.instance(group, replica)?;
    let answers = view.connected && view.sdown_since.is_none() && view.class == EvidenceClass::Alive;
    let text = view.info_text.as_ref().filter(|_| answers)?;
    let info = text.report();
    // The key count is refreshed every ten seconds, and the offset every second.
    let has_received = info
        .offset()
        .is_some_and(|then| i128::from(view.offset()) > i128::from(then));
    Some(info.keys > Some(0) || has_received)
}

fn live_master(reader: &Reader<'_>, group: &Group) -> Option<LiveMaster> {
    let view = reader.instance(group, &group.address)?;
    let answers = view.connected && view.sdown_since.is_none() && view.class == EvidenceClass::Alive;
    if !answers || view.role != ReportedRole::Master {
        return None;
    }
    let info = view.info_text.as_ref();
    let id = info.and_then(|text| text.report().replid);
    let offset = view.offset();
    Some(LiveMaster {
        run_id: view.run_id.to_string(),
        position: id.map(|id| Position { id, offset }),
    })
}
