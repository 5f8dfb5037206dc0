//! One client: waits for a master, then copies bytes both ways. Each direction holds at most one chunk.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead as _, AsyncWriteExt as _, Interest, ReadBuf, ReadHalf, WriteHalf, split};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::net::stream::Stream;
use crate::tls::Tls;

use super::master::{Offer, Session};
use super::status;
use super::upstream::{Upstream, tune};

const CHUNK_BYTES: usize = 64 * 1024;
const HANDSHAKE: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(100);

thread_local! {
    /// All connections read into this, so an idle one needs no buffer.
    static CHUNK: RefCell<Vec<u8>> = RefCell::new(vec![0; CHUNK_BYTES]);
}

/// What all clients share.
pub(super) struct Front {
    pub(super) tls: Option<Tls>,
    pub(super) servers: Upstream,
    pub(super) sessions: watch::Receiver<Offer>,
    pub(super) hold: Duration,
}

impl Front {
    pub(super) async fn serve(self: Arc<Self>, client: TcpStream, _slot: OwnedSemaphorePermit) {
        let open = metrics::gauge!("sentinel_proxy_connections");
        open.increment(1);
        metrics::counter!("sentinel_proxy_connections_total").increment(1);
        // Boxed, because the handshakes need far more memory than an established connection.
        match Box::pin(self.open(client)).await {
            Ok((client, server, session)) => tokio::select! {
                biased;
                () = session.ended.cancelled() => status::dropped("master-lost"),
                () = forward(client, server, &session, self.hold) => {}
            },
            Err(reason) => status::dropped(reason),
        }
        open.decrement(1);
    }

    async fn open(&self, client: TcpStream) -> Result<(Stream, Stream, Session), &'static str> {
        tune(&client);
        let client = match &self.tls {
            None => Stream::Tcp(client),
            Some(tls) => {
                let secured = timeout(
                    HANDSHAKE,
                    TlsAcceptor::from(tls.server().load_full()).accept(client),
                )
                .await;
                Stream::Tls(Box::new(secured.ok().and_then(Result::ok).ok_or("tls")?.into()))
            }
        };
        let (server, session) = timeout(self.hold, self.reach_master(&client))
            .await
            .ok()
            .flatten()
            .ok_or("no-master")?;
        Ok((client, server, session))
    }

    /// Gives up if the client leaves while it is held: it has given up on its commands, and may have retried them.
    async fn reach_master(&self, client: &Stream) -> Option<(Stream, Session)> {
        let mut sessions = self.sessions.clone();
        loop {
            let offer = sessions.borrow_and_update().clone();
            if let Ok(session) = offer
                && let Some(Ok(server)) = session
                    .ended
                    .run_until_cancelled(self.servers.connect(&session.address))
                    .await
            {
                return Some((server, session));
            }
            timeout(RETRY, sessions.changed()).await.unwrap_or(Ok(())).ok()?;
            if client
                .tcp()?
                .ready(Interest::READABLE | Interest::WRITABLE)
                .await
                .ok()?
                .is_read_closed()
            {
                return None;
            }
        }
    }
}

/// After the requests have ended, the remaining replies get `linger` to arrive.
async fn forward(client: Stream, server: Stream, session: &Session, linger: Duration) {
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) = (split(client), split(server));
    let requests = async {
        while let Some(chunk) = read(&mut from_client).await
            && write(&mut to_server, &chunk).await.is_ok()
        {}
        let _ = to_server.shutdown().await;
        sleep(linger).await;
    };
    let replies = async {
        while let Some(chunk) = read(&mut from_server).await
            && session.confirm().await
            && write(&mut to_client, &chunk).await.is_ok()
        {}
        let _ = timeout(HANDSHAKE, to_client.shutdown()).await;
    };
    tokio::select! { biased; () = replies => {} () = requests => {} }
}

/// The next chunk; `None` once the connection has ended.
async fn read(from: &mut ReadHalf<Stream>) -> Option<Vec<u8>> {
    poll_fn(|cx| {
        CHUNK.with_borrow_mut(|chunk| {
            let mut chunk = ReadBuf::new(chunk);
            let result = ready!(Pin::new(&mut *from).poll_read(cx, &mut chunk));
            Poll::Ready((result.is_ok() && !chunk.filled().is_empty()).then(|| chunk.filled().to_vec()))
        })
    })
    .await
}

async fn write(to: &mut WriteHalf<Stream>, chunk: &[u8]) -> io::Result<()> {
    to.write_all(chunk).await?;
    to.flush().await
}
