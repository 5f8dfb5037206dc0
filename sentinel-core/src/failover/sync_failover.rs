//! A plan under `durability sync`, up to its switch.
//!
//! ```text
//! planned only: pause writes, and let the replicas catch up
//! park the replicas, then the master if it answers -> commit releases and choice -> promote -> commit the switch
//! ```
//!
//! A successor starts again at the top. A plan may close at any step: replicas are attached again only if the committed
//! master process still serves, and otherwise the next plan continues from the ledger.

use sentinel_proto::types::HostPort;

use crate::data::gate::RoleChange;
use crate::data::{GroupView, sync};
use crate::deadlines::silence_ms;
use crate::durability::Ledger;
use crate::groups::execution::{Catchup, Scene, SyncWork, wake_at};
use crate::groups::{GroupsCore, GroupsEffect};
use crate::operation::Operation;
use crate::quorum::is_seen_serving;
use crate::replicated::{Command, Conclusion, LedgerChange, Plan, PlanCause, PlanOutcome, Step};

use super::drive::close;
use super::switch::switch_to;

/// Short, because a successor pauses again. If it runs out, the old master is ahead when it is parked, and is promoted again.
const PAUSE_MS: u64 = 1_500;
/// Slow links lengthen the pause, up to that of a failover without `sync`.
const LONGEST_PAUSE_MS: u64 = 4_500;
/// All replicas get this long to catch up, so that priority can decide between them.
const ALL_CAUGHT_UP_MS: u64 = 100;
const ONE_CAUGHT_UP_MS: u64 = 1_000;
/// A plan that has no candidate by then is closed.
const CHOICE_MS: u64 = 2_500;
const LOOK_AGAIN_MS: u64 = 25;

impl GroupsCore {
    pub(super) fn drive_sync(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        ledger: &Ledger,
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<()> {
        let soft = self.groups.get_mut(scene.name)?;
        wake_at(soft, scene.now.plus(LOOK_AGAIN_MS));
        let (view, work) = (scene.view(soft), soft.work.sync.as_deref()?);
        if work.promoted.is_some() {
            return self.commit_promotion(scene, plan, ledger, effects);
        }
        let (master, is_serving) = (&scene.group.address, sync::is_serving(&view, ledger));
        if is_serving
            && work.parked.is_empty()
            && !plan.cause.is_requested()
            && is_seen_serving(scene.group, soft, scene.now)
        {
            return self.abandon_sync(scene, plan, PlanOutcome::MasterReturned, effects);
        }
        if self.awaits_slow_servers(scene, plan, ledger)? {
            return Some(());
        }
        let work = self.groups.get(scene.name)?.work.sync.as_deref()?;
        if plan.cause.is_requested()
            && (is_serving || work.catchup != Catchup::NotStarted)
            && !matches!(work.catchup, Catchup::Done(_))
            && !ledger.replicas.is_empty()
        {
            self.catch_up(scene, plan, ledger, effects)?;
        }
        self.park_all(scene, plan, ledger, effects);

        let soft = self.groups.get(scene.name)?;
        let (view, work) = (scene.view(soft), soft.work.sync.as_deref()?);
        let age_ms = scene
            .now
            .ms_since(work.waited_at.unwrap_or(soft.work.tenure()?.started));
        // A planned failover also keeps unconfirmed writes, so it needs the master's last offset.
        let awaits_master = plan.cause.is_requested()
            && (is_serving || soft.work.on_the_way.contains_key(master))
            && !work.parked.contains_key(master);
        let mut candidates = work
            .parked
            .iter()
            .filter(|(server, _)| !work.failed.contains(*server));
        if let Some((server, receipt)) =
            candidates.find(|(server, receipt)| ledger.may_promote(plan.failover_epoch, server, receipt))
        {
            let (server, receipt) = (server.clone(), receipt.clone());
            if self.is_due(scene, &server)
                && self.change_role(scene, &server, RoleChange::PromoteParked(&receipt), None, effects)
            {
                self.announce_waiting(scene, &server, effects);
            }
        } else if !awaits_master && let Some(change) = choice(&view, scene, plan, ledger, work) {
            self.propose(
                scene,
                Command::Ledger(scene.name.clone(), Box::new(change)),
                effects,
            );
        } else if age_ms > CHOICE_MS.saturating_add(scene.slack_ms.saturating_mul(3)) {
            self.abandon_sync(scene, plan, PlanOutcome::NoGoodReplica, effects);
        }
        Some(())
    }

    /// A planned failover needs the master and every sync replica, so it does not pause writes while one of them is slow.
    fn awaits_slow_servers(&mut self, scene: &Scene<'_>, plan: &Plan, ledger: &Ledger) -> Option<bool> {
        let soft = self.groups.get(scene.name)?;
        let work = soft.work.sync.as_deref()?;
        let waited_ms = scene.now.ms_since(soft.work.tenure()?.started);
        let mut servers = ledger.replicas.keys().chain([&scene.group.address]);
        let waits = plan.cause.is_requested()
            && !accepts_loss(plan)
            && work.catchup == Catchup::NotStarted
            && work.paused_until.is_none()
            && work.parked.is_empty()
            && waited_ms < scene.allow(silence_ms(scene.group.options.down_after_ms))
            && servers.any(|server| soft.is_slow(scene.group, server, scene.now));
        if waits {
            self.sync_work(scene)?.waited_at = Some(scene.now);
        }
        Some(waits)
    }

    /// Returns `Some` once the servers may be parked.
    fn catch_up(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        ledger: &Ledger,
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<()> {
        let round_trip_ms = self.groups.get(scene.name)?.round_trip_ms();
        let work = self.sync_work(scene)?;
        let (offset, waited) = match work.catchup {
            Catchup::Paused(offset, since) => (offset, scene.now.ms_since(since)),
            Catchup::Done(_) | Catchup::Failed => (u64::MAX, u64::MAX),
            Catchup::NotStarted => {
                let ms = PAUSE_MS
                    .saturating_add(scene.slack_ms.saturating_mul(2))
                    .min(LONGEST_PAUSE_MS);
                work.owes_resume = true;
                work.paused_until.get_or_insert(scene.now.plus(ms));
                self.execute(
                    scene,
                    &scene.group.address,
                    Operation::PauseWrites { ms, rehearsal: None },
                    effects,
                );
                return None;
            }
        };
        let wanted = ledger
            .replicas
            .keys()
            .filter(|server| named(plan).is_none_or(|named| named == *server));
        let (ready, behind): (Vec<_>, Vec<_>) = wanted.partition(|server| {
            work.read
                .get(*server)
                .is_some_and(|receipt| receipt.position.offset >= offset)
        });
        let is_late = waited > scene.allow(ONE_CAUGHT_UP_MS);
        if !ready.is_empty() && (behind.is_empty() || waited > ALL_CAUGHT_UP_MS.saturating_add(round_trip_ms))
            || is_late && accepts_loss(plan)
        {
            work.catchup = Catchup::Done(offset);
            work.not_before.clear();
            return Some(());
        }
        if is_late {
            work.catchup = Catchup::Failed;
            self.abandon_sync(scene, plan, PlanOutcome::RevokeTimeout, effects);
            return None;
        }
        for server in behind {
            if self.is_due(scene, server) {
                self.execute(scene, server, Operation::ReadAll, effects);
            }
        }
        None
    }

    /// The master comes last, so that it keeps serving if a sync replica cannot be parked.
    fn park_all(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        ledger: &Ledger,
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<()> {
        let soft = self.groups.get(scene.name)?;
        let (view, work) = (scene.view(soft), soft.work.sync.as_deref()?);
        let is_sealed = accepts_loss(plan)
            || ledger
                .replicas
                .iter()
                .all(|(server, replica)| replica.run_id.is_none() || work.parked.contains_key(server));
        let is_next = |server: &&HostPort| match **server == scene.group.address {
            true => is_sealed && view.shown(server).is_some(),
            false => ledger.replicas.contains_key(*server) || view.shown(server).is_some(),
        };
        let next: Vec<&HostPort> = scene.group.servers().filter(is_next).collect();
        let alarm = work.alarm.as_ref().or(sync::unparked(&view)).cloned();
        self.sync_work(scene)?.alarm = alarm;
        for server in next {
            self.park_strictly(scene, server, effects);
        }
        Some(())
    }

    fn commit_promotion(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        ledger: &Ledger,
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<()> {
        let soft = self.groups.get(scene.name)?;
        let work = soft.work.sync.as_deref()?;
        let (server, promoted, at) = work.promoted.as_ref()?;
        if !ledger.may_promote(plan.failover_epoch, server, promoted) {
            return self.abandon_sync(scene, plan, PlanOutcome::NoGoodReplica, effects);
        }
        let old = work
            .parked
            .values()
            .find(|receipt| receipt.run_id == ledger.master);
        let loss_bound_bytes = match (old, &promoted.fork) {
            (Some(old), Some(fork)) if old.position.id == fork.id => {
                Some(old.position.offset.saturating_sub(fork.offset))
            }
            _ => None,
        };
        let conclusion = match *server == scene.group.address {
            true => Conclusion::Close {
                outcome: PlanOutcome::MasterReturned,
                loss_bound_bytes,
            },
            false => switch_to(soft, scene, server, vec![(Step::Promoted, *at)]),
        };
        let change = LedgerChange::Conclude {
            ledger: ledger.switched(promoted, &work.parked),
            executor_generation: plan.executor_generation,
            conclusion,
            at: scene.wall,
        };
        self.propose(
            scene,
            Command::Ledger(scene.name.clone(), Box::new(change)),
            effects,
        );
        self.promoting_mut(scene.name)?.loss_bound_bytes = loss_bound_bytes;
        Some(())
    }

    /// Ends the pause first, because commands for a closed plan are not sent.
    fn abandon_sync(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        outcome: PlanOutcome,
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<()> {
        if self.sync_work(scene)?.owes_resume {
            self.execute(scene, &scene.group.address, Operation::ResumeWrites, effects);
        } else {
            self.propose(scene, close(scene, plan, outcome, None), effects);
        }
        Some(())
    }
}

fn accepts_loss(plan: &Plan) -> bool {
    plan.cause == PlanCause::Named { accept_loss: true }
}

/// The server that an operator named. A named plan without a replica is about the master's own address.
fn named(plan: &Plan) -> Option<&HostPort> {
    matches!(plan.cause, PlanCause::Named { .. }).then(|| plan.phase.replica().unwrap_or(&plan.old_address))
}

/// The releases and the choice, once the receipts allow one.
fn choice(
    view: &GroupView<'_>,
    scene: &Scene<'_>,
    plan: &Plan,
    ledger: &Ledger,
    work: &SyncWork,
) -> Option<LedgerChange> {
    let paused_at = match work.catchup {
        Catchup::Done(offset) if Some(scene.now) < work.paused_until => Some(offset),
        _ => None,
    };
    let mut next = match named(plan).filter(|_| accepts_loss(plan)) {
        Some(kept) => ledger.overridden(work.parked.get(kept)?),
        None if plan.cause.is_requested() => ledger.handed_over(&work.parked, paused_at).ok()?,
        None => ledger.released(&work.parked, false).ok()?,
    };
    let allowed = |server: &HostPort| {
        !work.failed.contains(server)
            && match named(plan) {
                Some(named) => server == named || *server == plan.old_address && !accepts_loss(plan),
                None => sync::exclusion(view, &work.parked, server).is_none(),
            }
    };
    let chosen = sync::best(view, &next, &work.parked, allowed).ok()?;
    next.choose(plan.failover_epoch, &chosen, work.parked.get(&chosen)?);
    next.alarm = next.alarm.or(work.alarm.clone());
    Some(LedgerChange::Choose {
        ledger: next,
        executor_generation: plan.executor_generation,
        refused: sync::refusals(view, &work.parked, Some(&chosen)),
        at: scene.wall,
    })
}
