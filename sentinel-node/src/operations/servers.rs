//! Operations on one Redis server: stopping it safely, and announcing maintenance.

use sentinel_core::drain::{Drained, Seen, drained};
use sentinel_core::preflight::sync::SILENT_S;
use sentinel_core::replicated::{Group, Signature};
use sentinel_core::requests;
use sentinel_proto::command::FailoverKind;
use sentinel_proto::{HostPort, MasterName};

use super::{Operations, Result};
use crate::read::instances::Reader;
use crate::read::view::ReportedRole;
use crate::write::control::{ControlError, Write};

impl Operations {
    /// Says whether the server may be stopped. If it is the master, starts a failover, unless this is a `dry_run`. The caller asks
    /// again until it may.
    pub(crate) async fn drain(
        &self,
        by: Signature,
        server: &HostPort,
        dry_run: bool,
    ) -> Result<(MasterName, Drained)> {
        let (master, state) = {
            let reader = self.reader();
            if reader.state.is_lone() || !reader.has_majority() {
                return Err(ControlError::NoMajority(
                    "no failover is possible now: SENTINEL RAFT MEMBERS shows which sentinels are missing"
                        .to_owned(),
                ));
            }
            let (group, address) = reader
                .of_server(server)
                .ok_or_else(|| requests::unknown_server(server))?;
            (
                group.name.clone(),
                drained(group, &address, &seen(&reader, group), self.clock.wall()),
            )
        };
        if state != Drained::HandOver || dry_run {
            return Ok((master, state));
        }
        // The plain kind pauses writes for the shortest time, and loses none.
        match self
            .change(by, Write::Failover(master.clone(), FailoverKind::Plain))
            .await
        {
            Ok(()) => Ok((master, state)),
            Err(ControlError::InProgress) => Ok((master, Drained::FailingOver)),
            Err(ControlError::NoGoodReplica) => Ok((master, Drained::NoSuccessor)),
            Err(error) => Err(error),
        }
    }

    /// Announces maintenance on a server for so many seconds; 0 ends it.
    pub(crate) async fn downtime(
        &self,
        by: Signature,
        server: &HostPort,
        seconds: u64,
        reason: String,
    ) -> Result {
        let command = {
            let reader = self.reader();
            let known = reader
                .of_server(server)
                .map(|(group, address)| (&**group, address));
            let known = known.ok_or_else(|| requests::unknown_server(server));
            requests::downtime(&reader.state, known, &by, seconds, reason)?
        };
        self.change(by, command).await
    }
}

fn seen(reader: &Reader<'_>, group: &Group) -> Seen {
    let names = &reader.view.names;
    let master = reader.instance(group, &group.address);
    let written = master.as_ref().map_or(0, |view| view.offset());
    // A link that drops packets looks up for a minute. Under `sync`, such a replica confirms nothing.
    let report = master
        .as_ref()
        .filter(|_| group.ledger.is_some())
        .and_then(|view| Some(view.info_text.as_ref()?.report()));
    let is_silent = |replica: &HostPort| {
        report
            .iter()
            .flat_map(|report| &report.attached)
            .any(|listed| names.same(&listed.address, replica) && listed.lag_s >= Some(SILENT_S))
    };
    let follower = |replica: &HostPort| {
        let view = reader.instance(group, replica)?;
        let follows = view.follows.as_ref();
        let follows = follows.is_some_and(|master| names.same(master, &group.address));
        let answers = view.connected && view.sdown_since.is_none();
        let is_linked = follows && view.master_link_up && view.role == ReportedRole::Replica;
        let lacks = written.saturating_sub(view.offset());
        (answers && is_linked && view.priority > 0 && !is_silent(replica)).then(|| (replica.clone(), lacks))
    };
    Seen {
        rate: master.as_ref().map_or(0, |view| view.rate),
        master: master.is_some_and(|view| {
            view.connected && view.sdown_since.is_none() && view.role == ReportedRole::Master
        }),
        followers: group.replicas.keys().filter_map(follower).collect(),
    }
}
