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
    /// It was cut off from the master's host a moment ago, and stays so for a second.
    JustBehind,
    /// It has had a full sync, and its AOF is still being rewritten.
    Rewriting,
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
    /// Its host loses power. Unsynced bytes of the AOF are lost, and no connection is closed.
    PowerCut,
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

impl Outage {
    /// Whether the host sends nothing from the first moment.
    pub(super) fn unplugs_its_host(&self) -> bool {
        matches!(self.exit, Exit::Kill | Exit::PowerCut) && self.scope != Scope::Server
    }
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

/// How the data comes to have no keys shortly before the first event. Clients then rest until that is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drain {
    Deleted,
    Expired,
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
    /// Redis 6.2 instead of the default server.
    pub has_redis_6: bool,
    /// Each server's clock is stepped forward while it starts.
    pub steps_clocks: bool,
    pub drain: Option<Drain>,
    /// The `replica-priority` of each server.
    pub priorities: [usize; 3],
    pub replicas: Vec<Replica>,
    /// Each event, and the milliseconds that pass before it.
    pub events: Vec<(i64, Event)>,
}

/// A server goes away, and returns with its files. Only a power cut takes its host along.
#[must_use]
pub fn away(exit: Exit, server: usize, for_ms: i64) -> Event {
    let host = Scope::Host {
        boot_ms: 0,
        is_replaced: false,
    };
    Event::Outage(Outage {
        server,
        exit,
        scope: if exit == Exit::PowerCut {
            host
        } else {
            Scope::Server
        },
        for_ms,
        returns_empty: false,
    })
}

impl Dice {
    /// Begins a plan with a restart after which the copies are hard to compare.
    fn add_close_call(&mut self, plan: &mut Plan) {
        let briefly_ms = self.pick(&[200, 800, 2_000]);
        let events = match self.below(4) {
            // A replica still has the keys that the master has dropped.
            0 => {
                plan.drain = Some(self.pick(&[Drain::Deleted, Drain::Expired]));
                plan.replicas[0] = Replica::Stopped {
                    since_ms: 5_000,
                    until_ms: briefly_ms + 2_000,
                };
                vec![(0, away(self.pick(&[Exit::Stop, Exit::Kill]), 0, briefly_ms))]
            }
            1 => vec![(0, away(Exit::PowerCut, 0, self.pick(&[800, 2_000, 3_000])))],
            2 => {
                plan.replicas = vec![Replica::JustBehind, Replica::Current];
                vec![(0, away(Exit::PowerCut, 0, 9_000))]
            }
            _ => {
                plan.replicas[0] = Replica::Rewriting;
                vec![(0, Event::Failover), (1_500, away(Exit::Kill, 1, briefly_ms))]
            }
        };
        plan.persistence = self.pick(&[
            Persistence::AofEverysec,
            Persistence::AofEverysec,
            plan.persistence,
        ]);
        plan.events.splice(..1, events);
        plan.events.truncate(4);
    }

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
        match self.below(14) {
            0..5 => Replica::Current,
            5..7 => Replica::Behind,
            7 | 8 => Replica::JustBehind,
            9 => Replica::Rewriting,
            10 => Replica::Syncing,
            11 => Replica::Unlinked,
            _ => Replica::Stopped {
                since_ms: self.pick(&[1_000, 5_000, 12_000]),
                until_ms: self.span_ms(),
            },
        }
    }

    /// Begins a plan with one of the races that an even draw rarely produces.
    fn add_race(&mut self, plan: &mut Plan) {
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
        let exit = match self.below(14) {
            0..4 => Exit::Kill,
            12 | 13 => Exit::PowerCut,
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
        let scope = match self.below(4) == 0 || exit == Exit::PowerCut {
            true => Scope::Host {
                boot_ms: self.pick(&[0, 2_000, 4_000]),
                is_replaced: exit != Exit::Stall && for_ms >= 6_000 && self.is_heads(),
            },
            false => Scope::Server,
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
    pub(super) fn has_power_cut(&self) -> bool {
        let mut events = self.events.iter();
        events.any(|(_, event)| matches!(event, Event::Outage(outage) if outage.exit == Exit::PowerCut))
    }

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
            has_redis_6: dice.below(4) == 0,
            steps_clocks: dice.below(5) == 0,
            drain: (dice.below(8) == 0).then(|| dice.pick(&[Drain::Deleted, Drain::Expired])),
            priorities: dice.pick(&[
                [100, 101, 102],
                [100, 101, 102],
                [100, 100, 100],
                [100, 102, 101],
                [100, 101, 0],
            ]),
            replicas,
            events,
        };
        match dice.below(4) {
            0 => dice.add_race(&mut plan),
            1 => dice.add_close_call(&mut plan),
            _ => {}
        }
        // Odd seeds have the default settings.
        if seed % 2 == 1 {
            (
                plan.setup.has_crash_detection,
                plan.has_boot_role,
                plan.syncs_at_once,
            ) = (false, false, false);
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
        let version = if self.has_redis_6 { ", Redis 6.2" } else { "" };
        let clocks = if self.steps_clocks { ", clock steps" } else { "" };
        let drain = self
            .drain
            .map(|drain| format!(", keys {drain:?}"))
            .unwrap_or_default();
        write!(
            f,
            "{}{boot_role}{syncs}{version}{clocks}{drain}, {:?}, {:?} with priorities {:?}",
            self.setup,
            self.persistence,
            self.replicas,
            &self.priorities[1..=self.replicas.len()]
        )?;
        let mut events = self.events.iter();
        events.try_for_each(|(after_ms, event)| write!(f, "; +{after_ms} ms: {event}"))
    }
}
