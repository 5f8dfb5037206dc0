//! Submits proposals and ReadIndex requests from any node, forwarding them to the Raft leader.
//!
//! ```text
//! propose: Raft leader known? ── here ──> client_write ──┬─> committed: Applied / Rejected
//!            │        └──── elsewhere ─> Request::Propose ┤
//!            │                                            ├─> certainly not accepted: again, until the deadline
//!            └─ no: wait for one until the deadline       └─> anything else: Unknown
//! ```
//!
//! A Raft leader that is not connected to a majority appends nothing. A proposal is retried only if it was certainly not
//! accepted, because a retry after an unknown outcome could apply the command twice.
//!
//! The caller's deadline applies while no majority is reachable. With a slow majority, a request waits up to [`REQUEST_TIMEOUT`].

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::linearizable_read::LinearizerOption;
use sentinel_core::commit::{Command, Outcome, limits};
use sentinel_proto::peer::OLDEST_LOG_VERSION;
use sentinel_proto::types::NodeId;

use crate::clock::{Instant, now};
use crate::deadlines::REQUEST_TIMEOUT;
use crate::engine::ClusterEngine;
use crate::handle::{Authority, Proposal};
use crate::network::CallError;
use crate::rpc::{Proposed, Reply, Request};
use crate::transport::TransportError;
use crate::types::Logged;

/// The delay before retrying a proposal that was not accepted.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// How long one request waits: until `soft` in any case, and until `hard` while a majority is heard.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestDeadline {
    soft: Instant,
    hard: Instant,
    /// The caller's deadline, which is passed on to the Raft leader.
    deadline_ms: u64,
}

impl ClusterEngine {
    pub(crate) fn request_deadline(&self, deadline: Duration) -> RequestDeadline {
        RequestDeadline {
            soft: now() + deadline,
            hard: now() + deadline.max(REQUEST_TIMEOUT),
            deadline_ms: u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX),
        }
    }

    fn has_expired(&self, until: RequestDeadline) -> bool {
        now() >= until.hard || now() >= until.soft && !self.observer.hears_a_majority()
    }

    /// Awaits `work`, or returns `None` on a timeout.
    async fn within<T>(&self, until: RequestDeadline, work: impl Future<Output = T>) -> Option<T> {
        let over = async {
            // A last attempt gets time to be refused, so that its outcome is known.
            tokio::time::sleep_until(until.soft.max(now() + RETRY_DELAY * 10)).await;
            while !self.has_expired(until) {
                tokio::time::sleep(RETRY_DELAY * 5).await;
            }
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = over => None,
        }
    }

    /// Asks the Raft leader. No answer is awaited once another node has replaced it.
    async fn ask_leader(
        &self,
        raft_leader: u64,
        request: Request,
        until: RequestDeadline,
    ) -> Result<Reply, CallError> {
        let mut statuses = self.status.clone();
        let known = statuses.borrow().raft_leader;
        let replaced = statuses
            .wait_for(|s| s.raft_leader != known && s.raft_leader.is_some_and(|node| node.0 != raft_leader));
        tokio::select! {
            biased;
            Some(answer) = self.within(until, self.peers.call(raft_leader, request, REQUEST_TIMEOUT)) => answer,
            _ = self.within(until, replaced) => Err(CallError::Transport(TransportError::Timeout)),
        }
    }

    pub(crate) async fn propose(&self, mut command: Command, deadline: Duration) -> Proposal {
        if let Err(why) = limits::check(&command) {
            return Proposal::Rejected(why);
        }
        let until = self.request_deadline(deadline);
        // No older peer is connected, so this need not wait for the members that are away.
        if !self.state().supports(OLDEST_LOG_VERSION) {
            let raise = Command::RaiseLogVersion {
                version: OLDEST_LOG_VERSION,
            };
            if let Proposal::NoMajority(why) | Proposal::Unknown(why) = self.submit(raise, until).await {
                return Proposal::NoMajority(why);
            }
        }
        command.adapt_to(&self.state());
        self.submit(command, until).await
    }

    async fn submit(&self, command: Command, until: RequestDeadline) -> Proposal {
        let began = now();
        let mut hint = None;
        loop {
            if let Some(failed) = self.observer.status().failed {
                return Proposal::NoMajority(format!("this node has stopped: {failed}"));
            }
            let Some(raft_leader) = self.find_leader(hint.take(), until).await else {
                return Proposal::NoMajority(self.no_majority_reason());
            };
            let proposed = if raft_leader == self.me.0 {
                self.propose_as_leader(command.clone(), until).await
            } else {
                self.forward_proposal(raft_leader, command.clone(), until).await
            };
            match proposed {
                Proposed::Applied { index, outcome } => {
                    self.wait_applied(index, until).await;
                    metrics::histogram!("sentinel_raft_commit_seconds").record(now() - began);
                    return match outcome {
                        Outcome::Done => Proposal::Applied { index },
                        Outcome::Rejected(why) => Proposal::Rejected(why),
                    };
                }
                Proposed::Unknown(why) => return Proposal::Unknown(why),
                Proposed::NotAccepted { raft_leader: named } => {
                    if self.has_expired(until) {
                        return Proposal::NoMajority(self.no_majority_reason());
                    }
                    hint = named.filter(|node| *node != raft_leader);
                    if hint.is_none() {
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
            }
        }
    }

    /// Proposes on this node, if it is the Raft leader.
    pub(crate) async fn propose_as_leader(&self, command: Command, until: RequestDeadline) -> Proposed {
        if !self.observer.may_commit() {
            return Proposed::NotAccepted { raft_leader: None };
        }
        match self.within(until, self.raft.client_write(Logged(command))).await {
            Some(Ok(written)) => Proposed::Applied {
                index: written.log_id.index,
                outcome: written.data,
            },
            Some(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => Proposed::NotAccepted {
                raft_leader: to.leader_id.filter(|node| *node != self.me.0),
            },
            Some(Err(e)) => Proposed::Unknown(e.to_string()),
            None => Proposed::Unknown(format!("not confirmed in time; {}", self.no_majority_reason())),
        }
    }

    async fn forward_proposal(&self, raft_leader: u64, command: Command, until: RequestDeadline) -> Proposed {
        let deadline_ms = until.deadline_ms;
        match self
            .ask_leader(raft_leader, Request::Propose { command, deadline_ms }, until)
            .await
        {
            Ok(Reply::Proposed(proposed)) => proposed,
            Ok(_) => Proposed::Unknown("the answer is to another request".to_owned()),
            Err(CallError::Refused(_) | CallError::Transport(TransportError::Unreachable)) => {
                Proposed::NotAccepted { raft_leader: None }
            }
            Err(CallError::Transport(e)) => Proposed::Unknown(format!("the Raft leader {raft_leader}: {e}")),
            Err(CallError::Garbled(e)) => Proposed::Unknown(format!("the Raft leader {raft_leader}: {e}")),
        }
    }

    async fn find_leader(&self, hint: Option<u64>, until: RequestDeadline) -> Option<u64> {
        if hint.is_some() {
            return hint;
        }
        if let Some(NodeId(raft_leader)) = self.observer.status().raft_leader {
            return Some(raft_leader);
        }
        let mut statuses = self.status.clone();
        let found = statuses.wait_for(|s| s.raft_leader.is_some());
        let status = self.within(until, found).await?.ok()?;
        status.raft_leader.map(|node| node.0)
    }

    /// Waits until this node has applied `index`. Returns `false` on a timeout.
    async fn wait_applied(&self, index: u64, until: RequestDeadline) -> bool {
        let mut view = self.view.clone();
        let applied = view.wait_for(|v| v.index.is_some_and(|at| at >= index));
        matches!(self.within(until, applied).await, Some(Ok(_)))
    }

    /// What keeps this node from committing, as text for an error reply.
    pub(crate) fn no_majority_reason(&self) -> String {
        let status = self.observer.status();
        if status.voters.is_empty() {
            return "no log entry has arrived from the cluster yet".to_owned();
        }
        let total = status.voters.len();
        if status.unreachable.is_empty() {
            return format!("no Raft leader among {total} sentinels at the moment");
        }
        let names: Vec<String> = status.unreachable.iter().map(ToString::to_string).collect();
        format!(
            "{} of {total} sentinels do not answer: {}; {}",
            names.len(),
            names.join(" "),
            sentinel_core::membership::recovery::NO_MAJORITY_REMEDY
        )
    }

    /// False once a leadership transfer has begun in this term, because its target may already have been elected.
    pub(crate) fn is_leader(&self) -> bool {
        let transferred = self.transferred_term.load(Ordering::SeqCst);
        self.observer
            .established_term()
            .is_some_and(|term| term != transferred)
    }

    /// Confirms that this node's state is current, using only acknowledgements requested after this call.
    pub(crate) async fn confirm_authority(&self, deadline: Duration) -> Authority {
        match self.confirm_index(Confirm::AtOnce, deadline).await {
            Ok(index) => Authority::Granted {
                applied_index: self.view.borrow().index.unwrap_or(index),
            },
            Err(why) => Authority::Denied(why),
        }
    }

    /// Obtains a read index, which covers everything committed before this call, and waits until it is applied here.
    pub(crate) async fn confirm_index(&self, how: Confirm, deadline: Duration) -> Result<u64, String> {
        let until = self.request_deadline(deadline);
        let Some(raft_leader) = self.find_leader(None, until).await else {
            return Err(self.no_majority_reason());
        };
        let index = if raft_leader == self.me.0 {
            self.read_index(how, until).await
        } else {
            self.ask_read_index(raft_leader, how, until).await
        }?;
        if self.wait_applied(index, until).await {
            Ok(index)
        } else {
            Err(format!("entry {index} was not applied here in time"))
        }
    }

    async fn ask_read_index(
        &self,
        raft_leader: u64,
        how: Confirm,
        until: RequestDeadline,
    ) -> Result<u64, String> {
        let deadline_ms = until.deadline_ms;
        let request = match how {
            Confirm::AtOnce => Request::ReadIndex { deadline_ms },
            Confirm::NextHeartbeat => Request::ReadIndexSoon { deadline_ms },
        };
        match self.ask_leader(raft_leader, request, until).await {
            Ok(Reply::ReadIndex(index)) => index,
            Ok(_) => Err("the answer is to another request".to_owned()),
            Err(CallError::Transport(e)) => Err(format!("the Raft leader {raft_leader}: {e}")),
            Err(CallError::Refused(why) | CallError::Garbled(why)) => {
                Err(format!("the Raft leader {raft_leader}: {why}"))
            }
        }
    }

    /// Runs ReadIndex on the Raft leader, counting only heartbeats sent after this call. A lease would save the round trip,
    /// but is safe only if all clocks keep running at the same rate.
    pub(crate) async fn read_index(&self, how: Confirm, until: RequestDeadline) -> Result<u64, String> {
        let confirm = LinearizerOption::new(Some(Duration::ZERO), how == Confirm::AtOnce);
        let read = self
            .raft
            .get_read_linearizer(confirm.with_wait_timeout(REQUEST_TIMEOUT));
        match self.within(until, read).await {
            Some(Ok(linearizer)) => Ok(linearizer.read_log_id().index()),
            Some(Err(e)) => Err(e.to_string()),
            None => Err(self.no_majority_reason()),
        }
    }
}

/// How the Raft leader confirms that it still has a majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Confirm {
    /// It sends extra heartbeats immediately, because an action is waiting.
    AtOnce,
    /// It waits for the next regular heartbeats.
    NextHeartbeat,
}
