//! Helpers for tests that run several peer layers in one process, over loopback sockets.

mod address;
mod group;
mod handshake;
mod links;
mod secrets;
mod tls;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use raft_store::transport::{Transport as _, TransportError};
use sentinel_proto::peer::{Digest, JoinAnswer, Opinion, Statement};
use sentinel_proto::{EvidenceClass, HostPort, MasterName, NodeId, PublicKey, SentinelId};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::*;
use crate::clock::SystemClock;
use crate::views::view::NodeView;

/// Longest wait for anything in these tests.
const DEADLINE: Duration = Duration::from_secs(10);

async fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    let waited = tokio::time::timeout(DEADLINE, async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    assert!(waited.await.is_ok(), "not within {DEADLINE:?}: {what}");
}

/// Parses one RESP array from the client port and hands the connection over, as the RESP server does.
async fn serve_client_port(listener: TcpListener, acceptor: Peers) {
    while let Ok((stream, _)) = listener.accept().await {
        tokio::spawn(upgrade(stream.into(), acceptor.clone()));
    }
}

async fn upgrade(mut stream: crate::net::stream::Stream, acceptor: Peers) {
    let mut buf = BytesMut::new();
    let words = loop {
        if let Some(words) = parse(&mut buf) {
            break words;
        }
        if stream.read_buf(&mut buf).await.unwrap_or(0) == 0 {
            return;
        }
    };
    let text = |i: usize| String::from_utf8_lossy(&words[i]).into_owned();
    let version = text(2).parse().unwrap_or(0);
    acceptor.accept(stream, buf, version, text(3), words[4..].to_vec());
}

fn parse(buf: &mut BytesMut) -> Option<Vec<Bytes>> {
    let line = |at: usize| {
        let end = buf.get(at..)?.windows(2).position(|w| w == b"\r\n")?;
        let number = std::str::from_utf8(&buf[at + 1..at + end])
            .ok()?
            .parse::<usize>()
            .ok()?;
        Some((number, at + end + 2))
    };
    let (count, mut at) = line(0)?;
    let mut words = Vec::new();
    for _ in 0..count {
        let (length, start) = line(at)?;
        words.push(Bytes::copy_from_slice(buf.get(start..start + length)?));
        at = start + length + 2;
    }
    if buf.len() < at {
        return None;
    }
    let _ = buf.split_to(at);
    Some(words)
}

/// The events reported through `PeerPorts`.
#[derive(Debug, Default)]
struct Events {
    connected: Vec<PeerConnected>,
    statements: Vec<(PublicKey, Arc<Statement>)>,
    lost: Vec<(PublicKey, String)>,
    dial_results: BTreeMap<HostPort, DialResult>,
    dial_result_count: usize,
    join_requests: Vec<(PublicKey, u64)>,
    join_answers: Vec<(PublicKey, u64, JoinAnswer)>,
    copied: Vec<HostPort>,
    opinions: Vec<(NodeId, Vec<Opinion>)>,
    sdown: Vec<(SentinelId, bool)>,
}

#[derive(Debug)]
struct Recorder(Arc<watch::Sender<Events>>);

impl PeerPorts for Recorder {
    fn peer_connected(&self, peer: PeerConnected) {
        self.0.send_modify(|events| events.connected.push(peer));
    }
    fn statement_changed(&self, key: PublicKey, statement: Arc<Statement>) {
        self.0
            .send_modify(|events| events.statements.push((key, statement)));
    }
    fn peer_lost(&self, key: PublicKey, reason: &str) {
        self.0
            .send_modify(|events| events.lost.push((key, reason.to_owned())));
    }
    fn dialed(&self, address: HostPort, result: DialResult) {
        self.0.send_modify(|events| {
            events.dial_result_count += 1;
            events.dial_results.insert(address, result);
        });
    }
    fn asked_join(&self, key: PublicKey, cluster_id: u64) {
        self.0
            .send_modify(|events| events.join_requests.push((key, cluster_id)));
    }
    fn join_answer(&self, key: PublicKey, cluster_id: u64, answer: JoinAnswer) {
        self.0
            .send_modify(|events| events.join_answers.push((key, cluster_id, answer)));
    }
    fn own_key_found(&self, address: HostPort) {
        self.0.send_modify(|events| events.copied.push(address));
    }
    fn digest(&self, _: NodeId, _: Digest) {}

    fn opinions(&self, from: NodeId, opinions: Vec<Opinion>) {
        self.0
            .send_modify(|events| events.opinions.push((from, opinions)));
    }
    fn changed(&self) {}
    fn sdown(&self, myid: &SentinelId, _: &HostPort, down: bool) {
        self.0
            .send_modify(|events| events.sdown.push((myid.clone(), down)));
    }
}

/// Answers with the asker's id and the request reversed, after a wait when it starts with `w`.
struct Echo;

impl RaftService for Echo {
    fn disk(&self) -> sentinel_proto::peer::DiskReport {
        sentinel_proto::peer::DiskReport::default()
    }
    fn serve(&self, from: NodeId, mut request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(async move {
            if request.first() == Some(&b'w') {
                tokio::time::sleep(Duration::from_secs(5)).await;
            }
            request.reverse();
            request.insert(0, b'0' + u8::try_from(from.0).unwrap_or(0));
            request
        })
    }
}

/// One node's peer layer and its recorded events. `n` determines its key, `myid` and Raft ID.
struct Stack {
    n: u8,
    peers: Peers,
    view: Arc<NodeView>,
    events: Arc<watch::Sender<Events>>,
    accept_task: JoinHandle<()>,
}

impl Drop for Stack {
    fn drop(&mut self) {
        self.peers.stop();
        self.accept_task.abort();
    }
}

static BOOT: AtomicU64 = AtomicU64::new(1);

fn id(n: u8) -> SentinelId {
    SentinelId::from_bytes([n; 20])
}

fn key_pair(n: u8) -> KeyPair {
    KeyPair::from_seed(&[n; 32]).unwrap()
}

fn key(n: u8) -> PublicKey {
    key_pair(n).public()
}

async fn listeners(count: usize) -> (Vec<TcpListener>, Vec<HostPort>) {
    let mut all = Vec::new();
    for _ in 0..count {
        all.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
    }
    let addresses = all.iter().map(|l| l.local_addr().unwrap().into()).collect();
    (all, addresses)
}

/// Binds an address again whose last listener is about to be dropped.
async fn rebind(address: &HostPort) -> TcpListener {
    let bind = async {
        loop {
            match TcpListener::bind(address.socket_addr().unwrap()).await {
                Ok(listener) => return listener,
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    };
    tokio::time::timeout(DEADLINE, bind)
        .await
        .expect("the port is free again")
}

fn settings(n: u8, port: u16) -> PeerSettings {
    PeerSettings {
        file_masters: Default::default(),
        key: key_pair(n),
        boot: BOOT.fetch_add(1, Ordering::Relaxed),
        announce_host: None,
        announce_port: port,
        port,
        secret: PeerSecret::default(),
        outgoing: Default::default(),
        tls_authenticates: false,
        timing: PeerTiming {
            ping_every: Duration::from_millis(50),
            lost_after: Duration::from_millis(600),
            sdown_after: Duration::from_millis(600),
            ..PeerTiming::default()
        },
    }
}

fn statement(n: u8, cluster_id: u64) -> Statement {
    Statement {
        version: sentinel_proto::peer::LOG_VERSION,
        myid: id(n),
        raft_id: NodeId(n.into()),
        cluster_id,
        rank: cluster_id,
        former_memberships: Vec::new(),
        monitors_all: false,
        masters: BTreeMap::new(),
        cluster: None,
        config_applied: true,
        expected_keys: None,
        vouched_keys: BTreeMap::new(),
    }
}

/// The allowlist of node `me` in cluster 7.
fn allowlist(me: u8, members: &[(u8, &HostPort)]) -> Arc<Allowlist> {
    let entry = |(n, address): &(u8, &HostPort)| {
        let entry = AllowlistEntry {
            key: key(*n),
            myid: id(*n),
            address: (*address).clone(),
        };
        (NodeId((*n).into()), entry)
    };
    Arc::new(Allowlist {
        cluster_id: 7,
        me: NodeId(me.into()),
        members: members.iter().map(entry).collect(),
        extra: BTreeMap::new(),
    })
}

/// Starts node `n` in `cluster_id`, with [`serve_client_port`] as its client port.
fn start(n: u8, settings: PeerSettings, cluster_id: u64, listener: TcpListener) -> Stack {
    let stack = start_without_listener(n, settings);
    stack.peers.set_statement(Arc::new(statement(n, cluster_id)));
    let accept_task = tokio::spawn(serve_client_port(listener, stack.peers.clone()));
    stack.accept_task.abort();
    replace_accept_task(stack, accept_task)
}

fn replace_accept_task(mut stack: Stack, accept_task: JoinHandle<()>) -> Stack {
    stack.accept_task = accept_task;
    stack
}

fn start_without_listener(n: u8, settings: PeerSettings) -> Stack {
    let events = Arc::new(watch::Sender::new(Events::default()));
    let view = Arc::new(NodeView::new(NodeId(n.into()), id(n), Arc::default()));
    let clock = Arc::new(SystemClock::start());
    let ports = Arc::new(Recorder(Arc::clone(&events)));
    let peers = Peers::start(settings, Arc::clone(&view), clock, ports);
    peers.serve_raft(Arc::new(Echo));
    Stack {
        n,
        peers,
        view,
        events,
        accept_task: tokio::spawn(async {}),
    }
}

impl Stack {
    fn dial(&self, addresses: &[HostPort]) {
        self.peers.dial(addresses.iter().cloned().collect());
    }

    /// Whether the view shows member `n` as connected.
    fn connected_to(&self, n: u8) -> bool {
        let peers = self.view.peers.load();
        peers.get(&NodeId(n.into())).is_some_and(|p| p.connected)
    }

    /// Whether node `n` is connected, even if it is not on the allowlist.
    fn is_connected(&self, n: u8) -> bool {
        self.peers
            .shared
            .route(&key(n))
            .is_some_and(|link| link.is_responsive())
    }

    fn last_connected(&self, n: u8) -> Option<PeerConnected> {
        let events = self.events.borrow();
        events
            .connected
            .iter()
            .rev()
            .find(|peer| peer.key == key(n))
            .cloned()
    }

    fn dial_result(&self, address: &HostPort) -> Option<DialResult> {
        self.events.borrow().dial_results.get(address).cloned()
    }

    /// What went wrong at a dialed address.
    fn dial_error(&self, address: &HostPort) -> String {
        match self.dial_result(address) {
            Some(DialResult::Failed(text) | DialResult::Refused(text)) => text,
            other => format!("{other:?}"),
        }
    }

    async fn call(&self, n: u8, request: &[u8]) -> Result<Vec<u8>, TransportError> {
        self.peers
            .transport()
            .call(NodeId(n.into()), request.to_vec(), Duration::from_millis(500))
            .await
    }

    /// Asserts that node `n` serves a request under this node's Raft ID.
    async fn assert_served_by(&self, n: u8) {
        let expected = format!("{}ba", self.n);
        let reply = self.call(n, b"ab").await;
        assert_eq!(reply.as_deref(), Ok(expected.as_bytes()), "{} to {n}", self.n);
    }
}

fn opinion(master: &str, down: bool) -> Opinion {
    Opinion {
        master: MasterName::new(master).unwrap(),
        address: HostPort::new("127.0.0.1", 6379),
        config_epoch: 0,
        down,
        class: EvidenceClass::Alive,
        class_age_ms: 0,
        refused_count: 0,
        silent_ms: None,
        promotable_replicas: 2,
        flags: Default::default(),
    }
}

/// Three members of one cluster, each of which dials all three addresses.
async fn start_cluster() -> (Vec<Stack>, Vec<HostPort>) {
    let (sockets, addresses) = listeners(3).await;
    let members = [(1, &addresses[0]), (2, &addresses[1]), (3, &addresses[2])];
    let start = |(n, listener): (u8, TcpListener)| {
        let port = listener.local_addr().unwrap().port();
        let stack = start(n, settings(n, port), 7, listener);
        stack.peers.set_allowlist(allowlist(n, &members));
        stack.dial(&addresses);
        stack
    };
    let stacks: Vec<Stack> = (1..).zip(sockets).map(start).collect();
    for stack in &stacks {
        for n in (1..=3).filter(|n| *n != stack.n) {
            wait_for("everybody is connected", || stack.connected_to(n)).await;
        }
    }
    (stacks, addresses)
}

/// Two stacks that need not know each other: the second one dials the first.
async fn start_two(first_cluster_id: u64, second_cluster_id: u64) -> (Stack, Stack, Vec<HostPort>) {
    let (mut sockets, addresses) = listeners(2).await;
    let one = start(
        1,
        settings(1, addresses[0].port),
        first_cluster_id,
        sockets.remove(0),
    );
    let two = start(
        2,
        settings(2, addresses[1].port),
        second_cluster_id,
        sockets.remove(0),
    );
    two.dial(&addresses[..1]);
    wait_for("both met", || one.is_connected(2) && two.is_connected(1)).await;
    (one, two, addresses)
}
