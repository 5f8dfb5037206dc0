//! What a monitor shows of itself.

use super::core::MonitorCore;
use super::types::Assignment;
use crate::instance::InstanceFacts;
use crate::time::MonoTime;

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
