//! The proxy's connections to servers and sentinels.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use rustix::net::sockopt;
use sentinel_proto::resp::Frame;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::deadlines::STEP;
use crate::net::dial;
use crate::net::outgoing::Outgoing;
use crate::net::stream::Stream;
use crate::redis::dialogue::{Dialogue, Incoming};

const KEEPALIVE: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
#[error("it rejects the proxy's user or password")]
pub(super) struct Rejected;

#[derive(Clone)]
pub(super) struct Upstream {
    pub(super) outgoing: Outgoing,
    /// The arguments of `AUTH`, if any.
    pub(super) credentials: Vec<String>,
}

/// Keepalives free the slot of a peer that has vanished. The connection works without these options too.
pub(super) fn tune(stream: &TcpStream) {
    let _ = (
        stream.set_nodelay(true),
        sockopt::set_socket_keepalive(stream, true),
        sockopt::set_tcp_keepidle(stream, KEEPALIVE),
    );
}

impl Upstream {
    /// Connects without authenticating.
    pub(super) async fn connect(&self, address: &str) -> Result<Stream> {
        let stream = dial::connect(address).await?;
        tune(&stream);
        Ok(timeout(STEP, self.outgoing.secure(stream))
            .await
            .context("no TLS handshake")??)
    }

    /// Opens a connection for the proxy's own commands. Also returns the address that it reached.
    pub(super) async fn log_in(&self, address: &str) -> Result<(Dialogue, SocketAddr)> {
        let stream = self.connect(address).await?;
        let reached = stream.peer_addr().context("the connection was closed")?;
        let mut dialogue = Dialogue::new(stream);
        if !self.credentials.is_empty() {
            let words: Vec<&str> = std::iter::once("AUTH")
                .chain(self.credentials.iter().map(String::as_str))
                .collect();
            // Other errors mean that no password is needed. They are not logged, because they can quote it.
            if has_code(&ask(&mut dialogue, &words, STEP).await?, "WRONGPASS") {
                bail!(Rejected);
            }
        }
        Ok((dialogue, reached))
    }
}

pub(super) fn has_code(reply: &Frame, code: &str) -> bool {
    reply.as_error().is_some_and(|error| error.starts_with(code))
}

pub(super) async fn ask(dialogue: &mut Dialogue, words: &[&str], limit: Duration) -> Result<Frame> {
    dialogue.say(words);
    timeout(limit, next(dialogue))
        .await
        .ok()
        .context("no answer in time")?
}

pub(super) async fn next(dialogue: &mut Dialogue) -> Result<Frame> {
    match dialogue
        .next()
        .await
        .map_err(|(_, why)| anyhow!("the connection was closed ({why})"))?
    {
        Incoming::Reply(reply) => Ok(reply),
        Incoming::Push(_) | Incoming::Hello(_) => bail!("it sent an unexpected message"),
    }
}
