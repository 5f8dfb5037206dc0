//! Invariant: every action has a recorded reason. A failover plan has the evidence of the sentinels that agreed, a choice says why
//! each other replica was rejected, and attaching a replica publishes an event that names it.
//!
//! Source: docs/MONITORING.md, `why` and the timeline of a failover.

use sentinel_core::commit::{Command, Group, PlanCause};
use sentinel_core::decide::groups::GroupsEffect;
use sentinel_core::operation::Operation;
use sentinel_proto::types::HostPort;

use super::super::world::World;
use super::Kind;

fn has_reasons(group: &Group) -> Result<(), String> {
    let Some(plan) = group.plan.as_deref() else {
        return Ok(());
    };
    let (number, notes) = (plan.failover_epoch, plan.evidence.len());
    match plan.cause {
        PlanCause::Named { .. } => return Ok(()),
        PlanCause::ObjectivelyDown { agreeing, .. } if notes < agreeing as usize => {
            return Err(format!(
                "{agreeing} agree on plan {number}, which has the evidence of {notes}"
            ));
        }
        _ => {}
    }
    let is_passed_over = |replica: &&HostPort| plan.phase.replica().is_some_and(|chosen| chosen != *replica);
    let is_unexplained = |replica: &&HostPort| plan.refused.iter().all(|r| r.replica != **replica);
    match group.replicas.keys().filter(is_passed_over).find(is_unexplained) {
        Some(replica) => Err(format!("plan {number} does not say why not {replica}")),
        None => Ok(()),
    }
}

impl World {
    /// Checks the entry that was just committed.
    pub(super) fn check_reasons(&mut self) {
        let command = self.log.entries.last().filter(|e| e.accepted).map(|e| &e.command);
        if matches!(command, Some(Command::OpenFailover(_) | Command::Choose(_)))
            && let Some(group) = self.log.last().groups.get(&self.master)
        {
            self.invariants.check(Kind::Audit, has_reasons(group));
        }
    }

    /// Checks that each `Follow` among the effects of one step comes with an event.
    pub(crate) fn check_announcements(&mut self, node: usize, effects: &[GroupsEffect]) {
        for effect in effects {
            let GroupsEffect::Execute {
                instance,
                what: Operation::Follow { .. },
                ..
            } = effect
            else {
                continue;
            };
            let address = instance.to_string();
            let names_it = |other: &GroupsEffect| matches!(other, GroupsEffect::Event(e) if e.payload.contains(&address));
            if !effects.iter().any(names_it) {
                self.invariants.fail(
                    Kind::Audit,
                    format!("n{node} tells {address} to follow, and says nothing"),
                );
            }
        }
    }
}
