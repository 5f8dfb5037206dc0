//! Transfers Raft leadership to another sentinel while this one's disk is stalled.

use std::sync::Arc;

use raft_store::RaftHandle;

use super::resign::resign;
use crate::deadlines::STEP;
use crate::views::view::NodeView;

/// Runs until the Raft store shuts down.
pub async fn resign_on_stall(raft: RaftHandle, view: Arc<NodeView>) {
    let mut status = raft.watch();
    while status.wait_for(|status| status.is_disk_stalled).await.is_ok() {
        loop {
            resign(&raft, &view).await;
            let recovered = status.wait_for(|status| !status.is_disk_stalled);
            if tokio::time::timeout(STEP, recovered).await.is_ok() {
                break;
            }
        }
        tracing::warn!("The data directory accepts writes again.");
    }
}
