//! Measures how long a server has given no acceptable reply, and records the class of its last reply or failure.

use sentinel_proto::EvidenceClass;

use super::server::Server;
use super::types::LinkFailure;
use crate::model::instance::InstanceFacts;
use crate::time::MonoTime;

#[derive(Debug)]
pub(super) struct Silence {
    /// When the oldest probe without an acceptable reply was sent. It survives reconnects.
    pending_since: Option<MonoTime>,
    /// Since when a fault of this host has prevented connecting. Nothing is learned about the server meanwhile.
    local_fault_since: Option<MonoTime>,
    last_reply: MonoTime,
    /// When the server last showed that it exists without an acceptable reply: it refused our credentials, or closed the link.
    last_sign: MonoTime,
    /// When the present run of refused connections began.
    refused_since: MonoTime,
}

impl Silence {
    pub(super) fn new(now: MonoTime) -> Self {
        Self {
            pending_since: None,
            local_fault_since: None,
            last_reply: now,
            last_sign: now,
            refused_since: now,
        }
    }

    pub(super) fn last_reply(&self) -> MonoTime {
        self.last_reply
    }

    pub(super) fn restart(&mut self, now: MonoTime) {
        (self.pending_since, self.last_reply) = (self.pending_since.map(|_| now), now);
    }

    pub(super) fn probe_sent(&mut self, now: MonoTime) {
        self.pending_since.get_or_insert(now);
    }

    pub(super) fn replied(&mut self, facts: &mut InstanceFacts, class: EvidenceClass, now: MonoTime) {
        self.last_reply = now;
        self.observe(facts, class, now);
        if matches!(
            class,
            EvidenceClass::Alive | EvidenceClass::Loading | EvidenceClass::Auth
        ) {
            self.pending_since = None;
        }
    }

    pub(super) fn observe(&mut self, facts: &mut InstanceFacts, class: EvidenceClass, now: MonoTime) {
        // No probe is sent between authentication failures, so a new silence starts after the last one.
        if [class, facts.class].contains(&EvidenceClass::Auth) {
            self.last_sign = now;
        }
        if facts.class != class {
            facts.class = class;
            facts.class_since = now;
        }
        if class != EvidenceClass::Refused {
            facts.refused_count = 0;
        }
    }

    pub(super) fn link_failed(
        &mut self,
        facts: &mut InstanceFacts,
        failure: LinkFailure,
        was_up: bool,
        now: MonoTime,
    ) {
        if failure == LinkFailure::OurFault {
            // A server that is already down stays down.
            if facts.sdown_since.is_none() && self.local_fault_since.is_none() {
                self.local_fault_since = Some(now);
                self.observe(facts, failure.class(), now);
            }
            return;
        }
        self.end_local_fault(facts, now);
        match failure {
            LinkFailure::Closed | LinkFailure::Reset if was_up => self.last_sign = now,
            LinkFailure::Auth => self.replied(facts, failure.class(), now),
            _ => self.observe(facts, failure.class(), now),
        }
        if failure == LinkFailure::Refused {
            if facts.refused_count == 0 {
                self.refused_since = now;
            }
            facts.refused_count = facts.refused_count.saturating_add(1);
        }
    }

    /// The time in which this host could not connect is not the server's silence.
    pub(super) fn end_local_fault(&mut self, facts: &mut InstanceFacts, now: MonoTime) {
        if let Some(since) = self.local_fault_since.take() {
            self.observe(facts, EvidenceClass::Unknown, now);
            self.discount(facts, now.ms_since(since), now);
        }
    }

    /// An older link still works, so it does not matter that this host cannot make a new one.
    pub(super) fn ignore_local_fault(&mut self) {
        self.local_fault_since = None;
    }

    /// Another attempt was refused. This node's stalls since the first refusal count as the server's silence after all.
    pub(super) fn restore_since_first_refusal(&mut self, facts: &mut InstanceFacts) {
        let restore = |at: MonoTime| at.min(self.refused_since);
        self.pending_since = self.pending_since.map(restore);
        (facts.last_ok, facts.class_since) = (restore(facts.last_ok), restore(facts.class_since));
        facts.silent_since = facts.silent_since.map(restore);
    }

    /// Takes `lost_ms` off the silence.
    pub(super) fn discount(&mut self, facts: &mut InstanceFacts, lost_ms: u64, now: MonoTime) {
        let shift = |at: MonoTime| at.plus(lost_ms).min(now);
        self.pending_since = self.pending_since.map(shift);
        facts.last_ok = shift(facts.last_ok);
        facts.class_since = shift(facts.class_since);
        facts.silent_since = facts.silent_since.map(shift);
    }

    /// When the silence began, if a reply is awaited or the link is broken. Wrong credentials are our fault, and never count.
    pub(super) fn start(&self, facts: &InstanceFacts, is_link_up: bool) -> Option<MonoTime> {
        if self.local_fault_since.is_some() {
            return None;
        }
        let is_broken = !is_link_up && facts.class != EvidenceClass::Auth;
        self.pending_since
            .or_else(|| is_broken.then_some(facts.last_ok.max(self.last_sign)))
    }

    /// Marks the server as suspect after enough silence. It stays so until it replies, because suspicion changes the probe period,
    /// which changes the threshold, so the state would oscillate.
    pub(super) fn update(&self, server: &mut Server, link: &super::links::Link, now: MonoTime) {
        let (threshold_ms, facts) = (server.suspicion_ms(), &mut server.facts);
        let is_certain = link.has_failed() || facts.sdown_since.is_some();
        facts.silent_since = self.start(facts, link.is_up()).filter(|since| {
            is_certain || facts.silent_since == Some(*since) || now.ms_since(*since) >= threshold_ms
        });
    }
}
