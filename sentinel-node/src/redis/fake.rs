//! Test helpers: a scripted Redis server, and a recorder for a link's reports.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt as _;
use sentinel_core::commit::GroupOptions;
use sentinel_core::observe::monitor::MonitorInput;
use sentinel_proto::resp::{FrameDecoder, Limits};
use sentinel_proto::{HostPort, MasterName, SentinelId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::hello::{HelloEvent, HelloPort, ReceivedHello};
use super::link::{LinkPorts, LinkSettings};
use crate::net::outgoing::Outgoing;

/// The timeout for every wait.
pub(super) const DEADLINE: Duration = Duration::from_secs(20);

pub(super) async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future)
        .await
        .expect("it should have happened by now")
}

pub(super) struct FakeServer {
    listener: TcpListener,
}

impl FakeServer {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self { listener }
    }

    pub(super) fn address(&self) -> HostPort {
        HostPort::from(self.listener.local_addr().unwrap())
    }

    pub(super) fn settings(&self) -> LinkSettings {
        let id = SentinelId::from_bytes([1; 20]);
        LinkSettings::new(
            self.address(),
            &GroupOptions::with_quorum(1),
            &id,
            &Outgoing::default(),
        )
    }

    pub(super) async fn accept(&self) -> Peer {
        let (stream, _) = in_time(self.listener.accept()).await.unwrap();
        Peer {
            stream,
            decoder: FrameDecoder::new(Limits::CLIENT),
            buffer: BytesMut::new(),
        }
    }

    /// Accepts a connection and its `CLIENT SETNAME`.
    pub(super) async fn accept_named(&self, role: &str) -> Peer {
        let mut peer = self.accept().await;
        peer.expect(&["CLIENT", "SETNAME", &format!("sentinel-01010101-{role}")])
            .await;
        peer.send("+OK\r\n").await;
        peer
    }
}

/// The server's side of a connection.
pub(super) struct Peer {
    stream: TcpStream,
    decoder: FrameDecoder,
    buffer: BytesMut,
}

impl Peer {
    /// The next request; `None` = the connection was closed.
    pub(super) async fn next(&mut self) -> Option<Vec<String>> {
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.buffer).unwrap() {
                let words = frame.elements().unwrap().iter();
                return Some(words.map(|word| word.as_str().unwrap().to_owned()).collect());
            }
            match in_time(self.stream.read_buf(&mut self.buffer)).await {
                Ok(length) if length > 0 => {}
                _ => return None,
            }
        }
    }

    pub(super) async fn expect(&mut self, words: &[&str]) {
        assert_eq!(self.next().await.unwrap_or_default(), words);
    }

    pub(super) async fn send(&mut self, text: &str) {
        self.stream.write_all(text.as_bytes()).await.unwrap();
    }
}

/// What a link reports.
pub(super) struct Reports {
    pub(super) inputs: mpsc::UnboundedReceiver<MonitorInput>,
    pub(super) hello_events: mpsc::UnboundedReceiver<HelloEvent>,
}

impl Reports {
    pub(super) fn new() -> (LinkPorts, Self) {
        let (input, inputs) = mpsc::unbounded_channel();
        let (one, hello_events) = mpsc::unbounded_channel();
        let hellos = HelloPort {
            master: master(),
            sink: Arc::new(move |notice| drop(one.send(notice))),
            reception_changed: Arc::new(|| {}),
        };
        let deliver = Arc::new(move |notice| {
            let _ = input.send(notice);
            std::future::ready(()).boxed()
        });
        let hellos = Arc::new(hellos);
        (LinkPorts { deliver, hellos }, Self { inputs, hello_events })
    }

    pub(super) async fn input(&mut self) -> MonitorInput {
        in_time(self.inputs.recv()).await.unwrap()
    }

    /// The next event, skipping the `LocalIp` event with which each connection starts.
    pub(super) async fn hello_event(&mut self) -> HelloEvent {
        loop {
            match in_time(self.hello_events.recv()).await.unwrap() {
                HelloEvent::LocalIp(_) => {}
                other => return other,
            }
        }
    }

    pub(super) async fn hello_payload(&mut self) -> String {
        match self.hello_event().await {
            HelloEvent::Received(ReceivedHello { payload, .. }) => payload,
            other => panic!("{other:?}"),
        }
    }
}

pub(super) fn master() -> MasterName {
    MasterName::new("m").unwrap()
}

/// A RESP3 push on the hello channel.
pub(super) fn pushed(payload: &str) -> String {
    format!(
        ">3\r\n$7\r\nmessage\r\n$18\r\n__sentinel__:hello\r\n${}\r\n{payload}\r\n",
        payload.len()
    )
}
