//! Operations on one Redis server: stopping it safely, and announcing maintenance.

use std::sync::Arc;

use sentinel_core::commit::disabled::DisabledReason;
use sentinel_core::commit::{Attribution, Group, Rejection};
use sentinel_core::observe::preflight::sync::SILENT_S;
use sentinel_core::operators::drain::{DrainFacts, Drained, drained, mark_command, successors};
use sentinel_core::operators::requests;
use sentinel_proto::command::FailoverKind;
use sentinel_proto::{HostPort, MasterName};

use super::{Operations, Result};
use crate::changes::control::{ControlError, Write};
use crate::views::instances::Reader;
use crate::views::view::ReportedRole;

impl Operations {
    /// Says whether the server may be stopped. Unless this is a `dry_run`, marks it in the log as draining (about to be stopped),
    /// and starts a failover if it is the master. The caller asks again until it may stop.
    pub(crate) async fn drain(
        &self,
        by: Attribution,
        server: &HostPort,
        dry_run: bool,
        config_epoch: Option<u64>,
    ) -> Result<(MasterName, Drained)> {
        let (group, server, observed) = self.observe(server)?;
        let (master, now) = (group.name.clone(), self.clock.wall());
        self.expect_epoch(&master, config_epoch).await?;
        let state = drained(&group, &server, &observed, now);
        if dry_run {
            return Ok((master, state));
        }
        let state = match self
            .mark_and_hand_over(by, (&group, &server, &observed), state)
            .await
        {
            Ok(state) => state,
            Err(ControlError::InProgress) => Drained::FailingOver,
            // The successor has begun to drain, or has dropped out.
            Err(ControlError::NoGoodReplica | ControlError::Rejected(Rejection::Stale(_))) => {
                Drained::NoSuccessor
            }
            Err(error) => return Err(error),
        };
        Ok((master, state))
    }

    async fn mark_and_hand_over(
        &self,
        by: Attribution,
        (group, server, observed): (&Group, &HostPort, &DrainFacts),
        state: Drained,
    ) -> Result<Drained> {
        let (master, now) = (&group.name, self.clock.wall());
        let mut successor = None;
        if state == Drained::HandOver {
            let best = self
                .control
                .would_promote(master.clone(), FailoverKind::Plain)
                .await?;
            let free = successors(group, server, observed, now);
            successor = best
                .filter(|best| free.contains(&best))
                .or(free.first().copied().cloned());
        }
        if let Some(mark) = mark_command(group, server, successor.as_ref(), observed, now) {
            self.change(by.clone(), mark).await?;
        }
        let Some(target) = successor else {
            if state.may_stop() {
                // Let the proxies move their readers off this replica first.
                self.view.replica_users.wait_unused(server).await;
            }
            // Evaluate again: only now are all drain marks visible that were committed before this one.
            let (group, server, observed) = self.observe(server)?;
            return Ok(drained(&group, &server, &observed, now));
        };
        let kind = FailoverKind::To {
            target,
            accept_loss: false,
        };
        let failover = Write::Failover(master.clone(), kind, Some(group.config_epoch));
        let is_replaced =
            || requests::expect_epoch(&self.view.state.load(), master, Some(group.config_epoch)).is_err();
        match self.change(by, failover).await {
            Err(ControlError::Refused(_)) if is_replaced() => Ok(Drained::FailingOver),
            started => started.map(|()| Drained::HandOver),
        }
    }

    /// Returns a server's group, its recorded address, and the monitors' observations.
    fn observe(&self, server: &HostPort) -> Result<(Arc<Group>, HostPort, DrainFacts)> {
        let reader = self.reader();
        if reader.state.is_unjoined() {
            return Err(ControlError::Disabled(DisabledReason::Unjoined.to_string()));
        }
        if !reader.has_majority() {
            return Err(ControlError::NoMajority(
                "no failover is possible now: 'sentinelctl members' shows which sentinels are missing"
                    .to_owned(),
            ));
        }
        let (group, address) = reader
            .group_of_server(server)
            .ok_or_else(|| requests::unknown_server(server))?;
        Ok((Arc::clone(group), address, observe_group(&reader, group)))
    }

    /// Announces maintenance on a server for `seconds`. Zero ends it.
    pub(crate) async fn downtime(
        &self,
        by: Attribution,
        server: &HostPort,
        seconds: u64,
        reason: String,
        config_epoch: Option<u64>,
    ) -> Result {
        let master = self
            .reader()
            .group_of_server(server)
            .map(|(group, _)| group.name.clone());
        if let Some(master) = master {
            self.expect_epoch(&master, config_epoch).await?;
        }
        let command = {
            let reader = self.reader();
            let known = reader
                .group_of_server(server)
                .map(|(group, address)| (&**group, address));
            let known = known.ok_or_else(|| requests::unknown_server(server));
            requests::downtime(known, &by, seconds, reason)?
        };
        self.change(by, command).await
    }
}

fn observe_group(reader: &Reader<'_>, group: &Group) -> DrainFacts {
    let names = &reader.view.resolver;
    let master = reader.instance(group, &group.address);

    // A replication link that drops packets is still reported as up for a minute. Under `sync`, that replica confirms nothing.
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
        let lag = master.as_ref().map_or(0, |master| view.lag_behind(master));
        (answers && is_linked && view.priority > 0 && !is_silent(replica)).then(|| (replica.clone(), lag))
    };
    let process = |server: &HostPort| Some((server.clone(), reader.instance(group, server)?.run_id.clone()));
    DrainFacts {
        rate: master.as_ref().map_or(0, |view| view.rate),
        master_answers: master.as_ref().is_some_and(|view| {
            view.connected && view.sdown_since.is_none() && view.role == ReportedRole::Master
        }),
        replicas: group.replicas.keys().filter_map(follower).collect(),
        run_ids: group.servers().filter_map(process).collect(),
    }
}
