//! Tests the explanations of `why`: each obstacle is produced from its cause, and forecasts are compared with the real decision.

use std::collections::BTreeMap;

use super::*;
use crate::commit::RefusalReason;
use crate::commit::disabled::DisabledReason;
use crate::commit::payload::OpenFailover;
use crate::operators::{Explanation, Obstacle, Stage};

impl World {
    fn explain(&self) -> Explanation {
        self.core
            .explain(&name(), self.now, WallTime(self.now.0))
            .unwrap()
    }

    fn obstacle(&self) -> Option<&'static str> {
        self.explain().obstacle.as_ref().map(Obstacle::name)
    }

    /// Changes the applied state.
    fn amend(&mut self, change: impl FnOnce(&mut State)) {
        change(&mut self.state);
        self.state.last_applied += 1;
        self.input(GroupsInput::State(Arc::new(self.state.clone())));
    }
}

#[test]
fn the_forecast_replica_is_the_one_chosen() {
    let mut world = World::new();
    world.see(6381, |f| f.report.as_mut().unwrap().offset = 9);
    let before = world.explain();
    assert_eq!(before.stage, Stage::Healthy);
    assert!(before.can_fail_over(), "{before:?}");
    assert_eq!(before.forecast.target, Some(at(6381)));
    let refused: BTreeMap<_, _> = before
        .forecast
        .refused
        .iter()
        .map(|r| (&r.replica, r.reason))
        .collect();
    assert_eq!(refused[&at(6380)], RefusalReason::RankedLower);
    assert_eq!(
        before.summary(),
        "m (127.0.0.1:6379) is healthy. If it died now, 127.0.0.1:6381 would take its place, with an unknown loss."
    );

    world.see_master_down();
    assert_eq!(world.explain().stage, Stage::Suspect);
    assert!(
        world
            .explain()
            .summary()
            .contains("is down according to 1 of the 2 sentinels that must agree")
    );
    world.hear(2, |_| {});
    let chosen = world.proposals().into_iter().find_map(|command| match command {
        Command::OpenFailover(OpenFailover { choice, .. }) => choice.clone(),
        _ => None,
    });
    assert_eq!(chosen.map(|(replica, _)| replica), before.forecast.target);
    let down = world.explain();
    assert_eq!((down.stage, down.agreeing), (Stage::Down, 2));
}

/// The replicas of a healthy master are seldom asked for their offset.
#[test]
fn reports_of_seconds_ago_are_no_obstacle() {
    let mut world = World::new();
    world.now = world.now.plus(9_000);
    assert_eq!(world.obstacle(), None, "{:?}", world.explain());
}

/// A real failover waits longer for a replica's final offset than for other reports. A forecast must skip that wait too.
#[test]
fn snapshots_from_before_the_failure_are_no_obstacle() {
    let mut world = World::new();
    world.see(6380, |f| {
        let lines =
            "run_id:b\nrole:slave\nmaster_link_status:up\nmaster_replid:aa\nmaster_repl_offset:5\nkeys:1";
        f.snapshot = Some(Arc::new(crate::fixture::snapshot(lines, Some(at(6379)))));
    });
    assert_ne!(world.obstacle(), Some("reports"), "{:?}", world.explain());
}

/// Reports a server of a group that takes writes, as a probe found it `ago_ms` ago.
fn see_stream(world: &mut World, (port, priority): (u16, u32), offset: u64, ago_ms: u64) {
    let (asked, follows) = (world.now.0 - ago_ms, (port != 6379).then(|| at(6379)));
    world.see(port, |f| {
        let role = if port == 6379 { "master" } else { "slave" };
        // The last INFO is old, and so is its offset.
        let lines = format!(
            "run_id:{port}\nrole:{role}\nmaster_link_status:up\nmaster_replid:aa\nmaster_repl_offset:1000\nkeys:9"
        );
        f.snapshot = Some(Arc::new(crate::fixture::snapshot(&lines, follows)));
        (f.priority, f.has_current_snapshot) = (priority, true);
        let report = f.report.as_mut().unwrap();
        (report.link, report.offset, report.offset_at) = (ReplicationLink::Up, offset, MonoTime(asked));
    });
}

/// Replicas are asked one after the other, and clients write meanwhile.
#[test]
fn a_replica_does_not_lag_merely_because_it_was_probed_earlier() {
    let mut world = World::new();
    see_stream(&mut world, (6380, 10), 20_000, 900);
    see_stream(&mut world, (6381, 20), 90_000, 10);
    see_stream(&mut world, (6379, 30), 60_000, 400);
    let explained = world.explain();
    assert_eq!(explained.forecast.target, Some(at(6380)), "{explained:?}");
    // Now the master reported a higher offset before that replica was probed, so the replica really lags.
    see_stream(&mut world, (6379, 30), 60_000, 901);
    assert_eq!(world.explain().forecast.target, Some(at(6381)));
}

#[test]
fn explaining_changes_no_state() {
    let world = World::new();
    let before = format!("{:?}", world.core);
    world.explain();
    assert_eq!(format!("{:?}", world.core), before);
    let nobody = MasterName::new("nobody").unwrap();
    assert_eq!(world.core.explain(&nobody, world.now, WallTime(1)), None);
}

fn refuse_login(facts: &mut crate::model::instance::InstanceFacts) {
    (facts.connected, facts.class) = (false, sentinel_proto::EvidenceClass::Auth);
}

/// Sets up the cause of an obstacle.
type Cause = fn(&mut World);

#[test]
fn each_obstacle_is_named_before_the_master_dies() {
    let cases: [(&str, Cause); 10] = [
        ("lone", |w| w.amend(|s| s.membership = Arc::default())),
        ("not-settled", |w| {
            w.amend(|s| Arc::make_mut(&mut s.membership).enabled = Default::default())
        }),
        ("suspended", |w| {
            w.amend(|s| {
                Arc::make_mut(&mut s.membership)
                    .suspended
                    .extend([(name(), 9.into())])
            })
        }),
        ("no-majority", |w| {
            w.input(GroupsInput::Peers([].into()));
            w.input(GroupsInput::Raft {
                raft_leader: None,
                has_majority: false,
            })
        }),
        ("no-raft-leader", |w| {
            w.input(GroupsInput::Raft {
                raft_leader: None,
                has_majority: false,
            })
        }),
        ("too-few-sentinels", |w| {
            w.input(GroupsInput::Peers(BTreeSet::new()))
        }),
        ("no-replica", |w| {
            w.amend(|s| Arc::make_mut(s.groups.get_mut(&name()).unwrap()).replicas.clear())
        }),
        ("login-refused", |w| {
            w.amend(|s| Arc::make_mut(s.groups.get_mut(&name()).unwrap()).replicas.clear());
            w.see(6379, refuse_login);
        }),
        ("login-refused", |w| {
            for port in 6379..=6381 {
                w.see(port, refuse_login);
            }
        }),
        ("no-good-replica", |w| {
            w.see(6380, |f| f.priority = 0);
            w.see(6381, |f| {
                (f.connected, f.class) = (false, sentinel_proto::EvidenceClass::Refused)
            });
        }),
    ];
    for (expected, cause) in cases {
        let mut world = World::new();
        assert_eq!(world.obstacle(), None, "before {expected}");
        cause(&mut world);
        assert_eq!(world.obstacle(), Some(expected));
        let explained = world.explain();
        let obstacle = explained.obstacle.as_ref().unwrap();
        assert!(!obstacle.remedy(&name()).is_empty());
        assert!(
            explained
                .summary()
                .contains(&format!("would not be replaced: {}", obstacle.text())),
            "{}",
            explained.summary()
        );
    }
}

#[test]
fn a_follower_names_what_holds_the_raft_leader_back() {
    let mut world = World::new();
    world.input(GroupsInput::Raft {
        raft_leader: Some(NodeId(2)),
        has_majority: true,
    });
    let (now, master) = (world.now, at(6379));
    world.see_master_down();
    world.hear(2, |_| {});
    // It still receives from the master.
    world.see(6380, |f| {
        let report = f.report.as_mut().unwrap();
        (report.link, report.received_after) = (ReplicationLink::Up, Some(now));
        assert_eq!(report.follows, Some(master));
    });
    let explained = world.explain();
    assert_eq!(explained.stage, Stage::Down);
    assert_eq!(
        explained.obstacle,
        Some(Obstacle::Delayed(Delay::Witness(at(6380))))
    );
    assert!(explained.summary().ends_with(
        "is down. No failover is possible: replica 127.0.0.1:6380 still receives data from the master."
    ));
}

#[test]
fn a_timed_delay_reports_its_remaining_time() {
    let mut world = World::new();
    world.see_master_down();
    world.hear(2, |_| {});
    let observations = world.core.core.groups.get_mut(&name()).unwrap();
    observations.backoff.delay_until(world.now.plus(700));
    observations.delay = Some(Delay::Backoff);
    let explained = world.explain();
    assert_eq!(explained.until_ms, Some(700));
    assert!(
        explained.summary().contains("(for at most 700 ms)"),
        "{}",
        explained.summary()
    );
}

#[test]
fn disabled_reasons_have_distinct_names() {
    let all = [
        DisabledReason::Unjoined,
        DisabledReason::Dissolved(1),
        DisabledReason::NotEnabled,
        DisabledReason::Suspended(1),
        DisabledReason::Paused,
    ];
    let named: BTreeSet<&str> = all
        .map(|why| Obstacle::Delayed(Delay::NotEnabled(why)).name())
        .into();
    assert_eq!(named.len(), all.len());
}

#[test]
fn a_cleared_suspicion_does_not_start_the_next_timeline() {
    let mut world = World::new();
    world.hear(2, |_| {});
    world.hear(2, |opinion| opinion.down = false);
    world.pass(500);
    world.hear(2, |_| {});
    assert_eq!(
        world.core.groups()[&name()].odown.steps().first(),
        Some(&(crate::commit::Step::FirstDown, WallTime(world.now.0)))
    );
}

#[test]
fn zero_loss_is_forecast_only_if_the_master_replies() {
    let mut world = World::new();
    world.see(6379, |_| {});
    assert_eq!(world.explain().loss_if_requested(None, false), Some(0));
    let since = MonoTime(world.now.0 - 1_001);
    world.see(6379, |f| f.silent_since = Some(since));
    assert_eq!(world.explain().stage, Stage::Healthy);
    assert_eq!(world.explain().loss_if_requested(None, false), None);
}
