//! Enforces size limits on names, values, groups and the replicated state as a whole.
//!
//! Snapshots and frames have a maximum size. Every node would exceed it at the same entry, which would stop the whole cluster.
//! Commands are therefore rejected well before that point, by the same rule on every node.
//!
//! * Limits that depend only on the command are also checked before it is proposed, so that a rejection costs no log entry.
//! * Repeating `SENTINEL MONITOR` for a known master never exceeds a limit.
//! * Replicas beyond the limit are ignored, and a failover uses the known ones.

use sentinel_proto::types::{HostPort, MasterName};

use super::command::{Command, Conclusion, Rejection};
use super::options::{GroupOptions, OPTIONS, OptionChange};
use super::payload::{Conclude, Import, SetDowntime};
use super::positions::{MAX_POSITIONS, Positions};
use super::set_aside::SetAsideStep;
use super::state::{Group, HISTORY_LENGTH, State};
use crate::model::history::{Branch, Record};

/// Maximum length of a master's name. It appears in every event, and in the key and file names of monitoring systems.
pub const MAX_NAME_BYTES: usize = 256;
/// Maximum length of a host name, as in DNS.
pub const MAX_HOST_BYTES: usize = 255;
/// Maximum length of a password, user name or path (`PATH_MAX`).
pub const MAX_VALUE_BYTES: usize = 4_096;
/// Maximum length of a command name in `rename-command`.
pub const MAX_COMMAND_BYTES: usize = 512;
/// Maximum length of the reason for a downtime.
pub const MAX_REASON_BYTES: usize = 256;
/// Maximum number of renamed commands per group, and of changes in one `SENTINEL SET`. Redis has fewer commands than this.
pub const MAX_RENAMED: usize = 512;
/// Maximum number of known replicas per group.
pub const MAX_REPLICAS: usize = 256;
/// Maximum number of groups, ten times that of the largest known deployment.
pub const MAX_GROUPS: usize = 2_000;
/// Maximum total size of all groups, allowing for their failover history. This is a quarter of the maximum frame size.
pub const MAX_STATE_BYTES: usize = 16 * 1024 * 1024;

/// The estimated size of a group, excluding strings and replicas.
const GROUP_BYTES: usize = 1_024;
/// The estimated size of a replica, excluding its host name. Each retained failover plan may hold another copy.
const REPLICA_BYTES: usize = 48;
const REPLICA_COPIES: usize = HISTORY_LENGTH + 2;

/// Refuses a command that is too large by itself.
///
/// # Errors
/// [`Rejection::Limit`], which names the exceeded limit.
pub fn check(command: &Command) -> Result<(), Rejection> {
    let check_servers = |count| check_count("The number of servers in one command", count, MAX_REPLICAS + 1);
    match command {
        Command::Monitor {
            master,
            address,
            options,
            ..
        } => check_name(master)
            .and(check_host(address))
            .and(check_values(options)),
        Command::Import(Import {
            master,
            address,
            options,
            replicas,
            ..
        }) => {
            check_name(master)
                .and(check_host(address))
                .and(check_values(options))?;
            check_count("The number of replicas of a master", replicas.len(), MAX_REPLICAS)?;
            replicas.iter().try_for_each(check_host)
        }
        Command::SetOptions { changes, .. } => {
            check_count("The number of options in one command", changes.len(), MAX_RENAMED)?;
            changes.iter().try_for_each(check_change)
        }
        Command::SetAddress { address, .. } | Command::CorrectAddress { address, .. } => check_host(address),
        Command::AddReplicas { replicas, .. } => replicas.iter().try_for_each(check_host),
        Command::RecordLineage {
            branches, servers, ..
        } => {
            check_servers(servers.len())?;
            check_ids(branches)?;
            servers.iter().try_for_each(|(_, of)| check_record(of))
        }
        Command::RecordPositions { groups } => check_positions(groups),
        Command::AcceptLoss { chosen, .. } => {
            check_servers(chosen.processes.len())?;
            check_count(
                "The number of replication ids in one command",
                chosen.ids.len(),
                MAX_REPLICAS + 1,
            )?;
            let processes = chosen.processes.values();
            processes
                .chain(&chosen.ids)
                .chain([&chosen.run_id, &chosen.id])
                .try_for_each(|id| check_len("A replication id", id, MAX_VALUE_BYTES))
        }
        Command::Conclude(Conclude {
            conclusion: Conclusion::SwitchTo {
                branches, process, ..
            },
            ..
        }) => check_ids(branches).and(check_record(process)),
        Command::SetDowntime(SetDowntime { downtime, .. }) => {
            check_len("A reason", &downtime.reason, MAX_REASON_BYTES)
        }
        Command::Drain(_, drain) => check_len("A run ID", &drain.run_id, MAX_VALUE_BYTES),
        Command::SetAside(_, step) => match &**step {
            SetAsideStep::Begin(_, record) => check_len("A run ID", &record.run_id, MAX_VALUE_BYTES),
            SetAsideStep::Finish(..) | SetAsideStep::Remove(..) => Ok(()),
        },
        Command::RecordFile(entry) => entry.masters.iter().try_for_each(|(master, lines)| {
            check_name(master).and_then(|()| lines.iter().try_for_each(check_change))
        }),
        Command::Attributed { command, .. } => check(command),
        _ => Ok(()),
    }
}

fn check_positions(groups: &[Positions]) -> Result<(), Rejection> {
    check_count(
        "The number of masters in one command",
        groups.len(),
        MAX_POSITIONS,
    )?;
    let servers = groups.iter().map(|of| of.servers.len()).max().unwrap_or(0);
    check_count("The number of servers in one command", servers, MAX_REPLICAS + 1)
}

/// Rejects a command that would make the state too large.
pub(super) fn check_state_size(state: &State, command: &Command) -> Result<(), Rejection> {
    let more = match command {
        Command::Monitor {
            master,
            address,
            options,
            ..
        } => group_bytes(state, master, address, options, &[])?,
        Command::Import(Import {
            master,
            address,
            options,
            replicas,
            ..
        }) => group_bytes(state, master, address, options, replicas)?,
        Command::SetOptions { changes, .. } => changes.iter().map(change_bytes).sum(),
        Command::AddReplicas { master, replicas, .. } => {
            let known = state.groups.get(master);
            let is_new = |r: &&HostPort| known.is_none_or(|group| !group.replicas.contains_key(*r));
            replicas.iter().filter(is_new).map(replica_bytes).sum()
        }
        _ => return Ok(()),
    };
    if more == 0 {
        return Ok(());
    }
    let total: usize = state.groups.values().map(|group| bytes_of(group)).sum();
    check_count(
        "The size of all monitored masters together, in bytes",
        total.saturating_add(more),
        MAX_STATE_BYTES,
    )
}

/// The estimated size that a master adds. For a known master, only the replicas count.
fn group_bytes(
    state: &State,
    master: &MasterName,
    address: &HostPort,
    options: &GroupOptions,
    replicas: &[HostPort],
) -> Result<usize, Rejection> {
    let known = state.groups.get(master);
    if known.is_none() {
        let groups = state.groups.len().saturating_add(1);
        check_count("The number of monitored masters", groups, MAX_GROUPS)?;
    }
    let new: usize = replicas.iter().map(replica_bytes).sum();
    Ok(match known {
        Some(_) => new,
        None => new
            .saturating_add(GROUP_BYTES)
            .saturating_add(master.as_str().len())
            .saturating_add(address.host.len())
            .saturating_add(option_bytes(options)),
    })
}

fn bytes_of(group: &Group) -> usize {
    let replicas: usize = group.replicas.keys().map(replica_bytes).sum();
    replicas
        .saturating_add(GROUP_BYTES)
        .saturating_add(group.name.as_str().len())
        .saturating_add(group.address.host.len())
        .saturating_add(option_bytes(&group.options))
}

fn replica_bytes(replica: &HostPort) -> usize {
    replica
        .host
        .len()
        .saturating_add(REPLICA_BYTES)
        .saturating_mul(REPLICA_COPIES)
}

fn option_bytes(options: &GroupOptions) -> usize {
    let texts: usize = texts(options).map(|(_, text)| text.len()).sum();
    let renamed = options.rename_commands.iter();
    let renamed: usize = renamed
        .map(|(old, new)| old.len().saturating_add(new.len()))
        .sum();
    texts.saturating_add(renamed)
}

fn change_bytes(change: &OptionChange) -> usize {
    match change {
        OptionChange::RenameCommand(old, new) => old.len().saturating_add(new.len()),
        other => text_of(other).map_or(0, |(_, text)| text.len()),
    }
}

fn texts(options: &GroupOptions) -> impl Iterator<Item = (&'static str, String)> {
    let rows = OPTIONS.iter().filter(|row| row.is_text());
    rows.map(|row| (row.name, row.value_in(options).value()))
}

fn text_of(change: &OptionChange) -> Option<(&'static str, String)> {
    let row = change.row().filter(|row| row.is_text())?;
    Some((row.name, change.value()))
}

fn check_values(options: &GroupOptions) -> Result<(), Rejection> {
    texts(options).try_for_each(|(subject, text)| check_len(subject, &text, MAX_VALUE_BYTES))?;
    check_renamed_count(options.rename_commands.len())?;
    let renamed = options.rename_commands.iter().flat_map(|(old, new)| [old, new]);
    renamed.into_iter().try_for_each(|text| check_command_name(text))
}

/// Checks a group's number of renamed commands after a change.
pub(super) fn check_renamed_count(number: usize) -> Result<(), Rejection> {
    check_count("The number of renamed commands of a master", number, MAX_RENAMED)
}

fn check_change(change: &OptionChange) -> Result<(), Rejection> {
    match change {
        OptionChange::RenameCommand(old, new) => check_command_name(old).and(check_command_name(new)),
        other => match text_of(other) {
            Some((subject, text)) => check_len(subject, &text, MAX_VALUE_BYTES),
            None => Ok(()),
        },
    }
}

fn check_ids(branches: &[Branch]) -> Result<(), Rejection> {
    branches
        .iter()
        .try_for_each(|branch| check_len("A replication id", &branch.id, MAX_VALUE_BYTES))
}

fn check_record(of: &Record) -> Result<(), Rejection> {
    check_len("A run id", &of.run_id, MAX_VALUE_BYTES)?;
    [&of.config_file, &of.executable]
        .into_iter()
        .try_for_each(|path| check_len("A path", path, MAX_VALUE_BYTES))
}

fn check_command_name(text: &str) -> Result<(), Rejection> {
    check_len("The name of a command", text, MAX_COMMAND_BYTES)
}

fn check_name(master: &MasterName) -> Result<(), Rejection> {
    check_len("The name of a master", master.as_str(), MAX_NAME_BYTES)
}

fn check_host(address: &HostPort) -> Result<(), Rejection> {
    check_len("The name of a host", &address.host, MAX_HOST_BYTES)
}

fn check_len(subject: &str, text: &str, limit: usize) -> Result<(), Rejection> {
    refuse_beyond(
        format!("{subject} is limited to {limit} bytes"),
        text.len(),
        limit,
    )
}

pub(super) fn check_count(subject: &str, number: usize, limit: usize) -> Result<(), Rejection> {
    refuse_beyond(format!("{subject} is limited to {limit}"), number, limit)
}

fn refuse_beyond(text: String, number: usize, limit: usize) -> Result<(), Rejection> {
    if number > limit {
        Err(Rejection::Limit(text))
    } else {
        Ok(())
    }
}

#[cfg(test)]
#[path = "limits_tests.rs"]
mod tests;
