//! Metrics that are counted when something happens; the others are read from the snapshots (`admin/metrics`).

use std::time::Duration;

use metrics::{counter, describe_counter, describe_histogram};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use sentinel_core::commit::{Change, PlanOutcome};
use sentinel_core::decide::groups::Delay;
use sentinel_core::operators::Obstacle;
use sentinel_proto::MasterName;

/// From a fast disk to the deadline of a proposal, in seconds.
const BUCKETS: [f64; 11] = [
    0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.5,
];
/// Samples are kept one by one until they are sorted into buckets: also where nobody ever asks.
const UPKEEP_EVERY: Duration = Duration::from_secs(30);

/// Who could not take a message.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Mailbox {
    Quorum,
    Supervisor,
    Peers,
    Members,
}

impl Mailbox {
    fn counter(self) -> metrics::Counter {
        let name = match self {
            Self::Quorum => "quorum",
            Self::Supervisor => "supervisor",
            Self::Peers => "peers",
            Self::Members => "members",
        };
        counter!("sentinel_mailbox_full_total", "mailbox" => name)
    }

    pub(crate) fn was_full(self) {
        self.counter().increment(1);
    }
}

/// Begins to count, on the present runtime; a second node in one process goes without.
pub(crate) fn install() -> Option<PrometheusHandle> {
    let handle = PrometheusBuilder::new()
        .set_buckets(&BUCKETS)
        .ok()?
        .install_recorder()
        .ok()?;
    describe_histogram!(
        "sentinel_raft_commit_seconds",
        "Time from a proposal on this node until it is applied here."
    );
    describe_histogram!(
        "sentinel_raft_fsync_seconds",
        "Duration of a log write, including fsync."
    );
    describe_counter!("sentinel_failovers_total", "Failovers that ended, by outcome.");
    describe_counter!("sentinel_holds_total", "Failovers that this Raft leader delayed.");
    describe_counter!(
        "sentinel_mailbox_full_total",
        "Messages dropped because an actor's mailbox was full."
    );
    describe_counter!(
        "sentinel_hellos_dropped_total",
        "Hello messages dropped by the rate limit."
    );
    describe_counter!(
        "sentinel_names_refused_total",
        "Host name lookups skipped because of the limit."
    );
    // A series that begins with 1 has no increase.
    for mailbox in [
        Mailbox::Quorum,
        Mailbox::Supervisor,
        Mailbox::Peers,
        Mailbox::Members,
    ] {
        mailbox.counter().increment(0);
    }
    for name in ["sentinel_hellos_dropped_total", "sentinel_names_refused_total"] {
        counter!(name).increment(0);
    }
    let kept = handle.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(UPKEEP_EVERY).await;
            kept.run_upkeep();
        }
    });
    Some(handle)
}

/// Makes a master's counters exist before their first event.
pub(crate) fn declare(master: &MasterName) {
    for outcome in PlanOutcome::ALL {
        counter!("sentinel_failovers_total", "master" => master.to_string(), "outcome" => outcome.name())
            .increment(0);
    }
    for reason in Obstacle::HOLD_NAMES {
        counter!("sentinel_holds_total", "master" => master.to_string(), "reason" => reason).increment(0);
    }
}

/// A master is down, and is not replaced.
pub(crate) fn held(master: &MasterName, hold: &Delay) {
    let reason = Obstacle::Held(hold.clone()).name();
    counter!("sentinel_holds_total", "master" => master.to_string(), "reason" => reason).increment(1);
}

/// An entry was applied for the first time.
pub(crate) fn applied(changes: &[Change]) {
    for change in changes {
        if let Change::PlanClosed { master, outcome, .. } = change {
            counter!("sentinel_failovers_total", "master" => master.to_string(), "outcome" => outcome.name())
                .increment(1);
        }
    }
}
