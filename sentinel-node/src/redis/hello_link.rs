//! Subscribes to hellos over a dedicated RESP2 connection, for a group in which no probe connection can receive them.
//!
//! After subscribing it sends only an occasional PING, to detect a connection that died silently.

use std::sync::Arc;
use std::time::Duration;

use sentinel_proto::hello::HELLO_CHANNEL;
use sentinel_proto::{HostPort, MasterName};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use super::connect::connect_pipelined;
use super::hello::{HelloEvent, HelloSink, ReceivedHello, payload};
use super::link::LinkSettings;
use super::pipeline::Incoming;
use super::reply::frame_error;
use crate::deadlines::HELLO_SILENCE;

/// Pause between two attempts.
const RETRY: Duration = Duration::from_secs(2);
/// The pause after a permission error, which is unlikely to clear soon. Each attempt adds to the server's ACL LOG.
const RETRY_REFUSED: Duration = Duration::from_secs(60);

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
                let error = listen(&own_settings, &sink, on_hello, &mut failing).await;
                let is_refused = error.starts_with("NOPERM");
                // Report only the first of consecutive failures.
                if !std::mem::replace(&mut failing, true) {
                    failed(&error);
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

/// Publishes a hello on a server that has no monitor. A failure is ignored, because hellos are repeated.
pub async fn publish_once(settings: LinkSettings, payload: Arc<str>) {
    let publish = async {
        let (mut connection, _) = connect_pipelined(&settings, "cmd", settings.reply_timeout).await?;
        connection
            .ask(&[settings.name("PUBLISH"), HELLO_CHANNEL, &payload])
            .await
    };
    let _ = tokio::time::timeout(crate::deadlines::STEP, publish).await;
}

/// Called with the reason when the connection fails, and not again until it has worked.
pub type OnFailure = Arc<dyn Fn(&str) + Send + Sync>;

/// Runs until the connection ends, and returns the reason.
async fn listen(
    settings: &LinkSettings,
    sink: &HelloSink,
    on_hello: impl Fn(String),
    failing: &mut bool,
) -> String {
    let mut connection = match connect_pipelined(settings, "pubsub", settings.reply_timeout).await {
        Ok((connection, _)) => connection,
        Err((_, why)) => return why,
    };
    // After a move of all hosts, this is the only connection that shows the new address.
    if let Some(ip) = connection.local_ip() {
        sink(HelloEvent::LocalIp(ip));
    }
    connection.queue(&[settings.name("SUBSCRIBE"), HELLO_CHANNEL]);
    let mut ping_sent = false;
    loop {
        let hello = match tokio::time::timeout(HELLO_SILENCE, connection.next()).await {
            Ok(Ok(Incoming::Hello(hello))) => Some(hello),
            Ok(Ok(Incoming::Reply(frame) | Incoming::Push(frame))) => match frame_error(&frame) {
                Some(error) => return error,
                None => payload(&frame),
            },
            Ok(Err((_, why))) => return why,
            Err(_) if ping_sent => return "timed out".to_owned(),
            Err(_) => {
                ping_sent = true;
                connection.queue(&[settings.name("PING")]);
                continue;
            }
        };
        (*failing, ping_sent) = (false, false);
        hello.into_iter().for_each(&on_hello);
    }
}

#[cfg(test)]
mod tests {
    use sentinel_core::commit::GroupOptions;
    use sentinel_proto::SentinelId;
    use sentinel_proto::resp::{Frame, Protocol};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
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
            assert_eq!(
                heard.recv().await,
                Some(HelloEvent::LocalIp([127, 0, 0, 1].into()))
            );
            assert_eq!(heard.recv().await, Some(HelloEvent::Received(expected)));
        }
        assert!(failures.recv().await.is_some());
        drop(link);
    }
}
