//! Adapts a schedule to `durability sync`, by replacing the faults that break its assumptions and adding ones that target it.

use super::super::rng::Rng;
use super::redis::Denied;
use super::schedule::{Direction, Fault, Profile, Schedule, Target, critical_moment};

/// Faults begin this much later, so that the first full copies are complete.
const SETUP_MS: u64 = 3_000;

impl Schedule {
    pub(super) fn adapt_to_sync(&mut self, seed: u64) {
        self.meet_assumptions();
        let rng = &mut Rng::new(seed ^ 0x5ca1_ab1e);
        self.overrides = rng.chance(4_000);
        if self.profile != Profile::Ordinary {
            match rng.range(0, 10) {
                0 | 1 => (self.events, self.overrides) = (self.strays(rng), true),
                2..=4 => self.add_hidden_faults(rng),
                _ => {}
            }
        }
        self.events.sort_by_key(|(at, _)| *at);
        let last = self.events.last().map_or(0, |(at, _)| *at);
        self.heal_at = self
            .heal_at
            .max(last + 8_000 * u64::from(last >= self.heal_at) + 1);
        if rng.chance(2_000) {
            self.test_kill_from = Some(last + 1);
            // Delay healing in half of these histories, so that the test kill can overlap another fault.
            self.heal_at += rng.pick(&[0, 15_000]);
        }
        self.proxy_ms = rng.pick(&[None, Some(5), Some(300), Some(60_000)]);
    }

    /// Replaces whatever breaks an assumption with a fault that does not.
    fn meet_assumptions(&mut self) {
        self.servers
            .resize(self.servers.len().max(3), self.servers[0].clone());
        for server in &mut self.servers {
            (server.denied, server.load_in_place) = (Denied::default(), false);
            server.priority = server.priority.max(1);
        }
        self.heal_at += SETUP_MS;
        for (time, fault) in &mut self.events {
            *time += SETUP_MS;
            *fault = match *fault {
                Fault::ManualMaster { at, .. } | Fault::UnrelatedServer { at, .. } => {
                    Fault::Kill { at, down_ms: 100 }
                }
                Fault::ManualReplica { at, .. } => Fault::CutReplication { at, lasts: 5_000 },
                Fault::Priority { at, priority: 0 } => Fault::Priority { at, priority: 1 },
                Fault::Failover { node, .. } => Fault::Failover { node, may_name: true },
                other => other,
            };
        }
    }

    /// Adds faults that leave offsets and connections looking healthy, shortly before the other faults.
    fn add_hidden_faults(&mut self, rng: &mut Rng) {
        let first = self.events.first().map_or(10_000, |(at, _)| *at);
        for _ in 0..rng.range(1, 3) {
            let (at, lasts) = (
                Target::Server(rng.index(self.servers.len())),
                rng.range(3_000, 50_000),
            );
            let fault = rng.pick(&[
                Fault::FailLoad { at, lasts },
                Fault::FailCommand { at },
                Fault::CutReplication { at, lasts },
                Fault::DiskFull { at, lasts },
            ]);
            self.events.push((first - rng.range(0, 2_000), fault));
        }
    }

    /// Creates a stray: a replica that the sentinels cannot reach, and that `ACCEPT-LOSS` or a planned failover removes from the
    /// ledger without parking it. Then the other servers fall behind or fail.
    fn strays(&self, rng: &mut Rng) -> Vec<(u64, Fault)> {
        let (count, node) = (self.servers.len(), rng.index(self.nodes));
        let switchover = Fault::Failover { node, may_name: true };
        let lost = Fault::CutServer {
            at: Target::Server(rng.range(1, count as u64) as usize),
            nodes: u32::MAX,
            direction: Direction::Both,
            lasts: rng.range(10_000, 60_000),
        };
        let restart = Fault::Stop {
            at: Target::Master,
            down_ms: 100,
        };
        let mut time = 11_000 + self.down_after;
        let mut events = vec![(10_000, lost), (time, rng.pick(&[restart, switchover]))];
        for _ in 0..rng.range(2, 6) {
            time += rng.range(2_000, 9_000);
            let (at, down_ms) = (Target::Master, rng.range(100, 20_000));
            let behind = Fault::CutReplication {
                at: Target::Server(rng.index(count)),
                lasts: rng.range(2_000, 20_000),
            };
            let crash = (time + 1_000, Fault::Kill { at, down_ms });
            match rng.range(0, 6) {
                0 => events.push((time, switchover)),
                1 => events.extend([
                    (time, switchover),
                    (
                        critical_moment(time) + rng.range(0, 30),
                        Fault::CrashFailoverLeader { lasts: down_ms },
                    ),
                ]),
                2 => events.push(crash),
                _ => events.extend([(time, behind), crash]),
            }
        }
        events
    }
}
