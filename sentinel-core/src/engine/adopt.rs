//! Taking over an applied state: a later one of the same group of sentinels, or that of another group.
//!
//! With another group the members, their identities and the incarnations of the masters are others; the servers are the same,
//! and so is what the monitors see of them. So facts stay, and so do operations on their way: there is never more than one for an
//! instance, and the guard of a former one does not hold any more. What sentinels said to each other goes, and what this node did
//! for a plan is over.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::types::{MasterName, NodeId};

use crate::commit::State;
use crate::decide::groups::proposal::Proposing;
use crate::observe::delegation::concerned;
use crate::observe::repair_delay::Presence;
use crate::time::MonoTime;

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
        for observations in self.core.groups.values_mut() {
            observations.opinions.clear();
            observations.proposing = Proposing::default();
        }
        for failover_leader in self.reconciler.all() {
            failover_leader.forget_plan();
        }
    }

    /// Takes over a state; returns the groups that differ from before (unchanged ones are shared).
    pub(super) fn adopt(&mut self, state: Arc<State>, now: MonoTime) -> BTreeSet<MasterName> {
        let other_cluster_id = state.membership.cluster_id != self.core.state.membership.cluster_id;
        // Who counts, who watches, and what may be done, is asked for each group again.
        let concerned = concerned(&state, &self.core.state).filter(|_| !other_cluster_id);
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
            let observations = self.core.groups.entry(name.clone()).or_default();
            let (opinions, failover_leader) = (observations.opinions.len(), self.reconciler.group(name));
            match before {
                Some(before) if other_cluster_id => {
                    observations.change_cluster(group, before.address == group.address, now);
                    failover_leader.forget_plan();
                }
                _ if observations.incarnation != group.incarnation => {
                    observations.begin(group, now);
                    *failover_leader = Default::default();
                }
                _ if observations.config_epoch != group.config_epoch => failover_leader.forget_repairs(None),
                _ => {}
            }
            // The listing may be older than a replica's removal, and would bring it back. The master's monitor lists anew.
            if let Some((before, (_, listing))) = before
                .zip(observations.listed.as_mut())
                .filter(|_| !other_cluster_id)
            {
                listing
                    .replicas
                    .retain(|server| group.has_server(server) || !before.has_server(server));
            }
            observations.evaluation.invalidate();
            observations.follow(group, now);
            failover_leader.follow(group, observations, now);
            if observations.opinions.len() < opinions {
                self.core.refresh.forget_hashes();
            }
        }
        // All that the state has are here now: whoever is too many is gone from it.
        if self.core.groups.len() > state.groups.len() {
            self.core.groups.retain(|name, _| state.groups.contains_key(name));
            self.core.refresh.forget_hashes();
            self.reconciler.retain(|name| state.groups.contains_key(name));
            self.core
                .probe_levels
                .keep(|name| state.groups.contains_key(name));
        }
        touched.extend(self.see_applied(state.last_applied));
        self.core.proposed_epoch = match other_cluster_id {
            true => state.current_epoch,
            false => self.core.proposed_epoch.max(state.current_epoch),
        };
        if other_cluster_id {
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
            self.core.groups.get_mut(name).is_some_and(|observations| {
                let recorded = observations.proposing.see(index);
                self.reconciler.group(name).proposing().see(index) || recorded
            })
        };
        names.flatten().filter(waited).collect()
    }
}
