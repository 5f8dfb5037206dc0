//! Decides whether a group under `durability sync` can fail over, and reports whether its guarantee holds.
//!
//! `model::durability` defines the terms ledger, floor and parked. A *survey* is the regular check in `observe::preflight::sync`.

use sentinel_proto::event::{Event, InstanceRef};
use sentinel_proto::types::{HostPort, MasterName, WallTime};

use crate::commit::Group;
use crate::decide::data::{GroupView, sync};
use crate::decide::groups::{Delay, GroupObservations, GroupsEffect};
use crate::model::durability::{Blocker, Ledger};
use crate::observe::delegation::{is_counted, sentinel_with_most_candidates};
use crate::observe::preflight::Finding;
use crate::observe::preflight::sync::{DEGRADED, NO_CONNECTION, SILENT_S, UNCONFIRMED, weakness};
use crate::time::MonoTime;

use super::open::{Decision, Sentinels, check_witnesses, just_recovered};

/// A master that cannot confirm writes is not replaced this soon after a failover, since its replacement may be cut off too.
const UNCONFIRMED_BACKOFF_MS: u64 = 30_000;

/// Whether the last survey found that the master's replicas are healthy, but none acknowledges its writes.
pub(crate) fn cannot_confirm(
    group: &Group,
    observations: &GroupObservations,
    now: MonoTime,
    wall: WallTime,
) -> bool {
    let is_about_master =
        |finding: &Finding| finding.code == UNCONFIRMED && finding.about == group.address.to_string();
    group.ledger.is_some()
        && observations.surveyed.findings.iter().any(is_about_master)
        && !is_replicating(group, observations, now)
        && group
            .history
            .last()
            .is_none_or(|closed| closed.plan.age_ms(wall) >= UNCONFIRMED_BACKOFF_MS)
}

const NOT_ATTACHED: &str = "this sync replica is not attached and caught up";

/// Whether every server replies, so that waiting cannot remove the blocker.
pub(crate) fn all_answer(group: &Group, view: &GroupView<'_>, blocker: &Blocker) -> bool {
    !matches!(blocker, Blocker::Unreachable(_))
        && group.servers().all(|server| view.snapshot(server).is_some())
}

pub(crate) fn remedy_when_all_answer(master: &MasterName) -> String {
    format!(
        "all servers answer, so waiting will not help. Continue from the server with the most data, which may lack confirmed writes: \
         sentinelctl accept-loss {master}"
    )
}

pub(crate) fn remedy_when_one_is_missing(master: &MasterName) -> String {
    format!("bring back the missing server, or give up confirmed writes: sentinelctl accept-loss {master}")
}

/// Whether a replica has received from the master too recently for its link to count as silent.
pub(crate) fn is_replicating(group: &Group, observations: &GroupObservations, now: MonoTime) -> bool {
    let reports = group
        .replicas
        .keys()
        .filter_map(|replica| observations.instances.get(replica)?.report.as_ref());
    reports
        .filter(|report| report.follows.as_ref() == Some(&group.address))
        .filter_map(|report| report.received_after)
        .any(|after| now.ms_since(after) < (SILENT_S.unsigned_abs() - 1) * 1_000)
}

/// Publishes `+durability` when the state changes.
pub(crate) fn announce(
    state: &crate::commit::State,
    group: &Group,
    observations: &mut GroupObservations,
    (now, wall): (MonoTime, WallTime),
    effects: &mut Vec<GroupsEffect>,
) {
    let sync_health = sync_health(state, group, observations, now, wall);
    let level = sync_health
        .as_ref()
        .map_or("async", |sync_health| sync_health.level.name());
    if observations.published.note_durability(level) {
        let findings = sync_health.iter().flat_map(|sync_health| &sync_health.findings);
        let causes: String = findings
            .map(|found| format!("; {}: {} ({})", found.about, found.what, found.remedy))
            .collect();
        let master = InstanceRef::master(&group.name, &group.address);
        effects.push(GroupsEffect::Event(Event::durability(&master, level, &causes)));
    }
}

/// A failover is opened only if it is likely to succeed: parking some replicas in vain could stop a live master's confirmations.
pub(crate) fn decide(
    group: &Group,
    ledger: &Ledger,
    observations: &GroupObservations,
    sentinels: &Sentinels<'_>,
    odown_since: MonoTime,
    (now, wall): (MonoTime, WallTime),
) -> Result<Decision, Delay> {
    let view = observations.view(group, now, wall);
    if !sync::is_deposed(&view, ledger) && !cannot_confirm(group, observations, now, wall) {
        check_witnesses(group, observations, sentinels, odown_since, now)?;
        if just_recovered(group, observations, now) {
            return Err(Delay::Reports);
        }
    }
    let Err(blocker) = sync::forecast(&view, ledger) else {
        return Ok((sentinels.me, None));
    };
    // Another sentinel may reach more servers. Its opinion counts only if it has seen the master down.
    let is_eligible = |node| {
        let is_informed = observations
            .opinions
            .get(&node)
            .is_some_and(|(opinion, _)| opinion.down);
        is_informed
            && node != sentinels.me
            && sentinels.connected.contains(&node)
            && is_counted(sentinels.state, sentinels.me, node, &group.name)
    };
    let other = sentinel_with_most_candidates(&observations.opinions, is_eligible)
        .filter(|(_, candidates)| *candidates > 0);
    other
        .map(|(node, _)| (node, None))
        .ok_or(Delay::Unproven(blocker))
}

/// The state of `durability sync`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    /// Configured, but the group has not been suitable yet.
    Pending,
    /// The group survives the failure of any one server unattended.
    Healthy,
    /// Another failure may stop the group.
    Degraded,
    /// The master is down, and no candidate is proven.
    Held,
    /// An assumption is broken.
    Void,
}

impl Level {
    /// The machine-readable name, also used in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Held => "held",
            Self::Void => "void",
        }
    }

    /// What it means for confirmed writes.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Pending => "the guarantee is NOT in force yet",
            Self::Healthy => "the guarantee holds",
            Self::Degraded => "the guarantee holds, but another failure may stop the group",
            Self::Held => "the guarantee holds, and blocks the failover",
            Self::Void => "confirmed writes may be lost",
        }
    }
}

/// The state of the guarantee, with its causes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncHealth {
    /// The state.
    pub level: Level,
    /// What keeps it from being healthy.
    pub findings: Vec<Finding>,
    /// The floor, once the guarantee is in force.
    pub floor: Option<u64>,
    /// The sync replicas.
    pub replicas: Vec<HostPort>,
}

impl SyncHealth {
    /// Drops the findings that only follow from a hold: no replica can be attached without a master.
    pub(crate) fn without_consequences(mut self) -> Self {
        let is_held = self.level == Level::Held;
        self.findings
            .retain(|found| !is_held || found.what != NOT_ATTACHED);
        self
    }
}

/// The state of a group's guarantee; `None` for an `async` group.
pub(crate) fn sync_health(
    state: &crate::commit::State,
    group: &Group,
    observations: &GroupObservations,
    now: MonoTime,
    wall: WallTime,
) -> Option<SyncHealth> {
    let survey = group.options.is_sync.then_some(&observations.surveyed)?;
    let mut findings = if survey.was_in_force == group.ledger.is_some() {
        survey.findings.clone()
    } else {
        Vec::new()
    };
    let Some(ledger) = &group.ledger else {
        return Some(SyncHealth {
            level: Level::Pending,
            findings,
            floor: None,
            replicas: Vec::new(),
        });
    };
    findings.extend(ledger.alarm.iter().map(|server| Finding::new("sync-void", server, "it did not start parked, or was attached by someone else", Level::Void.text(),
        format!("start every server through boot-role and check your data, then clear this alarm with 'sentinelctl set {} durability=sync'", group.name))));
    let is_void = findings
        .iter()
        .any(|finding| ![DEGRADED, UNCONFIRMED].contains(&finding.code));
    let view = observations.view(group, now, wall);
    // A server that the monitor has lost too is reported below.
    let is_lost = |about: &str| {
        group
            .servers()
            .any(|server| server.to_string() == about && view.snapshot(server).is_none())
    };
    findings.retain(|found| found.what != NO_CONNECTION || !is_lost(&found.about));
    let is_down = observations.odown.since().is_some() && !group.is_replacing_master();
    let blocker = is_down.then(|| sync::forecast(&view, ledger).err()).flatten();
    findings.extend(without_master(&view, group, ledger, blocker.as_ref()));
    if !group.is_replacing_master() {
        findings.extend(weaknesses(&view, group, ledger));
    }
    findings.extend(state.recovery.unstored_sync.map(|_| {
        Finding::new(
            "sync-degraded",
            &group.name,
            "a sentinel has not stored durability sync yet",
            "that sentinel could recover the cluster automatically, without the guarantee",
            "wait a few seconds. If this lasts, start or remove the sentinel that 'sentinelctl members' shows as missing",
        )
    }));
    let level = if is_void {
        Level::Void
    } else if blocker.is_some() {
        Level::Held
    } else if findings.is_empty() {
        Level::Healthy
    } else {
        Level::Degraded
    };
    Some(SyncHealth {
        level,
        findings,
        floor: Some(ledger.floor_offset()),
        replicas: ledger.replicas.keys().cloned().collect(),
    })
}

fn without_master(
    view: &GroupView<'_>,
    group: &Group,
    ledger: &Ledger,
    blocker: Option<&Blocker>,
) -> Option<Finding> {
    let (name, master) = (&group.name, &group.address);
    let (what, remedy) = match blocker {
        // Without the offset, which would make each text a new time series.
        Some(Blocker::BelowFloor(_)) => (
            "no server that could replace it has every confirmed write".to_owned(),
            None,
        ),
        Some(blocker) => (format!("it cannot be replaced: {blocker}"), None),
        None if group.is_replacing_master() => (
            "it is being replaced".to_owned(),
            Some("wait for the failover to end"),
        ),
        None if sync::is_serving(view, ledger) => return None,
        None => (
            "it does not answer as the master".to_owned(),
            Some("wait for the failover, or start it"),
        ),
    };
    let remedy = match (remedy, blocker) {
        (Some(remedy), _) => remedy.to_owned(),
        (None, Some(blocker)) if all_answer(group, view, blocker) => remedy_when_all_answer(name),
        (None, _) => remedy_when_one_is_missing(name),
    };
    Some(weakness(master, what, remedy))
}

fn weaknesses(view: &GroupView<'_>, group: &Group, ledger: &Ledger) -> Vec<Finding> {
    let (servers, name) = (sync::reported(view), &group.name);
    let of_replica = |server: &HostPort| {
        let (what, remedy) = match servers.get(server) {
            None if !sync::is_serving(view, ledger) => (
                "this sync replica is unreachable",
                "make it reachable, without a restart if possible".to_owned(),
            ),
            None => (
                "this sync replica is unreachable, which blocks an automatic failover",
                format!(
                    "start it, or drop it with a switchover: sentinelctl failover {name}. If it will never run again: sentinelctl declare-destroyed {name} {server}"
                ),
            ),
            Some(receipt) if receipt.priority == 0 => (
                "it has priority 0, but may be the only replica with a confirmed write",
                "CONFIG SET replica-priority 100".to_owned(),
            ),
            Some(_) if sync::exclusion(view, &servers, server).is_some() => (
                "it is in downtime, but may be the only replica with a confirmed write",
                format!("sentinelctl downtime {server} 0"),
            ),
            Some(receipt) if sync::is_attached(view, ledger, server, receipt) => return None,
            Some(_) => (
                NOT_ATTACHED,
                "if this lasts, check its log and its link to the master".to_owned(),
            ),
        };
        Some(weakness(server, what, remedy))
    };
    let too_few = (ledger.replicas.len() < 2).then(|| {
        weakness(
            name,
            "it has fewer than two sync replicas",
            format!("start the missing server, or add one: sentinelctl add-replica {name} <host:port>"),
        )
    });
    ledger
        .replicas
        .keys()
        .filter_map(of_replica)
        .chain(too_few)
        .collect()
}
