//! Provides one stream type for plain TCP, TLS and Unix socket connections.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf, copy, sink};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsStream;

use crate::deadlines::STEP;

/// The most input that is discarded before a connection is closed.
const MAX_DISCARDED_BYTES: u64 = 128 << 20;

/// Ends the output, and discards what the peer is still sending. Closing with unread input would reset the connection, and the peer
/// would never see why its request was refused.
pub(crate) async fn close_after_input(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let discard = async {
        let _ = stream.shutdown().await;
        copy(&mut stream.take(MAX_DISCARDED_BYTES), &mut sink()).await
    };
    let _ = tokio::time::timeout(STEP, discard).await;
}

/// A connection, established and past the TLS handshake.
#[derive(Debug)]
pub enum Stream {
    /// Plain TCP.
    Tcp(TcpStream),
    /// TLS over TCP; boxed because its state is large and most connections are plain.
    Tls(Box<TlsStream<TcpStream>>),
    /// A Unix socket, accepted on this path.
    Unix(UnixStream, Arc<str>),
    /// The TLS session between two sentinels, inside the connection that one of them has upgraded.
    Tunnel(Box<TlsStream<Stream>>),
}

impl Stream {
    pub(crate) fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Tcp(stream) => Some(stream),
            Self::Tls(stream) => Some(stream.get_ref().0),
            Self::Tunnel(stream) => stream.get_ref().0.tcp(),
            Self::Unix(..) => None,
        }
    }

    /// Whether written bytes may stay buffered until a flush.
    #[must_use]
    pub fn needs_flush(&self) -> bool {
        matches!(self, Self::Tls(_) | Self::Tunnel(_))
    }

    /// Whether the connection uses TLS.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Whether the peer presented a certificate that the handshake verified.
    #[must_use]
    pub fn has_verified_certificate(&self) -> bool {
        match self {
            Self::Tls(stream) => stream.get_ref().1.peer_certificates().is_some(),
            Self::Tcp(_) | Self::Unix(..) | Self::Tunnel(_) => false,
        }
    }

    /// Moves a plain TCP stream to the current runtime. A socket cannot be extracted from TLS, so other streams stay on their
    /// original runtime, which must outlive them.
    ///
    /// # Errors
    /// When there are no descriptors left; the connection is gone.
    pub fn move_to_current_runtime(self) -> io::Result<Self> {
        match self {
            Self::Tcp(stream) => Ok(Self::Tcp(TcpStream::from_std(stream.into_std()?)?)),
            other => Ok(other),
        }
    }

    /// Address of this end; `None` = a Unix socket, or the connection is gone.
    #[must_use]
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.tcp().and_then(|stream| stream.local_addr().ok())
    }

    /// Address of the other end; `None` = a Unix socket, or the connection is gone.
    #[must_use]
    pub fn peer_addr(&self) -> Option<SocketAddr> {
        self.tcp().and_then(|stream| stream.peer_addr().ok())
    }

    /// This end as CLIENT LIST shows it; `None` = the connection is gone.
    #[must_use]
    pub fn local_end(&self) -> Option<Endpoint> {
        match self {
            Self::Unix(_, path) => Some(Endpoint::Unix(Arc::clone(path))),
            other => other.local_addr().map(Endpoint::Ip),
        }
    }

    /// Its file descriptor.
    #[must_use]
    pub fn descriptor(&self) -> Option<i32> {
        match self {
            Self::Unix(stream, _) => Some(stream.as_raw_fd()),
            other => other.tcp().map(AsRawFd::as_raw_fd),
        }
    }

    /// Sets `TCP_NODELAY`. Errors are ignored, because the connection also works without it.
    pub fn set_nodelay(&self) {
        if let Some(stream) = self.tcp() {
            let _ = stream.set_nodelay(true);
        }
    }
}

impl From<TcpStream> for Stream {
    fn from(stream: TcpStream) -> Self {
        Self::Tcp(stream)
    }
}

impl AsyncRead for Stream {
    #[inline]
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Unix(stream, _) => Pin::new(stream).poll_read(cx, buf),
            // Frames carry their length, so a peer that ends without `close_notify` has truncated nothing unnoticed.
            Self::Tunnel(stream) => match Pin::new(stream).poll_read(cx, buf) {
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    Poll::Ready(Ok(()))
                }
                other => other,
            },
        }
    }
}

impl AsyncWrite for Stream {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Unix(stream, _) => Pin::new(stream).poll_write(cx, buf),
            Self::Tunnel(stream) => Pin::new(stream).poll_write(cx, buf),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Self::Unix(stream, _) => Pin::new(stream).poll_flush(cx),
            Self::Tunnel(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Unix(stream, _) => Pin::new(stream).poll_shutdown(cx),
            Self::Tunnel(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

/// One end of a client connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Endpoint {
    /// TCP, with or without TLS.
    Ip(SocketAddr),
    /// The path of the Unix socket: both ends have it, as in Redis.
    Unix(Arc<str>),
}

impl Endpoint {
    /// The IP address; `None` = a Unix socket.
    #[must_use]
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Ip(address) => Some(address.ip().to_canonical()),
            Self::Unix(_) => None,
        }
    }

    /// Whether this is a loopback address or a Unix socket.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.ip().is_none_or(|ip| ip.is_loopback())
    }
}

impl fmt::Display for Endpoint {
    /// `ip:port`, or `path:0`, as CLIENT LIST shows it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "{path}:0"),
        }
    }
}
