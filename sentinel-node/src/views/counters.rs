//! Records the metrics that count events. `admin/metrics` derives all others from the snapshots.

use std::time::Duration;

use metrics::{counter, describe_counter, describe_histogram};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use sentinel_core::commit::{Change, PlanOutcome};
use sentinel_core::decide::groups::Delay;
use sentinel_core::operators::Obstacle;
use sentinel_proto::MasterName;

/// Histogram buckets in seconds, from a fast disk's latency to the deadline of a proposal.
const BUCKETS: [f64; 11] = [
    0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.5,
];
/// How often samples are folded into buckets. Otherwise they would accumulate on a node that is never scraped.
const UPKEEP_EVERY: Duration = Duration::from_secs(30);

/// The queues whose overflows are counted.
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

    pub(crate) fn count_overflow(self) {
        self.counter().increment(1);
    }
}

/// Installs the global recorder on the current runtime. Returns `None` if another node in this process already has.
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
    // Start at 0, because Prometheus sees no increase in a series that first appears as 1.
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
    for reason in Obstacle::DELAY_NAMES {
        counter!("sentinel_holds_total", "master" => master.to_string(), "reason" => reason).increment(0);
    }
}

/// Counts a delayed failover.
pub(crate) fn count_delay(master: &MasterName, delay: &Delay) {
    let reason = Obstacle::Delayed(delay.clone()).name();
    counter!("sentinel_holds_total", "master" => master.to_string(), "reason" => reason).increment(1);
}

/// Counts the failovers that an entry ends. Not for replayed entries.
pub(crate) fn count_failovers(changes: &[Change]) {
    for change in changes {
        if let Change::PlanClosed { master, outcome, .. } = change {
            counter!("sentinel_failovers_total", "master" => master.to_string(), "outcome" => outcome.name())
                .increment(1);
        }
    }
}
