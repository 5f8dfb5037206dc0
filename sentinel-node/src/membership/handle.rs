//! Carries out operators' membership requests: bootstrapping, recovery, and removing or forgetting sentinels.

use std::sync::Arc;
use std::time::Duration;

use raft_store::{Proposal, RaftHandle};
use sentinel_core::commit::{Attribution, Command};
use sentinel_core::membership::{Input, MembershipCore, Removal, Request};
use sentinel_proto::SentinelId;
use sentinel_proto::peer::OLDEST_LOG_VERSION;
use tokio::sync::oneshot;

use super::inputs::{Inputs, Notice};
use crate::changes::control::{ControlError, MembersWrite, attributed};
use crate::changes::proposals::{MembersPort, VotePort};
use crate::views::view::NodeView;
use sentinel_core::membership::recovery::{self, RecoverRefusal};
use sentinel_core::time::MonoTime;
use sentinel_proto::NodeId;
use std::collections::BTreeSet;

use crate::deadlines::{CONTACT, NO_MAJORITY, STEP, TASK};

/// A sentinel knows within this time that its majority is gone.
const MAJORITY_LOSS_DELAY: Duration = CONTACT.saturating_add(NO_MAJORITY);
/// The longest delay of a shutdown.
const LINGER: Duration = Duration::from_secs(6);
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A request to the membership task.
#[derive(Debug)]
pub(super) enum Query {
    /// `SENTINEL RAFT FOUND` or `recover`.
    Operator(Request),
    /// The members that `SENTINEL RESET` forgets, and the index of the membership.
    Absent(oneshot::Sender<(BTreeSet<NodeId>, u64)>),
    /// Whether a pending change needs this voter.
    IsNeeded(oneshot::Sender<bool>),
    /// What `recover` would do.
    Recovery(oneshot::Sender<Result<String, RecoverRefusal>>),
    /// What `SENTINEL RAFT REMOVE` would do, and the index of the membership on which that is based.
    Removal(SentinelId, oneshot::Sender<Result<(Removal, u64), String>>),
}

impl Query {
    /// Handles the request in the task. Returns the input for the core, if there is one.
    pub(super) fn handle(self, core: &MembershipCore, view: &NodeView, now: MonoTime) -> Option<Input> {
        match self {
            Self::Operator(request) => Some(Input::Operator(request)),
            Self::IsNeeded(answer) => {
                let _ = answer.send(core.snapshot(now).is_needed_for_change);
                None
            }
            Self::Absent(answer) => {
                let _ = answer.send((core.forgotten_by_reset(), core.raft().config.index));
                None
            }
            Self::Recovery(answer) => {
                let _ = answer.send(
                    core.may_recover(now)
                        .map(|()| recovery::forecast(&core.raft().state, &super::facts::roles(view))),
                );
                None
            }
            Self::Removal(myid, answer) => {
                let judged = core
                    .removal(&myid)
                    .map(|removal| (removal, core.raft().config.index));
                // The caller may have given up.
                let _ = answer.send(judged.map_err(|why| why.to_string()));
                None
            }
        }
    }
}

/// A handle for sending requests to the membership task. Cheap to clone.
#[derive(Debug, Clone)]
pub struct MembersHandle {
    inputs: Inputs,
    raft: RaftHandle,
}

impl MembersHandle {
    pub(super) fn new(inputs: Inputs, raft: RaftHandle) -> Self {
        Self { inputs, raft }
    }

    /// Wraps the handle as the callback for membership writes.
    #[must_use]
    pub fn port(self) -> MembersPort {
        Arc::new(move |by, write| Box::pin(self.clone().write(by, write)))
    }

    /// Wraps the handle as the callback for votes.
    #[must_use]
    pub fn vote_port(&self) -> VotePort {
        let inputs = self.inputs.clone();
        Arc::new(move |request| {
            let (answer, answered) = oneshot::channel();
            inputs.send(Notice::Vote(request, answer));
            Box::pin(async move { answered.await.ok().flatten() })
        })
    }

    async fn write(self, by: Attribution, write: MembersWrite) -> Result<String, ControlError> {
        match write {
            MembersWrite::Bootstrap => self.bootstrap(by).await.map(|()| String::new()),
            MembersWrite::ForgetAbsent => retried(NO_MAJORITY, || self.forget_absent())
                .await
                .map(|()| String::new()),
            MembersWrite::Recover { dry_run } => self.recover(by, dry_run).await,
            MembersWrite::Remove { myid, dry_run } => self.remove(by, myid, dry_run).await,
        }
    }

    /// In a rolling replacement, keeps a stopping sentinel voting until the cluster no longer depends on it.
    pub async fn finish_change(&self) {
        let finished = async {
            while self.ask(Query::IsNeeded).await == Ok(true) {
                tokio::time::sleep(RETRY_AFTER).await;
            }
        };
        let _ = tokio::time::timeout(LINGER, finished).await;
    }

    async fn ask<T>(&self, question: impl FnOnce(oneshot::Sender<T>) -> Query) -> Result<T, ControlError> {
        let (answer, answered) = oneshot::channel();
        self.inputs.send(Notice::Query(question(answer)));
        let answered = tokio::time::timeout(STEP, answered)
            .await
            .ok()
            .and_then(Result::ok);
        answered.ok_or_else(|| ControlError::Unknown("no answer in time".to_owned()))
    }

    async fn forget_absent(&self) -> Result<(), ControlError> {
        let (absent, index) = self.ask(Query::Absent).await?;
        if absent.is_empty() {
            return Ok(());
        }
        let refused = |error: raft_store::ChangeError| ControlError::Refused(error.to_string());
        let reachable = self
            .raft
            .heard_by_leader(absent.clone(), STEP)
            .await
            .map_err(refused)?;
        self.raft
            .remove(&absent - &reachable, index, STEP)
            .await
            .map_err(refused)
    }

    async fn recover(self, by: Attribution, dry_run: bool) -> Result<String, ControlError> {
        let judge = || async {
            self.ask(Query::Recovery)
                .await?
                .map_err(|why| ControlError::Refused(why.to_string()))
        };
        let forecast = retried(MAJORITY_LOSS_DELAY, judge).await?;
        if !dry_run {
            let old = self.raft.cluster_id();
            self.inputs.send(Notice::Query(Query::Operator(Request::Recover)));
            let done = tokio::time::timeout(TASK, self.wait_until(|| self.raft.cluster_id() != old)).await;
            done.map_err(|_| ControlError::Unknown("the cluster is not rebuilt yet".to_owned()))?;
            self.audit_bootstrap(by).await;
        }
        Ok(forecast)
    }

    async fn bootstrap(self, by: Attribution) -> Result<(), ControlError> {
        if self.raft.identity().cluster_id != 0 {
            return Err(ControlError::Refused(
                "this sentinel is already in a cluster: SENTINEL RAFT MEMBERS shows it. If its majority \
                 is lost for good, run 'sentinelctl recover'"
                    .to_owned(),
            ));
        }
        self.inputs
            .send(Notice::Query(Query::Operator(Request::Bootstrap)));
        let bootstrapped = self.wait_until(|| self.raft.identity().cluster_id != 0);
        let in_time = tokio::time::timeout(TASK, bootstrapped).await;
        in_time.map_err(|_| ControlError::Unknown("the cluster is not bootstrapped yet".to_owned()))?;
        self.audit_bootstrap(by).await;
        Ok(())
    }

    /// Waits for a condition, which is tested whenever the Raft status changes. Never returns once Raft has stopped.
    async fn wait_until(&self, condition: impl Fn() -> bool) {
        let mut status = self.raft.watch();
        while !condition() {
            if status.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Records in the audit log who bootstrapped the cluster. The bootstrap succeeds even if this fails.
    async fn audit_bootstrap(&self, by: Attribution) {
        let version = OLDEST_LOG_VERSION;
        if let Err(error) = self.propose_for(&by, Command::RaiseLogVersion { version }).await {
            tracing::warn!("Cannot record the bootstrap in the audit log: {error}");
        }
    }

    async fn remove(self, by: Attribution, myid: SentinelId, dry_run: bool) -> Result<String, ControlError> {
        let judged = self.ask(|answer| Query::Removal(myid, answer)).await?;
        let (removal, config_index) = judged.map_err(ControlError::Refused)?;
        if let Removal::Member { nodes, .. } = &removal {
            let reachable = self.raft.heard_by_leader(nodes.clone(), STEP).await;
            if !reachable
                .map_err(|e| ControlError::Refused(e.to_string()))?
                .is_empty()
            {
                return Err(ControlError::Refused(
                    "the Raft leader can still reach that sentinel. Stop it first, and try again in a moment"
                        .to_owned(),
                ));
            }
        }
        let prediction = removal.prediction();
        if dry_run {
            return Ok(prediction);
        }
        match removal {
            Removal::Expected { myid, addresses } => {
                for address in addresses {
                    let myid = Some(myid.clone());
                    self.propose_for(&by, Command::Unexpect { myid, address }).await?;
                }
            }
            Removal::Member { nodes, keys, .. } => {
                // Ban the keys first, so that the sentinel cannot rejoin if this request is interrupted.
                for (node, key) in keys {
                    self.propose_for(&by, Command::BanKey { node, key }).await?;
                }
                let removed = self.raft.remove(nodes, config_index, STEP).await;
                removed.map_err(|e| ControlError::Refused(e.to_string()))?;
            }
        }
        Ok(prediction)
    }

    async fn propose_for(&self, by: &Attribution, command: Command) -> Result<(), ControlError> {
        self.propose(attributed(by.clone(), command)).await
    }

    async fn propose(&self, command: Command) -> Result<(), ControlError> {
        match self.raft.propose(command, NO_MAJORITY).await {
            Proposal::Applied { .. } => Ok(()),
            Proposal::Rejected(rejection) => Err(ControlError::Rejected(rejection)),
            Proposal::NoMajority(missing) => Err(ControlError::NoMajority(missing)),
            Proposal::Unknown(why) => Err(ControlError::Unknown(why)),
        }
    }
}

/// Repeats a failing attempt until about `limit` has passed.
async fn retried<T, F: Future<Output = Result<T, ControlError>>>(
    limit: Duration,
    attempt: impl Fn() -> F,
) -> Result<T, ControlError> {
    let mut over = std::pin::pin!(tokio::time::sleep(limit));
    loop {
        let result = attempt().await;
        if result.is_ok() || tokio::time::timeout(RETRY_AFTER, &mut over).await.is_ok() {
            return result;
        }
    }
}
