//! Tracks a group's Raft proposal while it is in flight, so that it is not made twice.
//!
//! ```text
//! Idle -> Sent -> (applied at an index that this core has not seen) Applied -> Idle
//!             `-> (refused, lost) pause -> Idle          Sent and Applied time out to Idle
//! ```
//!
//! The reply to a proposal can arrive before the resulting state, especially with many groups. Evaluating the old state would then
//! repeat the proposal, and each duplicate entry would delay the new state further.

use crate::time::MonoTime;

/// The stage that made a proposal. Each stage may have one in flight per group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proposer {
    /// The decide stage, which records observations and opens failovers.
    Decide,
    /// The reconcile stage, which commits the steps of a failover.
    Reconciler,
}

/// How long to wait for a proposal's reply, or for the resulting state, before proposing again.
const TIMEOUT_MS: u64 = 2_500;
/// The pause after a refused or lost proposal.
const RETRY_MS: u64 = 50;

/// The state of one stage's proposal for one group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Proposing {
    /// Until when nothing else is proposed; `None` if idle.
    until: Option<MonoTime>,
    /// The log index of the applied proposal, until the engine has seen a state that includes it.
    applied: Option<u64>,
}

impl Proposing {
    pub(crate) fn sent(now: MonoTime) -> Self {
        Self {
            until: Some(now.plus(TIMEOUT_MS)),
            applied: None,
        }
    }

    /// `answer` is the proposal's log index, or `None` if it was refused or lost. `last_applied` is that of the engine's state.
    pub(crate) fn answered(answer: Option<u64>, last_applied: u64, now: MonoTime) -> Self {
        match answer {
            Some(index) if index <= last_applied => Self::default(),
            Some(index) => Self {
                applied: Some(index),
                ..Self::sent(now)
            },
            None => Self {
                until: Some(now.plus(RETRY_MS)),
                applied: None,
            },
        }
    }

    /// Notes that the engine's state has reached `last_applied`. Returns whether that ends the wait.
    pub(crate) fn on_applied(&mut self, last_applied: u64) -> bool {
        let arrived = self.applied.is_some_and(|index| index <= last_applied);
        if arrived {
            *self = Self::default();
        }
        arrived
    }

    /// Until when nothing may be proposed; `None` if a proposal is allowed now.
    pub(crate) fn busy_until(&self, now: MonoTime) -> Option<MonoTime> {
        self.until.filter(|until| *until > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_busy_until_the_resulting_state_arrives() {
        let now = MonoTime(1_000);
        let mut proposing = Proposing::answered(Some(7), 5, now);
        assert!(proposing.busy_until(now).is_some());
        assert!(!proposing.on_applied(6) && proposing.busy_until(now).is_some());
        assert!(proposing.on_applied(7) && proposing.busy_until(now).is_none());
        assert_eq!(Proposing::answered(Some(7), 7, now).busy_until(now), None);
    }

    #[test]
    fn every_wait_times_out() {
        let now = MonoTime(1_000);
        assert_eq!(Proposing::sent(now).busy_until(now.plus(TIMEOUT_MS)), None);
        let unseen = Proposing::answered(Some(7), 5, now);
        assert_eq!(unseen.busy_until(now.plus(TIMEOUT_MS)), None);
        let refused = Proposing::answered(None, 5, now);
        assert_eq!(refused.busy_until(now), Some(now.plus(RETRY_MS)));
        assert_eq!(refused.busy_until(now.plus(RETRY_MS)), None);
    }
}
