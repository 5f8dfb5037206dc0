//! Whether an address query waits for a planned failover.
//!
//! The old master closes its clients just before the switch is committed. They ask for the address at once, and would reconnect
//! to a read-only server.

use crate::instance::ReportedRole;
use crate::replicated::{Group, Phase, PlanCause, State};
use crate::stale::Sighting;
use crate::time::MonoTime;

/// Covers a whole failover on a local network.
const LEAST_WAIT_MS: u64 = 50;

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

/// A client's query for an address.
#[derive(Debug, Clone, Copy)]
pub struct Query<'a> {
    /// `None` asks for all masters.
    pub master: Option<&'a str>,
    /// When its wait began.
    pub asked: MonoTime,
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

    /// Whether the answer still waits. `seen` is the master of [`Self::group`].
    ///
    /// Only a later probe shows that the master has kept its clients. The plan's phase does not, because `durability sync` fences
    /// before it chooses, and this sentinel may apply the choice late.
    #[must_use]
    pub fn waits(&self, state: &State, seen: Option<Sighting<'_>>, now: MonoTime) -> bool {
        // A coordinated failover closes the clients while the server is still a master. Only `INFO` shows that.
        let plan = self.group(state).and_then(|group| group.plan.as_ref());
        let is_coordinated = plan.is_some_and(|plan| plan.cause == PlanCause::Coordinated);
        let serves = seen.is_some_and(|seen| {
            seen.role == Some(ReportedRole::Master)
                && (!is_coordinated || seen.no_hand_over_after > Some(self.asked))
                && seen.answered_probe > Some(self.asked)
        });
        is_pending(state, self.master)
            && (now.ms_since(self.asked) < LEAST_WAIT_MS || self.group(state).is_some() && !serves)
    }
}

#[cfg(test)]
mod tests {
    use sentinel_proto::types::{MasterName, NodeId, WallTime};

    use super::*;
    use crate::fixture::{at, name, options, three_nodes};
    use crate::replicated::{Command, apply};

    const ALL: Query<'_> = Query {
        master: None,
        asked: MonoTime(1_000),
    };
    const SOON: MonoTime = MonoTime(1_010);
    const LATER: MonoTime = MonoTime(1_500);
    const SERVING: Sighting<'_> = Sighting {
        answered_probe: Some(SOON),
        is_up: true,
        role: Some(ReportedRole::Master),
        follows: None,
        is_linked: false,
        no_hand_over_after: None,
        run_id: "",
    };

    fn failing_over(cause: PlanCause) -> State {
        let mut state = three_nodes(options());
        let open = Command::OpenFailover {
            master: name(),
            config_epoch: 0,
            failover_epoch: 1,
            executor: NodeId(1),
            cause,
            evidence: Vec::new(),
            before: Vec::new(),
            choice: None,
            at: WallTime(3),
        };
        apply(&mut state, 6, &open);
        assert!(state.groups[&name()].plan.is_some());
        state
    }

    #[test]
    fn a_query_waits_until_a_later_probe_shows_that_the_master_serves() {
        let state = failing_over(PlanCause::Forced);
        assert!(ALL.waits(&state, Some(SERVING), SOON));
        assert!(!ALL.waits(&state, Some(SERVING), LATER));
        for seen in [
            None,
            Some(Sighting {
                answered_probe: Some(ALL.asked),
                ..SERVING
            }),
            Some(Sighting {
                role: Some(ReportedRole::Replica),
                ..SERVING
            }),
        ] {
            assert!(ALL.waits(&state, seen, LATER), "{seen:?}");
        }
    }

    #[test]
    fn a_coordinated_failover_also_needs_a_later_info() {
        let state = failing_over(PlanCause::Coordinated);
        for (no_hand_over_after, waits) in [(None, true), (Some(ALL.asked), true), (Some(SOON), false)] {
            let seen = Sighting {
                no_hand_over_after,
                ..SERVING
            };
            assert_eq!(ALL.waits(&state, Some(seen), LATER), waits, "{seen:?}");
        }
    }

    #[test]
    fn only_a_planned_failover_delays_a_query() {
        let crash = PlanCause::ObjectivelyDown {
            agreeing: 2,
            odown_quorum: 2,
        };
        assert!(!ALL.waits(&failing_over(crash), None, SOON));
        assert!(!ALL.waits(&three_nodes(options()), None, SOON));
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
        assert!(ALL.waits(&state, None, SOON));
        assert!(!ALL.waits(&state, None, LATER));
        assert!(
            !Query {
                master: Some("other"),
                ..ALL
            }
            .waits(&state, None, SOON)
        );
    }
}
