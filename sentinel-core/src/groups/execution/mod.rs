//! What a node does, or has seen, for one group.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::types::{HostPort, MasterName, WallTime};

use crate::data::GroupView;
use crate::data::selection::Selection;
use crate::groups::choice::Occasion;
use crate::groups::proposing::Proposing;
use crate::groups::{Executing, GroupSoft, GroupsEffect};
use crate::instance::InstanceFacts;
use crate::operation::Wish;
use crate::operation::{Guard, Operation, PlanMark};
use crate::replicated::Group;
use crate::time::MonoTime;

mod attempt;
mod chosen;
mod handover;
mod pausing;
mod promoting;
mod sync;

pub(crate) use attempt::{Attempt, Releases, Tenure};
use chosen::Chosen;
pub(crate) use handover::{Claim, Handover, Pause, Revoke};
pub(crate) use pausing::{Pausing, Unknown, pausing};
pub(crate) use promoting::{OldMaster, Promoting};
pub(crate) use sync::{Catchup, SyncWork};

/// What this node does, or has seen, for one group. What only a failover needs is boxed: nearly all groups have none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Work {
    pub(crate) attempt: Option<Box<Attempt>>,
    /// Present while the group has a ledger.
    pub(crate) sync: Option<Box<SyncWork>>,
    /// Operations on their way.
    pub(crate) on_the_way: BTreeMap<HostPort, Order>,
    /// The chosen replica as it looked then, whoever executes the plan.
    pub(crate) chosen: Option<Box<Chosen>>,
    /// The same of the one that this node proposed last, with the failover epoch.
    pub(crate) foreseen: Option<(u64, Box<Chosen>)>,
    /// The last time that the replicas were asked afresh.
    pub(crate) inquiry: Option<Inquiry>,
    /// Clients that wait for whether somebody could be promoted.
    pub(crate) questions: Vec<Question>,
    pub(crate) repairs: BTreeMap<HostPort, Repair>,
    /// Some server is not as it should be, for whatever reason nothing is done about it.
    pub(crate) is_amiss: bool,
    pub(crate) proposing: Proposing,
    /// The plan as last seen and since when it looks like this.
    pub(crate) plan_seen: Option<(PlanMark, MonoTime)>,
    /// The failover epoch of the open plan, and when this node saw it first.
    pub(crate) plan_opened: Option<(u64, MonoTime)>,
    /// That of the last plan that this node proposed.
    pub(crate) plan_proposed: Option<u64>,
    pub(crate) executor_missing_since: Option<MonoTime>,
    /// What clients see of it.
    pub(crate) shown: Option<Executing>,
    /// Replicas that show a reconf flag, until this node's part in the plan is over.
    pub(crate) flagged: BTreeSet<HostPort>,
    /// Servers that are left alone for what they hold.
    pub(crate) held: BTreeMap<HostPort, Held>,
    /// What the last failover lost, as long as the log does not have it.
    pub(crate) counted: Option<Counted>,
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
    pub(crate) fn flag(&mut self, name: &MasterName, replica: &HostPort, flag: Reconf) -> GroupsEffect {
        self.flagged.insert(replica.clone());
        GroupsEffect::ReplicaFlag(name.clone(), replica.clone(), Some(flag))
    }
}

/// An operation on its way, and what it was asked for under.
#[derive(Debug, Clone)]
pub(crate) struct Order {
    pub(crate) number: u64,
    pub(crate) what: Operation,
    pub(crate) guard: Guard,
    pub(crate) sent: MonoTime,
}

/// Repeated attempts on one instance.
#[derive(Debug, Default, Clone)]
pub(crate) struct Repair {
    pub(crate) tries: u32,
    pub(crate) not_before: Option<MonoTime>,
    /// Last reconf state announced in the present plan.
    pub(crate) stage: Option<Reconf>,
    pub(crate) sent_at: MonoTime,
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
        self.work.follow_ledger(group);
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
pub(crate) struct Scene<'a> {
    pub(crate) name: &'a MasterName,
    pub(crate) group: &'a Group,
    pub(crate) now: MonoTime,
    pub(crate) wall: WallTime,
    /// See [`crate::infrastructure::Infrastructure::slack_ms`].
    pub(crate) slack_ms: u64,
}

impl<'a> Scene<'a> {
    /// Lengthens a short wait by what one step takes on these links and disks.
    pub(crate) fn allow(&self, ms: u64) -> u64 {
        ms.saturating_add(self.slack_ms)
    }

    /// Whether a server answers, or may only be slow, whatever role it reports.
    pub(crate) fn may_answer(&self, facts: Option<&InstanceFacts>) -> bool {
        facts.is_some_and(|facts| facts.may_answer(self.now, self.group.options.down_after_ms))
    }

    /// The same for a server that must not be subjectively down.
    pub(crate) fn may_serve(&self, facts: Option<&InstanceFacts>) -> bool {
        facts.is_some_and(|facts| facts.may_serve(self.now, self.group.options.down_after_ms))
    }

    /// What the group's servers hold.
    pub(crate) fn view(&self, soft: &'a GroupSoft) -> GroupView<'a> {
        soft.view(self.group, self.now, self.wall)
    }

    /// The replica to promote, by what is known since shortly before `since`.
    pub(crate) fn choose(&self, soft: &GroupSoft, failed: &[HostPort], since: MonoTime) -> Selection {
        let occasion = Occasion { failed, since };
        soft.choose(self.group, occasion, (self.now, self.wall))
    }
}

/// Asks to be woken at `at`, or earlier.
pub(crate) fn wake_at(soft: &mut GroupSoft, at: MonoTime) {
    soft.work.wake = Some(soft.work.wake.map_or(at, |t| t.min(at)));
}

/// One round of questions.
#[derive(Debug, Clone)]
pub(crate) struct Inquiry {
    pub(crate) since: MonoTime,
    pub(crate) waiting: BTreeSet<HostPort>,
}

/// A client that waits.
#[derive(Debug, Clone)]
pub(crate) struct Question {
    pub(crate) number: u64,
    pub(crate) wish: Wish,
}

/// A server that is left alone for what it holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Held {
    pub(crate) since: MonoTime,
    pub(crate) is_said: bool,
}

/// A count that the log does not have yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Counted {
    pub(crate) failover_epoch: u64,
    pub(crate) bytes: u64,
}
