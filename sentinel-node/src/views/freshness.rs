//! Maintains the read lease, during which this node's published state counts as the cluster's committed state.
//!
//! ```text
//! request ──> the Raft leader confirms index i with a majority ──> i is published here ──> fresh until request + lease
//! ```
//!
//! * Every read checks the deadline, on clocks that keep running while the process is stopped or its machine is suspended. A
//!   node that resumes therefore does not serve its old state as fresh.
//! * The lease starts at the request, never at the arrival of a message. A heartbeat may have waited in a socket while the
//!   process was stopped, and does not show whether this node's log is behind.
//!
//! On a slow link a confirmation takes longer than the lease. It then counts until the next one is due, and callers that need
//! certainty wait for a new one.
//!
//! This costs about ten requests a second to the Raft leader, which confirms them with its regular heartbeats.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use raft_store::RaftHandle;
use sentinel_core::observe::infrastructure::RoundTrip;
use tokio::sync::Notify;

use crate::clock::{Moment, SharedClock};
use crate::deadlines::{CATCH_UP, CONTACT, NO_MAJORITY, STEP};
use crate::views::view::NodeView;

/// The minimum interval between requests. Each reply follows a heartbeat and triggers the next request, which saves a wake-up.
const MIN_REQUEST_INTERVAL: Duration = Duration::from_millis(40);
/// The polling interval while waiting for an entry to be published.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How often the process records that it is running.
const AWAKE_INTERVAL: Duration = Duration::from_millis(200);
/// A longer gap between those records counts as a suspension.
const SUSPENSION: Duration = Duration::from_millis(700);

/// The state of the read lease.
#[derive(Debug, Default)]
pub struct Freshness {
    confirmed: ArcSwapOption<Confirmed>,
    renewed: Notify,
    awake: ArcSwapOption<Awake>,
}

/// A period in which the process has run without a suspension.
#[derive(Debug)]
struct Awake {
    since: Moment,
    last_tick: Moment,
}

#[derive(Debug)]
struct Confirmed {
    requested_at: Moment,
    lease: Duration,
    /// The lease, or the time until the next confirmation is due.
    valid_for: Duration,
}

impl Freshness {
    fn is_before(&self, until: impl Fn(&Confirmed) -> Moment) -> bool {
        self.confirmed
            .load()
            .as_ref()
            .is_some_and(|confirmed| until(confirmed).is_future())
    }

    /// Whether the applied state may be served to clients as current.
    #[must_use]
    pub fn is_fresh(&self) -> bool {
        self.is_before(|confirmed| confirmed.requested_at.plus(confirmed.valid_for))
    }

    /// Whether a majority has confirmed this node recently. This is what health reports.
    #[must_use]
    pub fn has_majority(&self) -> bool {
        self.is_before(|confirmed| confirmed.requested_at.plus(confirmed.valid_for + CONTACT))
    }

    /// Whether the applied state is certainly current. Beyond the lease, it waits for a confirmation that begins after this call.
    pub async fn is_certain(&self) -> bool {
        // Wait for two confirmations, because the one that is under way may have begun before this call.
        for _ in 0..2 {
            let renewed = self.renewed.notified();
            if self.is_before(|confirmed| confirmed.requested_at.plus(confirmed.lease)) {
                return true;
            }
            if !self.has_majority() || tokio::time::timeout(NO_MAJORITY, renewed).await.is_err() {
                return false;
            }
        }
        self.is_fresh()
    }

    /// Records the confirmation of a request. No other Raft leader is elected within `lease` of `requested_at`.
    pub fn extend(&self, requested_at: Moment, lease: Duration) {
        self.renew(requested_at, lease, Duration::ZERO);
    }

    /// `usual` is how long a confirmation takes. Validity lasts three times that: once for this confirmation, and twice for the
    /// next, which is requested when this one arrives and may be slower.
    fn renew(&self, requested_at: Moment, lease: Duration, usual: Duration) {
        let valid_for = lease.max(usual.min(STEP) * 3);
        self.confirmed.store(Some(Arc::new(Confirmed {
            requested_at,
            lease,
            valid_for,
        })));
        self.renewed.notify_waiters();
    }

    /// Records that the process is running.
    pub fn mark_awake(&self) {
        let (now, awake) = (Moment::now(), self.awake.load());
        let unbroken = awake
            .as_ref()
            .filter(|awake| awake.last_tick.plus(SUSPENSION).is_future());
        let since = unbroken.map_or(now, |awake| awake.since);
        self.awake.store(Some(Arc::new(Awake {
            since,
            last_tick: now,
        })));
    }

    /// Whether this process has just started or resumed, and no majority has confirmed it since.
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        let is_early = |awake: &Arc<Awake>| {
            awake.since.plus(CATCH_UP).is_future() || !awake.last_tick.plus(SUSPENSION).is_future()
        };
        !self.is_fresh() && self.awake.load().as_ref().is_some_and(is_early)
    }

    /// Ends the lease.
    pub fn end(&self) {
        self.confirmed.store(None);
    }
}

/// Renews the read lease of `view` until the task is aborted.
pub async fn keep_fresh(raft: RaftHandle, view: Arc<NodeView>, clock: SharedClock) {
    let pulse = async {
        let mut ticks = crate::clock::ticks(AWAKE_INTERVAL);
        loop {
            view.freshness.mark_awake();
            ticks.tick().await;
        }
    };
    tokio::join!(pulse, confirm(&raft, &view, &clock));
}

async fn confirm(raft: &RaftHandle, view: &NodeView, clock: &SharedClock) {
    let (lease, mut usual_ms) = (raft.lease(), RoundTrip::default());
    // Start from zero: otherwise the first sample, which may include an election, would set the estimate alone.
    usual_ms.measured(0);
    loop {
        let began = clock.mono();
        let (requested_at, pause) = (Moment::now(), tokio::time::sleep(MIN_REQUEST_INTERVAL));
        if let Ok(index) = raft.confirm_reads(lease).await {
            if tokio::time::timeout(lease, wait_published(raft, view, index))
                .await
                .is_ok()
            {
                usual_ms.measured(clock.mono().ms_since(began));
                view.freshness
                    .renew(requested_at, lease, Duration::from_millis(usual_ms.get()));
            }
        }
        pause.await;
    }
}

/// Waits until the view holds the current cluster's state, up to at least `index`.
async fn wait_published(raft: &RaftHandle, view: &NodeView, index: u64) {
    loop {
        let is_published = {
            let state = view.state.load();
            state.last_applied >= index && state.membership.cluster_id == raft.identity().cluster_id
        };
        if is_published {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_read_lease_is_measured_from_the_request_and_expires() {
        let (freshness, requested_at) = (Freshness::default(), Moment::now());
        assert!(!freshness.is_fresh());
        freshness.extend(requested_at, Duration::from_secs(600));
        assert!(freshness.is_fresh());
        freshness.end();
        assert!(!freshness.is_fresh());
        freshness.extend(requested_at, Duration::ZERO);
        assert!(!freshness.is_fresh(), "what came of it later does not count");
    }
}
