//! Each reason is made with the facts that cause it, and the forecast is compared with what then happens.

use std::collections::BTreeMap;

use super::*;
use crate::commit::RefusalReason;
use crate::commit::disabled::DisabledReason;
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

    /// The log says something else from now on.
    fn amend(&mut self, change: impl FnOnce(&mut State)) {
        change(&mut self.state);
        self.state.last_applied += 1;
        self.input(GroupsInput::State(Arc::new(self.state.clone())));
    }
}

#[test]
fn who_would_take_over_is_who_does() {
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
        Command::OpenFailover { choice, .. } => choice.clone(),
        _ => None,
    });
    assert_eq!(chosen.map(|(replica, _)| replica), before.forecast.target);
    let down = world.explain();
    assert_eq!((down.stage, down.agreeing), (Stage::Down, 2));
}

/// Replicas of a master that is well are seldom asked for their offset.
#[test]
fn reports_of_seconds_ago_are_no_obstacle() {
    let mut world = World::new();
    world.now = world.now.plus(9_000);
    assert_eq!(world.obstacle(), None, "{:?}", world.explain());
}

/// Where a replica stands is waited for a moment longer than the rest: not in a forecast.
#[test]
fn what_replicas_showed_while_the_master_was_well_is_no_obstacle() {
    let mut world = World::new();
    world.see(6380, |f| {
        let lines =
            "run_id:b\nrole:slave\nmaster_link_status:up\nmaster_replid:aa\nmaster_repl_offset:5\nkeys:1";
        f.snapshot = Some(Arc::new(crate::fixture::snapshot(lines, Some(at(6379)))));
    });
    assert_ne!(world.obstacle(), Some("reports"), "{:?}", world.explain());
}

/// A replica of a master that is written to, as a probe found it `ago_ms` ago.
fn see_stream(world: &mut World, (port, priority): (u16, u32), offset: u64, ago_ms: u64) {
    let (asked, follows) = (world.now.0 - ago_ms, (port != 6379).then(|| at(6379)));
    world.see(port, |f| {
        let role = if port == 6379 { "master" } else { "slave" };
        // INFO is old: what it said of the stream is, too.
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
fn who_was_asked_earlier_is_not_behind() {
    let mut world = World::new();
    see_stream(&mut world, (6380, 10), 20_000, 900);
    see_stream(&mut world, (6381, 20), 90_000, 10);
    see_stream(&mut world, (6379, 30), 60_000, 400);
    let explained = world.explain();
    assert_eq!(explained.forecast.target, Some(at(6380)), "{explained:?}");
    // Before it was asked the master had said that it was further.
    see_stream(&mut world, (6379, 30), 60_000, 901);
    assert_eq!(world.explain().forecast.target, Some(at(6381)));
}

#[test]
fn asking_changes_nothing() {
    let world = World::new();
    let before = format!("{:?}", world.core);
    world.explain();
    assert_eq!(format!("{:?}", world.core), before);
    let nobody = MasterName::new("nobody").unwrap();
    assert_eq!(world.core.explain(&nobody, world.now, WallTime(1)), None);
}

/// Brings something about.
type Cause = fn(&mut World);

#[test]
fn each_obstacle_is_named_before_the_master_dies() {
    let cases: [(&str, Cause); 8] = [
        ("lone", |w| w.amend(|s| s.membership = Arc::default())),
        ("not-settled", |w| {
            w.amend(|s| Arc::make_mut(&mut s.membership).enabled = Default::default())
        }),
        ("suspended", |w| {
            w.amend(|s| Arc::make_mut(&mut s.membership).suspended.extend([(name(), 9)]))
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
    assert_eq!(explained.obstacle, Some(Obstacle::Held(Delay::Witness(at(6380)))));
    assert!(explained.summary().ends_with(
        "is down. No failover is possible: replica 127.0.0.1:6380 still receives data from the master."
    ));
}

#[test]
fn what_ends_by_itself_says_when() {
    let mut world = World::new();
    world.see_master_down();
    world.hear(2, |_| {});
    let observations = world.core.core.groups.get_mut(&name()).unwrap();
    observations.backoff.delay_until(world.now.plus(700));
    observations.hold = Some(Delay::Backoff);
    let explained = world.explain();
    assert_eq!(explained.until_ms, Some(700));
    assert!(
        explained.summary().contains("(for at most 700 ms)"),
        "{}",
        explained.summary()
    );
}

#[test]
fn every_standstill_has_a_name_and_a_remedy() {
    let all = [
        DisabledReason::Unjoined,
        DisabledReason::Dissolved(1),
        DisabledReason::NotEnabled,
        DisabledReason::Suspended(1),
        DisabledReason::Paused,
    ];
    let named: BTreeSet<&str> = all
        .map(|why| Obstacle::Held(Delay::NotEnabled(why)).name())
        .into();
    assert_eq!(named.len(), all.len());
}

#[test]
fn a_suspicion_that_passed_is_not_where_the_next_failover_begins() {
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
fn no_loss_is_promised_only_of_a_master_that_answers() {
    let mut world = World::new();
    world.see(6379, |_| {});
    assert_eq!(world.explain().loss_if_asked(None, false), Some(0));
    let since = MonoTime(world.now.0 - 1_001);
    world.see(6379, |f| f.silent_since = Some(since));
    assert_eq!(world.explain().stage, Stage::Healthy);
    assert_eq!(world.explain().loss_if_asked(None, false), None);
}
