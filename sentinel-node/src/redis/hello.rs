//! Hello messages of sentinels on the watched servers: what links report of them. No link reads or judges their content.

use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use sentinel_proto::hello::HELLO_CHANNEL;
use sentinel_proto::resp::Frame;
use sentinel_proto::{HostPort, MasterName};

/// Longer messages are no hellos, and are dropped while they arrive.
pub const MAX_PAYLOAD: usize = 512;

/// A message on the channel of hellos, as it came: anybody may have published it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HelloHeard {
    /// The group for which the server is watched. The message may be about another one.
    pub master: MasterName,
    /// The server.
    pub on: HostPort,
    /// At most [`MAX_PAYLOAD`] bytes.
    pub payload: String,
}

/// What became of a PUBLISH.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublishResult {
    /// The server passed it on.
    Published,
    /// The server's error, code first: `NOPERM ...`, `BUSY ...`.
    Refused(String),
    /// No answer, and why.
    Unreachable(String),
}

/// What links tell about hellos.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HelloEvent {
    /// One was heard.
    Heard(HelloHeard),
    /// One that this node published.
    Published {
        /// The group.
        master: MasterName,
        /// The server.
        on: HostPort,
        /// What became of it.
        result: PublishResult,
    },
    /// A connection to a server was made: our end of it, by which others on that network may reach this node.
    Local(IpAddr),
}

/// Where news of hellos go. Never blocks.
pub type HelloSink = Arc<dyn Fn(HelloEvent) + Send + Sync>;

/// Whether the probe connection of a link hears hellos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Hearing {
    /// There is no connection, or it is not known yet.
    #[default]
    Unknown,
    /// By RESP3.
    Pushed,
    /// The server has no RESP3, or gives none to this user.
    NoResp3,
    /// The server refuses the subscription: another connection would be refused as well.
    NoSubscription,
}

/// Written by a probe, read by whoever has its link.
#[derive(Debug, Clone, Default)]
pub(super) struct SharedHearing(Arc<ArcSwap<Hearing>>);

impl SharedHearing {
    pub(super) fn get(&self) -> Hearing {
        **self.0.load()
    }

    pub(super) fn set(&self, hearing: Hearing) {
        self.0.store(Arc::new(hearing));
    }
}

/// What a link needs to report hellos.
pub struct HelloPort {
    /// The group for which the link was made.
    pub master: MasterName,
    /// Where news go.
    pub sink: HelloSink,
    /// Told when [`Hearing`] of the link is another one.
    pub hearing_changed: Arc<dyn Fn() + Send + Sync>,
}

impl HelloPort {
    pub(super) fn heard(&self, on: &HostPort, payload: String) {
        (self.sink)(HelloEvent::Heard(HelloHeard {
            master: self.master.clone(),
            on: on.clone(),
            payload,
        }));
    }

    pub(super) fn local(&self, ip: IpAddr) {
        (self.sink)(HelloEvent::Local(ip));
    }

    pub(super) fn published(&self, on: &HostPort, result: PublishResult) {
        (self.sink)(HelloEvent::Published {
            master: self.master.clone(),
            on: on.clone(),
            result,
        });
    }
}

/// The payload, if `frame` is a message on the channel of hellos, in RESP2 or RESP3.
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
