//! The connection over which a monitor sends PING, ROLE and INFO, and receives other sentinels' hellos as RESP3 pushes.
//! One connection suffices: Redis handles requests one at a time, so a second would not be answered sooner.
//!
//! The probe has no task of its own. Its monitor polls it, so a request and a reply each wake one task, and no message passes
//! between tasks. With thousands of servers, wake-ups are most of a probe's cost outside the kernel.
//!
//! ```text
//! connected --> first probe answered --> HELLO 3 --map--> SUBSCRIBE --push--> subscribed
//!                                           |                 | error: HELLO 2
//!                                           +-----error-------+----> keep probing, retry later
//! ```
//!
//! * Only replies show that the server is alive. Pushes never count.
//! * A PING does not wait for earlier replies, so a busy server answers it in its next turn.
//! * HELLO 3 is tried only on a connection that is known to work. If it repeatedly makes the server, or a proxy, disconnect or
//!   go silent, the next connection skips it, so that probing is unaffected.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::future::BoxFuture;
use sentinel_core::observe::monitor::{LinkFailure, MonitorInput, PingAnswer, RoleAnswer};
use sentinel_proto::hello::HELLO_CHANNEL;
use sentinel_proto::info::InstanceReport;
use sentinel_proto::resp::Frame;
use tokio::time::Sleep;

use super::channel::{Relay, Relayed};
use super::connect::{Conversation, converse};
use super::hello::{Hearing, HelloPort, PublishResult, SharedHearing};
use super::info_text::InfoText;
use super::link::LinkSettings;
use super::pipeline::{Failure, Incoming, PipelinedConnection};
use super::reply;
use super::warnings::Complaint;

/// The delays before subscribing to hellos is tried again.
struct Waits {
    /// After a refusal. The server may be upgraded, or the user may be granted permission.
    refused: Duration,
    /// After the connection has repeatedly ended during the attempt.
    unanswered: Duration,
    /// After a transient error such as BUSY or LOADING.
    busy: Duration,
}

const WAITS: Waits = Waits {
    refused: Duration::from_secs(300),
    unanswered: Duration::from_secs(60),
    busy: Duration::from_secs(5),
};

/// DNS may lag behind a restart, so the name of a connection is looked up more often for this many probes.
const NEW_FOR_PROBES: u32 = 30;

/// A command that is waiting for its reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asked {
    Ping { with_role: bool },
    Role,
    Info { full: bool },
    Publish,
    Relayed,
    Resp3,
    Subscribe,
    Resp2,
}

/// An open connection and the commands in flight on it.
struct Present {
    generation: u64,
    settings: Arc<LinkSettings>,
    /// Whether any command is renamed. Copied here, because reading the settings would cost each probe a cache miss.
    has_renamed: bool,
    dialogue: PipelinedConnection,
    unanswered: VecDeque<Asked>,
    /// The reply to PING, kept until the reply to ROLE arrives.
    ping: Option<PingAnswer>,
    /// A subscription has been attempted on this connection.
    listens: bool,
    relayed: Option<Box<Relayed>>,
    /// Where the address is a host name: the IP that answered, and the number of probes sent.
    named: Option<Box<(std::net::IpAddr, u32)>>,
}

/// A failed subscription, and the timer for retrying it.
struct Refusal {
    settings: Arc<LinkSettings>,
    hearing: Hearing,
    over: Pin<Box<Sleep>>,
}

type Connecting = BoxFuture<'static, (u64, Arc<LinkSettings>, Result<Conversation, Failure>)>;

/// A request from the monitor.
#[derive(Debug)]
pub enum ProbeRequest {
    /// Connects. Answered with `LinkUp` or `LinkFailed`, unless the current connection is probed again first.
    Connect {
        /// Identifies the connection in later reports.
        generation: u64,
        /// The connect timeout.
        timeout_ms: u64,
    },
    /// Closes the connection.
    Disconnect,
    /// Sends PING, and optionally ROLE.
    Probe {
        /// The connection to use.
        generation: u64,
        /// Ask for the role too.
        with_role: bool,
    },
    /// Sends INFO, unless one is already outstanding.
    Info {
        /// Request all sections, instead of only `replication`.
        full: bool,
    },
    /// Publishes a hello, and reports the result to the `HelloPort`.
    Publish(Arc<str>),
}

/// The probe connection of one server.
pub struct Probe {
    settings: Arc<ArcSwap<LinkSettings>>,
    hellos: Arc<HelloPort>,
    hearing: SharedHearing,
    present: Option<Present>,
    connecting: Option<Connecting>,
    refusal: Option<Box<Refusal>>,
    /// The last connection ended during the subscription. Once may be a coincidence, since reconfiguring a server kills its
    /// clients, and backing off then would lose a minute of hellos.
    ended_unanswered: bool,
    complaint: Complaint,
    waits: &'static Waits,
    /// The generation of a closed connection on which a probe was requested.
    gone: Option<u64>,
    info: Option<InfoText>,
    relayed: Option<mpsc::Receiver<Box<Relayed>>>,
}

impl Probe {
    pub(super) fn new(
        settings: Arc<ArcSwap<LinkSettings>>,
        hellos: Arc<HelloPort>,
        hearing: SharedHearing,
    ) -> Self {
        Self {
            settings,
            hellos,
            hearing,
            present: None,
            connecting: None,
            refusal: None,
            ended_unanswered: false,
            complaint: Complaint::default(),
            waits: &WAITS,
            gone: None,
            info: None,
            relayed: None,
        }
    }

    /// The last INFO with all sections.
    #[must_use]
    pub fn info(&self) -> Option<&InfoText> {
        self.info.as_ref()
    }

    /// Opens the queue through which commands can use this connection.
    pub(super) fn relay(&mut self) -> Relay {
        let (relay, queue) = mpsc::channel(1);
        self.relayed = Some(queue);
        relay
    }

    /// Sends queued requests and returns the next observation. Must be called after each request.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<MonitorInput> {
        if self.present.as_ref().is_some_and(Present::has_moved) {
            self.close();
            self.info = None;
            return Poll::Ready(MonitorInput::Moved);
        }
        while let Some(Poll::Ready(Some(relayed))) =
            self.relayed.as_mut().map(|queue| queue.poll_next_unpin(cx))
        {
            if let Some(present) = &mut self.present {
                present.relay(relayed);
            }
        }
        loop {
            if let Some(generation) = self.gone.take() {
                let failure = LinkFailure::Closed;
                return Poll::Ready(MonitorInput::LinkFailed { generation, failure });
            }
            let connected = self
                .connecting
                .as_mut()
                .map(|connecting| connecting.as_mut().poll(cx));
            if let Some(Poll::Ready((generation, settings, result))) = connected {
                self.connecting = None;
                return Poll::Ready(self.connected(generation, settings, result));
            }
            let incoming = self
                .present
                .as_mut()
                .map(|present| present.dialogue.poll_next(cx));
            if let Some(Poll::Ready(incoming)) = incoming {
                match self.received(incoming) {
                    Some(input) => return Poll::Ready(input),
                    None => continue,
                }
            }
            let is_over = |refusal: &mut Box<Refusal>| refusal.over.as_mut().poll(cx).is_ready();
            if !self.refusal.as_mut().is_some_and(is_over) {
                return Poll::Pending;
            }
            self.refusal = None;
            self.listen();
        }
    }

    /// Queues a request. Nothing is sent until the next poll.
    pub fn request(&mut self, request: ProbeRequest) {
        match request {
            ProbeRequest::Connect {
                generation,
                timeout_ms,
            } => {
                let settings = self.settings.load_full();
                let limit = Duration::from_millis(timeout_ms);
                self.connecting = Some(Box::pin(async move {
                    let result = converse(&settings, "probe", limit).await;
                    (generation, settings, result)
                }));
            }
            ProbeRequest::Disconnect => self.close(),
            ProbeRequest::Probe {
                generation,
                with_role,
            } => match self.present.as_mut().filter(|p| p.generation == generation) {
                Some(present) => {
                    self.connecting = None;
                    present.probe(with_role);
                }
                None => self.gone = Some(generation),
            },
            ProbeRequest::Info { full } => {
                if let Some(present) = self.present.as_mut().filter(|p| !p.awaits_info()) {
                    let settings = self.settings.load();
                    let words = [settings.name("INFO"), "replication"];
                    let asked = if full { words.get(..1) } else { words.get(..) };
                    present.ask(Asked::Info { full }, asked.unwrap_or_default());
                }
            }
            ProbeRequest::Publish(text) => match &mut self.present {
                // Skip this hello, because the next one repeats it.
                Some(present) if present.unanswered.contains(&Asked::Publish) => {}
                Some(present) => {
                    let settings = self.settings.load();
                    let words = [settings.name("PUBLISH"), HELLO_CHANNEL, &text];
                    present.ask(Asked::Publish, &words);
                }
                None => self.published(PublishResult::Unreachable("not connected".to_owned())),
            },
        }
    }

    fn connected(
        &mut self,
        generation: u64,
        settings: Arc<LinkSettings>,
        result: Result<Conversation, Failure>,
    ) -> MonitorInput {
        match result {
            Ok((dialogue, refused)) => {
                self.close();
                if let Some(said) = self.complaint.of_login(refused) {
                    tracing::warn!("{} {said}", settings.address);
                }
                if let Some(ip) = dialogue.local_ip() {
                    self.hellos.local(ip);
                }
                self.refusal = self.refusal.take().filter(|r| *r.settings == *settings);
                self.present = Some(Present::new(generation, settings, dialogue));
                self.show(self.refusal.as_ref().map_or(Hearing::Unknown, |r| r.hearing));
                MonitorInput::LinkUp { generation }
            }
            Err((failure, text)) => {
                if let Some(said) = self.complaint.of_connect(failure, &text) {
                    tracing::warn!("{} {said}", settings.address);
                }
                MonitorInput::LinkFailed { generation, failure }
            }
        }
    }

    fn received(&mut self, incoming: Result<Incoming, Failure>) -> Option<MonitorInput> {
        let present = self.present.as_mut()?;
        match incoming {
            Ok(Incoming::Reply(reply)) => return self.replied(&reply),
            Ok(Incoming::Hello(payload)) => self.hellos.heard(&present.settings.address, payload),
            Ok(Incoming::Push(push)) => {
                if is_subscribed(&push) && present.unanswered.front() == Some(&Asked::Subscribe) {
                    present.unanswered.pop_front();
                    self.ended_unanswered = false;
                    self.show(Hearing::Pushed);
                }
            }
            Err((failure, _)) => {
                let generation = present.generation;
                self.close();
                return Some(MonitorInput::LinkFailed { generation, failure });
            }
        }
        None
    }

    fn replied(&mut self, reply: &Frame) -> Option<MonitorInput> {
        let present = self.present.as_mut()?;
        match present.unanswered.pop_front() {
            // An unsolicited reply is a server's last message before it closes the connection.
            None | Some(Asked::Resp2) => {}
            Some(Asked::Ping { with_role: true }) => present.ping = Some(reply::ping(reply)),
            Some(Asked::Ping { with_role: false }) => {
                return self.probed(reply::ping(reply), RoleAnswer::NotAsked);
            }
            Some(Asked::Role) => {
                let ping = present.ping.take()?;
                return self.probed(ping, reply::role_of(reply));
            }
            Some(Asked::Info { full }) => return self.informed(full, reply),
            Some(Asked::Relayed) => present.relay_reply(reply),
            Some(Asked::Publish) => {
                let refused = reply::frame_error(reply).map(PublishResult::Refused);
                self.published(refused.unwrap_or(PublishResult::Published));
            }
            Some(Asked::Resp3) if is_resp3(reply) => {
                let settings = self.settings.load();
                let words = [settings.name("SUBSCRIBE"), HELLO_CHANNEL];
                present.ask(Asked::Subscribe, &words);
            }
            Some(Asked::Resp3) => self.refused(reply, Hearing::NoResp3),
            Some(Asked::Subscribe) => {
                let settings = self.settings.load();
                present.ask(Asked::Resp2, &[settings.name("HELLO"), "2"]);
                self.refused(reply, Hearing::NoSubscription);
            }
        }
        None
    }

    fn probed(&mut self, ping: PingAnswer, role: RoleAnswer) -> Option<MonitorInput> {
        let generation = self.present.as_ref()?.generation;
        if let Some(said) = self.complaint.of_ping(&ping) {
            tracing::warn!("{} {said}", self.settings.load().address);
        }
        if self.refusal.is_none() {
            self.listen();
        }
        Some(MonitorInput::Probed {
            generation,
            ping,
            role,
        })
    }

    fn informed(&mut self, full: bool, reply: &Frame) -> Option<MonitorInput> {
        let text = reply.as_bytes().filter(|_| reply.as_error().is_none())?;
        Some(match full {
            true => {
                let (text, report) = InfoText::with_report(text);
                self.info = Some(text);
                MonitorInput::FullInfo(report)
            }
            false => MonitorInput::Info(Box::new(InstanceReport::parse(text))),
        })
    }

    fn published(&self, result: PublishResult) {
        self.hellos.published(&self.settings.load().address, result);
    }

    /// Starts the subscription to hellos, unless this connection has one already.
    fn listen(&mut self) {
        if let Some(present) = self.present.as_mut().filter(|p| !p.listens) {
            present.listens = true;
            present.ask(Asked::Resp3, &[self.settings.load().name("HELLO"), "3"]);
        }
    }

    fn refused(&mut self, reply: &Frame, hearing: Hearing) {
        let why = reply::frame_error(reply).unwrap_or_else(|| "an unexpected answer".to_owned());
        let code = why.split([' ', ':']).next().unwrap_or_default();
        let (hearing, wait) = match code {
            "BUSY" | "LOADING" | "MASTERDOWN" | "TRYAGAIN" => (Hearing::Unknown, self.waits.busy),
            _ => (hearing, self.waits.refused),
        };
        tracing::debug!(
            "{}: cannot subscribe to hello messages on the probe connection: {why}",
            self.settings.load().address
        );
        self.ended_unanswered = false;
        self.wait(hearing, wait);
        self.show(hearing);
    }

    /// Records a refusal and schedules the retry, which may use the same connection.
    fn wait(&mut self, hearing: Hearing, wait: Duration) {
        if let Some(present) = &mut self.present {
            present.listens = false;
            self.refusal = Some(Box::new(Refusal {
                settings: Arc::clone(&present.settings),
                hearing,
                over: Box::pin(tokio::time::sleep(wait)),
            }));
        }
    }

    fn close(&mut self) {
        let asks =
            |p: &Present| p.unanswered.contains(&Asked::Resp3) || p.unanswered.contains(&Asked::Subscribe);
        if self.present.as_ref().is_some_and(asks) && std::mem::replace(&mut self.ended_unanswered, true) {
            self.wait(Hearing::NoResp3, self.waits.unanswered);
        }
        let unanswered = self.present.take().map(|present| present.unanswered);
        if unanswered.is_some_and(|asked| asked.contains(&Asked::Publish)) {
            self.published(PublishResult::Unreachable("the connection ended".to_owned()));
        }
        self.show(Hearing::Unknown);
    }

    fn show(&self, hearing: Hearing) {
        if self.hearing.get() != hearing {
            self.hearing.set(hearing);
            (self.hellos.hearing_changed)();
        }
    }
}

impl Present {
    fn new(generation: u64, settings: Arc<LinkSettings>, dialogue: PipelinedConnection) -> Self {
        Self {
            generation,
            named: dialogue
                .peer_ip()
                .filter(|_| settings.address.ip().is_none())
                .map(|ip| Box::new((ip, 0))),
            has_renamed: !settings.renamed.is_empty(),
            settings,
            dialogue,
            unanswered: VecDeque::new(),
            ping: None,
            listens: false,
            relayed: None,
        }
    }

    fn has_moved(&self) -> bool {
        self.named
            .as_ref()
            .is_some_and(|named| self.settings.has_moved_from(Some(named.0)))
    }

    /// Sends commands, unless they are meant for an earlier connection or nobody waits for them any more.
    fn relay(&mut self, relayed: Box<Relayed>) {
        let is_meant = relayed
            .generation
            .is_none_or(|generation| generation == self.generation);
        if is_meant && self.relayed.is_none() && !relayed.answer.is_canceled() {
            self.dialogue.say_encoded(&relayed.request);
            self.unanswered
                .extend(std::iter::repeat_n(Asked::Relayed, relayed.count));
            self.relayed = Some(relayed);
        }
    }

    fn relay_reply(&mut self, reply: &Frame) {
        let complete = self.relayed.take_if(|relayed| {
            relayed.replies.push(reply.clone());
            relayed.replies.len() >= relayed.count
        });
        if let Some(relayed) = complete {
            let _ = relayed.answer.send((self.generation, relayed.replies));
        }
    }

    fn awaits_info(&self) -> bool {
        let mut unanswered = self.unanswered.iter();
        unanswered.any(|asked| matches!(asked, Asked::Info { .. }))
    }

    fn probe(&mut self, with_role: bool) {
        if let Some((_, probes)) = self.named.as_deref_mut() {
            *probes = probes.saturating_add(1);
            self.settings
                .outgoing
                .names()
                .watch(&self.settings.address.host, *probes < NEW_FOR_PROBES);
        }
        self.ask_word(Asked::Ping { with_role }, "PING", b"*1\r\n$4\r\nPING\r\n");
        if with_role {
            self.ask_word(Asked::Role, "ROLE", b"*1\r\n$4\r\nROLE\r\n");
        }
    }

    /// `usual` is the encoded command, for use when no command is renamed.
    fn ask_word(&mut self, what: Asked, command: &str, usual: &[u8]) {
        match self.has_renamed {
            true => self.dialogue.say(&[self.settings.name(command)]),
            false => self.dialogue.say_encoded(usual),
        }
        self.unanswered.push_back(what);
    }

    fn ask(&mut self, what: Asked, words: &[&str]) {
        self.dialogue.say(words);
        self.unanswered.push_back(what);
    }
}

fn is_resp3(reply: &Frame) -> bool {
    match reply {
        Frame::Map(pairs) => pairs
            .iter()
            .any(|(key, value)| key.as_str() == Some("proto") && value.as_i64() == Some(3)),
        _ => false,
    }
}

fn is_subscribed(push: &Frame) -> bool {
    match push.elements() {
        Some([kind, channel, _]) => {
            kind.as_str() == Some("subscribe") && channel.as_str() == Some(HELLO_CHANNEL)
        }
        _ => false,
    }
}

#[cfg(test)]
#[path = "probe_tests.rs"]
mod tests;
