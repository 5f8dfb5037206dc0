//! Proposes log entries for clients ([`Control`]) and actors ([`ProposePort`]).
//!
//! * Every proposal has a deadline, so a missing majority is an error instead of a hang. Clients' proposals run on the main runtime.
//! * An unknown outcome is reported as such. Retrying is safe, because `apply` rejects stale commands.
//! * A manual failover first asks the quorum actor for a failover leader, and whether any replica can be promoted. It takes the
//!   next epoch, and retries if another failover took that one first.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use raft_store::{Authority, Proposal, RaftHandle, RaftStatus};
use sentinel_core::commit::{Attribution, Command, Rejection, State};
use sentinel_core::membership::{Vote, VoteRequest};
use sentinel_core::operation::FailoverRequest;
use sentinel_core::operators::requests;
use sentinel_core::operators::write_fence;
use sentinel_core::reconcile::request;
use sentinel_proto::command::{FailoverKind, SimulatedFailure};
use sentinel_proto::hello::Hello;
use sentinel_proto::reply::members::cluster_id_text;
use sentinel_proto::{HostPort, MasterName, NodeId};
use tokio::runtime;
use tokio::sync::watch;

use crate::actors::quorum::ProposePort;
use crate::changes::control::{Answer, Control, ControlError, MembersWrite, Write, attributed};
use crate::changes::majority::MajorityCheck;
use crate::changes::reset::{GoneReplicasPort, forget_replicas};
use crate::changes::sync::{self, SurveyPort};
use crate::changes::unfencing::UnfencePort;
use crate::clock::{Moment, SharedClock};
use crate::deadlines::{NO_MAJORITY, RESET_REPLY, TASK, WRITE_VISIBLE};

/// Attempts to get a free failover epoch: others open failovers at the same time.
const EPOCH_ATTEMPTS: usize = 16;

/// The parameters with which a manual failover starts.
#[derive(Debug, Clone)]
pub struct ForcedChoice {
    /// The sentinel that carries out the failover.
    pub failover_leader: NodeId,
    /// The request, with its target address in the recorded form.
    pub requested: FailoverRequest,
    /// The replica that would be promoted now, or `None` if another sentinel chooses it.
    pub target: Option<HostPort>,
}

/// Chooses the leader of a manual failover, and checks that a replica can be promoted.
pub type ForcedChoicePort = Arc<dyn Fn(FailoverRequest) -> Answer<ForcedChoice> + Send + Sync>;

/// Takes the crashes armed by `SENTINEL SIMULATE-FAILURE`.
pub type SimulatePort = Arc<dyn Fn(Vec<SimulatedFailure>) + Send + Sync>;
/// Receives hellos from Redis Sentinels.
pub type HelloPort = Arc<dyn Fn(Hello) + Send + Sync>;
/// Answers a Redis Sentinel's request for a vote.
pub type VotePort = Arc<dyn Fn(VoteRequest) -> BoxFuture<'static, Option<Vote>> + Send + Sync>;
/// Changes the cluster's membership.
pub type MembersPort = Arc<dyn Fn(Attribution, MembersWrite) -> Answer<String> + Send + Sync>;

/// Proposes clients' and operators' writes. Cheap to clone, and usable from any thread.
#[derive(Clone)]
pub struct Proposals {
    /// The log.
    pub raft: RaftHandle,
    /// Where proposals run.
    pub main: runtime::Handle,
    /// Provides the timestamps in commands.
    pub clock: SharedClock,
    /// Index of the state that clients read.
    pub published_index: watch::Receiver<u64>,
    /// Prepares manual failovers.
    pub forced_choice: ForcedChoicePort,
    /// Takes simulated crashes.
    pub simulate: SimulatePort,
    /// Receives hellos from Redis Sentinels.
    pub hellos: HelloPort,
    /// Votes for Redis Sentinels.
    pub vote: VotePort,
    /// Changes the cluster's membership.
    pub members: MembersPort,
    /// Asks the servers before `durability sync` is enabled or a replica is declared destroyed.
    pub survey: SurveyPort,
    /// Asks the servers which replicas are gone, after `SENTINEL RESET`.
    pub gone_replicas: GoneReplicasPort,
    /// Removes the write fence, after `pause` and `SENTINEL REMOVE`.
    pub unfence: UnfencePort,
}

/// Creates the actors' `ProposePort`. It can run on their thread, because they never cancel a proposal.
#[must_use]
pub fn propose_port(raft: RaftHandle, majority: MajorityCheck) -> ProposePort {
    Arc::new(move |command| {
        let (raft, majority, requested_at) = (raft.clone(), majority.clone(), Moment::now());
        Box::pin(async move {
            let index = to_result(raft.propose(command, NO_MAJORITY).await).ok()?;
            majority.extend_lease(requested_at);
            Some(index)
        })
    })
}

async fn with_timeout<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, ControlError>>,
) -> Result<T, ControlError> {
    let in_time = tokio::time::timeout(limit, work).await;
    in_time.map_err(|_| ControlError::Unknown("no answer in time".to_owned()))?
}

/// Proposes a command, and returns the index at which it was applied.
async fn propose(raft: &RaftHandle, command: Command) -> Result<u64, ControlError> {
    let cluster_id = raft.cluster_id();
    let mut proposal = raft.propose(command.clone(), NO_MAJORITY).await;
    if matches!(proposal, Proposal::NoMajority(_)) && raft.cluster_id_after_exchange().await != cluster_id {
        // The request arrived during an exchange, in which this sentinel joins or leaves a cluster, so retry once.
        proposal = raft.propose(command, NO_MAJORITY).await;
    }
    match to_result(proposal) {
        Err(ControlError::NoMajority(why)) if raft.state().is_unjoined() => Err(ControlError::Disabled(why)),
        Err(ControlError::NoMajority(missing)) => {
            Err(ControlError::NoMajority(with_addresses(missing, &raft.state())))
        }
        Err(ControlError::Unknown(why)) => Err(ControlError::Unknown(with_addresses(why, &raft.state()))),
        other => other,
    }
}

/// Operators know their sentinels by address, not by Raft identity.
fn with_addresses(text: String, state: &State) -> String {
    let members = state.members.iter();
    members.fold(text, |text, (node, member)| {
        text.replace(&node.to_string(), &member.address.to_string())
    })
}

/// The client's view of a proposal's answer.
fn to_result(proposal: Proposal) -> Result<u64, ControlError> {
    match proposal {
        Proposal::Applied { index } => Ok(index),
        Proposal::Rejected(Rejection::PlanOpen) => Err(ControlError::InProgress),
        Proposal::Rejected(why @ (Rejection::NotEnabled | Rejection::Dissolved)) => {
            Err(ControlError::Disabled(why.to_string()))
        }
        Proposal::Rejected(rejection) => Err(ControlError::Rejected(rejection)),
        Proposal::NoMajority(missing) => Err(ControlError::NoMajority(missing)),
        Proposal::Unknown(why) => Err(ControlError::Unknown(why)),
    }
}

impl Proposals {
    /// Runs `work` to completion on the main runtime, even if the caller stops waiting.
    fn on_main<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, ControlError>> + Send + 'static,
    ) -> Answer<T> {
        let task = self.main.spawn(work);
        Box::pin(async move { task.await.map_err(|e| ControlError::Unknown(e.to_string()))? })
    }

    async fn execute(mut self, by: Attribution, write: Write) -> Result<String, ControlError> {
        let mut message = String::new();
        match write {
            Write::Commit(command) => match *command {
                Command::Reset { masters } => self.reset(by, masters).await?,
                command => self.admit_and_commit(by, command).await?,
            },
            Write::Members(write @ MembersWrite::Recover { .. }) => {
                message = (self.members)(by, write).await?
            }
            Write::Monitor(master, address, options) => {
                let monitor = Command::Monitor {
                    master: master.clone(),
                    address,
                    options: *options,
                    at: self.clock.wall(),
                };
                sync::admit(&self.raft.state(), &self.survey, &monitor).await?;
                self.commit(by, monitor).await?;
                // The master is in no configuration file, so every sentinel monitors it.
                propose(&self.raft, Command::MonitorByAll { master }).await?;
            }
            // Reply at once: under SIMULATE-FAILURE, the sentinel may crash as soon as its actors see the failover.
            Write::Failover(master, kind, config_epoch) => {
                with_timeout(
                    TASK,
                    self.failover(by, failover_request(master, kind), config_epoch),
                )
                .await?;
                return Ok(message);
            }
            Write::Override(master, target) => {
                with_timeout(TASK, self.failover(by, accept_loss_request(master, target), None)).await?
            }
            Write::Members(write) => {
                message = with_timeout(TASK, self.on_main((self.members)(by, write))).await?
            }
        }
        self.await_published().await;
        Ok(message)
    }

    /// The view shows an entry a moment after the log has applied it.
    async fn await_published(&mut self) {
        let applied = self.raft.state().last_applied;
        let published = self.published_index.wait_for(|index| *index >= applied);
        let _ = tokio::time::timeout(WRITE_VISIBLE, published).await;
    }

    async fn catch_up(mut self) -> Result<(), ControlError> {
        if let Authority::Denied(why) = self.raft.confirm_authority(NO_MAJORITY).await {
            return Err(ControlError::NoMajority(with_addresses(why, &self.raft.state())));
        }
        self.await_published().await;
        Ok(())
    }

    async fn admit_and_commit(&self, by: Attribution, command: Command) -> Result<(), ControlError> {
        let state = self.raft.state();
        let enable = sync::admit(&state, &self.survey, &command).await?;
        let fenced = write_fence::fence_ended_by(&state, &command);
        self.commit(by, command).await?;
        if let Some(enable) = enable {
            propose(&self.raft, enable).await?;
        }
        let Some(group) = fenced else { return Ok(()) };
        match (self.unfence)(group).await.as_slice() {
            [] => Ok(()),
            missed => {
                let text = write_fence::missed_text(missed);
                tracing::warn!("{}: {text}", group.name);
                Err(ControlError::Refused(text))
            }
        }
    }

    async fn commit(&self, by: Attribution, command: Command) -> Result<(), ControlError> {
        propose(&self.raft, attributed(by, command)).await.map(drop)
    }

    async fn reset(&self, by: Attribution, masters: Vec<MasterName>) -> Result<(), ControlError> {
        let state = self.raft.state();
        let groups: Vec<_> = masters
            .iter()
            .filter_map(|name| state.groups.get(name))
            .cloned()
            .collect();
        self.commit(by.clone(), Command::Reset { masters }).await?;
        if groups.is_empty() {
            return Ok(());
        }
        let forget = forget_replicas(self.raft.clone(), Arc::clone(&self.gone_replicas), groups);
        let forgetting = tokio::spawn(forget);
        if state.members.len() > 1
            && let Err(why) = (self.members)(by, MembersWrite::ForgetAbsent).await
        {
            tracing::warn!("SENTINEL RESET did not forget the absent sentinels: {why}");
        }
        let _ = tokio::time::timeout(RESET_REPLY, forgetting).await;
        Ok(())
    }

    async fn failover(
        &self,
        by: Attribution,
        requested: FailoverRequest,
        config_epoch: Option<u64>,
    ) -> Result<(), ControlError> {
        let ForcedChoice {
            failover_leader,
            requested,
            ..
        } = (self.forced_choice)(requested).await?;
        for attempt in 0..EPOCH_ATTEMPTS {
            let (state, at) = (self.raft.state(), self.clock.wall());
            // The entry names the config epoch of this state, and is rejected in a later one.
            requests::expect_epoch(&state, &requested.master, config_epoch)?;
            let command =
                request::open(&state, &requested, failover_leader, at).map_err(ControlError::from)?;
            if attempt == 0 {
                // Sentinel's log line for this command: after the checks, before the events.
                tracing::info!("Executing user requested FAILOVER of '{}'", requested.master);
            }
            match propose(&self.raft, attributed(by.clone(), command)).await {
                // Another failover took the epoch, or the master changed, so retry.
                Err(ControlError::Rejected(Rejection::Stale(_))) => {}
                other => return other.map(|_| ()),
            }
        }
        Err(ControlError::Rejected(Rejection::Stale(
            "other failovers are starting".to_owned(),
        )))
    }

    /// Runs all of a failover's checks without starting it.
    async fn dry_run(self, requested: FailoverRequest) -> Result<Option<HostPort>, ControlError> {
        let chosen = (self.forced_choice)(requested).await?;
        let (state, at) = (self.raft.state(), self.clock.wall());
        request::open(&state, &chosen.requested, chosen.failover_leader, at).map_err(ControlError::from)?;
        Ok(chosen.target)
    }
}

fn failover_request(master: MasterName, kind: FailoverKind) -> FailoverRequest {
    let (target, accept_loss) = match kind {
        FailoverKind::To { target, accept_loss } => (Some(target), accept_loss),
        FailoverKind::Plain => (None, false),
    };
    FailoverRequest {
        master,
        target,
        accept_loss,
    }
}

fn accept_loss_request(master: MasterName, target: Option<HostPort>) -> FailoverRequest {
    FailoverRequest {
        master,
        target,
        accept_loss: true,
    }
}

impl Control for Proposals {
    fn write(&self, by: Attribution, write: Write) -> Answer<String> {
        self.on_main(self.clone().execute(by, write))
    }

    fn catch_up(&self) -> Answer<()> {
        self.on_main(Self::catch_up(self.clone()))
    }

    fn would_promote(&self, master: MasterName, kind: FailoverKind) -> Answer<Option<HostPort>> {
        self.on_main(self.clone().dry_run(failover_request(master, kind)))
    }

    /// Under `durability sync`, `ACCEPT-LOSS` is a failover, and keeps the data of the server that it promotes.
    fn would_keep(&self, master: MasterName) -> Answer<Option<HostPort>> {
        self.on_main(self.clone().dry_run(accept_loss_request(master, None)))
    }

    fn simulate(&self, failures: Vec<SimulatedFailure>) {
        (self.simulate)(failures);
    }

    fn heard(&self, hello: Hello) {
        (self.hellos)(hello);
    }

    fn vote(&self, request: VoteRequest) -> BoxFuture<'static, Option<Vote>> {
        (self.vote)(request)
    }

    fn raft_status(&self) -> Vec<(&'static str, String)> {
        status_fields(&self.raft.status(), &self.raft.state())
    }
}

/// The fields of `SENTINEL RAFT STATUS`, in order. Sentinels are identified by `myid` if known, and otherwise by Raft ID.
fn status_fields(status: &RaftStatus, state: &State) -> Vec<(&'static str, String)> {
    let name = |node: &NodeId| {
        state
            .members
            .get(node)
            .map_or_else(|| node.to_string(), |m| m.myid.to_string())
    };
    let names =
        |nodes: &std::collections::BTreeSet<NodeId>| nodes.iter().map(name).collect::<Vec<_>>().join(",");
    let mut fields = vec![
        ("role", status.role.name().to_owned()),
        ("node-id", status.node.to_string()),
        ("gid", cluster_id_text(status.cluster_id)),
        ("rank", cluster_id_text(status.rank)),
        ("generation", status.generation.to_string()),
        (
            "leader",
            status.raft_leader.as_ref().map(name).unwrap_or_default(),
        ),
        ("term", status.raft_term.to_string()),
        ("last-log", status.last_log.to_string()),
        ("committed", status.committed.to_string()),
        ("applied", status.applied.to_string()),
        ("snapshot", status.snapshot.to_string()),
        ("voters", names(&status.voters)),
        ("learners", names(&status.learners)),
        (
            "quorum-ack-age-ms",
            status
                .quorum_ack_age_ms
                .map(|ms| ms.to_string())
                .unwrap_or_default(),
        ),
    ];
    if let Some(failed) = &status.failed {
        fields.push(("failed", failed.clone()));
    }
    fields
}

#[cfg(test)]
#[path = "proposals_tests.rs"]
mod tests;
