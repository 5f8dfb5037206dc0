//! Transfers Raft leadership before a planned shutdown or during a disk stall, so that the cluster need not wait for an
//! election timeout.

use raft_store::RaftHandle;

use crate::deadlines::STEP;
use crate::views::view::NodeView;

/// If this node is the Raft leader, transfers leadership to a reachable voter whose disk works.
pub async fn resign(raft: &RaftHandle, view: &NodeView) {
    if tokio::time::timeout(STEP, try_each(raft, view)).await.is_err() {
        tracing::info!(
            "Raft leadership was not transferred in time; the other sentinels will hold an election"
        );
    }
}

async fn try_each(raft: &RaftHandle, view: &NodeView) {
    let status = raft.status();
    if status.raft_leader != Some(status.node) || !status.has_majority {
        return;
    }
    let mut others = status.voters.clone();
    others.retain(|node| *node != status.node && !view.is_stalled(*node));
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
