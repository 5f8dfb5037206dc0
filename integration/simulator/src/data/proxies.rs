//! Models the proxies as a failover leader sees them: when asked to hold their traffic, they drain at once, late or never.

use sentinel_core::decide::groups::GroupsInput;

use super::node::Inbound;
use super::world::World;

impl World {
    pub(super) fn hold_proxies(&mut self, node: usize, failover_epoch: u64) {
        self.note_holding(node, true, "holds the proxies");
        let drained = GroupsInput::Drained(self.master.clone(), failover_epoch);
        self.deliver(
            node,
            self.schedule.proxy_ms.unwrap_or(0),
            Inbound::Groups(drained),
        );
    }

    pub(super) fn resume_proxies(&mut self, node: usize, config_epoch: u64) {
        self.note_holding(
            node,
            false,
            &format!("resumes the proxies at config epoch {config_epoch}"),
        );
    }

    fn note_holding(&mut self, node: usize, is_holding: bool, what: &str) {
        if let Some(memory) = &mut self.nodes[node].memory {
            memory.is_holding = is_holding;
        }
        if self.schedule.proxy_ms.is_some() && self.transcript.is_some() {
            self.record_external(&format!("s{} {what}", node + 1));
        }
    }
}
