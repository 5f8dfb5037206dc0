//! Summarises the measured round trips and disk latencies of the sentinels. The summary lengthens a failover's waits, and explains
//! why a cluster cannot commit.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use sentinel_proto::peer::DiskReport;
use sentinel_proto::types::{HostPort, NodeId};

use crate::commit::State;
use crate::deadlines::{LONGEST_SILENCE_MS, ROUND_TRIPS_TO_ASK};

/// Raft's lease must cover two round trips. Beyond this, commits are delayed, and at twice this they stop.
const SLOW_LINK_MS: u64 = 400;
/// Beyond this, an election needs several attempts.
const SLOW_DISK_MS: u64 = 800;

/// The measurements of one sentinel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Measured {
    /// The time of a ping in microseconds; `None` for this sentinel.
    pub round_trip_us: Option<u64>,
    /// The state of its disk; `None` if it runs a release that does not report it.
    pub disk: Option<DiskReport>,
}

impl Measured {
    /// Whether a write to its disk is long overdue.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.disk.is_some_and(|disk| disk.is_stalled)
    }
}

/// The measurements of this sentinel and the connected members.
pub type Measurements = BTreeMap<NodeId, Measured>;

/// A network or disk that is outside the supported limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trouble {
    /// The sentinels whose disks have stalled.
    StalledDisks(Vec<HostPort>),
    /// The longest round trip in milliseconds, rounded down to a hundred.
    SlowLink(u64),
    /// The longest `fsync` in milliseconds, rounded down to a hundred.
    SlowDisk(u64),
}

impl Trouble {
    /// What the operator can do.
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::StalledDisks(_) => "check the disk that holds its 'dir', or replace the sentinel",
            Self::SlowLink(_) => {
                "give the sentinels more CPU if they wait for it, or place a majority within 300 ms of each other. If neither is possible, raise \
                 'sentinel election-timeout'; 'sentinelctl members' shows the round trips"
            }
            Self::SlowDisk(_) => {
                "move 'dir' to a disk that syncs within 500 ms; 'sentinelctl members' shows each sentinel's time"
            }
        }
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StalledDisks(at) => {
                let at: Vec<String> = at.iter().map(ToString::to_string).collect();
                write!(
                    f,
                    "the disk of sentinel {} is full, read-only or has stalled",
                    at.join(" and of ")
                )
            }
            Self::SlowLink(ms) => write!(
                f,
                "a round trip between the sentinels takes {ms} ms, including any wait for the CPU"
            ),
            Self::SlowDisk(ms) => write!(f, "an fsync on a sentinel takes {ms} ms"),
        }
    }
}

/// What this sentinel has measured of the cluster's network and disks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Infrastructure {
    /// The longest round trip to a connected sentinel.
    pub round_trip_ms: u64,
    /// The longest `fsync` of a sentinel whose disk works.
    pub fsync_ms: u64,
    /// The sentinels whose disks have stalled, possibly including this one.
    pub stalled: BTreeSet<NodeId>,
}

impl Infrastructure {
    /// The summary, which changes far less often than the measurements.
    #[must_use]
    pub fn of(measurements: &Measurements) -> Self {
        let longest = |part: fn(&Measured) -> Option<u64>| {
            coarse_ms(measurements.values().filter_map(part).max().unwrap_or(0) / 1_000)
        };
        let stalled = measurements.iter().filter(|(_, measured)| measured.is_stalled());
        Self {
            round_trip_ms: longest(|measured| measured.round_trip_us),
            fsync_ms: longest(|measured| Some(measured.disk.filter(|disk| !disk.is_stalled)?.fsync_us)),
            stalled: stalled.map(|(node, _)| *node).collect(),
        }
    }

    /// The likeliest reason why connected sentinels do not commit.
    #[must_use]
    pub fn trouble(&self, state: &State) -> Option<Trouble> {
        let stalled = self.stalled.iter().filter_map(|node| state.members.get(node));
        let stalled: Vec<HostPort> = stalled.map(|member| member.address.clone()).collect();
        match self {
            _ if !stalled.is_empty() => Some(Trouble::StalledDisks(stalled)),
            Self { round_trip_ms, .. } if *round_trip_ms >= SLOW_LINK_MS => {
                Some(Trouble::SlowLink(round_trip_ms / 100 * 100))
            }
            Self { fsync_ms, .. } => {
                (*fsync_ms >= SLOW_DISK_MS).then_some(Trouble::SlowDisk(fsync_ms / 100 * 100))
            }
        }
    }

    /// What slow links and disks add to one step of a failover: a command on a new connection, its confirmation by a majority,
    /// and a commit. A follower needs up to three round trips for a confirmation and two for a commit, and may wait for two syncs.
    #[must_use]
    pub fn slack_ms(&self, server_round_trip_ms: u64) -> u64 {
        let parts = [
            (ROUND_TRIPS_TO_ASK, server_round_trip_ms),
            (5, self.round_trip_ms),
            (2, self.fsync_ms),
        ];
        parts
            .into_iter()
            .map(|(count, ms)| count * ms.min(LONGEST_SILENCE_MS))
            .sum()
    }
}

/// The round trip of one link: the shorter of its last two measurements, so that a single stall does not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RoundTrip {
    last: Option<u64>,
    estimate: u64,
}

impl RoundTrip {
    /// Takes a measurement, in any unit.
    pub fn measured(&mut self, time: u64) {
        self.estimate = self.last.replace(time).map_or(time, |last| last.min(time));
    }

    /// The estimate, which is 0 until the first measurement.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.estimate
    }
}

/// Rounds a measured time down to the precision that matters for a wait. Anything on a local network is 0.
#[must_use]
pub fn coarse_ms(ms: u64) -> u64 {
    ms / 10 * 10
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stall_is_not_a_slow_link() {
        let mut link = RoundTrip::default();
        let estimates = [70, 3_000, 71, 300, 300].map(|ms| {
            link.measured(ms);
            link.get()
        });
        assert_eq!(estimates, [70, 70, 71, 71, 300]);
    }
}
