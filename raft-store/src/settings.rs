//! Defines Raft's timings and limits, and derives openraft's configuration from them.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use crate::error::OpenError;

/// The maximum number of entries in one AppendEntries request.
const MAX_PAYLOAD_ENTRIES: u64 = 256;
/// The lease that every voter promises, whatever its release and its settings.
const READ_LEASE: Duration = Duration::from_millis(400);
/// The capacity of openraft's request queue. Callers wait while it is full.
const API_QUEUE: u64 = 1024;

/// Timings and limits of the Raft engine.
///
/// A failed Raft leader is replaced after a random election timeout: by default, 800 to 1,000 ms after its last heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftSettings {
    /// For this many milliseconds after hearing its Raft leader, a node votes for no other. The leader accepts proposals only within this
    /// time of sending an acknowledged heartbeat, and sends one heartbeat at a time, so it must cover two round trips.
    pub lease_ms: u64,
    /// Interval of heartbeats in milliseconds.
    pub heartbeat_ms: u64,
    /// A snapshot is taken when this many entries were applied since the last one.
    pub snapshot_every: u64,
    /// Entries kept after a snapshot, so that a follower that was briefly unreachable needs no snapshot.
    pub keep_entries: u64,
}

impl Default for RaftSettings {
    fn default() -> Self {
        Self {
            lease_ms: 800,
            heartbeat_ms: 100,
            snapshot_every: 1024,
            keep_entries: 512,
        }
    }
}

impl RaftSettings {
    pub(crate) fn lease(&self) -> Duration {
        Duration::from_millis(self.lease_ms)
    }

    /// The part of the lease on which reads may rely.
    pub(crate) fn read_lease(&self) -> Duration {
        READ_LEASE.min(self.lease() / 2)
    }

    /// How long a Raft leader without acknowledgements keeps sending, and then stays silent. Its followers need time to elect another.
    pub(crate) fn sending_turn(&self) -> Duration {
        crate::deadlines::QUORUM_ACK_TIMEOUT.max(self.lease() * 3)
    }

    /// A node considers the majority lost after this long without contact. This outlasts an ordinary election.
    pub(crate) fn contact_timeout(&self) -> Duration {
        self.lease() * 2
    }

    /// The largest random addition to an election timeout.
    pub(crate) fn max_jitter_ms(&self) -> u64 {
        self.lease_ms / 4
    }

    pub(crate) fn config(&self) -> Result<Arc<Config>, OpenError> {
        let config = Config {
            cluster_name: "sentinel".to_owned(),
            election_timeout_min: self.lease_ms.saturating_sub(1),
            election_timeout_max: self.lease_ms,
            heartbeat_interval: self.heartbeat_ms,
            install_snapshot_timeout: 10_000,
            max_payload_entries: MAX_PAYLOAD_ENTRIES,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            max_in_snapshot_log_to_keep: self.keep_entries,
            replication_lag_threshold: self.snapshot_every.saturating_add(self.keep_entries),
            purge_batch_size: 64,
            api_channel_size: Some(API_QUEUE),
            enable_pre_vote: Some(true),
            // A restarted Raft leader has lost its lease, so it must win a new election.
            enable_leader_restore: Some(false),
            // See `crate::election`.
            enable_elect: false,
            backoff: Some("10ms 20ms 40ms 80ms ...100ms".to_owned()),
            ..Config::default()
        };
        config
            .validate()
            .map(Arc::new)
            .map_err(|e| OpenError::Settings(e.to_string()))
    }
}
