//! Adapts a schedule to `fence-isolated-master` under `async`, or to `trust-aof` under `sync`.

use super::super::rng::Rng;
use super::redis::Persistence;
use super::schedule::{Direction, Fault, Schedule, Target};

impl Schedule {
    /// Turns the option on, with the server settings that the manual asks for.
    pub(super) fn enable_safeguard(&mut self) {
        self.has_safeguard = true;
        self.servers.iter_mut().for_each(|server| server.max_lag_s = 3);
    }

    /// Also adds, to most histories, a fault that the option is meant for.
    pub(super) fn adapt_to_safeguard(&mut self, seed: u64) {
        self.enable_safeguard();
        let rng = &mut Rng::new(seed ^ 0x5afe_6a4d);
        let (at, lasts) = (
            rng.range(8_000, self.heal_at.max(8_001)),
            rng.range(2_000, 20_000),
        );
        let is_always = rng.chance(7_000);
        for server in &mut self.servers {
            (server.denied.config, server.min_replicas) = (false, 0);
            if self.durability.is_sync() {
                (server.persistence, server.fsyncs_always) = (Persistence::Aof, is_always);
            }
        }
        let nodes = !(1 << rng.index(self.nodes));
        let added = match rng.range(0, 4) {
            0 => Vec::new(),
            _ if self.durability.is_sync() => vec![Fault::Power {
                servers: u32::MAX,
                down_ms: lasts,
            }],
            // The sentinels reset whichever server has the address, and cannot know that an earlier one will return.
            1 if !self
                .events
                .iter()
                .any(|(_, fault)| matches!(fault, Fault::UnrelatedServer { .. })) =>
            {
                vec![Fault::EndFence]
            }
            _ => vec![
                Fault::CutServer {
                    at: Target::Master,
                    nodes,
                    direction: Direction::Both,
                    lasts,
                },
                Fault::CutReplication {
                    at: Target::Master,
                    lasts,
                },
            ],
        };
        // An ordinary history has one crash, and its invariants rely on that.
        if self.profile != super::schedule::Profile::Ordinary {
            self.events.extend(added.into_iter().map(|fault| (at, fault)));
            self.events.sort_by_key(|(at, _)| *at);
        }
    }
}
