//! Defines a replica's lag for the proxy, the health checks, `drain` and the metrics.
//!
//! Servers are probed at different times while clients write, so the difference of their last offsets includes writes that the
//! replica may have received since. Lag is therefore what the master was seen to have *before the replica was asked*, and the
//! replica lacked. That can omit the writes between two reports of the master.

use crate::time::MonoTime;

/// A server's recent replication offsets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Offsets {
    /// The last different offsets, newest first, each with the time at which it was first reported.
    changes: [(u64, MonoTime); 4],
    /// When the last report was requested, and when it arrived.
    asked_at: MonoTime,
    reported_at: MonoTime,
}

impl Offsets {
    /// An offset without a history.
    #[must_use]
    pub fn only(offset: u64) -> Self {
        Self {
            changes: [(offset, MonoTime::default()); 4],
            ..Self::default()
        }
    }

    /// The last reported offset.
    #[must_use]
    pub fn latest(&self) -> u64 {
        self.changes[0].0
    }

    /// The offsets after a report. `None` if they contain it already.
    #[must_use]
    pub fn after(&self, offset: u64, asked_at: MonoTime, reported_at: MonoTime) -> Option<Self> {
        let ([newest, second, third, _], report) = (self.changes, (offset, reported_at));
        (report != (newest.0, self.reported_at)).then(|| Self {
            changes: match offset {
                // It is the first report, or the server has lost data.
                _ if offset < newest.0 || *self == Self::default() => [report; 4],
                _ if offset == newest.0 => self.changes,
                _ => [report, newest, second, third],
            },
            asked_at: asked_at.min(reported_at),
            reported_at,
        })
    }

    /// This replica's lag in bytes. One that has stopped reporting is compared with the master's oldest remembered offset.
    #[must_use]
    pub fn lag_behind(&self, master: &Self) -> u64 {
        let [.., oldest] = &master.changes;
        let before = master.changes.iter().find(|(_, at)| *at < self.asked_at);
        before.unwrap_or(oldest).0.saturating_sub(self.latest())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each report is a time and an offset, and takes a millisecond.
    fn reported(reports: &[(u64, u64)]) -> Offsets {
        reports.iter().fold(Offsets::default(), |offsets, (at, offset)| {
            offsets.after(*offset, MonoTime(*at), MonoTime(at + 1)).unwrap()
        })
    }

    #[test]
    fn lag_counts_only_what_the_master_had_before_the_replica_was_asked() {
        let master = reported(&[
            (0, 100),
            (500, 500),
            (1_000, 1_000),
            (2_000, 2_000),
            (3_000, 3_000),
        ]);
        for (report, lag) in [
            ((2_200, 2_200), 0),
            ((3_000, 2_990), 0),
            ((2_200, 1_500), 500),
            ((3_200, 1_500), 1_500),
            ((3_200, 3_200), 0),
            // It has not answered for three seconds.
            ((200, 200), 300),
        ] {
            assert_eq!(reported(&[report]).lag_behind(&master), lag, "{report:?}");
        }
    }

    #[test]
    fn a_single_write_counts_from_the_replicas_next_report() {
        let master = reported(&[(0, 100), (1_000, 900), (2_000, 900), (3_000, 900), (4_000, 900)]);
        assert_eq!(reported(&[(500, 100)]).lag_behind(&master), 0);
        assert_eq!(reported(&[(500, 100), (1_500, 100)]).lag_behind(&master), 800);
    }

    #[test]
    fn a_master_that_has_lost_data_starts_a_new_history() {
        let master = reported(&[(0, 5_000), (1_000, 6_000), (2_000, 10)]);
        assert_eq!(reported(&[(1_500, 10)]).lag_behind(&master), 0);
    }
}
