//! Proposes the commands that derive from the configuration file, and paces the checks that come before them.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use raft_store::{Proposal, RaftHandle};
use sentinel_core::commit::payload::Import;
use sentinel_core::commit::{Attribution, Command, Rejection};

use super::control::attributed;

/// The pause between two tests of an edit.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Each server gets two connections. Without a limit, a large file could exhaust the descriptors, or the servers' `maxclients`.
const GROUPS_AT_ONCE: usize = 16;

/// Runs checks that connect to the servers of one group each, and returns what they find.
pub(super) async fn run_bounded<T>(checks: Vec<impl Future<Output = Option<T>>>) -> Vec<T> {
    stream::iter(checks)
        .buffer_unordered(GROUPS_AT_ONCE)
        .filter_map(std::future::ready)
        .collect()
        .await
}

/// Proposes the commands in order. Returns false if they must be computed again.
pub(super) async fn propose_all(
    commands: Vec<Command>,
    raft: &RaftHandle,
    by: impl Fn() -> Attribution,
) -> bool {
    for command in commands {
        let description = describe(&command);
        let is_import = matches!(command, Command::Import(_));
        // The file of a node that has not joined is not an operator's change.
        let is_change = !matches!(command, Command::RecordFile(_)) && !raft.state().is_unjoined();
        let command = if is_change {
            attributed(by(), command)
        } else {
            command
        };
        match raft.propose(command, crate::deadlines::NO_MAJORITY).await {
            Proposal::Applied { .. } if is_import => tracing::info!("imported {description}"),
            Proposal::Applied { .. } => {}
            // Lost a race against another node's file: the next round compares and warns.
            Proposal::Rejected(Rejection::DuplicateMaster) => return false,
            Proposal::Rejected(reason) => {
                tracing::warn!("{description} in the configuration file was refused: {reason}")
            }
            Proposal::NoMajority(why) | Proposal::Unknown(why) => {
                tracing::debug!("{description} in the configuration file cannot be applied yet: {why}");
                return false;
            }
        }
    }
    true
}

fn describe(command: &Command) -> String {
    match command {
        Command::Monitor { master, .. } => format!("'sentinel monitor {master}'"),
        Command::Import(Import {
            master,
            address,
            config_epoch,
            replicas,
            ..
        }) => format!(
            "Sentinel's saved state for '{master}' (master {address} of config epoch {config_epoch}, {} replicas)",
            replicas.len()
        ),
        Command::SetOptions { master, .. } => format!("a changed option of '{master}'"),
        Command::RecordFile(_) => "the record of the options".to_owned(),
        Command::SetAddress { master, .. } => format!("the changed address of '{master}'"),
        _ => "a line".to_owned(),
    }
}
