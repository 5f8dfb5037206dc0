//! Defines the `Context` through which failover and repair steps read one group, send commands, propose log entries and set timers.

use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::info::InstanceReport;
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::{HostPort, WallTime};

use super::work::{InFlight, Work};
use crate::commit::payload::Conclude;
use crate::commit::{Command, Conclusion, Group, Plan, PlanOutcome};
use crate::decide::data::GroupView;
use crate::decide::data::gate::{self, RoleChange};
use crate::decide::data::selection::Selection;
use crate::decide::groups::candidates::SelectionRound;
use crate::decide::groups::proposal::Proposing;
use crate::decide::groups::{GroupObservations, GroupsCore, GroupsEffect, Proposer};
use crate::model::instance::InstanceFacts;
use crate::operation::{Crash, Guard, LEASE_MS, Operation, OperationResult, RecordMark};
use crate::time::MonoTime;

/// How often to evaluate again while waiting for a monitor's report.
pub(super) const REEVALUATE_MS: u64 = 25;
/// How often to repeat a query to a server.
pub(super) const ASK_AGAIN_MS: u64 = 100;

/// Why a procedure is stepped.
#[derive(Clone, Copy)]
pub(super) enum Input<'a> {
    /// The log, a report or the time has changed.
    Evaluate,
    /// A command has ended. An `Evaluate` follows.
    Reply(&'a Reply<'a>),
}

/// A command and its result.
pub(super) struct Reply<'a> {
    pub(super) server: &'a HostPort,
    pub(super) command: &'a InFlight,
    pub(super) result: &'a OperationResult,
}

impl<'a> Reply<'a> {
    pub(super) fn parts(&self) -> (&'a Operation, &'a OperationResult) {
        (&self.command.operation, self.result)
    }

    pub(super) fn role(&self) -> Option<&'a RoleReport> {
        match self.result {
            OperationResult::Done { role, .. } => role.as_ref(),
            _ => None,
        }
    }

    pub(super) fn report(&self) -> Option<&'a InstanceReport> {
        match self.result {
            OperationResult::Done { report, .. } => report.as_deref(),
            _ => None,
        }
    }

    /// The connection failed, before or after the command was sent.
    pub(super) fn is_lost(&self) -> bool {
        matches!(
            self.result,
            OperationResult::Unreachable(_) | OperationResult::Unanswered(_)
        )
    }
}

/// Why a procedure does not go on to its next step.
pub(super) enum Stop {
    Wait,
    /// Roll back, and close the plan with this outcome.
    Abort(PlanOutcome),
}

/// `Ok` when a step is complete, so that a procedure reads as a list of steps with `?`.
pub(super) type Flow = Result<(), Stop>;
pub(super) const WAIT: Flow = Err(Stop::Wait);

pub(super) fn aborted(flow: Flow) -> Option<PlanOutcome> {
    match flow {
        Err(Stop::Abort(outcome)) => Some(outcome),
        Ok(()) | Err(Stop::Wait) => None,
    }
}

/// Access to one group for the duration of one step.
pub(super) struct Context<'a> {
    pub(super) node: &'a GroupsCore,
    pub(super) group: &'a Group,
    pub(super) observations: &'a GroupObservations,
    pub(super) now: MonoTime,
    pub(super) wall: WallTime,
    /// The measured network and disk latency of one step. See [`crate::observe::infrastructure::Infrastructure::slack_ms`].
    pub(super) slack_ms: u64,
    pub(super) work: &'a mut Work,
    /// The number of the last command sent, counted over all groups. It matches replies to commands.
    pub(super) last_command: &'a mut u64,
    pub(super) effects: &'a mut Vec<GroupsEffect>,
}

impl<'a> Context<'a> {
    /// What this node's monitor knows of a server.
    pub(super) fn facts(&self, server: &HostPort) -> Option<&'a InstanceFacts> {
        self.observations.instances.get(server)
    }

    /// The data that the group's servers hold.
    pub(super) fn view(&self) -> GroupView<'a> {
        self.observations.view(self.group, self.now, self.wall)
    }

    /// The best replica that has not `failed`, by reports from shortly before `since`.
    pub(super) fn select(&self, failed: &[HostPort], since: MonoTime) -> Selection {
        self.observations.choose(
            self.group,
            SelectionRound { failed, since },
            (self.now, self.wall),
        )
    }

    /// Whether a server answers, or may only be slow, whatever role it reports.
    pub(super) fn may_answer(&self, server: &HostPort) -> bool {
        self.facts(server)
            .is_some_and(|facts| facts.may_answer(self.now, self.group.options.down_after_ms))
    }

    /// Like `may_answer`, but the server must also not be subjectively down.
    pub(super) fn may_serve(&self, server: &HostPort) -> bool {
        self.facts(server)
            .is_some_and(|facts| facts.may_serve(self.now, self.group.options.down_after_ms))
    }

    /// Whether a reply to a probe or a read is outstanding, and the server is not yet considered broken.
    pub(super) fn is_slow(&self, server: &HostPort) -> bool {
        let is_asked = self
            .work
            .in_flight
            .get(server)
            .is_some_and(|command| command.operation.is_read());
        is_asked && self.may_serve(server) || self.observations.is_slow(self.group, server, self.now)
    }

    pub(super) fn has_slow_candidate(&self, selection: &Selection) -> bool {
        self.observations
            .has_slow_candidate(selection, |server| self.is_slow(server))
    }

    /// Extends a short wait by the measured network and disk latency of one step.
    pub(super) fn with_slack(&self, ms: u64) -> u64 {
        ms.saturating_add(self.slack_ms)
    }

    /// Requests an `Evaluate` no later than this time.
    pub(super) fn wake_at(&mut self, at: MonoTime) {
        self.work.wake = Some(self.work.wake.map_or(at, |other| other.min(at)));
    }

    pub(super) fn wake_in(&mut self, ms: u64) {
        self.wake_at(self.now.plus(ms));
    }

    pub(super) fn wait(&mut self, ms: u64) -> Flow {
        self.wake_in(ms);
        WAIT
    }

    /// Waits if the time is still ahead.
    pub(super) fn not_before(&mut self, at: Option<MonoTime>) -> Flow {
        match at {
            Some(at) if at > self.now => self.wait(at.ms_since(self.now)),
            _ => Ok(()),
        }
    }

    pub(super) fn publish(&mut self, name: EventName, replica: &HostPort) {
        let instance = InstanceRef::replica(replica, &self.group.name, &self.group.address);
        self.effects
            .push(GroupsEffect::Event(Event::about(name, &instance)));
    }

    /// Returns whether `SENTINEL SIMULATE-FAILURE` ends the process here.
    pub(super) fn crash_if_armed(&mut self, crash: Crash) -> bool {
        let is_armed = self.node.armed_crashes.contains(&crash);
        self.effects
            .extend(is_armed.then_some(GroupsEffect::Crash(crash)));
        is_armed
    }

    /// Sends a command, unless the server has one in flight. Returns whether it was sent.
    pub(super) fn send(&mut self, server: &HostPort, operation: Operation) -> bool {
        self.send_until(server, operation, None)
    }

    /// Sends a role change if `decide/data/gate.rs` allows it, and no later than `not_after`. Returns whether it was sent.
    pub(super) fn change_role(
        &mut self,
        server: &HostPort,
        change: RoleChange<'_>,
        not_after: Option<MonoTime>,
    ) -> bool {
        gate::build_operation(&self.view(), server, change)
            .is_some_and(|operation| self.send_until(server, operation, not_after))
    }

    fn send_until(&mut self, server: &HostPort, operation: Operation, not_after: Option<MonoTime>) -> bool {
        if self.work.in_flight.contains_key(server) {
            return false;
        }
        let number = self.last_command.saturating_add(1);
        *self.last_command = number;
        // These commands are decided from the log's record of the server, so the guard also checks that record before sending.
        let depends_on_record = self.group.ledger.is_none()
            && matches!(operation, Operation::Follow { .. } | Operation::Protect { .. });
        let guard = Guard {
            not_after,
            record: depends_on_record.then(|| Box::new(RecordMark::of(self.group, server))),
            ..Guard::of(self.group)
        };
        self.effects.push(GroupsEffect::Execute {
            operation: number,
            instance: server.clone(),
            what: operation.clone(),
            guard: guard.clone(),
        });
        let command = InFlight {
            number,
            operation,
            guard,
            sent: self.now,
        };
        self.work.in_flight.insert(server.clone(), command);
        true
    }

    /// Closes the connections on which a command could still reach a server late: this node's own after a lost reply, and
    /// those of the previous failover leader.
    pub(super) fn cancel_late_commands(&mut self, plan: &Plan, server: &HostPort) -> Flow {
        let (node, term) = (self.node, &self.work.term);
        let myid = |of| node.state.members.get(&of).map(|member| member.myid.clone());
        let previous = plan
            .previous_failover_leader
            .filter(|previous| *previous != node.me && !term.predecessor_cut.contains(server));
        let of = if let Some(own) = myid(node.me).filter(|_| term.unanswered.contains(server)) {
            own
        } else if let Some(previous) = previous.and_then(myid) {
            // Its last lease must expire first, or its command could arrive on a new connection.
            self.not_before(Some(term.started.plus(LEASE_MS)))?;
            previous
        } else {
            return Ok(());
        };
        self.send(server, Operation::CutConnections { of });
        WAIT
    }

    /// Proposes, unless a proposal for this group is in flight. Returns whether it was proposed.
    pub(super) fn propose(&mut self, command: Command) -> bool {
        let is_free = self.work.proposing.busy_until(self.now).is_none();
        if is_free {
            self.work.proposing = Proposing::sent(self.now);
            self.effects.push(GroupsEffect::Propose(
                self.group.name.clone(),
                Proposer::Reconciler,
                command,
            ));
        }
        if let Some(until) = self.work.proposing.busy_until(self.now) {
            self.wake_at(until);
        }
        is_free
    }

    pub(super) fn conclude(&mut self, plan: &Plan, conclusion: Conclusion) -> bool {
        self.propose(Command::Conclude(Conclude {
            master: self.group.name.clone(),
            failover_epoch: plan.failover_epoch,
            leader_generation: plan.leader_generation,
            conclusion,
            at: self.wall,
        }))
    }

    /// Proposes to close the plan before its switch. That may be committed at any time, so nothing new is started afterwards.
    pub(super) fn close(&mut self, plan: &Plan, outcome: PlanOutcome) {
        if self.conclude(
            plan,
            Conclusion::Close {
                outcome: outcome.clone(),
                loss_bound_bytes: None,
            },
        ) {
            self.work.term.closing = Some(outcome);
        }
    }

    /// Proposes a new generation of the plan, which voids every proposal of the old one that is not committed first.
    pub(super) fn reassign(&mut self, plan: &Plan, failover_leader: sentinel_proto::NodeId) {
        self.propose(Command::Reassign {
            master: self.group.name.clone(),
            failover_epoch: plan.failover_epoch,
            leader_generation: plan.leader_generation,
            failover_leader,
            at: self.wall,
        });
    }
}
