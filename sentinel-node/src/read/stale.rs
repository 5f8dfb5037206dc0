//! Whether this node may name a master that no majority vouches for: `sentinel stale-reads`.
//!
//! A node without a majority may be the one that missed a failover. It goes on naming a master only while it
//! can verify it itself; otherwise it answers as for an unknown name, so that clients ask the next sentinel.
//! Never an error: redis-py stops at one.

use sentinel_core::time::MonoTime;

use crate::file::StaleReads;
use crate::read::view::{InstanceView, ReportedRole};

/// Probes are at most a second apart.
const LONGEST_MS: u64 = 2_000;
/// A machine has other work, too.
const SHORTEST_MS: u64 = 100;

/// Judges one group; `master` is this node's own view of the committed master.
///
/// The probe that verifies it was sent a moment ago, less than a failover takes: an answer that lay in the socket while this
/// process was stopped is none.
pub(super) fn may_name(
    setting: StaleReads,
    master: Option<&InstanceView>,
    down_after_ms: u64,
    now: MonoTime,
) -> bool {
    let recent_ms = (down_after_ms / 2).clamp(SHORTEST_MS, LONGEST_MS);
    match setting {
        StaleReads::Yes => true,
        StaleReads::No => false,
        StaleReads::Auto => master.is_some_and(|view| {
            let answered = view.answered_probe();
            let verified = answered.is_some_and(|at| now.ms_since(at) <= recent_ms);
            verified && view.connected && view.sdown_since.is_none() && view.role == ReportedRole::Master
        }),
    }
}
