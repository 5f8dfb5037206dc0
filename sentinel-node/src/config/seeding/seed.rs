//! Decides which commands to propose at startup for the file's per-master lines, by comparing them with the lines that this
//! node last applied (docs/reference/CONFIGURATION.md, "Edits").
//!
//! | The line is | The master in the log is | Result |
//! |---|---|---|
//! | new or edited | unknown | `Monitor` with the file's options, or `Import` if Redis Sentinel rewrote the file |
//! | rewritten by Redis Sentinel | known | `Import`, if that changes anything: see `apply_import` |
//! | unchanged | removed by `SENTINEL REMOVE` | A warning |
//! | an edited address or script | known | `SetAddress` or `SetOptions` |
//! | any other edited or deleted option | known | No command: the log's records of the files decide. An unjoined node sets it |
//! | unchanged | known | Nothing, so runtime changes and failovers are kept |
//! | applied for the first time | known from another node's file | A warning about another address or script |
//! | a deleted `monitor` line | known | A warning |
//!
//! Invariant: an unchanged file never produces a command, whatever the state.
//! The caller stores [`to_lines`] once every command has been answered. If a `Monitor` is rejected as a duplicate, another
//! node won the race, and the caller should call `plan_seeding` again to get the warnings.

use std::collections::BTreeSet;

use sentinel_core::commit::apply_import::{ImportEffect, effect_of, is_change};
use sentinel_core::commit::files::{FileLines, is_recorded};
use sentinel_core::commit::options::{OPTIONS, QUORUM, ValueKind};
use sentinel_core::commit::payload::Import;
use sentinel_core::commit::{Command, Group, GroupOptions, OptionChange, State};
use sentinel_proto::WallTime;

use crate::config::reading::parse::parse;
use crate::config::values::learned::Learned;
use crate::config::values::lines::NoIncludes;
use crate::config::values::types::MasterConfig;
use sentinel_proto::conf::quoted;

/// The actions that the file requires at startup.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Seeding {
    /// The commands to propose, in order.
    pub commands: Vec<Command>,
    /// The warnings to log, once each.
    pub warnings: Vec<String>,
    /// Edited addresses of masters that have failed over since the line was written. The caller applies one only if a master
    /// answers there, and none at the committed address.
    pub disputed: Vec<(sentinel_proto::MasterName, sentinel_proto::HostPort)>,
    /// The values that the edited options had in this file before. The caller records the edit in the log.
    pub replaced: FileLines,
}

/// Compares the file with what this node applied last and with the applied state.
///
/// `remembered` is what [`to_lines`] returned then; `None` on the first start, or when it is unreadable.
#[must_use]
pub fn plan_seeding(
    current: &[MasterConfig],
    remembered: Option<&str>,
    state: &State,
    now: WallTime,
) -> Seeding {
    let remembered = remembered.and_then(from_lines).unwrap_or_default();
    let mut seeding = Seeding::default();
    for master in current {
        let before = remembered.iter().find(|before| before.name == master.name);
        match (state.groups.get(&master.name), before) {
            // The master was removed with `SENTINEL REMOVE`, which an unedited line must not undo.
            (None, Some(before)) if before == master => seeding.warnings.push(format!(
                "the file still has 'sentinel monitor {}', which was removed at run time: it is not monitored. Delete the \
                 line, edit it, or use SENTINEL MONITOR",
                master.name
            )),
            (None, _) if master.learned.is_empty() => seeding.commands.push(Command::Monitor {
                master: master.name.clone(),
                address: master.address.clone(),
                options: master.options.clone(),
                at: now,
            }),
            (None, _) => seeding.commands.push(import(master, now)),
            (Some(group), before) => {
                let learned = before.is_none_or(|before| before.learned != master.learned);
                let Learned { replicas, config_epoch, current_epoch, .. } = &master.learned;
                let import_of = (&master.address, *config_epoch);
                if learned && is_change(state, group, import_of, replicas.iter(), *current_epoch) {
                    seeding.commands.push(import(master, now));
                }
                match before {
                    Some(before) => plan_edits(master, before, (group, state), &mut seeding),
                    None => warn_differences(master, (group, state), &mut seeding.warnings),
                }
            }
        }
    }
    for before in &remembered {
        let gone = !current.iter().any(|master| master.name == before.name);
        if gone && state.groups.contains_key(&before.name) {
            seeding.warnings.push(format!(
                "the file no longer has 'sentinel monitor {}', but the cluster still monitors it: use SENTINEL REMOVE",
                before.name
            ));
        }
    }
    seeding
}

fn import(master: &MasterConfig, now: WallTime) -> Command {
    Command::Import(Import {
        master: master.name.clone(),
        address: master.address.clone(),
        options: Box::new(master.options.clone()),
        config_epoch: master.learned.config_epoch,
        current_epoch: master.learned.current_epoch,
        replicas: master.learned.replicas.clone(),
        at: now,
    })
}

fn import_effect(master: &MasterConfig, group: &Group, state: &State) -> ImportEffect {
    effect_of(state, group, &master.address, master.learned.config_epoch)
}

/// Adds commands for the edits made since this node last applied the master's lines.
fn plan_edits(
    master: &MasterConfig,
    before: &MasterConfig,
    (group, state): (&Group, &State),
    seeding: &mut Seeding,
) {
    let moves =
        master.learned != before.learned && import_effect(master, group, state) == ImportEffect::Replaces;
    if master.address != before.address && master.address != group.address && !moves {
        if group.address == before.address {
            seeding.commands.push(Command::SetAddress {
                master: master.name.clone(),
                address: master.address.clone(),
                expected: before.address.clone(),
            });
        } else {
            seeding
                .disputed
                .push((master.name.clone(), master.address.clone()));
            seeding.warnings.push(format!(
                "the file now names {} as the address of {}, but the master has since moved to {}: ignoring \
             the file's address",
                master.address, master.name, group.address
            ));
        }
    }
    let (recorded, mut changes): (Vec<_>, Vec<_>) = differences(&before.options, &master.options)
        .partition(|change| is_recorded(change) && !state.is_unjoined());
    if !recorded.is_empty() {
        let values = recorded.iter().map(|change| change.value_in(&before.options));
        seeding.replaced.insert(master.name.clone(), values.collect());
    }
    let follows_login = group
        .options
        .follows_login_of(before.options.auth_pass.as_deref());
    changes
        .retain(|change| change.value_in(&group.options) != *change && (follows_login || !change.is_login()));
    if !changes.is_empty() {
        seeding.commands.push(Command::SetOptions {
            master: master.name.clone(),
            changes,
        });
    }
}

/// Warns where a file applied for the first time disagrees with an already committed master. The log's values win.
fn warn_differences(master: &MasterConfig, (group, state): (&Group, &State), warnings: &mut Vec<String>) {
    // After a failover, the file of a new or wiped node is expected to have an outdated address.
    let older = group.config_epoch > master.learned.config_epoch;
    let moves = import_effect(master, group, state) == ImportEffect::Replaces;
    if !older && !moves && group.address != master.address {
        warnings.push(format!(
            "the file says 'sentinel monitor {} {}', but the cluster has {}: the cluster's value is used",
            master.name, master.address, group.address
        ));
    }
    // Each sentinel may have its own scripts. `changes::file_records` warns of the other options.
    for script in master.explicit_options.iter().filter(|line| !is_recorded(line)) {
        let committed = script.value_in(&group.options);
        if committed != *script {
            warnings.push(format!(
                "the file says '{}' for {}, but the cluster has '{}': the file's script is run here unless deny-scripts-reconfig is no",
                script.event_text(),
                master.name,
                committed.event_text()
            ));
        }
    }
}

/// The changes that turn `from` into `to`.
fn differences<'a>(from: &'a GroupOptions, to: &'a GroupOptions) -> impl Iterator<Item = OptionChange> + 'a {
    let commands: BTreeSet<&String> = from
        .rename_commands
        .keys()
        .chain(to.rename_commands.keys())
        .collect();
    let renamed = commands
        .into_iter()
        .map(|old| OptionChange::RenameCommand(old.clone(), old.clone()).value_in(to));
    let all = OPTIONS.iter().map(|row| row.value_in(to)).chain(renamed);
    all.filter(|change| change.value_in(from) != *change)
}

/// The per-master lines as canonical text, itself a valid configuration. Holds passwords.
#[must_use]
pub fn to_lines(masters: &[MasterConfig]) -> String {
    let mut text = String::from("sentinel resolve-hostnames yes\n");
    for master in masters {
        let name = quoted(master.name.as_str());
        text.push_str(&format!(
            "sentinel monitor {name} {} {} {}\n",
            quoted(&master.address.host),
            master.address.port,
            master.options.odown_quorum
        ));
        for change in &master.explicit_options {
            if let Some(line) = option_line(&name, change) {
                text.push_str(&line);
            }
        }
        if !master.learned.is_empty() {
            text.push_str(&master.learned.to_lines(&name));
        }
    }
    text
}

fn option_line(name: &str, change: &OptionChange) -> Option<String> {
    if let OptionChange::RenameCommand(old, new) = change {
        return Some(format!(
            "sentinel rename-command {name} {} {}\n",
            quoted(old),
            quoted(new)
        ));
    }
    let row = change.row().filter(|row| row.name != QUORUM)?;
    let value = match row.kind {
        ValueKind::Text(_) | ValueKind::Secret(_) | ValueKind::Script(_) => quoted(&change.value()),
        ValueKind::Ms(..)
        | ValueKind::Count(_)
        | ValueKind::YesNo(_)
        | ValueKind::AutoYesNo(_)
        | ValueKind::SyncAsync(_) => change.value(),
    };
    Some(format!("sentinel {} {name} {value}\n", row.name))
}

/// Parses the output of [`to_lines`]. Returns `None` if it is malformed.
pub(crate) fn from_lines(text: &str) -> Option<Vec<MasterConfig>> {
    parse("", text, &mut NoIncludes).ok().map(|config| config.masters)
}
