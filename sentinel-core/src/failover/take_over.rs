//! Replacing an executor that is gone, has a stalled disk, does not watch the name any more, or makes no progress.

use crate::groups::execution::{Scene, wake_at};
use crate::groups::{GroupsCore, GroupsEffect};
use crate::replicated::{Command, Phase, Plan, PlanCause};
use crate::watching::successor;

/// Grace for an executor whose connection is missing: it may just be reconnecting.
const EXECUTOR_GRACE_MS: u64 = 100;
/// An executor that makes no progress before the switch for this long is replaced.
const PROGRESS_PATIENCE_MS: u64 = 3_000;
/// ... and for one that revokes the master, which may wait for offsets to become equal.
const FORCED_PATIENCE_MS: u64 = 12_000;
/// A step that may take all of failover-timeout gets this much longer.
const TIMEOUT_GRACE_MS: u64 = 5_000;
/// While no watcher can be reached, it is looked again this often.
const NOBODY_PAUSE_MS: u64 = 500;

impl GroupsCore {
    /// One look at a plan of another executor: the raft_leader takes it over when it has to, or
    /// gives it to another watcher where it does not watch the name itself.
    pub(super) fn consider_take_over(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        effects: &mut Vec<GroupsEffect>,
    ) {
        // Who does not watch the name any more cannot go on, either.
        let watches = self.state.watches(plan.executor, scene.name);
        let stalled = &self.infrastructure.stalled;
        let is_stalled = stalled.contains(&plan.executor) && !stalled.contains(&self.me);
        let connected = watches && self.connected.contains(&plan.executor) && !is_stalled;
        let leads = self.raft_leader == Some(self.me) && self.has_majority;
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        // Also noted while another node leads: whoever is elected next need not wait any more.
        let missing_since = (!connected).then(|| soft.work.executor_missing_since.unwrap_or(scene.now));
        soft.work.executor_missing_since = missing_since;
        if !leads {
            return;
        }
        let seen = soft.work.plan_seen.as_ref().map_or(scene.now, |(_, at)| *at);
        let whole_timeout = scene
            .group
            .options
            .failover_timeout_ms
            .saturating_add(TIMEOUT_GRACE_MS);
        let patience = match (&plan.phase, &plan.cause) {
            (Phase::Switched { .. }, _) | (_, PlanCause::Coordinated) => whole_timeout,
            (_, PlanCause::Forced | PlanCause::Named { .. }) => FORCED_PATIENCE_MS,
            _ => PROGRESS_PATIENCE_MS,
        };
        // A phase has up to three steps.
        let patience = patience.saturating_add(scene.slack_ms.saturating_mul(3));
        let due = match missing_since {
            Some(since) => since.plus(EXECUTOR_GRACE_MS).min(seen.plus(patience)),
            None => seen.plus(patience),
        };
        if scene.now < due {
            wake_at(soft, due);
            return;
        }
        let next = successor(&self.state, self.me, plan.executor, &self.connected, scene.name);
        let Some(executor) = next else {
            return wake_at(soft, scene.now.plus(NOBODY_PAUSE_MS));
        };
        let command = Command::Reassign {
            master: scene.name.clone(),
            failover_epoch: plan.failover_epoch,
            executor_generation: plan.executor_generation,
            executor,
            at: scene.wall,
        };
        self.propose(scene, command, effects);
    }
}
