use super::*;
use crate::fixture::{options, three_nodes};
use crate::model::instance::InstanceFacts;

const START: MonoTime = MonoTime(1_000);
const SUSPECT: Option<ProbeLevel> = Some(ProbeLevel::Suspect);
const CALM: Option<ProbeLevel> = Some(ProbeLevel::Calm);

fn name(n: usize) -> MasterName {
    MasterName::new(format!("m{n:03}")).unwrap()
}

impl ProbeLevels {
    fn suspects(&mut self, n: usize) -> Option<ProbeLevel> {
        self.request(&name(n), ProbeLevel::Suspect, Claim::Suspicion, START)
    }

    fn fails_over(&mut self, n: usize, after_ms: u64) -> Option<ProbeLevel> {
        self.request(
            &name(n),
            ProbeLevel::Suspect,
            Claim::Failover,
            START.plus(after_ms),
        )
    }

    fn recovers(&mut self, n: usize) -> Option<ProbeLevel> {
        self.request(&name(n), ProbeLevel::Calm, Claim::Suspicion, START)
    }
}

fn full_of_suspicions() -> ProbeLevels {
    let mut probe_levels = ProbeLevels::default();
    (0..MAX_SUSPECTS).for_each(|n| assert_eq!(probe_levels.suspects(n), SUSPECT));
    probe_levels
}

/// Fills every failover slot, and queues two more groups.
fn full_of_failovers() -> ProbeLevels {
    let mut probe_levels = ProbeLevels::default();
    (0..MAX_FAILOVERS).for_each(|n| assert_eq!(probe_levels.fails_over(n, 0), SUSPECT));
    assert_eq!(probe_levels.fails_over(101, 1), None);
    assert_eq!(probe_levels.fails_over(100, 2), None);
    assert_eq!(probe_levels.next(), None);
    probe_levels
}

#[test]
fn suspect_groups_are_limited_and_do_not_delay_failovers() {
    let mut probe_levels = full_of_suspicions();
    assert_eq!(probe_levels.suspects(0), None, "it keeps its place");
    assert_eq!(probe_levels.suspects(100), None);
    assert_eq!(probe_levels.fails_over(100, 0), SUSPECT);
    assert_eq!(probe_levels.fails_over(100, 0), None, "told once");
}

#[test]
fn a_recovered_group_frees_its_slot() {
    let mut probe_levels = full_of_suspicions();
    assert_eq!(probe_levels.suspects(100), None);
    assert_eq!(probe_levels.recovers(100), None, "never told");
    assert_eq!(probe_levels.recovers(0), CALM);
    assert_eq!(probe_levels.suspects(100), SUSPECT);
}

#[test]
fn suspect_groups_lose_their_slots_in_an_outage() {
    let mut probe_levels = full_of_suspicions();
    probe_levels.many_are_unreachable = true;
    let calmed = (0..MAX_SUSPECTS)
        .filter(|n| probe_levels.suspects(*n) == CALM)
        .count();
    assert_eq!(calmed, MAX_SUSPECTS - MAX_SUSPECTS_IN_OUTAGE);
}

#[test]
fn failovers_take_turns_in_the_order_in_which_they_came() {
    let mut probe_levels = full_of_failovers();
    assert_eq!(probe_levels.recovers(0), CALM);
    assert_eq!(probe_levels.next(), Some(name(101)));
    assert_eq!(probe_levels.fails_over(100, 3), None);
    assert_eq!(probe_levels.fails_over(101, 3), SUSPECT);
    assert_eq!(probe_levels.next(), None);

    probe_levels.retain(|known| ![name(1), name(100)].contains(known));
    assert_eq!(probe_levels.next(), None, "who waited is gone");
    assert_eq!(probe_levels.fails_over(102, 4), SUSPECT);
}

#[test]
fn a_delayed_failover_yields_its_slot_and_is_requeued() {
    let mut probe_levels = full_of_failovers();
    assert_eq!(probe_levels.fails_over(0, TURN_MS - 1), None);
    assert_eq!(probe_levels.fails_over(0, TURN_MS), CALM);
    assert_eq!(probe_levels.fails_over(102, TURN_MS + 1), None);
    for n in [101, 100, 102, 0] {
        assert_eq!(probe_levels.next(), Some(name(n)));
        assert_eq!(probe_levels.fails_over(n, TURN_MS + 2), SUSPECT);
        assert_eq!(probe_levels.fails_over(1, 0), None, "a turn that has not run out");
        probe_levels.recovers(n);
    }
    assert_eq!(probe_levels.fails_over(1, 60 * TURN_MS), None, "nobody waits");
}

#[test]
fn a_restarted_master_is_probed_fast_regardless_of_the_limit() {
    let mut probe_levels = full_of_suspicions();
    let state = three_nodes(options());
    let mut group = Group::clone(state.groups.values().next().unwrap());
    let (nobody, snapshot) = (
        crate::model::instance::Instances::default(),
        crate::fixture::snapshot("run_id:first\nrole:master", None),
    );
    let view = crate::decide::data::GroupView::new(&group, &nobody, START, sentinel_proto::WallTime(1));
    let record = crate::decide::data::recording::record(
        &view,
        &group.address,
        &snapshot,
        sentinel_proto::info::ReportedRole::Master,
    );
    std::sync::Arc::make_mut(&mut group.lineage)
        .servers
        .insert(group.address.clone(), record);
    let group = &group;
    let mut update = |change: fn(&mut InstanceFacts)| {
        let mut facts = InstanceFacts::new(group.address.clone(), START);
        change(&mut facts);
        let mut observations = GroupObservations {
            instances: std::iter::once(facts).collect(),
            ..GroupObservations::default()
        };
        let mut effects = Vec::new();
        update_probe_level(
            group,
            &mut observations,
            &mut probe_levels,
            (NodeId(1), true),
            START,
            &mut effects,
        );
        (effects.len(), observations.probing.is_deferred())
    };
    assert_eq!(update(|facts| facts.silent_since = Some(START)), (0, true));
    assert_eq!(update(|facts| facts.run_id = "restarted".into()), (1, false));
}
