//! A planned end costs the group nothing: the raft_leader hands its role over before it goes, instead of letting the
//! others find out.

use std::time::Duration;

use raft_store::RaftHandle;

/// What an ending process spends on it altogether.
const DEADLINE: Duration = Duration::from_secs(3);

/// Hands the role of raft_leader to another voter, if this node has it.
pub async fn resign(raft: &RaftHandle) {
    if tokio::time::timeout(DEADLINE, try_each(raft)).await.is_err() {
        tracing::info!(
            "Raft leadership was not transferred in time; the other sentinels will hold an election"
        );
    }
}

async fn try_each(raft: &RaftHandle) {
    let status = raft.status();
    if status.raft_leader != Some(status.node) || !status.has_majority {
        return;
    }
    let mut others = status.voters.clone();
    others.remove(&status.node);
    for to in others.difference(&status.unreachable) {
        match raft.transfer_leadership(*to).await {
            Ok(()) => {
                tracing::info!("Transferred Raft leadership to {to}");
                return;
            }
            Err(reason) => tracing::debug!("Cannot transfer Raft leadership to {to}: {reason}"),
        }
    }
}
