//! For how long there may have been nothing but PINGs in a stream. One write in fourteen is as long as a whole number of them, so
//! whatever shortens that time keeps writes from being taken for nothing.

use sentinel_proto::types::HostPort;

use super::relation::{PING_PERIOD_S, are_pings};
use super::room::Room;
use super::server::CLOCKS_APART_MS;

/// Where nothing else is known.
const IDLE_S: u64 = 86_400;

impl Room<'_> {
    /// Seconds of PINGs that Y may have beyond X.
    pub(super) fn idle_s(&self, x: &HostPort, y: &HostPort) -> u64 {
        // Where the log knows of writes that X lacks, what Y has beyond it are no PINGs.
        let mut recorded = [&self.group.address, y]
            .into_iter()
            .filter_map(|address| self.record(address)?.position.as_ref());
        let lacks = recorded.any(|place| !self.has(self.server(x), place));
        let bounds = [
            lacks.then_some(PING_PERIOD_S),
            // What Y has beyond its recorded place came after that.
            self.recorded_for_s(y),
            self.master_for_ms(y).map(|ms| ms.div_ceil(1_000)),
            self.ended_apart_s(x, y),
            (self.ended_in_use(y) || self.was_seen_written(y) || self.has_keys_beyond(y, x)).then_some(0),
        ];
        bounds.into_iter().flatten().fold(IDLE_S, u64::min)
    }

    /// Whether a replica was made a master, and more than PINGs came between two looks at it.
    fn was_seen_written(&self, y: &HostPort) -> bool {
        self.shown(y)
            .is_some_and(|shown| shown.was_made_master() && shown.has_writes())
    }

    /// Whether Y came back with more keys than X did: PINGs bring none. Only a master drops what has expired.
    fn has_keys_beyond(&self, y: &HostPort, x: &HostPort) -> bool {
        let loaded = |address| {
            let shown = self.shown(address).filter(|shown| !shown.has_aof)?;
            Some(
                shown
                    .loaded_keys?
                    .saturating_add(shown.expired_at_load.unwrap_or(0)),
            )
        };
        loaded(y).zip(loaded(x)).is_some_and(|(y, x)| y > x) && self.is_from_disk(x) && self.is_from_disk(y)
    }

    /// Whether a server that a failover did not wait for came back with writes that the log had no time to record: clients were at
    /// work in the last half minute before its end, and nobody saw them stop.
    fn ended_in_use(&self, y: &HostPort) -> bool {
        let has_writes = || {
            let recorded = self.record(y)?.position.as_ref()?;
            let since = self.line.excess(self.server(y).position()?, recorded, false)?;
            let has_more_keys = self.shown(y)?.keys > Some(self.record(y)?.keys);
            Some(has_more_keys || !are_pings(since.bytes, self.recorded_for_s(y)?))
        };
        // A master that is held for them is recorded anew, as it is.
        let came_back = || !self.is_recorded_process(y) && has_writes() == Some(true) || self.was_by_hand(y);
        self.was_not_awaited(y) && came_back()
    }

    /// For how long a server has been known to be at its recorded place, or beyond it, in seconds.
    fn recorded_for_s(&self, y: &HostPort) -> Option<u64> {
        let record = self.record(y).filter(|record| record.position.is_some())?;
        let age_ms = self.wall.0.saturating_sub(record.seen.0);
        Some(age_ms.saturating_add(CLOCKS_APART_MS).div_ceil(1_000))
    }

    /// How much longer one of two replicas can have received PINGs than the other, in seconds; `None` = nobody can say.
    fn ended_apart_s(&self, x: &HostPort, y: &HostPort) -> Option<u64> {
        let end = |address: &HostPort| {
            let shown = self.shown(address)?;
            let report = self.instances.get(address)?.report.as_ref()?;
            let lost = || report.last_io_at.0.checked_sub(report.link_down_ms?);
            let end = if shown.is_linked { Some(shown.at.0) } else { lost() };
            Some((shown.follows.as_ref()?, end?))
        };
        let ((of_x, x), (of_y, y)) = (end(x)?, end(y)?);
        (of_x == of_y).then(|| x.abs_diff(y).div_ceil(1_000).saturating_add(1))
    }
}
