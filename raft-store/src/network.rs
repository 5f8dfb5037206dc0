//! Implements openraft's network on a [`Transport`]. openraft's own deadlines are ignored, because it accepts late replies.
//!
//! openraft runs one replication task and one heartbeat task for each peer, so a peer that does not answer
//! does not delay the others. A disconnected peer is retried after 10, 20, 40 and 80 ms, and then every 100 ms.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use sentinel_proto::types::NodeId;
use tokio::sync::watch;

use crate::clock::{Instant, now};
use crate::codec;
use crate::deadlines::REQUEST_TIMEOUT;
use crate::rpc::{Envelope, Reply, Request};
use crate::transport::{Transport, TransportError};
use crate::types::{Snapshot, SnapshotBytes, TypeConfig, Vote, index_of};
use crate::wire::Appended;

/// Why a call to a peer failed.
#[derive(Debug)]
pub(crate) enum CallError {
    /// The transport failed.
    Transport(TransportError),
    /// The peer did nothing and said why.
    Refused(String),
    /// The reply could not be decoded. The peer may have acted on the request.
    Garbled(String),
}

/// Sends requests to peers and tracks contact with them. All tasks of an engine share it.
pub(crate) struct Peers {
    me: u64,
    transport: Arc<dyn Transport>,
    cluster_id: u64,
    /// When a peer was last heard, in either direction.
    contacts: watch::Sender<BTreeMap<u64, Instant>>,
    /// Set while a Raft leader without a majority withholds its appends, so that followers can elect another.
    appends_paused: AtomicBool,
    /// The last entry that each peer acknowledged, as term of the request and index.
    acknowledged: watch::Sender<BTreeMap<u64, (u64, u64)>>,
    /// The Raft leader reported that this node's log lacks entries which this node had acknowledged.
    pub(crate) is_reverted: AtomicBool,
}

impl Peers {
    pub(crate) fn new(me: u64, transport: Arc<dyn Transport>, cluster_id: u64) -> Self {
        Self {
            me,
            transport,
            cluster_id,
            contacts: watch::Sender::default(),
            appends_paused: AtomicBool::new(false),
            acknowledged: watch::Sender::default(),
            is_reverted: AtomicBool::new(false),
        }
    }

    /// Notes that `peer` is alive.
    pub(crate) fn record_contact(&self, peer: u64) {
        let at = now();
        self.contacts.send_modify(|contacts| {
            contacts.insert(peer, at);
        });
    }

    /// When `peer` was last heard.
    pub(crate) fn last_heard(&self, peer: u64) -> Option<Instant> {
        self.contacts.borrow().get(&peer).copied()
    }

    /// Whether the transport has a connection to `peer`.
    pub(crate) fn is_connected(&self, peer: u64) -> bool {
        self.transport.is_connected(NodeId(peer))
    }

    /// Withholds appends, or lets them pass again.
    pub(crate) fn set_appends_paused(&self, paused: bool) {
        self.appends_paused.store(paused, Ordering::Release);
    }

    /// Sends a request and waits for the reply.
    pub(crate) async fn call(&self, to: u64, body: Request, deadline: Duration) -> Result<Reply, CallError> {
        let envelope = Envelope {
            // The XOR names the receiver, so that a node that has rejoined cannot answer for its former Raft ID.
            cluster_id: self.cluster_id ^ to,
            from: self.me,
            body,
        };
        let bytes = codec::encode(&envelope).map_err(|e| CallError::Refused(e.to_string()))?;
        let answer = self.transport.call(NodeId(to), bytes, deadline);
        let bytes = match tokio::time::timeout(deadline, answer).await {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(e)) => return Err(CallError::Transport(e)),
            Err(_) => return Err(CallError::Transport(TransportError::Timeout)),
        };
        self.record_contact(to);
        match codec::decode(&bytes) {
            Ok(Reply::Refused(why)) => Err(CallError::Refused(why)),
            Ok(reply) => Ok(reply),
            Err(e) => Err(CallError::Garbled(e.to_string())),
        }
    }
}

/// Makes a [`Link`] for each peer.
pub(crate) struct Links(pub(crate) Arc<Peers>);

impl RaftNetworkFactory<TypeConfig> for Links {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _node: &()) -> Link {
        Link {
            peers: Arc::clone(&self.0),
            target,
        }
    }
}

/// openraft's client for one peer.
pub(crate) struct Link {
    peers: Arc<Peers>,
    target: u64,
}

type RpcError = RPCError<TypeConfig>;

impl Link {
    async fn ask(&self, body: Request, action: RPCTypes) -> Result<Reply, RpcError> {
        self.peers
            .call(self.target, body, REQUEST_TIMEOUT)
            .await
            .map_err(|e| match e {
                CallError::Transport(TransportError::Timeout) => RPCError::Timeout(Timeout {
                    action,
                    id: self.peers.me,
                    target: self.target,
                    timeout: REQUEST_TIMEOUT,
                }),
                CallError::Transport(e) => unreachable_peer(e.to_string()),
                CallError::Refused(why) => unreachable_peer(format!("refused: {why}")),
                CallError::Garbled(why) => unreachable_peer(format!("garbled answer: {why}")),
            })
    }
}

/// An error after which openraft waits for its backoff before it tries again.
fn unreachable_peer(why: String) -> RpcError {
    RPCError::Unreachable(Unreachable::from_string(why))
}

fn unexpected() -> RpcError {
    unreachable_peer("the answer is to another request".to_owned())
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        if self.peers.appends_paused.load(Ordering::Acquire) {
            return Err(unreachable_peer("no majority answers".to_owned()));
        }
        let (term, previous, last) = (rpc.vote.leader_id.term, rpc.prev_log_id, rpc.last_log_id());
        let acknowledged = self.peers.acknowledged.borrow().get(&self.target).copied();
        let had_previous = acknowledged
            .is_some_and(|(ack_term, index)| ack_term == term && index >= index_of(previous.as_ref()));
        let Reply::Append(answer) = self
            .ask(Request::Append(rpc.into()), RPCTypes::AppendEntries)
            .await?
        else {
            return Err(unexpected());
        };
        match (answer, previous) {
            (Appended::All, _) => {
                self.peers.acknowledged.send_modify(|all| {
                    let known = all.entry(self.target).or_default();
                    *known = (*known).max((term, index_of(last.as_ref())));
                });
                Ok(Ok(last))
            }
            // The peer has lost an entry that it acknowledged in this term, so its log was rolled back. Notify it.
            (Appended::Conflict, _) if had_previous => {
                self.ask(Request::Reverted, RPCTypes::AppendEntries).await?;
                Err(unexpected())
            }
            (Appended::Conflict, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            (Appended::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote.into()))),
            // No release sends these.
            (Appended::UpTo(_) | Appended::Conflict, _) => Err(unexpected()),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        match self.ask(Request::Vote(rpc.into()), RPCTypes::Vote).await? {
            Reply::Vote(answer) => Ok(answer.into()),
            _ => Err(unexpected()),
        }
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        match self.ask(Request::PreVote(rpc.into()), RPCTypes::Vote).await? {
            Reply::Vote(answer) => Ok(answer.into()),
            _ => Err(unexpected()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let body = Request::Snapshot {
            vote: vote.into(),
            meta: (&snapshot.meta).into(),
            state: snapshot.snapshot,
        };
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            reply = self.ask(body, RPCTypes::InstallSnapshot) => match reply? {
                Reply::Snapshot(vote) => Ok(SnapshotResponse::new(vote.into())),
                _ => Err(unexpected().into()),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        match self
            .ask(Request::Transfer(req.into()), RPCTypes::TransferLeader)
            .await?
        {
            Reply::Transfer(answer) => Ok(answer.map_err(Into::into)),
            _ => Err(unexpected()),
        }
    }
}
