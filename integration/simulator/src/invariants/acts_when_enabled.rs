//! Nobody acts on a name that its group has not settled.
//!
//! Source: MEMBERS R5. A lone node, or a group at its founding, could else re-point servers that belong to another group.

use std::collections::BTreeMap;

use sentinel_proto::types::MasterName;

use super::Actor;

pub(super) fn acting(enabled: &BTreeMap<u64, Vec<MasterName>>, actors: &[Actor]) -> Result<(), String> {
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
