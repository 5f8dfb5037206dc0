//! Keeps this member's record in the log up to date, and imports its configuration file once per cluster (R12 in
//! docs/dev/MEMBERSHIP.md).

use sentinel_proto::peer::LeaveReason;

use super::knowledge::Knowledge;
use super::mutants::Mutant;
use super::output::Output;
use super::types::{Effect, Topic};
use crate::commit::apply_import::is_change;
use crate::commit::options::{GroupOptions, OPTIONS, OptionChange};
use crate::commit::payload::Import;
use crate::commit::{Command, Expected, Group};
use crate::time::{MonoTime, WallTime};

/// The shortest interval between two proposals of a member about itself.
const INTERVAL_MS: u64 = 1_500;

#[derive(Debug, Default)]
pub(super) struct FileImport {
    checked_at: Option<MonoTime>,
    is_applied: bool,
}

impl FileImport {
    /// The proposal was applied. `EnableFailover` waits for the result, so the next step is due at once.
    pub(super) fn applied(&mut self) {
        (self.is_applied, self.checked_at) = (true, None);
    }

    pub(super) fn step(&mut self, known: &mut Knowledge, out: &mut Output<'_>) {
        let (raft, node) = (&known.raft, known.raft.raft_id);
        let is_member = raft.config.has(node) && raft.state.members.contains_key(&node);
        let has_leader = raft.leads || raft.raft_leader.is_some_and(|raft_leader| raft_leader != node);
        let is_due = self
            .checked_at
            .is_none_or(|at| out.now.ms_since(at) >= INTERVAL_MS);
        if !is_member || !has_leader || !is_due || raft.dissolve_in_log {
            return;
        }
        self.checked_at = Some(out.now);
        let member = Box::new(known.member());
        if raft.state.members.get(&node) != Some(&member) {
            out.propose(Topic::OwnRecord, vec![Command::Admit { node, member }]);
        }
        let is_imported = match known.mutants.has(Mutant::LinesOnce) {
            true => known.local.imported_by != 0,
            false => known.is_file_imported(),
        };
        if is_imported {
            // Expected sentinels may have joined under another address than the files say.
            let expected = raft.state.membership.expected.iter();
            let sentinels: Vec<Expected> = expected
                .filter(|expected| known.has_arrived(expected))
                .cloned()
                .collect();
            if !sentinels.is_empty() {
                out.propose(Topic::File, vec![Command::ExpectedArrived { sentinels }]);
            }
        } else if !out.is_proposing(&Topic::File) {
            self.import(known, out);
        }
    }

    fn import(&self, known: &mut Knowledge, out: &mut Output<'_>) {
        let commands = if self.is_applied {
            Vec::new()
        } else {
            commands(known, out)
        };
        if commands.is_empty() {
            warn_of_ignored_masters(known, out);
            known.local.imported_by = known.raft.cluster_id;
            out.push(Effect::FileImported(known.raft.cluster_id));
        } else {
            out.propose(Topic::File, commands);
        }
    }
}

/// Once failover is enabled, a file never changes the master's address, however high its config epoch is.
fn warn_of_ignored_masters(known: &Knowledge, out: &mut Output<'_>) {
    for own in known.local.settings.groups.values() {
        let Some(group) = known.raft.state.groups.get(&own.name) else {
            continue;
        };
        if known.hostnames.same(&group.address, &own.address) != Some(true)
            && own.config_epoch > group.config_epoch
        {
            out.log(format!(
                "{}: ignoring the master in this sentinel's file, {} with config epoch {}. The \
                 cluster uses {} with config epoch {}, and its next failover will exceed both epochs",
                own.name, own.address, own.config_epoch, group.address, group.config_epoch
            ));
        }
    }
}

/// The masters, epochs, sentinels and options that the cluster lacks. Commands of one kind are proposed concurrently.
fn commands(known: &Knowledge, out: &mut Output<'_>) -> Vec<Command> {
    let settings = &known.local.settings;
    let mut commands: Vec<Command> = settings
        .groups
        .values()
        .filter_map(|own| import_master(known, own))
        .collect();
    let by_all = settings
        .membership
        .monitored_by_all
        .iter()
        .filter(|master| settings.groups.contains_key(master));
    commands.extend(by_all.map(|master| Command::MonitorByAll {
        master: master.clone(),
    }));
    let expected = settings.membership.expected.iter();
    let sentinels: Vec<Expected> = expected
        .filter(|expected| !known.has_arrived(expected))
        .cloned()
        .collect();
    if !sentinels.is_empty() {
        commands.push(Command::Expect { sentinels });
    }
    commands.extend(
        settings
            .groups
            .values()
            .filter_map(|own| merge_options(known, own, out)),
    );
    commands
}

fn import_master(known: &Knowledge, own: &Group) -> Option<Command> {
    let (state, current_epoch) = (&known.raft.state, known.local.settings.current_epoch);
    let departure = known.local.settings.provenance.departure.as_ref();
    let needs_import = departure.is_some_and(|left| {
        left.file_masters.contains(&own.name) && left.cluster_id != known.local.imported_by
    });
    match state.groups.get(&own.name) {
        // The merge has left out the masters that either cluster removed.
        _ if state.has_merged(&known.local.settings) && !needs_import => None,
        // A client's servers must not join a group whose password it lacks.
        Some(group)
            if group.options.auth_pass.is_some()
                && !own.options.follows_login_of(group.options.auth_pass.as_deref()) =>
        {
            None
        }
        Some(group)
            if !is_change(
                state,
                group,
                (&own.address, own.config_epoch),
                own.replicas.keys(),
                current_epoch,
            ) =>
        {
            correct_address(known, group, own)
        }
        _ => Some(Command::Import(Import {
            master: own.name.clone(),
            address: own.address.clone(),
            options: Box::new(GroupOptions {
                is_from_client: own.options.is_from_client && state.supports(crate::commit::SECRETS_SINCE),
                ..own.options.clone()
            }),
            config_epoch: own.config_epoch,
            current_epoch,
            replicas: own.replicas.keys().cloned().collect(),
            at: WallTime::default(),
        })),
    }
}

/// If two files name different masters in the same config epoch, the one whose server reports the master role wins.
fn correct_address(known: &Knowledge, group: &Group, own: &Group) -> Option<Command> {
    let masters = known.reported_masters.get(&group.name)?;
    let wins = !known.is_enabled(&group.name)
        && group.config_epoch == own.config_epoch
        && known.hostnames.same(&group.address, &own.address) == Some(false)
        && masters.contains(&own.address)
        && !masters.contains(&group.address);
    wins.then(|| Command::CorrectAddress {
        master: group.name.clone(),
        address: own.address.clone(),
        expected: group.address.clone(),
        config_epoch: group.config_epoch,
    })
}

/// Brings along the options that were set before this sentinel first joined. If the cluster changed one too, its value wins.
fn merge_options(known: &Knowledge, own: &Group, out: &mut Output<'_>) -> Option<Command> {
    let is_first = known
        .raft
        .left
        .iter()
        .all(|left| matches!(left.why, LeaveReason::Dissolved | LeaveReason::HalfFormed));
    let group = known.raft.state.groups.get(&own.name).filter(|_| is_first)?;
    // No cluster has quorum 0, so two MONITOR commands that differ in it are a conflict.
    let defaults = GroupOptions::with_quorum(0);
    let base = known.local.file_options.get(&own.name).unwrap_or(&defaults);
    let mut changes = Vec::new();
    // `base` is the file's value, `ours` includes the changes made on this sentinel since, and `theirs` is the cluster's.
    for (option, [base, ours, theirs]) in option_versions([base, &own.options, &group.options]) {
        if ours != base && theirs == base || is_lower_quorum(known, own, group, &ours) {
            changes.push(ours);
        } else if ours != base && ours != theirs {
            out.log(format!("{}: {option} was set on this sentinel before it joined, but the cluster's value stays. Use SENTINEL SET to change it", own.name));
        }
    }
    (!changes.is_empty()).then(|| Command::SetOptions {
        master: own.name.clone(),
        changes,
    })
}

/// Where files disagree about the quorum before failover is enabled, the lowest one counts, whichever file came first. Under
/// Redis Sentinel, too, the sentinel with the lowest quorum starts the failover.
fn is_lower_quorum(known: &Knowledge, own: &Group, group: &Group, option: &OptionChange) -> bool {
    let mut altered = known
        .raft
        .state
        .audit
        .entries()
        .filter(|entry| entry.master.as_ref() == Some(&group.name));
    matches!(option, OptionChange::OdownQuorum(_))
        && !known.is_enabled(&group.name)
        && own.options.odown_quorum < group.options.odown_quorum
        && !altered.any(|entry| {
            entry
                .options
                .iter()
                .any(|altered| matches!(altered.after, OptionChange::OdownQuorum(_)))
        })
}

/// Each option by name, with its value in three versions.
fn option_versions(versions: [&GroupOptions; 3]) -> Vec<(&'static str, [OptionChange; 3])> {
    let mut all: Vec<_> = OPTIONS
        .iter()
        .map(|row| (row.name, versions.map(|options| row.value_in(options))))
        .collect();
    let renamed = |old: &String| {
        versions.map(|options| {
            OptionChange::RenameCommand(
                old.clone(),
                options.rename_commands.get(old).unwrap_or(old).clone(),
            )
        })
    };
    all.extend(
        versions[1]
            .rename_commands
            .keys()
            .map(|old| ("rename-command", renamed(old))),
    );
    all
}
