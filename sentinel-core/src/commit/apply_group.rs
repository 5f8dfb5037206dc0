//! Applies the commands that add or remove a master, or change its address, options or known replicas.

use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName, WallTime};

use super::apply::group_mut;
use super::change::Change;
use super::command::{Command, Rejection};
use super::limits;
use super::options::{GroupOptions, OPTIONS, OptionChange};
use super::state::{Group, KnownReplica, State};

pub(super) fn apply_group(
    state: &mut State,
    index: u64,
    command: &Command,
) -> Result<Vec<Change>, Rejection> {
    match command {
        Command::Monitor {
            master,
            address,
            options,
            at: _,
        } => monitor(state, index, master, address, options),
        Command::Remove { master } => {
            let parked = |group: &Arc<Group>| group.lineage.parked.is_some();
            if state.groups.get(master).is_some_and(parked) {
                return Err(Rejection::Parked);
            }
            let group = state.groups.remove(master).ok_or(Rejection::NoSuchMaster)?;
            Ok(vec![Change::Removed(group)])
        }
        Command::SetOptions { master, changes } => set_options(state, master, changes),
        Command::SetAddress {
            master,
            address,
            expected,
        } => move_to(state, master, address, expected),
        Command::CorrectAddress {
            master,
            address,
            expected,
            config_epoch,
        } => claim(state, master, address, expected, *config_epoch),
        Command::Reset { masters } => Ok(reset(state, masters)),
        Command::AddReplicas {
            master,
            listed_by,
            replicas,
            at,
        } => add_replicas(state, index, master, listed_by, replicas, *at),
        Command::ForgetAliases {
            master,
            address,
            aliases,
        } => forget_aliases(state, master, address, aliases),
        _ => Err(Rejection::WrongPhase),
    }
}

fn monitor(
    state: &mut State,
    index: u64,
    master: &MasterName,
    address: &HostPort,
    options: &GroupOptions,
) -> Result<Vec<Change>, Rejection> {
    if let Some(known) = state.groups.get(master) {
        // Scripts send the same MONITOR to each sentinel: the repeats are fine, also after a failover moved the address.
        let first = known
            .history
            .first()
            .map_or(&known.address, |closed| &closed.plan.old_address);
        let same_address = known.address == *address || first == address;
        let same = same_address && known.options.odown_quorum == options.odown_quorum;
        return if same {
            Ok(Vec::new())
        } else {
            Err(Rejection::DuplicateMaster)
        };
    }
    check_options(options)?;
    let group = Arc::new(Group {
        name: master.clone(),
        incarnation: index,
        options: options.clone(),
        address: address.clone(),
        config_epoch: 0,
        replicas: Default::default(),
        plan: None,
        history: Default::default(),
        lineage: Default::default(),
        downtimes: Default::default(),
        ledger: None,
        draining: None,
        left_fenced: Default::default(),
        set_aside: Default::default(),
        stamps: Default::default(),
    });
    state.groups.insert(master.clone(), Arc::clone(&group));
    Ok(vec![Change::Monitored(group)])
}

fn set_options(
    state: &mut State,
    master: &MasterName,
    changes: &[OptionChange],
) -> Result<Vec<Change>, Rejection> {
    let known = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    let mut options = known.options.clone();
    for change in changes {
        change.apply_to(&mut options);
    }
    check_options(&options)?;
    limits::check_renamed_count(options.rename_commands.len())?;
    if known.ledger.is_some() && !options.is_sync && known.is_replacing_master() {
        return Err(Rejection::PlanOpen);
    }
    let group = group_mut(state, master)?;
    group.ledger.take_if(|_| !options.is_sync);
    super::write_fence::follow_options(group, &options);
    super::trusted_aof::follow_options(group, &options);
    group.options = options;
    Ok(changes
        .iter()
        .map(|c| Change::OptionSet(master.clone(), c.clone()))
        .collect())
}

pub(super) fn check_options(options: &GroupOptions) -> Result<(), Rejection> {
    match OPTIONS.iter().find(|row| row.is_invalid_zero(options)) {
        None if options.has_conflict() => Err(Rejection::FenceWithSync),
        None => Ok(()),
        Some(row) => Err(Rejection::InvalidOption {
            option: row.name.to_owned(),
            value: "0".to_owned(),
        }),
    }
}

/// Applies an operator's change of address. If the address belongs to the group, the replication history stays and the data rules
/// still apply. Otherwise the new server's data becomes the group's, and the old replicas and history are forgotten.
fn move_to(
    state: &mut State,
    master: &MasterName,
    address: &HostPort,
    expected: &HostPort,
) -> Result<Vec<Change>, Rejection> {
    let is_known = state.groups.get(master).is_some_and(|g| g.has_server(address));
    let changes = set_address(state, master, address, expected)?;
    if !is_known {
        let group = group_mut(state, master)?;
        group.replicas.clear();
        group.lineage = Arc::default();
    }
    Ok(changes)
}

fn set_address(
    state: &mut State,
    master: &MasterName,
    address: &HostPort,
    expected: &HostPort,
) -> Result<Vec<Change>, Rejection> {
    let known = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    if known.plan.is_some() {
        return Err(Rejection::PlanOpen);
    }
    if known.address != *expected {
        return Err(Rejection::Stale(format!(
            "the committed master is {}",
            known.address
        )));
    }
    if address == expected {
        return Ok(Vec::new());
    }
    if known.ledger.is_some() {
        return Err(Rejection::Sync);
    }
    // An address change by an operator is a new configuration: it gets an epoch of its own, so that "one address per
    // config epoch" holds and opinions about the old address no longer count.
    state.current_epoch = state.current_epoch.saturating_add(1);
    let current_epoch = state.current_epoch;
    let group = group_mut(state, master)?;
    group.address = address.clone();
    group.config_epoch = current_epoch;
    group.replicas.remove(address);
    Ok(vec![
        Change::EpochRaised(current_epoch),
        Change::AddressSet {
            master: master.clone(),
            from: expected.clone(),
            to: address.clone(),
        },
    ])
}

/// Like [`set_address`], but for an address that a sentinel has discovered. It is rejected once failover is enabled.
fn claim(
    state: &mut State,
    master: &MasterName,
    address: &HostPort,
    expected: &HostPort,
    config_epoch: u64,
) -> Result<Vec<Change>, Rejection> {
    let known = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    if state.membership.enabled.contains(master) {
        return Err(Rejection::FailoverEnabled);
    }
    if known.config_epoch != config_epoch {
        return Err(Rejection::Stale(format!(
            "config epoch is {}",
            known.config_epoch
        )));
    }
    let replicas: Vec<HostPort> = known.replicas.keys().filter(|r| *r != address).cloned().collect();
    let changes = set_address(state, master, address, expected)?;
    let group = group_mut(state, master)?;
    group.lineage = Arc::default();
    group.replicas.retain(|replica, _| replicas.contains(replica));
    Ok(changes)
}

/// A stored `Reset` entry of an earlier log version forgets the replicas.
const RESET_KEEPS_SINCE: u32 = 12;

fn reset(state: &mut State, masters: &[MasterName]) -> Vec<Change> {
    let forgets_replicas = !state.supports(RESET_KEEPS_SINCE);
    let mut changes = Vec::new();
    for master in masters {
        // Skip a group with a failover in progress, because the chosen replica must stay known.
        let Some(group) = state.groups.get_mut(master).filter(|g| g.plan.is_none()) else {
            continue;
        };
        if forgets_replicas && group.ledger.is_none() {
            let group = Arc::make_mut(group);
            group
                .replicas
                .retain(|replica, _| group.lineage.protected.contains_key(replica));
        }
        super::apply_members::stop_expecting(state, |e| e.master == *master);
        changes.push(Change::Reset(master.clone()));
    }
    changes
}

fn add_replicas(
    state: &mut State,
    index: u64,
    master: &MasterName,
    listed_by: &HostPort,
    replicas: &[HostPort],
    at: WallTime,
) -> Result<Vec<Change>, Rejection> {
    let known = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    if known.address != *listed_by {
        return Err(Rejection::Stale(format!(
            "the committed master is {}",
            known.address
        )));
    }
    let mut new: Vec<HostPort> = Vec::new();
    for replica in replicas {
        let is_duplicate =
            *replica == known.address || known.replicas.contains_key(replica) || new.contains(replica);
        if !is_duplicate {
            new.push(replica.clone());
        }
    }
    if new.is_empty() {
        return Ok(Vec::new());
    }
    new.truncate(limits::MAX_REPLICAS.saturating_sub(known.replicas.len()));
    if new.is_empty() {
        let one_more = known.replicas.len().saturating_add(1);
        limits::check_count(
            "The number of replicas of a master",
            one_more,
            limits::MAX_REPLICAS,
        )?;
    }
    let group = group_mut(state, master)?;
    if let Some(ledger) = &mut group.ledger {
        // The master lists a replica that the ledger lacks, which raises the ledger's alarm. An earlier alarm stays, because this
        // one is cleared if the address turns out to be an alias of a known server.
        let earlier = ledger.alarm.take().filter(|_| ledger.strays.is_some());
        (ledger.version, ledger.alarm) = (index, earlier.or(new.first().cloned()));
    }
    for replica in &new {
        group.replicas.insert(replica.clone(), KnownReplica { since: at });
    }
    Ok(new
        .into_iter()
        .map(|r| Change::ReplicaAdded(master.clone(), r))
        .collect())
}

/// Rejected during a failover, because the chosen replica must stay known.
fn forget_aliases(
    state: &mut State,
    master: &MasterName,
    address: &HostPort,
    aliases: &[HostPort],
) -> Result<Vec<Change>, Rejection> {
    let known = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    if known.plan.is_some() {
        return Err(Rejection::PlanOpen);
    }
    if known.address != *address {
        return Err(Rejection::Stale(format!(
            "the committed master is {}",
            known.address
        )));
    }
    if known.ledger.is_some() {
        return Err(Rejection::Sync);
    }
    if aliases.iter().any(|alias| known.replicas.contains_key(alias)) {
        group_mut(state, master)?
            .replicas
            .retain(|replica, _| !aliases.contains(replica));
    }
    Ok(Vec::new())
}
