//! A monitor that hands out its routine does and says what one does that keeps it, at the same milliseconds.

use sentinel_proto::info::InstanceReport;
use sentinel_proto::role_gist::RoleGist;

use super::*;
use crate::monitor::{Routine, Turn};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    None,
    Hangs,
    IsBusy,
    Turns,
    /// This process does not run for so many milliseconds, and the server hangs.
    Stall(u64),
}

/// A monitor in a crowd, and a server whose answers are there when a routine first looks for them.
struct Watch {
    core: MonitorCore,
    hands_out: bool,
    routine: Option<Routine>,
    now: MonoTime,
    fault: Fault,
    /// When the answer comes; whether ROLE and INFO were asked for.
    asked: Option<(MonoTime, bool, bool)>,
    done: Vec<String>,
    /// When the owner of the groups heard of it. A monitor also does so when it asks; a routine waits for the answer.
    told: Vec<MonoTime>,
    by_routine: usize,
}

impl Watch {
    fn new(role: ReportedRole, down_after_ms: u64, hands_out: bool) -> Self {
        let mut assignment = assignment(down_after_ms);
        (assignment.role, assignment.number) = (role, 300);
        if role == ReportedRole::Replica {
            assignment.master_address = at(6380);
        }
        assignment.conditions.is_crowded = true;
        let mut watch = Self {
            core: MonitorCore::new(at(6379), assignment, START),
            hands_out,
            routine: None,
            now: START,
            fault: Fault::None,
            asked: None,
            done: Vec::new(),
            told: Vec::new(),
            by_routine: 0,
        };
        watch.give(MonitorInput::Timer);
        watch.give(MonitorInput::LinkUp { generation: 1 });
        watch
    }

    fn is_master(&self) -> bool {
        (self.core.assignment().role == ReportedRole::Master) != (self.fault == Fault::Turns)
    }

    fn info(&self) -> MonitorInput {
        let role = match self.is_master() {
            true => "role:master",
            false => "role:slave\nmaster_host:127.0.0.1\nmaster_port:6380\nmaster_link_status:up",
        };
        let text = format!("run_id:a\nloading:0\n{role}\nmaster_repl_offset:{}\n", self.now.0);
        MonitorInput::FullInfo(Box::new(InstanceReport::parse(text)))
    }

    fn note(&mut self, what: &str) {
        self.done.push(format!("{} {what}", self.now.ms_since(START)));
    }

    fn ask(&mut self, with_role: bool, with_info: bool) {
        self.note(&format!("PING, ROLE {with_role}, INFO {with_info}"));
        self.asked = Some((
            MonoTime((self.now.0 + 16).next_multiple_of(4)),
            with_role,
            with_info,
        ));
    }

    fn give(&mut self, input: MonitorInput) {
        if let Some(routine) = self.routine.take() {
            self.core.resume(&routine);
        }
        let mut effects = Vec::new();
        self.core.step(self.now, input, &mut effects);
        let with_info = effects
            .iter()
            .any(|e| matches!(e, MonitorEffect::SendInfo { .. }));
        for effect in effects {
            match effect {
                MonitorEffect::SendProbe { with_role, .. } => self.ask(with_role, with_info),
                MonitorEffect::SendInfo { .. } => {}
                MonitorEffect::WentOn | MonitorEffect::Changed => self.told.push(self.now),
                other => self.note(&format!("{other:?}")),
            }
        }
    }

    /// The answer, if it has come.
    fn answer(&mut self) -> Option<(bool, bool)> {
        let answers = !matches!(self.fault, Fault::Hangs | Fault::Stall(_));
        let (_, role, info) = self.asked.take_if(|(at, ..)| answers && *at <= self.now)?;
        Some((role, info))
    }

    fn read(&mut self, (with_role, with_info): (bool, bool)) {
        let (offset, replicas) = (self.now.0.try_into().unwrap(), Vec::new());
        let (master, link) = (at(6380), ReplicaLink::Connected);
        let role = match (with_role, self.is_master()) {
            (false, _) => RoleAnswer::NotAsked,
            (true, true) => RoleAnswer::Role(RoleReport::Master { offset, replicas }),
            (true, false) => RoleAnswer::Role(RoleReport::Replica { master, link, offset }),
        };
        let ping = match self.fault {
            Fault::IsBusy => Err("BUSY".to_owned()),
            _ => Ok("PONG".into()),
        };
        self.give(MonitorInput::Probed {
            generation: 1,
            ping,
            role,
        });
        if with_info {
            self.give(self.info());
        }
    }

    fn look(&mut self, expected: Option<RoleGist>) {
        let Some(answer) = self.answer() else { return };
        let said = match self.is_master() {
            true => RoleGist::of_master(&[]),
            false => RoleGist::of_replica(&at(6380)),
        };
        if self.fault == Fault::IsBusy || expected.is_some_and(|gist| gist != said) {
            return self.read(answer);
        }
        self.by_routine += 1;
        let offset = expected.map(|_| self.now.0);
        if self.routine.as_mut().unwrap().answered(offset, self.now) {
            self.told.push(self.now);
        }
        if answer.1 {
            self.give(self.info());
        }
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now = self.now.plus(1);
            let now = self.now;
            while let Some(routine) = self.routine.as_mut().filter(|r| r.due() <= now) {
                match routine.turn(now) {
                    Turn::Ask { with_role, with_info } => self.ask(with_role, with_info),
                    Turn::Look(expected) => self.look(expected),
                    Turn::Over => self.core.resume(&self.routine.take().unwrap()),
                }
            }
            if self.routine.is_none() {
                self.answer().into_iter().for_each(|answer| self.read(answer));
                if self.core.next_wake().is_some_and(|at| at <= now) {
                    self.give(MonitorInput::Timer);
                }
                self.routine = self.core.routine().filter(|_| self.hands_out);
            }
        }
    }
}

#[test]
fn whatever_happens_and_whenever_it_is_noticed_as_without_a_routine() {
    use Fault::{Hangs, IsBusy, Stall, Turns};
    for (role, down_after_ms) in [ReportedRole::Master, ReportedRole::Replica]
        .into_iter()
        .flat_map(|role| [(role, 1_000), (role, 6_000)])
    {
        for fault in [
            Fault::None,
            Hangs,
            IsBusy,
            Turns,
            Stall(150),
            Stall(300),
            Stall(450),
            Stall(5_000),
        ] {
            for at_ms in (19_000..21_000).step_by(83) {
                let [with, without] = [true, false].map(|hands_out| {
                    let mut watch = Watch::new(role, down_after_ms, hands_out);
                    watch.run(at_ms);
                    assert!(watch.told.windows(2).all(|two| two[1].ms_since(two[0]) <= 1_100));
                    watch.fault = fault;
                    if let Stall(ms) = fault {
                        watch.now = watch.now.plus(ms);
                    }
                    watch.run(8_000);
                    watch.give(MonitorInput::Timer);
                    watch
                });
                let told = format!("{role:?}, down-after {down_after_ms}, {fault:?} at {at_ms}");
                assert!(with.by_routine >= 15, "{told}: {:?}", with.done);
                for (with, without) in with.done.iter().zip(&without.done) {
                    assert_eq!(with, without, "{told}");
                }
                assert_eq!(with.done.len(), without.done.len(), "{told}");
                assert_eq!(with.core.facts(), without.core.facts(), "{told}");
            }
        }
    }
}

#[test]
fn who_is_looked_at_closely_or_is_one_of_few_has_no_routine() {
    let changes: [fn(&mut Assignment); 4] = [
        |a| a.attention = Attention::Suspect,
        |a| a.is_settled = false,
        |a| a.conditions.is_crowded = false,
        |a| a.down_after_ms = 300,
    ];
    for change in changes {
        let mut watch = Watch::new(ReportedRole::Master, 2_000, true);
        watch.run(5_000);
        assert!(watch.routine.is_some());
        let mut assignment = watch.core.assignment().clone();
        change(&mut assignment);
        watch.give(MonitorInput::Assigned(assignment));
        watch.by_routine = 0;
        watch.run(5_000);
        assert_eq!(watch.by_routine, 0);
    }
}

#[test]
fn a_late_process_keeps_its_routines() {
    let mut watch = Watch::new(ReportedRole::Master, 2_000, true);
    watch.run(5_000);
    for _ in 0..5 {
        while watch.asked.is_some() {
            watch.run(1);
        }
        watch.now = watch.routine.as_ref().unwrap().due().plus(200);
        let before = watch.by_routine;
        watch.run(50);
        assert_eq!(watch.by_routine, before + 1);
    }
}
