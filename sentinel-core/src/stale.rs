//! Whether this node may name a master that no majority vouches for: `sentinel stale-reads`.
//!
//! A node without a majority may be the one that missed a failover. It goes on naming a master only while it
//! can verify it itself; otherwise it answers as for an unknown name, so that clients ask the next sentinel.
//! Never an error: redis-py stops at one.

use crate::instance::ReportedRole;
use crate::time::MonoTime;

/// Probes are at most a second apart.
const LONGEST_MS: u64 = 2_000;
/// A machine has other work, too.
const SHORTEST_MS: u64 = 100;

/// `sentinel stale-reads`: what a node without a majority answers to address queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StaleReads {
    /// Only what this node can itself verify.
    #[default]
    Auto,
    /// The last committed address, whatever its age.
    Yes,
    /// Nothing, as for an unknown name.
    No,
}

/// What this node itself sees of the master that its log has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sighting {
    /// When the last probe that was answered acceptably was sent.
    pub answered_probe: Option<MonoTime>,
    /// It is connected, and not subjectively down.
    pub is_up: bool,
    /// What it says that it is; `None` = it has not said so on this connection.
    pub role: Option<ReportedRole>,
}

impl StaleReads {
    /// Judges one group.
    ///
    /// The probe that verifies the master was sent a moment ago, less than a failover takes: an answer that lay in the socket while
    /// this process was stopped is none.
    #[must_use]
    pub fn may_name(self, master: Option<Sighting>, down_after_ms: u64, now: MonoTime) -> bool {
        let recent_ms = (down_after_ms / 2).clamp(SHORTEST_MS, LONGEST_MS);
        match self {
            Self::Yes => true,
            Self::No => false,
            Self::Auto => master.is_some_and(|seen| {
                let verified = seen
                    .answered_probe
                    .is_some_and(|at| now.ms_since(at) <= recent_ms);
                verified && seen.is_up && seen.role == Some(ReportedRole::Master)
            }),
        }
    }
}
