//! Computes how often a server is probed and asked for INFO, and aligns those times so that many monitors share a wake-up.

use sentinel_proto::info::ReportedRole;

use super::types::{Assignment, MAX_PROBE_PERIOD_MS, ProbeLevel, SUSPECT_PROBE_PERIOD_MS, probe_period_ms};
use crate::time::MonoTime;

/// Probes are sent on a time grid whose step is an eighth of their period. This is the smallest step.
const MIN_GRID_MS: u64 = 5;
/// The largest step of that grid. It doubles when the node is throttled.
const MAX_GRID_MS: u64 = 50;

/// Above this many groups, a node batches and spreads its periodic work.
pub const MANY_GROUPS: usize = 32;

/// How many consecutive groups share a slot. Their state is adjacent in memory, here and in the kernel, and cache misses are most
/// of a probe's cost. One batch takes about 5 ms; batches of 16 need a sixth more CPU.
const GROUPS_PER_SLOT: u32 = 128;

/// The shortest interval at which a healthy server is asked for its role and its facts are published. Consumers tolerate reports
/// that are two seconds old. This is just under a replica's probe period of one second, or every second probe would be skipped.
const REPEAT_MS: u64 = 900;

/// How long a group's monitors pause when a planned failover is about to block clients. Each step would otherwise trigger probes
/// and opinions from every sentinel, which take longer than the steps. The failover leader queries the servers itself. The pause
/// is too short to count as a stall, or to change a verdict.
#[must_use]
pub fn probe_pause_ms(down_after_ms: u64) -> u64 {
    (down_after_ms / 20).min(25)
}

/// Longest gaps in milliseconds, as SENTINEL DEBUG sets them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Periods {
    /// Between two INFOs of a healthy instance.
    pub info_ms: u64,
    /// Between two probes; shorter ones follow from `down-after-milliseconds`.
    pub probe_ms: u64,
}

impl Default for Periods {
    /// Redis Sentinel's defaults.
    fn default() -> Self {
        Self {
            info_ms: 10_000,
            probe_ms: MAX_PROBE_PERIOD_MS,
        }
    }
}

/// The node-wide conditions that affect every monitor.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Conditions {
    /// The probe and INFO periods.
    pub periods: Periods,
    /// In TILT nothing becomes, or ceases to be, subjectively down.
    pub in_tilt: bool,
    /// This node is overloaded ([`crate::observe::overload`]), or is starting with hundreds of masters. Healthy servers are probed
    /// half as often, though at least once a second, on a coarser grid. INFO is read half as often, and in full once a minute.
    pub is_throttled: bool,
    /// This node monitors more than [`MANY_GROUPS`] groups, so wake-ups dominate the cost. Each group gets a slot on the grid, and
    /// INFO is sent together with a probe.
    pub has_many_groups: bool,
    /// Dozens of servers accept no connections. Unless their group is probed fast, they are retried once a second, as in Redis
    /// Sentinel, and their replicas are asked for INFO at the normal rate.
    pub many_are_unreachable: bool,
}

impl Conditions {
    /// Whether a hello is published on every replica, instead of on one in rotation. At a start with thousands of masters, hellos
    /// cost more than probes, and listeners subscribe on all servers anyway.
    #[must_use]
    pub fn sends_hellos_everywhere(&self) -> bool {
        !self.is_throttled
    }
}

/// The times at which a server may be probed. Many servers share them, because one wake-up for many is much cheaper than one each.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slots {
    pub(super) period_ms: u64,
    apart_ms: u64,
    phase_ms: u64,
}

impl Slots {
    /// When to probe after a probe at `now`: never later than the period says.
    pub(super) fn next_probe(self, now: MonoTime) -> MonoTime {
        self.until(now.plus(self.period_ms)).max(now.plus(1))
    }

    /// The last slot in the next `within_ms`, or the end of that interval if it has none.
    pub(super) fn last_within(self, within_ms: u64, now: MonoTime) -> MonoTime {
        let at = now.plus(within_ms);
        Some(self.until(at)).filter(|slot| *slot > now).unwrap_or(at)
    }

    /// The last slot at or before `at`.
    fn until(self, at: MonoTime) -> MonoTime {
        let beyond = at.0.saturating_sub(self.phase_ms).checked_rem(self.apart_ms);
        MonoTime(at.0.saturating_sub(beyond.unwrap_or(0)))
    }
}

impl Assignment {
    pub(super) fn is_probing_fast(&self) -> bool {
        self.probe_level > ProbeLevel::Calm
    }

    pub(super) fn period_ms(&self) -> u64 {
        let down_after_ms = self.down_after_ms;
        let period = match self.role {
            ReportedRole::Master => probe_period_ms(down_after_ms),
            // As in Redis Sentinel. A replica's SDOWN is not urgent, and it is probed fast once its master is suspect.
            ReportedRole::Replica => down_after_ms.clamp(1, MAX_PROBE_PERIOD_MS),
        };
        let period = period.min(self.conditions.periods.probe_ms);
        match self.is_probing_fast() {
            true => period.min(SUSPECT_PROBE_PERIOD_MS),
            // Still at least once a second, because opinions need replica reports from the last two seconds.
            false if self.conditions.is_throttled => {
                period.saturating_mul(2).min(MAX_PROBE_PERIOD_MS.max(period))
            }
            false => period,
        }
    }

    /// The deadline for the next INFO after the periods have changed. It is staggered, because all monitors get the change at once
    /// and would otherwise stay in step.
    pub(super) fn retimed_info(&self, period_ms: u64, now: MonoTime) -> MonoTime {
        let tenths = u64::from((self.number / GROUPS_PER_SLOT).wrapping_mul(3) % 8);
        let sooner_ms = (period_ms / 10).saturating_mul(tenths);
        let sooner_ms = if self.has_a_slot() { sooner_ms } else { 0 };
        self.info_within(period_ms.saturating_sub(sooner_ms), now)
    }

    pub(super) fn info_within(&self, ms: u64, now: MonoTime) -> MonoTime {
        match self.has_a_slot() {
            true => self.slots().last_within(ms, now),
            false => now.plus(ms),
        }
    }

    pub(super) fn has_a_slot(&self) -> bool {
        self.conditions.has_many_groups && !self.is_probing_fast()
    }

    pub(super) fn slots(&self) -> Slots {
        let period_ms = self.period_ms();
        let grid = match self.conditions.is_throttled {
            true => (period_ms / 4).clamp(MIN_GRID_MS, 2 * MAX_GRID_MS),
            false => (period_ms / 8).clamp(MIN_GRID_MS, MAX_GRID_MS),
        };
        let count = period_ms.checked_div(grid).filter(|_| self.has_a_slot());
        let count = count.unwrap_or(1).max(1);
        let slot = u64::from(self.number / GROUPS_PER_SLOT).checked_rem(count);
        Slots {
            period_ms,
            apart_ms: if self.has_a_slot() { period_ms } else { grid },
            phase_ms: slot.unwrap_or(0).saturating_mul(grid),
        }
    }

    /// The shortest interval between reports of an unchanged server. Halved for slots, as one comes early after a late probe.
    pub(super) fn repeat_ms(&self) -> u64 {
        match self.has_a_slot() && self.period_ms() >= REPEAT_MS {
            true => REPEAT_MS / 2,
            false => REPEAT_MS,
        }
    }
}
