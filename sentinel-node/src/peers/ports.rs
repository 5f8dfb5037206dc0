//! Defines the interfaces through which the peer layer reports to the rest of the node.

use std::net::IpAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use raft_store::RaftHandle;
use sentinel_proto::peer::{Digest, DiskReport, JoinAnswer, Opinion, Statement};
use sentinel_proto::{HostPort, NodeId, PublicKey, SentinelId};

/// A peer has proved its key and sent its statement, which describes its identity, cluster and masters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerConnected {
    /// The peer's public key.
    pub key: PublicKey,
    /// Identifies this run of the peer's process.
    pub boot: u64,
    /// Where it is reached: as announced, else as dialed, else where the connection comes from.
    pub address: HostPort,
    /// The address that this node dialed, or `None` for an incoming connection.
    pub dialed: Option<HostPort>,
    /// The address that the peer claims to have dialed, or `None` for an outgoing connection.
    pub dialed_as: Option<HostPort>,
    /// Our end of the connection.
    pub local_ip: Option<IpAddr>,
    /// The peer has proved this node's secret on one of its open connections.
    pub has_secret: bool,
    /// That secret is a sentinel password or a certificate.
    pub needs_credentials: bool,
    /// The peer's statement.
    pub statement: Arc<Statement>,
}

/// The result of dialing an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DialResult {
    /// This node itself.
    Myself,
    /// The sentinel with this key.
    Key(PublicKey),
    /// The connection failed, for this reason.
    Failed(String),
    /// One side refused the other. The text gives the reason and the remedy.
    Refused(String),
}

/// Receives the peer layer's events, in order for each key. Implementations must not block.
pub trait PeerPorts: std::fmt::Debug + Send + Sync + 'static {
    /// A connection was made, or the other side announces another address.
    fn peer_connected(&self, peer: PeerConnected);
    /// The peer's statement changed.
    fn statement_changed(&self, key: PublicKey, statement: Arc<Statement>);
    /// The last connection of that key ended.
    fn peer_lost(&self, key: PublicKey, reason: &str);
    /// The result of dialing an address changed.
    fn dialed(&self, address: HostPort, result: DialResult);
    /// The peer asks to join a cluster.
    fn asked_join(&self, key: PublicKey, cluster_id: u64);
    /// The peer answers a join request.
    fn join_answer(&self, key: PublicKey, cluster_id: u64, answer: JoinAnswer);
    /// The peer supports or opposes this node as the survivor, which rebuilds a cluster that has lost its majority.
    /// Only the membership task handles this.
    fn supported(&self, _key: PublicKey, _support: sentinel_proto::peer::Support) {}
    /// The peer offers the state of a cluster that it has left, or acknowledges our offer. Only the membership task handles this.
    fn merge(&self, _key: PublicKey, _message: sentinel_proto::peer::MergeMessage) {}
    /// Another process has this node's key, so one data directory is a copy of the other. Reported on every handshake.
    fn own_key_found(&self, address: HostPort);
    /// A peer on the allowlist sent its opinions about masters.
    fn opinions(&self, from: NodeId, opinions: Vec<Opinion>);
    /// A peer on the allowlist sent a digest of its unchanged opinions.
    fn digest(&self, from: NodeId, digest: Digest);
    /// A member came, went, moved, or its s_down changed; the snapshot is in `NodeView::peers` already.
    fn changed(&self);
    /// A member became subjectively down (`true`) or is back.
    fn sdown(&self, myid: &SentinelId, address: &HostPort, down: bool);
}

/// Answers peers' Raft requests. It abstracts `raft_store::RaftHandle`, so that tests can replace it.
pub trait RaftService: Send + Sync + 'static {
    /// Serves one request from the authenticated node `from`, and returns the encoded reply.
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
