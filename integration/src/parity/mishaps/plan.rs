//! Generates a test plan from a seed: a deployment configuration, and a few timed mishaps (faults or operator actions).

use std::fmt;

use super::dice::Dice;
use crate::harness::hosts::Block;

/// How a deployment is configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setup {
    pub sentinels: usize,
    /// No sentinel shares a host with a server.
    pub is_apart: bool,
    pub has_passwords: bool,
    /// Processes are addressed by host name.
    pub has_names: bool,
    /// The files have `sentinel peer` lines. Ignored for Redis Sentinel.
    pub has_peer_lines: bool,
    /// Files and data survive a restart.
    pub has_volumes: bool,
    /// Our sentinels have the sample file's `crash-down-after-milliseconds`.
    pub has_crash_detection: bool,
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} sentinels", self.sentinels)?;
        let features = [
            (self.is_apart, "apart"),
            (self.has_passwords, "passwords"),
            (self.has_names, "names"),
            (self.has_peer_lines, "peer lines"),
            (self.has_volumes, "volumes"),
            (self.has_crash_detection, "crash detection"),
        ];
        let mut present = features.into_iter().filter(|(has, _)| *has);
        present.try_for_each(|(_, what)| write!(f, ", {what}"))
    }
}

/// How one sentinel's file differs from the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mistake {
    /// The `sentinel monitor` line names 127.0.0.1. The next two variants put other wrong addresses there.
    Loopback,
    UnusedAddress,
    ReplicaAddress,
    ServerPassword,
    SentinelPassword,
    Quorum(usize),
    /// It monitors the master under a different name.
    Name,
    /// It has the `myid` of the next sentinel.
    CopiedId,
}

/// What a sentinel runs out of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    FullDisk,
    ReadOnlyDisk,
    NoDescriptors,
    NoDns,
    /// It runs for a tenth of each period of this many milliseconds.
    NoCpu(u64),
}

/// What changes in the template of all files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// A per-master directive, or `quorum`.
    Directive(&'static str, u64),
    Omit(&'static str),
    /// The servers get a password, or another one. So do the sentinels' `auth-pass` lines.
    ServerPassword,
    SentinelPassword,
    ServerPort,
    SentinelPort,
    /// Every host gets a new IP address.
    Addresses,
}

/// How the sentinels are restarted for a change. They keep their directories if they have volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rollout {
    AllAtOnce,
    InTurn,
    /// This many sentinels get the new file, and then the old one again.
    RolledBackAfter(usize),
}

/// Whose port is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    Sentinel(usize),
    AllSentinels,
    Master,
    Replicas,
}

/// Sentinels are given by their position in the deployment. Server 0 is the present master, and the others are its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// The file is written with a mistake. A running sentinel is restarted.
    Differ(usize, Mistake),
    /// These sentinels cannot connect to a port.
    ClosePort(Vec<usize>, Target, Block),
    /// A sentinel and the others cannot connect to each other. It still reaches the servers.
    CutFromPeers(usize, Block),
    /// The hosts of a sentinel and of the master lose all others. Clients still reach them.
    CutOffWithMaster(usize),
    /// Ends the three faults above.
    OpenPorts,
    Change(Change, Rollout),
    /// Another deployment starts, with the same master name and passwords.
    SecondDeployment,
    /// A server's host is lost, and a new pod of a second deployment gets its address.
    ReuseAddress(usize),
    Shortage(Vec<usize>, Shortage),
    EndShortage(Vec<usize>, Shortage),
    /// `SENTINEL` commands, separated by semicolons. `$m` is the master's name, and `$address` its address.
    /// `$login` sets `auth-pass`, if the servers have a password.
    Command {
        sentinels: Vec<usize>,
        line: &'static str,
        /// The commands are repeated every two seconds.
        on_timer: bool,
    },
    /// The sentinels lose their files unless they have volumes.
    RestartSentinels(Vec<usize>),
    RestartServer(usize),
    /// The sentinels are killed, and new ones start at new addresses.
    ReplaceSentinels(Vec<usize>),
    ReplaceServer(usize),
    /// The hosts of these servers vanish, with their sentinels, and new ones start.
    ReplaceHosts(Vec<usize>),
    /// Everything that was replaced starts again.
    Return,
}

/// When a step happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// As the sentinels start.
    Forming,
    Running,
    /// After the master was killed.
    Outage,
}

/// A step, and the seconds that pass before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Timed {
    pub(super) stage: Stage,
    pub(super) after_s: u64,
    pub(super) step: Step,
}

/// A set-up with its mishaps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub setup: Setup,
    /// The sentinel at which the small clients start.
    pub(super) first_sentinel: usize,
    pub(super) steps: Vec<Timed>,
}

/// The `SENTINEL` subcommands of Redis 7.0 that change something. The last entry combines the read-only ones.
const COMMANDS: [&str; 18] = [
    "RESET *",
    "RESET $m",
    "RESET *; FLUSHCONFIG",
    "FAILOVER $m",
    "FAILOVER $m",
    "SET $m parallel-syncs 2; SET $m parallel-syncs 1",
    "SET $m down-after-milliseconds 2000 failover-timeout 8000",
    "SET $m quorum 1",
    "SET $m quorum 9",
    "SET $m auth-pass mistyped",
    "REMOVE $m",
    "REMOVE $m; MONITOR $m $address 2; SET $m down-after-milliseconds 3000 failover-timeout 10000; $login",
    "MONITOR $m $address 2; MONITOR unused 10.0.99.2 6379 2",
    "CONFIG SET announce-port 26379; CONFIG SET sentinel-pass mistyped",
    "IS-MASTER-DOWN-BY-ADDR $address 100 0123456789012345678901234567890123456789",
    "SIMULATE-FAILURE crash-after-election",
    "DEBUG ping-period 500 info-period 2000",
    "CKQUORUM $m; MASTERS; MASTER $m; REPLICAS $m; SENTINELS $m; INFO-CACHE $m; PENDING-SCRIPTS; MYID; CONFIG GET *; HELP",
];

impl Dice {
    /// One of the sentinels, a majority, or all.
    fn sentinels(&mut self, setup: Setup) -> Vec<usize> {
        let count = self.pick(&[1, 1, setup.sentinels / 2 + 1, setup.sentinels]);
        self.some(count, setup.sentinels)
    }

    /// A mishap, and the step that may end it.
    fn mishap(&mut self, setup: Setup, stage: Stage) -> (Step, Option<Step>) {
        match self.below(20) {
            0..4 => (
                Step::Differ(self.below(setup.sentinels), self.mistake(setup)),
                None,
            ),
            4..6 => {
                let sentinel = Target::Sentinel(self.below(setup.sentinels));
                let target = self.pick(&[sentinel, Target::AllSentinels, Target::Master, Target::Replicas]);
                let block = self.pick(&[Block::Drop, Block::Reject, Block::DropNew]);
                (
                    Step::ClosePort(self.sentinels(setup), target, block),
                    Some(Step::OpenPorts),
                )
            }
            6 if self.below(3) == 0 => (Step::SecondDeployment, None),
            6 => (Step::ReuseAddress(self.server(stage)), None),
            7..11 => {
                let last = if setup.has_names {
                    Shortage::NoDns
                } else {
                    Shortage::FullDisk
                };
                let shortage = self.pick(&[
                    Shortage::FullDisk,
                    Shortage::ReadOnlyDisk,
                    Shortage::NoDescriptors,
                    last,
                ]);
                let sentinels = self.sentinels(setup);
                (
                    Step::Shortage(sentinels.clone(), shortage),
                    Some(Step::EndShortage(sentinels, shortage)),
                )
            }
            11..15 => {
                let (line, count) = (self.pick(&COMMANDS), self.pick(&[1, setup.sentinels]));
                let on_timer = self.below(3) == 0 && !line.contains("FAILOVER");
                let sentinels = self.some(count, setup.sentinels);
                (
                    Step::Command {
                        sentinels,
                        line,
                        on_timer,
                    },
                    None,
                )
            }
            15 if self.is_heads() => (Step::RestartServer(self.server(stage)), None),
            15 | 16 => (Step::RestartSentinels(self.sentinels(setup)), None),
            17 => (Step::ReplaceSentinels(self.sentinels(setup)), Some(Step::Return)),
            18 if self.is_heads() => (Step::ReplaceServer(self.server(stage)), Some(Step::Return)),
            18 if self.is_heads() => (Step::ReplaceHosts(vec![1, 2]), Some(Step::Return)),
            18 => (Step::ReplaceSentinels(self.sentinels(setup)), Some(Step::Return)),
            _ => (Step::ReplaceHosts(vec![self.server(stage)]), Some(Step::Return)),
        }
    }

    fn change(&mut self, setup: Setup) -> Step {
        let directives = [
            Change::Directive("down-after-milliseconds", self.pick(&[1_500, 5_000])),
            Change::Directive("failover-timeout", 15_000),
            Change::Directive("parallel-syncs", 2),
            Change::Directive("quorum", setup.sentinels as u64 / 2),
            Change::Directive("master-reboot-down-after-period", 4_000),
            Change::Omit("failover-timeout"),
        ];
        let others = [
            Change::ServerPassword,
            Change::ServerPassword,
            Change::SentinelPassword,
            Change::ServerPort,
            Change::SentinelPort,
            Change::Addresses,
        ];
        let change = if self.is_heads() {
            self.pick(&directives)
        } else {
            self.pick(&others)
        };
        let halfway = Rollout::RolledBackAfter(setup.sentinels / 2 + self.below(2));
        let rollout = match change {
            Change::ServerPort | Change::Addresses => Rollout::AllAtOnce,
            _ => self.pick(&[Rollout::AllAtOnce, Rollout::InTurn, Rollout::InTurn, halfway]),
        };
        Step::Change(change, rollout)
    }

    /// A changed template, or a fault of the small clients' first sentinel.
    fn operation(&mut self, setup: Setup, first: usize) -> Vec<Timed> {
        let step = match self.below(10) {
            0..5 => self.change(setup),
            5 => Step::CutFromPeers(first, self.pick(&[Block::Drop, Block::Reject])),
            6 => Step::Shortage(vec![first], Shortage::ReadOnlyDisk),
            7 => {
                let (cut, after_s) = (
                    self.timed(Stage::Running, Step::CutOffWithMaster(first)),
                    self.pick(&[5, 6, 9]),
                );
                return vec![
                    cut,
                    Timed {
                        stage: Stage::Running,
                        after_s,
                        step: Step::OpenPorts,
                    },
                ];
            }
            _ => {
                let starved = if self.is_heads() {
                    vec![first]
                } else {
                    (0..setup.sentinels).collect()
                };
                Step::Shortage(starved, Shortage::NoCpu(self.pick(&[500, 1_000])))
            }
        };
        vec![self.timed(Stage::Running, step)]
    }

    fn mistake(&mut self, setup: Setup) -> Mistake {
        let odown_quorum = self.pick(&[1, setup.sentinels, setup.sentinels + 2]);
        self.pick(&[
            Mistake::Loopback,
            Mistake::UnusedAddress,
            Mistake::ReplicaAddress,
            Mistake::ServerPassword,
            Mistake::SentinelPassword,
            Mistake::Quorum(odown_quorum),
            Mistake::Name,
            Mistake::CopiedId,
        ])
    }

    /// Spares the master during startup, because no sentinel can replace it before discovering its replicas.
    fn server(&mut self, stage: Stage) -> usize {
        self.pick(if stage == Stage::Forming {
            &[1, 2]
        } else {
            &[0, 0, 1, 2]
        })
    }

    fn timed(&mut self, stage: Stage, step: Step) -> Timed {
        let after_s = self.pick(match stage {
            Stage::Forming => &[0],
            Stage::Running => &[1, 5, 12, 20],
            Stage::Outage => &[0, 1, 3, 4],
        });
        Timed { stage, after_s, step }
    }
}

impl Plan {
    /// Generates the plan for `seed`: one or two operations, which in half of the plans follow the faults of [`Self::faults`].
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let (mut plan, mut dice) = (Self::faults(seed), Dice::new(!seed));
        if dice.is_heads() {
            plan.steps.clear();
        }
        plan.first_sentinel = dice.below(plan.setup.sentinels);
        for _ in 0..dice.pick(&[1, 1, 2]) {
            plan.steps.extend(dice.operation(plan.setup, plan.first_sentinel));
        }
        plan.steps.sort_by_key(|timed| timed.stage);
        plan
    }

    /// Generates the set-up for `seed`, with one to three faults or commands.
    #[must_use]
    pub fn faults(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let setup = Setup {
            sentinels: dice.pick(&[3, 3, 5]),
            is_apart: dice.is_heads(),
            has_passwords: dice.is_heads(),
            has_names: dice.is_heads(),
            has_peer_lines: dice.is_heads(),
            has_volumes: dice.is_heads(),
            has_crash_detection: seed % 3 != 0,
        };
        let mut steps = Vec::new();
        for _ in 0..=dice.below(3) {
            let stage = dice.pick(&[Stage::Forming, Stage::Running, Stage::Running, Stage::Outage]);
            let (step, end) = dice.mishap(setup, stage);
            steps.push(dice.timed(stage, step));
            if let Some(end) = end.filter(|_| dice.is_heads()) {
                let later = dice.pick(&[Stage::Running, Stage::Running, Stage::Outage]);
                steps.push(dice.timed(stage.max(later), end));
            }
        }
        steps.sort_by_key(|timed| timed.stage);
        Self {
            setup,
            first_sentinel: 0,
            steps,
        }
    }

    pub(super) fn has(&self, predicate: impl Fn(&Step) -> bool) -> bool {
        self.steps.iter().any(|timed| predicate(&timed.step))
    }

    /// Whether a shortage is still there at the end.
    pub(super) fn lasts(&self, shortage: Shortage) -> bool {
        let change = |timed: &Timed| match &timed.step {
            Step::Shortage(_, kind) if *kind == shortage => 1,
            Step::EndShortage(_, kind) if *kind == shortage => -1,
            _ => 0,
        };
        self.steps.iter().map(change).sum::<i32>() > 0
    }

    pub(super) fn during(&self, stage: Stage) -> impl Iterator<Item = &Timed> {
        self.steps.iter().filter(move |timed| timed.stage == stage)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, clients at {}", self.setup, self.first_sentinel)?;
        self.steps
            .iter()
            .try_for_each(|Timed { stage, after_s, step }| write!(f, "; {stage:?} +{after_s} s: {step:?}"))
    }
}
