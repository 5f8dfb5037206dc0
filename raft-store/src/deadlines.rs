//! The durations that bound this crate's waits for the network or the disk. Election timing is in [`crate::settings`].
//!
//! No wait ends merely because a peer or a disk is slow: a lost connection fails its requests by itself.

use std::time::Duration;

/// The timeout of a commit, or of a request to a connected peer. Only a fault, such as a hung disk, takes this long.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A Raft leader that no majority has acknowledged for this long stops sending for the same duration. Otherwise the followers
/// that still hear it would never vote for another. This is also the timeout of a leadership transfer.
pub(crate) const QUORUM_ACK_TIMEOUT: Duration = Duration::from_secs(3);

/// A disk whose write takes this long is stalled: six times the slowest `fsync` that the manual promises to tolerate.
pub(crate) const DISK_STALLED: Duration = Duration::from_secs(3);

/// An idle disk is tested this often, so that a hung one is known before a failover needs it.
pub(crate) const DISK_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// Applying waits this long for the commit index to reach the page cache. If a crash loses the index, at worst an event repeats.
pub(crate) const COMMIT_INDEX_TIMEOUT: Duration = Duration::from_millis(20);

/// After a failed write, the disk is tried again this often.
pub(crate) const RESTART_INTERVAL: Duration = Duration::from_secs(1);

/// How long a stopping engine waits for the node to receive the remaining applied entries.
pub(crate) const DRAIN_DEADLINE: Duration = Duration::from_secs(5);

/// How long to wait for a committed entry to appear in openraft's metrics.
pub(crate) const METRICS_TIMEOUT: Duration = Duration::from_secs(1);
