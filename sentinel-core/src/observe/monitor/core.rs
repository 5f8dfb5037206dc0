//! The state machine of one monitor.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::EvidenceClass;
use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::crash::CrashEvidence;
use super::sdown::judge;
use super::links;
use super::periods::Conditions;
use super::reports::classify;
use super::publication::{Change, Told};
use super::types::{Assignment, Attention, Listing, MonitorEffect, MonitorInput, PingAnswer, Schedule};
use super::unanswered::Unanswered;
use crate::model::instance::InstanceFacts;
use crate::model::hostnames::Names;
use crate::time::MonoTime;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Link {
    Waiting { retry_at: MonoTime },
    Connecting,
    Up,
}

/// See the module's description.
#[derive(Debug)]
pub struct MonitorCore {
    pub(super) facts: InstanceFacts,
    pub(super) told: Told,
    pub(super) assignment: Assignment,
    /// The role last heard, or given since: as in Sentinel, where a switch makes a new entry.
    role_taken: ReportedRole,
    assigned_at: MonoTime,
    pub(super) link: Link,
    pub(super) crash: CrashEvidence,
    pub(super) kill_not_before: MonoTime,
    /// `-cmd-link-reconnection` was said since the link was last up.
    pub(super) said_failing: bool,
    pub(super) generation: u64,
    /// The highest generation so far. An overdue link that answers takes its own generation back.
    pub(super) newest_generation: u64,
    pub(super) overdue: Option<links::Overdue>,
    /// Oldest probe without an acceptable answer; survives reconnects.
    pub(super) pending_since: Option<MonoTime>,
    pub(super) unanswered: Unanswered,
    /// When the last probe that was answered acceptably was sent.
    pub(super) answered_probe: Option<MonoTime>,
    pub(super) no_hand_over_after: Option<MonoTime>,
    /// The server made its last report after this time, however much later that was read.
    pub(super) report_asked: MonoTime,
    /// When the probe that is on its way on the present link was sent.
    pub(super) in_flight: Option<MonoTime>,
    round_trip: crate::observe::infrastructure::RoundTrip,
    pub(super) role_refused: bool,
    /// Since when no connection can be made by fault of this host: nothing is learned of the server meanwhile.
    pub(super) blind_since: Option<MonoTime>,
    /// Failures since a probe was last answered.
    pub(super) failures: u32,
    pub(super) schedule: Schedule,
    pub(super) listed: Option<Box<Listing>>,
    pub(super) names: Arc<Names>,
    /// The replicas that the instance lists, and the master that it follows, as it spells them.
    pub(super) listed_raw: Vec<HostPort>,
    pub(super) followed_raw: Option<HostPort>,
    /// Host names that were reported in this step.
    pub(super) reported_hosts: BTreeSet<String>,
    /// ... and whether there was one in its last report.
    pub(super) reports_a_host: bool,
    pub(super) last_reply: MonoTime,
    /// When it was certainly there without an acceptable answer: it refused our credentials, or the link ended.
    pub(super) last_sign: MonoTime,
    pub(super) info_at: Option<MonoTime>,
    pub(super) announced: bool,
    /// All of INFO is wanted once: the link is new, and who answers may be another process than before, or something is
    /// wrong with the master, and what this server holds decides what is done.
    pub(super) wants_all: bool,
    /// Wake-up asked for last, to notice stalls.
    pub(super) expected_wake: Option<MonoTime>,
    pub(super) last_step: MonoTime,
    /// How late wake-ups are at present.
    pub(super) lag_ms: u64,
}

impl MonitorCore {
    /// A monitor that connects at its first timer.
    #[must_use]
    pub fn new(address: HostPort, assignment: Assignment, now: MonoTime) -> Self {
        Self {
            told: Told::new(now),
            facts: InstanceFacts::new(address, now),
            role_taken: assignment.role,
            assignment,
            assigned_at: now,
            link: Link::Waiting { retry_at: now },
            crash: CrashEvidence::None,
            kill_not_before: now,
            said_failing: false,
            generation: 0,
            newest_generation: 0,
            overdue: None,
            pending_since: None,
            unanswered: Unanswered::default(),
            answered_probe: None,
            no_hand_over_after: None,
            report_asked: now,
            in_flight: None,
            round_trip: crate::observe::infrastructure::RoundTrip::default(),
            role_refused: false,
            blind_since: None,
            failures: 0,
            schedule: Schedule {
                next_probe: now,
                next_info: now,
            },
            listed: None,
            names: Arc::default(),
            listed_raw: Vec::new(),
            followed_raw: None,
            reported_hosts: BTreeSet::new(),
            reports_a_host: false,
            last_reply: now,
            last_sign: now,
            info_at: None,
            announced: true,
            wants_all: true,
            expected_wake: None,
            last_step: now,
            lag_ms: 0,
        }
    }

    /// Takes one input at `now`.
    pub fn step(&mut self, now: MonoTime, input: MonitorInput, effects: &mut Vec<MonitorEffect>) {
        let timer = matches!(input, MonitorInput::Timer);
        let before = self.may_be_news(&input).then(|| self.facts.clone());
        let (evidence, progress) = (self.facts.evidence(), self.facts.progress());
        self.forgive_stall(now, timer);
        self.take(input, before.is_some(), now, effects);
        // What else is known does not make an answer late: that is for the timer, which looks for answers first.
        let may_judge = timer || !self.is_answer_overdue(now);
        if may_judge {
            self.act(now, effects);
        }
        self.update_silence(now);
        self.kill_script(now, effects);
        if may_judge {
            self.judge(now, effects);
        }
        self.announce_role(now, effects);
        while let Some(host) = self.reported_hosts.pop_first() {
            effects.push(MonitorEffect::LookUp(host));
        }
        let change = match before {
            Some(before) => Change::between(&before, &self.facts),
            None if evidence != self.facts.evidence() => Change::News,
            None if progress != self.facts.progress() => Change::Progress,
            None => Change::None,
        };
        self.tell(change, now, effects);
        self.expected_wake = self.poll_timeout(now);
        self.last_step = now;
    }

    fn take(
        &mut self,
        input: MonitorInput,
        may_be_news: bool,
        now: MonoTime,
        effects: &mut Vec<MonitorEffect>,
    ) {
        match input {
            MonitorInput::Assigned(assignment) => {
                let respell = assignment.group != self.assignment.group;
                self.assign(assignment, now);
                if respell {
                    self.take_names(Arc::clone(&self.names), effects);
                }
            }
            MonitorInput::LinkUp { generation } if generation == self.generation => self.link_up(now),
            MonitorInput::LinkFailed { generation, failure } if generation == self.generation => {
                self.announce_failure(failure, effects);
                self.weigh_crash(failure, now);
                self.link_failed(failure, now);
            }
            MonitorInput::Probed {
                generation,
                ping,
                role,
            } if self.is_open(generation) => {
                self.probed(&ping, now);
                self.take_role(role, may_be_news, now, effects);
            }
            MonitorInput::Info(report) if self.is_of_another_process(&report) => self.ask_who_it_is(now),
            MonitorInput::Info(mut report) => {
                self.share_texts(&mut report);
                self.informed(&report, now, effects);
                self.note_shown(&report, false, now);
            }
            MonitorInput::FullInfo(mut report) => {
                self.share_texts(&mut report);
                self.info_at = Some(now);
                self.wants_all = false;
                self.announced = report.replica_announced.unwrap_or(true);
                self.informed(&report, now, effects);
                self.note_shown(&report, true, now);
            }
            MonitorInput::Disconnected => self.link_failed(super::LinkFailure::Closed, now),
            MonitorInput::Moved => self.forget_server(now),
            MonitorInput::RoleSeen(role) => self.role_seen(role, now, effects),
            MonitorInput::ScriptKill(outcome) => self.script_kill(outcome, now),
            MonitorInput::Names(names) => self.take_names(names, effects),
            MonitorInput::LinkUp { .. }
            | MonitorInput::LinkFailed { .. }
            | MonitorInput::Probed { .. }
            | MonitorInput::Timer => {}
        }
    }

    fn tell(&mut self, change: Change, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        let repeat_ms = if self.is_attentive() { 0 } else { self.repeat_ms() };
        match self.told.after(change, self.facts.is_well(), repeat_ms, now) {
            Change::None => {}
            Change::Progress if !self.is_attentive() => effects.push(MonitorEffect::WentOn),
            Change::Progress | Change::Details | Change::News => effects.push(MonitorEffect::Changed),
        }
    }

    /// When to be called with [`MonitorInput::Timer`] next; always in the future or now.
    #[must_use]
    pub fn poll_timeout(&self, now: MonoTime) -> Option<MonoTime> {
        let link = match self.link {
            Link::Waiting { retry_at } => Some(retry_at),
            Link::Connecting => None,
            // The next probe is due whether or not this one is answered by then: the answer moves no timer.
            Link::Up => match self.in_flight {
                Some(sent) if self.schedule.next_probe <= now => Some(sent.plus(self.overdue_after_ms())),
                Some(sent) => Some(sent.plus(self.overdue_after_ms()).min(self.schedule.next_probe)),
                None => Some(self.schedule.next_probe),
            },
        };
        let info = (self.link == Link::Up).then_some(self.schedule.next_info);
        let suspicion = self
            .silence_start()
            .filter(|_| self.facts.silent_since.is_none())
            .map(|since| since.plus(self.suspicion_ms()));
        let verdict = match self.facts.sdown_since {
            _ if self.conditions().in_tilt => None,
            Some(_) => None,
            None => {
                let judgement = judge(&self.facts, &self.assignment, self.own_delay_ms(), now);
                judgement.down.map(|_| now).or(judgement.next)
            }
        };
        [link, info, suspicion, verdict, self.kill_script_at()]
            .into_iter()
            .flatten()
            .min()
            .map(|t| t.max(now))
    }

    /// What [`Self::poll_timeout`] said at the end of the last step.
    #[must_use]
    pub fn next_wake(&self) -> Option<MonoTime> {
        self.expected_wake
    }

    /// The last [`MonitorEffect::Changed`] was for when, and for how far a stream has come: the instance is well, as before.
    #[must_use]
    pub fn repeats_itself(&self) -> bool {
        self.told.repeats_itself
    }

    fn assign(&mut self, assignment: Assignment, now: MonoTime) {
        let afresh = assignment.role != self.assignment.role
            || assignment.config_epoch != self.assignment.config_epoch
            || assignment.master_address != self.assignment.master_address;
        let hurry = assignment.attention > Attention::Calm && !self.is_attentive();
        if assignment.role != self.assignment.role {
            self.role_taken = assignment.role;
        }
        let pace = |of: &Conditions| (of.periods, of.is_sparing, of.many_are_away);
        let is_removed =
            |server| self.assignment.group.contains(server) && !assignment.group.contains(server);
        if self
            .listed
            .as_ref()
            .is_some_and(|listing| listing.replicas.iter().any(is_removed))
        {
            // Only a new report may bring a removed replica back.
            (self.listed, self.listed_raw, self.schedule.next_info) = (None, Vec::new(), now);
        }
        let is_retimed = pace(&assignment.conditions) != pace(self.conditions())
            || assignment.attention == Attention::Coordinated;
        self.assignment = assignment;
        if is_retimed {
            self.schedule.next_info = self.schedule.next_info.min(self.retimed_info(now));
        }
        if afresh {
            self.assigned_at = now;
            self.facts.sdown_since = None;
            self.facts.last_ok = now;
            self.facts.silent_since = None;
            self.facts.class_since = now;
            self.facts.refused_count = 0;
            (self.crash, self.facts.has_vanished) = (CrashEvidence::None, false);
            self.facts.rebooting_since = None;
            (self.facts.script_kill_sent, self.facts.is_unkillable) = (false, false);
            self.pending_since = self.pending_since.map(|_| now);
            self.unanswered.begin_again(now);
            self.last_reply = now;
            self.answered_probe = None;
            self.listed = None;
            if let Some(report) = &mut self.facts.report {
                report.role_since = now;
            }
        }
        self.wants_all |= hurry || afresh;
        if hurry || afresh {
            self.schedule = Schedule {
                next_probe: now,
                next_info: now,
            };
            if let Link::Waiting { retry_at } = &mut self.link {
                *retry_at = (*retry_at).min(now.plus(links::RECONNECT_MS));
            }
        }
    }

    fn probed(&mut self, ping: &PingAnswer, now: MonoTime) {
        let sent = self.in_flight.take();
        if let Some(sent) = sent {
            self.round_trip.measured(now.ms_since(sent));
            self.facts.round_trip_ms = crate::observe::infrastructure::coarse_ms(self.round_trip.get());
        }
        let sent = sent.or_else(|| self.keep_overdue_link());
        self.failures = 0;
        self.last_reply = now;
        let class = classify(ping);
        if self.facts.class == EvidenceClass::Loading && class == EvidenceClass::Alive {
            // Now it can be said what it has loaded.
            self.schedule.next_info = now;
        }
        self.observe(class, now);
        let acceptable = matches!(class, EvidenceClass::Alive | EvidenceClass::Loading);
        self.unanswered.answered(acceptable);
        match class {
            EvidenceClass::Alive | EvidenceClass::Loading => {
                self.facts.last_ok = now;
                self.answered_probe = sent;
                self.pending_since = None;
                (self.facts.script_kill_sent, self.facts.is_unkillable) = (false, false);
            }
            EvidenceClass::Auth => self.pending_since = None,
            _ => {}
        }
        // Sentinel: only a real PONG, neither LOADING nor MASTERDOWN, ends a reboot.
        if class == EvidenceClass::Alive && ping.is_ok() {
            self.facts.rebooting_since = None;
        }
    }

    pub(super) fn observe(&mut self, class: EvidenceClass, now: MonoTime) {
        // Between two refusals nothing was asked: what comes after the last one starts a new silence.
        if [class, self.facts.class].contains(&EvidenceClass::Auth) {
            self.last_sign = now;
        }
        if self.facts.class != class {
            self.facts.class = class;
            self.facts.class_since = now;
        }
        if class != EvidenceClass::Refused {
            self.facts.refused_count = 0;
        }
    }

    /// Connects, probes, asks for INFO, doubts a link that does not answer: whatever is due.
    fn act(&mut self, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        self.doubt_link(now);
        match self.link {
            Link::Waiting { retry_at } if retry_at <= now => self.connect(now, effects),
            Link::Up => self.ask(now, effects),
            Link::Waiting { .. } | Link::Connecting => {}
        }
    }

    fn ask(&mut self, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        if self.in_flight.is_none() && self.schedule.next_probe <= now {
            let with_role = self.wants_role(now);
            self.in_flight = Some(now);
            self.pending_since = self.pending_since.or(Some(now));
            self.schedule.next_probe = self.slots().next_probe(now);
            self.unanswered.asked(u32::from(with_role), now);
            effects.push(MonitorEffect::SendProbe {
                generation: self.generation,
                with_role,
            });
        }
        if self.schedule.next_info <= now {
            let stranger = !self.facts.is_identified();
            // Whether somebody writes to a replica that became a master decides what may be done about it.
            let is_turned = self.assignment.role == ReportedRole::Replica
                && self.facts.role() == Some(ReportedRole::Master);
            let full =
                self.is_all_due(now) || self.wants_all || stranger || is_turned || self.is_new_master();
            self.schedule.next_info = self.next_info(now);
            effects.push(MonitorEffect::SendInfo { full });
        }
    }

    /// A probe that is unanswered for this long makes the instance suspect.
    pub(super) fn suspicion_ms(&self) -> u64 {
        let usual_ms = self.period_ms().saturating_add(self.facts.round_trip_ms);
        usual_ms.clamp(50, self.assignment.down_after_ms.max(50))
    }

    pub(super) fn overdue_after_ms(&self) -> u64 {
        (self.assignment.down_after_ms / 2)
            .max(20)
            .saturating_add(self.own_delay_ms())
    }

    fn judge(&mut self, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        if self.conditions().in_tilt {
            return;
        }
        let verdict = judge(&self.facts, &self.assignment, self.own_delay_ms(), now);
        let name = match (verdict.down, self.facts.sdown_since) {
            (Some(_), None) => {
                self.facts.sdown_since = Some(now);
                EventName::Sdown
            }
            (None, Some(_)) => {
                self.facts.sdown_since = None;
                EventName::SdownEnd
            }
            _ => return,
        };
        effects.push(MonitorEffect::Event(Event::about(name, &self.instance_ref())));
    }

    /// A role that differs from the one last heard, or from the one that it was given since.
    fn announce_role(&mut self, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        let Some(report) = self.facts.report.as_ref().filter(|r| r.at == now) else {
            return;
        };
        let is = report.role;
        if self.role_taken != is {
            self.role_taken = is;
            let agrees = is == self.assignment.role;
            let event = Event::role_change(&self.instance_ref(), is, agrees);
            effects.push(MonitorEffect::Event(event));
        }
    }

    pub(super) fn instance_ref(&self) -> InstanceRef {
        let Assignment {
            master,
            master_address,
            role,
            ..
        } = &self.assignment;
        match role {
            ReportedRole::Master => InstanceRef::master(master, &self.facts.address),
            ReportedRole::Replica => InstanceRef::replica(&self.facts.address, master, master_address),
        }
    }
}

/// Queries.
impl MonitorCore {
    /// Everything known.
    #[must_use]
    pub fn facts(&self) -> &InstanceFacts {
        &self.facts
    }

    /// The assignment in force.
    #[must_use]
    pub fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    /// When the first PING without an acceptable answer was sent, or was tried to be.
    #[must_use]
    pub fn ping_sent_at(&self) -> Option<MonoTime> {
        self.unanswered.since()
    }

    /// When the last probe that was answered acceptably was sent; `None` = none in the present role.
    #[must_use]
    pub fn answered_probe(&self) -> Option<MonoTime> {
        self.answered_probe
    }

    /// The last `INFO` was made after this time, and showed no `FAILOVER` command in progress.
    #[must_use]
    pub fn no_hand_over_after(&self) -> Option<MonoTime> {
        self.no_hand_over_after
    }

    /// Requests without any answer.
    #[must_use]
    pub fn unanswered_count(&self) -> u32 {
        self.unanswered.count()
    }

    /// Last reply of any kind.
    #[must_use]
    pub fn last_reply(&self) -> MonoTime {
        self.last_reply
    }

    /// When INFO last arrived.
    #[must_use]
    pub fn info_at(&self) -> Option<MonoTime> {
        self.info_at
    }

    /// Generation of the present link.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// `replica_announced` of the last INFO.
    #[must_use]
    pub fn announced(&self) -> bool {
        self.announced
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
