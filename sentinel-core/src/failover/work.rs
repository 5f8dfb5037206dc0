//! What a node does, or has seen, for one group.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::types::{HostPort, MasterName, WallTime};

use super::attempt::Attempt;
use super::chosen::Chosen;
use super::held::Held;
use super::inquire::{Inquiry, Question};
use super::loss::Counted;
use super::types::{Guard, Operation, PlanMark};
use crate::data::Room;
use crate::groups::choice::Occasion;
use crate::groups::proposing::Proposing;
use crate::groups::{Executing, GroupSoft, GroupsEffect};
use crate::replicated::Group;
use crate::select::Selection;
use crate::time::MonoTime;

/// What this node does, or has seen, for one group. What only a failover needs is boxed: nearly all groups have none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Work {
    pub(super) attempt: Option<Box<Attempt>>,
    /// Operations on their way.
    pub(super) on_the_way: BTreeMap<HostPort, Order>,
    /// The chosen replica as it looked then, whoever executes the plan.
    pub(super) chosen: Option<Box<Chosen>>,
    /// The same of the one that this node proposed last, with the failover epoch.
    pub(super) foreseen: Option<(u64, Box<Chosen>)>,
    /// The last time that the replicas were asked afresh.
    pub(super) inquiry: Option<Inquiry>,
    /// Clients that wait for whether somebody could be promoted.
    pub(super) questions: Vec<Question>,
    pub(super) repairs: BTreeMap<HostPort, Repair>,
    /// Some server is not as it should be, for whatever reason nothing is done about it.
    pub(super) is_amiss: bool,
    pub(crate) proposing: Proposing,
    /// The plan as last seen and since when it looks like this.
    pub(super) plan_seen: Option<(PlanMark, MonoTime)>,
    /// The failover epoch of the open plan, and when this node saw it first.
    pub(super) plan_opened: Option<(u64, MonoTime)>,
    /// That of the last plan that this node proposed.
    pub(crate) plan_proposed: Option<u64>,
    pub(super) executor_missing_since: Option<MonoTime>,
    /// What clients see of it.
    pub(crate) shown: Option<Executing>,
    /// Replicas that show a reconf flag, until this node's part in the plan is over.
    pub(super) flagged: BTreeSet<HostPort>,
    /// Servers that are left alone for what they hold.
    pub(super) held: BTreeMap<HostPort, Held>,
    /// What the last failover lost, as long as the log does not have it.
    pub(super) counted: Option<Counted>,
    /// When to look again, unless something happens before.
    pub(crate) wake: Option<MonoTime>,
}

impl Work {
    /// What this node did for a plan is over, and nothing is known of any.
    pub(crate) fn forget_plan(&mut self) {
        self.attempt = None;
        self.repairs.clear();
        self.proposing = Proposing::default();
        (self.plan_seen, self.plan_opened) = (None, None);
        self.executor_missing_since = None;
    }

    /// Nothing that was begun counts any more: another master, ...
    pub(crate) fn forget_repairs(&mut self) {
        self.repairs.clear();
    }

    /// ... or a server that is none of the group's now.
    pub(crate) fn forget_repair_of(&mut self, instance: &HostPort) {
        self.repairs.remove(instance);
    }

    /// No plan is open, and nothing is under way, to be repaired or to be answered.
    pub(crate) fn is_at_rest(&self) -> bool {
        let plan = self.attempt.is_some() || self.plan_seen.is_some();
        let orders = !self.on_the_way.is_empty() || !self.repairs.is_empty() || self.is_amiss;
        let waits = !self.questions.is_empty() || !self.held.is_empty() || self.counted.is_some();
        !plan && !orders && !waits
    }

    /// Shows a reconf flag at a replica.
    pub(super) fn flag(&mut self, name: &MasterName, replica: &HostPort, flag: Reconf) -> GroupsEffect {
        self.flagged.insert(replica.clone());
        GroupsEffect::ReplicaFlag(name.clone(), replica.clone(), Some(flag))
    }
}

/// An operation on its way, and what it was asked for under.
#[derive(Debug, Clone)]
pub(super) struct Order {
    pub(super) number: u64,
    pub(super) what: Operation,
    pub(super) guard: Guard,
    pub(super) sent: MonoTime,
}

/// Repeated attempts on one instance.
#[derive(Debug, Default, Clone)]
pub(super) struct Repair {
    pub(super) tries: u32,
    pub(super) not_before: Option<MonoTime>,
    /// Last reconf state announced in the present plan.
    pub(super) stage: Option<Reconf>,
    pub(super) sent_at: MonoTime,
}

/// Sentinel's reconf flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reconf {
    /// `reconf_sent`: it was told to follow the new master.
    Sent,
    /// `reconf_inprog`: it does.
    InProgress,
    /// `reconf_done`: its link is up, or it is not waited for any more.
    Done,
}

impl GroupSoft {
    /// What changed of the plan of a known group.
    pub(crate) fn follow_plan(&mut self, group: &Group, now: MonoTime) {
        let failover_epoch = group.plan.as_deref().map(|plan| plan.failover_epoch);
        let seen = self
            .work
            .plan_opened
            .filter(|(seen, _)| Some(*seen) == failover_epoch);
        self.work.plan_opened = seen.or_else(|| failover_epoch.map(|failover_epoch| (failover_epoch, now)));
        let plan = group.plan.as_deref();
        match plan.and_then(|plan| Some((plan.phase.replica()?, plan.failover_epoch))) {
            Some((replica, failover_epoch)) => self.note_choice(replica, failover_epoch),
            None => self.work.chosen = None,
        }
        let mark = group.plan.as_deref().map(PlanMark::of);
        if mark.as_ref() != self.work.plan_seen.as_ref().map(|(mark, _)| mark) {
            self.work.plan_seen = mark.map(|mark| (mark, now));
            self.work.proposing = Proposing::default();
            self.work.executor_missing_since = None;
        }
    }
}

/// What an evaluation works with.
pub(super) struct Scene<'a> {
    pub(super) name: &'a MasterName,
    pub(super) group: &'a Group,
    pub(super) now: MonoTime,
    pub(super) wall: WallTime,
}

impl<'a> Scene<'a> {
    /// What the group's servers hold.
    pub(super) fn room(&self, soft: &'a GroupSoft) -> Room<'a> {
        soft.room(self.group, self.now, self.wall)
    }

    /// The replica to promote, by what is known since shortly before `since`.
    pub(super) fn choose(
        &self,
        soft: &GroupSoft,
        in_place_of: &HostPort,
        failed: &[HostPort],
        since: MonoTime,
    ) -> Selection {
        let occasion = Occasion {
            in_place_of,
            failed,
            since,
        };
        soft.choose(self.group, occasion, (self.now, self.wall))
    }
}

/// Asks to be woken at `at`, or earlier.
pub(super) fn wake_at(soft: &mut GroupSoft, at: MonoTime) {
    soft.work.wake = Some(soft.work.wake.map_or(at, |t| t.min(at)));
}
