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
use super::types::{Schedule, probe_period_ms};
use crate::instance::Progress;
use crate::time::MonoTime;

/// Nobody is woken for an answer: it is looked for so many milliseconds after the probe, then after twice as many, and so on for as long as
/// its absence means nothing. By then the probes of a slot are out and answered: at 16 ms a fifth of the looks found nothing.
const FIRST_LOOK_MS: u64 = 40;
/// ... at multiples of this, for those of a slot to be read together.
const LOOK_GRID_MS: u64 = 8;
/// Where probes follow each other within this, and six times in down-after, an answer lies until the next one: the socket is fetched from
/// memory once, not twice. The last answer that is known is still to a probe of the last second, and of the last third of down-after.
const DEFERRING_PERIOD_MS: u64 = 500;
/// A routine is for an instance of which a missing answer means nothing for so long: well beyond the first look.
const LEAST_PATIENCE_MS: u64 = 150;
/// A shorter routine is not worth handing out.
const LEAST_MS: u64 = 2_000;

/// See the module's description.
#[derive(Debug, Clone)]
pub struct Routine {
    role: RoleGist,
    is_replica: bool,
    /// An answer without INFO is read right before the next probe.
    defers: bool,
    slots: Slots,
    repeat_ms: u64,
    /// Who is late by so much may have been stopped.
    stopped_ms: u64,
    /// Between two INFOs with all sections; `None` = the monitor decides what to ask for.
    info_ms: Option<NonZeroU64>,
    schedule: Schedule,
    in_flight: Option<Sent>,
    answered_probe: MonoTime,
    report_asked: MonoTime,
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
    /// When to look for it, after `at`; `None` = the last look found none.
    look_ms: Option<u32>,
}

impl Sent {
    fn on_grid(self, after_ms: u64) -> MonoTime {
        let at = self.at.plus(after_ms);
        at.0.checked_next_multiple_of(LOOK_GRID_MS).map_or(at, MonoTime)
    }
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
        let look = sent.look_ms.map_or(sent.at, |ms| sent.on_grid(ms.into()));
        look.min(self.last_look(sent))
    }

    /// From then on the monitor would make something of the silence.
    fn last_look(&self, sent: Sent) -> MonoTime {
        self.next_question().min(sent.at.plus(self.stopped_ms))
    }

    fn next_question(&self) -> MonoTime {
        self.schedule.next_probe.min(self.schedule.next_info)
    }

    /// What is to be done now, at or after [`Self::due`].
    pub fn turn(&mut self, now: MonoTime) -> Turn {
        if let Some(sent) = self.in_flight {
            let Some(ms) = sent.look_ms else {
                return Turn::Over;
            };
            let look_ms = (now < self.last_look(sent)).then(|| ms.saturating_mul(2));
            self.in_flight = Some(Sent { look_ms, ..sent });
            return self.look(sent);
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
        let look_ms = match self.defers && !with_info {
            true => self.slots.period_ms,
            false => FIRST_LOOK_MS,
        };
        self.in_flight = Some(Sent {
            at: now,
            late_ms: u32::try_from(late_ms).unwrap_or(u32::MAX),
            with_role,
            look_ms: u32::try_from(look_ms).ok(),
        });
        self.schedule.next_probe = self.slots.next_probe(now);
        self.last_step = now;
        Turn::Ask { with_role, with_info }
    }

    fn look(&self, sent: Sent) -> Turn {
        Turn::Look(sent.with_role.then_some(self.role))
    }

    /// The look that is to be done before the monitor goes on, due or not: that would take an answer that has lain for a new one.
    #[must_use]
    pub fn closing_look(&self) -> Option<Turn> {
        self.in_flight.map(|sent| self.look(sent))
    }

    /// The expected answer is there, with the offset of its ROLE. Returns whether the progress is to be told.
    pub fn answered(&mut self, offset: Option<u64>, now: MonoTime) -> bool {
        let Some(sent) = self.in_flight.take() else {
            return false;
        };
        // One that has lain does not say that the server lives now, nor how far it is now.
        let at = now.min(sent.on_grid(FIRST_LOOK_MS));
        (self.answered_probe, self.last_step) = (sent.at, at);
        self.progress.answered(at);
        let Some(offset) = offset else {
            return false;
        };
        let asked = std::mem::replace(&mut self.report_asked, sent.at);
        self.progress
            .reported(offset, self.is_replica.then_some(asked), at);
        self.told.after(Change::Progress, true, 0, at) != Change::None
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
        let answered_probe = self.answered_probe?;
        let report = self.report_in_place()?;
        let role = match report.role {
            ReportedRole::Master => RoleGist::of_master(&self.listed_raw),
            ReportedRole::Replica => RoleGist::of_replica(self.followed_raw.as_ref()?),
        };
        Some(Routine {
            role,
            is_replica: report.role == ReportedRole::Replica,
            defers: self.period_ms()
                <= DEFERRING_PERIOD_MS.min(probe_period_ms(self.assignment.down_after_ms)),
            slots: self.slots(),
            repeat_ms: self.repeat_ms(),
            stopped_ms: self.stopped_ms().min(LEAST_MS),
            info_ms: self.usual_info_ms().and_then(NonZeroU64::new),
            schedule: self.schedule,
            in_flight: None,
            answered_probe,
            report_asked: self.report_asked,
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
        (self.answered_probe, self.report_asked) = (Some(routine.answered_probe), routine.report_asked);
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
