//! Handles the Raft requests that arrive from peers.
//!
//! The caller has authenticated the sender, and checked that it is a member or has a newer membership than this node. This
//! module checks only that the request names the right cluster, sender and receiver.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::raft::{AppendError, VoteRequest};
use sentinel_proto::types::NodeId;

use crate::clock::now;
use crate::codec;
use crate::deadlines::REQUEST_TIMEOUT;
use crate::engine::{ClusterEngine, Engine};
use crate::propose::Confirm;
use crate::rpc::{Envelope, Proposed, Reply, Request};
use crate::types::{Snapshot, TypeConfig, Vote};
use crate::wire::{self, Appended};

/// Decodes a request of `from`, lets the engine answer it, and encodes the answer.
pub(crate) async fn serve(engine: &Engine, from: NodeId, request: &[u8]) -> Vec<u8> {
    let reply = match codec::decode::<Envelope>(request) {
        Ok(envelope) if envelope.from != from.0 => {
            Reply::Refused("the request's sender does not match the connection".to_owned())
        }
        Ok(envelope) => match engine {
            Engine::Cluster(cluster) => cluster.check_and_answer(envelope).await,
            Engine::Unjoined(_) => Reply::Refused("this node has not joined a cluster yet".to_owned()),
            Engine::Stopped(_, why) => Reply::Refused(format!("this node has stopped: {why}")),
        },
        Err(e) => Reply::Refused(format!("request: {e}")),
    };
    let encoded = codec::encode(&reply)
        .or_else(|e| codec::encode(&Reply::Refused(format!("the answer cannot be encoded: {e}"))));
    // An empty answer is refused by the decoder of the other side.
    encoded.unwrap_or_default()
}

impl ClusterEngine {
    async fn check_and_answer(&self, envelope: Envelope) -> Reply {
        if envelope.cluster_id != self.cluster_id ^ self.me.0 {
            return Reply::Refused(format!(
                "this node belongs to cluster {:016x} as {}; the request is for another",
                self.cluster_id, self.me
            ));
        }
        if envelope.from == self.me.0 {
            return Reply::Refused(
                "the sender has the same node id: its data directory is a copy".to_owned(),
            );
        }
        self.peers.record_contact(envelope.from);
        // The sender has given up by then. Closing the request keeps a hung disk from using up the connection's slots.
        let answer = tokio::time::timeout(REQUEST_TIMEOUT * 2, self.answer(envelope.from, envelope.body));
        answer
            .await
            .unwrap_or_else(|_| Reply::Proposed(Proposed::Unknown("no answer in time".to_owned())))
    }

    async fn append(&self, from: u64, request: wire::Append) -> Reply {
        let answer = match self.raft.append_entries(request.into()).await {
            Ok(Ok(_)) => Appended::All,
            Ok(Err(AppendError::Conflict { .. })) => Appended::Conflict,
            Ok(Err(AppendError::HigherVote(vote))) => {
                return Reply::Append(Appended::HigherVote(vote.into()));
            }
            Err(e) => return Reply::Refused(e.to_string()),
        };
        self.heard_leader.send_replace(Some((from, now())));
        Reply::Append(answer)
    }

    async fn answer(&self, from: u64, request: Request) -> Reply {
        let deadline = |ms| self.request_deadline(capped_timeout(ms));
        match request {
            Request::Append(rpc) => self.append(from, rpc).await,
            Request::Vote(rpc) => match self.may_vote(rpc) {
                Ok(rpc) => match self.raft.vote(rpc).await {
                    Ok(answer) => Reply::Vote(answer.into()),
                    Err(e) => Reply::Refused(e.to_string()),
                },
                Err(why) => Reply::Refused(why),
            },
            Request::PreVote(rpc) => match self.may_vote(rpc) {
                Ok(rpc) => match self.raft.pre_vote(rpc).await {
                    Ok(answer) => Reply::Vote(answer.into()),
                    Err(e) => Reply::Refused(e.to_string()),
                },
                Err(why) => Reply::Refused(why),
            },
            Request::Snapshot { vote, meta, state } => {
                let (vote, meta) = (Vote::from(vote), meta.into());
                match self
                    .raft
                    .install_full_snapshot(
                        vote,
                        Snapshot {
                            meta,
                            snapshot: state,
                        },
                    )
                    .await
                {
                    Ok(answer) => {
                        if answer.vote == vote {
                            self.heard_leader.send_replace(Some((from, now())));
                        }
                        Reply::Snapshot(answer.vote.into())
                    }
                    Err(e) => Reply::Refused(e.to_string()),
                }
            }
            Request::Transfer(rpc) => match self.raft.handle_transfer_leader(rpc.into()).await {
                Ok(answer) => Reply::Transfer(answer.map_err(Into::into)),
                Err(e) => Reply::Refused(e.to_string()),
            },
            Request::Propose { command, deadline_ms } => {
                Reply::Proposed(self.propose_as_leader(command, deadline(deadline_ms)).await)
            }
            Request::ReadIndex { deadline_ms } => {
                Reply::ReadIndex(self.read_index(Confirm::AtOnce, deadline(deadline_ms)).await)
            }
            Request::ReadIndexSoon { deadline_ms } => Reply::ReadIndex(
                self.read_index(Confirm::NextHeartbeat, deadline(deadline_ms))
                    .await,
            ),
            Request::Remove {
                nodes,
                config_index,
                deadline_ms,
            } => {
                self.answer_remove(nodes, config_index, capped_timeout(deadline_ms))
                    .await
            }
            Request::Reverted => self.note_reverted(from),
            Request::RecentlyHeard(nodes) => Reply::RecentlyHeard(self.observer.recently_heard(&nodes)),
        }
    }

    /// Records that this node's log lacks entries which it had acknowledged. Only the Raft leader last heard is believed.
    fn note_reverted(&self, from: u64) -> Reply {
        if self
            .heard_leader
            .borrow()
            .is_some_and(|(raft_leader, _)| raft_leader == from)
        {
            self.peers
                .is_reverted
                .store(true, std::sync::atomic::Ordering::Release);
        }
        Reply::Refused("this node's log went backwards".to_owned())
    }

    async fn answer_remove(&self, nodes: BTreeSet<NodeId>, config_index: u64, limit: Duration) -> Reply {
        let removed = self.remove_as_leader(&nodes, config_index, limit).await;
        Reply::Removed(removed.map(|_| ()).map_err(|why| why.to_string()))
    }

    /// Refuses to vote just after a restart, because a Raft leader's lease may still rely on this node. A leadership transfer
    /// is exempt, because that leader has authorised it.
    fn may_vote(&self, rpc: wire::VoteRequest) -> Result<VoteRequest<TypeConfig>, String> {
        match self.no_votes_until {
            Some(until) if now() < until && !rpc.is_transfer => {
                Err("just started, waiting until the last quorum lease has run out".to_owned())
            }
            _ => Ok(rpc.received(self.observer.vote())),
        }
    }
}

fn capped_timeout(ms: u64) -> Duration {
    Duration::from_millis(ms).min(REQUEST_TIMEOUT)
}
