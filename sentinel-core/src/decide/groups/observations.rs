//! What this node has observed of one group and concluded from it, and how much of that survives a change of master or cluster.

use std::collections::BTreeMap;

use sentinel_proto::types::HostPort;

use super::backoff::FailoverBackoff;
use super::candidates::Candidate;
use super::odown_state::OdownState;
use super::probe_level::Probing;
use super::proposal::Proposing;
use super::published::PublishedEvents;
use super::{Delay, Executing, GraceClock, Timeline};
use crate::commit::Group;
use crate::decide::data::RedisSentinel;
use crate::model::instance::Instances;
use crate::observe::monitor::{Listing, ProbeLevel};
use crate::observe::odown::Opinions;
use crate::observe::preflight::sync::{DEGRADED, Survey, UNCONFIRMED};
use crate::time::MonoTime;

/// The uncommitted state of one group.
#[derive(Debug, Clone, Default)]
pub struct GroupObservations {
    /// Distinguishes this group from an earlier one of the same name.
    pub incarnation: u64,
    /// The config epoch that the other fields describe.
    pub config_epoch: u64,
    /// When that epoch was applied here. Earlier reports do not count.
    pub(crate) config_since: MonoTime,

    /// The facts from this node's monitors.
    pub instances: Instances,
    /// A master's address, and the replicas that it lists.
    pub(crate) listed: Option<(HostPort, Listing)>,
    /// The last regular check of the servers' settings.
    pub surveyed: Survey,
    /// The last opinion of each sentinel, including this one.
    pub opinions: Opinions,
    /// What Redis Sentinels have announced in this config epoch.
    pub(crate) redis_sentinel: Option<Box<RedisSentinel>>,

    pub(crate) evaluation: Evaluation,
    /// Whether the master is objectively down.
    pub odown: OdownState,
    /// Why it is not failed over.
    pub delay: Option<Delay>,
    pub(crate) grace_clock: GraceClock,
    pub(crate) backoff: FailoverBackoff,
    pub(crate) probing: Probing,
    pub(crate) recording: RecordingTimers,
    /// Unrelated servers, and when to publish `+foreign-instance` for each; `None` once that is done.
    pub(crate) unrelated: BTreeMap<HostPort, Option<MonoTime>>,

    pub(crate) proposing: Proposing,
    pub(crate) published: PublishedEvents,
    pub(crate) own_plan: OwnPlan,
    /// This node pauses the master's writes, because both are cut off.
    pub(crate) is_master_paused: bool,
    pub(crate) timeline: Timeline,
}

/// Whether this node must form its opinion of the master again.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Evaluation {
    /// When the opinion was formed. `None` if the facts have changed since.
    at: Option<MonoTime>,
    /// Another sentinel has reported the master down, and needs this node's opinion.
    is_asked: bool,
}

impl Evaluation {
    pub(crate) fn invalidate(&mut self) {
        self.at = None;
    }

    pub(crate) fn ask(&mut self) {
        self.is_asked = true;
    }

    pub(crate) fn is_due(&self, period_ms: u64, now: MonoTime) -> bool {
        self.is_asked || self.at.is_none_or(|at| now.ms_since(at) >= period_ms)
    }

    /// Returns whether another sentinel had asked for it.
    pub(crate) fn complete(&mut self, now: MonoTime) -> bool {
        self.at = Some(now);
        std::mem::take(&mut self.is_asked)
    }
}

/// The waits before a change of the replication history is proposed.
#[derive(Debug, Clone, Default)]
pub(crate) struct RecordingTimers {
    /// Since when the log has been out of date.
    pub(crate) behind_since: Option<MonoTime>,
    /// Since when each member of the in-sync set has had no link to a serving master.
    pub(crate) unlinked: BTreeMap<HostPort, MonoTime>,
}

/// This process's part in the group's failover, shared between the decision and its execution.
#[derive(Debug, Clone, Default)]
pub(crate) struct OwnPlan {
    /// The epoch of the last failover that this process proposed.
    pub(crate) proposed: Option<u64>,
    /// The candidate proposed with it, until the procedure takes it.
    pub(crate) opened_with: Option<(u64, Box<Candidate>)>,
    pub(crate) executing: Option<Executing>,
}

impl GroupObservations {
    /// The replicas that the master lists, and that this sentinel does not monitor because the log lacks them.
    pub fn unrecorded_replicas(&self) -> impl Iterator<Item = &HostPort> {
        let listed = self.listed.iter().flat_map(|(_, listing)| &listing.replicas);
        listed.filter(|replica| self.instances.get(replica).is_none())
    }

    /// The failover that this node leads.
    #[must_use]
    pub fn executing(&self) -> Option<Executing> {
        self.own_plan.executing
    }

    /// The master's `replica-priority`: from its last survey, or else from its time as a replica.
    #[must_use]
    pub fn master_priority(&self, group: &Group) -> Option<u32> {
        let master = self.instances.get(&group.address)?;
        let was_replica = master.snapshot.as_ref()?.memory.linked_at.is_some();
        let surveyed = self.surveyed.master.and_then(|settings| settings.priority);
        surveyed.or(was_replica.then_some(master.priority))
    }

    /// The servers that data rule 5 has found to be unrelated.
    pub fn unrelated(&self) -> impl Iterator<Item = &HostPort> {
        self.unrelated.keys()
    }

    /// Whether a failure is suspected, or a failover is in progress.
    pub(crate) fn is_suspect(&self) -> bool {
        self.probing.level() > ProbeLevel::Calm
    }

    /// Starts a new group, to which nothing about an earlier one of the same name applies.
    pub(crate) fn begin(&mut self, group: &Group, now: MonoTime) {
        *self = Self {
            incarnation: group.incarnation,
            backoff: FailoverBackoff::new(group),
            config_epoch: group.config_epoch,
            config_since: now,
            ..Self::default()
        };
    }

    /// Continues with the same group in another cluster.
    pub(crate) fn change_cluster(&mut self, group: &Group, same_address: bool, now: MonoTime) {
        let before = std::mem::take(self);
        self.begin(group, now);
        self.instances = before.instances;
        self.probing = before.probing.for_new_cluster();
        self.published = before.published.for_new_cluster();
        self.own_plan = OwnPlan {
            opened_with: None,
            ..before.own_plan
        };
        if same_address {
            self.odown = before.odown.without_opinions();
            // The monitor reports only changes, and the new log may lack these replicas.
            self.listed = before.listed;
        }
    }

    /// Takes a new committed state of the group.
    pub(crate) fn update(&mut self, group: &Group, now: MonoTime) {
        if self.config_epoch != group.config_epoch {
            self.begin_epoch(group, now);
        }
        self.backoff.update(group, now);
    }

    /// A new master is never judged by the opinions, links and lags of the previous one.
    fn begin_epoch(&mut self, group: &Group, now: MonoTime) {
        (self.config_epoch, self.config_since) = (group.config_epoch, now);
        self.opinions.clear();
        self.odown.master_changed();
        self.published.master_changed();
        (self.delay, self.grace_clock, self.listed, self.redis_sentinel) = Default::default();
        (self.surveyed.master_fsync, self.surveyed.master) = (None, None);
        self.surveyed
            .findings
            .retain(|finding| ![DEGRADED, UNCONFIRMED].contains(&finding.code));
    }
}
