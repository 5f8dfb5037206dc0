//! Invariant: no node may reconfigure a master's servers until its cluster has committed `EnableFailover` ("Settle" in messages).
//!
//! Otherwise an unjoined node or a forming cluster could reconfigure another cluster's servers. Source: docs/dev/MEMBERSHIP.md, R5.

use std::collections::BTreeMap;

use sentinel_proto::types::MasterName;

use super::ActingLeader;

pub(super) fn acting(
    enabled: &BTreeMap<u64, Vec<MasterName>>,
    actors: &[ActingLeader],
) -> Result<(), String> {
    let not_enabled = actors.iter().find(|actor| {
        let names = enabled.get(&actor.cluster_id);
        !names.is_some_and(|names| names.iter().any(|n| n.as_str() == format!("name{}", actor.name)))
    });
    match not_enabled {
        Some(actor) => Err(format!(
            "n{} acts on name {} without Settle of group {:x}",
            actor.node,
            actor.name,
            actor.cluster_id >> 48
        )),
        None => Ok(()),
    }
}
