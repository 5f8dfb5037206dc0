//! What the peer layer tells the rest of the node.

use std::net::IpAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use raft_store::RaftHandle;
use sentinel_proto::peer::{Digest, DiskReport, JoinAnswer, Opinion, Statement};
use sentinel_proto::{HostPort, NodeId, PublicKey, SentinelId};

/// Somebody proved a key on a connection and said its statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerConnected {
    /// The key.
    pub key: PublicKey,
    /// Which run of its process.
    pub boot: u64,
    /// Where it is reached: as announced, else as dialed, else where the connection comes from.
    pub address: HostPort,
    /// The address that we dialed; `None` = it dialed us.
    pub dialed: Option<HostPort>,
    /// The address under which it says that it dialed us: only its word. `None` = we dialed it.
    pub dialed_as: Option<HostPort>,
    /// Our end of the connection.
    pub local_ip: Option<IpAddr>,
    /// It presented the group's secret, or a certificate under `tls-replication yes`, on this or another connection of this
    /// key that is up. Who was only dialed has presented nothing (the one that dials does), except in TLS.
    pub secret: bool,
    /// What it said.
    pub statement: Arc<Statement>,
}

/// What became of an address to be dialed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LineIs {
    /// This node itself.
    Myself,
    /// Whoever holds this key.
    Key(PublicKey),
    /// Nobody who can be talked to; the text says what happened.
    Failed(String),
    /// A sentinel that does not want us, or that we do not want; the text says why, and what to do.
    Refused(String),
}

/// Where the peer layer reports. Implementations must return at once and never block; what is told about one key comes in
/// the order in which it happened.
pub trait PeerPorts: std::fmt::Debug + Send + Sync + 'static {
    /// A connection was made, or the other side announces another address.
    fn met(&self, met: PeerConnected);
    /// It says something else.
    fn stated(&self, key: PublicKey, statement: Arc<Statement>);
    /// The last connection of that key ended.
    fn lost(&self, key: PublicKey, reason: &str);
    /// What a dialed address is: told when it changes.
    fn line(&self, address: HostPort, is: LineIs);
    /// It asks to be let into a group.
    fn asked_join(&self, key: PublicKey, cluster_id: u64);
    /// It answers such a question.
    fn join_answer(&self, key: PublicKey, cluster_id: u64, answer: JoinAnswer);
    /// It backs this node as the survivor of a cluster, or objects. Only membership listens to this.
    fn supported(&self, _key: PublicKey, _support: sentinel_proto::peer::Support) {}
    /// It hands over the state of a cluster that it has left, or has taken ours. Only membership listens to this.
    fn merge(&self, _key: PublicKey, _message: sentinel_proto::peer::MergeMessage) {}
    /// Another process proved to have our own key: its data directory is a copy of ours, or ours of its. Told at each meeting.
    fn copied(&self, address: HostPort);
    /// Opinions pushed by somebody on the roll.
    fn opinions(&self, from: NodeId, opinions: Vec<Opinion>);
    /// The same of a digest.
    fn digest(&self, from: NodeId, digest: Digest);
    /// A member came, went, moved, or its s_down changed; the snapshot is in `NodeView::peers` already.
    fn changed(&self);
    /// A member became subjectively down (`true`) or is back.
    fn sdown(&self, myid: &SentinelId, address: &HostPort, down: bool);
}

/// Answers Raft requests of peers: `raft_store::RaftHandle::serve` behind a seam.
pub trait RaftService: Send + Sync + 'static {
    /// Serves one request of the node that proved to be `from`; the answer goes back as it is.
    fn serve(&self, from: NodeId, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>>;

    /// The state of this node's disk.
    fn disk(&self) -> DiskReport;
}

impl RaftService for RaftHandle {
    fn serve(&self, from: NodeId, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        let handle = self.clone();
        Box::pin(async move { Self::serve(&handle, from, request).await })
    }

    fn disk(&self) -> DiskReport {
        let status = self.status();
        DiskReport {
            fsync_us: status.fsync_us,
            is_stalled: status.is_disk_stalled,
        }
    }
}
