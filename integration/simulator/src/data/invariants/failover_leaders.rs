//! Invariant: a failover plan has one leader per generation, and each reassignment starts a new generation. No two nodes send
//! commands under the same generation, and a former leader's `Conclude` has no effect, however late it is committed.
//!
//! Source: docs/dev/ARCHITECTURE.md; sentinel.c has one failover leader per epoch (`sentinelGetLeader`).

use std::collections::BTreeMap;

use sentinel_core::commit::Command;
use sentinel_core::commit::payload::Conclude;
use sentinel_core::operation::Guard;

use super::super::log::node_id;
use super::super::world::World;
use super::Kind;

/// The first node that sent a command, by failover epoch and leader generation.
#[derive(Debug, Default)]
pub(crate) struct FailoverLeaders(BTreeMap<(u64, u32), usize>);

impl FailoverLeaders {
    pub(crate) fn check_sender(&mut self, node: usize, guard: &Guard) -> Result<(), String> {
        let Some(plan) = &guard.plan else {
            return Ok(());
        };
        let plan = (plan.failover_epoch, plan.leader_generation);
        let first = *self.0.entry(plan).or_insert(node);
        if first == node {
            return Ok(());
        }
        Err(format!(
            "n{first} and n{node} both execute generation {} of plan {}",
            plan.1, plan.0
        ))
    }
}

impl World {
    /// Checks a node's proposal that has just been committed and accepted.
    pub(crate) fn check_conclusion(&mut self, node: usize, proposed: &Command) {
        let Command::Conclude(Conclude {
            failover_epoch,
            leader_generation,
            ..
        }) = proposed
        else {
            return;
        };
        let before = &self.log.states[self.log.len() - 1];
        let plan = before.groups.get(&self.master).and_then(|g| g.plan.as_deref());
        let is_current = plan
            .is_some_and(|p| p.failover_leader == node_id(node) && p.leader_generation == *leader_generation);
        if !is_current {
            let message =
                format!("n{node} concludes plan {failover_epoch}, and does not execute it any more");
            self.invariants.fail(Kind::FailoverLeaders, message);
        }
    }
}
