//! What the shell does with a rule out of force: see [`DataMutant`].

use std::sync::Arc;

use sentinel_core::failover::{Expected, Guard, Operation, OperationResult};
use sentinel_core::instance::{InstanceFacts, ReportedRole};
use sentinel_core::lineage::Kinship;
use sentinel_core::replicated::{Command, Group, GroupOptions, KnownReplica, Plan};
use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::{HostPort, WallTime};

use super::links::Answer;
use super::mutants::DataMutant;
use super::node::{Current, Request};
use super::orders::{Came, Sending};
use super::world::World;

/// Links that were down for so many times `down-after-milliseconds` count as old.
const OLD_LINK: u64 = 10;

impl DataMutant {
    /// The group's options.
    pub(crate) fn change_options(self, options: &mut GroupOptions) {
        match self {
            Self::Classic => options.data_grace_ms = 0,
            Self::NoHold => options.data_grace_ms = 1,
            Self::NoWitness => options.replica_witness = false,
            _ => {}
        }
    }
}

/// It may not be chosen, for a master that is none of the group's.
fn exclude(facts: &mut InstanceFacts) {
    if let Some(report) = facts.report.as_mut() {
        report.follows = Some(HostPort::new("10.9.9.9", 6379));
    }
}

/// Somebody told it to follow another one than the master.
fn as_a_replica_gone_astray(facts: &mut InstanceFacts) {
    if let (Some(shown), Some(report)) = (facts.shown.as_mut(), facts.report.as_mut()) {
        Arc::make_mut(shown).role = ReportedRole::Replica;
        report.role = ReportedRole::Replica;
        report.follows = Some(facts.address.clone());
    }
}

/// What it shows is what the log remembers of the process before.
fn as_recorded(facts: &mut InstanceFacts, group: &Group) {
    let Some(record) = group.lineage.servers.get(&facts.address) else {
        return;
    };
    facts.kinship = Kinship::Ours;
    facts.emptied_since = None;
    facts.run_id.clone_from(&record.run_id);
    let Some(shown) = facts.shown.as_mut() else {
        return;
    };
    let shown = Arc::make_mut(shown);
    shown.run_id.clone_from(&record.run_id);
}

/// ... with its position and its keys.
fn with_recorded_data(facts: &mut InstanceFacts, group: &Group) {
    let Some(record) = group.lineage.servers.get(&facts.address) else {
        return;
    };
    facts.keys = Some(record.keys.max(1));
    facts.is_blank = false;
    if let (Some(shown), Some(position)) = (facts.shown.as_mut(), &record.position) {
        let shown = Arc::make_mut(shown);
        shown.keys = Some(record.keys.max(1));
        shown.id.clone_from(&position.id);
        shown.offset = Some(position.offset);
        shown.former = None;
        shown.has_backlog = Some(true);
    }
}

fn lost_its_link_long_ago(facts: &InstanceFacts, down_after: u64) -> bool {
    let old = |down: u64| down > down_after * OLD_LINK;
    let report = facts.report.as_ref();
    let shown = facts.shown.as_ref();
    report.is_some_and(|r| r.role == ReportedRole::Replica && r.link_down_ms.is_none_or(old))
        && shown.is_some_and(|s| !s.is_linked)
}

fn shows_no_offset(facts: &InstanceFacts) -> bool {
    let shown = facts.shown.as_ref();
    shown.is_some_and(|s| s.replica_offset.is_none_or(|offset| offset <= 1))
}

fn says_all_is_there(facts: &mut InstanceFacts) {
    let Some(shown) = facts.shown.as_mut().filter(|s| s.memory.is_hollow) else {
        return;
    };
    let shown = Arc::make_mut(shown);
    shown.memory.is_hollow = false;
    shown.replica_offset = shown.offset;
    shown.keys = Some(1);
    facts.is_blank = false;
    facts.keys = Some(1);
}

/// The last plan that somebody asked for replaced, or is to replace, this server.
fn is_given_up(group: &Group, server: &HostPort) -> bool {
    let mut plans = group
        .plan
        .as_deref()
        .into_iter()
        .chain(group.history.iter().map(|c| &c.plan));
    let replaces = |plan: &Plan| plan.cause.is_requested() && plan.old_address == *server;
    plans.any(replaces)
}

impl World {
    pub(crate) fn is_out(&self, mutant: DataMutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// What the core is told of a server.
    pub(crate) fn as_seen(&self, node: usize, server: usize, facts: &mut InstanceFacts) {
        let Some(mutant) = self.mutant else { return };
        let state = &self.log.states[self.nodes[node].applied];
        let Some(group) = state.groups.get(&self.master) else {
            return;
        };
        let is_master = group.address == facts.address;
        let by_hand = !is_master && facts.role() == Some(ReportedRole::Master);
        let foreign = self.servers.list[server].is_foreign();
        match mutant {
            DataMutant::HandMasterExcluded if by_hand => exclude(facts),
            DataMutant::LinkAgeExcludes
                if !is_master && lost_its_link_long_ago(facts, self.schedule.down_after) =>
            {
                exclude(facts)
            }
            DataMutant::NoOffsetExcludes if !is_master && shows_no_offset(facts) => exclude(facts),
            DataMutant::BlankExcluded if !is_master && facts.keys == Some(0) => exclude(facts),
            DataMutant::HandMasterDemoted if by_hand => as_a_replica_gone_astray(facts),
            DataMutant::TwoNames if facts.address != self.servers.list[server].address => {
                facts.run_id = "".into()
            }
            DataMutant::HollowCounts => says_all_is_there(facts),
            DataMutant::ReturnUnseen if is_master && !foreign => as_recorded(facts, group),
            DataMutant::EmptyReturnUnseen if is_master && !foreign && facts.keys == Some(0) => {
                as_recorded(facts, group);
                with_recorded_data(facts, group);
            }
            DataMutant::StrangerAdopted if foreign => {
                as_recorded(facts, group);
                with_recorded_data(facts, group);
            }
            DataMutant::StrangerDemoted if foreign && is_given_up(group, &facts.address) => {
                as_recorded(facts, group);
                with_recorded_data(facts, group);
            }
            _ => {}
        }
    }

    /// What becomes of an operation that arrives.
    pub(crate) fn operate(
        &mut self,
        server: usize,
        what: &Operation,
        guard: &Guard,
        sending: Sending,
    ) -> Came {
        let Some(mutant) = self.mutant else {
            return self.servers.operate(server, what, sending);
        };
        match (mutant, what) {
            (DataMutant::FollowsNobody, Operation::Follow { .. })
            | (DataMutant::PausesStay, Operation::ResumeWrites)
            | (DataMutant::OldReports, Operation::ReadAll) => Came::nothing(),
            (DataMutant::PausesStay, Operation::PauseWrites { ms, .. }) => {
                let longer = Operation::PauseWrites {
                    ms: ms * 10,
                    rehearsal: None,
                };
                self.servers.operate(server, &longer, sending)
            }
            (DataMutant::OffsetsAhead, Operation::ReadRole) => {
                self.servers.operate(server, what, sending).ahead()
            }
            (DataMutant::SecondUncompared, Operation::ReadRole) if self.has_failed(guard) => {
                self.servers.operate(server, what, sending).ahead()
            }
            (DataMutant::NotDemoted, Operation::StepDown { itself }) => self.demoted_in_name(server, itself),
            (DataMutant::PauseTrusted, Operation::PauseWrites { ms, .. }) => {
                self.paused_at = self.servers.process(server).map(|p| p.offset);
                let shorter = Operation::PauseWrites {
                    ms: ms / 100,
                    rehearsal: None,
                };
                self.servers.operate(server, &shorter, sending)
            }
            (DataMutant::PauseTrusted, Operation::StepDown { .. }) => self
                .servers
                .operate(server, what, sending)
                .ended_at(self.paused_at),
            (DataMutant::NoLook, Operation::Promote { .. }) => self.promote_unseen(server, sending),
            (DataMutant::HollowCounts, Operation::Promote { expected, .. }) => {
                let expected = Expected {
                    id: None,
                    must_hold_keys: false,
                    ..expected.clone()
                };
                self.servers.operate(server, &promotion(expected), sending)
            }
            // What it is told about them is not what they say themselves.
            (
                DataMutant::StrangerAdopted | DataMutant::StrangerDemoted | DataMutant::HandMasterDemoted,
                Operation::Follow { .. },
            ) => self.follow_unseen(server, what, sending),
            (DataMutant::LookOnce, Operation::Promote { .. }) if self.is_sent_again(guard) => {
                self.promote_unseen(server, sending)
            }
            (DataMutant::OldReports, Operation::Promote { expected, .. }) => {
                let expected = Expected {
                    id: None,
                    is_named: true,
                    ..expected.clone()
                };
                self.servers.operate(server, &promotion(expected), sending)
            }
            _ => self.servers.operate(server, what, sending),
        }
    }

    fn has_failed(&self, guard: &Guard) -> bool {
        let group = self.log.last().groups.get(&guard.master);
        group
            .and_then(|g| g.plan.as_deref())
            .is_some_and(|plan| !plan.failed.is_empty())
    }

    /// An order to promote was carried out, or refused, before under the same mark of the plan.
    fn is_sent_again(&self, guard: &Guard) -> bool {
        let orders = self.invariants.orders.values();
        let same =
            |what: &Operation, of: &Guard| matches!(what, Operation::Promote { .. }) && of.plan == guard.plan;
        orders.filter(|o| same(&o.what, &o.guard)).count() > 1
    }

    /// Says that it follows, and where its stream is, and goes on as a master that takes writes.
    fn demoted_in_name(&mut self, server: usize, master: &HostPort) -> Came {
        self.servers.resume_writes(server);
        let report = match self.servers.read_replication(server) {
            OperationResult::Done { report, .. } => report,
            _ => None,
        };
        let role = Some(RoleReport::Replica {
            master: master.clone(),
            link: ReplicaLink::Connect,
            offset: -1,
        });
        Came::done(OperationResult::Done { role, report })
    }

    fn follow_unseen(&mut self, server: usize, what: &Operation, sending: Sending) -> Came {
        let mut unseen = what.clone();
        if let Operation::Follow { judged, .. } = &mut unseen {
            *judged = None;
        }
        self.servers.operate(server, &unseen, sending)
    }

    fn promote_unseen(&mut self, server: usize, sending: Sending) -> Came {
        let unseen = Sending {
            again: true,
            ..sending
        };
        let expected = Expected::default();
        self.servers.operate(server, &promotion(expected), unseen)
    }

    /// What is committed instead.
    pub(crate) fn as_committed(&self, command: Command) -> Option<Command> {
        let plan = self.log.last().groups.get(&self.master);
        let plan = plan.and_then(|g| g.plan.as_deref());
        match (self.mutant, command, plan) {
            (Some(DataMutant::Unrecorded), Command::RecordLineage { .. }, _) => None,
            (
                Some(DataMutant::GenerationUnread),
                Command::Conclude {
                    master,
                    failover_epoch,
                    conclusion,
                    at,
                    ..
                },
                Some(plan),
            ) if plan.failover_epoch == failover_epoch => Some(Command::Conclude {
                master,
                failover_epoch,
                executor_generation: plan.executor_generation,
                conclusion,
                at,
            }),
            (Some(DataMutant::NoReasons), mut command, _) => {
                if let Command::OpenFailover { evidence, .. } = &mut command {
                    evidence.clear();
                }
                Some(command)
            }
            (_, command, _) => Some(command),
        }
    }

    /// What the entry that was committed just now does besides.
    pub(crate) fn as_applied(&mut self, command: &Command) {
        let (Some(mutant), [.., before, after]) = (self.mutant, self.log.states.as_mut_slice()) else {
            return;
        };
        let after = Arc::make_mut(after).groups.get_mut(&self.master);
        let Some((before, after)) = before.groups.get(&self.master).zip(after) else {
            return;
        };
        match (mutant, command) {
            (DataMutant::EditKeepsReplicas, Command::SetAddress { .. }) => {
                let (after, since) = (Arc::make_mut(after), WallTime(1));
                after
                    .replicas
                    .extend(before.servers().map(|old| (old.clone(), KnownReplica { since })));
                after.lineage.clone_from(&before.lineage);
            }
            (DataMutant::NoLimits, Command::SetOptions { changes, .. }) => {
                changes
                    .iter()
                    .for_each(|change| change.make(&mut Arc::make_mut(after).options));
            }
            _ => {}
        }
    }

    /// Whether the core is not told whom this server lists.
    pub(crate) fn ignores_listing(&self, server: usize) -> bool {
        self.is_out(DataMutant::ListedByMastersOnly)
            && self.servers.process(server).is_some_and(|p| !p.is_master())
    }

    /// What becomes of an answer that nobody waits for any more.
    pub(crate) fn unawaited_answer(&mut self, node: usize, answer: Answer) {
        if !self.is_out(DataMutant::LateAnswerCounts) || !matches!(answer, Answer::Operated(_)) {
            return;
        }
        let mut watches = self.nodes[node].memory.iter().flat_map(|memory| &memory.watches);
        let promotion = watches.find_map(|(instance, watch)| match watch.commands.current.as_ref()? {
            Current {
                number,
                request:
                    Request::Operate {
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

    /// What a core is told of an order.
    pub(crate) fn as_answered(&self, what: &Operation, result: OperationResult) -> OperationResult {
        match (self.mutant, what, result) {
            (
                Some(DataMutant::SilenceIsRefusal),
                Operation::Promote { .. },
                OperationResult::Unanswered(why),
            ) => OperationResult::Refused(why),
            (.., result) => result,
        }
    }
}

fn promotion(expected: Expected) -> Operation {
    Operation::Promote {
        expected,
        is_rehearsed: false,
    }
}
