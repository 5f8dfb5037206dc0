//! Subscribes to hellos over a dedicated RESP2 connection, for a group in which no probe connection can receive them.
//!
//! After subscribing it sends only an occasional PING, to detect a connection that died silently.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use sentinel_proto::hello::HELLO_CHANNEL;
use sentinel_proto::resp::{Frame, FrameDecoder, Limits, Protocol};
use sentinel_proto::{HostPort, MasterName};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use super::hello::{HelloEvent, HelloSink, ReceivedHello, payload};
use super::link::LinkSettings;
use crate::deadlines::HELLO_SILENCE;
use crate::net::stream::Stream;

/// Pause between two attempts.
const RETRY: Duration = Duration::from_secs(2);
/// The pause after a permission error, which is unlikely to clear soon. Each attempt adds to the server's ACL LOG.
const RETRY_REFUSED: Duration = Duration::from_secs(60);
/// A hello has some two hundred bytes.
const LIMITS: Limits = Limits {
    max_args: 16,
    max_bulk_bytes: 64 * 1024,
    max_inline_bytes: 64 * 1024,
    max_depth: 2,
    max_total: 128 * 1024,
};

/// A running listener; ends when dropped.
#[derive(Debug)]
pub struct HelloLink {
    settings: LinkSettings,
    task: AbortHandle,
}

impl HelloLink {
    /// Subscribes on the server in `settings`, which belongs to the group of `master`. Reconnects after failures.
    #[must_use]
    pub fn start(
        settings: LinkSettings,
        master: MasterName,
        runtime: &Handle,
        sink: HelloSink,
        failed: OnFailure,
    ) -> Self {
        let (own_settings, mut failing) = (settings.clone(), false);
        let task = runtime.spawn(async move {
            let on_hello = |payload| {
                sink(HelloEvent::Received(ReceivedHello {
                    master: master.clone(),
                    server: own_settings.address.clone(),
                    payload,
                }));
            };
            loop {
                let error = listen(&own_settings, on_hello, &mut failing).await;
                let is_refused = error.to_string().starts_with("NOPERM");
                // Report only the first of consecutive failures.
                if !std::mem::replace(&mut failing, true) {
                    failed(&error.to_string());
                }
                tokio::time::sleep(if is_refused { RETRY_REFUSED } else { RETRY }).await;
            }
        });
        Self {
            settings,
            task: task.abort_handle(),
        }
    }

    /// The server.
    #[must_use]
    pub fn address(&self) -> &HostPort {
        &self.settings.address
    }

    /// Whether it listens with these settings.
    #[must_use]
    pub fn uses(&self, settings: &LinkSettings) -> bool {
        self.settings == *settings
    }
}

impl Drop for HelloLink {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Called with the reason when the connection fails, and not again until it has worked.
pub type OnFailure = Arc<dyn Fn(&str) + Send + Sync>;

/// Runs until the connection ends, and returns the reason.
async fn listen(settings: &LinkSettings, on_hello: impl Fn(String), failing: &mut bool) -> io::Error {
    let connected = tokio::time::timeout(settings.reply_timeout, subscribe(settings)).await;
    let mut stream = match connected {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return error,
        Err(_) => return io::ErrorKind::TimedOut.into(),
    };
    let (mut decoder, mut buffer, mut ping_sent) =
        (FrameDecoder::new(LIMITS), BytesMut::with_capacity(1024), false);
    loop {
        match decoder.decode(&mut buffer) {
            Ok(Some(Frame::Error(text))) => {
                return io::Error::other(String::from_utf8_lossy(&text).into_owned());
            }
            Ok(Some(frame)) => {
                *failing = false;
                if let Some(payload) = payload(&frame) {
                    on_hello(payload);
                }
                continue;
            }
            Ok(None) => {}
            Err(error) => return io::Error::other(error.to_string()),
        }
        match tokio::time::timeout(HELLO_SILENCE, stream.read_buf(&mut buffer)).await {
            Ok(Ok(0)) => return io::ErrorKind::UnexpectedEof.into(),
            Ok(Ok(_)) => ping_sent = false,
            Ok(Err(error)) => return error,
            Err(_) if ping_sent => return io::ErrorKind::TimedOut.into(),
            Err(_) => {
                ping_sent = true;
                if let Err(error) = stream.write_all(&encoded(&[settings.name("PING")])).await {
                    return error;
                }
            }
        }
    }
}

async fn subscribe(settings: &LinkSettings) -> io::Result<Stream> {
    let LinkSettings {
        address, outgoing, ..
    } = settings;
    let stream = outgoing.tcp(&address.host, address.port).await?;
    let mut stream = outgoing.secure(stream).await?;
    let name = format!("sentinel-{}-pubsub", settings.short_id);
    if let Some(password) = &settings.password {
        let mut words = vec![settings.name("AUTH")];
        words.extend(settings.user.as_deref());
        words.push(password);
        stream.write_all(&encoded(&words)).await?;
        expect_reply(&mut stream).await?;
    }
    stream
        .write_all(&encoded(&[settings.name("CLIENT"), "SETNAME", &name]))
        .await?;
    // A user that may not name its connection can still subscribe.
    let _ = expect_reply(&mut stream).await?;
    stream
        .write_all(&encoded(&[settings.name("SUBSCRIBE"), HELLO_CHANNEL]))
        .await?;
    Ok(stream)
}

/// Reads one line byte by byte, so that it consumes nothing of the next reply.
async fn expect_reply(stream: &mut Stream) -> io::Result<String> {
    let mut line = Vec::new();
    while !line.ends_with(b"\n") && line.len() < LIMITS.max_inline_bytes {
        line.push(stream.read_u8().await?);
    }
    Ok(String::from_utf8_lossy(&line).into_owned())
}

fn encoded(words: &[&str]) -> bytes::Bytes {
    Frame::command(words).to_bytes(Protocol::Resp2)
}

#[cfg(test)]
mod tests {
    use sentinel_core::commit::GroupOptions;
    use sentinel_proto::SentinelId;
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;

    use super::*;
    use crate::net::outgoing::Outgoing;
    use crate::redis::hello::MAX_PAYLOAD;

    /// The fake server sends an oversized message and a hello, then closes the connection.
    #[tokio::test]
    async fn hellos_are_received_before_and_after_a_reconnect() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut options = GroupOptions::with_quorum(1);
        (options.auth_user, options.auth_pass) = (Some("u".to_owned()), Some("p w".to_owned()));
        let address = HostPort::from(listener.local_addr().unwrap());
        let id = SentinelId::from_bytes([1; 20]);
        let settings = LinkSettings::new(address.clone(), &options, &id, &Outgoing::default());
        let (sender, mut heard) = mpsc::unbounded_channel();
        let (failure, mut failures) = mpsc::unbounded_channel();
        let link = HelloLink::start(
            settings,
            MasterName::new("m").unwrap(),
            &Handle::current(),
            Arc::new(move |notice| sender.send(notice).unwrap()),
            Arc::new(move |why| failure.send(why.to_owned()).unwrap()),
        );
        for _ in 0..2 {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut received = String::new();
            let mut buffer = [0; 1024];
            while !received.contains(HELLO_CHANNEL) {
                let length = stream.read(&mut buffer).await.unwrap();
                received.push_str(&String::from_utf8_lossy(&buffer[..length]));
                if !received.contains("SUBSCRIBE") {
                    stream.write_all(b"+OK\r\n").await.unwrap();
                }
            }
            assert!(received.contains("$3\r\np w\r\n"), "{received}");
            assert!(received.contains("sentinel-01010101-pubsub"), "{received}");
            let text = format!("::1,26379,{},3,mymaster,127.0.0.1,6380,2", "ab".repeat(20));
            let long = "x".repeat(MAX_PAYLOAD + 1);
            for payload in [&long, &text] {
                let message = Frame::bulks(["message", HELLO_CHANNEL, payload.as_str()]);
                stream
                    .write_all(&message.to_bytes(Protocol::Resp2))
                    .await
                    .unwrap();
            }
            let expected = ReceivedHello {
                master: MasterName::new("m").unwrap(),
                server: address.clone(),
                payload: text,
            };
            assert_eq!(heard.recv().await, Some(HelloEvent::Received(expected)));
        }
        assert!(failures.recv().await.is_some());
        drop(link);
    }
}
