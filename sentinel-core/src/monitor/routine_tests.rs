//! A monitor that hands out its routine does and says what one does that keeps it, at the same milliseconds. Only an unexpected answer
//! that lay until the next probe is noticed later.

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

/// What the server makes of a probe, at the moment when that is sent.
#[derive(Debug, Clone, Copy)]
struct Answer {
    comes: MonoTime,
    with_role: bool,
    with_info: bool,
    fault: Fault,
}

/// A monitor in a crowd, and a server whose answers are there when a routine first looks for them.
struct Watch {
    core: MonitorCore,
    hands_out: bool,
    routine: Option<Routine>,
    now: MonoTime,
    fault: Fault,
    asked: Option<Answer>,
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

    fn is_master(&self, answer: Answer) -> bool {
        (self.core.assignment().role == ReportedRole::Master) != (answer.fault == Fault::Turns)
    }

    fn info(&self, answer: Answer) -> MonitorInput {
        let role = match self.is_master(answer) {
            true => "role:master",
            false => "role:slave\nmaster_host:127.0.0.1\nmaster_port:6380\nmaster_link_status:up",
        };
        let text = format!(
            "run_id:a\nloading:0\n{role}\nmaster_repl_offset:{}\n",
            answer.comes.0
        );
        MonitorInput::FullInfo(Box::new(InstanceReport::parse(text)))
    }

    fn note(&mut self, what: &str) {
        self.done.push(format!("{} {what}", self.now.ms_since(START)));
    }

    fn ask(&mut self, with_role: bool, with_info: bool) {
        self.note(&format!("PING, ROLE {with_role}, INFO {with_info}"));
        self.asked = Some(Answer {
            comes: MonoTime((self.now.0 + 40).next_multiple_of(8)),
            with_role,
            with_info,
            fault: self.fault,
        });
    }

    fn give(&mut self, input: MonitorInput) {
        if let Some(Turn::Look(expected)) = self.routine.as_ref().and_then(Routine::closing_look) {
            self.look(expected);
        }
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
    fn answer(&mut self) -> Option<Answer> {
        let comes = |answer: &Answer| !matches!(answer.fault, Fault::Hangs | Fault::Stall(_));
        self.asked
            .take_if(|answer| comes(answer) && answer.comes <= self.now)
    }

    fn read(&mut self, answer: Answer) {
        let (offset, replicas) = (answer.comes.0.try_into().unwrap(), Vec::new());
        let (master, link) = (at(6380), ReplicaLink::Connected);
        let role = match (answer.with_role, self.is_master(answer)) {
            (false, _) => RoleAnswer::NotAsked,
            (true, true) => RoleAnswer::Role(RoleReport::Master { offset, replicas }),
            (true, false) => RoleAnswer::Role(RoleReport::Replica { master, link, offset }),
        };
        let ping = match answer.fault {
            Fault::IsBusy => Err("BUSY".to_owned()),
            _ => Ok("PONG".into()),
        };
        self.give(MonitorInput::Probed {
            generation: 1,
            ping,
            role,
        });
        if answer.with_info {
            self.give(self.info(answer));
        }
    }

    fn look(&mut self, expected: Option<RoleGist>) {
        let Some(answer) = self.answer() else { return };
        let said = match self.is_master(answer) {
            true => RoleGist::of_master(&[]),
            false => RoleGist::of_replica(&at(6380)),
        };
        if answer.fault == Fault::IsBusy || expected.is_some_and(|gist| gist != said) {
            return self.read(answer);
        }
        self.by_routine += 1;
        let offset = expected.map(|_| answer.comes.0);
        if self.routine.as_mut().unwrap().answered(offset, self.now) {
            self.told.push(self.now);
        }
        if answer.with_info {
            self.give(self.info(answer));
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

/// Both say the same; the first one up to so many milliseconds later.
fn assert_same_but_later(with: &Watch, without: &Watch, ms: u64, told: &str) {
    let said = |watch: &Watch| {
        let lines = watch.done.iter().filter_map(|line| line.split_once(' '));
        let events = lines.filter(|(_, what)| what.starts_with("Event"));
        let timed = events.map(|(at, what)| (at.parse::<u64>().unwrap(), what.to_owned()));
        timed.collect::<Vec<_>>()
    };
    let (with, without) = (said(with), said(without));
    assert_eq!(with.len(), without.len(), "{told}");
    for ((at, what), (first, expected)) in with.iter().zip(&without) {
        assert_eq!(what, expected, "{told}");
        assert!(
            (*first..=first + ms).contains(at),
            "{told}: {what} at {at}, not {first}"
        );
    }
}

#[test]
fn whatever_happens_and_whenever_it_is_noticed_as_without_a_routine() {
    use Fault::{Hangs, IsBusy, Stall, Turns};
    for (role, down_after_ms) in [ReportedRole::Master, ReportedRole::Replica]
        .into_iter()
        .flat_map(|role| [(role, 1_000), (role, 6_000)])
    {
        let lies_ms = match (role, down_after_ms) {
            (ReportedRole::Master, 1_000) => 166,
            _ => 0,
        };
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
                    assert!(
                        watch
                            .told
                            .windows(2)
                            .all(|two| two[1].ms_since(two[0]) <= 1_100 + lies_ms)
                    );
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
                if lies_ms > 0 && matches!(fault, IsBusy | Turns) {
                    assert_same_but_later(&with, &without, lies_ms, &told);
                    continue;
                }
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
        watch.now = watch.routine.as_ref().unwrap().due().plus(200);
        let before = watch.by_routine;
        watch.run(1);
        assert!(watch.routine.is_some() && watch.by_routine == before + 1);
    }
}

/// A node without a majority names a master only while a probe of the last half of down-after is known to be answered.
#[test]
fn a_node_that_probes_less_often_lets_no_answer_lie() {
    for is_sparing in [false, true] {
        let mut watch = Watch::new(ReportedRole::Master, 1_200, true);
        let mut assignment = watch.core.assignment().clone();
        assignment.conditions.is_sparing = is_sparing;
        watch.give(MonitorInput::Assigned(assignment));
        watch.run(5_000);
        for _ in 0..2_000 {
            watch.run(1);
            let answered = watch.routine.as_ref().unwrap().answered_probe();
            assert!(watch.now.ms_since(answered) <= 450, "{is_sparing}");
        }
    }
}

#[test]
fn an_answer_that_has_lain_is_no_later_sign_of_life() {
    let mut watch = Watch::new(ReportedRole::Master, 2_000, true);
    watch.run(5_000);
    let answer = watch.asked.unwrap();
    watch.now = watch.routine.as_ref().unwrap().due();
    assert!(watch.now.ms_since(answer.comes) > 250);
    watch.give(MonitorInput::Assigned(watch.core.assignment().clone()));
    assert_eq!(watch.core.facts().last_ok, answer.comes);
}
