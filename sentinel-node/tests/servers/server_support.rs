//! Provides a RESP server that serves fixed snapshots and records writes, and a minimal client for it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use sentinel_core::commit::{
    Attribution, Command, Group, GroupOptions, KnownReplica, Member, Membership, Rejection, State,
};
use sentinel_core::membership::{ClusterSnapshot, MasterSnapshot, MemberSnapshot, Role};
use sentinel_core::membership::{Vote, VoteRequest};
use sentinel_core::time::{MonoTime, WallTime};
use sentinel_node::changes::control::{Answer, Control, ControlError, MembersWrite, Write};
use sentinel_node::clients::{self, Context, Settings};
use sentinel_node::clock::{Clock as _, Moment, SystemClock};
use sentinel_node::config::{BindAddress, Config};
use sentinel_node::net::stream::Stream;
use sentinel_node::peers::PeerAcceptor;
use sentinel_node::pubsub::Hub;
use sentinel_node::redis::info_text::InfoText;
use sentinel_node::views::view::{InstanceView, NodeView, PeerView, ReportedRole};
use sentinel_proto::command::{FailoverKind, SimulatedFailure};
use sentinel_proto::resp::{Frame, FrameDecoder, Limits, Protocol};
use sentinel_proto::{EvidenceClass, HostPort, MasterName, NodeId, SentinelId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The timeout of every wait in these tests.
pub const DEADLINE: Duration = Duration::from_secs(20);

pub struct Server {
    pub context: Arc<Context>,
    pub view: Arc<NodeView>,
    pub hub: Hub,
    pub addr: SocketAddr,
    pub writes: mpsc::UnboundedReceiver<String>,
    /// Each accepted peer connection: its stream, unread bytes, protocol version, cluster ID and credentials.
    pub peers: mpsc::UnboundedReceiver<(Stream, BytesMut, u32, String, Vec<Bytes>)>,
}

pub fn name(text: &str) -> MasterName {
    MasterName::new(text).unwrap()
}

pub fn at(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

fn group(master: u16) -> Group {
    let replicas = [6380, 6381].map(|port| (at(port), KnownReplica { since: WallTime(1) }));
    Group {
        name: name("m"),
        incarnation: 1,
        options: GroupOptions::with_quorum(2),
        address: at(master),
        config_epoch: 0,
        replicas: replicas.into_iter().collect(),
        plan: None,
        lineage: Default::default(),
        downtimes: Default::default(),
        ledger: None,
        draining: None,
        left_fenced: Default::default(),
        set_aside: Default::default(),
        stamps: Default::default(),
        history: Vec::new(),
    }
}

/// The replicated state at log index `index`, with three sentinels and the master `m` on port `master`.
pub fn state(index: u64, master: u16) -> Arc<State> {
    let member = |number: u8| {
        let myid = SentinelId::from_bytes([number; 20]);
        Member::without_key(myid, at(26_378 + u16::from(number)))
    };
    let membership = Membership {
        cluster_id: 1,
        enabled: std::iter::once(name("m")).collect(),
        ..Membership::default()
    };
    Arc::new(State {
        last_applied: index,
        current_epoch: 0,
        members: (1..=3).map(|n| (NodeId(u64::from(n)), member(n))).collect(),
        groups: std::iter::once((name("m"), Arc::new(group(master)))).collect(),
        membership: Arc::new(membership),
        ..State::default()
    })
}

/// The cluster of [`state`] as seen by sentinel 1, the Raft leader. All members are healthy, and failover is enabled for `m`.
pub fn members() -> ClusterSnapshot {
    let member = |number: u8| MemberSnapshot {
        measured: Default::default(),
        node: Some(NodeId(u64::from(number))),
        myid: Some(SentinelId::from_bytes([number; 20])),
        address: at(26_378 + u16::from(number)),
        role: Role::Voter,
        is_self: number == 1,
        leads: number == 1,
        monitors: Arc::new([name("m")].into()),
        shared_masters: 1,
        healthy: true,
        last_contact_ms: Some(0),
        last_index: Some(1),
        stable_ms: (number != 1).then_some(5_000),
        version: Some(2),
    };
    ClusterSnapshot {
        is_forming: false,
        is_needed_for_change: false,
        warnings: Vec::new(),
        cluster_id: 255,
        members: (1..=3).map(member).collect(),
        masters: vec![MasterSnapshot {
            name: name("m"),
            enabled: true,
            suspended_for: None,
            redis_sentinels: 0,
            reason: None,
        }],
        failures_tolerated: 1,
        membership: Default::default(),
        has_lost_majority: false,
        reason: None,
    }
}

pub fn healthy(role: ReportedRole, now: MonoTime) -> InstanceView {
    InstanceView {
        counts_updates: false,
        last_answer: Arc::default(),
        connected: true,
        pending: 0,
        ping_pending_since: None,
        last_ok: now,
        // In the future, so that it stays fresh throughout the test.
        answered_probe: Some(now.plus(3_600_000)),
        last_reply: now,
        sdown_since: None,
        class: EvidenceClass::Alive,
        class_since: now,
        role,
        role_since: now,
        has_current_snapshot: true,
        info_at: Some(now),
        info_text: Some(InfoText::new(b"role:master\r\n")),
        run_id: "r".repeat(40).into(),
        master_link_up: role == ReportedRole::Replica,
        is_syncing: false,
        master_link_down_ms: 0,
        follows: (role == ReportedRole::Replica).then(|| at(6379)),
        priority: 100,
        offset: 7,
        rate: 0,
        announced: true,
        rebooting: false,
        script_kill_sent: false,
        reconf_flag: None,
    }
}

/// Applies `change` to the configuration, and starts a server on a free port of 127.0.0.1.
pub fn start(change: impl FnOnce(&mut Config)) -> Server {
    let mut config = Config::new();
    config.port = 0;
    config.bind = vec![BindAddress {
        host: "127.0.0.1".to_owned(),
        optional: false,
    }];
    change(&mut config);
    let clock = SystemClock::start();
    let now = clock.mono();
    let myid = SentinelId::from_bytes([1; 20]);
    let view = Arc::new(NodeView::new(NodeId(1), myid, state(1, 6379)));
    let instances = [
        (6379, ReportedRole::Master),
        (6380, ReportedRole::Replica),
        (6381, ReportedRole::Replica),
    ];
    let instances = instances.map(|(port, role)| {
        let cell = ArcSwap::from_pointee(healthy(role, now));
        ((name("m"), at(port)), Arc::new(cell))
    });
    view.instances.store(Arc::new(BTreeMap::from(instances)));
    let peer = |number: u8| PeerView {
        has_fallen_silent: false,
        node: NodeId(u64::from(number)),
        myid: SentinelId::from_bytes([number; 20]),
        address: at(26_378 + u16::from(number)),
        connected: true,
        ping_pending_since: None,
        last_ok: now,
        last_opinions: now,
        sdown_since: None,
    };
    let peers = [2, 3].map(|n| (NodeId(u64::from(n)), Arc::new(peer(n))));
    view.peers.store(Arc::new(BTreeMap::from(peers)));
    view.members.store(Arc::new(members()));
    view.freshness.extend(Moment::now(), Duration::from_secs(3_600));
    let hub = Hub::start(Arc::new(clock));
    let (sender, writes) = mpsc::unbounded_channel();
    let (peer_sender, peers) = mpsc::unbounded_channel();
    let context = Arc::new(Context::new(
        Arc::clone(&view),
        Arc::new(Recorder(sender)),
        hub.clone(),
        Arc::new(Acceptor(peer_sender)),
        Arc::new(clock),
        Settings::from_config(&config),
        CancellationToken::new(),
    ));
    let mut bound = clients::ClientListeners::on(&tokio::runtime::Handle::current());
    bound.tcp(&config.bind, 0, 511, None).unwrap();
    let addr = bound.addresses[0];
    clients::serve(&context, bound);
    Server {
        context,
        view,
        hub,
        addr,
        writes,
        peers,
    }
}

/// Records what peers send.
struct Acceptor(mpsc::UnboundedSender<(Stream, BytesMut, u32, String, Vec<Bytes>)>);

impl PeerAcceptor for Acceptor {
    fn accept(&self, stream: Stream, unread: BytesMut, version: u32, cluster_id: String, auth: Vec<Bytes>) {
        let _ = self.0.send((stream, unread, version, cluster_id, auth));
    }
}

/// Records writes as text. Fails those that contain 77 (no majority) or 78 (rejected), and the removal of sentinel 1.
struct Recorder(mpsc::UnboundedSender<String>);

impl Recorder {
    fn record(&self, text: String) -> Answer<String> {
        // Ignore timestamps, which can contain any digits.
        let answer = match text.split("WallTime(").next().unwrap_or_default() {
            text if text.contains("77") => Err(ControlError::NoMajority("1 of 3 sentinels".to_owned())),
            text if text.contains("78") => Err(ControlError::Rejected(Rejection::DuplicateMaster)),
            _ => Ok(String::new()),
        };
        let _ = self.0.send(text);
        std::future::ready(answer).boxed()
    }

    fn remove_sentinel(&self, myid: SentinelId, dry_run: bool) -> Answer<String> {
        let dry = if dry_run { " dry" } else { "" };
        drop(self.record(format!("remove sentinel {myid}{dry}")));
        let answer = match myid == SentinelId::from_bytes([1; 20]) {
            true => Err(ControlError::Refused(
                "a sentinel does not remove itself".to_owned(),
            )),
            false => Ok("after this, 1 failure is tolerated".to_owned()),
        };
        std::future::ready(answer).boxed()
    }
}

impl Control for Recorder {
    fn write(&self, _: Attribution, write: Write) -> Answer<String> {
        self.record(match write {
            Write::Commit(command) => match *command {
                Command::Remove { master } => format!("remove {master}"),
                Command::SetOptions { master, changes } => format!("set {master} {changes:?}"),
                Command::Reset { masters } => format!("reset {masters:?}"),
                Command::Resume { master } => format!("resume {master}"),
                other => format!("{other:?}"),
            },
            Write::Monitor(master, address, options) => {
                format!("monitor {master} {address} {}", options.odown_quorum)
            }
            Write::Failover(master, FailoverKind::Plain, _) => format!("failover {master}"),
            Write::Failover(master, FailoverKind::To { target, accept_loss }, _) => {
                format!("failover {master} to {target} {accept_loss}")
            }
            Write::Members(other @ (MembersWrite::ForgetAbsent | MembersWrite::Recover { .. })) => {
                format!("{other:?}")
            }
            Write::Override(master, server) => format!("override {master} {server:?}"),
            Write::Members(MembersWrite::Bootstrap) => "found".to_owned(),
            Write::Members(MembersWrite::Remove { myid, dry_run }) => {
                return self.remove_sentinel(myid, dry_run);
            }
        })
    }

    fn catch_up(&self) -> Answer<()> {
        Box::pin(async { Ok(()) })
    }

    fn would_keep(&self, master: MasterName) -> Answer<Option<HostPort>> {
        self.would_promote(master, FailoverKind::Plain)
    }

    fn would_promote(&self, master: MasterName, kind: FailoverKind) -> Answer<Option<HostPort>> {
        let target = match &kind {
            FailoverKind::To { target, .. } => target.clone(),
            FailoverKind::Plain => at(6380),
        };
        drop(self.record(format!("would fail over {master} to {target}")));
        let answer = match target == at(6379) {
            true => Err(ControlError::NoGoodReplica),
            false => Ok(Some(target)),
        };
        std::future::ready(answer).boxed()
    }

    fn simulate(&self, crashes: Vec<SimulatedFailure>) {
        drop(self.record(format!("simulate {crashes:?}")));
    }

    fn heard(&self, _: sentinel_proto::hello::Hello) {}

    fn vote(&self, _: VoteRequest) -> futures::future::BoxFuture<'static, Option<Vote>> {
        std::future::ready(None).boxed()
    }

    fn raft_status(&self) -> Vec<(&'static str, String)> {
        vec![("role", "leader".to_owned()), ("term", "7".to_owned())]
    }
}

pub struct Client {
    pub stream: TcpStream,
    decoder: FrameDecoder,
    input: BytesMut,
}

impl Client {
    pub async fn connect(server: &Server) -> Self {
        Self {
            stream: TcpStream::connect(server.addr).await.unwrap(),
            decoder: FrameDecoder::new(Limits::REPLY),
            input: BytesMut::new(),
        }
    }

    pub async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    /// Returns the next reply, or `None` if the server closed the connection.
    pub async fn read(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.input).unwrap() {
                return Some(frame);
            }
            let read = self.stream.read_buf(&mut self.input);
            let count = tokio::time::timeout(DEADLINE, read)
                .await
                .expect("a reply in time");
            if !matches!(count, Ok(1..)) {
                return None;
            }
        }
    }

    /// Sends a space-separated command and reads one reply.
    pub async fn ask(&mut self, words: &str) -> Frame {
        let frame = Frame::command(words.split(' '));
        self.send(&frame.to_bytes(Protocol::Resp2)).await;
        self.read().await.expect("a reply")
    }

    /// Like `ask`, but converts the reply to text.
    pub async fn text(&mut self, words: &str) -> String {
        let frame = self.ask(words).await;
        frame
            .as_str()
            .or(frame.as_error())
            .map(str::to_owned)
            .or(frame.as_i64().map(|number| number.to_string()))
            .unwrap_or_else(|| format!("{frame:?}"))
    }

    /// Reads until the server closes.
    pub async fn closed(&mut self) {
        while self.read().await.is_some() {}
    }
}

/// Waits until `condition` holds.
pub async fn eventually(what: &str, condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, wait)
        .await
        .unwrap_or_else(|_| panic!("in time: {what}"));
}
