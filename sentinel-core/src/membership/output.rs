//! Collects the effects of one membership step, and tracks unanswered requests to Raft so that they are not sent twice.

use std::collections::BTreeMap;

use sentinel_proto::types::MasterName;

use super::reasons::Reason;
use super::types::{ConfigChange, Effect, Topic};
use crate::commit::Command;
use crate::time::MonoTime;

/// An unanswered proposal or configuration change is repeated after this.
const RETRY_MS: u64 = 5_000;

/// Why failover is not enabled for a master, or for all of them under `None`.
pub(super) type Reasons = BTreeMap<Option<MasterName>, Reason>;

/// The requests that Raft has not answered, and when each was made.
#[derive(Debug, Default)]
pub(super) struct Pending {
    pub(super) proposals: BTreeMap<Topic, MonoTime>,
    pub(super) change: Option<MonoTime>,
}

impl Pending {
    pub(super) fn expire(&mut self, now: MonoTime) {
        self.proposals.retain(|_, at| now.ms_since(*at) < RETRY_MS);
        self.change = self.change.filter(|at| now.ms_since(*at) < RETRY_MS);
    }
}

/// Collects the effects of a step.
pub(super) struct Output<'a> {
    pub(super) now: MonoTime,
    pub(super) pending: &'a mut Pending,
    pub(super) reasons: &'a mut Reasons,
    pub(super) effects: &'a mut Vec<Effect>,
}

impl Output<'_> {
    pub(super) fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    pub(super) fn log(&mut self, text: String) {
        self.push(Effect::Log(text));
    }

    /// Does nothing while a proposal on the same topic is in flight.
    pub(super) fn propose(&mut self, topic: Topic, commands: Vec<Command>) {
        if !self.is_proposing(&topic) {
            self.pending.proposals.insert(topic.clone(), self.now);
            self.push(Effect::Propose(topic, commands));
        }
    }

    pub(super) fn is_proposing(&self, topic: &Topic) -> bool {
        self.pending.proposals.contains_key(topic)
    }

    /// Changes the configuration that has log index `index`.
    pub(super) fn change(&mut self, change: ConfigChange, index: u64) {
        self.pending.change = Some(self.now);
        self.push(Effect::Change(change, index));
    }
}
