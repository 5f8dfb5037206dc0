//! Implements the mutations of [`DataMutant`] that alter observations, operations, replies or log entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use sentinel_core::commit::payload::{Conclude, OpenFailover};
use sentinel_core::commit::{Command, GroupOptions};
use sentinel_core::model::instance::InstanceFacts;
use sentinel_core::observe::monitor::LinkFailure;
use sentinel_core::operation::{Guard, Operation, OperationResult};
use sentinel_proto::EvidenceClass;
use sentinel_proto::info::InstanceReport;
use sentinel_proto::peer::Opinion;
use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::PARKING_ADDRESS;

use super::mutants::DataMutant;
use super::node::{ActiveRequest, Request};
use super::operations::{Attempt, AttemptOutcome};
use super::world::World;

impl DataMutant {
    pub(crate) fn change_options(self, options: &mut GroupOptions) {
        options.replica_witness &= self != Self::NoWitness;
    }
}

/// A promotion of whatever process answers.
fn unchecked() -> Operation {
    Operation::Promote {
        recheck: Box::default(),
        is_disk_tested: false,
    }
}

impl World {
    pub(crate) fn has_mutation(&self, mutant: DataMutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Applies the mutation to a node's observations of a server.
    pub(crate) fn mutate_facts(&self, server: usize, facts: &mut InstanceFacts) {
        let (report, snapshot) = (facts.report.as_mut(), facts.snapshot.as_mut());
        match (self.mutant, report, snapshot) {
            (Some(DataMutant::TwoNames), ..) if facts.address != self.servers.list[server].address => {
                facts.run_id = "".into()
            }
            (Some(DataMutant::LagUnread), Some(report), _) if report.follows.is_none() => report.offset = 0,
            (Some(DataMutant::LinkAgeUnread), Some(report), _) => {
                report.link_down_ms = report.link_down_ms.filter(|ms| *ms == 0)
            }
            (Some(DataMutant::EmptyIsUnplaced), _, Some(snapshot)) if snapshot.is_empty => {
                Arc::make_mut(snapshot).id = "unplaced".into()
            }
            (Some(DataMutant::AofUnread), _, Some(snapshot)) => Arc::make_mut(snapshot).has_aof = false,
            (Some(DataMutant::PriorityFirst), Some(report), Some(snapshot)) if report.follows.is_some() => {
                // Offsets that are close count as equal.
                report.offset -= report.offset % 100_000;
                Arc::make_mut(snapshot).offset = Some(report.offset);
            }
            _ => {}
        }
    }

    /// Applies the mutation to the opinions that a node receives.
    pub(crate) fn mutate_opinions(&self, mut opinions: Vec<Opinion>) -> Vec<Opinion> {
        for opinion in opinions
            .iter_mut()
            .filter(|opinion| self.has_mutation(DataMutant::ReachUnread) && !opinion.down)
        {
            opinion.class = EvidenceClass::Alive;
        }
        opinions
    }

    /// Applies the mutation to the settings that a survey reads.
    pub(crate) fn mutate_config(&self, mut config: BTreeMap<String, String>) -> BTreeMap<String, String> {
        config.extend(
            self.has_mutation(DataMutant::FsyncUnread)
                .then(|| ("appendfsync".to_owned(), "always".to_owned())),
        );
        let assumed = match self.mutant {
            Some(DataMutant::AlwaysUnread) => Some(("appendfsync", "everysec")),
            Some(DataMutant::SyncDelayAssumed) => Some(("repl-diskless-sync-delay", "5")),
            _ => None,
        };
        config.extend(assumed.map(|(option, value)| (option.to_owned(), value.to_owned())));
        config
    }

    /// Applies the mutation to the way in which a probe link ends.
    pub(crate) fn mutate_failure(&self, failure: LinkFailure) -> LinkFailure {
        match self.mutant {
            Some(DataMutant::ResetIsClose) => LinkFailure::Closed,
            Some(DataMutant::CloseIsReset) => LinkFailure::Reset,
            _ => failure,
        }
    }

    /// Applies the mutation to the `INFO` that a monitor receives.
    pub(crate) fn mutate_info(&self, mut info: InstanceReport) -> InstanceReport {
        match self.mutant {
            Some(DataMutant::RewriteUnread) => info.has_unfinished_aof_rewrite = false,
            Some(DataMutant::ReplayUnread) => info.rdb_changes_since_last_save = Some(0),
            _ => {}
        }
        info
    }

    /// Whether the mutation keeps a server's reports from the cores.
    pub(crate) fn is_hidden(&self, server: usize) -> bool {
        let group = self.mutant.and_then(|_| self.log.last().groups.get(&self.master));
        group.is_some_and(|group| {
            group.is_replacing_master()
                && (self.has_mutation(DataMutant::NamedUnchecked)
                    || self.has_mutation(DataMutant::ReturnUnseen) && server == self.committed_master())
        })
    }

    /// Executes an operation on a server, as altered by the mutation.
    pub(crate) fn operate(
        &mut self,
        server: usize,
        operation: &Operation,
        guard: &Guard,
        sending: Attempt,
    ) -> AttemptOutcome {
        let Some(mutant) = self.mutant else {
            return self.servers.operate(server, operation, sending);
        };
        match (mutant, operation) {
            (DataMutant::FollowsNobody, Operation::Follow { .. })
            | (DataMutant::PausesStay, Operation::ResumeWrites)
            | (DataMutant::OldReports, Operation::ReadAll) => AttemptOutcome::nothing(),
            (DataMutant::PausesStay, Operation::PauseWrites { ms, .. }) => {
                let longer = Operation::PauseWrites {
                    ms: ms * 10,
                    disk_test: None,
                    lifts_fence: false,
                };
                self.servers.operate(server, &longer, sending)
            }
            (DataMutant::FenceStaysInFile, Operation::RemoveWriteFence) => {
                self.servers
                    .operate(server, &Operation::SetWriteFence(false), sending)
            }
            (DataMutant::OffsetsAhead, Operation::ReadReplication) => {
                self.servers.operate(server, operation, sending).with_max_offset()
            }
            (DataMutant::SecondUncompared, Operation::ReadReplication)
                if self.has_failed_candidate(guard) =>
            {
                self.servers.operate(server, operation, sending).with_max_offset()
            }
            (DataMutant::NotDemoted, Operation::StepDown { .. }) => self.fake_demotion(server),
            (DataMutant::PauseTrusted, Operation::PauseWrites { ms, .. }) => {
                self.paused_at = self.servers.process(server).map(|p| p.offset);
                let shorter = Operation::PauseWrites {
                    ms: ms / 100,
                    disk_test: None,
                    lifts_fence: false,
                };
                self.servers.operate(server, &shorter, sending)
            }
            (DataMutant::PauseTrusted, Operation::StepDown { .. }) => self
                .servers
                .operate(server, operation, sending)
                .with_master_offset(self.paused_at),
            (DataMutant::OldReports, Operation::Promote { .. }) => {
                self.servers.operate(server, &unchecked(), sending)
            }
            (DataMutant::NamedUnchecked, Operation::Promote { .. }) => {
                let promoted = self.servers.operate(server, &unchecked(), sending);
                promoted.with_report(|report| report.replid2 = None)
            }
            _ => self.servers.operate(server, operation, sending),
        }
    }

    fn has_failed_candidate(&self, guard: &Guard) -> bool {
        let group = self.log.last().groups.get(&guard.master);
        group
            .and_then(|g| g.plan.as_deref())
            .is_some_and(|plan| !plan.failed.is_empty())
    }

    /// Fakes a demotion: the server reports the replica role and its offset, but remains a writable master.
    fn fake_demotion(&mut self, server: usize) -> AttemptOutcome {
        self.servers.resume_writes(server);
        let report = match self.servers.read_replication(server) {
            OperationResult::Done { report, .. } => report,
            _ => None,
        };
        let role = Some(RoleReport::Replica {
            master: PARKING_ADDRESS.clone(),
            link: ReplicaLink::Connect,
            offset: -1,
        });
        AttemptOutcome::done(OperationResult::Done { role, report })
    }

    /// The command to commit, as altered by the mutation.
    pub(crate) fn mutate_command(&self, command: Command) -> Option<Command> {
        let plan = self.log.last().groups.get(&self.master);
        let plan = plan.and_then(|g| g.plan.as_deref());
        match (self.mutant, command, plan) {
            (
                Some(DataMutant::GenerationUnread),
                Command::Conclude(Conclude {
                    master,
                    failover_epoch,
                    conclusion,
                    at,
                    ..
                }),
                Some(plan),
            ) if plan.failover_epoch == failover_epoch => Some(Command::Conclude(Conclude {
                master,
                failover_epoch,
                leader_generation: plan.leader_generation,
                conclusion,
                at,
            })),
            (Some(DataMutant::NoReasons), mut command, _) => {
                if let Command::OpenFailover(OpenFailover { evidence, .. }) = &mut command {
                    evidence.clear();
                }
                Some(command)
            }
            (_, command, _) => Some(command),
        }
    }

    /// Changes the state after an entry as the mutant would have.
    pub(crate) fn mutate_state(&mut self, command: &Command) {
        let Some(state) = self.mutant.and(self.log.states.last_mut()) else {
            return;
        };
        match (self.mutant, command) {
            (Some(DataMutant::NoLimits), Command::SetOptions { changes, .. }) => {
                if let Some(group) = Arc::make_mut(state).groups.get_mut(&self.master) {
                    changes
                        .iter()
                        .for_each(|change| change.apply_to(&mut Arc::make_mut(group).options));
                }
            }
            (Some(DataMutant::StraysForgotten), _) => {
                let group = Arc::make_mut(state).groups.get_mut(&self.master);
                if let Some(ledger) = group.and_then(|group| Arc::make_mut(group).ledger.as_mut()) {
                    ledger.strays.iter_mut().for_each(|strays| strays.clear());
                }
            }
            (Some(DataMutant::FailoversForgotten), Command::Conclude(_)) => {
                if let Some(group) = Arc::make_mut(state).groups.get_mut(&self.master) {
                    Arc::make_mut(group).history.clear();
                }
            }
            _ => {}
        }
    }

    /// Drops a late reply, unless the mutation credits it to the promotion in progress.
    pub(crate) fn unawaited_answer(&mut self, node: usize, answer: OperationResult) {
        if !self.has_mutation(DataMutant::LateAnswerCounts) {
            return;
        }
        let mut monitors = self.nodes[node].memory.iter().flat_map(|memory| &memory.monitors);
        let promotion = monitors.find_map(|(instance, monitor)| match monitor.commands.current.as_ref()? {
            ActiveRequest {
                number,
                request:
                    Request {
                        what: Operation::Promote { .. },
                        ..
                    },
                ..
            } => Some((*instance, *number)),
            _ => None,
        });
        if let Some((instance, number)) = promotion {
            self.answered(node, instance, number, answer);
        }
    }

    /// The result that the core receives, as altered by the mutation.
    pub(crate) fn mutate_result(&self, operation: &Operation, result: OperationResult) -> OperationResult {
        match (self.mutant, operation, result) {
            (
                Some(DataMutant::SilenceIsRefusal),
                Operation::Promote { .. },
                OperationResult::Unanswered(why),
            ) => OperationResult::Refused(why),
            (.., result) => result,
        }
    }
}
