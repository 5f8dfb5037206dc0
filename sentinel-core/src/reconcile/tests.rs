//! Tests one node's reconciler against a model log that commits at once, and model Redis servers. The tests check a transcript of
//! commits, commands and Sentinel events.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::sync::Arc;

use sentinel_proto::info::InstanceReport;
use sentinel_proto::types::{HostPort, MasterName, NodeId, WallTime};

#[path = "operate_tests.rs"]
mod operate;
use operate::is_promotion;
#[path = "coordinated_tests.rs"]
mod coordinated;

use crate::commit::payload::{Choose, Conclude, OpenFailover};
use crate::commit::{Command, Conclusion, Group, Outcome, Phase, PlanCause, PlanOutcome, State, apply};
use crate::decide::groups::{GroupObservations, GroupsEffect, GroupsInput, Proposer};
use crate::engine::Engine;
use crate::fixture::{at, name, options, three_nodes};
use crate::model::instance::{InstanceFacts, ReplicationLink, Report, ReportedRole};
use crate::operation::*;
use crate::time::MonoTime;

#[path = "reconf_tests.rs"]
mod reconf;
#[path = "repair_delay_tests.rs"]
mod settle;
#[path = "switch_tests.rs"]
mod switch;

#[derive(Clone, Debug)]
struct Server {
    up: bool,
    follows: Option<HostPort>,
    offset: i64,
    paused: bool,
    refuses: Option<&'static str>,
    has_current_snapshot: bool,
    /// The server runs commands, but its replies are lost.
    is_mute: bool,
    run_id: String,
    keys: u64,
    priority: u32,
    /// A new priority that the monitor has not seen yet.
    unseen_priority: Option<u32>,
    replid: Option<&'static str>,
    /// `master_replid2`, `second_repl_offset`.
    former: Option<(&'static str, i64)>,
}

struct World {
    core: Engine,
    state: State,
    now: MonoTime,
    servers: BTreeMap<HostPort, Server>,
    transcript: String,
    commits: bool,
    crashed: Option<Crash>,
    /// The current `reconf` flags.
    flags: BTreeMap<HostPort, crate::decide::groups::Reconf>,
    /// The replies to clients' failover requests.
    answers: BTreeMap<u64, Result<HostPort, NoChoice>>,
    /// Queued inputs, so that the result of an effect arrives after the other effects of the same step.
    inbox: VecDeque<GroupsInput>,
    is_stepping: bool,
    /// A hook that runs before each operation, to inject a fault.
    before: Option<fn(&mut World, &HostPort, &Operation)>,
    /// Whether the monitors see replication IDs.
    shows_ids: bool,
}

const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);

impl World {
    fn new() -> Self {
        let state = three_nodes(options());
        let server = |follows| Server {
            up: true,
            follows,
            offset: 100,
            paused: false,
            refuses: None,
            has_current_snapshot: true,
            is_mute: false,
            run_id: String::new(),
            keys: 10,
            priority: 100,
            unseen_priority: None,
            replid: None,
            former: None,
        };
        let mut servers = BTreeMap::from([
            (at(6379), server(None)),
            (at(6380), server(Some(at(6379)))),
            (at(6381), server(Some(at(6379)))),
        ]);
        for (address, server) in &mut servers {
            server.run_id = format!("process-{}", address.port);
        }
        let now = MonoTime(1_000_000);
        // Start in the past, so that the wait for other sentinels' files is over.
        let begun = MonoTime(now.0 - crate::observe::repair_delay::REPAIR_DELAY_MS);
        let core = Engine::new(ME, Arc::new(state.clone()), begun);
        let mut world = Self {
            core,
            state,
            now,
            servers,
            transcript: String::new(),
            commits: true,
            crashed: None,
            answers: BTreeMap::new(),
            before: None,
            shows_ids: false,
            inbox: VecDeque::new(),
            is_stepping: false,
            flags: BTreeMap::new(),
        };
        world.input(GroupsInput::Raft {
            raft_leader: Some(ME),
            has_majority: true,
        });
        world.input(GroupsInput::Peers(BTreeSet::from([OTHER, NodeId(3)])));
        world.probe();
        world
    }

    fn commit(&mut self, command: &Command) -> bool {
        let index = self.state.last_applied + 1;
        let (outcome, _) = apply(&mut self.state, index, command);
        let _ = writeln!(self.transcript, "  {}", summary(command, &outcome));
        self.input(GroupsInput::State(Arc::new(self.state.clone())));
        outcome == Outcome::Done
    }

    fn open(&mut self, failover_leader: NodeId, forced: bool, choice: Option<HostPort>) {
        let cause = if forced {
            PlanCause::Forced
        } else {
            PlanCause::ObjectivelyDown {
                agreeing: 2,
                odown_quorum: 2,
            }
        };
        self.open_for(cause, failover_leader, choice);
    }

    fn open_for(&mut self, cause: PlanCause, failover_leader: NodeId, choice: Option<HostPort>) {
        let command = Command::OpenFailover(OpenFailover {
            master: name(),
            config_epoch: self.group().config_epoch,
            failover_epoch: self.state.current_epoch + 1,
            failover_leader,
            cause,
            evidence: vec![],
            earlier_steps: vec![],
            choice: choice.map(|c| (c, vec![])),
            at: WallTime(self.now.0),
        });
        assert!(self.commit(&command));
    }

    fn group(&self) -> &Group {
        &self.state.groups[&name()]
    }

    fn input(&mut self, input: GroupsInput) {
        self.inbox.push_back(input);
        if std::mem::replace(&mut self.is_stepping, true) {
            return;
        }
        while let Some(input) = self.inbox.pop_front() {
            self.step(input);
        }
        self.is_stepping = false;
    }

    fn step(&mut self, input: GroupsInput) {
        if self.crashed.is_some() {
            return;
        }
        let mut effects = Vec::new();
        self.core
            .step(self.now, WallTime(self.now.0), input, &mut effects);
        for effect in effects {
            match effect {
                GroupsEffect::Crash(crash) => {
                    self.crashed = Some(crash);
                    let _ = writeln!(self.transcript, "crash {crash:?}");
                    return;
                }
                GroupsEffect::Event(event) => {
                    let _ = writeln!(self.transcript, "{event}");
                }
                GroupsEffect::ProxyHold {
                    master,
                    failover_epoch,
                    ..
                } => self.input(GroupsInput::Drained(master, failover_epoch)),
                GroupsEffect::ProposeUntracked(command) => {
                    panic!("this group does not understand {command:?}")
                }
                GroupsEffect::Propose(master, proposer, command) => {
                    let accepted = self.commits && self.commit(&command);
                    let answer = accepted.then_some(self.state.last_applied);
                    self.input(GroupsInput::Proposed(master, proposer, answer));
                }
                GroupsEffect::Execute {
                    operation,
                    instance,
                    what,
                    guard,
                } => {
                    let result = self.operate(&instance, &what, &guard);
                    self.input(GroupsInput::Operated {
                        operation,
                        instance,
                        guard,
                        result,
                    });
                }
                GroupsEffect::ReplicaFlag(_, replica, Some(flag)) => {
                    self.flags.insert(replica, flag);
                }
                GroupsEffect::ReplicaFlag(_, replica, None) => {
                    self.flags.remove(&replica);
                }
                GroupsEffect::Broadcast(_)
                | GroupsEffect::PauseWrites(..)
                | GroupsEffect::Copy(..)
                | GroupsEffect::Digest(_)
                | GroupsEffect::Confirmed(..)
                | GroupsEffect::ProbeLevel(..)
                | GroupsEffect::Changed(_)
                | GroupsEffect::Resume(..)
                | GroupsEffect::Tilt(_) => {}
                GroupsEffect::Answer { number, answer } => {
                    self.answers
                        .insert(number, answer.map(|preview| preview.target.unwrap()));
                }
            }
        }
    }

    /// Gives the core what its monitors would see now.
    fn probe(&mut self) {
        for (address, server) in self.servers.clone() {
            let mut facts = InstanceFacts::new(address.clone(), self.now);
            facts.connected = server.up;
            if server.up {
                facts.class = sentinel_proto::EvidenceClass::Alive;
                facts.class_since = MonoTime::default();
            }
            facts.has_current_snapshot = server.has_current_snapshot;
            facts.run_id = server.run_id.as_str().into();
            facts.priority = server.priority;
            facts.snapshot = crate::model::instance::ServerSnapshot::of(
                &server.info(),
                None,
                server.follows.clone(),
                self.now,
            )
            .map(|snapshot| {
                Arc::new(crate::model::instance::ServerSnapshot {
                    id: server
                        .replid
                        .filter(|_| self.shows_ids)
                        .unwrap_or_default()
                        .into(),
                    ..snapshot
                })
            });
            facts.sdown_since = (!server.up).then_some(self.now);
            facts.report = Some(Report {
                role: if server.follows.is_none() {
                    ReportedRole::Master
                } else {
                    ReportedRole::Replica
                },
                role_since: self.now,
                link: match &server.follows {
                    Some(master) if self.servers[master].up => ReplicationLink::Up,
                    _ => ReplicationLink::Down,
                },
                follows: server.follows,
                link_down_ms: Some(0),
                received_after: None,
                written_after: MonoTime(0),
                awaits_sync: false,
                last_io_s: None,
                last_io_at: self.now,
                offset: server.offset as u64,
                offset_at: self.now,
                at: self.now,
            });
            self.input(GroupsInput::Instance(name(), Arc::new(facts)));
        }
    }

    /// Lets time pass: a probe each 50 ms, timers when due.
    fn run(&mut self, ms: u64) {
        let end = self.now.plus(ms);
        while self.now < end && self.crashed.is_none() {
            let probe_at = self.now.plus(50);
            let mut guard = 0;
            while let Some(due) = Some(self.core.poll_timeout(self.now)).filter(|t| *t < probe_at) {
                guard += 1;
                assert!(guard < 1_000, "busy loop");
                self.now = due.max(self.now.plus(1));
                self.input(GroupsInput::Timer);
            }
            self.now = probe_at;
            self.probe();
        }
    }

    fn lines(&self) -> Vec<&str> {
        self.transcript.lines().collect()
    }
}

fn summary(command: &Command, outcome: &Outcome) -> String {
    let text = match command {
        Command::OpenFailover(_) => "open".to_owned(),
        Command::Choose(Choose { replica, .. }) => format!("choose {replica}"),
        Command::Conclude(Conclude { conclusion, .. }) => match conclusion {
            Conclusion::Switch { address, .. } | Conclusion::SwitchTo { address, .. } => {
                format!("switch to {address}")
            }
            Conclusion::Close { outcome, .. } => format!("close {}", outcome.name()),
        },
        Command::Reassign { failover_leader, .. } => format!("reassign to {failover_leader}"),
        other => format!("{other:?}"),
    };
    match outcome {
        Outcome::Done => format!("commit: {text}"),
        Outcome::Rejected(reason) => format!("rejected: {text}: {reason}"),
    }
}

#[test]
fn a_dead_master_is_replaced_and_the_other_replica_follows() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world.open(ME, false, Some(at(6381)));
    world.run(300);
    let expected = "  commit: open
+odown master m 127.0.0.1 6379 #quorum 2/2
  127.0.0.1:6381 SLAVEOF NO ONE
+failover-state-wait-promotion slave 127.0.0.1:6381 127.0.0.1 6381 @ m 127.0.0.1 6379
  commit: switch to 127.0.0.1:6381
  127.0.0.1:6380 SLAVEOF 127.0.0.1 6381
+slave-reconf-sent slave 127.0.0.1:6380 127.0.0.1 6380 @ m 127.0.0.1 6381
+slave-reconf-inprog slave 127.0.0.1:6380 127.0.0.1 6380 @ m 127.0.0.1 6381
+slave-reconf-done slave 127.0.0.1:6380 127.0.0.1 6380 @ m 127.0.0.1 6381
  commit: close done
";
    assert_eq!(world.transcript, expected);
    // A client library that looks for the plain `slave` flag would find no replica.
    assert!(
        world.flags.is_empty(),
        "flags outlive the plan: {:?}",
        world.flags
    );
}

#[test]
fn the_failover_leader_chooses_from_fresh_reports_if_the_plan_has_no_replica() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.servers.get_mut(&at(6381)).unwrap().offset = 200;
    world.probe();
    world.open(ME, false, None);
    world.run(300);
    assert!(
        world.transcript.contains("commit: choose 127.0.0.1:6381"),
        "{}",
        world.transcript
    );
    assert_eq!(world.group().address, at(6381));
}

#[test]
fn a_replica_that_dies_between_choice_and_promotion_is_given_up_within_a_second() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world.before = Some(|world, instance, command| {
        if is_promotion(command) && *instance == at(6380) {
            world.servers.get_mut(instance).unwrap().up = false;
        }
    });
    world.open(ME, false, Some(at(6380)));
    world.run(1_000);
    assert_eq!(world.group().address, at(6381), "{}", world.transcript);
    let failed = &world.group().history.last().map_or_else(
        || world.group().plan.as_deref().unwrap().failed.clone(),
        |closed| closed.plan.failed.clone(),
    );
    assert_eq!(*failed, vec![at(6380)]);
}

#[test]
fn a_replica_that_refuses_the_promotion_is_passed_over() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.servers.get_mut(&at(6380)).unwrap().refuses = Some("NOPERM no permissions");
    world.probe();
    world.open(ME, false, Some(at(6380)));
    world.run(500);
    assert_eq!(world.group().address, at(6381), "{}", world.transcript);
}

#[test]
fn without_a_candidate_the_plan_is_closed_and_the_master_left_alone() {
    let mut world = World::new();
    for port in [6380, 6381] {
        world.servers.get_mut(&at(port)).unwrap().up = false;
    }
    world.probe();
    world.open(ME, false, None);
    world.run(2_000);
    assert_eq!(world.group().history[0].outcome, PlanOutcome::NoGoodReplica);
    assert_eq!(world.group().address, at(6379));
    assert!(!world.transcript.contains("SLAVEOF"), "{}", world.transcript);
}

#[test]
fn a_forced_failover_pauses_waits_for_equal_offsets_and_demotes_at_once() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().offset = 500;
    world.probe();
    world.before = Some(|world, instance, command| {
        // The replica catches up while writes are paused.
        if *command == Operation::ReadReplication {
            let server = world.servers.get_mut(instance).unwrap();
            server.offset = (server.offset + 100).min(500);
        }
        if is_promotion(command) {
            assert!(world.servers[&at(6379)].paused, "writes must be paused");
            assert_eq!(world.servers[instance].offset, 500, "nothing may be lost");
        }
    });
    world.open(ME, true, Some(at(6380)));
    world.run(400);
    let lines = world.lines();
    let position = |text: &str| {
        lines
            .iter()
            .position(|l| l.contains(text))
            .unwrap_or_else(|| panic!("{text}: {lines:?}"))
    };
    assert!(position("CLIENT PAUSE") < position("6380 SLAVEOF NO ONE"));
    assert!(position("commit: switch") < position("6379 SLAVEOF 127.0.0.1 6380"));
    assert!(!world.servers[&at(6379)].paused);
    assert!(
        world
            .transcript
            .contains("+convert-to-slave slave 127.0.0.1:6379")
    );
    assert_eq!(world.group().history[0].outcome, PlanOutcome::Done);
    assert_eq!(world.group().history[0].loss_bound_bytes, Some(0));
}

#[test]
fn a_forced_failover_whose_replica_never_catches_up_is_undone() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().offset = 500;
    world.probe();
    world.open(ME, true, Some(at(6380)));
    world.run(4_000);
    assert_eq!(
        world.group().history[0].outcome,
        PlanOutcome::RevokeTimeout,
        "{}",
        world.transcript
    );
    assert!(!world.servers[&at(6379)].paused);
    assert_eq!(world.group().address, at(6379));
    assert!(!world.transcript.contains("NO ONE"));
}

#[test]
fn the_plan_of_a_dead_failover_leader_is_taken_over_and_finished() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world.open(OTHER, false, Some(at(6380)));
    world.run(1_000);
    assert!(
        !world.transcript.contains("reassign"),
        "the executor is alive: {}",
        world.transcript
    );
    world.input(GroupsInput::Peers(BTreeSet::from([NodeId(3)])));
    world.run(400);
    let lines = world.lines();
    let position = |text: &str| {
        lines
            .iter()
            .position(|l| l.contains(text))
            .unwrap_or_else(|| panic!("{text}: {lines:?}"))
    };
    assert!(position("reassign to 1") < position("CLIENT KILL of 02020202"));
    assert!(position("6380 CLIENT KILL of 02020202") < position("6380 SLAVEOF NO ONE"));
    assert_eq!(world.group().address, at(6380));
    assert_eq!(world.group().history[0].plan.failover_epoch, 1, "the same plan");
}

#[test]
fn a_take_over_after_the_promotion_commits_the_switch() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.servers.get_mut(&at(6380)).unwrap().follows = None;
    world.open(OTHER, false, Some(at(6380)));
    world.input(GroupsInput::Peers(BTreeSet::new()));
    world.run(400);
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
}

#[test]
fn a_stuck_failover_leader_is_replaced_even_if_it_is_connected() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.open(OTHER, false, Some(at(6380)));
    world.run(4_000);
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
}

#[test]
fn a_returned_old_master_is_demoted_after_the_first_probe() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world.open(ME, false, Some(at(6380)));
    world.run(1_000);
    assert!(world.group().plan.is_none());
    world.transcript.clear();
    world.servers.get_mut(&at(6379)).unwrap().up = true;
    world.probe();
    assert!(
        world
            .transcript
            .contains("+convert-to-slave slave 127.0.0.1:6379")
    );
    assert_eq!(world.servers[&at(6379)].follows, Some(at(6380)));
}

#[test]
fn replicas_are_repaired_only_while_the_master_is_sane_and_only_by_the_raft_leader() {
    let stray = |world: &mut World| world.servers.get_mut(&at(6381)).unwrap().follows = Some(at(6380));
    let mut world = World::new();
    stray(&mut world);
    world.run(500);
    assert!(
        world
            .transcript
            .contains("+fix-slave-config slave 127.0.0.1:6381"),
        "{}",
        world.transcript
    );

    let mut follower = World::new();
    follower.input(GroupsInput::Raft {
        raft_leader: Some(OTHER),
        has_majority: true,
    });
    stray(&mut follower);
    follower.run(500);
    assert_eq!(follower.transcript, "");

    let mut headless = World::new();
    headless.servers.get_mut(&at(6379)).unwrap().up = false;
    stray(&mut headless);
    headless.run(500);
    assert_eq!(
        headless.transcript, "",
        "nothing is done to replicas of a master that is down"
    );

    let mut minority = World::new();
    minority.input(GroupsInput::Raft {
        raft_leader: Some(ME),
        has_majority: false,
    });
    stray(&mut minority);
    minority.run(500);
    assert_eq!(minority.transcript, "");
}

#[test]
fn parallel_syncs_are_honoured() {
    let mut world = World::new();
    let replicas: Vec<HostPort> = (6382..6386).map(at).collect();
    for replica in &replicas {
        let mut server = world.servers[&at(6380)].clone();
        server.run_id = format!("process-{}", replica.port);
        world.servers.insert(replica.clone(), server);
    }
    let add = Command::AddReplicas {
        master: name(),
        listed_by: at(6379),
        replicas,
        at: WallTime(0),
    };
    assert!(world.commit(&add));
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world.transcript.clear();
    world.open(ME, false, Some(at(6380)));
    world.run(2_000);
    let mut under_way = 0i32;
    for line in world.lines() {
        under_way += i32::from(line.starts_with("+slave-reconf-sent"));
        under_way -= i32::from(line.starts_with("+slave-reconf-done"));
        assert!(under_way <= 1, "{}", world.transcript);
    }
    assert!(world.group().plan.is_none(), "{}", world.transcript);
}

#[test]
fn simulated_crashes_come_at_their_step_and_before_anything_else() {
    for (crash, before, after) in [
        (Crash::AfterOpen, "commit: open", "SLAVEOF"),
        (Crash::AfterChoose, "commit: open", "SLAVEOF"),
        (Crash::AfterPromotion, "6380 SLAVEOF NO ONE", "switch"),
        (Crash::AfterSwitch, "commit: switch", "6381 SLAVEOF"),
    ] {
        let mut world = World::new();
        world.servers.get_mut(&at(6379)).unwrap().up = false;
        world.probe();
        world.input(GroupsInput::Arm(BTreeSet::from([crash])));
        world.open(ME, false, Some(at(6380)));
        world.run(500);
        assert_eq!(world.crashed, Some(crash));
        assert!(world.transcript.contains(before), "{}", world.transcript);
        assert!(!world.transcript.contains(after), "{}", world.transcript);
    }
}

/// Under any of these faults, only the committed choice is promoted (asserted in `operate`), and the group recovers.
#[test]
fn exhaustive_faults_of_one_server_at_each_operation_heal() {
    for victim in [6380, 6381] {
        for forced in [false, true] {
            for outage_ms in [50, 400, 1_500] {
                let mut world = World::new();
                world.servers.get_mut(&at(6379)).unwrap().up = forced;
                world.probe();
                world.open(ME, forced, None);
                world.run(60);
                world.servers.get_mut(&at(victim)).unwrap().up = false;
                world.probe();
                world.run(outage_ms);
                world.servers.values_mut().for_each(|s| s.up = true);
                world.run(15_000);
                let group = world.group().clone();
                assert!(
                    group.plan.is_none(),
                    "{victim} {forced} {outage_ms}: {}",
                    world.transcript
                );
                for replica in group.replicas.keys() {
                    let follows = world.servers[replica].follows.as_ref();
                    assert_eq!(follows, Some(&group.address), "{replica}: {}", world.transcript);
                }
                assert_eq!(world.servers[&group.address].follows, None);
            }
        }
    }
}

/// `CLIENT KILL` in the transaction briefly closes this node's probe connection. That must not end the reconfiguration.
#[test]
fn a_replica_that_disconnects_right_after_replicaof_keeps_the_plan_open() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world.before = Some(|world, instance, command| {
        if matches!(command, Operation::Follow { .. }) {
            let mut facts = InstanceFacts::new(instance.clone(), world.now);
            facts.connected = false;
            world.input(GroupsInput::Instance(name(), Arc::new(facts)));
        }
    });
    world.open(ME, false, Some(at(6380)));
    world.run(500);
    let lines = world.lines();
    let position = |text: &str| lines.iter().position(|l| l.contains(text));
    assert!(position("+slave-reconf-done").is_some(), "{}", world.transcript);
    assert!(
        position("+slave-reconf-done") < position("commit: close done"),
        "{}",
        world.transcript
    );
}

/// A node that has stalled neither starts nor continues any work until TILT ends.
#[test]
fn nothing_is_done_in_tilt() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    // The process stalls for 5 s.
    world.now = world.now.plus(5_000);
    world.open(ME, false, Some(at(6380)));
    world.servers.get_mut(&at(6381)).unwrap().follows = Some(at(6380));
    world.run(1_000);
    assert!(!world.transcript.contains("SLAVEOF"), "{}", world.transcript);
    world.run(2_000);
    assert!(
        world.transcript.contains("6380 SLAVEOF NO ONE"),
        "{}",
        world.transcript
    );
}

#[test]
fn a_server_is_not_demoted_before_its_data_is_known() {
    let mut world = World::new();
    let server = world.servers.get_mut(&at(6381)).unwrap();
    (server.follows, server.has_current_snapshot) = (None, false);
    world.run(1_000);
    assert_eq!(world.lines(), Vec::<&str>::new());
    world.servers.get_mut(&at(6381)).unwrap().has_current_snapshot = true;
    world.run(100);
    assert!(world.transcript.contains("6381 SLAVEOF"), "{}", world.transcript);
}

/// A script may have moved one of the group's host names to the new master. That alias is not a second master.
#[test]
fn an_alias_of_the_master_is_never_demoted() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world.open(ME, false, Some(at(6380)));
    world.run(500);
    assert_eq!(world.group().address, at(6380));
    let alias = |run_id: &str, has_current_snapshot| {
        let mut facts = InstanceFacts::new(at(6379), MonoTime::default());
        (facts.connected, facts.has_current_snapshot, facts.run_id) =
            (true, has_current_snapshot, run_id.into());
        facts
    };
    let mut observations = GroupObservations::default();
    let mut master = alias("b", true);
    master.address = at(6380);
    observations.instances.insert(master.into());
    for (facts, expected) in [(alias("b", true), "Nothing"), (alias("a", true), "Demotion")] {
        let facts = InstanceFacts {
            report: Some(Report {
                role: ReportedRole::Master,
                role_since: world.now,
                link: ReplicationLink::Down,
                follows: None,
                link_down_ms: Some(0),
                received_after: None,
                written_after: MonoTime(0),
                awaits_sync: false,
                last_io_s: None,
                last_io_at: world.now,
                offset: 0,
                offset_at: world.now,
                at: world.now,
            }),
            ..facts
        };
        observations.instances.insert(facts.into());
        let need = super::repair::need::reported(&observations, &at(6379), &at(6380), world.now);
        assert_eq!(format!("{need:?}"), expected);
    }
}

#[path = "choice_tests.rs"]
mod choice;
#[path = "master_recovery_tests.rs"]
mod master_recovery;
#[path = "permission_tests.rs"]
mod permission;
