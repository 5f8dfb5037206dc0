//! Reports, in one finding, the ACL rights that a failover can do without. Redis Sentinel's usual user lacks them all.

use std::collections::BTreeSet;

use super::{Finding, Surveyed};
use crate::commit::Group;

/// The code of the finding.
pub const OPTIONAL_RIGHTS: &str = "optional-rights";

/// The right for a refused command, if it is an optional one.
pub(super) fn optional(command: &str, error: &str) -> Option<&'static str> {
    let right = match command {
        "CLIENT PAUSE" => "client|pause",
        "CLIENT UNPAUSE" => "client|unpause",
        "CLIENT LIST" => "client|list",
        _ => return None,
    };
    error.starts_with("NOPERM").then_some(right)
}

pub(super) fn finding(group: &Group, servers: &[&Surveyed]) -> Option<Finding> {
    let lacking = |rights: fn(&Surveyed) -> Vec<&'static str>| -> BTreeSet<&str> {
        servers.iter().flat_map(|server| rights(server)).collect()
    };
    let purposes = [
        (
            lacking(|server| {
                let refused = server.refused.iter();
                refused
                    .filter_map(|(command, error)| optional(command, error))
                    .collect()
            }),
            "to pause writes in a planned failover or a partition",
        ),
        (
            lacking(|server| server.missing_for_copies.clone()),
            "to set aside discarded writes, which lets it read all data",
        ),
        (
            lacking(|server| server.missing_permissions.clone()),
            "to check settings and clocks",
        ),
    ];
    let (rules, texts): (Vec<String>, Vec<String>) = purposes
        .into_iter()
        .filter(|(rights, _)| !rights.is_empty())
        .map(|(rights, purpose)| {
            let rule = format!("+{}", Vec::from_iter(rights).join(" +"));
            let text = format!("{rule} {purpose}");
            (rule, text)
        })
        .unzip();
    (!rules.is_empty()).then(|| {
        Finding::new(
            OPTIONAL_RIGHTS,
            &group.name,
            format!("the sentinels' user lacks optional rights: {}", texts.join("; ")),
            "failover works without them, as under Redis Sentinel, but these protections do not",
            format!("ACL SETUSER <auth-user> {} on all servers", rules.join(" ")),
        )
    })
}
