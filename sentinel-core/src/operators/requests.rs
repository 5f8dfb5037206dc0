//! Validates an operator's request and turns it into a log entry. Failover requests are in [`crate::reconcile::request`].
//!
//! Requests about `durability sync` first need a *survey*, which queries each server's settings and state.

use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::reply::members::cluster_id_text;
use sentinel_proto::types::{HostPort, MasterName, PARKING_ADDRESS, WallTime};

use crate::commit::Suspension;
use crate::commit::payload::SetDowntime;
use crate::commit::{
    Attribution, Command, Downtime, Group, GroupOptions, LedgerChange, OptionChange, Rejection, State,
};
use crate::model::history::ChosenData;
use crate::model::hostnames::Hostnames;
use crate::observe::preflight::{Finding, Surveyed, sync};

/// Why a request is not proposed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Denial {
    /// The log would reject it.
    Rejected(Rejection),
    /// It is refused, with a message that gives the cause and the remedy.
    Refused(String),
}

fn refuse<T>(text: impl Into<String>) -> Result<T, Denial> {
    Err(Denial::Refused(text.into()))
}

/// The denial for a server that belongs to no group.
#[must_use]
pub fn unknown_server(server: &HostPort) -> Denial {
    Denial::Refused(format!(
        "no master has a server at {server}: SENTINEL REPLICAS <name> shows the known addresses"
    ))
}

/// Whether an operator has paused the master.
///
/// # Errors
/// It is suspended for another cluster, which `PAUSE` and `RESUME` must not change.
pub fn is_paused(state: &State, master: &MasterName) -> Result<bool, Denial> {
    match state.membership.suspended.get(master) {
        None | Some(Suspension::Merging) => Ok(false),
        Some(&Suspension::Paused) => Ok(true),
        Some(Suspension::ForCluster(other)) => refuse(format!(
            "{master} is suspended because sentinel cluster {} manages it: run SENTINEL RAFT RESUME {master} \
             to continue",
            cluster_id_text(*other)
        )),
    }
}

/// The entry that pauses a master; `None` if it is paused already. With a write fence the entry is repeated, because its proposer
/// removes the fence, and the last one may not have learnt of its commit.
///
/// # Errors
/// The master is unknown, is failing over, or is suspended.
pub fn pause(state: &State, master: &MasterName) -> Result<Option<Command>, Denial> {
    match state.groups.get(master) {
        None => Err(Denial::Rejected(Rejection::NoSuchMaster)),
        Some(group) if group.plan.is_some() => Err(Denial::Rejected(Rejection::PlanOpen)),
        Some(group) => Ok(
            (!is_paused(state, master)? || group.may_have_fence()).then(|| Command::Suspend {
                master: master.clone(),
                other: Suspension::Paused,
            }),
        ),
    }
}

/// Checks that a request is still about the master that its author saw, if it names a config epoch.
///
/// # Errors
/// The master has been replaced since.
pub fn expect_epoch(state: &State, master: &MasterName, config_epoch: Option<u64>) -> Result<(), Denial> {
    match state.groups.get(master).zip(config_epoch) {
        Some((group, seen)) if group.config_epoch != seen => Err(Denial::Refused(format!(
            "the master of {master} has changed, and is now {}: nothing was done",
            group.address
        ))),
        _ => Ok(()),
    }
}

/// The entry that starts a maintenance period of `seconds` for a server, or ends it if that is 0.
///
/// # Errors
/// The reason is not plain text, or the server is unknown.
pub fn downtime(
    server: Result<(&Group, HostPort), Denial>,
    by: &Attribution,
    seconds: u64,
    reason: String,
) -> Result<Command, Denial> {
    if reason.contains(char::is_control) {
        return refuse("the reason contains a control character: give one line of plain text");
    }
    let (group, server) = server?;
    let until = match seconds {
        0 => WallTime(0),
        _ => WallTime(by.at.0.saturating_add(seconds.saturating_mul(1_000))),
    };
    Ok(Command::SetDowntime(SetDowntime {
        master: group.name.clone(),
        server,
        downtime: Downtime {
            until,
            reason,
            by: by.author.name.clone(),
        },
        at: by.at,
    }))
}

/// The replicas that `SENTINEL RESET` may forget: those that a master's `INFO`, requested afterwards, omits. No master lists a
/// protected server, so it would never be found again.
#[must_use]
pub fn unlisted_replicas(group: &Group, master: &InstanceReport, hostnames: &Hostnames) -> Vec<HostPort> {
    if master.role != Some(ReportedRole::Master) || group.ledger.is_some() {
        return Vec::new();
    }
    let is_listed = |replica: &HostPort| {
        master
            .replicas
            .iter()
            .any(|listed| is_same(hostnames, listed, replica))
    };
    let unlisted = group.replicas.keys().filter(|replica| !is_listed(replica));
    unlisted
        .filter(|replica| !group.lineage.protected.contains_key(*replica))
        .cloned()
        .collect()
}

/// Whether an unlisted replica stays known, because it is parked or replicates from a server of the group.
#[must_use]
pub fn still_belongs(group: &Group, replica: &InstanceReport, hostnames: &Hostnames) -> bool {
    replica.master().is_some_and(|followed| {
        followed == PARKING_ADDRESS
            || group
                .servers()
                .any(|server| is_same(hostnames, server, &followed))
    })
}

fn is_same(hostnames: &Hostnames, one: &HostPort, other: &HostPort) -> bool {
    one == other || hostnames.same(one, other) == Some(true)
}

/// `ACCEPT-LOSS` for the master itself. `report` gives the INFO of a server that answers.
///
/// # Errors
/// The master does not answer as a master.
pub fn keep_masters_data(
    group: &Group,
    report: impl Fn(&HostPort) -> Option<InstanceReport>,
) -> Result<Command, Denial> {
    let (master, address) = (group.name.clone(), group.address.clone());
    let others: Vec<_> = group
        .replicas
        .keys()
        .filter_map(|replica| Some((replica, report(replica)?)))
        .collect();
    let others = others.iter().map(|(address, report)| (*address, report));
    let own = report(&address).filter(|report| report.role == Some(ReportedRole::Master));
    match own.and_then(|own| ChosenData::of(&own, others)) {
        Some(chosen) => Ok(Command::AcceptLoss {
            master,
            address,
            chosen,
        }),
        None => refuse(format!(
            "{address} does not answer as a master: choose the server to keep with SENTINEL ACCEPT-LOSS \
             {master} <host> <port>"
        )),
    }
}

/// A master's options once the command has set them.
pub(super) fn options_after(state: &State, command: &Command) -> Option<GroupOptions> {
    match command {
        Command::SetOptions { master, changes } => {
            let mut options = state.groups.get(master)?.options.clone();
            changes.iter().for_each(|change| change.apply_to(&mut options));
            Some(options)
        }
        Command::Monitor { options, .. } => Some(options.clone()),
        _ => None,
    }
}

/// Returns the group as the command would leave it, if its servers must be surveyed first. Pass the results to [`after_survey`].
///
/// # Errors
/// The command asks for `durability sync` before failover is enabled.
pub fn group_to_survey(state: &State, command: &Command) -> Result<Option<Group>, Denial> {
    let is_durability = |change: &OptionChange| matches!(change, OptionChange::Durability(_));
    let master = match command {
        Command::SetOptions { master, changes } if changes.iter().any(is_durability) => master,
        Command::Ledger(master, _) => master,
        _ => return Ok(None),
    };
    let Some(mut group) = state.groups.get(master).map(|group| Group::clone(group)) else {
        return Ok(None);
    };
    let is_needed = match command {
        Command::SetOptions { changes, .. } => {
            changes
                .iter()
                .for_each(|change| change.apply_to(&mut group.options));
            if group.options.is_sync && !state.may_act(master) {
                return refuse(
                    "cannot enable durability sync until failover is enabled: see 'sentinelctl why'",
                );
            }
            group.options.is_sync
        }
        Command::Ledger(_, change) => matches!(**change, LedgerChange::Destroy(_)),
        _ => false,
    };
    Ok(is_needed.then_some(group))
}

/// The entry that activates `durability sync` after a survey, if the command asks for it or removes what kept it pending.
///
/// # Errors
/// The servers are unsuitable, or a replica that is declared destroyed still runs.
pub fn after_survey(
    group: &Group,
    command: &Command,
    servers: &[Surveyed],
) -> Result<Option<Command>, Denial> {
    let Command::Ledger(_, change) = command else {
        return enable_sync(group, servers, 2).map(Some).or_else(|found| {
            let reasons: Vec<String> = found
                .iter()
                .map(|f| format!("{}: {} ({})", f.about, f.what, f.remedy))
                .collect();
            refuse(format!("cannot enable durability sync. {}", reasons.join("; ")))
        });
    };
    let is_running = |server: &HostPort| {
        servers.iter().any(|other| {
            other.address == *server && other.report.run_id.is_some()
                || other.report.replicas.contains(server)
        })
    };
    match &**change {
        LedgerChange::Destroy(server) if is_running(server) => refuse(format!(
            "{server} still answers, or the master still lists it: stop it for good first"
        )),
        // The operator has said which servers remain, so one replica is enough. The state is then `degraded`.
        LedgerChange::Destroy(server) if group.options.is_sync && group.ledger.is_none() => {
            let (mut rest, mut servers) = (group.clone(), servers.to_vec());
            rest.replicas.remove(server);
            servers.retain(|other| other.address != *server);
            Ok(enable_sync(&rest, &servers, 1).ok())
        }
        _ => Ok(None),
    }
}

/// The findings of a regular survey of a group with `sync` or the write fence, and the entry that it calls for.
#[must_use]
pub fn review_sync(state: &State, group: &Group, servers: &[Surveyed]) -> (Vec<Finding>, Option<Command>) {
    let name = &group.name;
    if group.options.fences_master() {
        return (
            crate::observe::preflight::write_fence::fence_faults(servers),
            None,
        );
    }
    let is_pending = state.may_act(name) && state.groups.get(name).is_some_and(|now| now.ledger.is_none());
    match enable_sync(group, servers, 2) {
        _ if group.ledger.is_some() => (
            [sync::faults(group, servers), sync::weaknesses(group, servers)].concat(),
            super::trusted_aof::review(group, servers),
        ),
        Err(found) => (found, None),
        Ok(command) => (Vec::new(), is_pending.then_some(command)),
    }
}

fn enable_sync(group: &Group, servers: &[Surveyed], min_replicas: usize) -> Result<Command, Vec<Finding>> {
    let change = LedgerChange::Enable(group.config_epoch, sync::enable(group, servers, min_replicas)?);
    Ok(Command::Ledger(group.name.clone(), Box::new(change)))
}
