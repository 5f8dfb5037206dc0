//! Limits the CPU that membership uses. A step costs about 3 µs per master, so inputs are batched and quiet ticks are skipped.

use sentinel_proto::peer::Statement;

use super::knowledge::Knowledge;
use super::types::{Input, Published, RaftFacts};
use super::{HELLO_WHEN_ENABLED_MS, MAX_STEP_GAP_MS, TICK_MS};
use crate::commit::{Group, State};
use crate::observe::infrastructure::Infrastructure;

/// The next step waits for this many times the duration of the last one ...
const DELAY_FACTOR: u64 = 20;
/// ... but no longer than this, because a busy machine also makes steps slow.
const MAX_DELAY_MS: u64 = 1_000;
/// The limit while a master waits for `EnableFailover`, whose timers need regular steps.
const MAX_FORMING_DELAY_MS: u64 = MAX_STEP_GAP_MS / 2;
/// The limit while nothing happens, and ticks only publish hellos.
const MAX_QUIET_DELAY_MS: u64 = HELLO_WHEN_ENABLED_MS / 2;
/// This many quiet ticks in a row only publish hellos.
const IDLE_TICKS: u8 = 3;
/// Hellos about many masters arrive in bursts of about this length.
const BURST_MS: u64 = 10;

/// The milliseconds from the end of one tick to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TickDelay {
    /// The delay if [`super::MembershipCore::has_input`] is true.
    pub busy_ms: u64,
    /// The delay otherwise, which is at least `busy_ms`.
    pub quiet_ms: u64,
}

/// How long the next change of Raft's status waits, if the last one took `took_ms` to process.
#[must_use]
pub fn status_delay_ms(took_ms: u64) -> u64 {
    took_ms.saturating_mul(DELAY_FACTOR).min(MAX_DELAY_MS)
}

#[derive(Debug)]
pub(super) struct Pace {
    /// An input that needs a full tick has arrived since the last one.
    pub(super) has_input: bool,
    /// How many more ticks may only publish hellos before a full one is due.
    idle_ticks: u8,
}

impl Pace {
    pub(super) fn new() -> Self {
        Self {
            has_input: true,
            idle_ticks: 0,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.has_input && self.idle_ticks > 0
    }

    pub(super) fn input_delay_ms(&self) -> Option<u64> {
        self.is_idle().then_some(BURST_MS)
    }

    /// Notes whether an input, which `known` does not reflect yet, needs a full tick.
    pub(super) fn note(&mut self, known: &Knowledge, input: &Input) {
        self.has_input |= match input {
            Input::Raft(raft) => outline(raft) != outline(&known.raft),
            Input::Measured(measured) => {
                Infrastructure::of(measured).stalled != Infrastructure::of(&known.measured).stalled
            }
            Input::Hello(_, hello) => hello.cluster_id != known.raft.cluster_id,
            Input::Foreign(servers) => *servers != known.foreign,
            Input::Tick
            | Input::HelloTick
            | Input::Masters(_)
            | Input::Roles(..)
            | Input::ForeignHello(..) => false,
            Input::Published(_, result) => *result != Published::Sent,
            _ => true,
        };
    }

    /// `has_timers` says that time alone may trigger a decision.
    pub(super) fn next_tick_delay(&mut self, raft: &RaftFacts, has_timers: bool, took_ms: u64) -> TickDelay {
        let is_enabled = raft.state.membership.enabled.len() >= raft.state.groups.len();
        let masters = u64::try_from(raft.state.groups.len()).unwrap_or(u64::MAX);
        // The delay grows with the number of masters: 0.5 ms each while forming, 2 ms once failover is enabled, and 5 ms if quiet.
        let (scaled_ms, longest_ms) = match is_enabled {
            true => (masters.saturating_mul(2), MAX_DELAY_MS),
            false => (masters / 2, MAX_FORMING_DELAY_MS),
        };
        let busy_ms = status_delay_ms(took_ms).max(scaled_ms).clamp(TICK_MS, longest_ms);
        let quiet_ms = match !std::mem::take(&mut self.has_input) && is_enabled && !has_timers {
            true => masters.saturating_mul(5).min(MAX_QUIET_DELAY_MS).max(busy_ms),
            false => busy_ms,
        };
        self.idle_ticks = match quiet_ms > busy_ms {
            true => self.idle_ticks.checked_sub(1).unwrap_or(IDLE_TICKS),
            false => 0,
        };
        TickDelay { busy_ms, quiet_ms }
    }
}

/// The part of Raft's status that concerns the members, or the number of masters.
fn outline(raft: &RaftFacts) -> impl PartialEq + '_ {
    let (state, membership) = (&raft.state, &raft.state.membership);
    let masters = (
        state.groups.len(),
        membership.enabled.len(),
        &membership.suspended,
    );
    (
        raft.cluster_id,
        raft.raft_leader,
        raft.leads,
        raft.is_reverted,
        &raft.config,
        &state.members,
        masters,
    )
}

/// Whether a new Raft status needs a step before the next tick.
pub(super) fn is_urgent(new: &RaftFacts, old: &RaftFacts) -> bool {
    new.leads != old.leads
        || new.config != old.config
        || new.cluster_id == 0
        || concerns_members(&new.state, &old.state)
        // The next newcomer can be admitted.
        || old.state.last_applied < new.config.index && new.state.last_applied >= new.config.index
        // A learner is catching up, or a dissolving Raft leader waits for the others.
        || new.matched != old.matched && (!new.config.learners.is_empty() || new.dissolve_in_log)
}

/// Most entries only record replication offsets, which do not matter here.
fn concerns_members(new: &State, old: &State) -> bool {
    fn cluster(state: &State) -> impl PartialEq + '_ {
        (
            &state.membership,
            &state.members,
            state.log_version,
            state.groups.len(),
        )
    }
    fn master(group: &Group) -> impl PartialEq + '_ {
        (&group.address, group.config_epoch, group.options.odown_quorum)
    }
    let differs = |group: &Group| {
        old.groups
            .get(&group.name)
            .is_none_or(|before| master(before) != master(group))
    };
    cluster(new) != cluster(old) || new.groups_changed_since(old).any(|group| differs(group))
}

/// Whether a peer's new statement needs a step before the next tick. Details of single masters do not: with many masters one
/// is always changing, and every reply would wake all peers.
pub(super) fn is_urgent_statement(new: &Statement, old: &Statement) -> bool {
    // Naming every field forces a decision about new ones.
    let Statement {
        version,
        myid,
        raft_id,
        cluster_id,
        rank,
        former_memberships,
        monitors_all,
        masters,
        cluster,
        expected_keys,
        config_applied,
        vouched_keys,
    } = new;
    (version, myid, raft_id, cluster_id) != (&old.version, &old.myid, &old.raft_id, &old.cluster_id)
        || (rank, former_memberships, cluster) != (&old.rank, &old.former_memberships, &old.cluster)
        || (monitors_all, expected_keys, config_applied)
            != (&old.monitors_all, &old.expected_keys, &old.config_applied)
        || !masters.keys().eq(old.masters.keys())
        || !vouched_keys.keys().eq(old.vouched_keys.keys())
}
