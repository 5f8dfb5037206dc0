//! Invariant: each config epoch has at most one master address, and epochs never decrease.
//!
//! Source: docs/dev/ARCHITECTURE.md; sentinel.c `sentinelProcessHelloMessage` (a later config epoch wins).

use std::collections::BTreeMap;

use sentinel_core::commit::State;
use sentinel_proto::types::HostPort;

#[derive(Debug, Default)]
pub(crate) struct Addresses {
    by_epoch: BTreeMap<u64, HostPort>,
    latest: u64,
}

impl Addresses {
    pub(crate) fn committed(&mut self, state: &State) -> Result<(), String> {
        for group in state.groups.values() {
            let known = self
                .by_epoch
                .entry(group.config_epoch)
                .or_insert_with(|| group.address.clone());
            if *known != group.address {
                return Err(format!(
                    "config epoch {} names {known} and {}",
                    group.config_epoch, group.address
                ));
            }
            if group.config_epoch < self.latest {
                return Err(format!(
                    "config epoch fell from {} to {}",
                    self.latest, group.config_epoch
                ));
            }
            self.latest = group.config_epoch;
        }
        Ok(())
    }
}
