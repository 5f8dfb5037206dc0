//! Relays bytes between a client and one server connection. Each direction buffers at most one chunk.
//!
//! Requests wait during a planned failover (see `hold`). Under `durability sync`, replies wait for a barrier, which confirms
//! that a replica has the writes (see `control`).
//!
//! `memory` is what the proxy remembers across clients: their Lua scripts, and the targets of tracking redirects.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use sentinel_core::proxy::{Connection, Reason};
use tokio::io::{AsyncRead as _, AsyncWrite as _, Interest, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::client::{Frontend, Target};
use super::hold::Draining;
use super::pool::Lease;
use super::session::Session;
use crate::clock::Clock as _;
use crate::net::stream::Stream;

const CHUNK_BYTES: usize = 64 * 1024;
/// During a shutdown, a connection that is at rest for this long is closed.
const IDLE: Duration = Duration::from_millis(500);
/// `CLIENT UNBLOCK` can overtake the command that it is meant for, so it is repeated.
const UNBLOCK_ATTEMPTS: u32 = 100;

thread_local! {
    /// All connections read into this, so an idle one needs no buffer.
    static CHUNK: RefCell<Vec<u8>> = RefCell::new(vec![0; CHUNK_BYTES]);
}

/// The client state that survives a move to another server.
pub(super) struct Client {
    pub(super) stream: Stream,
    pub(super) connection: Connection,
    /// The client connected to `--replica-listen`.
    pub(super) is_reader: bool,
    /// Requests that are held.
    unread: Vec<u8>,
    replies: Outbox,
}

/// Why the relay has stopped.
pub(super) enum End {
    /// The client has gone.
    ClientGone,
    /// Nothing is in flight, and the client should move to another server.
    Moving,
    /// The proxy is exiting, and the client has the reply to every request that has run.
    Drained,
    /// The client must be closed, for the reason that the metric shows.
    Closed(&'static str),
    /// The server connection ended, or the master was replaced. Holds a reason if that interrupted a reply.
    ServerLost(Option<Reason>),
}

impl Client {
    pub(super) fn new(stream: Stream, connection: Connection, is_reader: bool) -> Self {
        Self {
            stream,
            connection,
            is_reader,
            unread: Vec::new(),
            replies: Outbox::default(),
        }
    }

    /// A client that leaves while it is held has given up on its commands, and may have retried them.
    pub(super) fn has_hung_up(&self) -> bool {
        let state = self
            .stream
            .tcp()
            .and_then(|tcp| tcp.ready(Interest::READABLE | Interest::WRITABLE).now_or_never());
        state.is_some_and(|state| state.is_err() || state.is_ok_and(|state| state.is_read_closed()))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.unread.is_empty() && self.replies.bytes.is_empty() && self.connection.is_idle()
    }

    pub(super) async fn relay(&mut self, server: Stream, target: &Target, front: &Frontend) -> End {
        let (session, mut requests) = (&target.session, Outbox::default());
        // A barrier proves the role too.
        let needs_check = !session.is_replica && !session.has_barriers;
        let mut role_check = needs_check.then(|| front.is_master(session).boxed_local());
        if let Some(check) = &mut role_check {
            // The control connection sends first, because the client's request could pause the server.
            if let Some(is_master) = check.now_or_never() {
                *check = std::future::ready(is_master).boxed_local();
            }
            tokio::task::yield_now().await;
        }
        self.connection.attach(
            session.route.config_epoch,
            session.is_replica,
            &mut requests.bytes,
        );
        let mut relay = Relay {
            client: self,
            server,
            session,
            front,
            requests,
            sending: Sending::Open,
            lease: target.lease.as_ref(),
            is_held: true,
            role_check,
            barrier: None,
            unblock: None,
            unblock_attempts: 0,
            closing: None,
            timer: None,
            draining: None,
        };
        let (mut ended, mut changed) = (pin!(session.ended.cancelled()), pin!(front.gate.changed()));
        let mut replicas_changed = pin!(front.pool.changed.notified());
        poll_fn(|cx| {
            if ended.as_mut().poll(cx).is_ready() {
                return Poll::Ready(relay.lost());
            }
            while changed.as_mut().poll(cx).is_ready() {
                changed.set(front.gate.changed());
            }
            while relay.client.is_reader && replicas_changed.as_mut().poll(cx).is_ready() {
                replicas_changed.set(front.pool.changed.notified());
            }
            relay.poll(cx)
        })
        .await
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sending {
    Open,
    /// The client has no more requests. The server is told, and its remaining replies are awaited.
    Ending,
    Ended,
    /// Writing to the server failed. Its last replies, such as a protocol error, are still delivered.
    Broken,
}

struct Relay<'a> {
    client: &'a mut Client,
    server: Stream,
    session: &'a Session,
    front: &'a Frontend,
    requests: Outbox,
    sending: Sending,
    /// The replica that counts this client. `None` on the master.
    lease: Option<&'a Lease>,
    /// New requests wait: for a planned failover, or until the client has moved to another server.
    is_held: bool,
    /// Under `async`, the first reply waits for this. It runs alongside the first request, so it adds no round trip.
    role_check: Option<LocalBoxFuture<'a, bool>>,
    /// The client's replies wait for this barrier, or for the role check. A result of `false` closes the client.
    barrier: Option<LocalBoxFuture<'a, bool>>,
    /// A running `CLIENT UNBLOCK`. It yields whether the client was blocked, or `None` if the server could not be asked.
    unblock: Option<LocalBoxFuture<'a, Option<bool>>>,
    unblock_attempts: u32,
    /// The client is closed once it has its replies.
    closing: Option<Reason>,
    /// Ends a connection whose requests have ended, or that is idle during a shutdown.
    timer: Option<Pin<Box<Sleep>>>,
    /// Makes a hold wait for this client's unfinished commands and unconfirmed replies.
    draining: Option<Draining<'a>>,
}

impl Relay<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        let gate = &*self.front.gate;
        self.client.connection.tag_cursors(self.session.process.tag());
        loop {
            if self.update_hold() {
                return Poll::Ready(End::Moving);
            }
            let steps = [Self::poll_replies, Self::poll_unblock, Self::poll_requests];
            let (mut has_progressed, outbox_before) = (false, self.client.replies.state());
            for step in steps {
                match step(self, cx) {
                    Poll::Ready(Err(end)) => return Poll::Ready(end),
                    Poll::Ready(Ok(())) => has_progressed = true,
                    Poll::Pending => {}
                }
            }
            if !has_progressed && (!self.client.is_reader || self.client.replies.state() == outbox_before) {
                break;
            }
            if self.sending == Sending::Open {
                self.timer = None;
            }
        }
        let connection = &self.client.connection;
        // A hold also waits for replies behind a barrier, unless this connection's bytes are only copied, so that it cannot move.
        let is_draining = connection.is_draining() || self.barrier.is_some() && connection.is_counting();
        if gate.is_closing() && !is_draining && self.client.replies.bytes.is_empty() {
            return Poll::Ready(End::Drained);
        }
        if is_draining != self.draining.is_some() {
            self.draining = is_draining.then(|| gate.draining());
        }
        if self.timer.is_none() && gate.is_stopping() && self.client.is_idle() {
            self.timer = Some(Box::pin(sleep(IDLE)));
        }
        match &mut self.timer {
            Some(timer) => timer.as_mut().poll(cx).map(|()| End::ClientGone),
            None => Poll::Pending,
        }
    }

    /// Decides whether new requests wait. Returns whether a client of the replica address is ready for another server.
    fn update_hold(&mut self) -> bool {
        let (client, memory) = (&mut *self.client, self.front.servers.memory.borrow());
        let is_switching = self.front.gate.is_held() || self.front.gate.is_closing();
        // A client may send its whole pipeline before it reads, so it is held only while it takes its replies.
        let is_leaving = client.is_reader
            && self.sending == Sending::Open
            && self.closing.is_none()
            && !client.replies.is_stuck
            && self.front.pool.should_move(self.lease, |has_scripts| {
                client.connection.is_movable(&memory, has_scripts)
            });
        let was_held = self.is_held;
        self.is_held = is_switching || is_leaving || was_held && !self.session.is_current();
        if was_held && !self.is_held {
            client.connection.resumed();
            self.unblock_attempts = 0;
        }
        // `true` assumes that the next server has the scripts, which `is_leaving` has checked.
        is_leaving
            && !is_switching
            && client.replies.bytes.is_empty()
            && client.connection.obstacle(&memory, true).is_none()
    }

    fn lost(&self) -> End {
        match self.sending {
            Sending::Ending | Sending::Ended => End::ClientGone,
            _ => End::ServerLost(self.closing.or(self.barrier.as_ref().map(|_| Reason::InFlight))),
        }
    }

    /// `Ready(Ok)` after any progress.
    fn poll_requests(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        if self.sending == Sending::Ending {
            let _ = ready!(Pin::new(&mut self.server).poll_shutdown(cx));
            self.sending = Sending::Ended;
        }
        if self.sending != Sending::Open || self.closing.is_some() {
            return Poll::Pending;
        }
        if ready!(self.requests.poll_send(cx, &mut self.server)).is_err() {
            return self.end_requests(Sending::Broken);
        }
        let (is_held, clock, out) = (self.is_held, &self.front.clock, &mut self.requests.bytes);
        if !self.client.unread.is_empty() && self.client.has_hung_up() {
            self.client.unread.clear();
            return self.end_requests(Sending::Ending);
        }
        let Client {
            stream,
            connection,
            unread,
            ..
        } = &mut *self.client;
        let memory = &self.front.servers.memory;
        let mut offer = |mut input: &[u8]| {
            connection.client_sent(&mut input, is_held, clock.mono(), &memory.borrow(), out);
            input.to_vec()
        };
        let has_read = match unread.is_empty() {
            true => poll_chunk(cx, stream, |chunk| *unread = offer(chunk)),
            false => Poll::Pending,
        };
        match has_read {
            Poll::Ready(None) => return self.end_requests(Sending::Ending),
            Poll::Ready(Some(())) => return Poll::Ready(Ok(())),
            Poll::Pending if !unread.is_empty() || connection.has_own_request() => {}
            Poll::Pending => return Poll::Pending,
        }
        let mut input = &unread[..];
        connection.client_sent(&mut input, is_held, clock.mono(), &memory.borrow(), out);
        let taken = unread.len() - input.len();
        *unread = unread.split_off(taken);
        match taken > 0 || !out.is_empty() {
            true => Poll::Ready(Ok(())),
            false => Poll::Pending,
        }
    }

    fn end_requests(&mut self, sending: Sending) -> Poll<Result<(), End>> {
        (self.sending, self.timer) = (sending, Some(Box::pin(sleep(self.front.master_wait))));
        Poll::Ready(Ok(()))
    }

    fn poll_replies(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        if let Some(barrier) = &mut self.barrier {
            if !ready!(barrier.as_mut().poll(cx)) {
                return Poll::Ready(Err(End::Closed("unconfirmed")));
            }
            self.barrier = None;
        }
        let Client {
            stream,
            connection,
            replies,
            ..
        } = &mut *self.client;
        ready!(replies.poll_send(cx, stream)).map_err(|_| End::ClientGone)?;
        if let Some(reason) = self.closing {
            return Poll::Ready(Err(End::Closed(reason.name())));
        }
        let (clock, memory) = (&self.front.clock, &self.front.servers.memory);
        let take = |chunk: &[u8]| {
            replies.bytes.reserve(chunk.len());
            connection.server_sent(chunk, clock.mono(), &mut memory.borrow_mut(), &mut replies.bytes)
        };
        let Some(taken) = ready!(poll_chunk(cx, &mut self.server, take)) else {
            return Poll::Ready(Err(self.lost()));
        };
        self.closing = taken.err();
        // `Ok(false)` means that these replies need no barrier. `Err` closes the client, but its last replies still need one.
        if self.session.has_barriers && taken != Ok(false) && !replies.bytes.is_empty() {
            self.barrier = Some(self.session.confirm().boxed_local());
        } else if !replies.bytes.is_empty() {
            self.barrier = self.role_check.take();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_unblock(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        let connection = &mut self.client.connection;
        if self.is_held && self.unblock.is_none() {
            self.unblock = connection
                .to_unblock()
                .map(|id| self.front.unblock(self.session, id).boxed_local());
        }
        let Some(unblock) = &mut self.unblock else {
            return Poll::Pending;
        };
        let was_blocked = ready!(unblock.as_mut().poll(cx));
        (self.unblock, self.unblock_attempts) = (None, self.unblock_attempts + 1);
        connection.unblocked(
            was_blocked.filter(|was_blocked| *was_blocked || self.unblock_attempts < UNBLOCK_ATTEMPTS),
        );
        Poll::Ready(Ok(()))
    }
}

/// Passes the next chunk to `take`. `None` once the connection has ended.
fn poll_chunk<T>(cx: &mut Context<'_>, from: &mut Stream, take: impl FnOnce(&[u8]) -> T) -> Poll<Option<T>> {
    CHUNK.with_borrow_mut(|chunk| {
        let mut chunk = ReadBuf::new(chunk);
        let result = ready!(Pin::new(from).poll_read(cx, &mut chunk));
        Poll::Ready((result.is_ok() && !chunk.filled().is_empty()).then(|| take(chunk.filled())))
    })
}

/// Bytes on their way to a socket. It has no buffer while it is empty.
#[derive(Default)]
struct Outbox {
    bytes: Vec<u8>,
    sent: usize,
    /// The socket has not taken everything at the first attempt.
    is_stuck: bool,
}

impl Outbox {
    /// What [`Relay::update_hold`] depends on.
    fn state(&self) -> (bool, bool) {
        (self.bytes.is_empty(), self.is_stuck)
    }

    fn poll_send(&mut self, cx: &mut Context<'_>, to: &mut Stream) -> Poll<io::Result<()>> {
        self.is_stuck = true;
        while self.sent < self.bytes.len() {
            match ready!(Pin::new(&mut *to).poll_write(cx, &self.bytes[self.sent..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.sent += count,
            }
        }
        if self.sent > 0 {
            ready!(Pin::new(to).poll_flush(cx))?;
        }
        *self = Self::default();
        Poll::Ready(Ok(()))
    }
}
