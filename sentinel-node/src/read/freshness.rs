//! Until when what this node shows may be taken for what the group has committed.
//!
//! ```text
//! asked ──> the raft_leader, by a majority: entry i is the last ──> i is shown here ──> fresh until asked + lease
//! ```
//!
//! * The deadline is compared at each read, by clocks that go on while this process is stopped or its machine suspended: who
//!   wakes is not fresh, whatever it was before.
//! * It counts from the question, never from what arrives: heartbeats that lay in a socket while this process was stopped say
//!   nothing, and a heartbeat says nothing of a log that is behind.
//!
//! Replaced: a flag set by heartbeats. Cost: one request to the raft_leader about ten times a second; it answers by the
//! heartbeats that it sends anyway.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use raft_store::RaftHandle;

use crate::clock::Moment;
use crate::read::view::NodeView;

/// Between two questions at least. The answer comes with a heartbeat, and the next one is asked then: nobody is woken for it.
const PAUSE: Duration = Duration::from_millis(40);
/// Between two looks whether an entry is shown.
const LOOK: Duration = Duration::from_millis(2);

/// See the module's description.
#[derive(Debug, Default)]
pub struct Freshness(ArcSwapOption<Moment>);

impl Freshness {
    /// Whether the applied state may be read to clients as that of the group.
    #[must_use]
    pub fn is_fresh(&self) -> bool {
        self.0.load().as_ref().is_some_and(|until| until.is_to_come())
    }

    /// A question of that time was answered: for so long nobody else is elected.
    pub fn extend(&self, asked: Moment, lease: Duration) {
        self.0.store(Some(Arc::new(asked.plus(lease))));
    }

    /// It is not, until it is extended.
    pub fn end(&self) {
        self.0.store(None);
    }
}

/// Keeps the freshness of `view`, for ever.
pub async fn keep(raft: RaftHandle, view: Arc<NodeView>) {
    let lease = raft.lease();
    loop {
        let (asked, pause) = (Moment::now(), tokio::time::sleep(PAUSE));
        if let Ok(index) = raft.confirm_reads(lease).await {
            if tokio::time::timeout(lease, shown(&raft, &view, index))
                .await
                .is_ok()
            {
                view.freshness.extend(asked, lease);
            }
        }
        pause.await;
    }
}

/// Waits until the entry is shown to clients: the state of this node's group, and so far.
async fn shown(raft: &RaftHandle, view: &NodeView, index: u64) {
    loop {
        let is_shown = {
            let state = view.state.load();
            state.last_applied >= index && state.membership.gid == raft.identity().gid
        };
        if is_shown {
            return;
        }
        tokio::time::sleep(LOOK).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_counts_from_the_question_and_ends_by_itself() {
        let (freshness, asked) = (Freshness::default(), Moment::now());
        assert!(!freshness.is_fresh());
        freshness.extend(asked, Duration::from_secs(600));
        assert!(freshness.is_fresh());
        freshness.end();
        assert!(!freshness.is_fresh());
        freshness.extend(asked, Duration::ZERO);
        assert!(!freshness.is_fresh(), "what came of it later does not count");
    }
}
