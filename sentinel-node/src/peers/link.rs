//! Runs one peer connection, which carries requests and replies in both directions after the handshake.
//!
//! ```text
//!   requests --commands--> core task --lanes--> writer task --> socket
//!                            ^   \--spawn--> serve (one task per request, bounded)
//!                          reader
//! ```
//!
//! * The core task owns the table of unanswered requests; it never waits for the socket to take bytes.
//! * The writer sends small frames first, then opinions (the latest per master), and then large frames one piece at a time.
//!   This node's latest statement, which describes its identity, cluster and masters, goes before the next large frame.
//! * Raft requests and opinions are accepted only from keys on the allowlist, under the Raft ID listed there.
//! * Silence of `lost_after` closes the connection, unless this process itself was stalled.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use raft_store::transport::TransportError;
use sentinel_core::observe::infrastructure::{Measured, RoundTrip};
use sentinel_core::time::MonoTime;
use sentinel_proto::peer::DiskReport;
use sentinel_proto::peer::{MAX_FRAME_BYTES, Opinion, PeerBody, PeerFrame, PeerHello, Statement};
use sentinel_proto::{HostPort, MasterName, NodeId, PublicKey};
use tokio::io::{AsyncWrite, AsyncWriteExt as _, ReadHalf, split};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::{MissedTickBehavior, timeout};

use super::frame::{Encoded, FrameError, FrameReader, MAX_STATEMENT_BYTES, PIECE_BYTES, encode, next_piece};
use super::handshake::{Credentials, Ended, Handshake, id_conflict, send, shake_hands};
use super::handshake_limit::Slot;
use super::keys::Role;
use super::rate_limit::RateLimit;
use super::reachability::check_reachability;
use super::registry::{Note, Verdict};
use super::service::{OwnStatement, Shared};
use crate::clock::Moment;
use crate::deadlines::PEER_CLOSE;
use crate::net::stream::Stream;

/// Requests handed to a connection and not yet written.
const COMMANDS: usize = 256;
/// Small frames waiting for the socket.
const FAST_LANE: usize = 512;
/// Large frames waiting for the socket.
const BULK_LANE: usize = 4;
/// Requests without a reply on one connection.
const MAX_PENDING: usize = 1024;
/// Requests of one peer that are served at the same time.
const MAX_SERVING: usize = 128;
/// The minimum interval between statements. Changes in between are coalesced.
const STATEMENT_EVERY: Duration = Duration::from_millis(50);
/// The burst size for a peer's updates and membership messages. A well-behaved sender stays below it.
const UPDATE_BURST: u64 = 20;
/// The refill interval. Over the limit, the latest update is delayed, and requests are dropped because peers repeat them.
const UPDATES_EVERY_MS: u64 = 100;
/// A connection may be silent for this many round trips more: TCP needs seven to repair a packet that was lost twice.
const ROUND_TRIPS_TO_REPAIR: u64 = 8;
/// The refusal sent to peers that are not on the allowlist.
const NOT_IN_CLUSTER: &str = "not in the same cluster";
/// Id of messages that expect no reply.
pub(super) const ONE_WAY: u64 = 0;

/// Which side opened a connection.
#[derive(Debug, Clone)]
pub(super) enum Via {
    /// We dialed this address.
    Dialed(HostPort),
    /// The peer dialed us from there.
    Accepted(SocketAddr),
}

impl Via {
    /// The address we dialed, `None` when accepted.
    pub(super) fn dialed(&self) -> Option<&HostPort> {
        match self {
            Self::Dialed(address) => Some(address),
            Self::Accepted(_) => None,
        }
    }

    /// This node's role in the handshake.
    pub(super) fn role(&self) -> Role {
        match self {
            Self::Dialed(_) => Role::Dialer,
            Self::Accepted(_) => Role::Acceptor,
        }
    }

    /// The peer's address. Prefers the announced host, then the dialed one, then the source IP.
    pub(super) fn address(&self, hello: &PeerHello) -> HostPort {
        let host = match (&hello.announce_host, self) {
            (Some(host), _) => host.clone(),
            (None, Self::Dialed(dialed)) => dialed.host.to_string(),
            (None, Self::Accepted(remote)) => remote.ip().to_canonical().to_string(),
        };
        HostPort::new(host, hello.announce_port)
    }
}

/// What a connection is asked to do.
#[derive(Debug)]
enum Command {
    Request(PeerBody, oneshot::Sender<PeerBody>),
    Send(PeerBody),
    Close(String),
}

/// The handle of a connection whose peer has proved its key.
#[derive(Debug)]
pub(super) struct Link {
    /// Number of the connection in this process.
    pub(super) id: u64,
    pub(super) key: PublicKey,
    /// Identifies this run of the peer's process.
    pub(super) boot: u64,
    pub(super) via: Via,
    /// The peer has proved this node's secret.
    pub(super) has_secret: bool,
    pub(super) local: Option<SocketAddr>,
    commands: mpsc::Sender<Command>,
    opinions: watch::Sender<BTreeMap<MasterName, Opinion>>,
    last_heard: AtomicU64,
    last_opinions: AtomicU64,
    ping_pending: AtomicU64,
    answered: AtomicBool,
    has_timed_out: AtomicBool,
    /// In microseconds.
    round_trip: AtomicU64,
    /// The peer's latest disk report.
    disk: ArcSwapOption<DiskReport>,
}

impl Link {
    /// Whether it still takes requests.
    pub(super) fn is_open(&self) -> bool {
        !self.commands.is_closed()
    }

    /// Whether it is open and answers pings: the other side took our statement and serves the connection.
    pub(super) fn is_responsive(&self) -> bool {
        self.is_open() && self.answered.load(Ordering::Relaxed)
    }

    pub(super) fn measured(&self) -> Measured {
        Measured {
            round_trip_us: Some(self.round_trip.load(Ordering::Relaxed)),
            disk: self.disk.load().as_deref().copied(),
        }
    }

    /// Whether this node has given it up, because the peer fell silent.
    pub(super) fn has_timed_out(&self) -> bool {
        self.has_timed_out.load(Ordering::Relaxed)
    }

    /// When a frame last came in.
    pub(super) fn last_heard(&self) -> MonoTime {
        MonoTime(self.last_heard.load(Ordering::Relaxed))
    }

    /// When opinions last came in; 0 = never.
    pub(super) fn last_opinions(&self) -> MonoTime {
        MonoTime(self.last_opinions.load(Ordering::Relaxed))
    }

    /// When the oldest unanswered ping was sent.
    pub(super) fn ping_pending_since(&self) -> Option<MonoTime> {
        match self.ping_pending.load(Ordering::Relaxed) {
            0 => None,
            at => Some(MonoTime(at)),
        }
    }

    /// Queues opinions, replacing unsent ones about the same masters.
    pub(super) fn push_opinions(&self, opinions: &[Opinion]) {
        self.opinions.send_modify(|waiting| {
            for opinion in opinions {
                waiting.insert(opinion.master.clone(), opinion.clone());
            }
        });
    }

    /// Sends without expecting a reply; dropped when the queue is full.
    pub(super) fn send(&self, body: PeerBody) {
        let _ = self.commands.try_send(Command::Send(body));
    }

    /// Closes it with a reason that the other side logs.
    pub(super) fn close(&self, reason: &str) {
        let _ = self.commands.try_send(Command::Close(reason.to_owned()));
    }

    /// Sends a request and waits for the reply.
    pub(super) async fn request(
        &self,
        body: PeerBody,
        deadline: Duration,
    ) -> Result<PeerBody, TransportError> {
        let (tx, rx) = oneshot::channel();
        if self.commands.try_send(Command::Request(body, tx)).is_err() {
            return Err(TransportError::Unreachable);
        }
        match timeout(deadline, rx).await {
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(_)) => Err(TransportError::Closed("connection lost".to_owned())),
            Err(_) => Err(TransportError::Timeout),
        }
    }
}

/// Runs a connection from its first frame to its end. `slot` counts it among the incoming handshakes until that ends.
pub(super) async fn run(
    shared: Arc<Shared>,
    stream: Stream,
    unread: BytesMut,
    via: Via,
    mut credentials: Credentials,
    slot: Option<Slot>,
) -> Ended {
    // Without `TCP_NODELAY`, heartbeats would wait for acknowledgements of earlier ones.
    stream.set_nodelay();
    let local = stream.local_addr();
    let (read, mut write) = split(stream);
    let mut reader = FrameReader::new(read, unread);
    let handshake = {
        let revoked = async {
            match &slot {
                Some(slot) => slot.revoked().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            handshake = shake_hands(&shared, &via, &mut credentials, &mut reader, &mut write) => handshake,
            () = revoked => Err(Ended::Failed("too many handshakes at once".to_owned())),
        }
    };
    let handshake = match handshake {
        Ok(handshake) => handshake,
        Err(ended) => return ended,
    };
    drop(slot);
    let (link, inbox) = Link::new(&shared, &handshake, via, credentials.has_secret, local);
    match register(&shared, &link, &handshake).await {
        Verdict::Admit => {}
        Verdict::Duplicate => return Ended::Duplicate(link.key),
        Verdict::Refuse(reason) => {
            let goodbye = PeerFrame {
                id: ONE_WAY,
                body: PeerBody::Goodbye(reason.clone()),
            };
            if let Ok(Encoded::Whole(bytes)) = encode(&goodbye) {
                let _ = timeout(PEER_CLOSE, send(&mut write, &bytes)).await;
            }
            return Ended::Refused(reason);
        }
    }
    let connection = link.id;
    let reason = Core::serve(
        Arc::clone(&shared),
        link,
        handshake,
        reader,
        write,
        inbox,
        credentials.revoked,
    )
    .await;
    let note = Note::Gone {
        connection,
        reason: reason.clone(),
    };
    let _ = shared.notes.send(note).await;
    Ended::Lost(reason)
}

async fn register(shared: &Shared, link: &Arc<Link>, handshake: &Handshake) -> Verdict {
    let (verdict, answer) = oneshot::channel();
    let note = Note::Arrived {
        link: Arc::clone(link),
        hello: handshake.hello.clone(),
        statement: Arc::clone(&handshake.statement),
        verdict,
    };
    let asked = shared.notes.send(note).await;
    let verdict = match asked {
        Ok(()) => answer.await.ok(),
        Err(_) => None,
    };
    verdict.unwrap_or_else(|| Verdict::Refuse("shutting down".to_owned()))
}

impl Link {
    fn new(
        shared: &Shared,
        handshake: &Handshake,
        via: Via,
        has_secret: bool,
        local: Option<SocketAddr>,
    ) -> (Arc<Self>, mpsc::Receiver<Command>) {
        let (commands, inbox) = mpsc::channel(COMMANDS);
        let link = Self {
            id: shared.next_connection(),
            key: handshake.hello.key,
            boot: handshake.hello.boot,
            via,
            has_secret,
            local,
            commands,
            opinions: watch::Sender::new(BTreeMap::new()),
            last_heard: AtomicU64::new(shared.clock.mono().0),
            last_opinions: AtomicU64::new(0),
            ping_pending: AtomicU64::new(0),
            answered: AtomicBool::new(false),
            has_timed_out: AtomicBool::new(false),
            round_trip: AtomicU64::new(0),
            disk: ArcSwapOption::empty(),
        };
        (Arc::new(link), inbox)
    }
}

/// Queues in front of the writer.
#[derive(Debug, Clone)]
struct Lanes {
    fast: mpsc::Sender<Bytes>,
    bulk: mpsc::Sender<Bytes>,
}

impl Lanes {
    /// `false` when it cannot be queued: the peer does not read, or the frame is over the limit.
    fn push(&self, id: u64, body: PeerBody) -> bool {
        match encode(&PeerFrame { id, body }) {
            Ok(Encoded::Whole(bytes)) => self.fast.try_send(bytes).is_ok(),
            Ok(Encoded::Bulk(bytes)) => self.bulk.try_send(bytes).is_ok(),
            Err(e) => {
                tracing::warn!(target: "sentinel::peers", "cannot encode a frame: {e}");
                false
            }
        }
    }
}

struct Core {
    shared: Arc<Shared>,
    link: Arc<Link>,
    hello: PeerHello,
    /// The cluster ID in the peer's latest statement.
    cluster_id: u64,
    lanes: Lanes,
    pending: BTreeMap<u64, oneshot::Sender<PeerBody>>,
    next_id: u64,
    serving: Arc<Semaphore>,
    rate_limit: RateLimit,
    /// When each unanswered ping was sent.
    pings: VecDeque<Moment>,
    round_trip: RoundTrip,
    /// The latest update of each kind that the rate limit has delayed.
    delayed_hello: Option<PeerHello>,
    delayed_statement: Option<Arc<Statement>>,
}

impl Core {
    /// Runs until the connection ends; returns why.
    async fn serve<W: AsyncWrite + Unpin + Send + 'static>(
        shared: Arc<Shared>,
        link: Arc<Link>,
        handshake: Handshake,
        mut reader: FrameReader<ReadHalf<Stream>>,
        write: W,
        mut inbox: mpsc::Receiver<Command>,
        login: Option<oneshot::Receiver<()>>,
    ) -> String {
        let mut revoked = futures::future::OptionFuture::from(login);
        let (hello, cluster_id, statement) = handshake.into_parts();
        let (fast, fast_rx) = mpsc::channel(FAST_LANE);
        let (bulk, bulk_rx) = mpsc::channel(BULK_LANE);
        let timing = shared.settings.timing;
        let writer = Writer {
            fast: fast_rx,
            bulk: bulk_rx,
            link: Arc::clone(&link),
            statement,
            write_timeout: timing.lost_after.max(crate::deadlines::STEP),
        };
        let mut writer = tokio::spawn(writer.run(write));
        let mut core = Self {
            rate_limit: RateLimit::new(UPDATE_BURST, UPDATES_EVERY_MS, shared.clock.mono()),
            pings: VecDeque::new(),
            round_trip: RoundTrip::default(),
            delayed_hello: None,
            delayed_statement: None,
            shared,
            link,
            cluster_id,
            hello,
            lanes: Lanes { fast, bulk },
            pending: BTreeMap::new(),
            next_id: ONE_WAY,
            serving: Arc::new(Semaphore::new(MAX_SERVING)),
        };
        let mut tick = crate::clock::ticks(timing.ping_every);
        let mut release = tokio::time::interval(Duration::from_millis(UPDATES_EVERY_MS));
        release.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_tick = core.shared.clock.mono();
        let why = loop {
            let step = tokio::select! {
                frame = reader.next_within(|| core.limit()) => core.on_frame(frame).await,
                command = inbox.recv() => core.on_command(command),
                Some(_) = &mut revoked => core.on_command(Some(Command::Close("its login was revoked".to_owned()))),
                _ = tick.tick() => core.on_tick(&mut last_tick),
                _ = release.tick(), if core.has_delayed() => core.forward_delayed().await,
                end = &mut writer => Err(end.unwrap_or_else(|e| e.to_string())),
            };
            if let Err(why) = step {
                break why;
            }
        };
        // Refuses further requests; those queued are answered by the drop of their reply senders.
        inbox.close();
        core.pending.clear();
        drop(core.lanes);
        // Gives a last Goodbye the chance to leave; ends by itself when the socket is stuck.
        if !writer.is_finished() && timeout(Duration::from_millis(100), &mut writer).await.is_err() {
            writer.abort();
        }
        why
    }

    /// The current frame size limit.
    fn limit(&self) -> usize {
        match self.peer_raft_id() {
            Some(_) => MAX_FRAME_BYTES,
            None => MAX_STATEMENT_BYTES,
        }
    }

    /// The peer's Raft ID, or `None` if it is not in this node's cluster.
    fn peer_raft_id(&self) -> Option<NodeId> {
        self.shared
            .allowed
            .load()
            .raft_id_of(&self.link.key, self.cluster_id)
    }

    fn on_command(&mut self, command: Option<Command>) -> Result<(), String> {
        match command {
            Some(Command::Request(body, reply)) => {
                if self.pending.len() >= MAX_PENDING {
                    self.pending.retain(|_, waiting| !waiting.is_closed());
                }
                if self.pending.len() >= MAX_PENDING {
                    let _ = reply.send(PeerBody::Refused("too many requests under way".to_owned()));
                    return Ok(());
                }
                self.next_id = self.next_id.wrapping_add(1).max(1);
                if self.lanes.push(self.next_id, body) {
                    self.pending.insert(self.next_id, reply);
                } else {
                    let _ = reply.send(PeerBody::Refused("the peer does not keep up".to_owned()));
                }
                Ok(())
            }
            Some(Command::Send(body)) => {
                self.lanes.push(ONE_WAY, body);
                Ok(())
            }
            Some(Command::Close(reason)) => {
                self.lanes.push(ONE_WAY, PeerBody::Goodbye(reason.clone()));
                Err(reason)
            }
            None => Err("dropped".to_owned()),
        }
    }

    fn on_tick(&mut self, last_tick: &mut MonoTime) -> Result<(), String> {
        let now = self.shared.clock.mono();
        let lost_after =
            u64::try_from(self.shared.settings.timing.lost_after.as_millis()).unwrap_or(u64::MAX);
        let stalled = now.ms_since(*last_tick) >= lost_after;
        *last_tick = now;
        let lost_after = lost_after
            .saturating_add((self.round_trip.get() / 1_000).min(lost_after) * ROUND_TRIPS_TO_REPAIR);
        // If this process was stalled, the peer's bytes are still unread, so decide at the next tick.
        if !stalled && now.ms_since(self.link.last_heard()) >= lost_after {
            self.link.has_timed_out.store(true, Ordering::Relaxed);
            return Err(format!("silent for {} ms", now.ms_since(self.link.last_heard())));
        }
        let unanswered = self
            .link
            .ping_pending_since()
            .map_or(0, |since| now.ms_since(since));
        if !stalled && unanswered >= lost_after {
            self.link.has_timed_out.store(true, Ordering::Relaxed);
            return Err(format!("no answer to a ping for {unanswered} ms"));
        }
        self.pending.retain(|_, waiting| !waiting.is_closed());
        let _ = self
            .link
            .ping_pending
            .compare_exchange(0, now.0, Ordering::Relaxed, Ordering::Relaxed);
        if self.lanes.push(ONE_WAY, PeerBody::Ping) && self.pings.len() < MAX_PENDING {
            self.pings.push_back(Moment::now());
        }
        if let Some(raft) = self.shared.raft.get() {
            self.lanes.push(ONE_WAY, PeerBody::Disk(raft.disk()));
        }
        Ok(())
    }

    fn on_pong(&mut self) {
        self.link.ping_pending.store(0, Ordering::Relaxed);
        if let Some(sent) = self.pings.pop_front() {
            self.round_trip
                .measured(u64::try_from(sent.elapsed().as_micros()).unwrap_or(u64::MAX));
            self.link
                .round_trip
                .store(self.round_trip.get(), Ordering::Relaxed);
        }
        if !self.link.answered.swap(true, Ordering::Relaxed) {
            self.shared.request_refresh();
        }
    }

    async fn on_frame(&mut self, frame: Result<PeerFrame, FrameError>) -> Result<(), String> {
        let PeerFrame { id, body } = frame.map_err(|e| e.to_string())?;
        let now = self.shared.clock.mono();
        self.link.last_heard.store(now.0, Ordering::Relaxed);
        match body {
            PeerBody::Ping => {
                self.lanes.push(id, PeerBody::Pong);
            }
            PeerBody::Pong => self.on_pong(),
            PeerBody::Disk(report) => self.link.disk.store(Some(Arc::new(report))),
            PeerBody::Opinions(opinions) => {
                if let Some(from) = self.peer_raft_id() {
                    self.link.last_opinions.store(now.0, Ordering::Relaxed);
                    self.shared.ports.opinions(from, opinions);
                }
            }
            PeerBody::Digest(digest) => {
                if let Some(from) = self.peer_raft_id() {
                    self.link.last_opinions.store(now.0, Ordering::Relaxed);
                    self.shared.ports.digest(from, digest);
                }
            }
            PeerBody::Raft(request) => self.serve_raft(id, request),
            PeerBody::CheckReachability(targets) => self.answer_member(id, |shared| async move {
                PeerBody::Reachability(check_reachability(&shared, &targets).await)
            }),
            PeerBody::ReadCopy {
                master,
                number,
                offset,
            } => self.answer_member(id, |shared| async move {
                let piece = super::copies::read_own(&shared, &master, number, offset).await;
                piece.map_or_else(PeerBody::Refused, PeerBody::CopyPiece)
            }),
            reply @ (PeerBody::RaftReply(_)
            | PeerBody::Reachability(_)
            | PeerBody::CopyPiece(_)
            | PeerBody::Refused(_)) => {
                if let Some(waiting) = self.pending.remove(&id) {
                    let _ = waiting.send(reply);
                }
            }
            PeerBody::Goodbye(reason) => return Err(format!("it says: {reason}")),
            PeerBody::Proof(_) | PeerBody::Login(_) => return Err("a proof after the handshake".to_owned()),
            other => return self.on_membership_message(now, other).await,
        }
        Ok(())
    }

    /// Routes membership messages through the registry, so that all events for one key stay in order.
    async fn on_membership_message(&mut self, now: MonoTime, body: PeerBody) -> Result<(), String> {
        let connection = self.link.id;
        let note = match body {
            PeerBody::Statement(statement) => {
                let statement: Arc<Statement> = Arc::from(statement);
                let ours = self.shared.own_statement.borrow().clone();
                let same = ours
                    .and_then(|ours| id_conflict(&statement, &ours.statement, &self.link.via, &self.hello));
                if let Some(reason) = same {
                    self.lanes.push(ONE_WAY, PeerBody::Goodbye(reason.clone()));
                    return Err(reason);
                }
                self.cluster_id = statement.cluster_id;
                self.delayed_statement = Some(statement);
                return self.forward_delayed().await;
            }
            // The key and the boot number cannot change during a run.
            PeerBody::Hello(hello) => {
                if hello.key != self.link.key || hello.boot != self.link.boot {
                    return Err("the peer changed its identity".to_owned());
                }
                self.hello = hello.clone();
                self.delayed_hello = Some(hello);
                return self.forward_delayed().await;
            }
            PeerBody::Join { cluster_id } => Note::AskedJoin {
                connection,
                cluster_id,
            },
            PeerBody::RecoverySupport(support) => Note::Supported { connection, support },
            PeerBody::Merge(message) => Note::Merge { connection, message },
            PeerBody::JoinAnswer { cluster_id, answer } => Note::JoinAnswer {
                connection,
                cluster_id,
                answer,
            },
            _ => return Ok(()),
        };
        if !self.rate_limit.take(now) {
            return Ok(());
        }
        // The message may depend on the statement that preceded it.
        if let Some(statement) = self.delayed_statement.take() {
            self.notify_registry(Note::Statement {
                connection,
                statement,
            })
            .await?;
        }
        self.notify_registry(note).await
    }

    fn has_delayed(&self) -> bool {
        self.delayed_hello.is_some() || self.delayed_statement.is_some()
    }

    /// Forwards delayed updates as far as the rate limit allows.
    async fn forward_delayed(&mut self) -> Result<(), String> {
        let (now, connection) = (self.shared.clock.mono(), self.link.id);
        if self.delayed_hello.is_some() && self.rate_limit.take(now) {
            if let Some(hello) = self.delayed_hello.take() {
                self.notify_registry(Note::Hello { connection, hello }).await?;
            }
        }
        if self.delayed_statement.is_some() && self.rate_limit.take(now) {
            if let Some(statement) = self.delayed_statement.take() {
                self.notify_registry(Note::Statement {
                    connection,
                    statement,
                })
                .await?;
            }
        }
        Ok(())
    }

    async fn notify_registry(&self, note: Note) -> Result<(), String> {
        let sent = self.shared.notes.send(note).await;
        sent.map_err(|_| "shutting down".to_owned())
    }

    fn serve_raft(&mut self, id: u64, request: Vec<u8>) {
        let (Some(raft), Some(from)) = (self.shared.raft.get(), self.peer_raft_id()) else {
            self.lanes.push(id, PeerBody::Refused(NOT_IN_CLUSTER.to_owned()));
            return;
        };
        self.answer(id, || raft.serve(from, request).map(PeerBody::RaftReply));
    }

    /// Serves a request that only a member of this cluster may make.
    fn answer_member<F: Future<Output = PeerBody> + Send + 'static>(
        &self,
        id: u64,
        begin: impl FnOnce(Arc<Shared>) -> F,
    ) {
        if self.peer_raft_id().is_none() {
            self.lanes.push(id, PeerBody::Refused(NOT_IN_CLUSTER.to_owned()));
            return;
        }
        self.answer(id, || begin(Arc::clone(&self.shared)));
    }

    /// Serves a request in its own task, or refuses it if too many are running.
    fn answer<F: Future<Output = PeerBody> + Send + 'static>(&self, id: u64, begin: impl FnOnce() -> F) {
        let Ok(permit) = Arc::clone(&self.serving).try_acquire_owned() else {
            let refusal = "too many requests under way".to_owned();
            self.lanes.push(id, PeerBody::Refused(refusal));
            return;
        };
        let (answer, lanes) = (begin(), self.lanes.clone());
        tokio::spawn(async move {
            lanes.push(id, answer.await);
            drop(permit);
        });
    }
}

/// The task that writes.
struct Writer {
    fast: mpsc::Receiver<Bytes>,
    bulk: mpsc::Receiver<Bytes>,
    link: Arc<Link>,
    statement: watch::Receiver<Option<Arc<OwnStatement>>>,
    write_timeout: Duration,
}

impl Writer {
    /// Writes until all senders are dropped or the socket fails. Returns the reason.
    async fn run<W: AsyncWrite + Unpin>(mut self, mut io: W) -> String {
        let mut opinions = self.link.opinions.subscribe();
        let mut pace = tokio::time::interval(STATEMENT_EVERY);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_statement_new = false;
        let mut current = Bytes::new();
        let mut out = BytesMut::new();
        loop {
            tokio::select! {
                biased;
                frame = self.fast.recv() => match frame {
                    Some(frame) => out.extend_from_slice(&frame),
                    None => {
                        // Shut down TLS and the stream cleanly, so that the peer knows that nothing was truncated.
                        let _ = timeout(PEER_CLOSE, io.shutdown()).await;
                        return "closed".to_owned();
                    }
                },
                Ok(()) = opinions.changed() => take_opinions(&self.link, &mut out),
                () = std::future::ready(()), if !current.is_empty() => next_piece(&mut current, &mut out),
                Ok(()) = self.statement.changed(), if !is_statement_new => is_statement_new = true,
                _ = pace.tick(), if is_statement_new && current.is_empty() => {
                    is_statement_new = false;
                    match self.statement.borrow_and_update().as_ref().map(|own| own.frame.clone()) {
                        Some(Encoded::Whole(bytes)) => out.extend_from_slice(&bytes),
                        Some(Encoded::Bulk(bytes)) => current = bytes,
                        None => {}
                    }
                }
                Some(frame) = self.bulk.recv(), if current.is_empty() => current = frame,
            }
            while out.len() < PIECE_BYTES {
                match self.fast.try_recv() {
                    Ok(frame) => out.extend_from_slice(&frame),
                    Err(_) => break,
                }
            }
            if out.is_empty() {
                continue;
            }
            match timeout(self.write_timeout, send(&mut io, &out)).await {
                Ok(Ok(())) => out = BytesMut::new(),
                Ok(Err(e)) => return e.to_string(),
                Err(_) => return "the peer is not reading".to_owned(),
            }
        }
    }
}

fn take_opinions(link: &Link, out: &mut BytesMut) {
    let mut taken = BTreeMap::new();
    link.opinions.send_if_modified(|waiting| {
        taken = std::mem::take(waiting);
        false
    });
    let opinions: Vec<Opinion> = taken.into_values().collect();
    // Each chunk fits one piece, so that thousands of masters do not become one bulk frame.
    for part in opinions.chunks(100) {
        let frame = PeerFrame {
            id: ONE_WAY,
            body: PeerBody::Opinions(part.to_vec()),
        };
        match encode(&frame) {
            Ok(Encoded::Whole(bytes)) => out.extend_from_slice(&bytes),
            Ok(Encoded::Bulk(_)) | Err(_) => {
                tracing::warn!(target: "sentinel::peers", "opinions do not fit a frame");
            }
        }
    }
}
