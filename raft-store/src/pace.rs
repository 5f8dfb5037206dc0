//! When a node that has nothing to do is woken. Each time costs far more than what is done then, for the caches are cold.
//!
//! openraft's clock ticks a hundred times a second, to find out whether an election or a heartbeat is due. It stands still while that is
//! known not to be so:
//!
//! | This node | is woken |
//! |---|---|
//! | follows, and has just heard its raft_leader | by the next heartbeat, or before an election can be due |
//! | leads, and a majority answered its last heartbeat | for the next one, which comes after twice the usual time |
//! | anything else | by openraft's clock, and every [`LOOK_EVERY`] |

use std::time::Duration;

use crate::clock::Instant;
use crate::settings::RaftSettings;
use crate::status::{RaftRole, RaftStatus};

/// How often a status is computed unless all is calm: silence is a change too. Progress of the log is told of no more often.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// What openraft's clock does until the next look.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clock {
    /// It ticks.
    Ticks,
    /// It stands still.
    Rests,
    /// ... and a heartbeat is to be sent now.
    Beat,
}

/// See the module's description.
#[derive(Debug)]
pub(crate) struct Pace {
    /// Between two heartbeats that are answered.
    calm: Duration,
    /// No election is due so soon after a heartbeat.
    soonest: Duration,
    looked: Instant,
    /// Of the next look, if the log does not move.
    rest: Instant,
    /// When the last heartbeat was asked for from here.
    beat: Option<Instant>,
}

impl Pace {
    pub(crate) fn new(settings: &RaftSettings, now: Instant) -> Self {
        let (heartbeat, soonest) = (settings.heartbeat_ms, settings.election_timeout_ms.0);
        Self {
            calm: Duration::from_millis((soonest / 2).clamp(heartbeat, heartbeat.saturating_mul(2))),
            soonest: Duration::from_millis(soonest),
            looked: now,
            rest: now + LOOK_EVERY,
            beat: None,
        }
    }

    /// Whether the last look is long enough ago.
    pub(crate) fn may_look(&self, now: Instant) -> bool {
        now >= self.looked + LOOK_EVERY
    }

    /// When to look at the latest. `has_moved`: the log has, since the last look.
    pub(crate) fn next_look(&self, has_moved: bool) -> Instant {
        match has_moved {
            true => self.rest.min(self.looked + LOOK_EVERY),
            false => self.rest,
        }
    }

    /// Takes in what a look showed.
    pub(crate) fn looked(&mut self, status: &RaftStatus, now: Instant) -> Clock {
        let is_within = |age_ms: Option<u64>, time| age_ms.is_some_and(|ms| Duration::from_millis(ms) < time);
        // A heartbeat that is a little late is waited for.
        let patience = self.calm + self.calm / 2;
        let is_led = is_within(status.leader_heard_ms, self.soonest.saturating_sub(patience));
        let is_followed = is_within(status.quorum_ack_age_ms, patience);
        let (beat, role) = (
            self.beat.take(),
            Some(status.role).filter(|_| status.has_majority),
        );
        self.looked = now;
        let clock;
        (clock, self.rest) = match role {
            Some(RaftRole::Follower | RaftRole::Learner) if is_led => (Clock::Rests, now + patience),
            Some(RaftRole::Leader) if is_followed => {
                let recent = beat.filter(|at| now < *at + self.calm);
                self.beat = recent.or(Some(now));
                let clock = recent.map_or(Clock::Beat, |_| Clock::Rests);
                (clock, recent.unwrap_or(now) + self.calm)
            }
            _ => (Clock::Ticks, now + LOOK_EVERY),
        };
        clock
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::now;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn status(role: RaftRole, age_ms: u64) -> RaftStatus {
        RaftStatus {
            role,
            has_majority: true,
            leader_heard_ms: Some(age_ms),
            quorum_ack_age_ms: Some(age_ms),
            ..RaftStatus::default()
        }
    }

    #[test]
    fn the_clock_of_a_follower_ticks_again_before_an_election_can_be_due() {
        let (settings, start) = (RaftSettings::default(), now());
        let mut pace = Pace::new(&settings, start);
        assert_eq!(pace.looked(&status(RaftRole::Follower, 0), start), Clock::Rests);
        assert_eq!(pace.next_look(true), start + LOOK_EVERY);
        for age_ms in 0..1_000 {
            if pace.looked(&status(RaftRole::Follower, age_ms), start + ms(age_ms)) == Clock::Rests {
                assert!(pace.next_look(false) <= start + ms(settings.election_timeout_ms.0));
            }
        }
    }

    #[test]
    fn a_raft_leader_beats_by_itself_as_long_as_it_is_answered() {
        let start = now();
        let mut pace = Pace::new(&RaftSettings::default(), start);
        let mut look = |at_ms, age_ms| {
            let clock = pace.looked(&status(RaftRole::Leader, age_ms), start + ms(at_ms));
            (clock, pace.next_look(false) - start)
        };
        assert_eq!(look(0, 0), (Clock::Beat, ms(100)));
        assert_eq!(
            look(60, 60),
            (Clock::Rests, ms(100)),
            "a look puts off no heartbeat"
        );
        assert_eq!(look(100, 100), (Clock::Beat, ms(200)));
        assert_eq!(look(200, 200), (Clock::Ticks, ms(250)));
    }
}
