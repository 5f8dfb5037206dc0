//! Simulates sentinels without volumes: evictions of a majority, replacements behind partitions, and old members that return.
//!
//! Once the network has healed, all sentinels must be in one cluster that acts (may run failovers). There are three exceptions:
//! `durability sync` forbids a recovery; newcomers that heard of no survivor may have bootstrapped an unrelated cluster; and a
//! cluster that loses its majority before it has enabled failover is not recovered.

use std::collections::BTreeSet;

use crate::branches::ClusterCommand;
use crate::mutants::AnyMutant;
use crate::node::Node;
use crate::raft_log::Payload;
use crate::rng::Rng;
use crate::schedule::{Bits, Chaos, MASTERS, Schedule};
use crate::upkeep::{self, Step};
use crate::world::World;

/// Seeds from this one on, below [`crate::SLOW_SEEDS`], have histories of this kind.
pub const EVICTION_SEEDS: u64 = 500_000_000;
/// The first event comes after the cluster has formed.
const FORMED_MS: u64 = 25_000;

/// Events, each with the milliseconds that follow it.
type Events = Vec<(Chaos, u64)>;

fn evict(node: u8, same_id: bool, down_ms: u64) -> (Chaos, u64) {
    (
        Chaos::Wipe {
            node,
            same_id,
            down_ms,
        },
        1,
    )
}

fn crash(node: u8, down_ms: u64) -> (Chaos, u64) {
    (Chaos::Crash { node, down_ms }, 1)
}

fn step(step: Step) -> (Chaos, u64) {
    (Chaos::Upkeep(step), 1)
}

fn wait(ms: u64) -> (Chaos, u64) {
    (Chaos::Upkeep(Step::Wait), ms)
}

/// One random incident among the first `count` sentinels. `room` is how many may still be added.
fn incident(count: u8, room: &mut u8, rng: &mut Rng) -> Events {
    let first = u8::try_from(rng.range(0, count.into())).unwrap_or(0);
    let size = u8::try_from(rng.range(u64::from(count / 2), count.into())).unwrap_or(1);
    let victims: Vec<u8> = (0..size).map(|n| (first + n) % count).collect();
    let mut events = Vec::new();
    match rng.range(0, 20) {
        0..8 => {
            for node in victims {
                let (moves, down_ms) = (rng.chance(5_000), rng.range(200, 6_000));
                events.push(evict(node, moves || rng.chance(7_000), down_ms));
                events.extend(moves.then_some((
                    Chaos::Move {
                        node,
                        newcomer: false,
                        down_ms,
                    },
                    1,
                )));
                events.push(wait(rng.pick(&[1, 1, 300, 3_000])));
            }
        }
        8..14 => {
            match rng.chance(5_000) {
                true => events.push(step(Step::Isolate(
                    victims.iter().fold(0, |bits, node| bits | 1 << node),
                    rng.chance(7_000),
                ))),
                false => events.extend(victims.iter().map(|node| crash(*node, rng.range(8_000, 60_000)))),
            }
            let added = size.min(*room);
            *room -= added;
            events.extend((0..added).map(|_| step(Step::Add)));
        }
        14..16 => events.push(step(Step::Isolate(
            Bits::try_from(rng.range(0, 512)).unwrap_or(0),
            rng.chance(5_000),
        ))),
        16..18 => events.extend([(Chaos::NetOk, 1), (Chaos::ServersOk, 1)]),
        18 => events.extend(fail_over(Bits::MAX)),
        _ => events.push(step(Step::Command(Bits::MAX, ClusterCommand::EnableSync))),
    }
    events.push(wait(rng.pick(&[300, 4_000, 11_000, 14_000, 25_000, 45_000])));
    events.extend((0..rng.pick(&[0, 0, 1, 2, 5])).flat_map(|_| change(rng)));
    events
}

fn fail_over(nodes: Bits) -> Events {
    let chosen = (0..9).filter(|node| nodes >> node & 1 == 1);
    chosen.map(|node| (Chaos::Failover { node }, 1)).collect()
}

/// A change by the Raft leaders among a random half of the sentinels, so by one branch, by several, or by none.
fn change(rng: &mut Rng) -> Events {
    let nodes = Bits::try_from(rng.range(0, 512)).unwrap_or(0);
    let commands = [
        ClusterCommand::SetDownAfter,
        ClusterCommand::SetDownAfter,
        ClusterCommand::SetFailoverTimeout,
        ClusterCommand::Monitor,
        ClusterCommand::Monitor,
        ClusterCommand::Remove,
    ];
    let mut events = match rng.chance(4_000) {
        true => fail_over(nodes),
        false => vec![step(Step::Command(nodes, rng.pick(&commands)))],
    };
    events.push(wait(rng.pick(&[1, 600, 2_000])));
    events
}

/// The history of a seed from [`EVICTION_SEEDS`] on.
pub(crate) fn draw(seed: u64) -> Schedule {
    let mut rng = Rng::new(seed);
    let count = rng.pick(&[2, 3, 3, 3, 5, 5]);
    let mut room = 4;
    let events = (0..rng.range(1, 6))
        .flat_map(|_| incident(count, &mut room, &mut rng))
        .collect();
    Schedule {
        loss: rng.pick(&[0, 0, 200]),
        crash: rng.pick(&[0, 0, 1]),
        ..schedule(seed, count, events)
    }
}

fn schedule(seed: u64, count: u8, events: Events) -> Schedule {
    let mut at = FORMED_MS;
    let timed = events.into_iter().map(|(event, pause)| {
        at += pause;
        (at - pause, event)
    });
    let events = timed.collect();
    Schedule {
        is_evicting: true,
        ..upkeep::plain(seed, count.into(), events, at)
    }
}

/// A fixed history of three sentinels.
#[derive(Debug, Clone, Copy)]
pub enum Script {
    /// Two are evicted and return empty.
    Eviction,
    /// The same under `durability sync`.
    EvictionUnderSync,
    /// Two are down for a while, and nothing replaces them.
    Outage,
    /// Two are cut off and replaced, but their hellos still arrive.
    Partition,
    /// Two are cut off with their own servers and replaced. Then the network heals.
    SplitAndReturn,
    /// The same, but the successor changes an option and adds a master, and every side that has a replica fails over.
    Divergence,
    /// The same, but one of the two that were cut off is lost just before the network heals.
    LateMerge,
    /// Like `Divergence`, but a second failover may return to the first master with a higher config epoch.
    ThereAndBack,
    /// Two lose power with the master and a replica. Their successor promotes the last server, and then they boot.
    PowerCut,
}

fn power_cut() -> Events {
    let outage = vec![
        step(Step::Command(Bits::MAX, ClusterCommand::RecordProcesses)),
        wait(2_000),
        step(Step::SwitchOff(0b011)),
        crash(1, 67_000),
        crash(2, 67_000),
        step(Step::Add),
        step(Step::Add),
        wait(60_000),
    ];
    [
        outage,
        fail_over(Bits::MAX),
        vec![wait(6_000), step(Step::SwitchOff(0)), wait(30_000)],
    ]
    .concat()
}

/// Runs a script, and returns the number of automatic recoveries.
///
/// # Errors
/// A description of the violated invariant.
pub fn run(script: Script, seed: u64, mutant: Option<AnyMutant>) -> Result<u32, String> {
    let eviction = [evict(1, true, 1_000), evict(2, true, 1_000), wait(40_000)];
    let replacement = |split| {
        vec![
            step(Step::Isolate(0b110, split)),
            step(Step::Add),
            step(Step::Add),
            wait(60_000),
        ]
    };
    let divergence = || {
        let commands = [ClusterCommand::SetDownAfter, ClusterCommand::Monitor]
            .map(|command| step(Step::Command(!0b110, command)));
        [
            replacement(true),
            commands.to_vec(),
            fail_over(Bits::MAX),
            vec![wait(6_000)],
        ]
        .concat()
    };
    let events = match script {
        Script::Eviction => eviction.to_vec(),
        Script::EvictionUnderSync => [
            &[
                step(Step::Command(Bits::MAX, ClusterCommand::EnableSync)),
                wait(5_000),
            ][..],
            &eviction,
        ]
        .concat(),
        Script::Outage => vec![crash(1, 40_000), crash(2, 40_000), wait(45_000)],
        Script::Partition => replacement(false),
        Script::SplitAndReturn => replacement(true),
        Script::Divergence => divergence(),
        Script::ThereAndBack => [divergence(), fail_over(Bits::MAX), vec![wait(6_000)]].concat(),
        Script::PowerCut => power_cut(),
        Script::LateMerge => [divergence(), vec![(Chaos::Die { node: 1 }, 1)]].concat(),
    };
    let mut world = World::new(schedule(seed, 3, events), mutant, false);
    world.run();
    world
        .broken
        .map_or(Ok(world.invariants.succession.automatic), Err)
}

impl World {
    /// Cuts the nodes with these numbers off from the others. With `split`, the two sides also have different servers.
    pub(crate) fn isolate(&mut self, nodes: Bits, split: bool) {
        let chosen = self.nodes.iter().filter(|node| nodes >> node.number & 1 == 1);
        self.net
            .partition(chosen.fold(0, |slots, node| slots | 1 << node.slot), split);
        self.net.cut_off = [0; MASTERS];
        self.net.split_servers = self.rng.pick(&[0b001, 0b010, 0b100, 0b011, 0b101, 0b110]);
    }

    /// Fails a history that did not end in one cluster that acts, unless an exception applies.
    pub(crate) fn check_evictions(&mut self, acting: usize) {
        let clusters = self
            .nodes
            .iter()
            .map(|node| node.storage.disk.cluster_id)
            .filter(|cluster_id| *cluster_id != 0);
        let origins: BTreeSet<u64> = clusters
            .map(|cluster_id| self.invariants.succession.origin(cluster_id))
            .collect();
        let has_sync = self.nodes.iter().any(Node::has_sync);
        if acting > 1 {
            self.fail(format!("{acting} clusters act{}", self.describe()));
        } else if origins.len() > 1 && acting == 0 && !has_sync && self.nodes.iter().any(Node::has_enabled) {
            self.fail(format!("none of several clusters acts{}", self.describe()));
        } else if origins.len() > 1 {
            self.coverage.note("end: unrelated clusters");
        } else if !self.nodes.iter().any(Node::has_enabled) {
            self.coverage.note("end: evicted while forming");
        } else if has_sync && acting == 0 {
            self.coverage.note("end: sync forbids a recovery");
        } else {
            self.fail(format!("not one cluster that acts{}", self.describe()));
        }
    }
}

impl Node {
    fn has_sync(&self) -> bool {
        self.storage.disk.settings.has_sync()
            || self.storage.disk.log.iter().any(|entry| match &entry.payload {
                Payload::Command(command) => command.enables_sync(),
                Payload::Base(state) => state.has_sync(),
                Payload::Blank | Payload::Config(_) => false,
            })
    }
}
