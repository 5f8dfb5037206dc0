//! How soon the next tick is to come. What one costs grows with the number of names: some 3 us for each.

use super::core::MembershipCore;
use super::types::{Input, Published, RaftFacts};
use super::{HELLO_SETTLED_MS, LOOKS_MS, TICK_MS};
use crate::infrastructure::Infrastructure;

/// Looks at the applied state take one part in so many of the time, and so do ticks ...
const LOOK_SHARE: u64 = 20;
/// ... but the next look, or tick, comes within this: what is slow because the machine is busy would else be waited for.
const LONGEST_REST_MS: u64 = 1_000;
/// ... and within this while a name waits to be settled: the quiet that it waits for counts only between looks.
const LONGEST_UNSETTLED_REST_MS: u64 = LOOKS_MS / 2;
/// While nothing happens to the members of a group that acts on all names, a tick has nothing to do but hellos.
const LONGEST_QUIET_REST_MS: u64 = HELLO_SETTLED_MS / 2;
/// ... and where ticks are further apart for that, so many in a row do nothing else.
const SPARE_TICKS: u8 = 3;
/// The hellos of a crowd are read in bursts that take about so long.
const BURST_MS: u64 = 10;

/// Milliseconds from the end of a tick to the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rest {
    /// Once [`MembershipCore::is_stirred`].
    pub stirred_ms: u64,
    /// Else; never less.
    pub quiet_ms: u64,
}

/// For how many milliseconds what is applied waits after a look at it that took so many.
#[must_use]
pub fn rest_after_look_ms(took_ms: u64) -> u64 {
    took_ms.saturating_mul(LOOK_SHARE).min(LONGEST_REST_MS)
}

impl MembershipCore {
    /// Whether something has happened since [`Self::rest`], beyond hellos of the own group and entries about masters.
    #[must_use]
    pub fn is_stirred(&self) -> bool {
        self.is_stirred
    }

    /// Whether [`Input::Hellos`] will do for the next tick.
    #[must_use]
    pub fn is_resting(&self) -> bool {
        !self.is_stirred && self.spare_ticks > 0
    }

    /// For how many milliseconds further news waits. While nothing else happens, the rest of a burst is not woken for one by one.
    #[must_use]
    pub fn rest_after_news_ms(&self) -> Option<u64> {
        self.is_resting().then_some(BURST_MS)
    }

    pub(super) fn stirs(&self, input: &Input) -> bool {
        match input {
            Input::Raft(raft) => outline(raft) != outline(&self.raft),
            Input::Measured(measured) => {
                Infrastructure::of(measured).stalled != Infrastructure::of(&self.measured).stalled
            }
            Input::Heard(_, hello) => hello.gid != self.raft.gid,
            other => !matches!(
                other,
                Input::Tick | Input::Hellos | Input::Masters(_) | Input::Published(_, Published::Sent)
            ),
        }
    }

    /// To be called after each tick, with how many milliseconds it took. No more than a hundredth of the CPU goes into ticks, and far
    /// less once the group acts on all names.
    pub fn rest(&mut self, took_ms: u64) -> Rest {
        let raft = &self.raft;
        let is_settled = raft.state.membership.settled.len() >= raft.state.groups.len();
        let names = u64::try_from(raft.state.groups.len()).unwrap_or(u64::MAX);
        let (by_names_ms, longest_ms) = match is_settled {
            true => (names.saturating_mul(2), LONGEST_REST_MS),
            false => (names / 2, LONGEST_UNSETTLED_REST_MS),
        };
        let stirred_ms = rest_after_look_ms(took_ms)
            .max(by_names_ms)
            .clamp(TICK_MS, longest_ms);
        // Else something may happen by time alone.
        let is_whole = raft.raft_leader.is_some()
            && raft.config.learners.is_empty()
            && self.surplus_voter().is_none()
            && self.reasons.is_empty();
        let quiet_ms = match !std::mem::take(&mut self.is_stirred) && is_settled && is_whole {
            true => names.saturating_mul(5).min(LONGEST_QUIET_REST_MS).max(stirred_ms),
            false => stirred_ms,
        };
        self.spare_ticks = match quiet_ms > stirred_ms {
            true => self.spare_ticks.checked_sub(1).unwrap_or(SPARE_TICKS),
            false => 0,
        };
        Rest { stirred_ms, quiet_ms }
    }
}

/// What of the facts is about the members, or the number of names.
fn outline(raft: &RaftFacts) -> impl PartialEq + '_ {
    let (state, membership) = (&raft.state, &raft.state.membership);
    let names = (
        state.groups.len(),
        membership.settled.len(),
        &membership.suspended,
    );
    (
        raft.gid,
        raft.raft_leader,
        raft.leads,
        raft.is_reverted,
        &raft.config,
        &state.members,
        names,
    )
}
