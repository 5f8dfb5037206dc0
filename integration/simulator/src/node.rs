//! A node of the membership simulation has a disk and, while it runs, the real core, a Raft model and its connections.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use sentinel_core::commit::{Command, State};
use sentinel_core::membership::recovery::Roles;
use sentinel_core::membership::{Dialled, Effect, Input, Local, MembershipCore, Topic};
use sentinel_core::time::MonoTime;
use sentinel_proto::hello::ClusterHello;
use sentinel_proto::peer::{JoinAnswer, Statement};
use sentinel_proto::types::{HostPort, MasterName, NodeId, PublicKey};

use super::coverage::Coverage;
use super::disk::Storage;
use super::invariants::files_read::EnableProposal;
use super::mutants::{AnyMutant, WorldMutant};
use super::net::Net;
use super::raft_log::{Envelope, Payload};
use super::raft_model::{Applied, Raft};
use super::replication::Replication;
use super::rng::Rng;
use super::schedule::{File, SLOTS};
use super::servers::Directory;

/// This node's end of a connection.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    /// A unique ID, shared by both ends.
    pub(crate) connection: u64,
    /// The peer's `Node::boot` when it connected.
    pub(crate) boot: u64,
    pub(crate) key: PublicKey,
    /// When the other side was last heard.
    pub(crate) heard_at: u64,
    /// The peer's latest statement (its description of itself), with its sequence number.
    pub(crate) statement: Option<(u64, Arc<Statement>)>,
}

/// Commands that are being proposed one after another.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) topic: Topic,
    pub(crate) commands: VecDeque<Command>,
    /// The ID of the command in flight, or 0 until the first one is passed to Raft.
    pub(crate) proposal: u64,
    /// By the node's clock.
    pub(crate) since: u64,
}

/// A Raft configuration change in progress.
#[derive(Debug)]
pub(crate) struct PendingChange {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// Whether this is a joint configuration, which a uniform one must follow.
    pub(crate) joint: bool,
}

/// The state that is lost when the process ends.
#[derive(Debug)]
pub(crate) struct Memory {
    pub(crate) core: MembershipCore,
    pub(crate) raft: Raft,
    /// Indexed by the peer's node number.
    pub(crate) links: Vec<Option<Link>>,
    /// The slots (hosts) that the core wants to be connected to.
    pub(crate) targets: Vec<usize>,
    pub(crate) next_dial: [u64; SLOTS],
    pub(crate) dial_results: [Option<Dialled>; SLOTS],
    /// This node's latest statement, with its sequence number.
    pub(crate) statement: (u64, Arc<Statement>),
    pub(crate) proposals: Vec<Pending>,
    pub(crate) change: Option<PendingChange>,
    /// A change of cluster in progress. Raft is stopped while the store switches to a new generation.
    pub(crate) exchange: Option<Effect>,
    /// When it becomes connected to the Redis servers.
    pub(crate) servers_at: u64,
    /// The masters that the core was last told of.
    masters: BTreeMap<MasterName, Vec<HostPort>>,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) number: usize,
    pub(crate) slot: usize,
    /// Whether it is gone permanently.
    pub(crate) dead: bool,
    /// Identifies its current process, or is 0 while it is down.
    pub(crate) boot: u64,
    /// The speed of its clock, in thousandths of real time.
    pub(crate) rate: u64,
    /// The reading of its clock at simulation time 0.
    pub(crate) offset: u64,
    pub(crate) file: File,
    pub(crate) storage: Storage,
    pub(crate) memory: Option<Box<Memory>>,
    pub(crate) paused_until: u64,
    pub(crate) disk_full_until: u64,
    pub(crate) raft_muted_until: u64,
    pub(crate) rng: Rng,
}

/// An output of a node, which the world delivers or schedules.
#[derive(Debug)]
pub(crate) enum Out {
    Wire {
        to: usize,
        connection: u64,
        item: PeerMessage,
    },
    Hello(ClusterHello),
    /// The store begins to switch to a new generation.
    Exchange,
    /// A proposal is on its way to Raft.
    Propose,
}

/// A message between peers.
#[derive(Debug, Clone)]
pub(crate) enum PeerMessage {
    Raft(Envelope),
    /// Asks to join the cluster with this ID. The answer repeats the ID.
    AskJoin(u64),
    AnswerJoin(u64, JoinAnswer),
    /// Agrees or objects to an automatic recovery by the recipient.
    Support(sentinel_proto::peer::Support),
    /// Part of the state of the cluster that the sender has left, for the recipient to merge.
    Offer(sentinel_core::membership::Offer),
    /// Acknowledges the part of an offer with this number.
    Take(u32),
    Statement(u64, Arc<Statement>),
}

/// An action that is reported to the invariants.
#[derive(Debug)]
pub(crate) enum Note {
    Applied(Applied),
    /// A node enters a cluster under this Raft ID.
    Enters {
        raft_id: NodeId,
        cluster_id: u64,
        rank: u64,
    },
    Leaves {
        raft_id: NodeId,
        cluster_id: u64,
        half_formed: bool,
    },
    /// A cluster is rebuilt. `kept` has the IDs of the old entries that the new state contains.
    Rebuilds {
        old: u64,
        new: u64,
        kept: Vec<u64>,
    },
    Succeeds(crate::invariants::succession::SuccessorStarted),
    /// A member of this cluster leaves for a successor, although the cluster has a Raft leader and is not suspended.
    Deserts(u64),
    /// A Raft leader has finished waiting for members' files, and proposes to enable failover.
    Enables(EnableProposal),
    /// A failover replaces the first server with the second.
    Promotes((HostPort, HostPort)),
    Broken(String),
}

/// The parts of the world that a node can use during a step.
pub(crate) struct Context<'a> {
    pub(crate) now: u64,
    pub(crate) net: &'a Net,
    pub(crate) directory: &'a Directory,
    /// The servers, in histories that model them.
    pub(crate) replication: Option<&'a Replication>,
    /// A bit set of the masters whose servers refuse PUBLISH.
    pub(crate) hellos_refused: u16,
    /// A bit set of the groups in which a second server claims to be master.
    pub(crate) rivals: u16,
    pub(crate) auto_recover: bool,
    pub(crate) mutant: Option<AnyMutant>,
    pub(crate) trace: bool,
    pub(crate) coverage: &'a mut Coverage,
    /// Each output, with the number of disk writes that preceded it in this step.
    pub(crate) out: &'a mut Vec<(usize, Out)>,
    pub(crate) notes: &'a mut Vec<Note>,
    pub(crate) digest: &'a mut Digest,
}

impl Context<'_> {
    pub(crate) fn world_mutant(&self) -> Option<WorldMutant> {
        self.mutant.and_then(AnyMutant::world)
    }
}

/// A hash of all events, which shows whether a seed is deterministic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Digest(pub(crate) u64);

impl Digest {
    pub(crate) fn mix(&mut self, value: u64) {
        self.0 = (self.0 ^ value)
            .wrapping_mul(0x0000_0100_0000_01b3)
            .rotate_left(23);
    }
}

impl Node {
    pub(crate) fn is_up(&self) -> bool {
        self.memory.is_some()
    }

    /// Its end of the connection to another node.
    pub(crate) fn link(&self, to: usize) -> Option<&Link> {
        self.memory.as_ref()?.links.get(to)?.as_ref()
    }

    /// Whether its log enables failover for any master, even in an uncommitted entry.
    pub(crate) fn has_enabled(&self) -> bool {
        self.storage.disk.log.iter().any(|entry| match &entry.payload {
            Payload::Command(Command::EnableFailover { .. }) => true,
            Payload::Base(state) => !state.membership.enabled.is_empty(),
            _ => false,
        })
    }

    /// The node's own clock.
    pub(crate) fn mono(&self, now: u64) -> MonoTime {
        MonoTime(self.offset + now * self.rate / 1_000)
    }

    pub(crate) fn monitors(&self, name: usize) -> bool {
        self.file.monitors & (1 << name) != 0
    }

    /// The roles of the servers that it reaches. Those that are not modelled confirm the master in `state`.
    pub(crate) fn roles(&self, state: &State, cx: &Context<'_>) -> BTreeMap<MasterName, Roles> {
        let confirmed = state
            .groups
            .values()
            .map(|group| (group.name.clone(), [(group.address.clone(), None)].into()));
        let modelled = cx
            .replication
            .map(|servers| (cx.directory.names[0].clone(), servers.roles(cx.net, self.slot)));
        confirmed.chain(modelled).collect()
    }

    /// What the node learns of its servers before a tick.
    pub(crate) fn observe(&mut self, cx: &Context<'_>) -> Vec<Input> {
        let Some(memory) = self.memory.as_ref().filter(|memory| memory.servers_at <= cx.now) else {
            return Vec::new();
        };
        let mut masters = cx.directory.masters(cx.rivals);
        if let Some(servers) = cx.replication {
            let roles = servers.roles(cx.net, self.slot).into_iter();
            let running = roles.filter_map(|(server, source)| source.is_none().then_some(server));
            masters.insert(cx.directory.names[0].clone(), running.collect());
        }
        let roles = memory.core.wants_roles().then(|| {
            let servers = cx
                .replication
                .filter(|_| cx.world_mutant() != Some(WorldMutant::RestartsUnseen));
            Input::Roles(
                self.roles(&memory.raft.state, cx),
                servers.map(Replication::processes).unwrap_or_default(),
            )
        });
        let mut inputs = Vec::from_iter(roles);
        if let Some(memory) = self.memory.as_mut().filter(|memory| memory.masters != masters) {
            memory.masters.clone_from(&masters);
            inputs.push(Input::Masters(masters));
        }
        inputs
    }

    /// Starts the process from its durable state.
    pub(crate) fn start(&mut self, servers_at: u64, nodes: usize, cx: &mut Context<'_>) {
        let now = self.mono(cx.now);
        let mut raft = Raft::start(&mut self.storage, now.0, self.rng.fork(), cx.world_mutant());
        cx.notes.extend(raft.newly_applied.drain(..).map(Note::Applied));
        let facts = raft.facts(&self.storage, now.0);
        let disk = &self.storage.disk;
        let address = cx.directory.slots[self.slot].clone();
        let own = Local {
            file_options: Arc::new(
                disk.settings
                    .groups
                    .values()
                    .map(|group| (group.name.clone(), group.options.clone()))
                    .collect(),
            ),
            key: disk.key,
            myid: disk.myid.clone(),
            monitors: Arc::new(names(&cx.directory.names, self.file.monitors)),
            with_password: Default::default(),
            // No file of a history changes its quorum at run time.
            quorum_one_masters: names(&cx.directory.names, self.file.monitors),
            peers: self
                .file
                .peers
                .iter()
                .map(|slot| cx.directory.slots[*slot].clone())
                .collect(),
            alone: self.file.alone,
            auto_recover: cx.auto_recover,
            has_sync: false,
            settings: Arc::clone(&disk.settings),
            imported_by: disk.imported_by,
        };
        let mut core = MembershipCore::new(own, facts, address, now);
        if let Some(mutant) = cx.mutant.and_then(AnyMutant::core) {
            core.mutate(mutant);
        }
        let statement = (0, Arc::new(core.statement(now)));
        self.memory = Some(Box::new(Memory {
            core,
            raft,
            links: vec![None; nodes],
            targets: Vec::new(),
            next_dial: [0; SLOTS],
            dial_results: [const { None }; SLOTS],
            statement,
            proposals: Vec::new(),
            change: None,
            exchange: None,
            servers_at,
            masters: BTreeMap::new(),
        }));
    }

    /// Feeds the inputs and any changes in Raft to the core, and runs the effects until no input is left.
    pub(crate) fn step(&mut self, inputs: impl IntoIterator<Item = Input>, cx: &mut Context<'_>) {
        let Some(mut memory) = self.memory.take() else {
            return;
        };
        let mut inputs: VecDeque<Input> = inputs.into_iter().collect();
        let mut effects = Vec::new();
        let mut rounds = 0;
        loop {
            self.after_raft(&mut memory, &mut inputs, cx);
            let Some(input) = inputs.pop_front() else { break };
            rounds += 1;
            if rounds > 500 {
                cx.notes
                    .push(Note::Broken("a step does not come to an end".to_owned()));
                break;
            }
            if cx.trace && !matches!(input, Input::Tick) {
                println!("{:8} n{} <- {}", cx.now, self.number, super::trace::input(&input));
            }
            memory.core.step(self.mono(cx.now), input, &mut effects);
            for effect in effects.drain(..) {
                cx.coverage.effect(&effect);
                cx.digest.mix(cx.now << 8 | self.number as u64);
                if cx.trace {
                    println!(
                        "{:8} n{} -> {}",
                        cx.now,
                        self.number,
                        super::trace::effect(&effect)
                    );
                }
                self.execute(effect, &mut memory, &mut inputs, cx);
            }
        }
        self.memory = Some(memory);
    }
}

pub(crate) fn names(all: &[MasterName], bits: u16) -> std::collections::BTreeSet<MasterName> {
    let named = all.iter().enumerate().filter(|(n, _)| bits & (1 << n) != 0);
    named.map(|(_, name)| name.clone()).collect()
}
