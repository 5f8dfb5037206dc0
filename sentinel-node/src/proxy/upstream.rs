//! Opens and authenticates the proxy's connections to servers and sentinels.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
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
use crate::redis::pipeline::{Incoming, PipelinedConnection};

const KEEPALIVE: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
#[error("it rejects the proxy's user or password")]
pub(super) struct Rejected;

#[derive(Clone)]
pub(super) enum Password {
    Fixed(String),
    File(PathBuf),
}

impl Password {
    /// The file takes precedence, and must be readable now.
    pub(super) fn new(text: &Option<String>, file: &Option<PathBuf>) -> Result<Self> {
        match file {
            Some(path) => read_password(path).map(|_| Self::File(path.clone())),
            None => Ok(Self::Fixed(text.clone().unwrap_or_default())),
        }
    }

    async fn get(&self) -> Result<String> {
        match self.clone() {
            Self::Fixed(text) => Ok(text),
            Self::File(path) => tokio::task::spawn_blocking(move || read_password(&path)).await?,
        }
    }
}

fn read_password(path: &Path) -> Result<String> {
    crate::config::read_password(path).map_err(|why| anyhow!(why))
}

#[derive(Clone)]
pub(super) struct Upstream {
    pub(super) outgoing: Outgoing,
    pub(super) user: Option<String>,
    pub(super) password: Password,
}

/// Keepalives free the slot of a peer that has vanished. The connection works without these options too.
pub(super) fn set_socket_options(stream: &TcpStream) {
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
        set_socket_options(&stream);
        Ok(timeout(STEP, self.outgoing.secure(stream, address))
            .await
            .context("no TLS handshake")??)
    }

    /// Opens a connection for the proxy's own commands. Also returns the address that it reached.
    pub(super) async fn log_in(&self, address: &str) -> Result<(PipelinedConnection, SocketAddr)> {
        let stream = self.connect(address).await?;
        let reached = stream.peer_addr().context("the connection was closed")?;
        let mut connection = PipelinedConnection::new(stream);
        let password = self.password.get().await?;
        let words = ["AUTH", self.user.as_deref().unwrap_or_default(), &password];
        let words: Vec<&str> = words.into_iter().filter(|word| !word.is_empty()).collect();
        if words.len() > 1 {
            // Other errors mean that no password is needed. They are not logged, because they can quote it.
            if has_code(&ask(&mut connection, &words, STEP).await?, "WRONGPASS") {
                bail!(Rejected);
            }
        }
        Ok((connection, reached))
    }
}

pub(super) fn has_code(reply: &Frame, code: &str) -> bool {
    reply.as_error().is_some_and(|error| error.starts_with(code))
}

pub(super) async fn ask(
    connection: &mut PipelinedConnection,
    words: &[&str],
    limit: Duration,
) -> Result<Frame> {
    connection.queue(words);
    timeout(limit, next(connection))
        .await
        .ok()
        .context("no answer in time")?
}

pub(super) async fn next(connection: &mut PipelinedConnection) -> Result<Frame> {
    match connection
        .next()
        .await
        .map_err(|(_, why)| anyhow!("the connection was closed ({why})"))?
    {
        Incoming::Reply(reply) => Ok(reply),
        Incoming::Push(_) | Incoming::Hello(_) => bail!("it sent an unexpected message"),
    }
}
