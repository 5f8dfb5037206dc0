//! Operations on Redis servers: one at a time for each, and what came of them.

use sentinel_proto::types::{HostPort, MasterName, WallTime};

use crate::data::gate::{self, RoleChange};
use crate::groups::execution::{Order, Scene, wake_at};
use crate::groups::{GroupsCore, GroupsEffect};
use crate::operation::{Crash, Guard, Operation, OperationResult, Remembered};
use crate::time::MonoTime;

/// Longer than the shell takes for any operation, with all that may wait before it.
const ANSWER_PATIENCE_MS: u64 = 15_000;

impl GroupsCore {
    /// Sends an operation, unless one is on its way to that instance. Returns whether it was sent.
    pub(super) fn execute(
        &mut self,
        scene: &Scene<'_>,
        instance: &HostPort,
        what: Operation,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        self.execute_until(scene, instance, (what, None), effects)
    }

    /// Sends a role change if the gate lets it pass, and no later than `not_after`. Returns whether it was sent.
    pub(super) fn change_role(
        &mut self,
        scene: &Scene<'_>,
        server: &HostPort,
        change: RoleChange<'_>,
        not_after: Option<MonoTime>,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let operation = self.groups.get(scene.name).and_then(|soft| {
            gate::pass(
                &scene.view(soft),
                server,
                change,
                self.state.parking_address(server),
            )
        });
        operation.is_some_and(|operation| self.execute_until(scene, server, (operation, not_after), effects))
    }

    fn execute_until(
        &mut self,
        scene: &Scene<'_>,
        instance: &HostPort,
        (what, not_after): (Operation, Option<MonoTime>),
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let number = self.next_operation;
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return false;
        };
        if soft.work.on_the_way.contains_key(instance) {
            return false;
        }
        self.next_operation = number.saturating_add(1);
        let is_judged = scene.group.ledger.is_none()
            && matches!(what, Operation::Follow { .. } | Operation::Protect { .. });
        let guard = Guard {
            not_after,
            remembered: is_judged.then(|| Box::new(Remembered::of(scene.group, instance))),
            ..Guard::of(scene.group)
        };
        let order = Order {
            number,
            what: what.clone(),
            guard: guard.clone(),
            sent: scene.now,
        };
        soft.work.on_the_way.insert(instance.clone(), order);
        effects.push(GroupsEffect::Execute {
            operation: number,
            instance: instance.clone(),
            what,
            guard,
        });
        true
    }

    /// Takes the result of an operation, if it is still waited for.
    pub(crate) fn take_result(
        &mut self,
        operation: u64,
        instance: &HostPort,
        guard: &Guard,
        result: &OperationResult,
        (now, wall): (MonoTime, WallTime),
        effects: &mut Vec<GroupsEffect>,
    ) {
        if let Some(order) = self.ordered(operation, instance, guard) {
            self.operated(&order, instance, result, (now, wall), effects);
        }
    }

    /// What this result was asked for: nothing, if it comes for the second time or belongs to something else.
    fn ordered(&mut self, operation: u64, instance: &HostPort, guard: &Guard) -> Option<Order> {
        let soft = self.groups.get_mut(&guard.master)?;
        let order = soft.work.on_the_way.get(instance)?;
        if order.number != operation || order.guard != *guard {
            return None;
        }
        soft.work.on_the_way.remove(instance)
    }

    fn operated(
        &mut self,
        order: &Order,
        instance: &HostPort,
        result: &OperationResult,
        (now, wall): (MonoTime, WallTime),
        effects: &mut Vec<GroupsEffect>,
    ) {
        let crash = self.armed.contains(&Crash::AfterPromotion);
        let is_current = order.guard.holds(&self.state);
        let Some(soft) = self.groups.get_mut(&order.guard.master) else {
            return;
        };
        if is_current && order.guard.ledger.is_some() {
            let is_master = self
                .state
                .groups
                .get(&order.guard.master)
                .is_some_and(|group| group.address == *instance);
            if super::sync_replicas::answered(
                soft,
                (instance, is_master),
                (order, self.next_operation),
                result,
                (now, wall),
            ) && crash
            {
                effects.push(GroupsEffect::Crash(Crash::AfterPromotion));
            }
        }
        if order.what == Operation::ReadAll {
            let report = match result {
                OperationResult::Done { report, .. } => report.as_deref(),
                _ => None,
            };
            return super::inquire::answered(soft, instance, report, now);
        }
        // The plan went on, to another replica or another executor: what this came to is seen by probes.
        if !is_current || order.guard.ledger.is_some() {
            return;
        }
        if let (Operation::CutConnections { .. }, Some(attempt)) = (&order.what, &mut soft.work.attempt) {
            attempt.connections_cut(instance, result);
        }
        match order.what {
            Operation::Follow { .. } => {
                if let Some(group) = self.state.groups.get(&order.guard.master) {
                    super::loss::followed(soft, group, instance, result, (now, wall));
                }
                super::reconf::followed(soft, instance, result, now);
            }
            // Whether it helped is seen by probes.
            Operation::Park { .. } | Operation::Unpark { .. } | Operation::Protect { .. } => {}
            Operation::Release { .. } => super::handed::released(soft, instance, result, now),
            _ => {
                let promoted = super::drive::advance(soft, instance, order, result, now, wall);
                if promoted && crash {
                    effects.push(GroupsEffect::Crash(Crash::AfterPromotion));
                }
            }
        }
    }

    /// What got no answer for so long gets none any more.
    pub(super) fn expire_orders(&mut self, name: &MasterName, now: MonoTime, wall: WallTime) {
        let Some(soft) = self.groups.get_mut(name) else {
            return;
        };
        let late = |order: &Order| now.ms_since(order.sent) >= ANSWER_PATIENCE_MS;
        let instances = soft.work.on_the_way.iter().filter(|(_, order)| late(order));
        let instances: Vec<HostPort> = instances.map(|(instance, _)| instance.clone()).collect();
        for instance in instances {
            let Some(order) = self
                .groups
                .get_mut(name)
                .and_then(|g| g.work.on_the_way.remove(&instance))
            else {
                continue;
            };
            let result = OperationResult::Unanswered("the command timed out".to_owned());
            self.operated(&order, &instance, &result, (now, wall), &mut Vec::new());
        }
        if let Some(soft) = self.groups.get_mut(name) {
            let due = soft
                .work
                .on_the_way
                .values()
                .map(|o| o.sent.plus(ANSWER_PATIENCE_MS))
                .min();
            if let Some(due) = due {
                wake_at(soft, due);
            }
        }
    }
}
