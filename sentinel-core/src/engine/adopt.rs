//! Taking over an applied state: a later one of the same group of sentinels, or that of another group.
//!
//! With another group the members, their identities and the incarnations of the masters are others; the servers are the same,
//! and so is what the monitors see of them. So facts stay, and so do operations on their way: there is never more than one for an
//! instance, and the guard of a former one does not hold any more. What sentinels said to each other goes, and what this node did
//! for a plan is over.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::types::{MasterName, NodeId};

use crate::decide::groups::GroupSoft;
use crate::decide::groups::HeldClock;
use crate::decide::groups::proposal::Proposing;
use crate::observe::preflight::sync::{DEGRADED, UNCONFIRMED};
use crate::commit::{Group, PlanOutcome, State};
use crate::observe::repair_delay::Presence;
use crate::time::MonoTime;
use crate::observe::delegation::concerned;

impl super::Engine {
    /// This node is another one to Raft from now on. The state of its new group follows.
    pub(super) fn identify(&mut self, me: NodeId) {
        if me == self.core.me {
            return;
        }
        self.core.me = me;
        self.core.refresh.forget_hashes();
        self.core.presence = Presence::default();
        self.core.proposed_epoch = self.core.state.current_epoch;
        for soft in self.core.groups.values_mut() {
            soft.opinions.clear();
            soft.proposing = Proposing::default();
        }
        for executor in self.executor.all() {
            executor.forget_plan();
        }
    }

    /// Takes over a state; returns the groups that differ from before (unchanged ones are shared).
    pub(super) fn adopt(&mut self, state: Arc<State>, now: MonoTime) -> BTreeSet<MasterName> {
        let other_gid = state.membership.gid != self.core.state.membership.gid;
        // Who counts, who watches, and what may be done, is asked for each group again.
        let concerned = concerned(&state, &self.core.state).filter(|_| !other_gid);
        let touched = state
            .groups_changed_since(&self.core.state)
            .map(|group| group.name.clone());
        let mut touched: BTreeSet<MasterName> = touched.collect();
        match concerned {
            Some(names) => touched.extend(names),
            None => touched.extend(state.groups.keys().cloned()),
        }
        for name in &touched {
            let Some(group) = state.groups.get(name) else {
                continue;
            };
            let before = self.core.state.groups.get(name);
            let soft = self.core.groups.entry(name.clone()).or_default();
            let (opinions, executor) = (soft.opinions.len(), self.executor.group(name));
            match before {
                Some(before) if other_gid => {
                    soft.go_over(group, before.address == group.address, now);
                    executor.forget_plan();
                }
                _ if soft.incarnation != group.incarnation => {
                    soft.begin(group, now);
                    *executor = Default::default();
                }
                _ if soft.config_epoch != group.config_epoch => executor.forget_repairs(None),
                _ => {}
            }
            // The listing may be older than a replica's removal, and would bring it back. The master's monitor lists anew.
            if let Some((before, (_, listing))) = before.zip(soft.listed.as_mut()).filter(|_| !other_gid) {
                listing
                    .replicas
                    .retain(|server| group.has_server(server) || !before.has_server(server));
            }
            soft.looked_at = None;
            soft.follow(group, now);
            executor.follow(group, soft, now);
            if soft.opinions.len() < opinions {
                self.core.refresh.forget_hashes();
            }
        }
        // All that the state has are here now: whoever is too many is gone from it.
        if self.core.groups.len() > state.groups.len() {
            self.core.groups.retain(|name, _| state.groups.contains_key(name));
            self.core.refresh.forget_hashes();
            self.executor.retain(|name| state.groups.contains_key(name));
            self.core.attended.keep(|name| state.groups.contains_key(name));
        }
        touched.extend(self.see_applied(state.last_applied));
        self.core.proposed_epoch = match other_gid {
            true => state.current_epoch,
            false => self.core.proposed_epoch.max(state.current_epoch),
        };
        if other_gid {
            self.core.presence = Presence::default();
        }
        self.core.state = state;
        self.core
            .presence
            .update(self.core.me, &self.core.state, &self.core.connected, now);
        touched
    }

    /// The groups whose proposals waited for a state of this index.
    fn see_applied(&mut self, index: u64) -> Vec<MasterName> {
        let later = self.core.awaited.split_off(&index.saturating_add(1));
        let names = std::mem::replace(&mut self.core.awaited, later).into_values();
        let waited = |name: &MasterName| {
            self.core.groups.get_mut(name).is_some_and(|soft| {
                let recorded = soft.proposing.see(index);
                self.executor.group(name).proposing().see(index) || recorded
            })
        };
        names.flatten().filter(waited).collect()
    }
}

impl GroupSoft {
    /// A group that is new: nothing of a former one of this name is true of it.
    fn begin(&mut self, group: &Group, now: MonoTime) {
        *self = Self {
            incarnation: group.incarnation,
            closed_plans: closed_plans(group),
            config_epoch: group.config_epoch,
            config_since: now,
            ..Self::default()
        };
    }

    /// The same master in another group of sentinels.
    fn go_over(&mut self, group: &Group, same_address: bool, now: MonoTime) {
        let before = std::mem::take(self);
        *self = Self {
            instances: before.instances,
            attention: before.attention,
            foreign: before.foreign,
            plan_proposed: before.plan_proposed,
            executing: before.executing,
            ..Self::default()
        };
        self.begin_epoch(group, now);
        self.incarnation = group.incarnation;
        self.closed_plans = closed_plans(group);
        if same_address {
            // Whether it is still down is counted anew, and said if not.
            self.odown_since = before.odown_since;
            self.odown_at = before.odown_at;
            self.first_down = before.first_down;
            // Its monitor goes on, and tells only what changes; the new log may not have them yet.
            self.listed = before.listed;
        }
    }

    /// Opinions and ODOWN were about the former address: a new master is never judged by them.
    fn begin_epoch(&mut self, group: &Group, now: MonoTime) {
        self.config_epoch = group.config_epoch;
        self.config_since = now;
        self.opinions.clear();
        self.odown_since = None;
        self.reached_since = None;
        self.first_down = None;
        self.hold = None;
        self.held = HeldClock::default();
        self.listed = None;
        self.redis_sentinel = None;
        self.no_good_announced = false;
        // Links and lags were those of the former master.
        self.surveyed
            .1
            .retain(|finding| ![DEGRADED, UNCONFIRMED].contains(&finding.code));
    }

    /// What changed of a known group.
    fn follow(&mut self, group: &Group, now: MonoTime) {
        if self.config_epoch != group.config_epoch {
            self.begin_epoch(group, now);
        }
        if self.closed_plans != closed_plans(group) {
            self.closed_plans = closed_plans(group);
            self.back_off(group, now);
        }
    }

    /// A plan was closed. A master that was well again is no failure, and the next suspicion is a new one; unless that is how the plan
    /// right before it ended, too: then who opens them and who closes them disagree, and would fill the log.
    fn back_off(&mut self, group: &Group, now: MonoTime) {
        let mut outcomes = group.history.iter().rev().map(|closed| &closed.outcome);
        let is_prompt = self.not_before.is_some_and(|at| now.ms_since(at) < PROMPT_MS);
        let failed = match outcomes.next() {
            Some(last @ PlanOutcome::MasterReturned) => is_prompt && outcomes.next() == Some(last),
            last => last.is_some_and(|outcome| !outcome.switched()),
        };
        self.failures = if failed {
            self.failures.saturating_add(1)
        } else {
            0
        };
        self.not_before = Some(if failed {
            now.plus(backoff_ms(self.failures))
        } else {
            now
        });
    }
}

/// A plan that is over so soon after it could be opened is about the same suspicion as the one before.
const PROMPT_MS: u64 = 250;

fn closed_plans(group: &Group) -> u64 {
    group
        .history
        .back()
        .map_or(0, |closed| closed.plan.failover_epoch)
}

/// 0.1 s doubling to 5 s.
fn backoff_ms(failures: u32) -> u64 {
    100u64
        .saturating_mul(1 << failures.saturating_sub(1).min(6))
        .min(5_000)
}
