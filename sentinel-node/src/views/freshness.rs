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
//! On a slow link a confirmation takes longer than the lease. It then counts until the next one is due, and whatever needs certainty
//! waits for a new one.
//!
//! Cost: one request to the raft_leader about ten times a second; it answers by the
//! heartbeats that it sends anyway.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use raft_store::RaftHandle;
use sentinel_core::observe::infrastructure::RoundTrip;
use tokio::sync::Notify;

use crate::clock::{Moment, SharedClock};
use crate::deadlines::{CATCH_UP, CONTACT, NO_MAJORITY, STEP};
use crate::views::view::NodeView;

/// Between two questions at least. The answer comes with a heartbeat, and the next one is asked then: nobody is woken for it.
const PAUSE: Duration = Duration::from_millis(40);
/// Between two looks whether an entry is shown.
const LOOK: Duration = Duration::from_millis(2);

/// The process notes this often that it runs ...
const PULSE: Duration = Duration::from_millis(200);
/// ... so a longer gap is a suspension.
const SUSPENSION: Duration = Duration::from_millis(700);

/// See the module's description.
#[derive(Debug, Default)]
pub struct Freshness {
    confirmed: ArcSwapOption<Confirmed>,
    renewed: Notify,
    awake: ArcSwapOption<Awake>,
}

/// An unbroken time in which this process has run.
#[derive(Debug)]
struct Awake {
    since: Moment,
    seen: Moment,
}

#[derive(Debug)]
struct Confirmed {
    asked: Moment,
    lease: Duration,
    /// The lease, or the time until the next confirmation is due.
    lasts: Duration,
}

impl Freshness {
    fn holds(&self, until: impl Fn(&Confirmed) -> Moment) -> bool {
        self.confirmed
            .load()
            .as_ref()
            .is_some_and(|confirmed| until(confirmed).is_to_come())
    }

    /// Whether the applied state may be read to clients as that of the cluster.
    #[must_use]
    pub fn is_fresh(&self) -> bool {
        self.holds(|confirmed| confirmed.asked.plus(confirmed.lasts))
    }

    /// Whether a majority has confirmed this node recently. This is what health reports.
    #[must_use]
    pub fn has_majority(&self) -> bool {
        self.holds(|confirmed| confirmed.asked.plus(confirmed.lasts + CONTACT))
    }

    /// Whether the applied state is certainly current. Beyond the lease, it waits for a confirmation that begins after this call.
    pub async fn is_certain(&self) -> bool {
        // The confirmation that is under way may have begun earlier.
        for _ in 0..2 {
            let renewed = self.renewed.notified();
            if self.holds(|confirmed| confirmed.asked.plus(confirmed.lease)) {
                return true;
            }
            if !self.has_majority() || tokio::time::timeout(NO_MAJORITY, renewed).await.is_err() {
                return false;
            }
        }
        self.is_fresh()
    }

    /// A question of that time was answered: for so long nobody else is elected.
    pub fn extend(&self, asked: Moment, lease: Duration) {
        self.renew(asked, lease, Duration::ZERO);
    }

    /// `usual` is how long a confirmation takes. The next one is asked for when this one arrives, and may take twice as long.
    fn renew(&self, asked: Moment, lease: Duration, usual: Duration) {
        let lasts = lease.max(usual.min(STEP) * 3);
        self.confirmed
            .store(Some(Arc::new(Confirmed { asked, lease, lasts })));
        self.renewed.notify_waiters();
    }

    /// Notes that this process runs.
    pub fn pulse(&self) {
        let (now, awake) = (Moment::now(), self.awake.load());
        let unbroken = awake
            .as_ref()
            .filter(|awake| awake.seen.plus(SUSPENSION).is_to_come());
        let since = unbroken.map_or(now, |awake| awake.since);
        self.awake.store(Some(Arc::new(Awake { since, seen: now })));
    }

    /// Whether this process has just started or resumed, and no majority has confirmed it since.
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        let is_early = |awake: &Arc<Awake>| {
            awake.since.plus(CATCH_UP).is_to_come() || !awake.seen.plus(SUSPENSION).is_to_come()
        };
        !self.is_fresh() && self.awake.load().as_ref().is_some_and(is_early)
    }

    /// It is not, until it is extended.
    pub fn end(&self) {
        self.confirmed.store(None);
    }
}

/// Keeps the freshness of `view`, for ever.
pub async fn keep(raft: RaftHandle, view: Arc<NodeView>, clock: SharedClock) {
    let pulse = async {
        let mut ticks = crate::clock::ticks(PULSE);
        loop {
            view.freshness.pulse();
            ticks.tick().await;
        }
    };
    tokio::join!(pulse, confirm(&raft, &view, &clock));
}

async fn confirm(raft: &RaftHandle, view: &NodeView, clock: &SharedClock) {
    let (lease, mut usual_ms) = (raft.lease(), RoundTrip::default());
    // A first measurement counts alone, and might include an election.
    usual_ms.measured(0);
    loop {
        let began = clock.mono();
        let (asked, pause) = (Moment::now(), tokio::time::sleep(PAUSE));
        if let Ok(index) = raft.confirm_reads(lease).await {
            if tokio::time::timeout(lease, shown(raft, view, index))
                .await
                .is_ok()
            {
                usual_ms.measured(clock.mono().ms_since(began));
                view.freshness
                    .renew(asked, lease, Duration::from_millis(usual_ms.get()));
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
            state.last_applied >= index && state.membership.cluster_id == raft.identity().cluster_id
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
