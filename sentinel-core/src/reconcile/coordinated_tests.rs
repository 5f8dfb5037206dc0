//! Tests coordinated failovers (`FAILOVER TO`) that succeed, are refused, stall, or are interrupted at each stage.

use super::*;

impl World {
    /// What a server does with the commands of a coordinated failover.
    pub(super) fn hand_over(
        &mut self,
        instance: &HostPort,
        operation: &Operation,
    ) -> Result<String, &'static str> {
        let server = self.servers.get_mut(instance).unwrap();
        match operation {
            Operation::HandOver { to, ms } => {
                server.paused = true;
                if server.handing_to.is_some() {
                    return Err("ERR FAILOVER already in progress.");
                }
                if server.follows.is_some() {
                    return Err("ERR FAILOVER is not valid when server is a replica.");
                }
                server.handing_to = Some(to.clone());
                if server.hands_over {
                    self.finish_hand_over(instance);
                }
                Ok(format!("FAILOVER TO {} {} TIMEOUT {ms}", to.host, to.port))
            }
            Operation::AbortHandOver => {
                server.handing_to = None;
                Ok("FAILOVER ABORT".to_owned())
            }
            Operation::Release { demoted: true } if server.follows.is_none() => Err("it is still a master"),
            _ => {
                server.paused = false;
                Ok("release".to_owned())
            }
        }
    }

    pub(super) fn finish_hand_over(&mut self, instance: &HostPort) {
        let server = self.servers.get_mut(instance).unwrap();
        let Some(to) = server.handing_to.take() else {
            return;
        };
        server.follows = Some(to.clone());
        let (offset, replid) = (server.offset, server.replid);
        let target = self.servers.get_mut(&to).unwrap();
        (target.follows, target.offset) = (None, offset);
        target.former = replid.map(|id| (id, offset + 1));
    }
}

impl Server {
    /// The server's reply to an operation.
    pub(super) fn answer(&self, operation: &Operation) -> OperationResult {
        if self.is_mute {
            return OperationResult::Unanswered("no answer in time".into());
        }
        let by_role = matches!(
            operation,
            Operation::ReadRole | Operation::Follow { .. } | Operation::StepUp { .. }
        );
        OperationResult::Done {
            role: Some(operate::role(self)),
            report: (!by_role).then(|| Box::new(self.info())),
        }
    }

    pub(super) fn info(&self) -> InstanceReport {
        InstanceReport {
            role: Some(match self.follows {
                None => ReportedRole::Master,
                Some(_) => ReportedRole::Replica,
            }),
            master_repl_offset: Some(self.offset),
            failover_state: Some(match self.handing_to {
                None => "no-failover".to_owned(),
                Some(_) => "waiting-for-sync".to_owned(),
            }),
            run_id: Some(self.run_id.clone().into()),
            slave_priority: Some(i64::from(self.unseen_priority.unwrap_or(self.priority))),
            keys: Some(self.keys),
            replid: self.replid.map(Into::into),
            replid2: self.former.map(|(id, _)| id.into()),
            second_repl_offset: self.former.map(|(_, offset)| offset),
            ..InstanceReport::default()
        }
    }
}

fn old_master(world: &mut World) -> &mut Server {
    world.servers.get_mut(&at(6379)).unwrap()
}

fn opened(hands_over: bool) -> World {
    opened_with(hands_over, |_, _, _| {})
}

/// Runs until the grace period is over and the master is asked.
fn opened_with(hands_over: bool, before: fn(&mut World, &HostPort, &Operation)) -> World {
    let mut world = World::new();
    world.before = Some(before);
    old_master(&mut world).hands_over = hands_over;
    // Advance the clock, so that the existing reports predate the switch.
    world.now = world.now.plus(1);
    world.open_for(PlanCause::Coordinated, ME, None);
    world.now = world.now.plus(crate::deadlines::GRACE_MS);
    world.input(GroupsInput::Timer);
    world
}

/// A hand-over in progress, from a master that reports its replication ID.
fn handing_over() -> World {
    let mut world = World::new();
    let master = old_master(&mut world);
    (master.replid, master.hands_over) = (Some("aaaa"), false);
    world.now = world.now.plus(1);
    world.open_for(PlanCause::Coordinated, ME, None);
    world.run(300);
    world
}

fn position(world: &World, text: &str) -> usize {
    let lines = world.lines();
    lines
        .iter()
        .position(|l| l.contains(text))
        .unwrap_or_else(|| panic!("{text}: {lines:#?}"))
}

fn assert_master_writable(world: &World, outcome: &PlanOutcome) {
    assert_eq!(world.group().history[0].outcome, *outcome, "{}", world.transcript);
    assert_eq!(world.group().address, at(6379));
    let master = &world.servers[&at(6379)];
    assert!(!master.paused && master.handing_to.is_none(), "{master:?}");
    assert!(!world.transcript.contains("NO ONE"), "{}", world.transcript);
    assert!(world.group().plan.is_none());
}

#[test]
fn writes_continue_for_a_grace_period() {
    for (cause, command) in [
        (PlanCause::Forced, "PAUSE"),
        (PlanCause::Coordinated, "FAILOVER TO"),
    ] {
        let mut world = World::new();
        world.open_for(cause, ME, None);
        world.now = world.now.plus(49);
        world.probe();
        assert!(!world.transcript.contains(command), "{}", world.transcript);
        world.run(50);
        position(&world, command);
    }
}

#[test]
fn the_master_hands_over_and_both_servers_are_released() {
    let mut world = opened(true);
    world.run(400);
    let (done, timeout) = (PlanOutcome::Done, options().failover_timeout_ms);
    assert_eq!(world.group().history[0].outcome, done, "{}", world.transcript);
    let order = [
        "commit: choose 127.0.0.1:6380",
        "6379 FAILOVER TO 127.0.0.1 6380 TIMEOUT ",
        "6380 ROLE",
        "6380 release",
        "commit: switch to 127.0.0.1:6380",
        "6379 release",
        "commit: close done",
    ];
    for pair in order.windows(2) {
        assert!(
            position(&world, pair[0]) < position(&world, pair[1]),
            "{}",
            world.transcript
        );
    }
    position(&world, "+failover-state-wait-promotion slave 127.0.0.1:6380");
    let transcript = &world.transcript;
    assert!(
        !transcript.contains("6379 SLAVEOF") && !transcript.contains("NO ONE"),
        "{transcript}"
    );
    assert!(world.servers.values().all(|s| !s.paused));
    assert_eq!(world.group().history[0].loss_bound_bytes, Some(0));
    let line = world.lines()[position(&world, "FAILOVER TO")];
    let ms: u64 = line.rsplit(' ').next().unwrap().parse().unwrap();
    assert!(
        ms <= timeout.min(5_000),
        "nobody waits longer for a write: {line}"
    );
}

#[test]
fn a_refused_hand_over_resumes_writes_and_closes() {
    let mut world = World::new();
    old_master(&mut world).refuses = Some("ERR FAILOVER target replica is not online.");
    world.open_for(PlanCause::Coordinated, ME, None);
    world.run(600);
    assert_master_writable(&world, &PlanOutcome::ReplicaTimeout);
}

#[test]
fn a_hand_over_that_the_master_gave_up_by_itself_resumes_writes_and_closes() {
    let mut world = opened(false);
    world.run(600);
    assert!(world.servers[&at(6379)].paused && world.group().plan.is_some());
    old_master(&mut world).handing_to = None;
    world.run(300);
    assert_master_writable(&world, &PlanOutcome::ReplicaTimeout);
}

#[test]
fn a_hand_over_that_takes_all_of_failover_timeout_is_called_off() {
    let mut world = opened(false);
    world.run(options().failover_timeout_ms + 500);
    position(&world, "6379 FAILOVER ABORT");
    assert_master_writable(&world, &PlanOutcome::ReplicaTimeout);
}

#[test]
fn a_chosen_replica_that_goes_down_is_not_waited_for() {
    let mut world = opened(false);
    world.run(600);
    world.servers.get_mut(&at(6380)).unwrap().up = false;
    world.run(300);
    assert_master_writable(&world, &PlanOutcome::ReplicaTimeout);
}

/// Another deployment's master starts at the chosen replica's address.
#[test]
fn an_unrelated_master_at_the_chosen_address_aborts_the_hand_over() {
    let mut world = handing_over();
    let stranger = world.servers.get_mut(&at(6380)).unwrap();
    (stranger.follows, stranger.replid) = (None, Some("ssss"));
    world.run(300);
    position(&world, "6379 FAILOVER ABORT");
    assert_master_writable(&world, &PlanOutcome::ReplicaTimeout);
}

#[test]
fn a_master_whose_stream_branched_off_at_the_end_has_taken_over() {
    let mut world = handing_over();
    world.finish_hand_over(&at(6379));
    world.run(300);
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
    assert!(!world.transcript.contains("ABORT"), "{}", world.transcript);
}

/// The abort arrives too late: the replica has taken over, and then hangs. The address is switched and the plan is closed at once,
/// so that the next failover can start as soon as the new master is found to be down.
#[test]
fn a_successor_that_hangs_once_it_has_taken_over_is_not_waited_for() {
    let mut world = opened(false);
    world.run(600);
    world.before = Some(|world, instance, operation| {
        if *operation == Operation::AbortHandOver {
            world.finish_hand_over(instance);
        }
    });
    world.servers.get_mut(&at(6380)).unwrap().up = false;
    world.run(400);
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
    assert_eq!(world.group().plan, None, "{}", world.transcript);
    assert_eq!(world.group().history[0].outcome, PlanOutcome::DoneForTimeout);
    assert!(!world.transcript.contains("NO ONE"), "{}", world.transcript);
    assert!(world.servers.values().all(|s| !s.paused));
}

/// Its file still names the old master, so the two would replicate from each other until `failover-timeout` expires.
#[test]
fn a_new_master_that_restarts_as_a_replica_is_promoted_again() {
    let mut world = opened(false);
    world.run(600);
    world.finish_hand_over(&at(6379));
    world.servers.get_mut(&at(6380)).unwrap().follows = Some(at(6379));
    world.run(2_000);
    position(&world, "6380 SLAVEOF NO ONE");
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
    assert_eq!(world.servers[&at(6380)].follows, None);
}

#[test]
fn a_master_that_dies_while_it_hands_over_is_replaced_by_the_chosen_replica() {
    let mut world = opened(false);
    world.run(600);
    old_master(&mut world).up = false;
    world.run(600);
    position(&world, "6380 SLAVEOF NO ONE");
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
    // The old master returns as a master, and is demoted in the usual way.
    let master = old_master(&mut world);
    (master.up, master.handing_to, master.paused) = (true, None, false);
    world.run(1_500);
    assert_eq!(
        world.servers[&at(6379)].follows,
        Some(at(6380)),
        "{}",
        world.transcript
    );
}

/// Replacing it would lose the writes that it accepts after recovering.
#[test]
fn a_master_that_hangs_for_a_while_and_serves_again_stays_the_master() {
    let mut world = opened(false);
    world.run(600);
    for server in world.servers.values_mut() {
        server.up = false;
    }
    world.run(400);
    let master = old_master(&mut world);
    (master.up, master.handing_to) = (true, None);
    world.run(100);
    for server in world.servers.values_mut() {
        server.up = true;
    }
    world.run(1_000);
    assert_master_writable(&world, &PlanOutcome::ReplicaTimeout);
}

/// An operator promotes the replica while the master is still waiting for it.
#[test]
fn a_manual_promotion_does_not_count_as_a_hand_over() {
    let mut world = handing_over();
    let replica = world.servers.get_mut(&at(6380)).unwrap();
    (replica.follows, replica.replid) = (None, Some("bbbb"));
    (replica.offset, replica.former) = (60, Some(("aaaa", 51)));
    world.run(600);
    assert_master_writable(&world, &PlanOutcome::ReplicaTimeout);
}

#[test]
fn no_hand_over_starts_while_the_master_is_down() {
    let mut world = World::new();
    old_master(&mut world).up = false;
    world.probe();
    world.open_for(PlanCause::Coordinated, ME, None);
    world.run(600);
    assert_eq!(
        world.group().history[0].outcome,
        PlanOutcome::RevokeTimeout,
        "-failover-abort-master-timeout: {}",
        world.transcript
    );
    assert!(!world.transcript.contains("NO ONE") && !world.transcript.contains("FAILOVER TO"));
}

/// The reply to `FAILOVER TO` is lost, so the leader queries the master for the result.
#[test]
fn the_master_is_queried_after_a_lost_reply() {
    for hands_over in [true, false] {
        let mut world = World::new();
        old_master(&mut world).hands_over = hands_over;
        world.before = Some(|world, instance, operation| {
            if *operation == Operation::ReadReplication {
                world.finish_hand_over(instance);
            }
            let lost = matches!(operation, Operation::HandOver { .. });
            world.servers.get_mut(instance).unwrap().is_mute = lost;
        });
        world.open_for(PlanCause::Coordinated, ME, None);
        world.run(600);
        assert_eq!(world.group().address, at(6380), "{}", world.transcript);
        assert!(world.servers.values().all(|s| !s.paused), "{}", world.transcript);
        assert!(!world.transcript.contains("NO ONE"), "{}", world.transcript);
    }
}

#[test]
fn a_switch_is_not_held_up_by_a_new_master_that_does_not_answer() {
    let mut world = opened_with(true, |world, instance, operation| {
        let lost = matches!(operation, Operation::Release { demoted: false });
        world.servers.get_mut(instance).unwrap().is_mute = lost && world.group().address == at(6379);
    });
    world.run(800);
    let transcript = &world.transcript;
    assert_eq!(transcript.matches("6380 release").count(), 2, "{transcript}");
    assert!(
        position(&world, "6380 release") < position(&world, "commit: switch"),
        "{transcript}"
    );
    assert_eq!(
        world.group().history[0].outcome,
        PlanOutcome::Done,
        "{transcript}"
    );
}

/// The previous failover leader died before, during or after the hand-over.
#[test]
fn a_new_failover_leader_continues_from_the_server_reports() {
    for stage in ["not sent", "waiting", "done", "given up"] {
        let mut world = World::new();
        let command = Operation::HandOver {
            to: at(6380),
            ms: 5_000,
        };
        old_master(&mut world).hands_over = stage == "done";
        world.open_for(PlanCause::Coordinated, OTHER, Some(at(6380)));
        if stage != "not sent" {
            world.hand_over(&at(6379), &command).unwrap();
        }
        if stage == "given up" {
            old_master(&mut world).handing_to = None;
        }
        world.probe();
        world.input(GroupsInput::Peers(BTreeSet::from([NodeId(3)])));
        world.run(200);
        world.before = Some(|world, _, operation| {
            if *operation == Operation::ReadRole {
                world.finish_hand_over(&at(6379));
            }
        });
        world.run(600);
        let transcript = format!("{stage}: {}", world.transcript);
        assert_eq!(world.group().address, at(6380), "{transcript}");
        assert_eq!(
            world.group().history[0].outcome,
            PlanOutcome::Done,
            "{transcript}"
        );
        assert!(world.servers.values().all(|s| !s.paused), "{transcript}");
        assert!(!world.transcript.contains("NO ONE"), "{transcript}");
        position(&world, "CLIENT KILL of 02020202");
    }
}

/// Writes must never resume on a second master, so one that has reverted to the master role is demoted first.
#[test]
fn an_old_master_that_reverts_is_demoted_before_writes_resume() {
    let mut world = opened_with(true, |world, instance, operation| {
        let server = world.servers.get_mut(instance).unwrap();
        match operation {
            Operation::Release { demoted: true } => server.follows = None,
            Operation::Follow { .. } => assert!(*instance != at(6379) || server.paused),
            _ => {}
        }
    });
    world.run(1_000);
    assert_eq!(world.group().address, at(6380));
    position(&world, "6379 SLAVEOF 127.0.0.1 6380");
    let old = &world.servers[&at(6379)];
    assert_eq!(old.follows, Some(at(6380)), "{}", world.transcript);
    assert!(!old.paused, "{}", world.transcript);
}

/// Drops the reply to the operation with this number.
fn lose_answer<const NUMBER: usize>(world: &mut World, instance: &HostPort, _: &Operation) {
    let done = world.lines().iter().filter(|l| l.starts_with("  127")).count();
    world.servers.get_mut(instance).unwrap().is_mute = done == NUMBER;
}

#[test]
fn a_lost_answer_to_any_operation_changes_nothing_in_the_end() {
    let faults = [
        lose_answer::<0>,
        lose_answer::<1>,
        lose_answer::<2>,
        lose_answer::<3>,
        lose_answer::<4>,
        lose_answer::<5>,
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let mut world = opened_with(true, fault);
        world.run(5_000);
        let transcript = format!("{number}: {}", world.transcript);
        assert_eq!(world.group().address, at(6380), "{transcript}");
        assert_eq!(
            world.group().history[0].outcome,
            PlanOutcome::Done,
            "{transcript}"
        );
        assert!(!world.transcript.contains("NO ONE"), "{transcript}");
        assert!(world.servers.values().all(|s| !s.paused), "{transcript}");
        let master = Some(at(6380));
        let follow = |port| world.servers[&at(port)].follows == master;
        assert!(follow(6379) && follow(6381), "{transcript}");
    }
}

/// Whenever an outage starts, the plan ends with all replicas attached to a master that accepts writes.
#[test]
fn exhaustive_outages_of_one_server_heal() {
    for victim in [6379, 6380, 6381] {
        for begin_ms in [0, 50, 200, 400, 600, 700] {
            for outage_ms in [50, 400, 1_500, 15_000] {
                let mut world = opened(false);
                world.run(begin_ms);
                world.servers.get_mut(&at(victim)).unwrap().up = false;
                world.run(outage_ms);
                world.servers.get_mut(&at(victim)).unwrap().up = true;
                world.finish_hand_over(&at(6379));
                world.run(30_000);
                let case = format!("{victim} {begin_ms} {outage_ms}: {}", world.transcript);
                let group = world.group().clone();
                assert!(group.plan.is_none(), "{case}");
                assert!(
                    group
                        .replicas
                        .keys()
                        .all(|r| world.servers[r].follows.as_ref() == Some(&group.address)),
                    "{case}"
                );
                let master = &world.servers[&group.address];
                assert!(master.follows.is_none() && !master.paused, "{case}");
            }
        }
    }
}

#[test]
fn the_failover_is_reported_as_coordinated() {
    let mut world = opened(false);
    world.run(300);
    let executing = Executing {
        state: "wait_promotion",
        forced: false,
        coordinated: true,
    };
    assert_eq!(world.core.groups()[&name()].executing(), Some(executing));
}
