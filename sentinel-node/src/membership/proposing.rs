//! Proposes the membership core's commands to the Raft log.

use std::mem::discriminant;

use futures::{StreamExt, stream};
use raft_store::{Authority, Proposal, RaftHandle};
use sentinel_core::commit::Command;
use sentinel_core::commit::merge::MergeStep;
use sentinel_core::commit::payload::Import;
use sentinel_core::time::WallTime;

use crate::deadlines::NO_MAJORITY;
/// The number of proposals in flight. A file may have a thousand masters, and concurrent proposals share their fsyncs.
const MAX_IN_FLIGHT: usize = 64;

/// Returns whether every command was either applied or rejected, so that none needs a retry.
pub(super) async fn propose_all(raft: &RaftHandle, commands: Vec<Command>, at: WallTime) -> bool {
    // A Raft leader that was replaced a moment ago must not have its decisions forwarded to its successor.
    if raft.is_leader() {
        let term = raft.status().raft_term;
        if matches!(raft.confirm_authority(NO_MAJORITY).await, Authority::Denied(_))
            || raft.status().raft_term != term
        {
            return false;
        }
    }
    // Each kind of command may depend on the previous kind: a master must exist before it can be monitored.
    for kind in commands.chunk_by(|a, b| discriminant(a) == discriminant(b)) {
        let propose = |command: &Command| propose_one(raft, stamped(command.clone(), at));
        let answers = stream::iter(kind.iter().map(propose)).buffered(MAX_IN_FLIGHT);
        if !answers.all(std::future::ready).await {
            return false;
        }
    }
    true
}

async fn propose_one(raft: &RaftHandle, command: Command) -> bool {
    let what = format!("{command:?}");
    match raft.propose(command, NO_MAJORITY).await {
        Proposal::Applied { .. } => true,
        Proposal::Rejected(why) => {
            tracing::debug!("members: {what}: {why}");
            true
        }
        Proposal::NoMajority(why) | Proposal::Unknown(why) => {
            tracing::debug!("members: {what}: {why}");
            false
        }
    }
}

/// Fills in the timestamps, because the core has no wall clock.
fn stamped(mut command: Command, now: WallTime) -> Command {
    match &mut command {
        Command::Import(Import { at, .. }) | Command::AddReplicas { at, .. } => *at = now,
        Command::Merge(step) => match &mut **step {
            MergeStep::Master(merged) => merged.by.at = now,
            MergeStep::Lost(by, ..) | MergeStep::Done { by, .. } => by.at = now,
            MergeStep::Suspend(_) | MergeStep::Resume => {}
        },
        _ => {}
    }
    command
}
