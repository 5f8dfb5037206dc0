//! Opens connections to Redis servers and other sentinels, with the configured source address and TLS settings.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::FutureExt as _;
use sentinel_proto::MasterName;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use super::race::race;
use super::stream::Stream;
use crate::dns::Resolver;

/// The local settings of outgoing connections: source address, TLS and logins. Cheap to clone.
#[derive(Clone, Default)]
pub struct Outgoing {
    source: Option<IpAddr>,
    tls: Option<Arc<ArcSwap<ClientConfig>>>,
    resolver: Resolver,
    file_logins: Arc<ArcSwap<BTreeMap<MasterName, Login>>>,
}

/// `auth-user` and `auth-pass`.
pub type Login = (Option<String>, Option<String>);

impl fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing")
            .field("source", &self.source)
            .field("tls", &self.tls.is_some())
            .finish()
    }
}

impl PartialEq for Outgoing {
    /// Ignores reloaded certificates, which apply from the next connection on.
    fn eq(&self, other: &Self) -> bool {
        let tls = match (&self.tls, &other.tls) {
            (Some(a), Some(b)) => Arc::ptr_eq(a, b),
            (None, None) => true,
            _ => false,
        };
        tls && self.source == other.source
    }
}

impl Eq for Outgoing {}

impl Outgoing {
    /// `source` is `bind-source-addr`. `tls` is the configuration for `tls-replication yes`, or `None` for plain TCP.
    #[must_use]
    pub fn new(source: Option<IpAddr>, tls: Option<Arc<ArcSwap<ClientConfig>>>) -> Self {
        Self {
            source,
            tls,
            resolver: Resolver::default(),
            file_logins: Arc::default(),
        }
    }

    /// Sets the resolver. Without one, only IP addresses can be used.
    #[must_use]
    pub fn with_resolver(self, resolver: Resolver) -> Self {
        Self { resolver, ..self }
    }

    /// Sets the logins in this sentinel's file.
    #[must_use]
    pub fn with_file_logins(self, logins: BTreeMap<MasterName, Login>) -> Self {
        Self {
            file_logins: Arc::new(ArcSwap::from_pointee(logins)),
            ..self
        }
    }

    /// The login that this sentinel's file has for a master's servers.
    #[must_use]
    pub fn file_login(&self, master: &MasterName) -> Option<Login> {
        self.file_logins.load().get(master).cloned()
    }

    /// The passwords of those logins.
    pub(crate) fn file_passwords(&self) -> Vec<String> {
        let logins = self.file_logins.load();
        logins
            .values()
            .filter_map(|(_, password)| password.clone())
            .collect()
    }

    /// Replaces the password of each master's file login, in all clones.
    pub(crate) fn set_file_passwords(&self, passwords: &BTreeMap<MasterName, String>) {
        let mut logins = BTreeMap::clone(&self.file_logins.load());
        for (master, password) in passwords {
            logins.entry(master.clone()).or_default().1 = Some(password.clone());
        }
        self.file_logins.store(Arc::new(logins));
    }

    /// The host name resolver.
    #[must_use]
    pub fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// Connects to an address, or to the first IP of a name that answers. If the lookup is slow, what the name resolved to
    /// last is tried meanwhile.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn tcp(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        self.tcp_within(host, port, crate::deadlines::TASK).await
    }

    /// As [`Self::tcp`]. `limit` excludes the lookup that follows a connection, so a timeout means that nothing was accepted.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn tcp_within(&self, host: &str, port: u16, limit: Duration) -> io::Result<TcpStream> {
        if let Ok(ip) = host.parse() {
            return timeout(limit, self.tcp_to(SocketAddr::new(ip, port))).await?;
        }
        let connect = |ip| self.tcp_to(SocketAddr::new(ip, port)).boxed();
        let attempt = || {
            timeout(
                limit,
                race(self.resolver.ips(host), self.resolver.refreshed(host), connect),
            )
        };
        let (mut ip, mut stream) = attempt().await??;
        // Another server may have taken over the IP.
        if self.resolver.has_moved_from(host, ip).await {
            (ip, stream) = attempt().await??;
        }
        self.resolver.connected(host, ip);
        Ok(stream)
    }

    /// Connects to an address.
    ///
    /// # Errors
    /// As `connect(2)`; also when the source address cannot be used, or is of the other family.
    pub async fn tcp_to(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let Some(source) = self.source else {
            return TcpStream::connect(address).await;
        };
        let socket = if address.is_ipv6() {
            TcpSocket::new_v6()?
        } else {
            TcpSocket::new_v4()?
        };
        // Bind to port 0, because many connections share the source address.
        let named = |error: io::Error| {
            io::Error::new(
                error.kind(),
                format!("cannot use bind-source-addr {source}: {error}"),
            )
        };
        socket.bind(SocketAddr::new(source, 0)).map_err(named)?;
        socket.connect(address).await
    }

    /// Begins TLS where it is configured. `host` is what was dialled.
    ///
    /// # Errors
    /// When the handshake fails.
    pub async fn secure(&self, stream: TcpStream, host: &str) -> io::Result<Stream> {
        let Some(tls) = &self.tls else {
            return Ok(Stream::Tcp(stream));
        };
        let name = ServerName::try_from(host.to_owned()).unwrap_or(stream.peer_addr()?.ip().into());
        let stream = TlsConnector::from(tls.load_full())
            .connect(name, stream)
            .await
            .map_err(|error| explain(&error))?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }
}

/// Marks the error as a TLS failure, and adds a hint if the server replied in plain text.
fn explain(error: &io::Error) -> io::Error {
    let text = error.to_string();
    let hint = if text.contains("InvalidContentType") {
        " (it answers in plain text: is that its tls-port?)"
    } else {
        ""
    };
    io::Error::new(error.kind(), format!("TLS handshake failed: {text}{hint}"))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn connections_use_the_source_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let outgoing = Outgoing::new(Some(IpAddr::from([127, 0, 0, 7])), None);
        let stream = outgoing.tcp("127.0.0.1", port).await.unwrap();
        let (_, from) = listener.accept().await.unwrap();
        assert_eq!(from.ip(), IpAddr::from([127, 0, 0, 7]));
        assert!(matches!(
            outgoing.secure(stream, "127.0.0.1").await.unwrap(),
            Stream::Tcp(_)
        ));
        let foreign = Outgoing::new(Some(IpAddr::from([192, 0, 2, 1])), None);
        let error = foreign.tcp("127.0.0.1", port).await.unwrap_err();
        assert!(
            error.to_string().contains("bind-source-addr 192.0.2.1"),
            "{error}"
        );
    }
}
