//! Models a node's replies to clients, mirroring `sentinel-node/src/views`.

use sentinel_core::clients::stale_reads::{ServerObservation, StaleReads};
use sentinel_core::observe::monitor::MonitorCore;
use sentinel_core::time::MonoTime;

use super::instances::server_of;
use super::log::LEASE_MS;
use super::mutants::DataMutant;
use super::world::World;

impl World {
    /// Renews a node's read lease if it has applied everything that the Raft leader has committed.
    pub(crate) fn confirm_reads(&mut self, node: usize) {
        let is_caught_up =
            self.nodes[node].applied == self.log.len() || self.has_mutation(DataMutant::HeartbeatIsFresh);
        let is_confirmed = is_caught_up && self.now < self.log.lease_until && self.reaches_leader(node);
        let until = self.nodes[node].mono(self.now).plus(LEASE_MS);
        if let Some(memory) = self.nodes[node].memory.as_mut().filter(|_| is_confirmed) {
            memory.fresh_until = Some(until);
        }
    }

    /// `SENTINEL get-master-addr-by-name`.
    pub(crate) fn reported_master(&self, node: usize) -> Option<usize> {
        let (memory, group) = (self.nodes[node].memory.as_ref()?, self.group_at(node)?);
        let (instance, now) = (
            self.servers.instance_at(&group.address)?,
            self.nodes[node].mono(self.now),
        );
        let is_fresh = |until| now < until || self.has_mutation(DataMutant::FreshWithoutTime);
        let observe = |server: &_| {
            Some(observation(
                &memory.monitors.get(&self.servers.instance_at(server)?)?.core,
            ))
        };
        let may_name = memory.fresh_until.is_some_and(is_fresh)
            || StaleReads::Auto.may_return_address(group, observe, now);
        may_name.then_some(server_of(instance))
    }

    /// What `last-ping-sent` counts from, and `link-pending-commands`.
    pub(crate) fn unanswered_pings(&self, monitor: &MonitorCore) -> Option<(MonoTime, u32)> {
        let is_kept = monitor.facts().connected || !self.has_mutation(DataMutant::PingForgotten);
        let since = monitor.ping_sent_at().filter(|_| is_kept)?;
        Some((since, monitor.unanswered_count()))
    }
}

fn observation(monitor: &MonitorCore) -> ServerObservation<'_> {
    let facts = monitor.facts();
    ServerObservation {
        answered_probe: monitor.answered_probe(),
        is_up: facts.connected && facts.sdown_since.is_none(),
        role: facts.role().filter(|_| facts.has_current_snapshot),
        // `stale-reads auto` needs none of these.
        is_linked: false,
        follows: None,
        run_id: "",
    }
}
