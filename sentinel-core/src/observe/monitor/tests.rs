use sentinel_proto::info::ReportedRole;
use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::MasterName;

use super::super::types::{LinkFailure, ProbeLevel, RoleAnswer};
use super::*;
use crate::fixture::at;
use crate::observe::monitor::Conditions;

/// A monitor with a model instance: answers each effect after a round trip of 1 ms, or not at all.
struct World {
    core: MonitorCore,
    now: MonoTime,
    /// How the instance behaves.
    mode: Mode,
    due: Vec<(MonoTime, MonitorInput)>,
    events: Vec<(u64, String)>,
    probes: u64,
    /// The probes without `ROLE`.
    bare_probes: u32,
    connects: u64,
    kills: u64,
    /// The delay of one pass through this process's queues.
    pass_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Mode {
    Fine,
    Stopped,
    Dead,
    /// Refuses the credentials when the link is made.
    Denies,
    /// This host cannot connect.
    Barred,
    /// Accepts connections, and closes each at the first request.
    HangsUp,
    Says(&'static str),
}

const START: MonoTime = MonoTime(1_000_000);

fn assignment(down_after_ms: u64) -> Assignment {
    Assignment {
        master: MasterName::new("m").unwrap(),
        number: 0,
        master_address: HostPort::new("127.0.0.1", 6379),
        role: ReportedRole::Master,
        config_epoch: 0,
        down_after_ms,
        crash_down_after_ms: 0,
        reboot_down_after_ms: 0,
        group: Arc::new([6379, 6380].map(at).into()),
        lineage: Arc::default(),
        is_enabled: true,
        probe_level: ProbeLevel::Calm,
        conditions: Conditions::default(),
    }
}

impl World {
    fn new(assignment: Assignment) -> Self {
        let core = MonitorCore::new(HostPort::new("127.0.0.1", 6379), assignment, START);
        let mut world = Self {
            core,
            now: START,
            mode: Mode::Fine,
            due: vec![(START, MonitorInput::Timer)],
            events: vec![],
            probes: 0,
            bare_probes: 0,
            connects: 0,
            kills: 0,
            pass_ms: 0,
        };
        world.run(50);
        world.events.clear();
        world
    }

    fn set_conditions(&mut self, change: impl FnOnce(&mut Conditions)) {
        let mut assignment = self.core.assignment().clone();
        change(&mut assignment.conditions);
        self.give(MonitorInput::Assigned(assignment));
    }

    fn give(&mut self, input: MonitorInput) {
        let mut effects = Vec::new();
        self.core.step(self.now, input, &mut effects);
        for effect in effects {
            self.answer(effect);
        }
    }

    fn answer(&mut self, effect: MonitorEffect) {
        let soon = self.now.plus(1 + 3 * self.pass_ms);
        match effect {
            MonitorEffect::KillScript => self.kills += 1,
            MonitorEffect::Connect {
                generation,
                timeout_ms,
            } => {
                self.connects += 1;
                match self.mode {
                    Mode::Fine | Mode::Says(_) | Mode::HangsUp => {
                        self.due.push((soon, MonitorInput::LinkUp { generation }));
                    }
                    Mode::Dead | Mode::Denies | Mode::Barred => {
                        let failure = match self.mode {
                            Mode::Denies => LinkFailure::Auth,
                            Mode::Barred => LinkFailure::OurFault,
                            _ => LinkFailure::Refused,
                        };
                        self.due
                            .push((soon, MonitorInput::LinkFailed { generation, failure }));
                    }
                    Mode::Stopped => {
                        let failure = LinkFailure::HandshakeTimeout;
                        let at = self.now.plus(timeout_ms);
                        self.due
                            .push((at, MonitorInput::LinkFailed { generation, failure }));
                    }
                }
            }
            MonitorEffect::SendProbe {
                generation,
                with_role,
                ..
            } => {
                self.probes += 1;
                self.bare_probes += u32::from(!with_role);
                let ping = match self.mode {
                    Mode::Fine => Ok("PONG".into()),
                    Mode::Says(text) => Err(text.to_owned()),
                    Mode::Stopped | Mode::Dead | Mode::Denies | Mode::Barred => return,
                    Mode::HangsUp => {
                        let failure = LinkFailure::Closed;
                        let failed = MonitorInput::LinkFailed { generation, failure };
                        return self.due.push((soon, failed));
                    }
                };
                let role = RoleAnswer::Role(RoleReport::Master {
                    offset: 7,
                    replicas: vec![],
                });
                self.due.push((
                    soon,
                    MonitorInput::Probed {
                        generation,
                        ping,
                        role,
                    },
                ));
            }
            MonitorEffect::Event(event) if event.is_published() => {
                let ms = self.now.ms_since(START);
                self.events.push((ms, event.to_string()));
            }
            _ => {}
        }
    }

    /// Runs the model for `ms` milliseconds, jumping from deadline to deadline.
    fn run(&mut self, ms: u64) {
        let end = self.now.plus(ms);
        let mut steps = 0;
        loop {
            steps += 1;
            assert!(steps < 100_000, "busy loop at {:?}", self.now);
            let timer = self.core.poll_timeout(self.now).map(|at| at.plus(self.pass_ms));
            let next = self.due.iter().map(|(at, _)| *at).chain(timer).min();
            match next.filter(|at| *at <= end) {
                None => break,
                Some(at) => self.now = self.now.max(at),
            }
            let position = self.due.iter().position(|(at, _)| *at <= self.now);
            let input = position.map_or(MonitorInput::Timer, |i| self.due.remove(i).1);
            self.give(input);
        }
        self.now = end;
    }

    fn become_dead(&mut self) {
        self.lose_link(Mode::Dead);
    }

    fn lose_link(&mut self, mode: Mode) {
        self.mode = mode;
        let generation = self.core.generation();
        self.give(MonitorInput::LinkFailed {
            generation,
            failure: LinkFailure::Closed,
        });
    }

    fn sdown_after(&self, since: u64) -> Option<u64> {
        self.events
            .iter()
            .find(|(_, e)| e.starts_with("+sdown"))
            .map(|(at, _)| at - since)
    }
}

#[test]
fn sdown_comes_up_to_a_probe_period_earlier_once_a_quorum_agrees() {
    let agreed = || Assignment {
        probe_level: ProbeLevel::Agreed,
        ..assignment(1_000)
    };
    let mut world = World::new(assignment(1_000));
    world.become_dead();
    let since = world.now.ms_since(START);
    world.run(890);
    assert_eq!(
        world.sdown_after(since),
        None,
        "alone it waits for all of down-after"
    );
    world.give(MonitorInput::Assigned(agreed()));
    world.run(20);
    let took = world.sdown_after(since).expect("+sdown");
    assert!((890..=910).contains(&took), "{took}");
    world.give(MonitorInput::Assigned(assignment(1_000)));
    world.run(50);
    assert_eq!(
        world.events.len(),
        1,
        "no verdict is taken back: {:?}",
        world.events
    );

    let mut world = World::new(agreed());
    world.run(3_000);
    assert_eq!(world.events, [], "who hears it joins nobody");
}

#[test]
fn a_hang_is_noticed_after_down_after_give_or_take_a_twelfth() {
    for down_after in [200, 1_000, 5_000, 30_000] {
        for phase in [0, 13, 57, 99] {
            let mut world = World::new(assignment(down_after));
            world.run(3 * down_after + phase);
            let since = world.now.ms_since(START);
            world.mode = Mode::Stopped;
            world.run(2 * down_after);
            let took = world.sdown_after(since).expect("+sdown");
            // One millisecond is the probe that was on its way when the hang began.
            assert!(
                took + 1 >= down_after - down_after / 12 && took <= down_after + down_after / 12,
                "{down_after}: {took}"
            );
            assert_eq!(world.events.len(), 1, "{:?}", world.events);
        }
    }
}

#[test]
fn a_hang_of_nine_tenths_is_never_down() {
    let mut world = World::new(assignment(1_000));
    for _ in 0..20 {
        world.mode = Mode::Stopped;
        let before = world.due.len();
        world.run(900);
        world.mode = Mode::Fine;
        // What was sent while it was stopped is answered now: connects and probes wait in its socket buffers.
        world.due.truncate(before.max(world.due.len()));
        for (_, input) in &mut world.due {
            if let MonitorInput::LinkFailed { generation, .. } = *input {
                *input = MonitorInput::LinkUp { generation };
            }
        }
        let now = world.now;
        world
            .due
            .iter_mut()
            .for_each(|(at, _)| *at = (*at).min(now.plus(1)));
        world.run(60);
    }
    assert_eq!(world.events, vec![], "no +sdown");
}

#[test]
fn a_killed_instance_is_reconnected_at_once_then_every_100_ms_and_down_at_the_deadline() {
    let mut world = World::new(assignment(1_000));
    world.run(5_000);
    let (since, connects) = (world.now.ms_since(START), world.connects);
    world.become_dead();
    assert_eq!(world.connects, connects + 1, "reconnects at once");
    world.run(1_500);
    let took = world.sdown_after(since).expect("+sdown");
    assert!((900..=1_000).contains(&took), "{took}");
    assert!(
        (13..=17).contains(&(world.connects - connects)),
        "{}",
        world.connects - connects
    );
    world.mode = Mode::Fine;
    world.run(300);
    assert_eq!(world.events.last().unwrap().1, "-sdown master m 127.0.0.1 6379");
}

#[test]
fn under_crash_detection_every_probe_of_the_master_reads_its_offset() {
    for crash_down_after_ms in [0, 100] {
        let mut world = World::new(Assignment {
            crash_down_after_ms,
            ..assignment(5_000)
        });
        world.run(10_000);
        assert_eq!(world.bare_probes == 0, crash_down_after_ms > 0);
    }
}

#[test]
fn refused_connections_cause_an_early_sdown_only_if_configured() {
    let mut fast = assignment(30_000);
    fast.crash_down_after_ms = 200;
    let mut world = World::new(fast);
    world.run(5_000);
    let since = world.now.ms_since(START);
    world.become_dead();
    world.run(1_000);
    let took = world.sdown_after(since).expect("+sdown");
    assert!((200..=260).contains(&took), "{took}");

    let mut slow = World::new(assignment(30_000));
    slow.become_dead();
    slow.run(5_000);
    assert_eq!(slow.events, vec![]);
}

#[test]
fn error_replies_count_as_sentinel_counts_them() {
    for (reply, down) in [
        ("LOADING Redis is loading the dataset in memory", false),
        ("MASTERDOWN Link with MASTER is down", false),
        ("NOAUTH Authentication required.", false),
        ("WRONGPASS invalid username-password pair", false),
        ("MISCONF Redis is configured to save RDB snapshots", true),
        ("ERR unknown command", true),
    ] {
        let mut world = World::new(assignment(1_000));
        world.mode = Mode::Says(reply);
        world.run(3_000);
        assert_eq!(world.sdown_after(0).is_some(), down, "{reply}");
    }
    let mut busy = World::new(assignment(1_000));
    busy.mode = Mode::Says("BUSY Redis is busy running a script.");
    busy.run(14_000);
    assert_eq!(busy.sdown_after(0), None, "a script gets 15 s");
    busy.run(3_000);
    assert!(busy.sdown_after(0).is_some());
}

#[test]
fn time_with_wrong_credentials_does_not_count_as_silence() {
    for refusal in [
        Mode::Denies,
        Mode::Says("WRONGPASS invalid username-password pair"),
    ] {
        let mut world = World::new(assignment(1_000));
        let cut = |world: &mut World| {
            let (generation, failure) = (world.core.generation(), LinkFailure::Closed);
            world.give(MonitorInput::LinkFailed { generation, failure });
        };
        world.mode = refusal;
        cut(&mut world);
        world.run(5_000);
        // New credentials close the link, and reconnecting takes a while.
        world.mode = Mode::Stopped;
        cut(&mut world);
        world.run(400);
        assert_eq!(world.events, vec![], "{refusal:?}");
        world.mode = Mode::Fine;
        world.run(3_000);
        assert_eq!(world.events, vec![], "{refusal:?}");
        // A server that dies after rejecting our credentials is detected as usual.
        world.mode = refusal;
        cut(&mut world);
        world.run(5_000);
        world.become_dead();
        world.run(2_500);
        assert!(world.sdown_after(0).is_some(), "{refusal:?}");
    }
}

#[test]
fn evidence_starts_afresh_when_the_role_changes() {
    let mut world = World::new(assignment(1_000));
    world.become_dead();
    world.run(2_000);
    assert!(world.core.facts().sdown_since.is_some());
    let mut replica = assignment(1_000);
    replica.role = ReportedRole::Replica;
    replica.config_epoch = 1;
    replica.master_address = HostPort::new("127.0.0.1", 6380);
    world.events.clear();
    let since = world.now.ms_since(START);
    world.give(MonitorInput::Assigned(replica));
    assert_eq!(world.core.facts().sdown_since, None, "no event, a clean slate");
    world.run(1_500);
    let took = world.sdown_after(since).expect("+sdown slave");
    assert!((990..=1_010).contains(&took), "{took}");
    assert!(
        world.events[0].1.starts_with("+sdown slave 127.0.0.1:6379"),
        "{:?}",
        world.events
    );
}

/// A server that has reached `maxclients`, or is not Redis at all.
#[test]
fn reconnects_are_rate_limited_if_the_server_closes_every_connection() {
    let mut world = World::new(assignment(2_000));
    world.run(5_000);
    world.mode = Mode::HangsUp;
    let before = world.connects;
    world.run(10_000);
    let connects = world.connects - before;
    assert!((50..=105).contains(&connects), "{connects} connects in 10 s");
    assert!(world.sdown_after(0).is_some());
}

/// As observed on Redis Sentinel 7.0: a switch recreates its entries, so a former master that returns as a master is reported.
#[test]
fn a_reported_role_is_compared_with_the_assigned_one() {
    let mut world = World::new(assignment(1_000));
    let mut replica = assignment(1_000);
    replica.role = ReportedRole::Replica;
    replica.config_epoch = 1;
    replica.master_address = at(6380);
    world.give(MonitorInput::Assigned(replica));
    world.run(1_000);
    let texts: Vec<&str> = world.events.iter().map(|(_, text)| text.as_str()).collect();
    assert_eq!(
        texts,
        ["-role-change slave 127.0.0.1:6379 127.0.0.1 6379 @ m 127.0.0.1 6380 new reported role is master"]
    );
}

#[test]
fn a_stall_of_this_process_is_not_silence_of_the_instance() {
    let mut world = World::new(assignment(1_000));
    world.mode = Mode::Stopped;
    world.run(300);
    // This process does not run for ten seconds; the instance's answer is not read meanwhile.
    world.now = world.now.plus(10_000);
    world.give(MonitorInput::Timer);
    assert_eq!(
        world.events,
        vec![],
        "no verdict about time in which nobody looked"
    );
    world.run(1_500);
    assert!(world.sdown_after(0).is_some(), "but the clock goes on");
}

/// A suspect server is probed more often, which lowers the threshold for suspicion. If slower probing cleared the suspicion, the
/// state would oscillate.
#[test]
fn a_server_stays_suspect_until_it_replies() {
    let mut world = World::new(assignment(10_000));
    let with = |probe_level| {
        MonitorInput::Assigned(Assignment {
            probe_level,
            ..assignment(10_000)
        })
    };
    world.give(with(ProbeLevel::Suspect));
    world.run(500);
    world.mode = Mode::Stopped;
    while world.core.facts().silent_since.is_none() {
        world.run(10);
    }
    let since = world.core.facts().silent_since;
    world.give(with(ProbeLevel::Calm));
    assert_eq!(world.core.facts().silent_since, since);
    world.mode = Mode::Fine;
    world.run(5_000);
    assert_eq!(world.core.facts().silent_since, None);
}

#[test]
fn only_the_timer_takes_a_late_answer_for_silence() {
    let mut world = World::new(assignment(1_000));
    world.mode = Mode::Stopped;
    world.run(900);
    let timeout_ms = 1_000 - super::super::types::probe_period_ms(1_000) / 2;
    let verdict_at = world.core.facts().silent_since.unwrap().plus(timeout_ms);
    world.run(verdict_at.ms_since(world.now).saturating_sub(1));
    world.now = verdict_at.plus(1);
    assert!(world.core.is_answer_overdue(world.now));
    let names = Arc::clone(world.core.hostnames());
    world.give(MonitorInput::Hostnames(names));
    assert_eq!(world.events, vec![], "the answer may be in the socket");
    assert_eq!(world.core.poll_timeout(world.now), Some(world.now));
    world.give(MonitorInput::Timer);
    assert!(world.sdown_after(0).is_some());
}

#[test]
fn a_master_that_says_it_is_a_replica_is_down_after_down_after() {
    let mut world = World::new(assignment(500));
    let role = RoleReport::Replica {
        master: HostPort::new("127.0.0.1", 6380),
        link: ReplicaLink::Connected,
        offset: 1,
    };
    for _ in 0..9 {
        world.give(MonitorInput::RoleSeen(role.clone()));
        assert_eq!(world.sdown_after(0), None);
        world.now = world.now.plus(49);
    }
    world.now = world.now.plus(200);
    world.give(MonitorInput::RoleSeen(role));
    world.give(MonitorInput::Timer);
    let names: Vec<&str> = world
        .events
        .iter()
        .filter_map(|(_, e)| e.split(' ').next())
        .collect();
    assert_eq!(names, ["-role-change", "+sdown"]);
}

/// ROLE returns -1 for a replica whose link is down. Reading that as 0 would make the most complete replica look empty.
#[test]
fn the_offset_of_a_replica_whose_link_is_down_is_what_info_says() {
    use sentinel_proto::info::InstanceReport;
    let mut replica = assignment(1_000);
    replica.role = ReportedRole::Replica;
    let mut world = World::new(replica);
    let role = |link, offset| {
        let master = HostPort::new("127.0.0.1", 6379);
        MonitorInput::RoleSeen(RoleReport::Replica { master, link, offset })
    };
    world.give(role(ReplicaLink::Connected, 4_000));
    assert_eq!(
        world
            .core
            .facts()
            .report
            .as_ref()
            .map(|r| (r.offset, r.offset_at)),
        Some((4_000, world.now))
    );
    world.give(role(ReplicaLink::Connect, -1));
    let stale = world.core.facts().report.clone().unwrap();
    assert_eq!(
        (stale.offset, stale.offset_at),
        (4_000, MonoTime(0)),
        "known, but not the last word"
    );
    let text =
        "role:slave\nmaster_link_status:down\nmaster_link_down_since_seconds:1\nslave_repl_offset:4157\n";
    world.give(MonitorInput::Info(Box::new(InstanceReport::parse(text))));
    world.now = world.now.plus(10);
    world.give(role(ReplicaLink::Connect, -1));
    let fresh = world.core.facts().report.clone().unwrap();
    assert_eq!((fresh.offset, world.now.ms_since(fresh.offset_at)), (4_157, 10));
}

/// Pika reports no `slave_repl_offset`, and Redis 2.6 no offset at all.
#[test]
fn a_missing_offset_does_not_make_a_report_stale() {
    use sentinel_proto::info::InstanceReport;
    for (said, offset) in [("master_repl_offset:4157\n", 4_157), ("", 0)] {
        let mut replica = assignment(1_000);
        replica.role = ReportedRole::Replica;
        let mut world = World::new(replica);
        let text = format!("role:slave\nmaster_link_status:up\nmaster_link_down_since_seconds:-1\n{said}");
        world.give(MonitorInput::Info(Box::new(InstanceReport::parse(&text))));
        let report = world.core.facts().report.clone().unwrap();
        assert_eq!((report.offset, report.offset_at), (offset, world.now));
    }
}

/// Models a SIGSTOP of this process just after it lost a link, so that it could not notice the reconnection.
#[test]
fn a_stall_while_connecting_is_not_silence_either() {
    let mut world = World::new(assignment(1_000));
    world.run(3_000);
    let generation = world.core.generation();
    world.give(MonitorInput::LinkFailed {
        generation,
        failure: LinkFailure::Closed,
    });
    world.now = world.now.plus(4_000);
    world.give(MonitorInput::Timer);
    world.run(500);
    assert_eq!(world.events, vec![]);
}

#[path = "lag_tests.rs"]
mod lag;
#[path = "link_tests.rs"]
mod links;
#[path = "restart_tests.rs"]
mod restarts;
#[path = "publication_tests.rs"]
mod told;

#[test]
fn an_overloaded_node_probes_half_as_often_and_still_detects_a_hang() {
    let probes_in_two_seconds = |is_throttled| {
        let mut world = World::new(assignment(1_200));
        world.set_conditions(|node| node.is_throttled = is_throttled);
        world.run(1_200);
        let before = world.probes;
        world.run(2_400);
        let probes = world.probes - before;
        world.mode = Mode::Stopped;
        let stopped = world.now.ms_since(START);
        world.run(2_400);
        let down = world.events.iter().find(|(_, event)| event.starts_with("+sdown"));
        (probes, down.unwrap().0 - stopped)
    };
    let (often, soon) = probes_in_two_seconds(false);
    let (seldom, later) = probes_in_two_seconds(true);
    assert!(seldom * 2 <= often + 1 && seldom >= 5, "{seldom} of {often}");
    assert!(soon <= 1_300 && later <= 1_500, "{soon} ms, {later} ms");
}

#[test]
fn a_mass_outage_slows_reconnects_but_not_sdown() {
    let end_of_one = |many_are_unreachable| {
        let mut world = World::new(assignment(2_000));
        world.set_conditions(|node| node.many_are_unreachable = many_are_unreachable);
        world.mode = Mode::Dead;
        let generation = world.core.generation();
        let failure = LinkFailure::Closed;
        world.give(MonitorInput::LinkFailed { generation, failure });
        world.run(3_000);
        let down = world.events.iter().find(|(_, event)| event.starts_with("+sdown"));
        let (down_at, before) = (down.unwrap().0, world.connects);
        world.run(10_000);
        (down_at, world.connects - before)
    };
    let ((usually, often), (then, seldom)) = (end_of_one(false), end_of_one(true));
    assert_eq!(usually, then);
    assert!(often > 90 && (9..=10).contains(&seldom), "{often}, {seldom}");
}

#[test]
fn with_many_groups_probes_are_staggered_and_info_shares_their_slot() {
    let mut first_slots = std::collections::BTreeSet::new();
    for n in 0..100 {
        let mut assignment = assignment(2_400);
        assignment.number = 20 * n;
        assignment.conditions.has_many_groups = true;
        let mut core = MonitorCore::new(assignment.master_address.clone(), assignment, START);
        core.schedule.role_was_refused();
        let first = core.server.assignment.slots().next_probe(START);
        assert!(first.ms_since(START) <= 400 && first.0 % 50 == 0, "{first:?}");
        assert_eq!(
            core.server.assignment.slots().next_probe(first.plus(3)),
            first.plus(400),
            "woken late"
        );
        core.schedule.take_info(&core.server, first.plus(3));
        assert_eq!(core.schedule.next_info(), first.plus(800));
        first_slots.insert(first);
    }
    assert_eq!(first_slots.len(), 8);
}

#[test]
fn an_overloaded_node_reads_full_info_once_a_minute_unless_the_server_is_loading_or_empty() {
    let keys = "db0:keys=7,expires=0,avg_ttl=0\n";
    for (loading, keys, is_spared) in [(0, keys, true), (1, keys, false), (0, "", false)] {
        let mut world = World::new(assignment(1_200));
        world.run(1_200);
        let text = format!("run_id:a\nrole:master\nloading:{loading}\n# Keyspace\n{keys}");
        let report = sentinel_proto::info::InstanceReport::parse(text);
        world.give(MonitorInput::FullInfo(Box::new(report)));
        let info_at = world.core.info_at().unwrap();
        assert!(
            world
                .core
                .schedule
                .is_full_info_due(&world.core.server, info_at.plus(10_000))
        );
        world.set_conditions(|node| node.is_throttled = true);
        assert_eq!(
            world
                .core
                .schedule
                .is_full_info_due(&world.core.server, info_at.plus(40_000)),
            !is_spared
        );
        assert!(
            world
                .core
                .schedule
                .is_full_info_due(&world.core.server, info_at.plus(59_900))
        );
    }
}
