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
use super::connect::{Connected, connect_pipelined};
use super::hello::{HelloPort, PublishResult, Reception, SharedReception};
use super::info_text::InfoText;
use super::link::LinkSettings;
use super::pipeline::{Failure, Incoming, PipelinedConnection};
use super::reply;
use super::warnings::Warnings;

/// The delays before subscribing to hellos is tried again.
struct RetryDelays {
    /// After a refusal. The server may be upgraded, or the user may be granted permission.
    refused: Duration,
    /// After the connection has repeatedly ended during the attempt.
    unanswered: Duration,
    /// After a transient error such as BUSY or LOADING.
    busy: Duration,
}

const RETRY_DELAYS: RetryDelays = RetryDelays {
    refused: Duration::from_secs(300),
    unanswered: Duration::from_secs(60),
    busy: Duration::from_secs(5),
};

/// DNS may lag behind a restart, so the name of a connection is looked up more often for this many probes.
const NEW_FOR_PROBES: u32 = 30;

/// A command that is waiting for its reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sent {
    Ping { with_role: bool },
    Role,
    Info { full: bool },
    Publish,
    Pause,
    Relayed,
    Resp3,
    Subscribe,
    Resp2,
}

/// An open connection and the commands in flight on it.
struct Session {
    generation: u64,
    /// The settings of the login, or of the last attempt to subscribe. Commands take their names from the current ones.
    settings: Arc<LinkSettings>,
    connection: PipelinedConnection,
    unanswered: VecDeque<Sent>,
    /// The reply to PING, kept until the reply to ROLE arrives.
    ping: Option<PingAnswer>,
    /// A subscription has been attempted on this connection.
    tried_subscribe: bool,
    relayed: Option<Box<Relayed>>,
    /// Where the address is a host name: the IP that answered, and the number of probes sent.
    resolved: Option<Box<(std::net::IpAddr, u32)>>,
}

/// A failed subscription, and the timer for retrying it.
struct Refusal {
    settings: Arc<LinkSettings>,
    reception: Reception,
    retry_timer: Pin<Box<Sleep>>,
}

type Connecting = BoxFuture<'static, (u64, Arc<LinkSettings>, Result<Connected, Failure>)>;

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
    /// Stops using the connection.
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
    /// Sends `CLIENT PAUSE WRITE` for this many milliseconds, even on a silent connection that was given up.
    PauseWrites(u64),
}

/// The probe connection of one server.
pub struct Probe {
    settings: Arc<ArcSwap<LinkSettings>>,
    hellos: Arc<HelloPort>,
    reception: SharedReception,
    session: Option<Session>,
    /// A connection that was given up with a request unanswered, until another is made. A stalled server that wakes reads it along
    /// with those of its clients, and a new one only later.
    silent: Option<Box<PipelinedConnection>>,
    connecting: Option<Connecting>,
    refusal: Option<Box<Refusal>>,
    /// The last connection ended during the subscription. Once may be a coincidence, since reconfiguring a server kills its
    /// clients, and backing off then would lose a minute of hellos.
    ended_unanswered: bool,
    warnings: Warnings,
    retry_delays: &'static RetryDelays,
    /// The generation of a closed connection on which a probe was requested.
    closed_generation: Option<u64>,
    info: Option<InfoText>,
    relayed: Option<mpsc::Receiver<Box<Relayed>>>,
}

impl Probe {
    pub(super) fn new(
        settings: Arc<ArcSwap<LinkSettings>>,
        hellos: Arc<HelloPort>,
        reception: SharedReception,
    ) -> Self {
        Self {
            settings,
            hellos,
            reception,
            session: None,
            silent: None,
            connecting: None,
            refusal: None,
            ended_unanswered: false,
            warnings: Warnings::default(),
            retry_delays: &RETRY_DELAYS,
            closed_generation: None,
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
        if self.session.as_ref().is_some_and(Session::has_moved) {
            self.close();
            self.info = None;
            return Poll::Ready(MonitorInput::Moved);
        }
        while let Some(Poll::Ready(Some(relayed))) =
            self.relayed.as_mut().map(|queue| queue.poll_next_unpin(cx))
        {
            if let Some(session) = &mut self.session {
                session.relay(relayed);
            }
        }
        // Polling sends what is queued. The replies are too old to mean anything.
        while let Some(Poll::Ready(incoming)) = self.silent.as_mut().map(|silent| silent.poll_next(cx)) {
            self.silent.take_if(|_| incoming.is_err());
        }
        loop {
            if let Some(generation) = self.closed_generation.take() {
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
                .session
                .as_mut()
                .map(|session| session.connection.poll_next(cx));
            if let Some(Poll::Ready(incoming)) = incoming {
                match self.received(incoming) {
                    Some(input) => return Poll::Ready(input),
                    None => continue,
                }
            }
            let is_over = |refusal: &mut Box<Refusal>| refusal.retry_timer.as_mut().poll(cx).is_ready();
            if !self.refusal.as_mut().is_some_and(is_over) {
                return Poll::Pending;
            }
            self.refusal = None;
            self.subscribe();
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
                    let result = connect_pipelined(&settings, "probe", limit).await;
                    (generation, settings, result)
                }));
            }
            ProbeRequest::Disconnect => self.silent = self.close().map(Box::new),
            ProbeRequest::PauseWrites(ms) => {
                let (settings, ms) = (self.settings.load(), ms.to_string());
                let words = [settings.name("CLIENT"), "PAUSE", &ms, "WRITE"];
                match (&mut self.session, &mut self.silent) {
                    (Some(session), _) => session.queue(Sent::Pause, &words),
                    (None, Some(silent)) => silent.queue(&words),
                    (None, None) => {}
                }
            }
            ProbeRequest::Probe {
                generation,
                with_role,
            } => match self.session.as_mut().filter(|p| p.generation == generation) {
                Some(session) => {
                    self.connecting = None;
                    session.probe(&self.settings.load(), with_role);
                }
                None => self.closed_generation = Some(generation),
            },
            ProbeRequest::Info { full } => {
                if let Some(session) = self.session.as_mut().filter(|p| !p.awaits_info()) {
                    let settings = self.settings.load();
                    let words = [settings.name("INFO"), "replication"];
                    let asked = if full { words.get(..1) } else { words.get(..) };
                    session.queue(Sent::Info { full }, asked.unwrap_or_default());
                }
            }
            ProbeRequest::Publish(text) => match &mut self.session {
                // Skip this hello, because the next one repeats it.
                Some(session) if session.unanswered.contains(&Sent::Publish) => {}
                Some(session) => {
                    let settings = self.settings.load();
                    let words = [settings.name("PUBLISH"), HELLO_CHANNEL, &text];
                    session.queue(Sent::Publish, &words);
                }
                None => self.published(PublishResult::Unreachable("not connected".to_owned())),
            },
        }
    }

    fn connected(
        &mut self,
        generation: u64,
        settings: Arc<LinkSettings>,
        result: Result<Connected, Failure>,
    ) -> MonitorInput {
        match result {
            Ok((connection, logged_in)) => {
                self.close();
                self.silent = None;
                if let Some(warning) = self.warnings.on_login(logged_in) {
                    tracing::warn!("{} {warning}", settings.address);
                }
                if let Some(ip) = connection.local_ip() {
                    self.hellos.report_local_ip(ip);
                }
                self.refusal = self.refusal.take().filter(|r| *r.settings == *settings);
                self.session = Some(Session::new(generation, settings, connection));
                self.set_reception(self.refusal.as_ref().map_or(Reception::Unknown, |r| r.reception));
                MonitorInput::LinkUp { generation }
            }
            Err((failure, text)) => {
                if let Some(warning) = self.warnings.on_connect_error(failure, &text) {
                    tracing::warn!("{} {warning}", settings.address);
                }
                MonitorInput::LinkFailed { generation, failure }
            }
        }
    }

    fn received(&mut self, incoming: Result<Incoming, Failure>) -> Option<MonitorInput> {
        let session = self.session.as_mut()?;
        match incoming {
            Ok(Incoming::Reply(reply)) => return self.replied(&reply),
            Ok(Incoming::Hello(payload)) => self.hellos.received(&session.settings.address, payload),
            Ok(Incoming::Push(push)) => {
                if is_subscribed(&push) && session.unanswered.front() == Some(&Sent::Subscribe) {
                    session.unanswered.pop_front();
                    self.ended_unanswered = false;
                    self.set_reception(Reception::Pushed);
                }
            }
            Err((failure, _)) => {
                let generation = session.generation;
                self.close();
                return Some(MonitorInput::LinkFailed { generation, failure });
            }
        }
        None
    }

    fn replied(&mut self, reply: &Frame) -> Option<MonitorInput> {
        let session = self.session.as_mut()?;
        match session.unanswered.pop_front() {
            // An unsolicited reply is a server's last message before it closes the connection.
            None | Some(Sent::Resp2) => {}
            // The survey of the master reports a refusal.
            Some(Sent::Pause) => {}
            Some(Sent::Ping { with_role: true }) => session.ping = Some(reply::ping(reply)),
            Some(Sent::Ping { with_role: false }) => {
                return self.probed(reply::ping(reply), RoleAnswer::NotAsked);
            }
            Some(Sent::Role) => {
                let ping = session.ping.take()?;
                return self.probed(ping, reply::role_of(reply));
            }
            Some(Sent::Info { full }) => return self.on_info(full, reply),
            Some(Sent::Relayed) => session.relay_reply(reply),
            Some(Sent::Publish) => {
                let refused = reply::frame_error(reply).map(PublishResult::Refused);
                self.published(refused.unwrap_or(PublishResult::Published));
            }
            Some(Sent::Resp3) if is_resp3(reply) => {
                let settings = self.settings.load();
                let words = [settings.name("SUBSCRIBE"), HELLO_CHANNEL];
                session.queue(Sent::Subscribe, &words);
            }
            Some(Sent::Resp3) => self.refused(reply, Reception::NoResp3),
            Some(Sent::Subscribe) => {
                let settings = self.settings.load();
                session.queue(Sent::Resp2, &[settings.name("HELLO"), "2"]);
                self.refused(reply, Reception::NoSubscription);
            }
        }
        None
    }

    fn probed(&mut self, ping: PingAnswer, role: RoleAnswer) -> Option<MonitorInput> {
        let generation = self.session.as_ref()?.generation;
        if let Some(warning) = self.warnings.on_ping(&ping) {
            tracing::warn!("{} {warning}", self.settings.load().address);
        }
        self.refusal.take_if(|r| r.settings != *self.settings.load());
        if self.refusal.is_none() {
            self.subscribe();
        }
        Some(MonitorInput::Probed {
            generation,
            ping,
            role,
        })
    }

    fn on_info(&mut self, full: bool, reply: &Frame) -> Option<MonitorInput> {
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
    fn subscribe(&mut self) {
        if let Some(session) = self.session.as_mut().filter(|p| !p.tried_subscribe) {
            (session.tried_subscribe, session.settings) = (true, self.settings.load_full());
            session.queue(Sent::Resp3, &[self.settings.load().name("HELLO"), "3"]);
        }
    }

    fn refused(&mut self, reply: &Frame, reception: Reception) {
        let why = reply::frame_error(reply).unwrap_or_else(|| "an unexpected answer".to_owned());
        let code = why.split([' ', ':']).next().unwrap_or_default();
        let (reception, wait) = match code {
            "BUSY" | "LOADING" | "MASTERDOWN" | "TRYAGAIN" => (Reception::Unknown, self.retry_delays.busy),
            _ => (reception, self.retry_delays.refused),
        };
        tracing::debug!(
            "{}: cannot subscribe to hello messages on the probe connection: {why}",
            self.settings.load().address
        );
        self.ended_unanswered = false;
        self.schedule_retry(reception, wait);
        self.set_reception(reception);
    }

    /// Records a refusal and schedules the retry, which may use the same connection.
    fn schedule_retry(&mut self, reception: Reception, wait: Duration) {
        if let Some(session) = &mut self.session {
            session.tried_subscribe = false;
            self.refusal = Some(Box::new(Refusal {
                settings: Arc::clone(&session.settings),
                reception,
                retry_timer: Box::pin(tokio::time::sleep(wait)),
            }));
        }
    }

    /// Returns the connection if it has an unanswered request.
    fn close(&mut self) -> Option<PipelinedConnection> {
        let is_subscribing =
            |p: &Session| p.unanswered.contains(&Sent::Resp3) || p.unanswered.contains(&Sent::Subscribe);
        if self.session.as_ref().is_some_and(is_subscribing)
            && std::mem::replace(&mut self.ended_unanswered, true)
        {
            self.schedule_retry(Reception::NoResp3, self.retry_delays.unanswered);
        }
        let unanswered = self
            .session
            .take()
            .filter(|session| !session.unanswered.is_empty());
        if unanswered
            .as_ref()
            .is_some_and(|session| session.unanswered.contains(&Sent::Publish))
        {
            self.published(PublishResult::Unreachable("the connection ended".to_owned()));
        }
        self.set_reception(Reception::Unknown);
        unanswered.map(|session| session.connection)
    }

    fn set_reception(&self, reception: Reception) {
        if self.reception.get() != reception {
            self.reception.set(reception);
            (self.hellos.reception_changed)();
        }
    }
}

impl Session {
    fn new(generation: u64, settings: Arc<LinkSettings>, connection: PipelinedConnection) -> Self {
        Self {
            generation,
            resolved: connection
                .peer_ip()
                .filter(|_| settings.address.ip().is_none())
                .map(|ip| Box::new((ip, 0))),
            settings,
            connection,
            unanswered: VecDeque::new(),
            ping: None,
            tried_subscribe: false,
            relayed: None,
        }
    }

    fn has_moved(&self) -> bool {
        self.resolved
            .as_ref()
            .is_some_and(|resolved| self.settings.has_moved_from(Some(resolved.0)))
    }

    /// Sends commands, unless they are meant for an earlier connection or nobody waits for them any more.
    fn relay(&mut self, relayed: Box<Relayed>) {
        let is_meant = relayed
            .generation
            .is_none_or(|generation| generation == self.generation);
        if is_meant && self.relayed.is_none() && !relayed.answer.is_canceled() {
            self.connection.queue_encoded(&relayed.request);
            self.unanswered
                .extend(std::iter::repeat_n(Sent::Relayed, relayed.count));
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
        unanswered.any(|asked| matches!(asked, Sent::Info { .. }))
    }

    fn probe(&mut self, current: &LinkSettings, with_role: bool) {
        if let Some((_, probes)) = self.resolved.as_deref_mut() {
            *probes = probes.saturating_add(1);
            self.settings
                .outgoing
                .resolver()
                .keep_fresh(&self.settings.address.host, *probes < NEW_FOR_PROBES);
        }
        self.queue(Sent::Ping { with_role }, &[current.name("PING")]);
        if with_role {
            self.queue(Sent::Role, &[current.name("ROLE")]);
        }
    }

    fn queue(&mut self, kind: Sent, words: &[&str]) {
        self.connection.queue(words);
        self.unanswered.push_back(kind);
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
