//! One client: waits for a master, is relayed to it, and moves to its successor if it can.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use sentinel_core::proxy::{Connection, Memory, Reason};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::clock::{Moment, SystemClock};
use crate::deadlines::STEP;
use crate::net::stream::Stream;
use crate::tls::Tls;

use super::handshakes::Handshakes;
use super::hold::Gate;
use super::master::{Offer, Session};
use super::relay::{Client, End};
use super::status;
use super::upstream::{Upstream, tune};

const RETRY: Duration = Duration::from_millis(100);
const UNBLOCK_AGAIN: Duration = Duration::from_millis(5);
/// Idle clients move at random times within this, so that the busy ones go first.
const IDLE_MOVE_MS: u64 = 1_000;

/// What all clients share.
pub(super) struct Front {
    pub(super) tls: Option<Tls>,
    pub(super) servers: Upstream,
    /// `None` if the servers do not use TLS.
    pub(super) handshakes: Option<Rc<Handshakes>>,
    pub(super) sessions: watch::Receiver<Offer>,
    /// How long a client waits for a master.
    pub(super) hold: Duration,
    pub(super) closes_on_switch: bool,
    pub(super) gate: Rc<Gate>,
    pub(super) memory: Rc<RefCell<Memory>>,
    pub(super) clock: SystemClock,
}

impl Front {
    pub(super) async fn serve(self: Rc<Self>, stream: TcpStream, _slot: OwnedSemaphorePermit) {
        let open = metrics::gauge!("sentinel_proxy_connections");
        open.increment(1);
        metrics::counter!("sentinel_proxy_connections_total").increment(1);
        // Boxed, because the handshakes need far more memory than an established connection.
        match Box::pin(self.secure(stream)).await {
            Some(stream) => {
                let connection = match self.closes_on_switch {
                    true => Connection::copying(),
                    false => Connection::default(),
                };
                let mut client = Client::new(stream, connection);
                let dropped = self.follow_masters(&mut client).await;
                dropped.err().into_iter().for_each(status::dropped);
                let _ = timeout(STEP, client.stream.shutdown()).await;
            }
            None => status::dropped("tls"),
        }
        open.decrement(1);
    }

    /// Answers a client beyond the limit as Redis does.
    pub(super) async fn refuse(self: Rc<Self>, stream: TcpStream, _slot: OwnedSemaphorePermit) {
        let answer = async {
            let mut stream = self.secure(stream).await?;
            stream
                .write_all(b"-ERR max number of clients reached\r\n")
                .await
                .ok()?;
            stream.shutdown().await.ok()?;
            // Closing with unread requests would reset the connection, and could discard the answer.
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.ok()
        };
        let _ = timeout(STEP, answer).await;
    }

    async fn secure(&self, stream: TcpStream) -> Option<Stream> {
        tune(&stream);
        let Some(tls) = &self.tls else {
            return Some(Stream::Tcp(stream));
        };
        let secured = timeout(STEP, TlsAcceptor::from(tls.server().load_full()).accept(stream)).await;
        Some(Stream::Tls(Box::new(secured.ok()?.ok()?.into())))
    }

    /// The error is the reason for which the proxy closes the client.
    async fn follow_masters(&self, client: &mut Client) -> Result<(), &'static str> {
        let mut previous = None;
        loop {
            let reached = timeout(self.hold, Box::pin(self.reach_master(client, previous))).await;
            let (server, session) = reached.map_err(|_| "no-master")??;
            if previous.replace(session.route.config_epoch).is_some() {
                metrics::counter!("sentinel_proxy_moved_total").increment(1);
            }
            let obstacle = match client.relay(server, &session, self).await {
                End::Left => return Ok(()),
                End::Closed(reason) => return Err(reason),
                End::Lost(_) if client.connection.has_quit() => return Ok(()),
                End::Lost(_) if session.has_changed_mode() => return Err(Reason::InFlight.name()),
                End::Lost(reason) => reason.or(client.connection.obstacle(&self.memory.borrow(), true)),
            };
            if obstacle.is_some() {
                let _ = timeout(STEP, client.stream.shutdown()).await;
            }
            // A close by a master that still serves, as for CLIENT KILL, is passed on.
            if Box::pin(self.still_serves(&session)).await {
                return Ok(());
            }
            obstacle.map_or(Ok(()), |reason| Err(reason.name()))?;
        }
    }

    async fn still_serves(&self, session: &Session) -> bool {
        let check = async {
            self.gate.opened().await;
            self.same_master(session)?.check().await
        };
        session.ended.run_until_cancelled(check).await.flatten().is_some()
    }

    /// The session's master, through the current control connection.
    fn same_master(&self, session: &Session) -> Option<Session> {
        let offer = self.sessions.borrow().clone().ok();
        offer.filter(|offer| offer.address == session.address && offer.is_current())
    }

    /// Whether the client was blocked; `None` if the server could not be asked.
    pub(super) async fn unblock(&self, session: &Session, id: u64) -> Option<bool> {
        let was_blocked = self.same_master(session)?.unblock(id).await?;
        if !was_blocked {
            sleep(UNBLOCK_AGAIN).await;
        }
        Some(was_blocked)
    }

    /// Connects to a master. After one with the config epoch `previous`, it must be a later one.
    async fn reach_master(
        &self,
        client: &Client,
        previous: Option<u64>,
    ) -> Result<(Stream, Session), &'static str> {
        let mut sessions = self.sessions.clone();
        loop {
            let offer = sessions.borrow_and_update().clone();
            if let Some(session) = offer.ok().filter(Session::is_current) {
                if previous.is_some() {
                    self.may_move(client, previous, &session)
                        .await
                        .map_err(Reason::name)?;
                }
                let connect = self.connect(client, &session);
                if let Some(Some(server)) = session.ended.run_until_cancelled(connect).await {
                    return Ok((server, session));
                }
            }
            let _ = timeout(RETRY, sessions.changed()).await;
            if client.has_hung_up() {
                return Err("no-master");
            }
        }
    }

    async fn connect(&self, client: &Client, session: &Session) -> Option<Stream> {
        let Some(handshakes) = &self.handshakes else {
            return self.servers.connect(&session.address).await.ok();
        };
        let arrived = Moment::now();
        let turn = handshakes.turn(session.route.down_after_ms).await;
        // Handshakes for clients that have timed out would make their next attempts time out too.
        if arrived.elapsed() >= RETRY && client.has_hung_up() {
            return None;
        }
        let session = self.same_master(session)?;
        let server = self.servers.connect(&session.address).await.ok();
        spawn_local(turn.finish(server.is_some(), session));
        server
    }

    async fn may_move(
        &self,
        client: &Client,
        previous: Option<u64>,
        session: &Session,
    ) -> Result<(), Reason> {
        if Some(session.route.config_epoch) <= previous {
            return Err(Reason::InFlight);
        }
        let obstacle = client
            .connection
            .obstacle(&self.memory.borrow(), session.has_scripts);
        obstacle.map_or(Ok(()), Err)?;
        if let Some(tcp) = client.stream.tcp().filter(|_| client.is_idle()) {
            let _ = timeout(
                Duration::from_millis(rand::random::<u64>() % IDLE_MOVE_MS),
                tcp.readable(),
            )
            .await;
        }
        Ok(())
    }
}
