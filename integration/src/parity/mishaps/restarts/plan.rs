//! Generates a plan of restarts from a seed: the settings, the state of each replica, and one to four events.
//!
//! Server 0 is the first master. An event names a server and not a role, so that it hits the same one under both implementations.

use std::fmt;

use crate::parity::mishaps::dice::Dice;
use crate::parity::mishaps::plan::Setup;

/// How the servers keep their data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Persistence {
    None,
    /// Redis's default `save` points, and a snapshot at a clean stop.
    Snapshots,
    AofEverysec,
    AofAlways,
}

/// The state of a replica at the first event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replica {
    Current,
    /// It is megabytes behind on a slow link.
    Behind,
    /// It receives a full copy over a slow link.
    Syncing,
    /// It stopped this long before the first event, and starts again this long after it.
    Stopped {
        since_ms: i64,
        until_ms: i64,
    },
    /// A wrong `masterauth` has broken its link for longer than Redis Sentinel allows a candidate.
    Unlinked,
}

/// How a process goes away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    Kill,
    /// `SIGTERM`.
    Stop,
    /// `SIGSTOP`, so the same process continues later.
    Stall,
}

/// What goes away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Server,
    /// The server and its sentinel. A killed host also falls silent.
    Host {
        /// The server starts this long after the sentinel.
        boot_ms: i64,
        /// A new sentinel starts on another host meanwhile. The old one still returns.
        is_replaced: bool,
    },
}

/// A server goes away for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    pub server: usize,
    pub exit: Exit,
    pub scope: Scope,
    pub for_ms: i64,
    pub returns_empty: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    Outage(Outage),
    /// A client sends a request that crashes the master, and retries it twice. A supervisor restarts each crashed server.
    CrashingRequest {
        retry_ms: i64,
        restart_ms: i64,
    },
    /// `SENTINEL FAILOVER`.
    Failover,
}

/// A set-up with its restarts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub setup: Setup,
    /// `None` is the sample file's value.
    pub down_after_ms: Option<u64>,
    /// Our servers restart through `boot-role`. Redis Sentinel has nothing like it.
    pub has_boot_role: bool,
    pub persistence: Persistence,
    /// `repl-diskless-sync-delay 0`, instead of Redis's 5 seconds.
    pub syncs_at_once: bool,
    pub replicas: Vec<Replica>,
    /// Each event, and the milliseconds that pass before it.
    pub events: Vec<(i64, Event)>,
}

impl Dice {
    /// A gap or an absence. Half of them are under a second, where the races are.
    fn span_ms(&mut self) -> i64 {
        match self.is_heads() {
            true => self.pick(&[20, 40, 70, 100, 130, 200, 400, 800]),
            false => self.pick(&[
                1_500, 2_000, 2_000, 3_000, 4_000, 6_000, 9_000, 9_000, 20_000, 60_000,
            ]),
        }
    }

    fn replica(&mut self) -> Replica {
        match self.below(12) {
            0..5 => Replica::Current,
            5..8 => Replica::Behind,
            8 => Replica::Syncing,
            9 => Replica::Unlinked,
            _ => Replica::Stopped {
                since_ms: self.pick(&[1_000, 5_000, 12_000]),
                until_ms: self.span_ms(),
            },
        }
    }

    /// Begins a plan with one of the races that an even draw rarely produces.
    fn add_race(&mut self, plan: &mut Plan) {
        let away = |exit, server, for_ms| {
            Event::Outage(Outage {
                server,
                exit,
                scope: Scope::Server,
                for_ms,
                returns_empty: false,
            })
        };
        let (exit, briefly_ms) = (
            self.pick(&[Exit::Kill, Exit::Stop]),
            self.pick(&[800, 2_000, 4_000]),
        );
        let weak = self.pick(&[
            Persistence::None,
            Persistence::None,
            Persistence::Snapshots,
            plan.persistence,
        ]);
        plan.setup.has_crash_detection |= self.is_heads();
        let race = match self.below(4) {
            // The master outlasts `down-after-milliseconds`, and Redis Sentinel has no candidate.
            0 => {
                plan.replicas.fill(Replica::Unlinked);
                plan.persistence = weak;
                vec![(
                    0,
                    away(
                        self.pick(&[Exit::Stall, exit]),
                        0,
                        self.pick(&[9_000, 20_000, 45_000]),
                    ),
                )]
            }
            // The first choice fails during the failover, and a stale replica returns before the master.
            1 => {
                let stale = Replica::Stopped {
                    since_ms: 5_000,
                    until_ms: self.pick(&[200, 400]),
                };
                plan.replicas = vec![Replica::Current, stale];
                let failure = away(self.pick(&[Exit::Stall, exit]), 1, self.span_ms().max(briefly_ms));
                vec![
                    (0, away(exit, 0, briefly_ms)),
                    (self.pick(&[20, 50, 80, 110]), failure),
                ]
            }
            2 => {
                plan.replicas.fill(Replica::Behind);
                vec![(0, away(exit, 0, briefly_ms))]
            }
            // Each retry can crash the next master.
            _ => {
                plan.replicas.fill(Replica::Current);
                plan.persistence = weak;
                let (retry_ms, restart_ms) = (self.pick(&[300, 1_000, 1_500]), self.pick(&[4_000, 10_000]));
                vec![(0, Event::CrashingRequest { retry_ms, restart_ms })]
            }
        };
        plan.events.splice(..1, race);
        plan.events.truncate(4);
    }

    fn event(&mut self, server: usize) -> Event {
        let exit = match self.below(12) {
            0..4 => Exit::Kill,
            4..7 => Exit::Stop,
            7 | 8 => Exit::Stall,
            9 => return Event::Failover,
            _ => {
                return Event::CrashingRequest {
                    retry_ms: self.pick(&[300, 1_000, 1_500]),
                    restart_ms: self.span_ms(),
                };
            }
        };
        let for_ms = self.span_ms();
        let scope = match self.below(4) {
            0 => Scope::Host {
                boot_ms: self.pick(&[0, 2_000, 4_000]),
                is_replaced: exit != Exit::Stall && for_ms >= 6_000 && self.is_heads(),
            },
            _ => Scope::Server,
        };
        Event::Outage(Outage {
            server,
            exit,
            scope,
            for_ms,
            returns_empty: exit != Exit::Stall && self.below(6) == 0,
        })
    }
}

impl Plan {
    /// Generates the plan for `seed`.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        use Persistence as P;
        let mut dice = Dice::new(seed);
        let setup = Setup {
            sentinels: 3,
            is_apart: false,
            has_passwords: dice.is_heads(),
            has_names: false,
            has_peer_lines: dice.is_heads(),
            has_volumes: false,
            has_crash_detection: dice.below(4) > 0,
        };
        let mut replicas: Vec<Replica> = (0..dice.pick(&[1, 2, 2])).map(|_| dice.replica()).collect();
        // Replicas often share a fault, and only then is none of them current.
        if dice.below(3) == 0 {
            let first = replicas[0];
            replicas.fill(first);
        }
        let mut events = Vec::new();
        for number in 0..=dice.below(4) {
            let is_master = number == 0 && dice.below(5) > 0;
            let server = if is_master {
                0
            } else {
                dice.below(replicas.len() + 1)
            };
            events.push((if number == 0 { 0 } else { dice.span_ms() }, dice.event(server)));
        }
        let mut plan = Self {
            setup,
            down_after_ms: None,
            has_boot_role: dice.below(3) == 0,
            persistence: dice.pick(&[P::None, P::Snapshots, P::AofEverysec, P::AofAlways]),
            syncs_at_once: dice.below(4) == 0,
            replicas,
            events,
        };
        if dice.below(3) == 0 {
            dice.add_race(&mut plan);
        }
        plan
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Outage(outage) = self else {
            return write!(f, "{self:?}");
        };
        write!(
            f,
            "{:?} server {} for {} ms",
            outage.exit, outage.server, outage.for_ms
        )?;
        if let Scope::Host { boot_ms, is_replaced } = outage.scope {
            let replaced = if is_replaced { ", sentinel replaced" } else { "" };
            write!(f, " with its host (boots in {boot_ms} ms{replaced})")?;
        }
        f.write_str(if outage.returns_empty { ", back empty" } else { "" })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let boot_role = if self.has_boot_role { ", boot-role" } else { "" };
        let syncs = if self.syncs_at_once { ", no sync delay" } else { "" };
        write!(
            f,
            "{}{boot_role}{syncs}, {:?}, {:?}",
            self.setup, self.persistence, self.replicas
        )?;
        let mut events = self.events.iter();
        events.try_for_each(|(after_ms, event)| write!(f, "; +{after_ms} ms: {event}"))
    }
}
