//! Test helpers that run several nodes in one process, on an in-memory network whose links can be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use raft_store::{
    Applied, DataDir, DirOptions, OpenError, Proposal, RaftHandle, RaftRole, RaftSettings, Transport,
    TransportError,
};
use sentinel_core::commit::{Command, GroupOptions, Member, State};
use sentinel_proto::types::{HostPort, MasterName, NodeId, SentinelId, WallTime};
use tempfile::TempDir;
use tokio::sync::{RwLock, mpsc};
use tokio::task::JoinHandle;

pub(crate) const CLUSTER: u64 = 0xc1;
pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// For anything that must happen. Speed is measured in `latency.rs`.
pub(crate) const DEADLINE: Duration = Duration::from_secs(15);

/// The links between all nodes.
#[derive(Default)]
pub(crate) struct Net {
    nodes: RwLock<BTreeMap<NodeId, RaftHandle>>,
    /// Requests on these links fail immediately, as with a closed port.
    cut: RwLock<BTreeSet<(NodeId, NodeId)>>,
    /// Requests on these links hang, as with a paused process.
    silent: RwLock<BTreeSet<(NodeId, NodeId)>>,
    /// The transport reports these links as disconnected.
    closed: RwLock<BTreeSet<(NodeId, NodeId)>>,
}

struct NodeTransport {
    net: Arc<Net>,
    me: RwLock<NodeId>,
}

impl Transport for NodeTransport {
    fn call(
        &self,
        target: NodeId,
        request: Vec<u8>,
        _deadline: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, TransportError>> {
        let net = Arc::clone(&self.net);
        let me = self.me.try_read().map(|me| *me).unwrap_or_default();
        async move {
            net.pass(me, target).await?;
            let Some(node) = net.nodes.read().await.get(&target).cloned() else {
                return Err(TransportError::Unreachable);
            };
            let answer = tokio::spawn(async move { node.serve(me, request).await });
            let answer = answer.await.map_err(|e| TransportError::Closed(e.to_string()))?;
            match net.pass(target, me).await {
                Ok(()) => Ok(answer),
                Err(_) => Err(TransportError::Closed("cut".to_owned())),
            }
        }
        .boxed()
    }

    fn is_connected(&self, target: NodeId) -> bool {
        let closed = self.net.closed.try_read();
        let me = self.me.try_read().map(|me| *me).unwrap_or_default();
        closed.is_ok_and(|closed| !closed.contains(&(me, target)))
    }
}

impl Net {
    async fn pass(&self, from: NodeId, to: NodeId) -> Result<(), TransportError> {
        if self.cut.read().await.contains(&(from, to)) {
            return Err(TransportError::Unreachable);
        }
        // As over TCP, what was sent arrives when the link works again.
        while self.silent.read().await.contains(&(from, to)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Cuts one direction.
    pub(crate) async fn cut(&self, from: NodeId, to: NodeId) {
        self.cut.write().await.insert((from, to));
    }

    /// Cuts both directions between `node` and all `others`.
    pub(crate) async fn isolate(&self, node: NodeId, others: &[NodeId]) {
        for other in others.iter().filter(|o| **o != node) {
            self.cut(node, *other).await;
            self.cut(*other, node).await;
        }
    }

    /// Makes requests between the two nodes hang, and reports their link as disconnected.
    pub(crate) async fn close(&self, a: NodeId, b: NodeId) {
        self.silence(a, b).await;
        self.closed.write().await.extend([(a, b), (b, a)]);
    }

    /// Requests between the two hang.
    pub(crate) async fn silence(&self, a: NodeId, b: NodeId) {
        self.silent.write().await.extend([(a, b), (b, a)]);
    }

    pub(crate) async fn heal(&self) {
        self.cut.write().await.clear();
        self.silent.write().await.clear();
        self.closed.write().await.clear();
    }
}

/// One node and what it published.
pub(crate) struct Node {
    /// The node's Raft ID when it was opened.
    pub(crate) id: NodeId,
    pub(crate) path: PathBuf,
    pub(crate) handle: RaftHandle,
    /// State returned by `open`.
    pub(crate) recovered: Arc<State>,
    /// Everything received over the applied channel.
    pub(crate) applied: Arc<RwLock<Vec<Applied>>>,
    collector: JoinHandle<()>,
}

pub(crate) async fn open(net: &Arc<Net>, path: PathBuf, settings: RaftSettings) -> Result<Node, OpenError> {
    open_with(net, path, settings, &DirOptions::default()).await
}

pub(crate) async fn open_with(
    net: &Arc<Net>,
    path: PathBuf,
    settings: RaftSettings,
    options: &DirOptions,
) -> Result<Node, OpenError> {
    let dir = DataDir::open(&path, options)?;
    let id = dir.raft_id();
    let (sender, mut receiver) = mpsc::channel(16);
    let port = Arc::new(NodeTransport {
        net: Arc::clone(net),
        me: RwLock::new(id),
    });
    let transport: Arc<dyn Transport> = Arc::<NodeTransport>::clone(&port);
    let (handle, recovered) = RaftHandle::open(dir, settings, transport, sender, State::default()).await?;
    let applied = Arc::new(RwLock::new(Vec::new()));
    let sink = Arc::clone(&applied);
    let collector = tokio::spawn(async move {
        while let Some(item) = receiver.recv().await {
            sink.write().await.push(item);
        }
    });
    net.nodes.write().await.insert(id, handle.clone());
    // Register the node again whenever its Raft ID changes.
    let (mut statuses, known) = (handle.watch(), Arc::clone(net));
    let registered = handle.clone();
    tokio::spawn(async move {
        while statuses.changed().await.is_ok() {
            let now = statuses.borrow_and_update().node;
            let before = std::mem::replace(&mut *port.me.write().await, now);
            if before != now {
                let mut nodes = known.nodes.write().await;
                nodes.remove(&before);
                nodes.insert(now, registered.clone());
            }
        }
    });
    Ok(Node {
        id,
        path,
        handle,
        recovered,
        applied,
        collector,
    })
}

/// A cluster's initial state: the given one, with `node` as the only member.
pub(crate) fn first_state(node: NodeId, state: State) -> State {
    let member = Member::without_key(
        SentinelId::from_bytes([1; 20]),
        HostPort::new("127.0.0.1", 26_379),
    );
    State {
        members: [(node, member)].into(),
        ..state
    }
}

pub(crate) async fn bootstrap(node: &Node) {
    node.handle
        .bootstrap(CLUSTER, CLUSTER, first_state)
        .await
        .unwrap();
}

/// Adds an unjoined node to the cluster of `leader`, as a voter.
pub(crate) async fn join(leader: &Node, node: &Node) {
    node.handle
        .join(leader.handle.cluster_id(), CLUSTER)
        .await
        .unwrap();
    let index = leader.handle.status().config.index;
    let config = leader.handle.add_learner(node.id, index, DEADLINE).await.unwrap();
    let index = config.index;
    let config = leader
        .handle
        .promote(node.id, BTreeSet::new(), index, DEADLINE)
        .await;
    assert!(config.unwrap().new.contains(&node.id));
}

impl Node {
    /// Stops the node and returns the path of its directory.
    pub(crate) async fn stop(self, net: &Net) -> PathBuf {
        net.nodes.write().await.remove(&self.handle.status().node);
        self.handle.shutdown().await;
        self.collector.abort();
        self.path
    }

    /// The directory of the active generation.
    pub(crate) fn generation_dir(&self) -> PathBuf {
        self.path.join(format!("gen-{}", self.handle.identity().number))
    }

    pub(crate) async fn propose_monitor(&self, name: &str) -> Proposal {
        self.handle.propose(monitor(name), DEADLINE).await
    }

    /// Adds a master, and panics unless the proposal is accepted.
    pub(crate) async fn must_monitor(&self, name: &str) {
        let answer = self.propose_monitor(name).await;
        let status = self.handle.status();
        assert!(
            matches!(answer, Proposal::Applied { .. }),
            "{name}: {answer:?} at {status:?}"
        );
    }

    pub(crate) fn monitors(&self, name: &str) -> bool {
        self.handle.state().groups.contains_key(&master(name))
    }
}

/// A cluster whose nodes share one temporary directory.
pub(crate) struct Cluster {
    pub(crate) net: Arc<Net>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) root: TempDir,
    pub(crate) settings: RaftSettings,
    /// The index of the last entry written while the cluster formed.
    pub(crate) formed_index: u64,
}

impl Cluster {
    pub(crate) async fn bootstrapped(size: usize, settings: RaftSettings) -> Self {
        let root = tempfile::tempdir().unwrap();
        let net = Arc::new(Net::default());
        let mut nodes = Vec::new();
        for n in 0..size {
            nodes.push(
                open(&net, root.path().join(format!("raft-{n}")), settings.clone())
                    .await
                    .unwrap(),
            );
        }
        bootstrap(&nodes[0]).await;
        for node in &nodes[1..] {
            join(&nodes[0], node).await;
        }
        let formed_index = nodes[0].handle.status().last_log;
        for node in &nodes {
            wait("all are members", || async {
                let status = node.handle.status();
                status.applied >= formed_index
                    && node
                        .applied
                        .read()
                        .await
                        .last()
                        .is_some_and(|a| a.index >= formed_index)
            })
            .await;
        }
        Self {
            net,
            nodes,
            root,
            settings,
            formed_index,
        }
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.nodes.iter().map(|n| n.id).collect()
    }

    pub(crate) fn get(&self, id: NodeId) -> &Node {
        self.nodes.iter().find(|n| n.id == id).unwrap()
    }

    /// The Raft leader that currently has a majority.
    pub(crate) fn leader_now(&self) -> Option<NodeId> {
        let statuses = self.nodes.iter().map(|n| n.handle.status());
        statuses
            .filter(|s| s.role == RaftRole::Leader && s.has_majority)
            .max_by_key(|s| s.raft_term)
            .map(|s| s.node)
    }

    pub(crate) async fn leader(&self) -> NodeId {
        self.wait("a raft_leader", || self.leader_now().is_some()).await;
        self.leader_now().unwrap()
    }

    pub(crate) fn followers(&self, leader: NodeId) -> Vec<&Node> {
        self.nodes.iter().filter(|n| n.id != leader).collect()
    }

    pub(crate) async fn wait(&self, what: &str, condition: impl Fn() -> bool) {
        let is_met = becomes_true(|| std::future::ready(condition())).await;
        let statuses: Vec<_> = self.nodes.iter().map(|node| node.handle.status()).collect();
        assert!(is_met, "not within {DEADLINE:?}: {what}: {statuses:?}");
    }

    /// Stops all nodes and opens them again.
    pub(crate) async fn restart(self) -> Self {
        let mut paths = Vec::new();
        for node in self.nodes {
            paths.push(node.stop(&self.net).await);
        }
        let mut nodes = Vec::new();
        for path in paths {
            nodes.push(open(&self.net, path, self.settings.clone()).await.unwrap());
        }
        Self {
            nodes,
            net: self.net,
            root: self.root,
            settings: self.settings,
            formed_index: self.formed_index,
        }
    }

    pub(crate) async fn stop(self) {
        for node in self.nodes {
            node.stop(&self.net).await;
        }
    }
}

/// Waits for a condition; panics with its name when the deadline passes.
pub(crate) async fn wait<F: Future<Output = bool>>(what: &str, condition: impl Fn() -> F) {
    assert!(becomes_true(condition).await, "not within {DEADLINE:?}: {what}");
}

async fn becomes_true<F: Future<Output = bool>>(condition: impl Fn() -> F) -> bool {
    let poll = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(DEADLINE, poll).await.is_ok()
}

pub(crate) fn master(name: &str) -> MasterName {
    MasterName::new(name).unwrap()
}

pub(crate) fn monitor(name: &str) -> Command {
    Command::Monitor {
        master: master(name),
        address: HostPort::new("127.0.0.1", 6379),
        options: GroupOptions::with_quorum(2),
        at: WallTime(1),
    }
}

/// A command that no state accepts.
pub(crate) fn rejected_command() -> Command {
    Command::Remove {
        master: master("nobody"),
    }
}
