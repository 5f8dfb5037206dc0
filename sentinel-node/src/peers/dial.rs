//! Maintains the outgoing connection to one peer address, and reconnects with backoff.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use sentinel_proto::peer::PEER_VERSION;
use sentinel_proto::{HostPort, PublicKey};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::accept::{ASKS_FOR_TLS, TLS_REPLY};
use super::handshake::{Credentials, Ended, copied_key_warning};
use super::link::{self, Via};
use super::ports::DialResult;
use super::registry::Note;
use super::service::Shared;
use crate::net::stream::Stream;

/// Longest reply to `SENTINEL PEER`.
const MAX_REPLY_LINE: usize = 1024;

/// How a TLS server answers plain text: an alert, version 3.
const TLS_ALERT: &[u8] = &[0x15, 3];

/// How often to check whether the connection that made this one a duplicate still exists.
const DUPLICATE_WAIT: Duration = Duration::from_millis(500);

/// Handle of a dialing task.
#[derive(Debug)]
pub(super) struct Dialer {
    stopped: Arc<AtomicBool>,
    kick: Arc<Notify>,
}

impl Dialer {
    pub(super) fn start(shared: Arc<Shared>, address: HostPort) -> Self {
        let kick = Arc::new(Notify::new());
        let stopped = Arc::new(AtomicBool::new(false));
        tokio::spawn(dial_loop(
            shared,
            address,
            Arc::clone(&kick),
            Arc::clone(&stopped),
        ));
        Self { stopped, kick }
    }

    /// Ends the current backoff.
    pub(super) fn kick(&self) {
        self.kick.notify_one();
    }

    /// Ends the task after its current attempt or connection. The registry closes the connection.
    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
        self.kick.notify_one();
    }
}

async fn dial_loop(shared: Arc<Shared>, address: HostPort, kick: Arc<Notify>, stopped: Arc<AtomicBool>) {
    let timing = shared.settings.timing;
    let mut wait = timing.retry_first;
    while !stopped.load(Ordering::Relaxed) {
        let started = shared.clock.mono();
        let ended = attempt(&shared, &address).await.unwrap_or_else(|ended| ended);
        let result = match ended {
            Ended::Myself => Some(DialResult::Myself),
            Ended::Duplicate(key) => {
                notify(&shared, Note::Dialed(address.clone(), DialResult::Key(key))).await;
                wait_while_duplicate(&shared, &key, &stopped).await;
                continue;
            }
            Ended::Copied(copy_address) => {
                let text = copied_key_warning(&copy_address.to_string());
                notify(&shared, Note::Copied(copy_address, text.clone())).await;
                Some(DialResult::Refused(text))
            }
            Ended::Lost(reason) => {
                let lived = Duration::from_millis(shared.clock.mono().ms_since(started));
                let worked = lived >= timing.lost_after;
                // Keep backing off if the peer closes each connection at once.
                if worked {
                    wait = timing.retry_first;
                }
                (!worked).then_some(DialResult::Failed(reason))
            }
            Ended::Refused(reason) => Some(DialResult::Refused(format!(
                "no connection to the sentinel at {address}: {reason}"
            ))),
            Ended::Failed(reason) => Some(DialResult::Failed(reason)),
        };
        if let Some(result) = result {
            let is_own = result == DialResult::Myself;
            if !notify(&shared, Note::Dialed(address.clone(), result)).await || is_own {
                return;
            }
        }
        match timeout(wait, kick.notified()).await {
            Ok(()) => wait = timing.retry_first,
            Err(_) => wait = wait.saturating_mul(2).min(timing.retry_max),
        }
    }
}

/// Connects, and runs the connection until it ends.
async fn attempt(shared: &Arc<Shared>, address: &HostPort) -> Result<Ended, Ended> {
    let (settings, limit) = (&shared.settings, shared.settings.timing.connect_timeout);
    let (mut stream, reply, unread) = connect(shared, address, limit).await?;
    let mut credentials = Credentials {
        has_secret: settings.tls_authenticates && stream.is_tls(),
        ..Credentials::default()
    };
    match reply.as_str() {
        TLS_REPLY if unread.is_empty() => {
            let secured = timeout(limit, settings.key.tunnels.connect(stream)).await;
            let (tunnel, session) = secured
                .map_err(|_| Ended::Failed("no TLS handshake in time".to_owned()))?
                .map_err(handshake_failed)?;
            (stream, credentials.session) = (tunnel, Some(session));
        }
        // Release 0.6.0 without a password.
        "+OK" => {}
        other => {
            return Err(Ended::Refused(format!(
                "the handshake was refused: {}",
                explain(other)
            )));
        }
    }
    let via = Via::Dialed(address.clone());
    Ok(
        match link::run(Arc::clone(shared), stream, unread, via, credentials, None).await {
            Ended::Refused(why) if why.contains("NOAUTH") || why.contains("WRONGPASS") => {
                Ended::Refused(format!(
                    "as user '{}', {why} (set the same requirepass, or sentinel-user and sentinel-pass, on all sentinels)",
                    shared.live.load().secret.user().escape_debug()
                ))
            }
            ended => ended,
        },
    )
}

/// Returns false during shutdown.
async fn notify(shared: &Shared, note: Note) -> bool {
    shared.notes.send(note).await.is_ok()
}

async fn wait_while_duplicate(shared: &Shared, key: &PublicKey, stopped: &AtomicBool) {
    while !stopped.load(Ordering::Relaxed) {
        tokio::time::sleep(DUPLICATE_WAIT).await;
        let routes = shared.routes.load();
        let dialed = routes
            .get(key)
            .is_some_and(|l| l.iter().any(|l| l.is_open() && l.via.dialed().is_some()));
        if !dialed {
            return;
        }
    }
}

/// Connects and sends `SENTINEL PEER`. Returns the stream, the reply, and what came after it.
async fn connect(
    shared: &Shared,
    address: &HostPort,
    limit: Duration,
) -> Result<(Stream, String, BytesMut), Ended> {
    let outgoing = &shared.settings.outgoing;
    let failed = |e: std::io::Error| Ended::Failed(e.to_string());
    let timed_out = |step: &str| Ended::Failed(format!("{step} took longer than {} ms", limit.as_millis()));
    let stream = timeout(
        limit.min(crate::deadlines::CONNECT),
        outgoing.tcp(&address.host, address.port),
    )
    .await
    .map_err(|_| Ended::Failed("connecting timed out".to_owned()))?;
    if stream
        .as_ref()
        .is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
    {
        notify(shared, Note::PortClosed(address.clone())).await;
    }
    let stream = stream.map_err(failed)?;
    let _ = stream.set_nodelay(true);
    let mut stream = timeout(limit, outgoing.secure(stream, &address.host))
        .await
        .map_err(|_| tls_timed_out(limit))?
        .map_err(handshake_failed)?;
    timeout(limit, async {
        stream.write_all(&upgrade_request()).await?;
        stream.flush().await
    })
    .await
    .map_err(|_| timed_out("sending"))?
    .map_err(failed)?;
    let (line, unread) = timeout(limit, read_line(&mut stream))
        .await
        .map_err(|_| timed_out("the reply"))??;
    Ok((stream, line, unread))
}

/// A timeout suggests a plain-text port, which waits for the rest of what it takes for a request.
fn tls_timed_out(limit: Duration) -> Ended {
    let limit = limit.as_millis();
    Ended::Refused(format!(
        "the TLS handshake (is that its tls-port?) took longer than {limit} ms"
    ))
}

/// Invalid data means a configuration error, which will persist. Other errors may be transient.
fn handshake_failed(error: std::io::Error) -> Ended {
    match error.kind() {
        std::io::ErrorKind::InvalidData => Ended::Refused(error.to_string()),
        _ => Ended::Failed(error.to_string()),
    }
}

/// `SENTINEL PEER <version> <cluster ID>` as a RESP array. It never has a password.
fn upgrade_request() -> Vec<u8> {
    let version = PEER_VERSION.to_string();
    redis::cmd("SENTINEL")
        .arg(&["PEER", &version, ASKS_FOR_TLS])
        .get_packed_command()
}

async fn read_line(stream: &mut Stream) -> Result<(String, BytesMut), Ended> {
    let mut buf = BytesMut::with_capacity(256);
    loop {
        if let Some(end) = buf.windows(2).position(|w| w == b"\r\n") {
            let line = buf.split_to(end);
            let _ = buf.split_to(2);
            return Ok((String::from_utf8_lossy(&line).into_owned(), buf));
        }
        if buf.len() > MAX_REPLY_LINE {
            return Err(Ended::Refused("not a sentinel: the reply is too long".to_owned()));
        }
        match stream.read_buf(&mut buf).await {
            Ok(0) if buf.starts_with(TLS_ALERT) => {
                return Err(Ended::Refused(
                    "that port uses TLS: set 'tls-replication yes', or give its plain port in the 'sentinel peer' line"
                        .to_owned(),
                ));
            }
            Ok(0) => return Err(Ended::Failed("closed before the reply".to_owned())),
            Ok(_) => {}
            Err(e) => return Err(Ended::Failed(e.to_string())),
        }
    }
}

/// Appends a remedy to replies that lack one.
fn explain(reply: &str) -> String {
    let reply = reply.trim_start_matches('-');
    let lower = reply.to_ascii_lowercase();
    if lower.contains("unknown") {
        format!("{reply} (it is a Redis Sentinel that is not migrated yet, or no sentinel at all)")
    } else if lower.starts_with("noauth") {
        format!(
            "{reply} (it is a Redis Sentinel that is not migrated yet, or release 0.6.0, which connects to this sentinel by itself)"
        )
    } else {
        reply.to_owned()
    }
}
