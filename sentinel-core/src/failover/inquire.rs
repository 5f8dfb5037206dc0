//! Asking the replicas afresh before a choice: what an operator changed a moment ago counts.
//!
//! All that can be reached are asked at once for all of INFO. Who does not answer in time is judged by what is known. The
//! answer to a client that wants a failover is the choice that the executor would make: this node, at this moment.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::info::InstanceReport;
use sentinel_proto::types::{HostPort, MasterName};

use crate::data::selection::{needs_consent, tolerated_link_down_ms};
use crate::data::unrelated::is_unrelated;
use crate::deadlines::ROUND_TRIPS_TO_ASK;
use crate::groups::choice::FRESH_REPORT_MS;
use crate::groups::execution::{Inquiry, Question, Scene, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::InstanceFacts;
use crate::instance::Shown;
use crate::operation::{NoChoice, Operation, Prospect, Wish};
use crate::replicated::{Plan, PlanCause};
use crate::time::MonoTime;

/// On a local network, a choice waits this long for a replica's answer if another replica qualifies.
const ANSWERS_WITHIN_MS: u64 = 200;
/// Clients that may wait for one group.
const MAX_QUESTIONS: usize = 16;

/// [`ANSWERS_WITHIN_MS`], plus the time to ask the most distant server over a new connection.
pub(super) fn answers_within_ms(soft: &GroupSoft) -> u64 {
    soft.round_trip_ms()
        .saturating_mul(ROUND_TRIPS_TO_ASK)
        .saturating_add(ANSWERS_WITHIN_MS)
}

impl GroupsCore {
    /// Asks the replicas, unless that was done a moment ago. Returns whether all that can be known is known.
    pub(super) fn ask_afresh(&mut self, scene: &Scene<'_>, effects: &mut Vec<GroupsEffect>) -> bool {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return false;
        };
        let within_ms = answers_within_ms(soft);
        let fresh_ms = within_ms.saturating_add(FRESH_REPORT_MS - ANSWERS_WITHIN_MS);
        let fresh = |inquiry: &&Inquiry| scene.now.ms_since(inquiry.since) <= fresh_ms;
        if let Some(inquiry) = soft.work.inquiry.as_ref().filter(fresh) {
            let until = inquiry.since.plus(within_ms);
            let ready = inquiry.waiting.is_empty() || scene.now >= until;
            if !ready {
                wake_at(soft, until);
            }
            return ready;
        }
        let replicas = scene.group.replicas.keys();
        let askable = |r: &&HostPort| {
            let facts = soft.instances.get(r);
            facts.is_some_and(|f| f.connected && f.sdown_since.is_none())
        };
        let asked: Vec<HostPort> = replicas.filter(askable).cloned().collect();
        let mut waiting = BTreeSet::new();
        for replica in asked {
            if self.execute(scene, &replica, Operation::ReadAll, effects) {
                waiting.insert(replica);
            }
        }
        let ready = waiting.is_empty();
        if let Some(soft) = self.groups.get_mut(scene.name) {
            soft.work.inquiry = Some(Inquiry {
                since: scene.now,
                waiting,
            });
            if !ready {
                wake_at(soft, scene.now.plus(within_ms));
            }
        }
        ready
    }

    /// A client asks for a failover. Returns the group whose replicas it waits for; else it is answered.
    pub(crate) fn question(
        &mut self,
        number: u64,
        wish: Wish,
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<MasterName> {
        let answer = match (self.executor_for(&wish.master), self.groups.get_mut(&wish.master)) {
            (Err(why), _) => Err(why),
            (Ok(executor), Some(soft)) if executor == self.me => {
                if soft.work.questions.len() < MAX_QUESTIONS {
                    let name = wish.master.clone();
                    soft.work.questions.push(Question { number, wish });
                    return Some(name);
                }
                Err(NoChoice::Busy)
            }
            (Ok(executor), _) if executor != self.me && wish.target.is_none() && !wish.accept_loss => {
                Ok(Prospect {
                    executor,
                    target: None,
                })
            }
            // Whom it can promote only a sentinel knows that watches it.
            (Ok(_), _) => Err(NoChoice::NotWatched),
        };
        effects.push(GroupsEffect::Answer { number, answer });
        None
    }

    /// Answers the clients that wait, when the replicas have answered.
    pub(super) fn answer_questions(&mut self, scene: &Scene<'_>, effects: &mut Vec<GroupsEffect>) {
        if self
            .groups
            .get(scene.name)
            .is_none_or(|g| g.work.questions.is_empty())
        {
            return;
        }
        if scene.group.plan.is_none() && !self.ask_afresh(scene, effects) {
            return;
        }
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        for question in std::mem::take(&mut soft.work.questions) {
            let answer = match &scene.group.plan {
                Some(_) => Err(NoChoice::PlanOpen),
                None => choice(soft, scene, &question.wish).map(|target| Prospect {
                    executor: self.me,
                    target,
                }),
            };
            let number = question.number;
            effects.push(GroupsEffect::Answer { number, answer });
        }
    }
}

/// The replica that a plan of this cause would promote now; `None` if the plan must first wait for a slow replica.
fn choice(soft: &GroupSoft, scene: &Scene<'_>, wish: &Wish) -> Result<Option<HostPort>, NoChoice> {
    if let Some(ledger) = &scene.group.ledger {
        let is_slow = |server| soft.is_slow(scene.group, server, scene.now);
        return match crate::data::sync::requested(&scene.view(soft), ledger, wish) {
            Err(NoChoice::Unproven(_) | NoChoice::Unreachable(_))
                if !wish.accept_loss && ledger.replicas.keys().any(is_slow) =>
            {
                Ok(wish.target.clone())
            }
            chosen => chosen.map(Some),
        };
    }
    if let Some(named) = &wish.target {
        return judge_named(soft, scene, named, wish.accept_loss).map(Some);
    }
    let master = &scene.group.address;
    if wish.coordinated && is_unrelated(&scene.view(soft), master) {
        return Err(NoChoice::ForeignMaster(master.clone()));
    }
    let selection = scene.choose(soft, &[], scene.now);
    if selection.chosen.is_none() && soft.has_slow_candidate(scene.group, &selection, scene.now) {
        return Ok(None);
    }
    selection
        .chosen
        .filter(|replica| !lost_a_serving_master(soft, scene, replica))
        .map(Some)
        .ok_or(NoChoice::NoGoodReplica)
}

/// It lost a master that serves, and long ago: it lacks what was written since, and cannot get it (sentinel.c
/// `sentinelSelectReplica`). Where the master is down that is no reason of its own.
fn lost_a_serving_master(soft: &GroupSoft, scene: &Scene<'_>, replica: &HostPort) -> bool {
    let master = soft.instances.get(&scene.group.address);
    let serves = master
        .is_some_and(|m| m.is_reachable(scene.now, 1_000) && !is_unrelated(&scene.view(soft), &m.address));
    let report = soft.instances.get(replica).and_then(|f| f.report.as_ref());
    let tolerated = tolerated_link_down_ms(0, scene.group.options.down_after_ms);
    // The link has stayed down since the report.
    let down_ms = report.and_then(|r| {
        Some(
            r.link_down_ms
                .filter(|ms| *ms > 0)?
                .saturating_add(scene.now.ms_since(r.last_io_at)),
        )
    });
    serves && down_ms > Some(tolerated)
}

/// An operator's word goes beyond priorities and ranks, but not into emptiness or to a stranger without being asked again.
fn judge_named(
    soft: &GroupSoft,
    scene: &Scene<'_>,
    named: &HostPort,
    accept_loss: bool,
) -> Result<HostPort, NoChoice> {
    if !scene.group.replicas.contains_key(named) {
        return Err(NoChoice::NotAReplica(named.clone()));
    }
    let reachable = |f: &&InstanceFacts| scene.may_serve(Some(f)) && f.report.is_some();
    if soft.instances.get(named).filter(reachable).is_none() {
        return Err(NoChoice::Unreachable(named.clone()));
    }
    if needs_consent(&scene.view(soft), named) && !accept_loss {
        return Err(NoChoice::WouldLose(named.clone()));
    }
    Ok(named.clone())
}

/// Takes what a replica said, ahead of its monitor, which is told the same.
pub(super) fn answered(
    soft: &mut GroupSoft,
    replica: &HostPort,
    report: Option<&InstanceReport>,
    now: MonoTime,
) {
    if let Some(inquiry) = &mut soft.work.inquiry {
        inquiry.waiting.remove(replica);
    }
    let (Some(facts), Some(report)) = (soft.instances.get_mut(replica), report) else {
        return;
    };
    if report.role.is_some() {
        facts.priority = u32::try_from(report.priority()).unwrap_or(100);
    }

    if let Some(run_id) = &report.run_id {
        facts.run_id.clone_from(run_id);
    }
    let same = |s: &Shown| report.run_id.as_ref() == Some(&s.run_id) && report.role == Some(s.role);
    if let Some(shown) = facts.shown.as_mut().filter(|shown| same(shown)) {
        let follows = shown.follows.clone();
        if let Some(newer) = Shown::of(report, Some(shown), follows, now) {
            *shown = Arc::new(newer);
        }
    }
    let offset = report.slave_repl_offset.and_then(|o| u64::try_from(o).ok());
    if let (Some(known), Some(offset)) = (&mut facts.report, offset) {
        if report.role == Some(known.role) {
            (known.offset, known.offset_at) = (offset, now);
        }
    }
}

/// Whether this plan may promote another replica than the present one.
pub(super) fn may_choose(plan: &Plan) -> bool {
    !matches!(plan.cause, PlanCause::Named { .. })
}
