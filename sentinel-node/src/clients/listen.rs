//! Opens the RESP listeners and accepts connections, enforcing `maxclients` and `protected-mode`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use sentinel_proto::literal::literal_ip;
use sentinel_proto::reply::ErrorReply;
use sentinel_proto::resp::{Frame, Protocol};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio_rustls::rustls::ServerConfig;

use crate::config::{ADMIN_PORT_OFFSET, BindAddress};
use crate::net::stream::{Endpoint, Stream};

use super::connection;
use super::context::Context;
use super::sockets::{self, Incoming, Listener, SharedTlsConfig};

/// Pause after `accept` failed (no descriptors left): long enough not to spin, short enough to recover.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Open listeners.
#[derive(Debug)]
pub struct ClientListeners {
    runtime: Handle,
    listeners: Vec<Listener>,
    /// The local addresses of the TCP and TLS listeners.
    pub addresses: Vec<SocketAddr>,
}

/// Extra connections accepted from sentinels' addresses, so that clients that exhaust `maxclients` cannot cut this node
/// off from its cluster.
const RESERVED_PEERS: u32 = 64;

impl ClientListeners {
    /// Creates an empty set of listeners whose connections will run on `runtime`.
    #[must_use]
    pub fn on(runtime: &Handle) -> Self {
        Self {
            runtime: runtime.clone(),
            listeners: Vec::new(),
            addresses: Vec::new(),
        }
    }

    /// Listens on `port` at each `bind` address, with TLS if `tls` is given.
    ///
    /// # Errors
    /// Returns a message for the log if an address without a leading `-` cannot be bound, or if none can.
    pub fn tcp(
        &mut self,
        addresses: &[BindAddress],
        port: u16,
        backlog: u32,
        tls: Option<&Arc<ArcSwap<ServerConfig>>>,
    ) -> Result<(), String> {
        let _on = self.runtime.enter();
        for (listener, local) in open(addresses, port, backlog)? {
            self.addresses.push(local);
            self.listeners.push(match tls {
                Some(tls_config) => Listener::Tls(listener, SharedTlsConfig(Arc::clone(tls_config))),
                None => Listener::Tcp(listener),
            });
        }
        Ok(())
    }

    /// Opens `unixsocket` with the permissions of `unixsocketperm`.
    ///
    /// # Errors
    /// Returns a message for the log if the socket is in use or cannot be created.
    pub fn unix(&mut self, path: &Path, mode: Option<u32>, backlog: u32) -> Result<(), String> {
        let _on = self.runtime.enter();
        self.listeners.push(sockets::listen_unix(path, mode, backlog)?);
        Ok(())
    }

    /// Whether there is no listener.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.listeners.is_empty()
    }
}

fn open(
    addresses: &[BindAddress],
    port: u16,
    backlog: u32,
) -> Result<Vec<(TcpListener, SocketAddr)>, String> {
    let mut bound = Vec::new();
    for address in addresses {
        let opened =
            resolve_bind_host(&address.host).and_then(|ip| listen(SocketAddr::new(ip, port), backlog));
        match opened {
            Ok(listener) => bound.push(listener),
            Err(_) if address.optional => {}
            Err(reason) => {
                let other = port
                    .checked_sub(ADMIN_PORT_OFFSET)
                    .filter(|_| reason.contains("in use"));
                let hint = other.map(|other| format!(
                    ". If a sentinel on this host has port {other}, then {port} is its default admin port: set 'admin-port' in its file, or use another port here"
                ));
                return Err(format!(
                    "Could not create server TCP listening socket {}:{port}: {reason}{}",
                    address.host,
                    hint.unwrap_or_default()
                ));
            }
        }
    }
    if bound.is_empty() && !addresses.is_empty() {
        return Err(format!("Could not listen on any address, port {port}"));
    }
    Ok(bound)
}

/// Checks the listeners of a file without taking their ports, which a running sentinel may have. Returns warnings.
///
/// # Errors
/// No listener is configured, an address is not local, a port is used twice, or the Unix socket cannot be created.
pub(crate) fn check_listeners(config: &crate::config::Config) -> Result<Vec<String>, String> {
    let mut ports: Vec<u16> = [
        config.port,
        config.tls.port,
        config.sentinel.outside_port.unwrap_or(0),
    ]
    .into_iter()
    .filter(|port| *port != 0 && !config.bind.is_empty())
    .collect();
    if ports.is_empty() && config.unixsocket.is_none() {
        return Err(
            "Configured to not listen anywhere. Set port or tls-port, and bind to an address.".to_owned(),
        );
    }
    let is_local = |ip: IpAddr| std::net::TcpListener::bind((ip, 0)).is_ok();
    let required = config
        .bind
        .iter()
        .filter(|address| !address.optional && !ports.is_empty());
    let hosts = required.map(|address| ("bind", address.host.clone()));
    let admin = config.admin.port.filter(|port| *port != 0);
    let mut foreign = hosts.chain(admin.map(|_| ("admin-bind", config.admin.bind.to_string())));
    if let Some((directive, host)) = foreign.find(|(_, host)| !resolve_bind_host(host).is_ok_and(is_local)) {
        return Err(format!(
            "{directive} {host:?} is not an address of this host: correct it, or check the file on its own host"
        ));
    }
    let shares_address = |address: &BindAddress| {
        resolve_bind_host(&address.host).is_ok_and(|ip| {
            ip == config.admin.bind || ip.is_unspecified() || config.admin.bind.is_unspecified()
        })
    };
    ports.extend(admin.filter(|_| config.bind.iter().any(shares_address)));
    ports.sort_unstable();
    if let Some([port, _]) = ports.windows(2).find(|pair| pair.first() == pair.last()) {
        return Err(format!(
            "port {port} is used twice: give port, tls-port, outside-port and admin-port different numbers"
        ));
    }
    config.unixsocket.as_deref().map_or(Ok(Vec::new()), check_socket)
}

fn check_socket(path: &Path) -> Result<Vec<String>, String> {
    let refused = |why: String| format!("unixsocket {path:?} cannot be created: {why}. Choose another path");
    std::os::unix::net::SocketAddr::from_pathname(path)
        .map_err(|_| refused("the path is too long".to_owned()))?;
    match path.parent() {
        // A service manager may create the directory at startup.
        Some(folder) if !folder.is_dir() => Ok(vec![format!(
            "the directory of unixsocket, {}, must exist at the start",
            folder.display()
        )]),
        Some(folder) if !path.is_dir() => crate::config::check_writable(folder)
            .map(|()| Vec::new())
            .map_err(refused),
        _ => Err(refused("it is a directory".to_owned())),
    }
}

/// A host name resolves to its first IPv4 address, as in Redis.
fn resolve_bind_host(host: &str) -> Result<IpAddr, String> {
    match host {
        "*" => Ok(Ipv4Addr::UNSPECIFIED.into()),
        "::*" => Ok(Ipv6Addr::UNSPECIFIED.into()),
        host => {
            let found = literal_ip(host).or_else(|| {
                let mut all = (host, 0).to_socket_addrs().ok()?.map(|address| address.ip());
                all.find(IpAddr::is_ipv4)
            });
            found.ok_or_else(|| "Name or service not known".to_owned())
        }
    }
}

fn listen(address: SocketAddr, backlog: u32) -> Result<(TcpListener, SocketAddr), String> {
    let open = || -> std::io::Result<(TcpListener, SocketAddr)> {
        let socket = if address.is_ipv6() {
            let socket = TcpSocket::new_v6()?;
            // `::*` must not take the IPv4 addresses that `*` listens on.
            rustix::net::sockopt::set_ipv6_v6only(&socket, true)?;
            socket
        } else {
            TcpSocket::new_v4()?
        };
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let listener = socket.listen(backlog)?;
        let local = listener.local_addr()?;
        Ok((listener, local))
    };
    open().map_err(|error| crate::config::os_text(&error))
}

/// Accepts connections until the context is stopped. One task per listener; returns at once.
pub fn serve(context: &Arc<Context>, bound: ClientListeners) {
    tokio::spawn(super::rates::sample(Arc::clone(context)));
    for listener in bound.listeners {
        let context = Arc::clone(context);
        bound.runtime.spawn(async move {
            let stop = context.stop.clone();
            tokio::select! {
                () = stop.cancelled() => {}
                () = accept_loop(&context, &listener) => {}
            }
        });
    }
}

async fn accept_loop(context: &Arc<Context>, listener: &Listener) {
    let mut failing = false;
    loop {
        match listener.accept().await {
            Ok(incoming) => {
                failing = false;
                accept(context, incoming);
            }
            Err(error) => {
                if !failing {
                    tracing::warn!("Accepting client connection: {}", crate::config::os_text(&error));
                }
                failing = true;
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

fn accept(context: &Arc<Context>, incoming: Incoming) {
    let addr = incoming.endpoint();
    let counters = &context.counters;
    let connected = counters.connected.load(Ordering::Relaxed);
    let maxclients = context.settings.maxclients;
    let full = connected >= maxclients;
    let reserve_left = connected < maxclients.saturating_add(RESERVED_PEERS);
    let may_be_sentinel = || addr.ip().is_some_and(|ip| context.may_be_sentinel(ip));
    if full && !(reserve_left && may_be_sentinel()) {
        counters.rejected.fetch_add(1, Ordering::Relaxed);
        incoming.refuse(&text(ErrorReply::max_clients()));
        return;
    }
    let settings = &context.settings;
    let open = context.acl.users().default_user().takes_any_password();
    let denied = settings.protected_mode && open && !addr.is_local();
    if denied && !matches!(incoming, Incoming::Tls(..)) {
        counters.rejected.fetch_add(1, Ordering::Relaxed);
        incoming.refuse(&text(ErrorReply::protected_mode()));
        return;
    }
    counters.accepted.fetch_add(1, Ordering::Relaxed);
    // Counted here and not in the task, so that a burst cannot exceed the limit.
    counters.connected.fetch_add(1, Ordering::Relaxed);
    let (context, keepalive_s) = (Arc::clone(context), settings.tcp_keepalive_s);
    match incoming {
        Incoming::Tcp(stream, _) => {
            configure(&stream, keepalive_s);
            tokio::spawn(connection::serve(context, stream.into(), addr, full));
        }
        Incoming::Unix(stream, path) => {
            let stream = Stream::Unix(stream, path);
            tokio::spawn(connection::serve(context, stream, addr, full));
        }
        Incoming::Tls(stream, _, tls_config) => {
            configure(&stream, keepalive_s);
            tokio::spawn(serve_tls(context, stream, tls_config, addr, full, denied));
        }
    }
}

/// Runs the handshake in the connection's own task, so that a slow client does not block the accept loop.
async fn serve_tls(
    context: Arc<Context>,
    stream: TcpStream,
    tls_config: SharedTlsConfig,
    addr: Endpoint,
    full: bool,
    denied: bool,
) {
    // The handshake's future is large, so box it rather than keep its space for the connection's lifetime.
    let handshake = Box::pin(sockets::handshake(stream, &tls_config));
    let secured = tokio::select! {
        secured = handshake => secured,
        () = context.stop.cancelled() => Err("shutting down".to_owned()),
    };
    match secured {
        Ok(stream) if !denied => return connection::serve(context, stream, addr, full).await,
        Ok(stream) => {
            context.counters.rejected.fetch_add(1, Ordering::Relaxed);
            sockets::refuse(stream, &text(ErrorReply::protected_mode())).await;
        }
        Err(reason) => tracing::debug!("Error accepting a client connection: {reason} (addr={addr})"),
    }
    context.counters.connected.fetch_sub(1, Ordering::Relaxed);
}

fn text(reply: ErrorReply) -> Vec<u8> {
    Frame::from(reply).to_bytes(Protocol::Resp2).to_vec()
}

fn configure(stream: &TcpStream, keepalive_s: u32) {
    use rustix::net::sockopt;
    // A connection that refuses these options still works.
    let _ = stream.set_nodelay(true);
    if keepalive_s > 0 {
        let interval = Duration::from_secs(u64::from((keepalive_s / 3).max(1)));
        let _ = sockopt::set_socket_keepalive(stream, true);
        let _ = sockopt::set_tcp_keepidle(stream, Duration::from_secs(u64::from(keepalive_s)));
        let _ = sockopt::set_tcp_keepintvl(stream, interval);
        let _ = sockopt::set_tcp_keepcnt(stream, 3);
    }
}
