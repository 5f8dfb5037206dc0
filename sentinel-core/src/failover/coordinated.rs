//! A coordinated failover: the master itself hands over to the chosen replica, by `FAILOVER TO`.
//!
//! ```text
//! Idle --HandOver--> Accepted --role:slave--> Handed     replica says role:master -> Release it, Switch, Release the other
//!   \                   |  \                    \
//!    \ refused, or no   |   \ master gone        \ replica does not show up
//!     v answer          |    v                    v
//!    Look (successors   |   Over: promoted by SLAVEOF NO ONE, as in any other failover
//!     begin here)       |
//!                       v  refused, or ended by itself, or called off (FAILOVER ABORT)
//!                     Resume --CLIENT UNPAUSE--> Undone -> Close
//! ```
//!
//! A master that answers again before the replica was promoted is looked at once more, and stays the master. One that has handed over is
//! made the master again if its successor comes back as a replica with less.
//!
//! Invariants:
//! * once the order may have reached the master, the plan is only given up when that master says that it is one and
//!   hands nothing over; a replica that it promoted meanwhile would be a master that no plan knows of;
//! * writes are resumed on the old master only while it says so, or after it has become a replica (see
//!   [`Operation::Release`]): no acknowledged write can be lost;
//! * all transitions are made from what servers say, so sending again, and a successor, do no harm.
//!
//! References: sentinel.c of Valkey 9 `sentinelFailoverSendFailover`; `failoverCommand` in Redis's replication.c.
//! Deviations: there is no election besides the log; a chosen replica that is subjectively down is not waited for until
//! failover-timeout.

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::drive::{OFFSET_POLL_MS, close};
use super::master_recovery::stays;
use crate::data::Loss;
use crate::data::unrelated::is_unrelated;
use crate::groups::execution::{Claim, Handover, Scene, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::InstanceFacts;
use crate::operation::Operation;
use crate::quorum::witness;
use crate::replicated::{Plan, PlanOutcome};

/// With less than this left of failover-timeout nothing is begun.
const LEAST_MS: u64 = 1_000;
/// The master holds writes back for at most this long, then it gives up by itself.
const HOLD_MS: u64 = 4_500;
/// The master is asked this often how far it is.
pub(super) const MASTER_POLL_MS: u64 = 100;
/// The replica is asked often for this long, for a hand-over mostly takes a few milliseconds ...
const EAGER_MS: u64 = 1_000;
/// ... and then this often.
const PATIENT_POLL_MS: u64 = 25;

/// What the decision rests on.
#[derive(Debug, Clone, Copy)]
struct Sight {
    /// The old master answers.
    master_reachable: bool,
    /// The old master is subjectively down here.
    master_down: bool,
    /// Who answers in its place has data of others: that is nobody's to hand over.
    master_foreign: bool,
    /// It does not answer, and will do so again or be subjectively down: what it has acknowledged is not given up before.
    master_undecided: bool,
    /// A replica has received from it since: it is this node that is cut off.
    is_witnessed: bool,
    /// It answers as what it was: a master, in the same process, or one that lost nothing.
    master_serves: bool,
    /// The chosen replica is subjectively down here, or another process answers in its place.
    replica_down: bool,
    /// The old master has been a replica for long, and the chosen one answers and still says that it is one, too.
    is_nobody: bool,
    /// The old master answers, and has writes that the chosen one lacks.
    master_has_more: bool,
    /// The old master follows another server of the group than the chosen one: somebody told it to, that was no hand-over.
    master_astray: bool,
    /// What is left of failover-timeout.
    left_ms: u64,
}

/// What to do.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Next {
    Wait,
    Send,
    Look,
    Poll,
    CallOff,
    Resume,
    Close(PlanOutcome),
    /// The replica is a master, though it does not say so itself.
    Believe,
    /// The master was not gone for good.
    Return,
    GoOn,
}

fn next(handover: Handover, sight: Sight) -> Next {
    let out_of_time = sight.left_ms == 0;
    let is_given_up = out_of_time && !sight.master_undecided;
    let lost = !sight.master_reachable && (sight.master_down && !sight.is_witnessed || is_given_up);
    match handover {
        Handover::Idle if sight.master_down || sight.master_foreign || sight.left_ms < LEAST_MS => {
            Next::Close(PlanOutcome::RevokeTimeout)
        }
        Handover::Idle if sight.replica_down => Next::Close(PlanOutcome::ReplicaTimeout),
        Handover::Idle if sight.master_reachable => Next::Send,
        Handover::Look { .. } if lost => Next::GoOn,
        Handover::Look { .. } if sight.master_reachable => Next::Look,
        Handover::Idle | Handover::Look { .. } => Next::Wait,
        Handover::Accepted { reached, .. } => match sight.master_reachable {
            false if lost || reached => Next::GoOn,
            true if out_of_time || sight.replica_down => Next::CallOff,
            _ => Next::Poll,
        },
        // The master steps down only once the other one has taken over. If that hangs since, it is to be replaced in its turn.
        Handover::Handed { .. } if sight.replica_down && sight.master_reachable => {
            match sight.master_astray {
                true => Next::Close(PlanOutcome::ReplicaTimeout),
                false => Next::Believe,
            }
        }
        // It was started again since it took over, and follows whom its file names.
        Handover::Handed { .. } if out_of_time || sight.is_nobody => match sight.master_has_more {
            true => Next::Close(PlanOutcome::ReplicaTimeout),
            false => Next::GoOn,
        },
        Handover::Handed { .. } => Next::Poll,
        // The pause ends by itself, and whoever is master then is another plan's question.
        Handover::Resume if lost => Next::Close(PlanOutcome::ReplicaTimeout),
        Handover::Resume if sight.master_reachable => Next::Resume,
        Handover::Resume => Next::Wait,
        Handover::Undone => Next::Close(PlanOutcome::ReplicaTimeout),
        Handover::Over if sight.master_serves => Next::Return,
        Handover::Over => Next::GoOn,
    }
}

impl GroupsCore {
    /// One look at the hand-over. Returns whether to wait; `false` = promote the chosen replica.
    pub(super) fn hand_over(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let master = &plan.old_address;
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return true;
        };
        let Some((handover, sight)) = sight(soft, scene, plan, replica) else {
            return true;
        };
        let next = next(handover, sight);
        if next == Next::GoOn {
            go_on(soft, scene);
            return false;
        }
        wake_at(soft, scene.now.plus(MASTER_POLL_MS));
        let not_before = soft.work.promoting().and_then(|a| a.backoff.not_before);
        if let Some(not_before) = not_before.filter(|t| *t > scene.now) {
            wake_at(soft, not_before);
            return true;
        }
        // What is on its way to the master decides first.
        if soft.work.on_the_way.contains_key(master) && next != Next::Poll {
            return true;
        }
        let order = match next {
            Next::Send => Operation::HandOver {
                to: replica.clone(),
                ms: sight.left_ms.min(HOLD_MS),
            },
            Next::Look => Operation::ReadReplication,
            Next::CallOff => Operation::CallOff,
            Next::Resume => Operation::ResumeWrites,
            Next::Poll => {
                self.poll(scene, plan, replica, effects);
                return true;
            }
            Next::Close(outcome) => {
                self.end_hand_over(scene, plan, replica, outcome, effects);
                return true;
            }
            Next::Return => {
                if let Some(attempt) = self.promoting_mut(scene.name) {
                    attempt.handover = Handover::Look { refused: true };
                }
                return self.hand_over(scene, plan, replica, effects);
            }
            Next::Believe => {
                if let Some(attempt) = self.promoting_mut(scene.name) {
                    attempt.take_over_seen(scene.wall);
                    // It could not be told anyway.
                    attempt.releases.done.insert(replica.clone());
                }
                return false;
            }
            Next::Wait | Next::GoOn => return true,
        };
        if self.cut_former_executor(scene, plan, master, effects) {
            return true;
        }
        let begins = matches!(order, Operation::HandOver { .. });
        if self.execute(scene, master, order, effects) && begins {
            self.announce_waiting(scene, replica, effects);
        }
        true
    }

    /// Closes the plan; where this node has told the replica to be a master, only once it says that it is none. A master that
    /// has handed over is made one again first.
    fn end_hand_over(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        outcome: PlanOutcome,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(attempt) = self.promoting_mut(scene.name) else {
            return;
        };
        if matches!(attempt.handover, Handover::Handed { .. }) {
            (attempt.handover, attempt.old.may_have_stepped) = (Handover::Over, true);
        }
        if attempt.old.may_have_stepped || attempt.tenure.recut.contains(replica) {
            attempt.way_back = Some(outcome.clone());
            return self.go_back(scene, plan, replica, &outcome, effects);
        }
        self.propose(scene, close(scene, plan, outcome, None), effects);
    }

    /// Asks the replica whether it is a master, and now and then the master whether it still tries.
    fn poll(&mut self, scene: &Scene<'_>, plan: &Plan, replica: &HostPort, effects: &mut Vec<GroupsEffect>) {
        self.announce_waiting(scene, replica, effects);
        let Some(attempt) = self.promoting_mut(scene.name) else {
            return;
        };
        let (since, look, claim) = match &mut attempt.handover {
            Handover::Accepted {
                since,
                look_at,
                claim,
                ..
            } => {
                let due = *look_at <= scene.now;
                if due {
                    *look_at = scene.now.plus(MASTER_POLL_MS);
                }
                (*since, due, *claim)
            }
            Handover::Handed { since } => (*since, false, Claim::None),
            _ => return,
        };
        let eager = scene.now.ms_since(since) < EAGER_MS;
        let pause = if eager { OFFSET_POLL_MS } else { PATIENT_POLL_MS };
        attempt.backoff.not_before = Some(scene.now.plus(pause));
        if let Some(soft) = self.groups.get_mut(scene.name) {
            wake_at(soft, scene.now.plus(pause));
        }
        let question = match claim {
            Claim::Made => Operation::ReadReplication,
            Claim::None | Claim::False => Operation::ReadRole,
        };
        self.execute(scene, replica, question, effects);
        if look {
            self.execute(scene, &plan.old_address, Operation::ReadReplication, effects);
        }
    }

    /// The new master sends its clients away before the switch, so that nobody who comes because of it is sent away again.
    /// Returns whether to wait; without an answer the switch is not held up, and it is sent again afterwards.
    pub(super) fn release_promoted(
        &mut self,
        scene: &Scene<'_>,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return false;
        };
        let Some(attempt) = soft.work.promoting().filter(|a| a.was_handed_over()) else {
            return false;
        };
        if attempt.releases.done.contains(replica) || attempt.releases.not_before.is_some() {
            return false;
        }
        self.execute(scene, replica, Operation::Release { demoted: false }, effects);
        true
    }

    /// After the switch: the servers rewrite their files, send their clients away and take writes again. Returns whether
    /// one still has to.
    pub(super) fn release(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let mut pending = false;
        for (instance, demoted) in [(&plan.old_address, true), (&scene.group.address, false)] {
            let Some(soft) = self.groups.get_mut(scene.name) else {
                return false;
            };
            let reachable = scene.may_answer(soft.instances.get(instance));
            let Some(attempt) = soft.work.reconfiguring() else {
                return false;
            };
            if attempt.releases.done.contains(instance) {
                continue;
            }
            pending |= reachable;
            if let Some(not_before) = attempt.releases.not_before.filter(|t| *t > scene.now) {
                wake_at(soft, not_before);
                continue;
            }
            if !self.cut_former_executor(scene, plan, instance, effects) {
                self.execute(scene, instance, Operation::Release { demoted }, effects);
            }
        }
        pending
    }

    /// Whether this server has sent its clients away, or will not.
    pub(super) fn is_released(&self, scene: &Scene<'_>, instance: &HostPort) -> bool {
        let attempt = self
            .groups
            .get(scene.name)
            .and_then(|soft| soft.work.reconfiguring());
        attempt.is_none_or(|a| a.releases.done.contains(instance))
    }
}

fn sight(soft: &GroupSoft, scene: &Scene<'_>, plan: &Plan, replica: &HostPort) -> Option<(Handover, Sight)> {
    let attempt = soft.work.promoting()?;
    let master = soft.instances.get(&plan.old_address);
    let spent = scene.now.ms_since(attempt.tenure.started);
    let master_reachable = scene.may_answer(master);
    let record = scene.group.lineage.servers.get(&plan.old_address);
    let same = master.filter(|f| record.is_some_and(|record| record.run_id == f.run_id));
    let followed = same.and(attempt.old.follows.as_ref());
    let chosen = soft.instances.get(replica);
    let is_down = chosen.is_some_and(|f| f.sdown_since.is_some());
    // One that took over says so at once, if only to its monitor: a connection for orders may wait for what got no answer.
    let still_follows = |f: &InstanceFacts| {
        let Handover::Handed { since } = attempt.handover else {
            return false;
        };
        let says_so = f
            .report
            .as_ref()
            .is_some_and(|r| r.role == ReportedRole::Replica && r.at > since);
        says_so && f.answers(scene.now, EAGER_MS) && scene.now.ms_since(since) > scene.allow(EAGER_MS)
    };
    let is_other = matches!(
        attempt.handover,
        Handover::Accepted {
            claim: Claim::False,
            ..
        }
    );
    // These two are this node's own trouble, and may last.
    let is_judged = |f: &InstanceFacts| !matches!(f.class, EvidenceClass::Auth | EvidenceClass::OurFault);
    let is_nobody = chosen.is_some_and(still_follows);
    let sight = Sight {
        master_reachable,
        master_astray: followed
            .is_some_and(|other| other != replica && scene.group.replicas.contains_key(other)),
        master_down: !master_reachable && master.is_some_and(|f| f.sdown_since.is_some()),
        master_foreign: is_unrelated(&scene.view(soft), &plan.old_address),
        master_undecided: !master_reachable
            && master.is_some_and(|f| f.sdown_since.is_none() && is_judged(f)),
        is_witnessed: witness(scene.group, soft, scene.now).is_some(),
        master_serves: master_reachable
            && master.and_then(InstanceFacts::role) == Some(ReportedRole::Master)
            && stays(scene, soft, plan),
        replica_down: is_down || is_other,
        is_nobody,
        master_has_more: is_nobody
            && master_reachable
            && !scene.view(soft).is_classic()
            && scene.view(soft).loss(replica, &plan.old_address) != Loss::None,
        left_ms: scene.group.options.failover_timeout_ms.saturating_sub(spent),
    };
    Some((attempt.handover, sight))
}

/// From here on it is a failover like any other, with its own time.
fn go_on(soft: &mut GroupSoft, scene: &Scene<'_>) {
    let Some(attempt) = soft.work.promoting_mut() else {
        return;
    };
    if attempt.handover != Handover::Over {
        attempt.handover = Handover::Over;
        attempt.restart_clock(scene.now);
    }
}
