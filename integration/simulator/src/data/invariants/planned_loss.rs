//! Invariant: a planned failover loses no write of a reachable master, and never records less than it lost.

use sentinel_core::commit::{Command, Conclusion};

use super::super::world::World;
use super::Kind;

use crate::data::history::Point;
use crate::data::redis::SetBy;
use crate::data::replication::Replaced;
use sentinel_core::commit::PlanCause;
use sentinel_core::commit::payload::Conclude;

/// A master process that a planned failover replaced, until it replicates from the new master.
#[derive(Debug)]
pub(crate) struct Deposed {
    server: usize,
    run: u64,
    epoch: u64,
    /// The new master's data at the switch.
    successor: Point,
    must_be_lossless: bool,
    /// Its data when an operator undid its demotion. The failover does not account for later writes.
    promoted_with: Option<Point>,
}

impl World {
    pub(super) fn note_switch(&mut self) {
        let [.., before, after] = self.log.states.as_slice() else {
            return;
        };
        let groups = before
            .groups
            .get(&self.master)
            .zip(after.groups.get(&self.master));
        if groups.is_some_and(|(before, after)| before.plan.is_none() && after.plan.is_some()) {
            self.invariants.plan_opened_at = self.now;
        }
        let Some((before, after)) = groups.filter(|(before, after)| before.address != after.address) else {
            return;
        };
        self.coverage.note("switched");
        let plan = before.plan.as_deref().filter(|plan| plan.cause.is_requested());
        self.invariants.deposed = plan.and_then(|plan| {
            let server = self
                .servers
                .number_of(&before.address)
                .filter(|server| !self.servers.list[*server].is_foreign())?;
            let (epoch, accepts_loss) = (
                plan.failover_epoch,
                plan.cause == PlanCause::Named { accept_loss: true },
            );
            let successor = self
                .servers
                .process(self.servers.number_of(&after.address)?)?
                .data;
            Some(Deposed {
                server,
                run: self.servers.process(server)?.run,
                epoch,
                successor,
                promoted_with: self.invariants.promoted_since_proposal.get(&server).copied(),
                must_be_lossless: self.invariants.revocable.contains(&epoch)
                    && !accepts_loss
                    && !self.has_lost_data_in_plan(server, successor),
            })
        });
    }

    /// Whether the master restarted during the plan, and lost writes that its successor has. No failover can keep both those and
    /// the writes that it has accepted since.
    fn has_lost_data_in_plan(&self, server: usize, successor: Point) -> bool {
        let restarted = self
            .servers
            .process(server)
            .filter(|process| process.started >= self.invariants.plan_opened_at);
        restarted
            .zip(self.servers.list[server].data_at_exits.last())
            .is_some_and(|(process, end)| {
                let lacks = |data| self.servers.history.excess(*end, data).0;
                lacks(process.data) > lacks(successor)
            })
    }

    /// Judges a full sync that replaced the data of a server.
    pub(super) fn check_replacement(&mut self, full_sync: Replaced) {
        let deposed = self
            .invariants
            .deposed
            .take_if(|deposed| deposed.server == full_sync.server);
        let is_by_sentinel = matches!(full_sync.by, SetBy::Sentinel(_)) && !full_sync.other_process;
        if let Some(deposed) = deposed.filter(|_| is_by_sentinel) {
            let had = deposed.promoted_with.unwrap_or(full_sync.old);
            let lost = |kept| self.servers.history.excess(had, kept);
            let (writes, bytes) = lost(full_sync.new).min(lost(deposed.successor));
            if writes > 0 {
                self.check_recorded_loss(&deposed, bytes);
            }
        }
    }

    pub(crate) fn note_manual_promotion(&mut self, server: usize) {
        let Some(replica) = self.servers.process(server).filter(|p| !p.is_master()) else {
            return;
        };
        let promoted = &mut self.invariants.promoted_since_proposal;
        promoted.entry(server).or_insert(replica.data);
        if let Some(deposed) = self.invariants.deposed.as_mut().filter(|d| d.server == server) {
            deposed.promoted_with.get_or_insert(replica.data);
        }
    }

    pub(super) fn expire_deposed(&mut self) {
        self.invariants.deposed.take_if(|deposed| {
            self.servers
                .process(deposed.server)
                .is_none_or(|p| p.run != deposed.run || p.is_linked())
        });
    }

    /// Records a proposed loss count, which may be committed late, or checks a proposed switch.
    pub(crate) fn note_proposal(&mut self, node: usize, command: &Command) {
        if matches!(command, Command::OpenFailover(_)) {
            self.invariants.best_copy.proposed_at = self.now;
        }
        if let Command::RecordLoss {
            failover_epoch,
            bytes,
            ..
        } = command
        {
            self.invariants.proposed_loss.insert(*failover_epoch, *bytes);
        }
        let Command::Conclude(Conclude {
            failover_epoch,
            conclusion: Conclusion::Switch { address, .. } | Conclusion::SwitchTo { address, .. },
            ..
        }) = command
        else {
            return;
        };
        self.check_switch(node, address);
        self.invariants.promoted_since_proposal.clear();
        let group = self.log.last().groups.get(&self.master);
        let is_planned = group
            .and_then(|group| group.plan.as_deref())
            .is_some_and(|plan| plan.cause.is_requested());
        if is_planned && self.should_know_state(node, self.committed_master()) {
            self.invariants.revocable.insert(*failover_epoch);
        } else {
            self.invariants.revocable.remove(failover_epoch);
        }
    }

    /// Checks the loss of `bytes` of client writes on a deposed master.
    pub(crate) fn check_recorded_loss(&mut self, deposed: &Deposed, bytes: u64) {
        if deposed.must_be_lossless && bytes > 0 {
            let message = format!(
                "plan {} lost {bytes} bytes of R{}, which could be asked",
                deposed.epoch, deposed.server
            );
            self.invariants.fail(Kind::Revoked, message);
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
        let bound = bound.max(
            self.invariants
                .proposed_loss
                .get(&deposed.epoch)
                .copied()
                .unwrap_or(0),
        );
        self.coverage.note("a loss was counted");
        if bound < bytes {
            let cause = closed.map(|c| format!("{:?}", c.plan.cause)).unwrap_or_default();
            let cause = cause.split(' ').next().unwrap_or_default().to_owned();
            let message = format!(
                "plan {} ({cause}) recorded {bound} bytes, R{} lost {bytes}",
                deposed.epoch, deposed.server
            );
            self.invariants.fail(Kind::PlannedLoss, message);
        }
    }
}
