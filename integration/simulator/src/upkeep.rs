//! Simulates routine maintenance of the sentinels, one operation at a time. Each must end with three voters in one cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_core::membership::{Effect, Input, Request};
use sentinel_proto::peer::LeaveReason;

use super::branches::ClusterCommand;
use super::node::Node;
use super::rng::Rng;
use super::schedule::{Chaos, File, Kind, MASTERS, NodePlan, PeerListing, SLOTS, Schedule};
use super::world::{Event, World};

/// One step of an operation. Nodes are numbered among those that are alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Add,
    /// A node restarts with its damaged Raft store set aside.
    Damage(u8),
    /// A node restarts, and its log is found to have been rolled back.
    RollBack(u8),
    /// An operator rebuilds the cluster from the first node.
    Recover,
    Wait,
    /// Sends a command to the nodes with these numbers.
    Command(crate::schedule::Bits, ClusterCommand),
    /// A node's Raft messages are lost for this many milliseconds, while its connections stay up.
    MuteRaft(u8, u64),
    /// Cuts off the nodes with these numbers, and with `true` also their servers.
    Isolate(crate::schedule::Bits, bool),
    /// Switches the servers with these numbers off, and the others on.
    SwitchOff(crate::schedule::Bits),
    /// Checks that the running nodes are the voters, and that there are at most this many learners.
    Verify(usize),
}

/// The events of an operation, each with the milliseconds that follow it.
fn operation(rng: &mut Rng) -> Vec<(Chaos, u64)> {
    let (node, gap) = (rng.pick(&[0, 1, 2]), rng.range(8_000, 12_000));
    let step = |step| (Chaos::Upkeep(step), gap);
    let die = || (Chaos::Die { node }, gap);
    let moved = |node| {
        (
            Chaos::Move {
                node,
                newcomer: false,
                down_ms: 500,
            },
            1,
        )
    };
    let crash = |node| {
        (
            Chaos::Crash {
                node,
                down_ms: 3 * gap,
            },
            gap / 2,
        )
    };
    let reset = |node| (Chaos::Reset { node }, gap);
    match rng.range(0, 8) {
        0 => vec![step(Step::Add), die()],
        1 => vec![die(), step(Step::Add)],
        2 => vec![moved(0), moved(1), moved(2)],
        3 => vec![step(Step::Damage(node))],
        4 => vec![step(Step::RollBack(node))],
        5 => vec![
            step(Step::Add),
            step(Step::Add),
            die(),
            die(),
            reset(0),
            reset(1),
            reset(2),
            step(Step::Verify(0)),
        ],
        6 => vec![
            step(Step::Add),
            (Chaos::Die { node }, 3_700_000),
            step(Step::Verify(0)),
        ],
        _ => vec![crash(1), crash(2), (Chaos::Upkeep(Step::Recover), 3 * gap)],
    }
}

/// Runs three random operations, and returns what went wrong.
#[must_use]
pub fn run(seed: u64) -> Option<String> {
    let (mut rng, mut events, mut at) = (Rng::new(seed), Vec::new(), 20_000);
    for _ in 0..3 {
        for (event, pause) in operation(&mut rng) {
            events.push((at, event));
            at += pause;
        }
        events.push((at + 20_000, Chaos::Upkeep(Step::Verify(SLOTS))));
        at += 21_000;
    }
    let mut world = World::new(plain(seed, 3, events, at), None, false);
    world.run();
    world.broken
}

/// `count` sentinels with identical files, on a network that has no faults but these events.
pub(crate) fn plain(seed: u64, count: u64, events: Vec<(u64, Chaos)>, heals_at: u64) -> Schedule {
    let file = File {
        monitors: 1,
        replicas: true,
        ..File::default()
    };
    let plan = |id| NodePlan {
        starts_at: id,
        rate: 1_000,
        id,
        file: file.clone(),
    };
    Schedule {
        kind: Kind::Chaos,
        masters: 1,
        odown_quorum: [2; MASTERS],
        mixed_secrets: false,
        files: PeerListing::None,
        nodes: (1..=count).map(plan).collect(),
        loss: 0,
        slow: 0,
        crash: 0,
        hellos_refused: 0,
        redis_sentinel: [0; MASTERS],
        forged_hellos: false,
        late_servers: 0,
        slow_proposals: false,
        auto_recover: true,
        rivals: 0,
        events,
        heals_at,
        ..Schedule::draw(seed)
    }
}

impl World {
    pub(crate) fn upkeep(&mut self, step: Step) {
        let number = if let Step::Damage(node) | Step::RollBack(node) | Step::MuteRaft(node, _) = step {
            node
        } else {
            0
        };
        let Some(i) = self.nth_alive(number) else { return };
        match step {
            Step::Add => {
                let free = (0..SLOTS).find(|slot| self.nodes.iter().all(|node| node.slot != *slot));
                let (number, id) = (self.nodes.len(), self.rng.next() >> 20);
                self.add_node(free.unwrap_or_default(), self.nodes[i].file.clone(), 1_000, id);
                self.start(number);
            }
            Step::Damage(_) => {
                let set_aside = Effect::Leave {
                    why: LeaveReason::Removed,
                    others: Vec::new(),
                };
                self.with_node(i, |node, cx| node.exchange(set_aside, &Arc::default(), cx));
                self.kill(i);
                self.push(self.now + 500, Event::Start(i));
            }
            Step::RollBack(_) => {
                self.kill(i);
                self.nodes[i].storage.reverted = Some(self.nodes[i].storage.disk.raft_id);
                self.push(self.now + 500, Event::Start(i));
            }
            Step::Recover => self.with_node(i, |node, cx| node.step([Input::Operator(Request::Recover)], cx)),
            Step::MuteRaft(_, ms) => self.nodes[i].raft_muted_until = self.now + ms,
            Step::Wait => {}
            Step::Command(nodes, command) => {
                self.invariants.merged.has_removal |= command == ClusterCommand::Remove;
                for i in (0..self.nodes.len()).filter(|i| nodes >> i & 1 == 1) {
                    self.with_node(i, |node, cx| node.propose_command(command, cx));
                }
            }
            Step::Isolate(nodes, split) => self.isolate(nodes, split),
            Step::SwitchOff(servers) => self.replication.switch_off(servers),
            Step::Verify(learners) => self.verify(learners),
        }
    }

    fn verify(&mut self, learners: usize) {
        let running = || self.nodes.iter().filter(|node| node.is_up());
        let ids: BTreeSet<_> = running().map(|node| node.storage.disk.raft_id).collect();
        let is_sound = |node: &Node| {
            let used = node
                .memory
                .as_ref()
                .and_then(|memory| memory.raft.active_config(&node.storage));
            node.storage.reverted != Some(node.storage.disk.raft_id)
                && used.is_some_and(|(_, votes)| votes.voters() == ids && votes.learners.len() <= learners)
        };
        if ids.len() != 3 || !running().all(is_sound) {
            self.fail(format!(
                "not three voters at {} ms of {:?}{}",
                self.now,
                self.schedule.events,
                self.describe()
            ));
        }
    }
}
