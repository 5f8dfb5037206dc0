//! Defines `Peers`, the handle of the peer layer, and the state that the layer's tasks share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use sentinel_proto::peer::{Digest, JoinAnswer, Opinion, PeerBody, PeerFrame, PeerHello, Statement};
use sentinel_proto::{HostPort, NodeId, PublicKey};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;

use crate::acl::Acl;
use crate::clock::SharedClock;
use crate::views::view::NodeView;

use super::allowlist::{Allowlist, AllowlistIndex};
use super::frame::{Encoded, MAX_STATEMENT_BYTES, encode};
use super::handshake_limit::HandshakeLimit;
use super::link::{Link, ONE_WAY};
use super::ports::{PeerPorts, RaftService};
use super::registry::{Note, Registry};
use super::settings::{LiveSettings, PeerSettings};
use super::transport::PeerTransport;

/// Capacity of the registry's queue. Connections wait when it is full.
const QUEUE_CAPACITY: usize = 256;

/// Usable connections of each key, the preferred one first.
pub(super) type Routes = BTreeMap<PublicKey, Vec<Arc<Link>>>;

/// This node's statement (its identity, cluster and masters), encoded once for all connections.
#[derive(Debug)]
pub(super) struct OwnStatement {
    pub(super) statement: Arc<Statement>,
    pub(super) frame: Encoded,
}

/// Shared by all tasks of the peer layer.
pub(super) struct Shared {
    /// Where the tasks of the peer layer run.
    pub(super) runtime: Handle,
    pub(super) settings: PeerSettings,
    pub(super) clock: SharedClock,
    pub(super) view: Arc<NodeView>,
    pub(super) ports: Arc<dyn PeerPorts>,
    pub(super) live: ArcSwap<LiveSettings>,
    pub(super) targets: ArcSwap<BTreeSet<HostPort>>,
    pub(super) allowed: ArcSwap<AllowlistIndex>,
    pub(super) own_statement: watch::Sender<Option<Arc<OwnStatement>>>,
    pub(super) routes: ArcSwap<Routes>,
    pub(super) raft: OnceLock<Arc<dyn RaftService>>,
    pub(super) notes: mpsc::Sender<Note>,
    pub(super) handshake_limit: HandshakeLimit,
    pub(super) acl: OnceLock<Acl>,
    connections: AtomicU64,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl Shared {
    pub(super) fn next_connection(&self) -> u64 {
        self.connections.fetch_add(1, Ordering::Relaxed)
    }

    /// Builds this node's hello. `dialed` is the target of an outgoing connection.
    pub(super) fn hello(&self, dialed: Option<&HostPort>) -> PeerHello {
        let live = self.live.load();
        PeerHello {
            key: self.settings.key.public(),
            nonce: super::handshake::nonce(),
            announce_host: live.announce_host.clone(),
            announce_port: live.announce_port,
            dialed: dialed.cloned(),
            boot: self.settings.boot,
        }
    }

    /// The open outgoing connection to this run of the peer.
    pub(super) fn dialed_link(&self, key: &PublicKey, boot: u64) -> Option<Arc<Link>> {
        let routes = self.routes.load();
        let mut links = routes.get(key)?.iter();
        let ours = |l: &&Arc<Link>| l.boot == boot && l.via.dialed().is_some() && l.is_open();
        links.find(ours).cloned()
    }

    /// The best connection to a key.
    pub(super) fn route(&self, key: &PublicKey) -> Option<Arc<Link>> {
        let routes = self.routes.load();
        let links = routes.get(key)?;
        let answers = links.iter().find(|l| l.is_responsive());
        answers.or_else(|| links.iter().find(|l| l.is_open())).cloned()
    }

    /// The best connection to a node on the allowlist.
    pub(super) fn route_to(&self, node: NodeId) -> Option<Arc<Link>> {
        self.route(self.allowed.load().key(node)?)
    }

    /// Asks the registry to refresh. If its queue is full, its next refresh picks up the change.
    pub(super) fn request_refresh(&self) {
        let _ = self.notes.try_send(Note::Refresh);
    }
}

/// Handle of the peer layer; cheap to clone. Dropping the last one does not stop it: call [`Peers::stop`].
#[derive(Debug, Clone)]
pub struct Peers {
    pub(super) shared: Arc<Shared>,
    registry: AbortHandle,
}

impl Peers {
    /// Starts the peer layer on the current tokio runtime. No peer is dialed before [`Peers::dial`], and connections wait for
    /// the first `set_statement`.
    #[must_use]
    pub fn start(
        settings: PeerSettings,
        view: Arc<NodeView>,
        clock: SharedClock,
        ports: Arc<dyn PeerPorts>,
    ) -> Self {
        if settings.secret.is_none() && !settings.tls_authenticates {
            tracing::info!(
                target: "sentinel::peers",
                "No password is set for sentinels: whoever reaches this port has full control. Set requirepass, or \
                 sentinel-user and sentinel-pass, in every sentinel.conf"
            );
        }
        let (notes, inbox) = mpsc::channel(QUEUE_CAPACITY);
        let shared = Arc::new(Shared {
            runtime: Handle::current(),
            live: ArcSwap::from_pointee(LiveSettings::of(&settings)),
            targets: ArcSwap::default(),
            allowed: ArcSwap::default(),
            own_statement: watch::Sender::new(None),
            handshake_limit: HandshakeLimit::start(Arc::clone(&clock)),
            settings,
            clock,
            view,
            ports,
            routes: ArcSwap::default(),
            raft: OnceLock::new(),
            notes,
            acl: OnceLock::new(),
            connections: AtomicU64::new(1),
        });
        let registry = tokio::spawn(Registry::new(Arc::clone(&shared)).run(inbox)).abort_handle();
        Self { shared, registry }
    }

    /// Sets the handler for Raft requests, which are refused until then. Only the first call has an effect.
    pub fn serve_raft(&self, service: Arc<dyn RaftService>) {
        let _ = self.shared.raft.set(service);
    }

    /// Lets peers authenticate as ACL users, as well as with the cluster's secret. Only the first call has an effect.
    pub fn set_acl(&self, acl: Acl) {
        let _ = self.shared.acl.set(acl);
    }

    /// Keeps one outgoing connection to each of these addresses, and to no others.
    pub fn dial(&self, targets: BTreeSet<HostPort>) {
        if **self.shared.targets.load() != targets {
            self.shared.targets.store(Arc::new(targets));
            self.shared.request_refresh();
        }
    }

    /// Sets this node's statement, which is sent on all open connections and in later handshakes.
    pub fn set_statement(&self, statement: Arc<Statement>) {
        let body = PeerBody::Statement(Box::new(Statement::clone(&statement)));
        let size = |frame: &Encoded| match frame {
            Encoded::Whole(bytes) | Encoded::Bulk(bytes) => bytes.len(),
        };
        match encode(&PeerFrame { id: ONE_WAY, body }) {
            Ok(frame) if size(&frame) <= MAX_STATEMENT_BYTES => {
                self.shared.own_statement.send_if_modified(|current| {
                    let is_new = current
                        .as_ref()
                        .is_none_or(|current| current.statement != statement);
                    if is_new {
                        *current = Some(Arc::new(OwnStatement { statement, frame }));
                    }
                    is_new
                });
            }
            Ok(frame) => tracing::error!(
                target: "sentinel::peers",
                "too many masters: this sentinel's description of them takes {} bytes, and the limit is \
                 {}. Spread the masters over several sentinel clusters",
                size(&frame),
                MAX_STATEMENT_BYTES
            ),
            Err(e) => tracing::error!(target: "sentinel::peers", "cannot encode a statement: {e}"),
        }
    }

    /// Sets the peers with which Raft requests and opinions are exchanged.
    pub fn set_allowlist(&self, allowlist: Arc<Allowlist>) {
        if self.shared.allowed.load().allowlist() != allowlist.as_ref() {
            let allowed = AllowlistIndex::new(allowlist, self.shared.settings.key.public());
            self.shared.allowed.store(Arc::new(allowed));
            self.shared.request_refresh();
        }
    }

    /// Sends a join request, if the peer is connected. Any answer arrives through [`PeerPorts::join_answer`].
    pub fn ask_join(&self, key: PublicKey, cluster_id: u64) {
        self.send(&key, PeerBody::Join { cluster_id });
    }

    /// Answers a join request, if the peer is still connected.
    pub fn answer_join(&self, key: PublicKey, cluster_id: u64, answer: JoinAnswer) {
        self.send(&key, PeerBody::JoinAnswer { cluster_id, answer });
    }

    /// Sends support or an objection to a connected survivor: a peer that wants to rebuild a cluster that has lost its majority.
    pub fn send_support(&self, key: PublicKey, support: sentinel_proto::peer::Support) {
        self.send(&key, PeerBody::RecoverySupport(support));
    }

    /// Offers a former cluster's state or acknowledges such an offer, if the peer is connected.
    pub fn send_merge(&self, key: PublicKey, message: sentinel_proto::peer::MergeMessage) {
        self.send(&key, PeerBody::Merge(message));
    }

    fn send(&self, key: &PublicKey, body: PeerBody) {
        if let Some(link) = self.shared.route(key) {
            link.send(body);
        }
    }

    /// Closes all connections of a key, with a reason that the other side logs. While its address is among those to be dialed,
    /// it is dialed again.
    pub fn close(&self, key: PublicKey, reason: &str) {
        if let Some(links) = self.shared.routes.load().get(&key) {
            links.iter().for_each(|link| link.close(reason));
        }
    }

    /// Closes all connections, so that every peer repeats the handshake.
    pub fn close_all(&self, reason: &str) {
        for links in self.shared.routes.load().values() {
            links.iter().for_each(|link| link.close(reason));
        }
    }

    /// `announce-ip` and the port that is announced, as they are now.
    #[must_use]
    pub fn announced(&self) -> (Option<String>, u16) {
        let live = self.shared.live.load();
        (live.announce_host.clone(), live.announce_port)
    }

    /// Whether a node on the allowlist is connected and answers.
    #[must_use]
    pub fn is_connected(&self, node: NodeId) -> bool {
        self.shared
            .route_to(node)
            .is_some_and(|link| link.is_responsive())
    }

    /// The transport for `raft-store`.
    #[must_use]
    pub fn transport(&self) -> PeerTransport {
        PeerTransport::new(Arc::clone(&self.shared))
    }

    /// Sends opinions to all peers on the allowlist. Each replaces an unsent one about the same master, so a slow peer's queue
    /// stays bounded and current.
    pub fn broadcast(&self, opinions: &[Opinion]) {
        for key in self.shared.allowed.load().all_keys() {
            if let Some(link) = self.shared.route(key) {
                link.push_opinions(opinions);
            }
        }
    }

    /// Sends a digest to all peers on the allowlist.
    pub fn broadcast_digest(&self, digest: &Digest) {
        for key in self.shared.allowed.load().all_keys() {
            if let Some(link) = self.shared.route(key) {
                link.send(PeerBody::Digest(digest.clone()));
            }
        }
    }

    /// Closes all connections and stops dialing.
    pub fn stop(&self) {
        self.registry.abort();
        self.close_all("shutting down");
        self.shared.routes.store(Arc::default());
    }
}
