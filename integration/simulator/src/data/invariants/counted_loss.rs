//! The loss that a plan recorded is at least the real one, or unknown.
//!
//! A failover that somebody asked for knows it. Where its executor could talk to the old master there is none: the two were compared,
//! and the old master took no write after that.
//!
//! Source: docs/DATA.md, "What is promised": what a failover gives up is at most what it recorded, or it says unknown.

use sentinel_core::replicated::{Command, Conclusion};

use super::super::world::World;
use super::Kind;
use super::destruction::Deposed;

impl World {
    /// A node proposes something: a count, which the log gets when it can, or a switch.
    pub(crate) fn note_proposal(&mut self, node: usize, command: &Command) {
        if let Command::RecordLoss {
            failover_epoch,
            bytes,
            ..
        } = command
        {
            self.invariants.counts.insert(*failover_epoch, *bytes);
        }
        let Command::Conclude {
            failover_epoch,
            conclusion: Conclusion::Switch { address, .. } | Conclusion::SwitchTo { address, .. },
            ..
        } = command
        else {
            return;
        };
        self.judge_switch(node, address);
        self.judge_late_promotion(node, *failover_epoch);
        let group = self.log.last().groups.get(&self.master);
        let is_planned = group
            .and_then(|group| group.plan.as_deref())
            .is_some_and(|plan| plan.cause.is_requested());
        if is_planned && self.is_known(node, self.committed_master()) {
            self.invariants.revocable.insert(*failover_epoch);
        } else {
            self.invariants.revocable.remove(failover_epoch);
        }
    }

    /// A deposed master lost so many bytes of what clients wrote to it.
    pub(crate) fn judge_count(&mut self, deposed: &Deposed, bytes: u64) {
        if deposed.was_to_be_revoked && bytes > 0 {
            let what = format!(
                "plan {} lost {bytes} bytes of R{}, which could be asked",
                deposed.epoch, deposed.server
            );
            self.invariants.fail(Kind::Revoked, what);
        }
        let state = self.log.last();
        let Some(group) = state.groups.get(&self.master) else {
            return;
        };
        let closed = group
            .history
            .iter()
            .find(|c| c.plan.failover_epoch == deposed.epoch);
        let Some(bound) = closed.and_then(|c| c.loss_bound_bytes) else {
            return;
        };
        let bound = bound.max(self.invariants.counts.get(&deposed.epoch).copied().unwrap_or(0));
        self.coverage.note("a loss was counted");
        if bound < bytes {
            let cause = closed.map(|c| format!("{:?}", c.plan.cause)).unwrap_or_default();
            let cause = cause.split(' ').next().unwrap_or_default().to_owned();
            let what = format!(
                "plan {} ({cause}) recorded {bound} bytes, R{} lost {bytes}",
                deposed.epoch, deposed.server
            );
            let planned = closed.is_some_and(|c| c.plan.cause.is_requested());
            let kind = if planned {
                Kind::PlannedLoss
            } else {
                Kind::CountedLoss
            };
            self.invariants.fail(kind, what);
        }
    }
}
