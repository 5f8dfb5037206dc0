//! The task that tracks all peer connections. It admits them, runs the dialers, publishes routes and snapshots, and reports
//! events through `PeerPorts`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use sentinel_core::membership::liveness::Liveness;
use sentinel_core::time::MonoTime;
use sentinel_proto::peer::{JoinAnswer, PeerBody, PeerHello, Statement};
use sentinel_proto::{HostPort, NodeId, PublicKey, SentinelId};
use tokio::sync::{mpsc, oneshot};

use crate::views::view::PeerView;
use sentinel_core::observe::infrastructure::{Infrastructure, Measured, Measurements};

use super::dial::Dialer;
use super::eviction::choose_eviction;
use super::link::{Link, Via};
use super::ports::{DialResult, PeerConnected};
use super::rate_limit::RateLimit;
use super::service::{Routes, Shared};
use super::settings::LiveSettings;
use super::warnings::Warnings;

/// How often members, their s_down state and the snapshots are refreshed without an event.
const POLL_EVERY: Duration = Duration::from_millis(200);
/// How long an address that led to this node is not dialed. Afterwards it may belong to another sentinel.
const MYSELF_FOR_MS: u64 = 60_000;
/// The maximum number of dialed addresses. Members take priority.
const MAX_DIALED: usize = 256;
/// The maximum number of incoming connections per key: a live one, plus dead ones that have not been detected yet.
const MAX_OF_ONE_KEY: usize = 3;
/// The maximum number of incoming connections from keys that are not on the allowlist.
const MAX_UNLISTED: usize = 128;
/// How many of those may have presented no secret. Anyone can generate any number of keys.
const MAX_ANONYMOUS: usize = 64;

/// The burst size and refill interval for admitting such connections, each of which causes work throughout the node.
const ANONYMOUS_BURST: u64 = 100;
const ANONYMOUS_EVERY_MS: u64 = 20;

/// A message to the registry.
#[derive(Debug)]
pub(super) enum Note {
    /// A connection has finished its handshake and asks to be admitted.
    Arrived {
        link: Arc<Link>,
        hello: PeerHello,
        statement: Arc<Statement>,
        verdict: oneshot::Sender<Verdict>,
    },
    /// The peer announces another address.
    Hello { connection: u64, hello: PeerHello },
    /// The peer sent a new statement (its description of itself).
    Statement {
        connection: u64,
        statement: Arc<Statement>,
    },
    /// The peer asks to join.
    AskedJoin { connection: u64, cluster_id: u64 },
    /// The peer offers the state of a cluster that it has left, or acknowledges this node's offer.
    Merge {
        connection: u64,
        message: sentinel_proto::peer::MergeMessage,
    },
    /// The peer supports or opposes this node as the survivor, which rebuilds a cluster that has lost its majority.
    Supported {
        connection: u64,
        support: sentinel_proto::peer::Support,
    },
    JoinAnswer {
        connection: u64,
        cluster_id: u64,
        answer: JoinAnswer,
    },
    /// An admitted connection ended.
    Gone { connection: u64, reason: String },
    /// The result of dialing an address.
    Dialed(HostPort, DialResult),
    /// Nothing listens at this address.
    PortClosed(HostPort),
    /// Another process with our key is there; the text is for the log.
    Copied(HostPort, String),
    /// Shared state that this task reads may have changed.
    Refresh,
}

/// The reply to `Note::Arrived`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Admit,
    Duplicate,
    Refuse(String),
}

/// An admitted connection.
struct Connection {
    link: Arc<Link>,
    hello: PeerHello,
    statement: Arc<Statement>,
}

/// Where a key is reached, as far as known.
struct Location {
    address: HostPort,
    /// Identifies the run of the peer's process that had this address.
    boot: u64,
    /// Its last connection timed out, and nothing has answered at its address since. It may be running behind a partition.
    has_fallen_silent: bool,
}

pub(super) struct Registry {
    shared: Arc<Shared>,
    /// The settings last announced to peers.
    last_announced: Arc<LiveSettings>,
    connections: BTreeMap<u64, Connection>,
    /// Kept for keys that are connected or on the allowlist.
    locations: BTreeMap<PublicKey, Location>,
    dialers: BTreeMap<HostPort, Dialer>,
    /// The last reported result for each dialed address.
    dial_results: BTreeMap<HostPort, DialResult>,
    /// Addresses that led to ourselves, and when.
    own_addresses: BTreeMap<HostPort, MonoTime>,
    liveness: Liveness,
    warnings: Warnings,
    anonymous_limit: RateLimit,
    /// The previous set of dial targets, including this node's own addresses.
    wanted: Arc<BTreeSet<HostPort>>,
}

impl Registry {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            last_announced: shared.live.load_full(),
            connections: BTreeMap::new(),
            locations: BTreeMap::new(),
            dialers: BTreeMap::new(),
            dial_results: BTreeMap::new(),
            own_addresses: BTreeMap::new(),
            liveness: Liveness::default(),
            warnings: Warnings::default(),
            anonymous_limit: RateLimit::new(ANONYMOUS_BURST, ANONYMOUS_EVERY_MS, shared.clock.mono()),
            wanted: Arc::default(),
            shared,
        }
    }

    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<Note>) {
        let mut poll = crate::clock::ticks(POLL_EVERY);
        loop {
            let changes = tokio::select! {
                note = inbox.recv() => match note {
                    Some(note) => self.on_note(note),
                    None => return,
                },
                _ = poll.tick() => true,
            };
            if changes {
                self.refresh();
            }
        }
    }

    /// Returns whether the derived state needs a refresh.
    fn on_note(&mut self, note: Note) -> bool {
        match note {
            Note::Arrived {
                link,
                hello,
                statement,
                verdict,
            } => {
                let answer = self.check_admission(&link, &hello);
                let is_admitted = answer == Verdict::Admit;
                if is_admitted {
                    self.on_connected(Connection {
                        link,
                        hello,
                        statement,
                    });
                }
                let _ = verdict.send(answer);
                return is_admitted;
            }
            Note::Hello { connection, hello } => self.on_hello(connection, hello),
            Note::Statement {
                connection,
                statement,
            } => self.on_statement(connection, statement),
            Note::Supported { connection, support } => {
                if let Some(key) = self.key(connection) {
                    self.shared.ports.supported(key, support);
                }
            }
            Note::Merge { connection, message } => {
                if let Some(key) = self.key(connection) {
                    self.shared.ports.merge(key, message);
                }
            }
            Note::AskedJoin {
                connection,
                cluster_id,
            } => {
                if let Some(key) = self.key(connection) {
                    self.shared.ports.asked_join(key, cluster_id);
                }
            }
            Note::JoinAnswer {
                connection,
                cluster_id,
                answer,
            } => {
                if let Some(key) = self.key(connection) {
                    self.shared.ports.join_answer(key, cluster_id, answer);
                }
            }
            Note::Gone { connection, reason } => {
                self.on_closed(connection, &reason);
                return true;
            }
            Note::Dialed(address, result) => return self.on_dial_result(address, result),
            Note::PortClosed(address) => self.note_answer_at(&address),
            Note::Copied(address, text) => {
                self.warn(&address, &text);
                self.shared.ports.own_key_found(address);
            }
            Note::Refresh => return true,
        }
        false
    }

    fn key(&self, connection: u64) -> Option<PublicKey> {
        self.connections.get(&connection).map(|c| c.link.key)
    }

    fn of_key<'a>(&'a self, key: &'a PublicKey) -> impl Iterator<Item = &'a Connection> {
        self.connections.values().filter(move |c| c.link.key == *key)
    }

    fn check_admission(&mut self, link: &Link, hello: &PeerHello) -> Verdict {
        let address = link.via.address(hello);
        if let Some(location) = self.locations.get(&link.key) {
            let is_other = location.boot != link.boot && location.address != address;
            if is_other && self.of_key(&link.key).any(|c| c.link.is_responsive()) {
                return Verdict::Refuse(format!(
                    "the key {} is in use at {} and at {address}: one data directory is a copy of the other. Stop one of the \
                     two and remove its data directory",
                    link.key.fingerprint(),
                    location.address
                ));
            }
        }
        let is_dialed = link.via.dialed().is_some();
        if is_dialed && self.shared.dialed_link(&link.key, link.boot).is_some() {
            return Verdict::Duplicate;
        }
        let is_anonymous = !is_dialed && !link.has_secret && !self.shared.allowed.load().has(&link.key);
        if is_anonymous && !self.anonymous_limit.take(self.shared.clock.mono()) {
            return Verdict::Refuse("too many non-member sentinels are connecting at once".to_owned());
        }
        Verdict::Admit
    }

    fn on_connected(&mut self, connection: Connection) {
        let link = Arc::clone(&connection.link);
        let key = link.key;
        let address = link.via.address(&connection.hello);
        let is_first = self.of_key(&key).next().is_none();
        for old in self.of_key(&key).filter(|c| c.link.boot != link.boot) {
            old.link.close("the peer restarted and reconnected");
        }
        // A dialed address is proven to accept connections; one guessed from an incoming connection does not replace it.
        let is_known = self
            .locations
            .get(&key)
            .is_some_and(|location| location.boot == link.boot);
        if is_first || !is_known || link.via.dialed().is_some() {
            let location = Location {
                address: address.clone(),
                boot: link.boot,
                has_fallen_silent: false,
            };
            self.locations.insert(key, location);
        }
        match link.via.dialed() {
            Some(dialed) => {
                self.on_dial_result(dialed.clone(), DialResult::Key(key));
            }
            // The peer is alive, so dial it now instead of after the backoff.
            None => {
                if let Some(dialer) = self.dialers.get(&address) {
                    dialer.kick();
                }
            }
        }
        if is_first {
            let myid = &connection.statement.myid;
            tracing::info!(target: "sentinel::peers", "sentinel {myid} connected at {address}");
        }
        self.connections.insert(link.id, connection);
        self.enforce_limits(&key);
        // Publish the routes before the connection starts, so that its first messages find it registered.
        self.publish_routes();
        self.report(link.id);
    }

    /// Reports a connection's current details through `PeerPorts`.
    fn report(&self, connection: u64) {
        let Some(Connection {
            link,
            hello,
            statement,
        }) = self.connections.get(&connection)
        else {
            return;
        };
        let is_dialed = link.via.dialed().is_some();
        self.shared.ports.peer_connected(PeerConnected {
            key: link.key,
            boot: link.boot,
            address: link.via.address(hello),
            dialed: link.via.dialed().cloned(),
            dialed_as: hello.dialed.clone().filter(|_| !is_dialed),
            local_ip: link.local.map(|local| local.ip().to_canonical()),
            has_secret: self.of_key(&link.key).any(|c| c.link.has_secret),
            needs_credentials: self.shared.needs_credentials(),
            statement: Arc::clone(statement),
        });
    }

    /// Closes connections above the limits for this key and for keys that are not on the allowlist.
    fn enforce_limits(&self, key: &PublicKey) {
        let is_incoming = |c: &&Connection| c.link.via.dialed().is_none() && c.link.is_open();
        let of_key: Vec<&Connection> = self.of_key(key).filter(is_incoming).collect();
        if of_key.len() > MAX_OF_ONE_KEY {
            of_key[0].link.close("a newer connection has this key");
        }
        let allowed = self.shared.allowed.load();
        for (total, all) in [(MAX_ANONYMOUS, false), (MAX_UNLISTED, true)] {
            let unlisted = self.connections.values().filter(is_incoming);
            let unlisted = unlisted.filter(|c| !allowed.has(&c.link.key) && (all || !c.link.has_secret));
            let present: Vec<(u64, IpAddr)> = unlisted
                .filter_map(|c| Some((c.link.id, source_ip(&c.link)?)))
                .collect();
            let one = choose_eviction(&present, total, total);
            if let Some(connection) = one.and_then(|id| self.connections.get(&id)) {
                connection
                    .link
                    .close("too many connections from non-member sentinels");
            }
        }
    }

    fn on_hello(&mut self, connection: u64, hello: PeerHello) {
        let Some(known) = self.connections.get_mut(&connection) else {
            return;
        };
        known.hello = hello;
        let link = &known.link;
        if known.hello.announce_host.is_some() || link.via.dialed().is_some() {
            let location = Location {
                address: link.via.address(&known.hello),
                boot: link.boot,
                has_fallen_silent: false,
            };
            self.locations.insert(link.key, location);
        }
        self.report(connection);
    }

    /// Applies a statement to all of the peer's connections, because their own copies may still be in flight.
    fn on_statement(&mut self, connection: u64, statement: Arc<Statement>) {
        let Some(key) = self.key(connection) else {
            return;
        };
        let mut is_new = false;
        for one in self.connections.values_mut().filter(|c| c.link.key == key) {
            is_new |= one.link.id == connection && one.statement != statement;
            one.statement = Arc::clone(&statement);
        }
        if is_new {
            self.shared.ports.statement_changed(key, statement);
        }
    }

    fn on_closed(&mut self, connection: u64, reason: &str) {
        let Some(Connection { link, hello, .. }) = self.connections.remove(&connection) else {
            return;
        };
        if self.of_key(&link.key).next().is_none() {
            let address = match self.locations.get(&link.key) {
                Some(location) => location.address.clone(),
                None => link.via.address(&hello),
            };
            tracing::info!(target: "sentinel::peers", "connection to the sentinel at {address} lost: {reason}");
            self.shared.ports.peer_lost(link.key, reason);
            if let Some(location) = self.locations.get_mut(&link.key) {
                location.has_fallen_silent = link.has_timed_out();
            }
        }
    }

    /// The host at this address has answered, so no sentinel there is behind a partition.
    fn note_answer_at(&mut self, address: &HostPort) {
        let allowed = self.shared.allowed.load();
        let is_member_there = |key| {
            allowed
                .other_members()
                .any(|(_, member)| member.key == key && member.address == *address)
        };
        for (key, location) in &mut self.locations {
            location.has_fallen_silent &= location.address != *address && !is_member_there(*key);
        }
    }

    /// Reports the result of dialing an address, if it changed. Returns whether to stop dialing that address.
    fn on_dial_result(&mut self, address: HostPort, result: DialResult) -> bool {
        if !matches!(result, DialResult::Failed(_)) {
            self.note_answer_at(&address);
        }
        if !self.dialers.contains_key(&address) || self.dial_results.get(&address) == Some(&result) {
            return false;
        }
        let is_own = result == DialResult::Myself;
        match &result {
            DialResult::Myself => {
                tracing::info!(target: "sentinel::peers", "{address} is this node itself");
                self.own_addresses
                    .insert(address.clone(), self.shared.clock.mono());
            }
            DialResult::Key(_) => self.warnings.clear(&address.to_string()),
            DialResult::Refused(reason) => self.warn(&address, reason),
            DialResult::Failed(_) => {}
        }
        self.dial_results.insert(address.clone(), result.clone());
        let refusals = self
            .dial_results
            .iter()
            .filter_map(|(address, result)| match result {
                DialResult::Refused(why) => Some((address.clone(), why.clone())),
                _ => None,
            });
        self.shared.view.refusals.store(Arc::new(refusals.collect()));
        self.shared.ports.dialed(address, result);
        is_own
    }

    fn warn(&mut self, address: &HostPort, text: &str) {
        let now = self.shared.clock.mono();
        if let Some(text) = self.warnings.filter(now, &address.to_string(), text) {
            tracing::warn!(target: "sentinel::peers", "{text}");
        }
    }

    /// Brings everything that is derived up to date.
    fn refresh(&mut self) {
        self.announce_address();
        self.update_dialers();
        let allowed = self.shared.allowed.load();
        let connections = &self.connections;
        let is_connected = |key: &PublicKey| connections.values().any(|c| c.link.key == *key);
        self.locations
            .retain(|key, _| allowed.has(key) || is_connected(key));
        drop(allowed);
        self.publish_routes();
        self.publish_peers();
    }

    /// Notifies all peers at once when this node's announced address changes.
    fn announce_address(&mut self) {
        let live = self.shared.live.load_full();
        let is_same = self.last_announced.announce_host == live.announce_host
            && self.last_announced.announce_port == live.announce_port;
        self.last_announced = live;
        if is_same {
            return;
        }
        for Connection { link, .. } in self.connections.values() {
            link.send(PeerBody::Hello(self.shared.hello(link.via.dialed())));
        }
    }

    fn update_dialers(&mut self) {
        let now = self.shared.clock.mono();
        let is_known = |since: &MonoTime| now.ms_since(*since) < MYSELF_FOR_MS;
        // Forget expired own addresses, so that their next result is reported again.
        self.dial_results
            .retain(|address, _| self.own_addresses.get(address).is_none_or(is_known));
        self.own_addresses.retain(|_, since| is_known(since));
        self.report_own_addresses();
        let targets = self.targets();
        self.dialers.retain(|address, dialer| {
            let wanted = targets.contains(address);
            if !wanted {
                dialer.stop();
            }
            wanted
        });
        self.dial_results
            .retain(|address, _| targets.contains(address) || self.own_addresses.contains_key(address));
        for address in &targets {
            let shared = &self.shared;
            self.dialers
                .entry(address.clone())
                .or_insert_with_key(|address| Dialer::start(Arc::clone(shared), address.clone()));
        }
        self.close_unwanted(&targets);
    }

    /// This node's own address is not dialed again, so its result is repeated when it returns to the targets.
    fn report_own_addresses(&mut self) {
        let wanted = self.shared.targets.load_full();
        if Arc::ptr_eq(&wanted, &self.wanted) {
            return;
        }
        for address in wanted
            .difference(&self.wanted)
            .filter(|a| self.own_addresses.contains_key(*a))
        {
            self.shared.ports.dialed(address.clone(), DialResult::Myself);
        }
        self.wanted = wanted;
    }

    /// The addresses to dial, without this node's own.
    fn targets(&self) -> BTreeSet<HostPort> {
        let wanted = self.shared.targets.load();
        let allowed = self.shared.allowed.load();
        let members: BTreeSet<&HostPort> = allowed
            .other_members()
            .map(|(_, member)| &member.address)
            .collect();
        let (first, others): (Vec<_>, Vec<_>) = wanted
            .iter()
            .filter(|address| !self.own_addresses.contains_key(*address))
            .partition(|address| members.contains(address));
        first
            .into_iter()
            .chain(others)
            .take(MAX_DIALED)
            .cloned()
            .collect()
    }

    /// Closes connections to addresses that are no longer targets, except the last working one to a peer on the allowlist.
    fn close_unwanted(&self, targets: &BTreeSet<HostPort>) {
        let allowed = self.shared.allowed.load();
        let is_wanted = |link: &Link| link.via.dialed().is_none_or(|dialed| targets.contains(dialed));
        for Connection { link, .. } in self.connections.values().filter(|c| !is_wanted(&c.link)) {
            let has_other = self
                .of_key(&link.key)
                .any(|c| is_wanted(&c.link) && c.link.is_responsive());
            if has_other || !allowed.has(&link.key) {
                link.close("the connection is no longer needed");
            }
        }
    }

    fn publish_routes(&self) {
        let mut routes = Routes::new();
        for Connection { link, .. } in self.connections.values().filter(|c| c.link.is_open()) {
            routes.entry(link.key).or_default().push(Arc::clone(link));
        }
        for links in routes.values_mut() {
            // Dialed ones first, then the newest: a connection from the peer's earlier run may be dead but still open.
            links.sort_by_key(|l| (l.via.dialed().is_none(), std::cmp::Reverse(l.id)));
        }
        let published = self.shared.routes.load();
        let ids = |routes: &Routes| routes.values().flatten().map(|l| l.id).collect::<Vec<_>>();
        if ids(&published) != ids(&routes) {
            self.shared.routes.store(Arc::new(routes));
        }
    }

    fn publish_peers(&mut self) {
        let now = self.shared.clock.mono();
        let allowed = self.shared.allowed.load();
        let routes = self.shared.routes.load();
        let links = |key: &PublicKey| routes.get(key).map_or(&[][..], Vec::as_slice);
        let heard = allowed.other_members().map(|(node, member)| {
            let links = links(&member.key).iter();
            (node, links.map(|l| l.last_heard()).max())
        });
        let sdown_after =
            u64::try_from(self.shared.settings.timing.sdown_after.as_millis()).unwrap_or(u64::MAX);
        let changes = self.liveness.step(now, sdown_after, &heard.collect());
        let old = self.shared.view.peers.load();
        let mut views: BTreeMap<NodeId, Arc<PeerView>> = BTreeMap::new();
        let mut measured = Measurements::new();
        for (node, member) in allowed.other_members() {
            let links = links(&member.key);
            let life = self.liveness.get(node);
            let location = self.locations.get(&member.key);
            let last_opinions = links.iter().map(|l| l.last_opinions()).max();
            let known_opinions = old.get(&node).map(|view| view.last_opinions);
            let view = PeerView {
                node,
                myid: member.myid.clone(),
                address: location
                    .map_or(&member.address, |location| &location.address)
                    .clone(),
                has_fallen_silent: links.is_empty()
                    && location.is_some_and(|location| location.has_fallen_silent),
                connected: links.iter().any(|link| link.is_responsive()),
                ping_pending_since: links.first().and_then(|l| l.ping_pending_since()),
                last_ok: life.map_or(now, |l| l.last_ok),
                last_opinions: last_opinions.max(known_opinions).unwrap_or_default(),
                sdown_since: life.and_then(|l| l.sdown_since),
            };
            views.insert(node, Arc::new(view));
            measured.extend(
                links
                    .iter()
                    .find(|link| link.is_responsive())
                    .map(|link| (node, link.measured())),
            );
        }
        let key = |v: &PeerView| {
            (
                v.node,
                v.myid.clone(),
                v.address.clone(),
                v.connected,
                v.has_fallen_silent,
                v.sdown_since,
            )
        };
        let is_changed = publish_measured(&self.shared, measured)
            | old.values().map(|v| key(v)).ne(views.values().map(|v| key(v)));
        let down: Vec<(SentinelId, HostPort, bool)> = changes
            .into_iter()
            .filter_map(|(node, down)| {
                views
                    .get(&node)
                    .map(|v| (v.myid.clone(), v.address.clone(), down))
            })
            .collect();
        self.shared.view.peers.store(Arc::new(views));
        for (myid, address, down) in down {
            self.shared.ports.sdown(&myid, &address, down);
        }
        if is_changed {
            self.shared.ports.changed();
        }
    }
}

/// Publishes the other members' measurements with this node's own. Returns whether their summary has changed.
fn publish_measured(shared: &Shared, mut measured: Measurements) -> bool {
    let own = Measured {
        round_trip_us: None,
        disk: shared.raft.get().map(|raft| raft.disk()),
    };
    measured.insert(shared.view.node(), own);
    let summary = Infrastructure::of(&measured);
    Infrastructure::of(&shared.view.measured.swap(Arc::new(measured))) != summary
}

impl Drop for Registry {
    fn drop(&mut self) {
        for dialer in self.dialers.values() {
            dialer.stop();
        }
        for connection in self.connections.values() {
            connection.link.close("shutting down");
        }
    }
}

/// Where an incoming connection comes from.
fn source_ip(link: &Link) -> Option<IpAddr> {
    match &link.via {
        Via::Accepted(remote) => Some(remote.ip().to_canonical()),
        Via::Dialed(_) => None,
    }
}
