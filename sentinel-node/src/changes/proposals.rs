//! Proposals: what clients ([`Control`]) and actors ([`ProposePort`]) want to have in the log.
//!
//! * Every proposal runs on the main runtime and has a deadline: "no majority" is an answer, not a hang.
//! * "Unknown" is passed on as such: whoever proposes again relies on `apply`, which refuses what is stale.
//! * A forced failover takes its executor from a port, which also says whether anybody could be promoted; its epoch is the next one, and when another
//!   failover took that epoch in the meantime, it is tried with the next again.

use std::sync::Arc;
use std::time::Duration;

use raft_store::{Proposal, RaftHandle, RaftStatus};
use sentinel_core::commit::{Attribution, Command, Rejection, State};
use sentinel_core::operation::FailoverRequest;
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
use crate::changes::reset::{GonePort, forget_replicas};
use crate::changes::sync::{self, SurveyPort};
use crate::clock::{Moment, SharedClock};
use crate::deadlines::{NO_MAJORITY, RESET_REPLY, TASK, WRITE_VISIBLE};

/// Attempts to get a free failover epoch: others open failovers at the same time.
const EPOCH_ATTEMPTS: usize = 16;

/// What a forced failover is opened with.
#[derive(Debug, Clone)]
pub struct ForcedChoice {
    /// Who executes.
    pub failover_leader: NodeId,
    /// What was asked for, with the replica as the group spells it.
    pub requested: FailoverRequest,
    /// Whom it would promote at this moment; `None` = that is for another node to say.
    pub target: Option<HostPort>,
}

/// Chooses the executor of a forced failover, and says whether there is anybody to promote.
pub type ForcedChoicePort = Arc<dyn Fn(FailoverRequest) -> Answer<ForcedChoice> + Send + Sync>;

/// Takes the crashes armed by `SENTINEL SIMULATE-FAILURE`.
pub type SimulatePort = Arc<dyn Fn(Vec<SimulatedFailure>) + Send + Sync>;
/// Takes hellos of classic sentinels.
pub type HeardPort = Arc<dyn Fn(Hello) + Send + Sync>;
/// Changes the group of sentinels.
pub type MembersPort = Arc<dyn Fn(Attribution, MembersWrite) -> Answer<String> + Send + Sync>;

/// Proposes what clients and operators want; cheap to clone, usable from every thread.
#[derive(Clone)]
pub struct Proposals {
    /// The log.
    pub raft: RaftHandle,
    /// Where proposals run.
    pub main: runtime::Handle,
    /// For the times in commands.
    pub clock: SharedClock,
    /// Index of the state that clients read.
    pub snapshot: watch::Receiver<u64>,
    /// Chooses for forced failovers.
    pub forced_choice: ForcedChoicePort,
    /// Takes simulated crashes.
    pub simulate: SimulatePort,
    /// Is told of classic sentinels.
    pub heard: HeardPort,
    /// Changes the group of sentinels.
    pub members: MembersPort,
    /// Asks the servers before `durability sync` is enabled or a replica is declared destroyed.
    pub survey: SurveyPort,
    /// Asks the servers after `SENTINEL RESET`.
    pub gone: GonePort,
}

/// The port of the actors: `Some` = applied at that index. They drop no proposal, so it runs on their thread.
#[must_use]
pub fn propose_port(raft: RaftHandle, majority: MajorityCheck) -> ProposePort {
    Arc::new(move |command| {
        let (raft, majority, asked) = (raft.clone(), majority.clone(), Moment::now());
        Box::pin(async move {
            let index = answer(raft.propose(command, NO_MAJORITY).await).ok()?;
            majority.heard(asked);
            Some(index)
        })
    })
}

async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, ControlError>>,
) -> Result<T, ControlError> {
    let in_time = tokio::time::timeout(limit, work).await;
    in_time.map_err(|_| ControlError::Unknown("no answer in time".to_owned()))?
}

/// The index at which it was applied.
async fn ask(raft: &RaftHandle, command: Command) -> Result<u64, ControlError> {
    let cluster_id = raft.cluster_id();
    let mut proposal = raft.propose(command.clone(), NO_MAJORITY).await;
    if matches!(proposal, Proposal::NoMajority(_)) && raft.cluster_id_after_exchange().await != cluster_id {
        // It arrived while this sentinel was joining or leaving a cluster.
        proposal = raft.propose(command, NO_MAJORITY).await;
    }
    match answer(proposal) {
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
fn answer(proposal: Proposal) -> Result<u64, ControlError> {
    match proposal {
        Proposal::Yes { index } => Ok(index),
        Proposal::No(Rejection::PlanOpen) => Err(ControlError::InProgress),
        Proposal::No(why @ (Rejection::NotEnabled | Rejection::Dissolved)) => {
            Err(ControlError::NoMajority(why.to_string()))
        }
        Proposal::No(rejection) => Err(ControlError::Rejected(rejection)),
        Proposal::NoMajority(missing) => Err(ControlError::NoMajority(missing)),
        Proposal::Unknown(why) => Err(ControlError::Unknown(why)),
    }
}

impl Proposals {
    /// It runs to its end on the main runtime, even when nobody waits for the answer any more.
    fn on_main<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, ControlError>> + Send + 'static,
    ) -> Answer<T> {
        let task = self.main.spawn(work);
        Box::pin(async move { task.await.map_err(|e| ControlError::Unknown(e.to_string()))? })
    }

    async fn carry_out(mut self, by: Attribution, write: Write) -> Result<String, ControlError> {
        let mut words = String::new();
        match write {
            Write::Commit(command) => match *command {
                Command::Reset { masters } => self.reset(by, masters).await?,
                command => {
                    let enable = sync::admit(&self.raft.state(), &self.survey, &command).await?;
                    self.commit(by, command).await?;
                    if let Some(enable) = enable {
                        ask(&self.raft, enable).await?;
                    }
                }
            },
            Write::Members(write @ MembersWrite::Recover { .. }) => words = (self.members)(by, write).await?,
            Write::Monitor(master, address, options) => {
                let monitor = Command::Monitor {
                    master: master.clone(),
                    address,
                    options: *options,
                    at: self.clock.wall(),
                };
                sync::admit(&self.raft.state(), &self.survey, &monitor).await?;
                self.commit(by, monitor).await?;
                // A name that no file has is watched by every sentinel.
                ask(&self.raft, Command::WatchByAll { master }).await?;
            }
            // Answered at once: a sentinel that is to crash (SIMULATE-FAILURE) does so when the plan is shown.
            Write::Failover(master, kind) => {
                within(TASK, self.failover(by, requested(master, kind))).await?;
                return Ok(words);
            }
            Write::Override(master, target) => {
                within(TASK, self.failover(by, overriding(master, target))).await?
            }
            Write::Members(write) => words = within(TASK, self.on_main((self.members)(by, write))).await?,
        }
        // The actors take over each entry a moment after the log has applied it.
        let applied = self.raft.state().last_applied;
        let _ = tokio::time::timeout(
            WRITE_VISIBLE,
            self.snapshot.wait_for(|snapshot| *snapshot >= applied),
        )
        .await;
        Ok(words)
    }

    async fn commit(&self, by: Attribution, command: Command) -> Result<(), ControlError> {
        ask(&self.raft, attributed(&self.raft.state(), by, command))
            .await
            .map(drop)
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
        let forget = forget_replicas(self.raft.clone(), Arc::clone(&self.gone), groups, by.at);
        let forgetting = tokio::spawn(forget);
        if state.members.len() > 1
            && let Err(why) = (self.members)(by, MembersWrite::ForgetAbsent).await
        {
            tracing::warn!("SENTINEL RESET did not forget the absent sentinels: {why}");
        }
        let _ = tokio::time::timeout(RESET_REPLY, forgetting).await;
        Ok(())
    }

    async fn failover(&self, by: Attribution, requested: FailoverRequest) -> Result<(), ControlError> {
        let ForcedChoice {
            failover_leader,
            requested,
            ..
        } = (self.forced_choice)(requested).await?;
        for attempt in 0..EPOCH_ATTEMPTS {
            let (state, at) = (self.raft.state(), self.clock.wall());
            let command =
                request::open(&state, &requested, failover_leader, at).map_err(ControlError::from)?;
            if attempt == 0 {
                // Sentinel's log line for this command: after the checks, before the events.
                tracing::info!("Executing user requested FAILOVER of '{}'", requested.master);
            }
            match ask(&self.raft, attributed(&state, by.clone(), command)).await {
                // Another failover took the epoch, or the group was switched: look again.
                Err(ControlError::Rejected(Rejection::Stale(_))) => {}
                other => return other.map(|_| ()),
            }
        }
        Err(ControlError::Rejected(Rejection::Stale(
            "other failovers are starting".to_owned(),
        )))
    }

    /// The checks of a failover without the failover: those of its opening, too.
    async fn try_dry(self, requested: FailoverRequest) -> Result<Option<HostPort>, ControlError> {
        let chosen = (self.forced_choice)(requested).await?;
        let (state, at) = (self.raft.state(), self.clock.wall());
        request::open(&state, &chosen.requested, chosen.failover_leader, at).map_err(ControlError::from)?;
        Ok(chosen.target)
    }
}

fn requested(master: MasterName, kind: FailoverKind) -> FailoverRequest {
    let coordinated = kind == FailoverKind::Coordinated;
    let (target, accept_loss) = match kind {
        FailoverKind::To { target, accept_loss } => (Some(target), accept_loss),
        FailoverKind::Plain | FailoverKind::Coordinated => (None, false),
    };
    FailoverRequest {
        master,
        target,
        accept_loss,
        coordinated,
    }
}

fn overriding(master: MasterName, target: Option<HostPort>) -> FailoverRequest {
    FailoverRequest {
        master,
        target,
        accept_loss: true,
        coordinated: false,
    }
}

impl Control for Proposals {
    fn write(&self, by: Attribution, write: Write) -> Answer<String> {
        self.on_main(self.clone().carry_out(by, write))
    }

    fn would_promote(&self, master: MasterName, kind: FailoverKind) -> Answer<Option<HostPort>> {
        self.on_main(self.clone().try_dry(requested(master, kind)))
    }

    fn would_keep(&self, master: MasterName) -> Answer<Option<HostPort>> {
        self.on_main(self.clone().try_dry(overriding(master, None)))
    }

    fn simulate(&self, failures: Vec<SimulatedFailure>) {
        (self.simulate)(failures);
    }

    fn heard(&self, hello: Hello) {
        (self.heard)(hello);
    }

    fn raft_status(&self) -> Vec<(&'static str, String)> {
        status_fields(&self.raft.status(), &self.raft.state())
    }
}

/// Fields of `SENTINEL RAFT STATUS`, in order. Sentinels are shown by `myid` where it is known, else by node id. Pure.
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
