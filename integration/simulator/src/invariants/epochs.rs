//! Invariant: epochs never decrease, and once failover is enabled, a master's address does not change within a config epoch.
//!
//! Source: sentinel.c `sentinelProcessHelloMessage` (a newer config epoch wins), `sentinelSetCurrentEpoch`.

use crate::raft_log::Payload;
use crate::raft_model::Applied;

pub(super) fn applied(applied: &Applied) -> Result<(), String> {
    if matches!(applied.entry.payload, Payload::Base(_)) {
        return Ok(());
    }
    let (before, after) = (&applied.before, &applied.after);
    if after.current_epoch < before.current_epoch {
        return Err(format!("current_epoch fell at index {}", applied.index));
    }
    for (name, group) in after.groups.iter() {
        let Some(known) = before.groups.get(name) else {
            continue;
        };
        if group.config_epoch < known.config_epoch {
            return Err(format!(
                "the config epoch of {name} fell at index {}",
                applied.index
            ));
        }
        let moved = group.address != known.address && group.config_epoch == known.config_epoch;
        if moved && before.membership.enabled.contains(name) {
            return Err(format!("two addresses of {name} in one config epoch"));
        }
    }
    Ok(())
}
