//! Updates the engine with a newly applied state, which is either a later state of the same cluster or that of another cluster.
//!
//! Another cluster has different members, node IDs and group incarnations, but the same Redis servers. So the monitors' facts are
//! kept. Operations in flight are kept too: a server never has more than one, and its guard no longer holds. The sentinels'
//! opinions are dropped, and this node stops working on any failover.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::types::{MasterName, NodeId};

use crate::commit::State;
use crate::decide::groups::GroupsEffect;
use crate::decide::groups::proposal::Proposing;
use crate::observe::delegation::affected_masters;
use crate::observe::repair_delay::Presence;
use crate::time::MonoTime;

impl super::Engine {
    /// Changes this node's Raft ID. The state of its new cluster arrives next.
    pub(super) fn set_node_id(&mut self, me: NodeId) {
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
        for reconciler in self.reconciler.all() {
            reconciler.forget_plan();
        }
    }

    /// Replaces the applied state, and returns the groups that changed. Unchanged groups are shared between the states.
    pub(super) fn adopt(
        &mut self,
        state: Arc<State>,
        now: MonoTime,
        effects: &mut Vec<GroupsEffect>,
    ) -> BTreeSet<MasterName> {
        let is_new_cluster = state.membership.cluster_id != self.core.state.membership.cluster_id;
        // A membership change can alter which sentinels monitor a group, and whether its failover is enabled.
        let concerned = affected_masters(&state, &self.core.state).filter(|_| !is_new_cluster);
        let changed = state.groups_changed_since(&self.core.state);
        let mut touched: BTreeSet<MasterName> = changed.map(|group| group.name.clone()).collect();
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
            let (opinions, reconciler) = (observations.opinions.len(), self.reconciler.group(name));
            let was_down = observations.odown.since().is_some();
            match before {
                Some(before) if is_new_cluster => {
                    observations.change_cluster(group, before.address == group.address, now);
                    reconciler.forget_plan();
                }
                _ if observations.incarnation != group.incarnation => {
                    observations.begin(group, now);
                    *reconciler = Default::default();
                }
                _ if observations.config_epoch != group.config_epoch => reconciler.forget_repairs(None),
                _ => {}
            }
            // The listing may predate a replica's removal, and would add it again. The master's monitor will send a new one.
            if let Some((before, (_, listing))) = before
                .zip(observations.listed.as_mut())
                .filter(|_| !is_new_cluster)
            {
                listing
                    .replicas
                    .retain(|server| group.has_server(server) || !before.has_server(server));
            }
            observations.evaluation.invalidate();
            observations.update(group, now);
            // `+switch-master` ends ODOWN, but it is not published if the address has stayed, or has come back.
            let has_stayed = before.is_some_and(|before| before.address == group.address);
            if was_down && has_stayed && observations.odown.since().is_none() {
                let master = InstanceRef::master(name, &group.address);
                effects.push(GroupsEffect::Event(Event::about(EventName::OdownEnd, &master)));
            }
            reconciler.follow_log(group, observations, now);
            if observations.opinions.len() < opinions {
                self.core.refresh.forget_hashes();
            }
        }
        // Every group of the state has an entry by now, so any surplus entries are removed groups.
        if self.core.groups.len() > state.groups.len() {
            self.core.groups.retain(|name, _| state.groups.contains_key(name));
            self.core.refresh.forget_hashes();
            self.reconciler.retain(|name| state.groups.contains_key(name));
            self.core
                .probe_levels
                .retain(|name| state.groups.contains_key(name));
        }
        touched.extend(self.release_applied(state.last_applied));
        self.core.proposed_epoch = match is_new_cluster {
            true => state.current_epoch,
            false => self.core.proposed_epoch.max(state.current_epoch),
        };
        if is_new_cluster {
            self.core.presence = Presence::default();
        }
        self.core.state = state;
        self.core
            .presence
            .update(self.core.me, &self.core.state, &self.core.connected, now);
        touched
    }

    /// Releases the proposals that were waiting for `index` to be applied here, and returns their groups.
    fn release_applied(&mut self, index: u64) -> Vec<MasterName> {
        let later = self.core.awaiting_apply.split_off(&index.saturating_add(1));
        let names = std::mem::replace(&mut self.core.awaiting_apply, later).into_values();
        let waited = |name: &MasterName| {
            self.core.groups.get_mut(name).is_some_and(|observations| {
                let recorded = observations.proposing.on_applied(index);
                self.reconciler.group(name).proposing().on_applied(index) || recorded
            })
        };
        names.flatten().filter(waited).collect()
    }
}
