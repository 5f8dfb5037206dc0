//! Tests that replica selection uses current reports, and checks the replies to clients that request a failover.

use super::*;
use crate::commit::payload::OpenFailover;

impl World {
    fn ask(&mut self, target: Option<HostPort>, accept_loss: bool) -> Result<HostPort, NoChoice> {
        let number = self.answers.len() as u64;
        let requested = FailoverRequest {
            master: name(),
            target,
            accept_loss,
        };
        self.input(GroupsInput::Ask { number, requested });
        self.answers[&number].clone()
    }

    fn server(&mut self, port: u16) -> &mut Server {
        self.servers.get_mut(&at(port)).unwrap()
    }
}

#[test]
fn a_priority_that_was_set_a_moment_ago_counts() {
    let mut world = World::new();
    world.server(6380).unseen_priority = Some(0);
    assert_eq!(world.ask(None, false), Ok(at(6381)));
    world.open(ME, true, None);
    world.run(400);
    assert_eq!(world.group().address, at(6381), "{}", world.transcript);
    assert!(
        !world.transcript.contains("6380 SLAVEOF NO"),
        "{}",
        world.transcript
    );
}

#[test]
fn a_priority_that_was_set_after_the_choice_counts_too() {
    let mut world = World::new();
    world.server(6379).up = false;
    world.probe();
    world.server(6380).unseen_priority = Some(0);
    world.open(ME, false, Some(at(6380)));
    world.run(400);
    assert_eq!(world.group().address, at(6381), "{}", world.transcript);
}

#[test]
fn a_request_fails_at_once_if_no_replica_qualifies() {
    let mut world = World::new();
    (
        world.server(6380).unseen_priority,
        world.server(6381).unseen_priority,
    ) = (Some(0), Some(0));
    assert_eq!(world.ask(None, false), Err(NoChoice::NoGoodReplica));
    world.open(ME, true, None);
    assert_eq!(world.ask(None, false), Err(NoChoice::PlanOpen));
    world.run(2_000);
    assert_eq!(world.group().history[0].outcome, PlanOutcome::NoGoodReplica);
    let other = FailoverRequest {
        master: MasterName::new("other").unwrap(),
        target: None,
        accept_loss: false,
    };
    world.input(GroupsInput::Ask {
        number: 99,
        requested: other,
    });
    assert_eq!(world.answers[&99], Err(NoChoice::NotMonitored));
}

#[test]
fn a_silent_replica_delays_the_reply_only_briefly() {
    let mut world = World::new();
    world.probe();
    let requested = FailoverRequest {
        master: name(),
        target: None,
        accept_loss: false,
    };
    let mut effects = Vec::new();
    let now = world.now;
    world.core.step(
        now,
        WallTime(1),
        GroupsInput::Ask { number: 1, requested },
        &mut effects,
    );
    let asked = |e: &GroupsEffect| {
        matches!(
            e,
            GroupsEffect::Execute {
                what: Operation::ReadAll,
                ..
            }
        )
    };
    assert_eq!(effects.iter().filter(|e| asked(e)).count(), 2, "{effects:?}");
    let due = world.core.poll_timeout(now);
    assert!(due <= now.plus(200), "{due:?}");
    effects.clear();
    world
        .core
        .step(now.plus(200), WallTime(1), GroupsInput::Timer, &mut effects);
    let answer = GroupsEffect::Answer {
        number: 1,
        answer: Ok(crate::operation::FailoverPreview {
            failover_leader: ME,
            target: Some(at(6380)),
        }),
    };
    assert!(effects.contains(&answer), "{effects:?}");
}

#[test]
fn a_named_replica_is_promoted_or_none() {
    let named = PlanCause::Named { accept_loss: false };
    let mut world = World::new();
    world.server(6381).priority = 0;
    world.probe();
    assert_eq!(world.ask(Some(at(6381)), false), Ok(at(6381)));
    world.open_for(named.clone(), ME, Some(at(6381)));
    world.run(400);
    assert_eq!(world.group().address, at(6381), "{}", world.transcript);

    let mut world = World::new();
    world.server(6381).refuses = Some("NOPERM no permissions");
    world.open_for(named, ME, Some(at(6381)));
    world.run(20_000);
    assert_eq!(world.group().address, at(6379), "{}", world.transcript);
    assert!(world.group().plan.is_none() && !world.servers[&at(6379)].paused);
    assert!(!world.transcript.contains("6380 SLAVEOF"), "{}", world.transcript);
}

#[test]
fn a_named_replica_is_refused_with_a_reason() {
    let mut world = World::new();
    assert_eq!(
        world.ask(Some(at(7000)), true),
        Err(NoChoice::NotAReplica(at(7000)))
    );
    world.server(6380).up = false;
    world.server(6381).keys = 0;
    world.probe();
    assert_eq!(
        world.ask(Some(at(6380)), true),
        Err(NoChoice::Unreachable(at(6380)))
    );
    assert_eq!(
        world.ask(Some(at(6381)), false),
        Err(NoChoice::WouldLose(at(6381)))
    );
    assert_eq!(world.ask(Some(at(6381)), true), Ok(at(6381)));
    world.open_for(PlanCause::Named { accept_loss: true }, ME, Some(at(6381)));
    world.run(400);
    assert_eq!(world.group().address, at(6381), "{}", world.transcript);
}

/// A replica that restarts between its selection and its promotion may have lost some or all of its data.
#[test]
fn only_the_process_that_was_chosen_is_promoted() {
    let same = "process-6380";
    for (run_id, keys, expected) in [(same, 10, 6380), ("b", 10, 6381), ("b", 0, 6381), (same, 0, 6381)] {
        let mut world = World::new();
        world.server(6379).up = false;
        world.probe();
        // Its monitor has not noticed yet.
        (world.server(6380).run_id, world.server(6380).keys) = (run_id.to_owned(), keys);
        world.open(ME, false, Some(at(6380)));
        world.run(400);
        assert_eq!(
            world.group().address,
            at(expected),
            "{run_id} {keys}: {}",
            world.transcript
        );
    }
}

#[test]
fn a_retried_promotion_rechecks_the_replica() {
    let mut world = World::new();
    world.server(6379).up = false;
    world.probe();
    world.before = Some(|world, instance, operation| {
        if is_promotion(operation) && *instance == at(6380) {
            let server = world.server(6380);
            // The first command is lost in the restart.
            server.is_mute = server.run_id != "b";
            (server.run_id, server.keys, server.follows) = ("b".to_owned(), 0, Some(at(6379)));
        }
    });
    world.open(ME, false, Some(at(6380)));
    world.run(1_500);
    assert_eq!(world.group().address, at(6381), "{}", world.transcript);
}

/// A later plan can then evaluate the servers afresh.
#[test]
fn an_unfit_replica_without_another_ends_the_plan() {
    let mut world = World::new();
    (world.server(6379).up, world.server(6381).up) = (false, false);
    world.probe();
    world.server(6380).run_id = "b".to_owned();
    world.open(ME, false, Some(at(6380)));
    world.run(400);
    assert_eq!(world.group().history[0].outcome, PlanOutcome::NoGoodReplica);
}

/// The sentinel may have sent the promotion before it restarted. The server is compared with the others only if it is still a replica.
#[test]
fn the_role_is_read_before_a_possible_promotion_is_repeated() {
    let mut world = World::new();
    let command = Command::OpenFailover(OpenFailover {
        master: name(),
        config_epoch: 0,
        failover_epoch: 1,
        failover_leader: ME,
        cause: PlanCause::Coordinated,
        evidence: vec![],
        earlier_steps: vec![],
        choice: Some((at(6380), vec![])),
        at: WallTime(1),
    });
    assert_eq!(apply(&mut world.state, 6, &command).0, Outcome::Done);
    world.server(6379).up = false;
    let begun = MonoTime(world.now.0 - crate::observe::repair_delay::REPAIR_DELAY_MS);
    world.core = Engine::new(ME, Arc::new(world.state.clone()), begun);
    world.input(GroupsInput::Raft {
        raft_leader: Some(ME),
        has_majority: true,
    });
    world.input(GroupsInput::Peers(BTreeSet::from([OTHER, NodeId(3)])));
    world.run(2_000);
    let at_line = |text: &str| world.lines().iter().position(|line| line.contains(text));
    let (asked, promoted) = (at_line("6380 ROLE"), at_line("6380 SLAVEOF NO ONE"));
    assert!(asked.is_some() && asked < promoted, "{}", world.transcript);
}

/// The entry that chooses its replacement may still be committed, which would result in two masters.
#[test]
fn a_replica_is_not_promoted_while_its_replacement_may_still_commit() {
    let mut world = World::new();
    (world.server(6379).up, world.server(6380).up) = (false, false);
    world.probe();
    world.commits = false;
    world.open(ME, false, Some(at(6380)));
    world.run(1_000);
    (world.server(6380).up, world.server(6381).up) = (true, false);
    world.run(2_000);
    assert!(world.server(6380).follows.is_some(), "{}", world.transcript);
    world.commits = true;
    world.run(1_000);
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
}

#[test]
fn a_request_just_after_a_dry_run_is_granted_on_a_slow_link() {
    for gap_ms in (0..1_000).step_by(50) {
        let mut world = World::new();
        for port in [6379, 6380, 6381] {
            let known = world.core.groups()[&name()].instances.get(&at(port)).unwrap();
            let facts = InstanceFacts {
                round_trip_ms: 70,
                ..known.clone()
            };
            world.input(GroupsInput::Instance(name(), Arc::new(facts)));
        }
        assert_eq!(world.ask(None, false), Ok(at(6380)));
        world.now = world.now.plus(gap_ms);
        assert_eq!(world.ask(None, false), Ok(at(6380)), "after {gap_ms} ms");
    }
}

#[test]
fn a_slowly_committed_switchover_is_aborted_if_its_replica_dies_unpromoted() {
    // Without the request, an earlier process of this sentinel may have promoted the replica.
    for was_asked_here in [true, false] {
        let mut world = World::new();
        if was_asked_here {
            assert_eq!(world.ask(Some(at(6380)), false), Ok(at(6380)));
        }
        let requested = FailoverRequest {
            master: name(),
            target: Some(at(6380)),
            accept_loss: false,
        };
        let open =
            crate::reconcile::request::open(&world.state, &requested, ME, WallTime(world.now.0)).unwrap();
        world.run(500);
        world.server(6380).up = false;
        assert!(world.commit(&open));
        world.run(30_000);
        assert_eq!(
            world.group().plan.is_none(),
            was_asked_here,
            "{}",
            world.transcript
        );
        assert!(!world.server(6379).paused && world.group().address == at(6379));
    }
}

/// A replica can copy a restarted master between its recheck and its promotion, which are a round trip apart.
#[test]
fn a_replica_that_was_overwritten_just_before_its_promotion_is_replaced() {
    // Its offset is in another stream, so it says nothing.
    for offset in [0, 99, 100, 5_000] {
        let mut world = World::new();
        world.server(6379).up = false;
        world.shows_ids = true;
        for port in [6380, 6381] {
            world.server(port).replid = Some("aaaa");
        }
        world.probe();
        // The recheck reads neither field in this model.
        let replica = world.server(6380);
        (replica.offset, replica.former) = (offset, Some(("restarted", offset + 1)));
        world.open(ME, false, Some(at(6380)));
        world.run(400);
        assert_eq!(world.group().address, at(6381), "{}", world.transcript);
    }
}
