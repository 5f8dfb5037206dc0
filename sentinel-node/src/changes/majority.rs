//! Whether a Raft majority stands behind this node: asked once for all orders of a moment.
//!
//! ```text
//! an order ──> answered a moment ago? ── yes ──────────────────────> may be given
//!                    └─ no: ask a majority, or hear that one has committed what this node proposed meanwhile ──^
//! ```
//!
//! An answer counts for 10 ms from the *question*, by clocks that go on while the process is stopped or its machine
//! suspended. Whoever takes over a failover waits for twice that before it closes the connections of its predecessor
//! ([`sentinel_core::operation::LEASE_MS`]): nothing that was permitted before comes behind that.
//!
//! Replaced: a question for each order. A planned failover gives four in a row while clients wait, and many masters that die at once
//! want thousands.

use std::sync::Arc;
use std::time::Duration;

use raft_store::{Authority, RaftHandle};
use sentinel_core::commit::State;
use sentinel_core::operation::LEASE_MS;
use tokio::sync::watch;

use crate::clock::Moment;
use crate::deadlines::MAJORITY_CHECK;

/// For so long after the question an answer counts.
const COUNTS_FOR: Duration = Duration::from_millis(LEASE_MS / 2);

/// See the module's description. Cheap to clone; all clones are one.
#[derive(Clone)]
pub struct MajorityCheck {
    raft: RaftHandle,
    until: Arc<watch::Sender<Option<Moment>>>,
}

impl MajorityCheck {
    /// Of this node, which nobody has confirmed yet.
    #[must_use]
    pub fn new(raft: RaftHandle) -> Self {
        let until = Arc::default();
        Self { raft, until }
    }

    /// What this node has applied.
    #[must_use]
    pub fn state(&self) -> Arc<State> {
        self.raft.state()
    }

    /// A majority has answered, or committed, what this node asked or proposed at that time; and that is applied here.
    pub fn heard(&self, asked: Moment) {
        heard(&self.until, asked);
    }

    /// Asks now, for orders that are to come. Who gets no answer in time finds that out with the first of them.
    pub async fn renew(&self) {
        let asked = Moment::now();
        let answer = tokio::time::timeout(COUNTS_FOR, self.raft.confirm_authority(MAJORITY_CHECK));
        if let Ok(Authority::Granted { .. }) = answer.await {
            self.heard(asked);
        }
    }

    /// Returns when a majority stands behind this node, with all applied that was committed when it was asked.
    ///
    /// # Errors
    /// Text that says what is missing.
    pub async fn confirm(&self) -> Result<(), String> {
        let mut until = self.until.subscribe();
        tokio::select! {
            biased;
            Ok(_) = until.wait_for(counts) => Ok(()),
            answer = self.confirm_afresh() => answer,
        }
    }

    /// Like [`Self::confirm`], but relies on no earlier answer, and so on no clock.
    ///
    /// # Errors
    /// Text that says what is missing.
    pub async fn confirm_afresh(&self) -> Result<(), String> {
        let asked = Moment::now();
        match self.raft.confirm_authority(MAJORITY_CHECK).await {
            Authority::Denied(why) => Err(why),
            Authority::Granted { .. } => {
                self.heard(asked);
                Ok(())
            }
        }
    }
}

fn heard(until: &watch::Sender<Option<Moment>>, asked: Moment) {
    let new = Some(asked.plus(COUNTS_FOR));
    if counts(&new) {
        until.send_replace(new);
    }
}

fn counts(until: &Option<Moment>) -> bool {
    until.is_some_and(|until| until.is_to_come())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_answer_counts_for_a_moment_from_the_question() {
        let until = watch::Sender::default();
        let is_supported = || counts(&until.borrow());
        assert!(!is_supported());
        let asked = Moment::now();
        heard(&until, asked);
        let over = async {
            while is_supported() {
                tokio::task::yield_now().await;
            }
        };
        let over = tokio::time::timeout(Duration::from_secs(10), over).await;
        assert!(over.is_ok(), "it counts for ever");
        heard(&until, asked);
        assert!(!is_supported(), "it counts from the answer");
    }
}
