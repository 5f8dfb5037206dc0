//! Confirms that this node has a Raft majority before it sends a command to a Redis server.
//!
//! A confirmation, or the commit of one of this node's proposals, acts as a short lease that all commands share. A planned
//! failover sends four commands in a row while clients wait, and a mass failure needs thousands, so one round each is too slow.
//!
//! The lease lasts 10 ms from the *request*, on clocks that keep running while the process is stopped or its machine is
//! suspended. A sentinel that takes over a failover waits twice as long ([`sentinel_core::operation::LEASE_MS`]) before it closes
//! its predecessor's connections, so that the predecessor's lease has expired by then.

use std::sync::Arc;
use std::time::Duration;

use raft_store::{Authority, RaftHandle};
use sentinel_core::commit::State;
use sentinel_core::operation::LEASE_MS;
use tokio::sync::watch;

use crate::clock::Moment;
use crate::deadlines::MAJORITY_CHECK;

/// The length of the lease, measured from the request.
const LEASE: Duration = Duration::from_millis(LEASE_MS / 2);

/// A handle to this node's lease, which all clones share.
#[derive(Clone)]
pub struct MajorityCheck {
    raft: RaftHandle,
    until: Arc<watch::Sender<Option<Moment>>>,
}

impl MajorityCheck {
    /// Creates the handle, without a lease.
    #[must_use]
    pub fn new(raft: RaftHandle) -> Self {
        let until = Arc::default();
        Self { raft, until }
    }

    /// The applied state.
    #[must_use]
    pub fn state(&self) -> Arc<State> {
        self.raft.state()
    }

    /// Extends the lease: a majority has confirmed or committed a request made at `requested_at`, and this node has applied it.
    pub fn extend_lease(&self, requested_at: Moment) {
        extend_lease(&self.until, requested_at);
    }

    /// Renews the lease ahead of upcoming commands. A failure is ignored, because the first command checks again.
    pub async fn renew(&self) {
        let requested_at = Moment::now();
        let answer = tokio::time::timeout(LEASE, self.raft.confirm_authority(MAJORITY_CHECK));
        if let Ok(Authority::Granted { .. }) = answer.await {
            self.extend_lease(requested_at);
        }
    }

    /// Returns once a majority is confirmed, and everything that was committed at the time of that request is applied.
    ///
    /// # Errors
    /// The reason why no majority was confirmed.
    pub async fn confirm(&self) -> Result<(), String> {
        let mut until = self.until.subscribe();
        tokio::select! {
            biased;
            Ok(_) = until.wait_for(is_valid) => Ok(()),
            answer = self.confirm_afresh() => answer,
        }
    }

    /// Like [`Self::confirm`], but relies on no earlier answer, and so on no clock.
    ///
    /// # Errors
    /// The reason why no majority was confirmed.
    pub async fn confirm_afresh(&self) -> Result<(), String> {
        let requested_at = Moment::now();
        match self.raft.confirm_authority(MAJORITY_CHECK).await {
            Authority::Denied(why) => Err(why),
            Authority::Granted { .. } => {
                self.extend_lease(requested_at);
                Ok(())
            }
        }
    }
}

fn extend_lease(until: &watch::Sender<Option<Moment>>, requested_at: Moment) {
    let new = Some(requested_at.plus(LEASE));
    if is_valid(&new) {
        until.send_replace(new);
    }
}

fn is_valid(until: &Option<Moment>) -> bool {
    until.is_some_and(|until| until.is_future())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_lease_is_measured_from_the_request_and_expires() {
        let until = watch::Sender::default();
        let is_supported = || is_valid(&until.borrow());
        assert!(!is_supported());
        let requested_at = Moment::now();
        extend_lease(&until, requested_at);
        let over = async {
            while is_supported() {
                tokio::task::yield_now().await;
            }
        };
        let over = tokio::time::timeout(Duration::from_secs(10), over).await;
        assert!(over.is_ok(), "it counts for ever");
        extend_lease(&until, requested_at);
        assert!(!is_supported(), "it counts from the answer");
    }
}
