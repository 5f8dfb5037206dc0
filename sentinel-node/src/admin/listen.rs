//! Accepts connections to the admin port and limits the resources that they use.
//!
//! Clients, peers and Redis probes need the process's file descriptors, so the admin port gets a small fixed number, which
//! `clients/open_files.rs` reserves. At the limit, a new connection evicts the oldest one, so idle connections cannot lock
//! an operator out.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;

use crate::config::os_text;

use super::routes::{Admin, router};
use crate::deadlines::{HTTP_CONNECTION, HTTP_HEADER};
use crate::net::stream::close_after_input;

/// The limit on concurrent connections. Must stay below the 256 descriptors that are withheld from RESP clients.
const MAX_CONNECTIONS: usize = 64;
/// Real clients send less than 1 kB of headers.
const HEADER_BYTES: usize = 16 * 1024;
/// How long a closing connection may take to finish its current response.
const GRACE: Duration = Duration::from_secs(2);
/// An idle connection closes within this time of its eviction. If no slot is free by then, the next oldest is evicted.
const EVICTION_WAIT: Duration = Duration::from_millis(5);
/// Pause after `accept` failed (no descriptors left): long enough not to spin, short enough to recover.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The delay between attempts to bind a port that another process holds.
const BIND_RETRY: Duration = Duration::from_secs(5);

/// The TLS configuration, which is replaced when its files change.
type SharedTlsConfig = Arc<ArcSwap<ServerConfig>>;

/// Opens the listener.
///
/// # Errors
/// Returns a message for the log if the address cannot be bound.
pub async fn bind(address: SocketAddr) -> Result<TcpListener, String> {
    TcpListener::bind(address).await.map_err(|error| {
        format!(
            "Could not open the admin port {address}: {} (choose another admin-port, or disable it with admin-port 0)",
            os_text(&error)
        )
    })
}

/// Waits until another process has released the port, then calls [`serve`].
pub async fn serve_when_free(address: SocketAddr, tls: Option<SharedTlsConfig>, admin: Admin) {
    let stop = admin.context.stop.clone();
    let opened = async {
        loop {
            tokio::time::sleep(BIND_RETRY).await;
            if let Ok(listener) = bind(address).await {
                return listener;
            }
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        listener = opened => {
            tracing::info!("The admin port {address} is now open");
            serve(listener, tls, admin).await;
        }
    }
}

/// Serves the admin API until shutdown. With `tls`, each new connection uses the latest TLS configuration.
pub async fn serve(listener: TcpListener, tls: Option<SharedTlsConfig>, admin: Admin) {
    let stop = admin.context.stop.clone();
    serve_routes(listener, tls, router(admin), stop).await;
}

/// Serves any routes within the limits of the admin port.
pub(crate) async fn serve_routes(
    listener: TcpListener,
    tls: Option<SharedTlsConfig>,
    app: Router,
    stop: tokio_util::sync::CancellationToken,
) {
    let mut slots = ConnectionSlots::new(MAX_CONNECTIONS);
    tokio::select! {
        () = stop.cancelled() => {}
        () = accept(&listener, tls.as_ref(), &app, &mut slots) => {}
    }
    // Connections must not outlive the listener.
    slots.evict_all();
}

async fn accept(
    listener: &TcpListener,
    tls: Option<&SharedTlsConfig>,
    app: &Router,
    slots: &mut ConnectionSlots,
) {
    let mut failing = false;
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                failing = false;
                let slot = slots.acquire().await;
                // A connection that refuses this option still works.
                let _ = stream.set_nodelay(true);
                match tls.map(|config| TlsAcceptor::from(config.load_full())) {
                    None => tokio::spawn(connection(stream, from, app.clone(), slot)),
                    Some(acceptor) => tokio::spawn(tls_connection(stream, acceptor, from, app.clone(), slot)),
                };
            }
            Err(error) => {
                if !failing {
                    tracing::warn!("Accepting a connection to the admin port: {}", os_text(&error));
                }
                failing = true;
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// A connection slot, released on drop.
struct Permit {
    /// Cancelled to evict the connection.
    evicted: Arc<CancellationToken>,
    _permit: OwnedSemaphorePermit,
}

/// The connection slots and the open connections, oldest first.
struct ConnectionSlots {
    free: Arc<Semaphore>,
    open: VecDeque<Weak<CancellationToken>>,
}

impl ConnectionSlots {
    fn new(capacity: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(capacity)),
            open: VecDeque::new(),
        }
    }

    /// Acquires a slot, evicting the oldest connections if none is free.
    async fn acquire(&mut self) -> Permit {
        self.open.retain(|token| token.strong_count() > 0);
        let permit = loop {
            if let Ok(permit) = Arc::clone(&self.free).try_acquire_owned() {
                break permit;
            }
            if let Some(first) = self.open.pop_front().and_then(|token| token.upgrade()) {
                first.cancel();
            }
            let freed = Arc::clone(&self.free).acquire_owned();
            if let Ok(Ok(permit)) = tokio::time::timeout(EVICTION_WAIT, freed).await {
                break permit;
            }
        };
        let evicted = Arc::new(CancellationToken::new());
        self.open.push_back(Arc::downgrade(&evicted));
        Permit {
            evicted,
            _permit: permit,
        }
    }

    fn evict_all(&self) {
        let present = self.open.iter().filter_map(Weak::upgrade);
        present.for_each(|token| token.cancel());
    }
}

/// Serves a TLS connection. It is closed without a response if the handshake times out or is interrupted by eviction.
async fn tls_connection(
    stream: TcpStream,
    acceptor: TlsAcceptor,
    from: SocketAddr,
    app: Router,
    slot: Permit,
) {
    let handshake = tokio::time::timeout(HTTP_HEADER, acceptor.accept(stream));
    let accepted = tokio::select! {
        accepted = handshake => accepted,
        () = slot.evicted.cancelled() => return,
    };
    if let Ok(Ok(stream)) = accepted {
        connection(stream, from, app, slot).await;
    }
}

async fn connection(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    from: SocketAddr,
    app: Router,
    slot: Permit,
) {
    answer_requests(&mut stream, from, app, &slot).await;
    slot.evicted
        .run_until_cancelled(close_after_input(&mut stream))
        .await;
}

async fn answer_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    from: SocketAddr,
    app: Router,
    slot: &Permit,
) {
    let (app, had_request) = (TowerToHyperService::new(app), AtomicBool::new(false));
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(from);
        had_request.store(true, Ordering::Relaxed);
        app.call(request)
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HTTP_HEADER)
        .max_buf_size(HEADER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(served);
    tokio::select! {
        // An error means that the client disconnected or did not speak HTTP.
        _ = served.as_mut() => return,
        () = slot.evicted.cancelled() => {}
        () = tokio::time::sleep(HTTP_CONNECTION) => {}
    }
    // A connection that never sent a request has no response to finish.
    if had_request.load(Ordering::Relaxed) {
        served.as_mut().graceful_shutdown();
        let _ = tokio::time::timeout(GRACE, served).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn oldest_connection_is_evicted_at_the_limit() {
        let mut slots = ConnectionSlots::new(2);
        let (first, second) = (slots.acquire().await, slots.acquire().await);
        let evicted = Arc::clone(&first.evicted);
        // The first connection releases its slot when evicted.
        tokio::spawn(async move {
            evicted.cancelled().await;
            drop(first);
        });
        let third = slots.acquire().await;
        assert!(!second.evicted.is_cancelled() && !third.evicted.is_cancelled());
        // The second connection ignores its eviction, so the third is evicted as well.
        let evicted = Arc::clone(&third.evicted);
        tokio::spawn(async move {
            evicted.cancelled().await;
            drop(third);
        });
        slots.acquire().await;
        assert!(second.evicted.is_cancelled());
    }

    #[tokio::test]
    async fn closed_connections_are_forgotten() {
        let mut slots = ConnectionSlots::new(2);
        for _ in 0..10 {
            slots.acquire().await;
        }
        assert!(slots.open.len() <= 2);
    }
}
