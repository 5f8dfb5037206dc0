//! The listener of the admin port, and what it may take of the process.
//!
//! Descriptors are what clients, other sentinels and probes of Redis live on, so the admin port has a few of its own
//! and no more (`clients/open_files.rs` keeps them free). Whoever comes when all are taken gets the place of the one that came
//! first: connections that nobody uses cannot keep an operator out, however many there are.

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
use crate::deadlines::HTTP_HEADER;

/// Connections at a time; below the 256 descriptors that are kept from clients.
const CONNECTIONS: usize = 64;
/// Heads of real clients have less than 1 kB.
const HEADER_BYTES: usize = 16 * 1024;
/// A connection, with all its requests: whoever reads or writes slower than this is no dashboard.
const LIFETIME: Duration = Duration::from_secs(60);
/// To finish the answer that is on its way, when a connection has to go.
const GRACE: Duration = Duration::from_secs(2);
/// A connection that is asked to go and does nothing is gone within this time; if it is not, the next one is asked.
const ROOM_PATIENCE: Duration = Duration::from_millis(5);
/// Pause after `accept` failed (no descriptors left): long enough not to spin, short enough to recover.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Between two attempts to open a port that another process has.
const OPEN_PAUSE: Duration = Duration::from_secs(5);

/// What TLS is spoken by; exchanged when the files change.
type Rules = Arc<ArcSwap<ServerConfig>>;

/// Opens the listener.
///
/// # Errors
/// Text for the log.
pub async fn bind(address: SocketAddr) -> Result<TcpListener, String> {
    TcpListener::bind(address).await.map_err(|error| {
        format!(
            "Could not open the admin port {address}: {} (choose another admin-port, or disable it with admin-port 0)",
            os_text(&error)
        )
    })
}

/// Waits until another process has left the port, then serves as [`serve`] does.
pub async fn serve_when_free(address: SocketAddr, tls: Option<Rules>, admin: Admin) {
    let stop = admin.context.stop.clone();
    let opened = async {
        loop {
            tokio::time::sleep(OPEN_PAUSE).await;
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

/// Serves until the context is stopped; in TLS by the rules of the moment, if there are any.
pub async fn serve(listener: TcpListener, tls: Option<Rules>, admin: Admin) {
    let stop = admin.context.stop.clone();
    serve_routes(listener, tls, router(admin), stop).await;
}

/// Serves any routes within the limits of the admin port.
pub(crate) async fn serve_routes(
    listener: TcpListener,
    tls: Option<Rules>,
    app: Router,
    stop: tokio_util::sync::CancellationToken,
) {
    let mut guests = Guests::new(CONNECTIONS);
    tokio::select! {
        () = stop.cancelled() => {}
        () = accept(&listener, tls.as_ref(), &app, &mut guests) => {}
    }
    // Dropped with the listener: each connection is asked to go.
    guests.dismiss();
}

async fn accept(listener: &TcpListener, tls: Option<&Rules>, app: &Router, guests: &mut Guests) {
    let mut failing = false;
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                failing = false;
                let place = guests.place().await;
                // A connection that refuses this option still works.
                let _ = stream.set_nodelay(true);
                match tls.map(|rules| TlsAcceptor::from(rules.load_full())) {
                    None => tokio::spawn(connection(stream, from, app.clone(), place)),
                    Some(acceptor) => tokio::spawn(secured(stream, acceptor, from, app.clone(), place)),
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

/// The right to be connected, given back when dropped.
struct Permit {
    /// Cancelled when somebody else needs it.
    leave: Arc<CancellationToken>,
    _permit: OwnedSemaphorePermit,
}

/// Who is connected, the first to come first.
struct Guests {
    places: Arc<Semaphore>,
    present: VecDeque<Weak<CancellationToken>>,
}

impl Guests {
    fn new(places: usize) -> Self {
        Self {
            places: Arc::new(Semaphore::new(places)),
            present: VecDeque::new(),
        }
    }

    /// A place, at the expense of whoever has been there for longest.
    async fn place(&mut self) -> Permit {
        self.present.retain(|guest| guest.strong_count() > 0);
        let permit = loop {
            if let Ok(permit) = Arc::clone(&self.places).try_acquire_owned() {
                break permit;
            }
            if let Some(first) = self.present.pop_front().and_then(|guest| guest.upgrade()) {
                first.cancel();
            }
            let freed = Arc::clone(&self.places).acquire_owned();
            if let Ok(Ok(permit)) = tokio::time::timeout(ROOM_PATIENCE, freed).await {
                break permit;
            }
        };
        let leave = Arc::new(CancellationToken::new());
        self.present.push_back(Arc::downgrade(&leave));
        Permit {
            leave,
            _permit: permit,
        }
    }

    fn dismiss(&self) {
        let present = self.present.iter().filter_map(Weak::upgrade);
        present.for_each(|guest| guest.cancel());
    }
}

/// Who does not finish the handshake in time, or is asked to go meanwhile, gets no answer.
async fn secured(stream: TcpStream, acceptor: TlsAcceptor, from: SocketAddr, app: Router, place: Permit) {
    let handshake = tokio::time::timeout(HTTP_HEADER, acceptor.accept(stream));
    let accepted = tokio::select! {
        accepted = handshake => accepted,
        () = place.leave.cancelled() => return,
    };
    if let Ok(Ok(stream)) = accepted {
        connection(stream, from, app, place).await;
    }
}

async fn connection<S>(stream: S, from: SocketAddr, app: Router, place: Permit)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (app, asked) = (TowerToHyperService::new(app), AtomicBool::new(false));
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(from);
        asked.store(true, Ordering::Relaxed);
        app.call(request)
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HTTP_HEADER)
        .max_buf_size(HEADER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(served);
    tokio::select! {
        // Errors are those of the other side: it went away, or spoke no HTTP.
        _ = served.as_mut() => return,
        () = place.leave.cancelled() => {}
        () = tokio::time::sleep(LIFETIME) => {}
    }
    // Who never got as far as a request has nothing to wait for.
    if asked.load(Ordering::Relaxed) {
        served.as_mut().graceful_shutdown();
        let _ = tokio::time::timeout(GRACE, served).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_came_first_leaves_for_who_comes_when_all_places_are_taken() {
        let mut guests = Guests::new(2);
        let (first, second) = (guests.place().await, guests.place().await);
        let leave = Arc::clone(&first.leave);
        // It gives its place back when it is asked to.
        tokio::spawn(async move {
            leave.cancelled().await;
            drop(first);
        });
        let third = guests.place().await;
        assert!(!second.leave.is_cancelled() && !third.leave.is_cancelled());
        // One that does not go in time does not keep others waiting: the next one is asked.
        let leave = Arc::clone(&third.leave);
        tokio::spawn(async move {
            leave.cancelled().await;
            drop(third);
        });
        guests.place().await;
        assert!(second.leave.is_cancelled());
    }

    #[tokio::test]
    async fn who_has_left_is_forgotten() {
        let mut guests = Guests::new(2);
        for _ in 0..10 {
            guests.place().await;
        }
        assert!(guests.present.len() <= 2);
    }
}
