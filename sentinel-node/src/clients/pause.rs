//! Holds the state of `CLIENT PAUSE`, which delays the requests of this sentinel's own clients.
//!
//! As in Redis (networking.c `pauseClients`), overlapping pauses combine to the stricter scope and the later end. Unknown
//! commands and unauthenticated requests are refused at once, and events are still delivered. The node keeps monitoring,
//! voting and failing over, and keeps serving `SENTINEL PEER` and the admin port.
//!
//! Unlike in Redis, `CLIENT UNPAUSE` is answered during a pause of all commands.

use std::sync::atomic::{AtomicBool, Ordering};

use sentinel_core::time::MonoTime;
use sentinel_proto::command::{CommandSpec, PauseScope};
use tokio::sync::watch;

/// The current pause, if any.
#[derive(Debug)]
pub struct Pause {
    /// Keeps the fast path to one load. It may stay true after a pause expires, but is never false during one.
    on: AtomicBool,
    paused: watch::Sender<Option<(PauseScope, MonoTime)>>,
}

impl Default for Pause {
    fn default() -> Self {
        Self {
            on: AtomicBool::new(false),
            paused: watch::Sender::new(None),
        }
    }
}

impl Pause {
    /// CLIENT PAUSE.
    pub(super) fn start(&self, scope: PauseScope, ms: u64, now: MonoTime) {
        let end = MonoTime(now.0.saturating_add(ms));
        self.paused.send_modify(|paused| {
            self.on.store(true, Ordering::Relaxed);
            *paused = Some(match *paused {
                Some((other, until)) if until > now => (scope.max(other), end.max(until)),
                _ => (scope, end),
            });
        });
    }

    /// CLIENT UNPAUSE.
    pub(super) fn end(&self) {
        self.paused.send_modify(|paused| {
            *paused = None;
            self.on.store(false, Ordering::Relaxed);
        });
    }

    /// A cheap check: false means that no pause is active.
    pub(super) fn may_be_active(&self) -> bool {
        self.on.load(Ordering::Relaxed)
    }

    /// The time until which this command must wait, or `None` if it may run now.
    pub(super) fn blocks_until(&self, spec: &CommandSpec, now: MonoTime) -> Option<MonoTime> {
        let (scope, until) = (*self.paused.borrow())?;
        if until <= now {
            // The pause has expired. Restore the fast path, unless a new pause has just begun.
            self.paused.send_if_modified(|paused| {
                let over = paused.is_some_and(|(_, until)| until <= now);
                if over {
                    *paused = None;
                    self.on.store(false, Ordering::Relaxed);
                }
                over
            });
            return None;
        }
        let waits = match scope {
            PauseScope::All => spec.name != "client|unpause",
            PauseScope::Write => spec.name == "publish",
        };
        waits.then_some(until)
    }

    /// Subscribes to changes of the pause.
    pub(super) fn watch(&self) -> watch::Receiver<Option<(PauseScope, MonoTime)>> {
        self.paused.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use sentinel_proto::command::find_by_full_name;

    use super::*;

    #[test]
    fn overlapping_pauses_use_the_stricter_scope_and_later_end() {
        let spec = |name| find_by_full_name(name).unwrap();
        let (pause, at) = (Pause::default(), MonoTime);
        assert!(!pause.may_be_active());
        pause.start(PauseScope::Write, 1000, at(0));
        assert_eq!(pause.blocks_until(spec("publish"), at(1)), Some(at(1000)));
        assert_eq!(pause.blocks_until(spec("ping"), at(1)), None);
        pause.start(PauseScope::All, 10, at(1));
        pause.start(PauseScope::Write, 10, at(2));
        assert_eq!(pause.blocks_until(spec("ping"), at(3)), Some(at(1000)));
        assert_eq!(pause.blocks_until(spec("client|unpause"), at(3)), None);
        assert!(pause.may_be_active());
        assert_eq!(pause.blocks_until(spec("ping"), at(1000)), None);
        assert!(!pause.may_be_active());
        // An expired pause does not widen the scope of the next one.
        pause.start(PauseScope::Write, 10, at(2000));
        assert_eq!(pause.blocks_until(spec("ping"), at(2001)), None);
        assert!(pause.may_be_active());
        pause.end();
        assert!(!pause.may_be_active());
    }
}
