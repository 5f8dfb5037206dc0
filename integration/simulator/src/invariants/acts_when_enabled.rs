//! Nobody acts on a name that its group has not settled.
//!
//! Source: MEMBERS R5. A lone node, or a group at its founding, could else re-point servers that belong to another group.

use std::collections::BTreeMap;

use sentinel_proto::types::MasterName;

use super::Actor;

pub(super) fn acting(settled: &BTreeMap<u64, Vec<MasterName>>, actors: &[Actor]) -> Result<(), String> {
    let unsettled = actors.iter().find(|actor| {
        let names = settled.get(&actor.cluster_id);
        !names.is_some_and(|names| names.iter().any(|n| n.as_str() == format!("name{}", actor.name)))
    });
    match unsettled {
        Some(actor) => Err(format!(
            "n{} acts on name {} without Settle of group {:x}",
            actor.node,
            actor.name,
            actor.cluster_id >> 48
        )),
        None => Ok(()),
    }
}
