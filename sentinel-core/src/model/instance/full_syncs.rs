//! Counts a master's recent full syncs, to notice replicas that never finish theirs.

use sentinel_proto::info::InstanceReport;

use crate::time::MonoTime;

/// A series ends after this long without a full sync. One of many gigabytes takes minutes.
const GAP_MS: u64 = 600_000;

/// A master's counters, and their growth during the current series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FullSyncs {
    total: u32,
    total_overflows: Option<u32>,
    recent: u32,
    recent_overflows: u32,
    last_at: MonoTime,
}

impl FullSyncs {
    /// Takes a later `INFO` of the same process.
    pub(super) fn after(before: Option<&Self>, info: &InstanceReport, now: MonoTime) -> Option<Self> {
        let (total, total_overflows) = (info.sync_full?, info.output_overflows);
        let mut next = Self {
            total,
            total_overflows,
            recent: 0,
            recent_overflows: 0,
            last_at: now,
        };
        let Some(before) = before else {
            return Some(next);
        };
        if now.ms_since(before.last_at) < GAP_MS {
            (next.recent, next.recent_overflows) = (before.recent, before.recent_overflows);
        }
        let overflows = total_overflows.zip(before.total_overflows);
        let overflows = overflows.map_or(0, |(now, before)| now.saturating_sub(before));
        next.recent = next.recent.saturating_add(total.saturating_sub(before.total));
        next.recent_overflows = next.recent_overflows.saturating_add(overflows);
        if total == before.total {
            next.last_at = before.last_at;
        }
        Some(next)
    }

    /// The length of the series, if it looks like a loop. Redis 6.2 does not count overflows of the output buffer.
    pub(crate) fn looping(&self, replicas: usize) -> Option<u32> {
        let is_loop = match self.total_overflows {
            Some(_) => self.recent.min(self.recent_overflows) >= 2,
            None => usize::try_from(self.recent / 3).is_ok_and(|each| each >= replicas),
        };
        is_loop.then_some(self.recent)
    }
}
