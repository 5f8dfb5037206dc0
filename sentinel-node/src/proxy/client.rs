//! Serves one proxy client: waits for a usable server, relays to it, and moves to the next server when that is safe.

use std::rc::Rc;
use std::time::Duration;

use sentinel_core::proxy::{Connection, Reason};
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

use super::control::Servers;
use super::handshakes::Handshakes;
use super::hold::Gate;
use super::pool::{Lease, Pool};
use super::relay::{Client, End};
use super::session::{Offer, Session};
use super::status;
use super::upstream::set_socket_options;

const RETRY: Duration = Duration::from_millis(100);
const UNBLOCK_RETRY: Duration = Duration::from_millis(5);
/// Idle clients move after a random delay of up to this long, so that busy clients go first.
const IDLE_MOVE_MS: u64 = 1_000;

/// State shared by all clients.
pub(super) struct Frontend {
    pub(super) tls: Option<Tls>,
    pub(super) servers: Rc<Servers>,
    pub(super) pool: Rc<Pool>,
    /// Paces TLS handshakes with the master. `None` if the servers do not use TLS.
    pub(super) handshakes: Option<Rc<Handshakes>>,
    pub(super) sessions: watch::Receiver<Offer>,
    /// How long a client waits for a master.
    pub(super) master_wait: Duration,
    /// `--close-on-switch`: clients are closed instead of moved when the master changes.
    pub(super) closes_on_switch: bool,
    pub(super) gate: Rc<Gate>,
    pub(super) clock: SystemClock,
}

/// The server that a client is attached to.
pub(super) struct Target {
    pub(super) session: Session,
    /// `None` for the master.
    pub(super) lease: Option<Lease>,
}

impl Frontend {
    /// `is_reader` means that the client connected to `--replica-listen`.
    pub(super) async fn serve(
        self: Rc<Self>,
        stream: TcpStream,
        is_reader: bool,
        _slot: OwnedSemaphorePermit,
    ) {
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
                let mut client = Client::new(stream, connection, is_reader);
                let dropped = self.follow_servers(&mut client).await;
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
            close_gently(&mut stream).await
        };
        let _ = timeout(STEP, answer).await;
    }

    async fn secure(&self, stream: TcpStream) -> Option<Stream> {
        set_socket_options(&stream);
        let Some(tls) = &self.tls else {
            return Some(Stream::Tcp(stream));
        };
        let secured = timeout(STEP, TlsAcceptor::from(tls.server().load_full()).accept(stream)).await;
        Some(Stream::Tls(Box::new(secured.ok()?.ok()?.into())))
    }

    /// The error is the reason for which the proxy closes the client.
    async fn follow_servers(&self, client: &mut Client) -> Result<(), &'static str> {
        let mut previous = None;
        loop {
            let reached = timeout(self.master_wait, Box::pin(self.connect_any(client, previous))).await;
            let (server, target) = reached.map_err(|_| "no-master")??;
            let session = &target.session;
            if previous.replace(session.route.config_epoch).is_some() {
                metrics::counter!("sentinel_proxy_moved_total").increment(1);
            }
            if client.is_reader && !session.is_replica {
                metrics::counter!("sentinel_proxy_replica_fallbacks_total").increment(1);
            }
            let obstacle = match client.relay(server, &target, self).await {
                End::ClientGone => return Ok(()),
                End::Moving => continue,
                End::Drained => {
                    close_gently(&mut client.stream).await;
                    return Ok(());
                }
                End::Closed(reason) => return Err(reason),
                End::ServerLost(None) if client.connection.has_quit() => return Ok(()),
                End::ServerLost(_) if session.has_changed_mode() => return Err(Reason::InFlight.name()),
                End::ServerLost(reason) => {
                    // `true` assumes that the next server has the clients' Lua scripts. `attach` checks that.
                    reason.or(client.connection.obstacle(&self.servers.memory.borrow(), true))
                }
            };
            if obstacle.is_some() {
                let _ = timeout(STEP, client.stream.shutdown()).await;
            }
            // If a healthy server closed the connection, as for CLIENT KILL, close the client too.
            if Box::pin(self.still_serves(session)).await {
                return Ok(());
            }
            obstacle.map_or(Ok(()), |reason| Err(reason.name()))?;
        }
    }

    async fn still_serves(&self, session: &Session) -> bool {
        let check = async {
            self.gate.opened().await;
            self.same_server(session)?.check().await
        };
        session.ended.run_until_cancelled(check).await.flatten().is_some()
    }

    /// The current session for the same server. A replica's clients never outlast its control connection, so theirs is reused.
    fn same_server(&self, session: &Session) -> Option<Session> {
        if session.is_replica {
            return Some(session.clone());
        }
        let offer = self.sessions.borrow().clone().ok();
        offer.filter(|offer| offer.address == session.address && offer.is_current())
    }

    /// Whether the client was blocked; `None` if the server could not be asked.
    pub(super) async fn unblock(&self, session: &Session, id: u64) -> Option<bool> {
        let was_blocked = self.same_server(session)?.unblock(id).await?;
        if !was_blocked {
            sleep(UNBLOCK_RETRY).await;
        }
        Some(was_blocked)
    }

    /// Connects to a server. `previous` is the config epoch of the one that the client has left.
    async fn connect_any(
        &self,
        client: &Client,
        previous: Option<u64>,
    ) -> Result<(Stream, Target), &'static str> {
        let mut sessions = self.sessions.clone();
        loop {
            let master = sessions
                .borrow_and_update()
                .clone()
                .ok()
                .filter(Session::is_current);
            let lease = client.is_reader.then(|| self.pool.lease()).flatten();
            if let Some(session) = lease.as_ref().map(|lease| lease.0.session.clone()).or(master) {
                let target = Target { session, lease };
                let server = tokio::select! {
                    biased;
                    () = self.withdrawn(&target) => None,
                    server = self.attach(client, previous, &target) => server.map_err(Reason::name)?,
                };
                if let Some(server) = server {
                    return Ok((server, target));
                }
            }
            let _ = timeout(RETRY, sessions.changed()).await;
            if client.has_hung_up() {
                return Err("no-master");
            }
        }
    }

    async fn withdrawn(&self, target: &Target) {
        match &target.lease {
            Some(Lease(replica)) => self.pool.closed(replica).await,
            None => target.session.ended.cancelled().await,
        }
    }

    /// `None` if the server cannot be used at the moment.
    async fn attach(
        &self,
        client: &Client,
        previous: Option<u64>,
        target: &Target,
    ) -> Result<Option<Stream>, Reason> {
        let session = &target.session;
        if let Some(previous) = previous {
            // The same master may have restarted with other data, which a writer must notice.
            if session.route.config_epoch <= previous && !client.is_reader {
                return Err(Reason::InFlight);
            }
            if let Some(tcp) = client.stream.tcp().filter(|_| client.is_idle()) {
                let _ = timeout(
                    Duration::from_millis(rand::random::<u64>() % IDLE_MOVE_MS),
                    tcp.readable(),
                )
                .await;
            }
            let digests = client
                .connection
                .unloadable_scripts(&self.servers.memory.borrow());
            let has_scripts = match client.connection.uses_scripts() {
                true => session.provide_scripts(&digests).await,
                false => Some(true),
            };
            let Some(has_scripts) = has_scripts else {
                return Ok(None);
            };
            let obstacle = client
                .connection
                .obstacle(&self.servers.memory.borrow(), has_scripts);
            obstacle.map_or(Ok(()), Err)?;
        }
        let server = self.connect(client, target).await;
        // Check that a replica has not just been promoted. That closes only earlier connections, so this one could write
        // without barriers (the `WAIT` that confirms replication under `durability sync`).
        let has_role = !session.is_replica || session.check().await.is_some();
        Ok(server.filter(|_| has_role))
    }

    async fn connect(&self, client: &Client, Target { session, lease }: &Target) -> Option<Stream> {
        let upstream = &self.servers.upstream;
        let Some(with_master) = &self.handshakes else {
            return upstream.connect(&session.address).await.ok();
        };
        let (handshakes, arrived) = (
            lease.as_ref().map_or(with_master, |lease| &lease.0.handshakes),
            Moment::now(),
        );
        let turn = handshakes.acquire(session.route.down_after_ms).await;
        // Handshakes for clients that have timed out would make their next attempts time out too.
        if arrived.elapsed() >= RETRY && client.has_hung_up() {
            return None;
        }
        let session = self.same_server(session)?;
        let server = upstream.connect(&session.address).await.ok();
        spawn_local(turn.finish(server.is_some(), session));
        server
    }

    /// Whether a new connection has reached a master. Stepping down closes only the connections that precede it.
    pub(super) async fn is_master(&self, session: &Session) -> bool {
        let mut sessions = self.sessions.clone();
        if session.check().await.is_some() {
            return true;
        }
        // A stall or `CLIENT KILL` may have ended the control connection. The next one checks the role too.
        let is_back = |offer: &Offer| {
            offer
                .as_ref()
                .is_ok_and(|offer| offer.address == session.address && !offer.requests.is_closed())
        };
        matches!(
            timeout(self.master_wait, sessions.wait_for(is_back)).await,
            Ok(Ok(_))
        )
    }
}

/// Waits for the client's own close. Closing with unread requests would reset the connection, and could discard the last replies.
async fn close_gently(stream: &mut Stream) -> Option<u64> {
    stream.shutdown().await.ok()?;
    tokio::io::copy(stream, &mut tokio::io::sink()).await.ok()
}
