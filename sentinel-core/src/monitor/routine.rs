//! What a monitor does for as long as nothing happens, in a form that is small enough to be done for thousands in one loop.
//!
//! In a crowd most of what a probe costs is finding its monitor in memory. So the monitor of an instance that is well hands out a
//! [`Routine`], which knows one answer only: PONG, and the same ROLE with another offset. It judges nothing. At anything else it ends, and
//! with each INFO; the monitor goes on from there ([`MonitorCore::resume`]) as if it had sent those probes itself.

use std::num::NonZeroU64;

use sentinel_proto::info::ReportedRole;
use sentinel_proto::role_gist::RoleGist;

use super::core::{Link, MonitorCore};
use super::periods::Slots;
use super::silence::STALL_MS;
use super::told::{Change, Told};
use super::types::Schedule;
use crate::instance::Progress;
use crate::time::MonoTime;

/// Nobody is woken for an answer: it is looked for so many milliseconds after the probe. Without one after the last, the routine is over.
/// The first is after the probes of a slot are out and answered: at 4 ms a quarter of the looks found nothing.
const LOOKS_MS: [u64; 4] = [16, 36, 64, 100];
/// ... at multiples of this, for those of a slot to be read together.
const LOOK_GRID_MS: u64 = 4;
/// A routine is for an instance of which a missing answer means nothing for so long: well beyond the last look.
const LEAST_PATIENCE_MS: u64 = 150;
/// Who took longer for its last answer would be handed back and forth.
const QUICK_MS: u64 = 80;
/// A shorter routine is not worth handing out.
const LEAST_MS: u64 = 2_000;

/// See the module's description.
#[derive(Debug, Clone)]
pub struct Routine {
    role: RoleGist,
    is_replica: bool,
    slots: Slots,
    repeat_ms: u64,
    /// Who is late by so much may have been stopped.
    stopped_ms: u64,
    /// Between two INFOs with all sections; `None` = the monitor decides what to ask for.
    info_ms: Option<NonZeroU64>,
    schedule: Schedule,
    in_flight: Option<Sent>,
    answered_probe: MonoTime,
    progress: Progress,
    told: Told,
    last_step: MonoTime,
}

#[derive(Debug, Clone, Copy)]
struct Sent {
    at: MonoTime,
    /// After it was due. It matters only if no answer comes.
    late_ms: u32,
    with_role: bool,
    /// Looks that found no answer.
    looks: u8,
}

/// What is to be done when a routine is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    /// Send PING.
    Ask {
        /// Then ROLE.
        with_role: bool,
        /// Then INFO with all sections, whose answer is for the monitor.
        with_info: bool,
    },
    /// Look for the answer. If it is PONG, and the ROLE that was asked for has this gist: [`Routine::answered`]. If it is another one, the
    /// routine is over.
    Look(Option<RoleGist>),
    /// It is over: an answer is missing, this process was stopped, or INFO is due that the monitor has to ask for.
    Over,
}

impl Routine {
    /// When [`Self::turn`] is to be called next.
    #[must_use]
    pub fn due(&self) -> MonoTime {
        let Some(sent) = self.in_flight else {
            return self.next_question();
        };
        let look = LOOKS_MS.get(usize::from(sent.looks)).map(|ms| sent.at.plus(*ms));
        let on_grid = look.and_then(|at| at.0.checked_next_multiple_of(LOOK_GRID_MS));
        on_grid.map_or(sent.at, MonoTime).min(self.next_question())
    }

    fn next_question(&self) -> MonoTime {
        self.schedule.next_probe.min(self.schedule.next_info)
    }

    /// What is to be done now, at or after [`Self::due`].
    pub fn turn(&mut self, now: MonoTime) -> Turn {
        // After a late probe the next slot may come before the last look.
        let is_last = now >= self.next_question();
        if let Some(sent) = &mut self.in_flight {
            if usize::from(sent.looks) >= LOOKS_MS.len() {
                return Turn::Over;
            }
            sent.looks = if is_last {
                u8::MAX
            } else {
                sent.looks.saturating_add(1)
            };
            return Turn::Look(sent.with_role.then_some(self.role));
        }
        // What follows from a stop is for the monitor to say. Were that so for any lateness, a late node would have more to do.
        let late_ms = now.ms_since(self.due());
        if now < self.schedule.next_probe || late_ms >= self.stopped_ms {
            return Turn::Over;
        }
        let with_info = now >= self.schedule.next_info;
        if with_info {
            let Some(info_ms) = self.info_ms else {
                return Turn::Over;
            };
            self.schedule.next_info = self.slots.with_a_probe(info_ms.get(), now);
        }
        let with_role = now.ms_since(self.progress.reported_at()) >= self.repeat_ms;
        self.in_flight = Some(Sent {
            at: now,
            late_ms: u32::try_from(late_ms).unwrap_or(u32::MAX),
            with_role,
            looks: 0,
        });
        self.schedule.next_probe = self.slots.next_probe(now);
        self.last_step = now;
        Turn::Ask { with_role, with_info }
    }

    /// The expected answer is there, with the offset of its ROLE. Returns whether the progress is to be told.
    pub fn answered(&mut self, offset: Option<u64>, now: MonoTime) -> bool {
        let Some(sent) = self.in_flight.take() else {
            return false;
        };
        (self.answered_probe, self.last_step) = (sent.at, now);
        self.progress.answered(now);
        if let Some(offset) = offset {
            self.progress.reported(offset, self.is_replica, now);
        }
        self.told.after(Change::Progress, true, self.repeat_ms, now) != Change::None
    }

    /// All that it has changed of the facts.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// When the last probe that was answered was sent.
    #[must_use]
    pub fn answered_probe(&self) -> MonoTime {
        self.answered_probe
    }
}

impl MonitorCore {
    /// What it would do from here on; `None` = more than a routine can. Whoever takes it gives no input before [`Self::resume`].
    #[must_use]
    pub fn routine(&self) -> Option<Routine> {
        if !self.has_a_slot() || !self.is_idle() {
            return None;
        }
        let is_quick = |sent: &MonoTime| self.facts.last_ok.ms_since(*sent) <= QUICK_MS;
        let answered_probe = self.answered_probe.filter(is_quick)?;
        let report = self.report_in_place()?;
        let role = match report.role {
            ReportedRole::Master => RoleGist::of_master(&self.listed_raw),
            ReportedRole::Replica => RoleGist::of_replica(self.followed_raw.as_ref()?),
        };
        Some(Routine {
            role,
            is_replica: report.role == ReportedRole::Replica,
            slots: self.slots(),
            repeat_ms: self.repeat_ms(),
            stopped_ms: self.stopped_ms().min(LEAST_MS),
            info_ms: self.usual_info_ms().and_then(NonZeroU64::new),
            schedule: self.schedule,
            in_flight: None,
            answered_probe,
            progress: self.facts.progress(),
            told: self.told,
            last_step: self.last_step,
        })
    }

    /// Nothing is awaited, and for a while nothing is due but probes.
    fn is_idle(&self) -> bool {
        let facts = &self.facts;
        let awaits = self.in_flight.is_some() || self.pending_since.is_some() || self.wants_all;
        let has_restarted = facts.emptied_since.is_some() || facts.rebooting_since.is_some();
        let is_usual = self.assignment.is_settled && !self.role_refused && self.lag_ms < STALL_MS;
        let until_info_ms = self.schedule.next_info.ms_since(self.last_step);
        let has_time = self.period_ms().min(self.abandon_after_ms()) >= LEAST_PATIENCE_MS
            && self.usual_info_ms().unwrap_or(until_info_ms) >= LEAST_MS;
        let is_well = self.link == Link::Up && facts.is_well() && self.told.is_at_rest();
        is_well && is_usual && has_time && !awaits && !has_restarted
    }

    /// Goes on where its routine is now. A probe without an answer is one that it has sent itself.
    pub fn resume(&mut self, routine: &Routine) {
        self.facts.go_on(routine.progress);
        self.last_reply = self.last_reply.max(routine.progress.last_ok());
        self.answered_probe = Some(routine.answered_probe);
        (self.schedule, self.told) = (routine.schedule, routine.told);
        if let Some(sent) = routine.in_flight {
            self.forgive_gap(sent.late_ms.into(), sent.at);
            (self.in_flight, self.pending_since) = (Some(sent.at), Some(sent.at));
            self.unanswered.asked(u32::from(sent.with_role), sent.at);
        }
        self.last_step = routine.last_step;
        self.expected_wake = self.poll_timeout(routine.last_step);
    }
}
