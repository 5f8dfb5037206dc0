//! Decides whether an address query waits for a planned failover.
//!
//! The old master closes its clients just before the switch is committed. They ask for the address at once, and would reconnect
//! to a read-only server. Before that it pauses writes, so the first write of a new client would wait, and fail with the close.

use sentinel_proto::types::{HostPort, WallTime};

use crate::clients::stale_reads::ServerObservation;
use crate::commit::{Group, Phase, State};
use crate::deadlines::{ANSWERING_MS, LONGEST_SILENCE_MS};
use crate::model::instance::ReportedRole;
use crate::time::MonoTime;

/// Covers a whole failover on a local network.
const MIN_WAIT_MS: u64 = 50;

/// Whether a planned failover of this master, or of any master, is about to switch.
#[must_use]
pub fn is_pending(state: &State, master: Option<&str>) -> bool {
    let is_switching = |group: &Group| {
        let plan = group.plan.as_ref();
        plan.is_some_and(|plan| plan.cause.is_requested() && !matches!(plan.phase, Phase::Switched { .. }))
    };
    match master {
        Some(name) => state.groups.get(name).is_some_and(|group| is_switching(group)),
        None => state.groups.values().any(|group| is_switching(group)),
    }
}

/// Whether the failover is making progress, with a replica that answers. A paused master looks like any other, so this
/// stands for the pause. It is false if the wall clocks of the sentinels disagree.
fn is_advancing(group: &Group, answers: impl Fn(&HostPort) -> bool, wall: WallTime) -> bool {
    let is_recent = |step: WallTime| wall.0.abs_diff(step.0) < LONGEST_SILENCE_MS;
    group.plan.as_ref().is_some_and(|plan| {
        plan.decided_at().is_some_and(is_recent)
            && match plan.phase.replica() {
                Some(chosen) => answers(chosen),
                // `durability sync` pauses before it chooses.
                None => group.replicas.keys().any(answers),
            }
    })
}

/// A client's query for an address.
#[derive(Debug, Clone, Copy)]
pub struct Query<'a> {
    /// `None` asks for all masters.
    pub master: Option<&'a str>,
    /// When its wait began.
    pub asked_at: MonoTime,
    /// The same time by the wall clock.
    pub wall: WallTime,
}

impl Query<'_> {
    /// The group whose master decides the wait. A list of several masters must not wait long for one of them.
    #[must_use]
    pub fn group<'s>(&self, state: &'s State) -> Option<&'s Group> {
        let group = match self.master {
            Some(name) => state.groups.get(name),
            None => state.groups.values().next().filter(|_| state.groups.len() == 1),
        };
        group.map(|group| &**group)
    }

    /// Whether the answer still waits. `observed` is the master of [`Self::group`], and `answered_probe` gives
    /// [`ServerObservation::answered_probe`] for its replicas.
    ///
    /// The old master is returned only if the failover stalls, and a later probe shows that the master has kept its clients. The plan's
    /// phase does not show that, because `durability sync` parks before it chooses, and this sentinel may apply the choice late.
    #[must_use]
    pub fn waits(
        &self,
        state: &State,
        observed: Option<ServerObservation<'_>>,
        answered_probe: impl Fn(&HostPort) -> Option<MonoTime>,
        now: MonoTime,
    ) -> bool {
        if !is_pending(state, self.master) {
            return false;
        }
        if now.ms_since(self.asked_at) < MIN_WAIT_MS {
            return true;
        }
        let Some(group) = self.group(state) else {
            return false;
        };
        let answers = |replica: &HostPort| {
            answered_probe(replica).is_some_and(|sent| now.ms_since(sent) < ANSWERING_MS)
        };
        match observed {
            Some(master) if self.is_still_master(master) => is_advancing(group, answers, self.wall),
            _ => true,
        }
    }

    /// Whether the server has answered, as a master, a probe that was sent after this query.
    fn is_still_master(&self, server: ServerObservation<'_>) -> bool {
        server.role == Some(ReportedRole::Master)
            && server.answered_probe.is_some_and(|sent| sent > self.asked_at)
    }
}

#[cfg(test)]
mod tests {
    use crate::commit::payload::OpenFailover;
    use sentinel_proto::types::{MasterName, NodeId};

    use super::*;
    use crate::commit::{Command, PlanCause, apply};
    use crate::fixture::{at, name, options, three_nodes};

    const ALL: Query<'_> = Query {
        master: None,
        asked_at: MonoTime(1_000),
        wall: WallTime(10),
    };
    const SOON: MonoTime = MonoTime(1_010);
    const LATER: MonoTime = MonoTime(1_500);
    const SERVING: ServerObservation<'_> = ServerObservation {
        answered_probe: Some(SOON),
        is_up: true,
        role: Some(ReportedRole::Master),
        follows: None,
        is_linked: false,
        run_id: "",
    };

    fn failing_over(cause: PlanCause) -> State {
        let mut state = three_nodes(options());
        let open = Command::OpenFailover(OpenFailover {
            master: name(),
            config_epoch: 0,
            failover_epoch: 1,
            failover_leader: NodeId(1),
            cause,
            evidence: Vec::new(),
            earlier_steps: Vec::new(),
            choice: None,
            at: WallTime(3),
        });
        apply(&mut state, 6, &open);
        assert!(state.groups[&name()].plan.is_some());
        state
    }

    #[test]
    fn a_query_waits_until_a_later_probe_shows_that_the_master_serves() {
        let state = failing_over(PlanCause::Forced);
        assert!(ALL.waits(&state, Some(SERVING), |_| None, SOON));
        assert!(!ALL.waits(&state, Some(SERVING), |_| None, LATER));
        for observed in [
            None,
            Some(ServerObservation {
                answered_probe: Some(ALL.asked_at),
                ..SERVING
            }),
            Some(ServerObservation {
                role: Some(ReportedRole::Replica),
                ..SERVING
            }),
        ] {
            assert!(ALL.waits(&state, observed, |_| None, LATER), "{observed:?}");
        }
    }

    #[test]
    fn a_query_waits_for_the_switch_unless_the_failover_is_held_up() {
        let mut state = failing_over(PlanCause::Forced);
        let only = |port| move |replica: &HostPort| (*replica == at(port)).then_some(SOON);
        assert!(ALL.waits(&state, Some(SERVING), only(6381), LATER));

        let mut group = Group::clone(&state.groups[&name()]);
        group.plan.as_mut().unwrap().phase = Phase::Chosen { replica: at(6380) };
        state.groups.insert(name(), group.into());
        assert!(ALL.waits(&state, Some(SERVING), only(6380), LATER));
        assert!(!ALL.waits(&state, Some(SERVING), only(6381), LATER));
        assert!(!ALL.waits(&state, Some(SERVING), only(6380), SOON.plus(ANSWERING_MS)));
        let late = Query {
            wall: WallTime(10 + LONGEST_SILENCE_MS),
            ..ALL
        };
        assert!(!late.waits(&state, Some(SERVING), only(6380), LATER));
    }

    #[test]
    fn only_a_planned_failover_delays_a_query() {
        let crash = PlanCause::ObjectivelyDown {
            agreeing: 2,
            odown_quorum: 2,
        };
        assert!(!ALL.waits(&failing_over(crash), None, |_| None, SOON));
        assert!(!ALL.waits(&three_nodes(options()), None, |_| None, SOON));
    }

    #[test]
    fn a_list_waits_briefly_and_another_master_not_at_all() {
        let mut state = failing_over(PlanCause::Forced);
        let monitor = Command::Monitor {
            master: MasterName::new("other").unwrap(),
            address: at(7000),
            options: options(),
            at: WallTime(4),
        };
        apply(&mut state, 7, &monitor);
        assert!(ALL.waits(&state, None, |_| None, SOON));
        assert!(!ALL.waits(&state, None, |_| None, LATER));
        assert!(
            !Query {
                master: Some("other"),
                ..ALL
            }
            .waits(&state, None, |_| None, SOON)
        );
    }
}
