//! Makes the branches of a cluster diverge, and collects what the merge invariant needs to know about them.
//!
//! Branches are clusters with a common origin, such as a partitioned cluster and the successor that automatic recovery started.
//! A cluster "acts" on a master while it has a Raft leader that may fail that master over.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_core::commit::{Command, GroupOptions, OptionChange, State};
use sentinel_core::model::history::Record;
use sentinel_proto::types::WallTime;

use crate::invariants::ActingLeader;
use crate::invariants::merged::Claim;
use crate::node::{Context, Node};
use crate::raft_log::Payload;
use crate::servers::Directory;
use crate::world::{CHECK_MS, World};

/// A cluster that acts appends an entry this often.
const RECORD_MS: u64 = 5_000;

/// What a Raft leader is made to propose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClusterCommand {
    EnableSync,
    SetDownAfter,
    SetFailoverTimeout,
    /// `MONITOR` and `REMOVE` concern the second master.
    Monitor,
    Remove,
    /// Stands for the replication offsets that a cluster records while clients write.
    Record,
    /// Records which process runs at each server's address.
    RecordProcesses,
}

fn record_processes(state: &State, cx: &Context<'_>) -> Option<Command> {
    let group = state.groups.get(&cx.directory.names[0])?;
    let record = |(address, run_id)| {
        let record = Record {
            in_sync: true,
            run_id,
            position: None,
            keys: 0,
            persists: true,
            has_aof: true,
            was_master: address == group.address,
            config_file: Default::default(),
            executable: Default::default(),
            seen: WallTime(cx.now),
        };
        (address, record)
    };
    Some(Command::RecordLineage {
        master: group.name.clone(),
        address: group.address.clone(),
        branches: Vec::new(),
        servers: cx
            .replication?
            .processes()
            .run_ids
            .into_iter()
            .map(record)
            .collect(),
    })
}

impl Node {
    /// Does nothing unless this node is a Raft leader.
    pub(crate) fn propose_command(&mut self, request: ClusterCommand, cx: &mut Context<'_>) {
        let t = self.mono(cx.now).0;
        let leads = |memory: &&mut Box<crate::node::Memory>| {
            memory.exchange.is_none() && memory.raft.leads(&self.storage, t)
        };
        let Some(memory) = self.memory.as_mut().filter(leads) else {
            return;
        };
        let name = |n: usize| cx.directory.names[n].clone();
        let set = |change| Command::SetOptions {
            master: name(0),
            changes: vec![change],
        };
        // Later changes have higher values, all above the defaults.
        let value = 1_000_000 + 16 * cx.now + self.number as u64;
        let commands = match request {
            ClusterCommand::EnableSync => vec![set(OptionChange::Durability(true))],
            ClusterCommand::SetDownAfter => vec![set(OptionChange::DownAfterMs(value))],
            ClusterCommand::SetFailoverTimeout => vec![set(OptionChange::FailoverTimeoutMs(value))],
            ClusterCommand::Monitor => {
                let monitor = Command::Monitor {
                    master: name(1),
                    address: Directory::server(1, 0),
                    options: GroupOptions::with_quorum(2),
                    at: WallTime(cx.now),
                };
                vec![monitor, Command::MonitorByAll { master: name(1) }]
            }
            ClusterCommand::Record => vec![Command::SetOptions {
                master: name(0),
                changes: Vec::new(),
            }],
            ClusterCommand::RecordProcesses => Vec::from_iter(record_processes(&memory.raft.state, cx)),
            ClusterCommand::Remove => vec![Command::Remove { master: name(1) }],
        };
        for command in commands {
            memory.raft.append(
                Payload::Command(command),
                0,
                &mut self.storage,
                t,
                cx.world_mutant(),
            );
        }
        self.step(None, cx);
    }

    /// The cluster ID and state that this running node holds, either as a member or from the cluster that it left.
    fn cluster_state(&self) -> Option<(u64, &Arc<State>)> {
        let (disk, memory) = (&self.storage.disk, self.memory.as_ref()?);
        match disk.cluster_id {
            0 => Some((
                disk.settings.provenance.departure.as_ref()?.cluster_id,
                &disk.settings,
            )),
            cluster_id => Some((cluster_id, &memory.raft.state)),
        }
    }
}

impl World {
    /// Lets the clusters that act serve their masters, and checks what they and their members do.
    pub(crate) fn check_branches(&mut self, actors: &[ActingLeader]) -> Result<(), String> {
        let (succession, merged) = (&self.invariants.succession, &mut self.invariants.merged);
        for node in &self.nodes {
            let disk = &node.storage.disk;
            let is_member = |state: &State| {
                state.members.contains_key(&disk.raft_id) && !state.membership.enabled.is_empty()
            };
            let Some((cluster_id, state)) = node
                .cluster_state()
                .filter(|(_, state)| disk.cluster_id != 0 && is_member(state))
            else {
                continue;
            };
            let before = merged.check_published(disk.key, state, |other| {
                succession.origin(other) == succession.origin(cluster_id)
            })?;
            let left = disk
                .settings
                .provenance
                .departure
                .as_ref()
                .map(|left| left.cluster_id);
            if let Some(before) = before.filter(|before| Some(before.membership.cluster_id) == left) {
                let (other, name) = (before.membership.cluster_id, &self.directory.names[0]);
                let master = |state: &State| state.groups.get(name).map(|group| group.address.clone());
                // This simulation records no offsets, so writes to an unreachable server that both knew as a master go unnoticed.
                let is_known = |rival: &_| {
                    self.replication.was_promoted_by(rival, other)
                        || self.replication.roles(&self.net, node.slot).contains_key(rival)
                };
                let rival =
                    master(&before).filter(|rival| Some(rival) != master(state).as_ref() && is_known(rival));
                merged
                    .joined_claims
                    .extend(rival.map(|rival| (cluster_id, other, rival)));
            }
        }
        let claims = self.claims_in_reach();
        self.invariants.merged.reach(&claims, CHECK_MS);
        for actor in actors {
            if self.now.is_multiple_of(RECORD_MS) {
                self.with_node(actor.node, |node, cx| {
                    node.propose_command(ClusterCommand::Record, cx)
                });
            }
            let node = &self.nodes[actor.node];
            let Some((cluster_id, state)) = node.cluster_state() else {
                continue;
            };
            let Some(group) = state.groups.get(&self.directory.names[0]) else {
                continue;
            };
            self.replication.check_restarted_master(group)?;
            for server in self.replication.serve(&self.net, node.slot, cluster_id, group) {
                if let Some(writer) = server.written.filter(|writer| *writer != cluster_id) {
                    self.coverage.note("another cluster's master overwritten");
                    self.invariants
                        .merged
                        .overwrites(&(cluster_id, writer, server.address))?;
                }
            }
        }
        Ok(())
    }

    /// What each Raft leader can learn from the sentinels of other branches that it reaches.
    fn claims_in_reach(&self) -> BTreeSet<Claim> {
        let (name, succession) = (&self.directory.names[0], &self.invariants.succession);
        let is_leader = |node: &&Node| node.memory.as_ref().is_some_and(|memory| memory.raft.is_leader());
        let mut claims = BTreeSet::new();
        for node in self.nodes.iter().filter(is_leader) {
            let own = node.storage.disk.cluster_id;
            let reached = self
                .nodes
                .iter()
                .filter(|other| self.net.both_ways(node.slot, other.slot));
            for (cluster_id, state) in reached.filter_map(Node::cluster_state) {
                let group = state
                    .groups
                    .get(name)
                    .filter(|_| cluster_id != own && succession.origin(cluster_id) == succession.origin(own));
                claims.extend(group.map(|group| (own, cluster_id, group.address.clone())));
            }
        }
        claims
    }
}
