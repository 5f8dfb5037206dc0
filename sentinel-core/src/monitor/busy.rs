//! A server that answers `-BUSY`: its script is killed before the server is given up.
//!
//! Sentinel sends SCRIPT KILL once when such a server is subjectively down, that is after down-after. Here it is sent at
//! that same moment, but the verdict waits longer ([`super::judge`]: a busy server works), so a script that can be
//! killed costs no failover. Redis itself refuses to kill a script that has written (`UNKILLABLE`).

use sentinel_proto::EvidenceClass;

use super::core::MonitorCore;
use super::types::MonitorEffect;
use crate::time::MonoTime;

/// Without a majority nothing is sent; it is tried again after this long.
const DENIED_PAUSE_MS: u64 = 1_000;

impl MonitorCore {
    pub(super) fn kill_script(&mut self, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        if self.kill_script_at().is_some_and(|at| at <= now) {
            self.facts.script_kill_sent = true;
            effects.push(MonitorEffect::KillScript);
        }
    }

    /// When it is to be sent; `None` = not as things are.
    pub(super) fn kill_script_at(&self) -> Option<MonoTime> {
        let is_busy = self.facts.class == EvidenceClass::Busy;
        let may_be = is_busy && !self.facts.script_kill_sent && !self.conditions().in_tilt;
        let since = self.facts.silent_since.filter(|_| may_be)?;
        let at = since.plus(self.assignment.down_after_ms);
        Some(at.max(self.kill_not_before))
    }

    /// The answer to [`MonitorEffect::KillScript`].
    pub(super) fn script_kill(&mut self, sent: bool, now: MonoTime) {
        if !sent {
            self.facts.script_kill_sent = false;
            self.kill_not_before = now.plus(DENIED_PAUSE_MS);
        }
    }
}
