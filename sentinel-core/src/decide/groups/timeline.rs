//! Notices the steps that follow a failover's switch, so that the log has them for a post-mortem. No decision uses them.

use sentinel_proto::types::WallTime;

use crate::commit::{Command, Group, Phase, Plan, Step};
use crate::model::history::PING_BYTES;
use crate::model::instance::{InstanceFacts, Instances, ReportedRole};
use crate::time::MonoTime;

/// A first write that comes later than this after a switch indicates idle clients, not an outage.
const FIRST_WRITE_WITHIN_S: u64 = 60;

/// The steps of the last failover that this node still expects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Timeline {
    failover_epoch: u64,
    /// When this node saw the switch, until the first write.
    switched: Option<MonoTime>,
    /// This node has seen the old master in another role than that of a replica, so it can date the change.
    awaits_demotion: bool,
    /// The entries of the steps that it has seen, until they are proposed.
    unrecorded: Vec<Command>,
}

impl Timeline {
    /// Whether these facts show the first write to a new master, which is still expected.
    pub(crate) fn shows_first_write(&self, server: &InstanceFacts, now: MonoTime) -> bool {
        let is_recent = |at| now.ms_since(at) / 1_000 < FIRST_WRITE_WITHIN_S;
        self.switched.is_some_and(is_recent) && has_writes(server)
    }

    /// The entries to propose. They wait while `is_busy`, because each would delay the failovers that are queued.
    pub(crate) fn entries(
        &mut self,
        group: &Group,
        instances: &Instances,
        at: (MonoTime, WallTime),
        is_busy: bool,
    ) -> Vec<Command> {
        let step = self.step(group, instances, at);
        self.unrecorded.extend(step);
        match is_busy {
            true => Vec::new(),
            false => std::mem::take(&mut self.unrecorded),
        }
    }

    /// The entry for a step that has just happened.
    fn step(
        &mut self,
        group: &Group,
        instances: &Instances,
        (now, wall): (MonoTime, WallTime),
    ) -> Option<Command> {
        let open = group.plan.as_deref();
        let plan = open
            .into_iter()
            .chain(group.history.iter().rev().map(|closed| &closed.plan))
            .find(|plan| matches!(plan.phase, Phase::Switched { .. }))?;
        if plan.failover_epoch != self.failover_epoch {
            let is_recent = plan
                .at(Step::Switched)
                .is_some_and(|at| wall.ms_since(at) < 1_000);
            *self = Self {
                failover_epoch: plan.failover_epoch,
                switched: (open.is_some() || is_recent).then_some(now),
                ..Self::default()
            };
        }
        let master = instances.get(&group.address);
        let step = if master.is_some_and(|master| self.shows_first_write(master, now)) {
            self.switched = None;
            Step::FirstWrite
        } else {
            self.notices_demotion(plan, instances).then_some(Step::Demoted)?
        };
        plan.at(step).is_none().then(|| Command::RecordStep {
            master: group.name.clone(),
            failover_epoch: plan.failover_epoch,
            step,
            at: wall,
        })
    }

    fn notices_demotion(&mut self, plan: &Plan, instances: &Instances) -> bool {
        // A planned failover demotes the master before the switch.
        let old = instances
            .get(&plan.old_address)
            .filter(|_| !plan.cause.is_requested());
        let Some(old) = old.filter(|old| old.sdown_since.is_some() || old.report.is_some()) else {
            return false;
        };
        let is_replica = old.role() == Some(ReportedRole::Replica);
        std::mem::replace(&mut self.awaits_demotion, !is_replica) && is_replica
    }
}

/// Whether a new master's stream has grown by more than PINGs since its promotion.
fn has_writes(master: &InstanceFacts) -> bool {
    // A snapshot from its time as a replica has the fork of an earlier failover.
    let promoted = master
        .snapshot
        .as_ref()
        .filter(|snapshot| snapshot.follows.is_none());
    let fork = promoted.and_then(|snapshot| snapshot.former.as_ref());
    let beyond = fork
        .zip(master.report.as_ref())
        .map(|(fork, report)| report.offset.saturating_sub(fork.offset));
    beyond
        .is_some_and(|bytes| bytes % PING_BYTES != 0 || bytes > PING_BYTES * (FIRST_WRITE_WITHIN_S / 10 + 1))
}
