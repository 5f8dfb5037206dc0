//! Defines how links report hellos, the Pub/Sub messages by which sentinels find each other. Links do not parse the payload.

use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use sentinel_proto::hello::HELLO_CHANNEL;
use sentinel_proto::resp::Frame;
use sentinel_proto::{HostPort, MasterName};

/// The maximum size of a hello. Longer messages are dropped as they arrive.
pub const MAX_PAYLOAD: usize = 512;

/// A raw message from the hello channel. It is untrusted, because any client may have published it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceivedHello {
    /// The server's group. The message may be about another one.
    pub master: MasterName,
    /// The server.
    pub server: HostPort,
    /// At most [`MAX_PAYLOAD`] bytes.
    pub payload: String,
}

/// The outcome of a PUBLISH.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublishResult {
    /// The server accepted it.
    Published,
    /// The server's error, code first: `NOPERM ...`, `BUSY ...`.
    Refused(String),
    /// There was no reply, for this reason.
    Unreachable(String),
}

/// A link's report about hellos.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HelloEvent {
    /// A hello was received.
    Received(ReceivedHello),
    /// This node tried to publish a hello.
    Published {
        /// The group.
        master: MasterName,
        /// The server.
        server: HostPort,
        /// The outcome.
        result: PublishResult,
    },
    /// The local IP of a new connection to a server. Other sentinels on that network may reach this node there.
    LocalIp(IpAddr),
}

/// Receives hello events. Never blocks.
pub type HelloSink = Arc<dyn Fn(HelloEvent) + Send + Sync>;

/// Whether a probe connection receives hellos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Reception {
    /// There is no connection, or it is not known yet.
    #[default]
    Unknown,
    /// It receives them as RESP3 pushes.
    Pushed,
    /// The server does not support RESP3, or denies it to this user.
    NoResp3,
    /// The server refuses the subscription: another connection would be refused as well.
    NoSubscription,
}

/// Written by the probe, and read through the `LinkHandle`.
#[derive(Debug, Clone, Default)]
pub(super) struct SharedReception(Arc<ArcSwap<Reception>>);

impl SharedReception {
    pub(super) fn get(&self) -> Reception {
        **self.0.load()
    }

    pub(super) fn set(&self, reception: Reception) {
        self.0.store(Arc::new(reception));
    }
}

/// What a link needs to report hellos.
pub struct HelloPort {
    /// The group for which the link was made.
    pub master: MasterName,
    /// Receives the events.
    pub sink: HelloSink,
    /// Called when the link's `Reception` changes.
    pub reception_changed: Arc<dyn Fn() + Send + Sync>,
}

impl HelloPort {
    pub(super) fn received(&self, server: &HostPort, payload: String) {
        (self.sink)(HelloEvent::Received(ReceivedHello {
            master: self.master.clone(),
            server: server.clone(),
            payload,
        }));
    }

    pub(super) fn report_local_ip(&self, ip: IpAddr) {
        (self.sink)(HelloEvent::LocalIp(ip));
    }

    pub(super) fn published(&self, server: &HostPort, result: PublishResult) {
        (self.sink)(HelloEvent::Published {
            master: self.master.clone(),
            server: server.clone(),
            result,
        });
    }
}

/// The payload, if `frame` is a RESP2 or RESP3 message on the hello channel.
pub(super) fn payload(frame: &Frame) -> Option<String> {
    match frame.elements()? {
        [kind, channel, payload]
            if kind.as_str() == Some("message") && channel.as_str() == Some(HELLO_CHANNEL) =>
        {
            let text = payload.as_str().filter(|text| text.len() <= MAX_PAYLOAD)?;
            Some(text.to_owned())
        }
        _ => None,
    }
}
