//! How long an instance has been silent, and what of it is this process's own fault.

use sentinel_proto::EvidenceClass;

use super::core::{Link, MonitorCore};
use super::types::{MonitorEffect, ScriptKill};
use crate::time::MonoTime;

/// Being woken this much later than asked means that this process did not run, or has more to do than it can.
pub(super) const STALL_MS: u64 = 50;
/// A probe and its answer pass the queues of this process (link, socket, mailbox) this many times, a timer once.
const PASSES: u64 = 4;

impl MonitorCore {
    /// A process that did not run has no right to blame others: silence is moved by the gap.
    pub(super) fn forgive_stall(&mut self, now: MonoTime, timer: bool) {
        let Some(expected) = self
            .expected_wake
            .filter(|_| timer || self.expected_wake < Some(now))
        else {
            return;
        };
        self.forgive_gap(now.ms_since(expected), now);
    }

    /// Woken so much later than asked, this process was not busy but stopped.
    pub(super) fn stopped_ms(&self) -> u64 {
        self.assignment.down_after_ms / 2
    }

    /// It was woken at `now`, so many milliseconds later than asked.
    pub(super) fn forgive_gap(&mut self, gap: u64, now: MonoTime) {
        let late = gap >= STALL_MS.max(self.period_ms() / 4);
        let stopped = gap >= self.stopped_ms();
        // A refusal is an answer, however late it is read: hundreds of verdicts do not go and come with this node's load.
        let has_answered = self.conditions().many_are_away && self.facts.class == EvidenceClass::Refused;
        let late = late && (stopped || !has_answered);
        let lag = if late && !stopped { gap } else { 0 };
        self.lag_ms = lag.max(self.lag_ms / 2);
        if !late {
            return;
        }
        // Of a short delay only the delay is forgiven. In a long one nobody knows when it began: at worst right after
        // the last step, while this monitor was waiting for something.
        let lost = if stopped {
            now.ms_since(self.last_step)
        } else {
            gap
        };
        self.forgive(lost, now);
    }

    /// So long it was not the instance that was silent.
    pub(super) fn forgive(&mut self, lost: u64, now: MonoTime) {
        let shift = |t: MonoTime| t.plus(lost).min(now);
        self.pending_since = self.pending_since.map(shift);
        self.facts.last_ok = shift(self.facts.last_ok);
        self.facts.class_since = shift(self.facts.class_since);
        self.facts.silent_since = self.facts.silent_since.map(shift);
    }

    /// How long an answer may still lie in the queues of this process: nobody is called down, and no link given up,
    /// before. At most another down-after, and 0 unless wake-ups were late just now.
    pub(super) fn own_delay_ms(&self) -> u64 {
        let lag = if self.lag_ms < STALL_MS { 0 } else { self.lag_ms };
        lag.saturating_mul(PASSES).min(self.assignment.down_after_ms)
    }

    /// Since when nothing acceptable came, if something is awaited or the link is broken. Wrong credentials are our fault:
    /// neither the time in which they were refused nor the moment in which they are put right is silence.
    pub(super) fn silence_start(&self) -> Option<MonoTime> {
        if self.blind_since.is_some() {
            return None;
        }
        let broken = self.link != Link::Up && self.facts.class != EvidenceClass::Auth;
        self.pending_since
            .or_else(|| broken.then_some(self.facts.last_ok.max(self.last_sign)))
    }

    /// Whether an answer is late, and may be here already without having been read: a process that gets little time
    /// finds its timer and the answer at the same moment. Whoever runs the timer reads what has arrived first.
    #[must_use]
    pub fn is_answer_overdue(&self, now: MonoTime) -> bool {
        let asked = match self.link {
            Link::Up => self.in_flight,
            Link::Connecting => self.silence_start(),
            Link::Waiting { .. } => None,
        };
        asked.is_some_and(|at| now.ms_since(at) >= self.suspicion_ms())
    }

    /// Makes it suspect once it was silent for long enough. It stays so until it answers: who is suspect is asked more often, and is
    /// suspect sooner for that, so that the two would follow each other round and round.
    pub(super) fn update_silence(&mut self, now: MonoTime) {
        let suspicion = self.suspicion_ms();
        let is_known = self.failures > 0 || self.facts.sdown_since.is_some();
        let before = self.facts.silent_since;
        self.facts.silent_since = self
            .silence_start()
            .filter(|since| is_known || before == Some(*since) || now.ms_since(*since) >= suspicion);
    }
}

/// The pause before an unsent or unanswered `SCRIPT KILL` is tried again.
const KILL_RETRY_MS: u64 = 1_000;

/// A server that answers `-BUSY` gets one `SCRIPT KILL` after `down-after-milliseconds`, as under Redis Sentinel. The verdict waits
/// longer ([`super::sdown`]), so a script that can be killed costs no failover.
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
    pub(super) fn script_kill(&mut self, outcome: ScriptKill, now: MonoTime) {
        match outcome {
            ScriptKill::Killed | ScriptKill::AlreadyEnded => {}
            ScriptKill::Refused => self.facts.is_unkillable = self.facts.script_kill_sent,
            ScriptKill::NoAnswer => {
                self.facts.script_kill_sent = false;
                self.kill_not_before = now.plus(KILL_RETRY_MS);
            }
        }
    }
}
