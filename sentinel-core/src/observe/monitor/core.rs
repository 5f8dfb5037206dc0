//! The state machine of one monitor. It routes each input to the parts that own the state, and then does whatever is due.

use std::sync::Arc;

use sentinel_proto::EvidenceClass;
use sentinel_proto::event::{Event, EventName};
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::HostPort;

use super::links::Link;
use super::periods::Conditions;
use super::publication::{Change, Publication};
use super::reports::{Reports, classify};
use super::schedule::Schedule;
use super::script_kill::ScriptKiller;
use super::sdown::{Judgement, judge};
use super::server::Server;
use super::silence::Silence;
use super::stalls::Stalls;
use super::types::{Assignment, LinkFailure, MonitorEffect, MonitorInput, PingAnswer, RoleAnswer};
use crate::model::hostnames::Hostnames;
use crate::model::instance::InstanceFacts;
use crate::time::MonoTime;

/// How long the first probe of a new master may take on the link that was opened before its promotion.
const NEW_MASTER_ANSWERS_MS: u64 = 500;

/// Monitors one server.
#[derive(Debug)]
pub struct MonitorCore {
    server: Server,
    link: Link,
    schedule: Schedule,
    silence: Silence,
    stalls: Stalls,
    reports: Reports,
    script_killer: ScriptKiller,
    publication: Publication,
}

impl MonitorCore {
    /// A monitor that connects at its first timer.
    #[must_use]
    pub fn new(address: HostPort, assignment: Assignment, now: MonoTime) -> Self {
        Self {
            reports: Reports::new(assignment.role, now),
            server: Server {
                facts: InstanceFacts::new(address, now),
                assignment,
            },
            link: Link::new(now),
            schedule: Schedule::new(now),
            silence: Silence::new(now),
            stalls: Stalls::new(now),
            script_killer: ScriptKiller::default(),
            publication: Publication::new(now),
        }
    }

    /// Takes one input at `now`.
    pub fn step(&mut self, now: MonoTime, input: MonitorInput, effects: &mut Vec<MonitorEffect>) {
        let is_timer = matches!(input, MonitorInput::Timer);
        let is_info = matches!(input, MonitorInput::Info(_) | MonitorInput::FullInfo(_));
        let before = self
            .reports
            .may_change_facts(&self.server, &input)
            .then(|| self.facts().clone());
        let (evidence, progress) = (self.facts().evidence(), self.facts().progress());
        let lost_ms = self.stalls.step_began(&self.server, is_timer, now);
        // Only a reply ends SDOWN.
        if let Some(lost_ms) = lost_ms.filter(|_| self.facts().sdown_since.is_none()) {
            self.silence.discount(&mut self.server.facts, lost_ms, now);
        }
        let refused_count = self.facts().refused_count;
        self.take(input, before.is_some(), now, effects);
        // A refusal that is read at the end of a stall may be from before it.
        if lost_ms.is_none() && self.facts().refused_count > refused_count {
            self.silence.restore_since_first_refusal(&mut self.server.facts);
        }
        // Only the timer may conclude that a reply is late, because the caller reads the socket before it.
        let may_judge = is_timer || !self.is_answer_overdue(now);
        if may_judge {
            self.act(now, effects);
        }
        self.silence.update(&mut self.server, &self.link, now);
        self.script_killer.send_if_due(&mut self.server, now, effects);
        if may_judge {
            self.update_sdown(now, effects);
        }
        self.reports.announce_role(&self.server, now, effects);
        self.reports.addresses.request_lookups(effects);
        let change = match before {
            _ if is_info && std::mem::take(&mut self.publication.awaits_info) => Change::Significant,
            Some(before) => Change::between(&before, self.facts()),
            None if evidence != self.facts().evidence() => Change::Significant,
            None if progress != self.facts().progress() => Change::Progress,
            None => Change::None,
        };
        self.publish(change, now, effects);
        self.stalls.step_ended(self.poll_timeout(now), now);
    }

    fn take(
        &mut self,
        input: MonitorInput,
        may_change_facts: bool,
        now: MonoTime,
        effects: &mut Vec<MonitorEffect>,
    ) {
        let server = &mut self.server;
        match input {
            MonitorInput::Assigned(assignment) => self.assign(assignment, now, effects),
            MonitorInput::LinkUp { generation } if generation == self.link.generation() => {
                self.silence.end_local_fault(&mut server.facts, now);
                self.link.connected(server);
                server.forget_process();
                self.schedule.start_over(now);
            }
            MonitorInput::Renamed => self.schedule.start_over(now),
            MonitorInput::LinkFailed { generation, failure } if generation == self.link.generation() => {
                if failure == LinkFailure::Closed && self.link.is_up() {
                    server.note_close();
                }
                server.note_failure(failure);
                self.link.announce_failure(server, failure, effects);
                self.link.update_crash_evidence(
                    server,
                    self.reports.addresses.lists_replicas(),
                    failure,
                    now,
                );
                self.link_failed(failure, now);
            }
            MonitorInput::Probed {
                generation,
                ping,
                role,
            } if self.link.is_open(generation) => {
                self.take_ping(&ping, now);
                match role {
                    RoleAnswer::Role(role) if may_change_facts => self.take_role(role, now, effects),
                    RoleAnswer::Role(role) => self.reports.take_offset(&mut self.server, &role, now),
                    RoleAnswer::Refused => self.schedule.role_was_refused(),
                    RoleAnswer::NotAsked | RoleAnswer::Unusable => {}
                }
            }
            MonitorInput::Info(report) if server.is_of_another_process(&report) => {
                server.forget_process();
                self.schedule.ask_full_info(now);
            }
            MonitorInput::Info(mut report) => self.take_info(&mut report, false, now, effects),
            MonitorInput::FullInfo(mut report) => {
                self.schedule.full_info_arrived(now);
                self.take_info(&mut report, true, now, effects);
            }
            MonitorInput::Disconnected => self.link_failed(LinkFailure::Closed, now),
            MonitorInput::Moved => {
                server.forget();
                self.link_failed(LinkFailure::Closed, now);
            }
            MonitorInput::RoleSeen(role) => self.take_role(role, now, effects),
            MonitorInput::ScriptKill(outcome) => self.script_killer.take_reply(server, outcome, now),
            MonitorInput::Hostnames(names) => self.reports.addresses.take_hostnames(server, names, effects),
            MonitorInput::LinkUp { .. }
            | MonitorInput::LinkFailed { .. }
            | MonitorInput::Probed { .. }
            | MonitorInput::Timer => {}
        }
    }

    fn assign(&mut self, new: Assignment, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        let old = std::mem::replace(&mut self.server.assignment, new);
        let new = &self.server.assignment;
        let is_switched = new.role != old.role
            || new.config_epoch != old.config_epoch
            || new.master_address != old.master_address;
        let has_new_addresses = new.group != old.group;
        if new.role != old.role {
            self.reports.role_assigned(new.role);
        }
        if self.reports.addresses.forget_removed(&old, new) {
            self.schedule.ask_info(now);
        }
        let pace = |of: &Conditions| (of.periods, of.is_throttled, of.many_are_unreachable);
        if pace(&new.conditions) != pace(&old.conditions) {
            self.schedule.periods_changed(&self.server, now);
        }
        if is_switched || new.is_probing_fast() && !old.is_probing_fast() {
            self.schedule.ask_everything(now);
            self.link.reconnect_soon(now);
        }
        if is_switched {
            self.publication.awaits_info = true;
            self.server.reset_evidence(now);
            self.link.reset_evidence(now);
            self.silence.restart(now);
            self.reports.set_answered_probe(None);
            self.reports.addresses.forget_listing();
        }
        if has_new_addresses {
            let names = Arc::clone(self.hostnames());
            self.reports
                .addresses
                .take_hostnames(&mut self.server, names, effects);
        }
    }

    fn link_failed(&mut self, failure: LinkFailure, now: MonoTime) {
        self.silence
            .link_failed(&mut self.server.facts, failure, self.link.is_up(), now);
        self.link.failed(&mut self.server, failure, now);
    }

    fn take_ping(&mut self, ping: &PingAnswer, now: MonoTime) {
        let class = classify(ping);
        let is_acceptable = matches!(class, EvidenceClass::Alive | EvidenceClass::Loading);
        let sent = self.link.replied(&mut self.server, is_acceptable, now);
        if sent.is_some() {
            self.silence.ignore_local_fault();
        }
        let facts = &mut self.server.facts;
        if facts.class == EvidenceClass::Loading && class == EvidenceClass::Alive {
            // `INFO` now shows what it has loaded.
            self.schedule.ask_info(now);
        }
        self.silence.replied(facts, class, now);
        if is_acceptable {
            (facts.last_ok, facts.script_kill_sent, facts.is_unkillable) = (now, false, false);
            self.reports.set_answered_probe(sent);
        }
        // As in Redis Sentinel, only `PONG` ends a reboot, and `LOADING` or `MASTERDOWN` does not.
        if class == EvidenceClass::Alive && ping.is_ok() {
            facts.rebooting_since = None;
        }
    }

    fn take_role(&mut self, role: RoleReport, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        if matches!(role, RoleReport::Sentinel { .. }) {
            self.silence
                .observe(&mut self.server.facts, EvidenceClass::ErrorReply, now);
        }
        self.reports
            .take_role(&mut self.server, &mut self.schedule, role, now, effects);
    }

    fn take_info(
        &mut self,
        info: &mut InstanceReport,
        is_full: bool,
        now: MonoTime,
        effects: &mut Vec<MonitorEffect>,
    ) {
        let (server, schedule) = (&mut self.server, &mut self.schedule);
        server.reuse_strings(info);
        self.reports.take_info(server, schedule, info, now, effects);
        self.reports.update_snapshot(server, schedule, info, is_full, now);
    }

    /// Reconnects, probes and asks for `INFO`, as far as each is due.
    fn act(&mut self, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        if self.link.give_up_if_overdue(self.give_up_after_ms(), now) {
            self.silence
                .observe(&mut self.server.facts, EvidenceClass::Hung, now);
            self.server.facts.connected = false;
        }
        if !self.link.is_up() {
            let overdue_ms = self.overdue_after_ms();
            return self.link.connect_if_due(&self.server, overdue_ms, now, effects);
        }
        if self.link.in_flight().is_none() && self.schedule.next_probe() <= now {
            let with_role = self
                .schedule
                .wants_role(&self.server, self.silence_start().is_some(), now);
            self.silence.probe_sent(now);
            self.schedule.probe_sent(&self.server, now);
            effects.push(self.link.send_probe(with_role, now));
        }
        effects.extend(self.schedule.take_info(&self.server, now));
    }

    fn update_sdown(&mut self, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        let Some(judgement) = self.judgement(now) else {
            return;
        };
        let name = match (judgement.down, self.facts().sdown_since) {
            (Some(_), None) => EventName::Sdown,
            (None, Some(_)) => EventName::SdownEnd,
            _ => return,
        };
        self.server.facts.sdown_since = judgement.down.map(|_| now);
        effects.push(MonitorEffect::Event(Event::about(
            name,
            &self.server.instance_ref(),
        )));
    }

    fn publish(&mut self, change: Change, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        let Server { facts, assignment } = &self.server;
        let repeat_ms = if assignment.is_probing_fast() {
            0
        } else {
            assignment.repeat_ms()
        };
        match self.publication.after(change, facts.is_healthy(), repeat_ms, now) {
            Change::None => {}
            Change::Progress if !assignment.is_probing_fast() => effects.push(MonitorEffect::Progressed),
            Change::Progress | Change::Details | Change::Significant => effects.push(MonitorEffect::Changed),
        }
    }

    /// `None` in TILT, when SDOWN does not change.
    fn judgement(&self, now: MonoTime) -> Option<Judgement> {
        let Server { facts, assignment } = &self.server;
        // No reply can be waiting in this process from a server that refuses connections.
        let is_certain = facts.class == EvidenceClass::Refused || facts.sdown_since.is_some();
        let own_delay_ms = if is_certain {
            0
        } else {
            self.stalls.own_delay_ms(&self.server)
        };
        (!assignment.conditions.in_tilt).then(|| judge(facts, assignment, own_delay_ms, now))
    }

    fn silence_start(&self) -> Option<MonoTime> {
        self.silence.start(self.facts(), self.link.is_up())
    }

    fn overdue_after_ms(&self) -> u64 {
        (self.assignment().down_after_ms / 2)
            .max(20)
            .saturating_add(self.stalls.own_delay_ms(&self.server))
    }

    /// When a second link is tried. A promotion closes the first, but a forked child of the server can keep it open and silent.
    fn give_up_after_ms(&self) -> u64 {
        let is_new_master = self.assignment().role == ReportedRole::Master && self.answered_probe().is_none();
        match is_new_master {
            true => self.overdue_after_ms().min(
                NEW_MASTER_ANSWERS_MS
                    .saturating_add(self.facts().round_trip_ms)
                    .saturating_add(self.stalls.own_delay_ms(&self.server)),
            ),
            false => self.overdue_after_ms(),
        }
    }

    /// Whether a reply is late. An overloaded process finds its timer and the reply at the same moment, so the caller must read
    /// what has arrived before it runs the timer.
    #[must_use]
    pub fn is_answer_overdue(&self, now: MonoTime) -> bool {
        let asked = match self.link.is_connecting() {
            true => self.silence_start(),
            false => self.link.in_flight(),
        };
        asked.is_some_and(|at| now.ms_since(at) >= self.server.suspicion_ms())
    }

    /// When the next [`MonitorInput::Timer`] is due. It is never in the past.
    #[must_use]
    pub fn poll_timeout(&self, now: MonoTime) -> Option<MonoTime> {
        let link = self
            .link
            .due_at(self.schedule.next_probe(), self.give_up_after_ms(), now);
        let info = self.link.is_up().then_some(self.schedule.next_info());
        let suspicion = self
            .silence_start()
            .filter(|_| self.facts().silent_since.is_none())
            .map(|since| since.plus(self.server.suspicion_ms()));
        let sdown = self
            .judgement(now)
            .filter(|_| self.facts().sdown_since.is_none())
            .and_then(|judgement| judgement.down.map(|_| now).or(judgement.next));
        [
            link,
            info,
            suspicion,
            sdown,
            self.script_killer.due_at(&self.server),
        ]
        .into_iter()
        .flatten()
        .min()
        .map(|at| at.max(now))
    }
}

/// Queries.
impl MonitorCore {
    /// The result of [`Self::poll_timeout`] at the end of the last step.
    #[must_use]
    pub fn next_wake(&self) -> Option<MonoTime> {
        self.stalls.expected_wake()
    }

    /// Whether the last [`MonitorEffect::Changed`] was routine: the server is still healthy, and only times and counters moved.
    #[must_use]
    pub fn is_routine_update(&self) -> bool {
        self.publication.was_routine
    }

    /// The host name lookups in use, so that the caller can detect newer ones.
    #[must_use]
    pub fn hostnames(&self) -> &Arc<Hostnames> {
        self.reports.addresses.hostnames()
    }

    /// The server's master, exactly as the server reports it.
    #[must_use]
    pub fn followed_raw(&self) -> Option<&HostPort> {
        self.reports.addresses.followed_raw()
    }

    /// Everything observed about the server.
    #[must_use]
    pub fn facts(&self) -> &InstanceFacts {
        &self.server.facts
    }

    /// The assignment in force.
    #[must_use]
    pub fn assignment(&self) -> &Assignment {
        &self.server.assignment
    }

    /// When the first PING without an acceptable reply was sent or attempted.
    #[must_use]
    pub fn ping_sent_at(&self) -> Option<MonoTime> {
        self.link.unanswered().since()
    }

    /// When the last acceptably answered probe was sent; `None` if there was none in the current role.
    #[must_use]
    pub fn answered_probe(&self) -> Option<MonoTime> {
        self.reports.answered_probe()
    }

    /// The number of requests without a reply.
    #[must_use]
    pub fn unanswered_count(&self) -> u32 {
        self.link.unanswered().count()
    }

    /// When the last reply of any kind arrived.
    #[must_use]
    pub fn last_reply(&self) -> MonoTime {
        self.silence.last_reply()
    }

    /// When INFO last arrived.
    #[must_use]
    pub fn info_at(&self) -> Option<MonoTime> {
        self.schedule.info_at()
    }

    /// Generation of the present link.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.link.generation()
    }

    /// `replica_announced` of the last INFO.
    #[must_use]
    pub fn announced(&self) -> bool {
        self.reports.announced()
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
