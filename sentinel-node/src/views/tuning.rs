//! Holds the timing parameters of `SENTINEL DEBUG`. They apply only to this process, and are not persisted.
//!
//! | Name | Effect here |
//! |---|---|
//! | INFO-PERIOD, PING-PERIOD | The longest interval between INFOs, and between probes |
//! | DEFAULT-DOWN-AFTER, DEFAULT-FAILOVER-TIMEOUT | Defaults for masters that `SENTINEL MONITOR` adds through this node |
//! | TILT-TRIGGER | How long a stall of this process must be to cause TILT |
//! | TILT-PERIOD | The length of TILT, if set. Otherwise TILT ends when this node has refreshed its observations |
//! | SLAVE-RECONF-TIMEOUT | How long a slow replica delays the reconfiguration of the others |
//! | SCRIPT-MAX-RUNTIME, SCRIPT-RETRY-DELAY | A script's time limit, and the delay before it is retried |
//! | All others | None: the mechanism does not exist here, or follows other rules |

use std::sync::atomic::{AtomicU64, Ordering};

use sentinel_core::clients::scripts::ScriptTimes;
use sentinel_core::decide::groups::{TiltTimes, Times};
use sentinel_core::observe::monitor::Periods;
use tokio::sync::watch;

/// Names in the order of the reply, and defaults in milliseconds.
const TIMES: [(&str, u64); 13] = [
    ("INFO-PERIOD", 10_000),
    ("PING-PERIOD", 1_000),
    ("ASK-PERIOD", 1_000),
    ("PUBLISH-PERIOD", 2_000),
    ("DEFAULT-DOWN-AFTER", 30_000),
    ("DEFAULT-FAILOVER-TIMEOUT", 180_000),
    ("TILT-TRIGGER", 2_000),
    ("TILT-PERIOD", 30_000),
    ("SLAVE-RECONF-TIMEOUT", 10_000),
    ("MIN-LINK-RECONNECT-PERIOD", 15_000),
    ("ELECTION-TIMEOUT", 10_000),
    ("SCRIPT-MAX-RUNTIME", 60_000),
    ("SCRIPT-RETRY-DELAY", 30_000),
];

/// The current parameters. Zero stands for the default, since a parameter is never set to zero.
#[derive(Debug, Default)]
pub struct Tuning {
    values: [AtomicU64; TIMES.len()],
    changes: watch::Sender<()>,
}

impl Tuning {
    /// The value in milliseconds of the upper-case parameter `name`, or 0 if there is no such parameter.
    #[must_use]
    pub fn ms(&self, name: &str) -> u64 {
        let default = TIMES.iter().find(|(known, _)| *known == name);
        self.override_ms(name).or(default.map(|(_, ms)| *ms)).unwrap_or(0)
    }

    /// The value in milliseconds of the upper-case parameter `name`, if it has been set.
    #[must_use]
    pub fn override_ms(&self, name: &str) -> Option<u64> {
        let value = self.cell(name)?.load(Ordering::Relaxed);
        (value != 0).then_some(value)
    }

    /// A receiver that is notified at once, and after each change.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<()> {
        let mut changes = self.changes.subscribe();
        changes.mark_changed();
        changes
    }

    /// The probe and INFO intervals.
    #[must_use]
    pub fn periods(&self) -> Periods {
        Periods {
            info_ms: self.ms("INFO-PERIOD"),
            probe_ms: self.ms("PING-PERIOD"),
        }
    }

    /// The TILT and reconfiguration timeouts.
    #[must_use]
    pub fn groups(&self) -> Times {
        let tilt = TiltTimes {
            trigger_ms: self.ms("TILT-TRIGGER"),
            period_ms: self
                .override_ms("TILT-PERIOD")
                .unwrap_or(TiltTimes::default().period_ms),
        };
        Times {
            tilt,
            reconf_timeout_ms: self.ms("SLAVE-RECONF-TIMEOUT"),
        }
    }

    /// The time limits for scripts.
    #[must_use]
    pub fn scripts(&self) -> ScriptTimes {
        ScriptTimes {
            max_run_ms: self.ms("SCRIPT-MAX-RUNTIME"),
            first_retry_delay_ms: self.ms("SCRIPT-RETRY-DELAY"),
        }
    }

    /// Sets a parameter, ignoring the case of `name`. Returns false if there is no such parameter.
    pub fn set(&self, name: &str, ms: u64) -> bool {
        let name = name.to_ascii_uppercase();
        let cell = self.cell(&name);
        let found = cell.map(|cell| cell.store(ms, Ordering::Relaxed)).is_some();
        self.changes.send_replace(());
        found
    }

    /// All parameters, in the order of the reply.
    pub fn entries(&self) -> impl Iterator<Item = (&'static str, String)> {
        TIMES.iter().map(|(name, _)| (*name, self.ms(name).to_string()))
    }

    /// Whether a parameter exists, ignoring case.
    #[must_use]
    pub fn has_parameter(name: &str) -> bool {
        TIMES.iter().any(|(known, _)| known.eq_ignore_ascii_case(name))
    }

    fn cell(&self, name: &str) -> Option<&AtomicU64> {
        let at = TIMES.iter().position(|(known, _)| *known == name)?;
        self.values.get(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_in_any_case() {
        let tuning = Tuning::default();
        assert_eq!(tuning.ms("PING-PERIOD"), 1_000);
        assert!(tuning.set("ping-Period", 7));
        assert_eq!(tuning.ms("PING-PERIOD"), 7);
        assert!(
            !tuning.set("nosuch", 7)
                && !Tuning::has_parameter("nosuch")
                && Tuning::has_parameter("ask-period")
        );
        assert_eq!(tuning.entries().count(), 13);
        assert_eq!(
            (tuning.override_ms("TILT-PERIOD"), tuning.ms("TILT-PERIOD")),
            (None, 30_000)
        );
        assert!(tuning.set("tilt-period", 30_000));
        assert_eq!(tuning.groups().tilt.period_ms, 30_000, "acts once it was set");
    }
}
