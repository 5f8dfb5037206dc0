//! Wraps TCP, TLS and Unix listeners, and their accepted connections, in common types.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixSocket, UnixStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::config::os_text;
use crate::deadlines::{CLIENT_CLOSE, STEP};
use crate::net::stream::{Endpoint, Stream};

/// One open listener.
#[derive(Debug)]
pub(super) enum Listener {
    Tcp(TcpListener),
    Tls(TcpListener, SharedTlsConfig),
    Unix(UnixListener, SocketFile),
}

/// The most recently loaded TLS configuration.
#[derive(Clone)]
pub(super) struct SharedTlsConfig(pub(super) Arc<ArcSwap<ServerConfig>>);

impl std::fmt::Debug for SharedTlsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TlsRules")
    }
}

/// A connection right after `accept`.
#[derive(Debug)]
pub(super) enum Incoming {
    Tcp(TcpStream, SocketAddr),
    Tls(TcpStream, SocketAddr, SharedTlsConfig),
    Unix(UnixStream, Arc<str>),
}

impl Listener {
    pub(super) async fn accept(&self) -> io::Result<Incoming> {
        match self {
            Self::Tcp(listener) => {
                let (stream, addr) = listener.accept().await?;
                Ok(Incoming::Tcp(stream, addr))
            }
            Self::Tls(listener, config) => {
                let (stream, addr) = listener.accept().await?;
                Ok(Incoming::Tls(stream, addr, config.clone()))
            }
            Self::Unix(listener, file) => {
                let (stream, _) = listener.accept().await?;
                Ok(Incoming::Unix(stream, Arc::clone(&file.display_path)))
            }
        }
    }
}

impl Incoming {
    /// The client's address.
    pub(super) fn endpoint(&self) -> Endpoint {
        match self {
            Self::Tcp(_, addr) | Self::Tls(_, addr, _) => Endpoint::Ip(*addr),
            Self::Unix(_, path) => Endpoint::Unix(Arc::clone(path)),
        }
    }

    /// Tries to write `reply`, then closes. A TLS client gets nothing, because it could not read plain text.
    pub(super) fn refuse(self, reply: &[u8]) {
        let _ = match self {
            Self::Tcp(stream, _) => stream.try_write(reply),
            Self::Unix(stream, _) => stream.try_write(reply),
            Self::Tls(..) => Ok(0),
        };
    }
}

/// Performs the TLS handshake. The error is a message for the log.
pub(super) async fn handshake(stream: TcpStream, config: &SharedTlsConfig) -> Result<Stream, String> {
    let accept = TlsAcceptor::from(config.0.load_full()).accept(stream);
    match tokio::time::timeout(STEP, accept).await {
        Ok(Ok(stream)) => Ok(Stream::Tls(Box::new(stream.into()))),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no TLS handshake within {} s", STEP.as_secs())),
    }
}

/// Sends TLS `close_notify`, so that the client knows the stream was not truncated. Does nothing without TLS.
pub(super) async fn close_tls(stream: &mut Stream) {
    if stream.needs_flush() {
        let _ = tokio::time::timeout(CLIENT_CLOSE, stream.shutdown()).await;
    }
}

/// Writes a last reply and closes.
pub(super) async fn refuse(mut stream: Stream, reply: &[u8]) {
    let last = async {
        stream.write_all(reply).await?;
        stream.flush().await?;
        stream.shutdown().await
    };
    let _ = tokio::time::timeout(CLIENT_CLOSE, last).await;
}

/// The file of a Unix socket; removed when dropped.
#[derive(Debug)]
pub(super) struct SocketFile {
    path: PathBuf,
    display_path: Arc<str>,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The file may have been removed manually.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Opens `unixsocket`. A stale socket file is removed, as in Redis, but one that still accepts connections is an error.
pub(super) fn listen_unix(path: &Path, mode: Option<u32>, backlog: u32) -> Result<Listener, String> {
    let failed = |error: &io::Error| {
        format!(
            "Failed opening Unix socket {}: bind: {}",
            path.display(),
            os_text(error)
        )
    };
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        return Err(failed(&io::ErrorKind::AddrInUse.into()));
    }
    let _ = std::fs::remove_file(path);
    let open = || -> io::Result<UnixListener> {
        let socket = UnixSocket::new_stream()?;
        socket.bind(path)?;
        let listener = socket.listen(backlog)?;
        if let Some(mode) = mode {
            use std::os::unix::fs::PermissionsExt as _;
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
        }
        Ok(listener)
    };
    let listener = open().map_err(|error| failed(&error))?;
    let file = SocketFile {
        path: path.to_path_buf(),
        display_path: Arc::from(path.display().to_string()),
    };
    Ok(Listener::Unix(listener, file))
}
