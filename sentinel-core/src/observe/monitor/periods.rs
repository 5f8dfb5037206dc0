//! How often an instance is asked.

use sentinel_proto::info::ReportedRole;

use super::types::{Assignment, MAX_PROBE_PERIOD_MS, ProbeLevel, SUSPECT_PROBE_PERIOD_MS, probe_period_ms};
use crate::time::MonoTime;

/// Probes are sent at multiples of an eighth of their period, but of no less ...
const MIN_GRID_MS: u64 = 5;
/// ... and no more.
const MAX_GRID_MS: u64 = 50;

/// More groups than this are a crowd.
pub const MANY_GROUPS: usize = 32;

/// So many groups that follow each other have the same slot. What is kept of them lies side by side, here and in the kernel, and finding it
/// in memory is most of what a probe costs. They take some 5 ms; with 16 a node needed a sixth more.
const TOGETHER: u32 = 128;

/// A healthy instance is asked for its role, and the others are told of it, this often at most: it is no news that nothing changed,
/// and they reckon with reports that are two seconds old. Somewhat less than the second between two probes of a replica, which would
/// else wait for the one after.
const REPEAT_MS: u64 = 900;

/// For how many milliseconds the monitors of a group keep still when its clients are about to wait for a planned failover. Each of its
/// steps is news, and what three sentinels then ask of three servers, and tell each other, took longer than the steps. The executor asks
/// by itself. Too short to count as a stall, or to move a verdict.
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
    /// Sentinel's.
    fn default() -> Self {
        Self {
            info_ms: 10_000,
            probe_ms: MAX_PROBE_PERIOD_MS,
        }
    }
}

/// How this node is, whatever the instance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Conditions {
    /// How often to ask.
    pub periods: Periods,
    /// In TILT nothing becomes, or ceases to be, subjectively down.
    pub in_tilt: bool,
    /// This node has too much to do ([`crate::observe::overload`]), or starts with hundreds of masters: those that are well are probed half as often,
    /// but once a second, and at half as many moments; INFO is asked for half as often, and all of it only once a minute.
    pub is_throttled: bool,
    /// It watches so many groups ([`MANY_GROUPS`]) that wake-ups are what watching costs: each group has its slot on the grid, and INFO
    /// goes with a probe.
    pub has_many_groups: bool,
    /// Dozens of servers take no connection: those of groups that are not looked at closely are tried once a second, as Sentinel does,
    /// and replicas that wait for one of them are asked for INFO no more often than others.
    pub many_are_unreachable: bool,
}

impl Conditions {
    /// Whether a hello that is meant for all replicas is said on all, and not on one in turn. At a start with thousands of names hellos cost
    /// more than probes, and whoever listens does so on all servers.
    #[must_use]
    pub fn says_hellos_everywhere(&self) -> bool {
        !self.is_throttled
    }
}

/// The times at which an instance may be probed. A process that is woken for many instances at once has much less to do than one that is
/// woken for each: so they are times that many have in common.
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

    /// The last one within so many milliseconds; their end, if there is none.
    pub(super) fn with_a_probe(self, within_ms: u64, now: MonoTime) -> MonoTime {
        let at = now.plus(within_ms);
        Some(self.until(at)).filter(|slot| *slot > now).unwrap_or(at)
    }

    /// The last one up to `at`.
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
            // As in Sentinel. Nobody waits for the verdict on a replica: once its master is suspect it is asked often.
            ReportedRole::Replica => down_after_ms.clamp(1, MAX_PROBE_PERIOD_MS),
        };
        let period = period.min(self.conditions.periods.probe_ms);
        match self.is_probing_fast() {
            true => period.min(SUSPECT_PROBE_PERIOD_MS),
            // What is said of replicas rests on reports of the last second or two.
            false if self.conditions.is_throttled => {
                period.saturating_mul(2).min(MAX_PROBE_PERIOD_MS.max(period))
            }
            false => period,
        }
    }

    /// When to ask for it at the latest after the periods have changed. That happens to all at once, and would have them asked at once
    /// from then on.
    pub(super) fn retimed_info(&self, period_ms: u64, now: MonoTime) -> MonoTime {
        let tenths = u64::from((self.number / TOGETHER).wrapping_mul(3) % 8);
        let sooner_ms = (period_ms / 10).saturating_mul(tenths);
        let sooner_ms = if self.has_a_slot() { sooner_ms } else { 0 };
        self.info_within(period_ms.saturating_sub(sooner_ms), now)
    }

    pub(super) fn info_within(&self, ms: u64, now: MonoTime) -> MonoTime {
        match self.has_a_slot() {
            true => self.slots().with_a_probe(ms, now),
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
        let slot = u64::from(self.number / TOGETHER).checked_rem(count);
        Slots {
            period_ms,
            apart_ms: if self.has_a_slot() { period_ms } else { grid },
            phase_ms: slot.unwrap_or(0).saturating_mul(grid),
        }
    }

    /// How long nobody needs to hear again that all goes on as it was. A slot comes early after a probe that was late.
    pub(super) fn repeat_ms(&self) -> u64 {
        match self.has_a_slot() && self.period_ms() >= REPEAT_MS {
            true => REPEAT_MS / 2,
            false => REPEAT_MS,
        }
    }
}
