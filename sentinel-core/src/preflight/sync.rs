//! Whether a group meets the assumptions of `durability sync`, as far as they can be checked.

use sentinel_proto::info::ReportedRole;

use crate::durability::{Ledger, Receipt, Receipts};
use crate::replicated::Group;

use super::{Access, Finding, Surveyed};

const NEEDED: [&str; 6] = [
    "MULTI",
    "SLAVEOF",
    "INFO",
    "CLIENT KILL",
    "CLIENT PAUSE",
    "CLIENT UNPAUSE",
];

/// A reason why a group is unsuitable.
pub fn finding(about: &impl ToString, what: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding::new(
        "sync-unsuitable",
        about,
        what,
        "durability sync cannot guarantee confirmed writes",
        remedy,
    )
}

/// Settings and permissions that break the guarantee. A server that is down, busy or loading has none.
#[must_use]
pub fn faults(servers: &[Surveyed]) -> Vec<Finding> {
    let mut found = Vec::new();
    for server in servers.iter().filter(|server| server.access == Access::Open) {
        let mut add = |what: &str, remedy: &str| found.push(finding(&server.address, what, remedy));
        if server
            .version
            .split('.')
            .next()
            .and_then(|major| major.parse::<u32>().ok())
            .is_some_and(|major| major < 7)
        {
            add(
                &format!("it runs version {}", server.version),
                "upgrade to Redis 7.0 or later, or to Valkey",
            );
        }
        for (command, error) in server
            .refused
            .iter()
            .filter(|(command, _)| NEEDED.contains(&command.as_str()))
        {
            if error.starts_with("NOPERM") || error.starts_with("ERR") {
                add(
                    &format!("it refuses {command}"),
                    &format!(
                        "ACL SETUSER <auth-user> +{}",
                        command.to_lowercase().replace(' ', "|")
                    ),
                );
            }
        }
        for (option, needed) in [("replica-read-only", "yes"), ("repl-diskless-load", "disabled")] {
            if let Some(value) = server.config.get(option).filter(|value| *value != needed) {
                add(
                    &format!("its {option} is {value}"),
                    &format!("set '{option} {needed}' in its file and with CONFIG SET"),
                );
            }
        }
        if server.report.master_link_up == Some(true) && !server.report.replicas.is_empty() {
            add("it has a replica of its own", "detach the chained replica");
        }
    }
    found
}

/// The first ledger of a suitable group.
///
/// # Errors
/// Everything that makes the group unsuitable.
pub fn enable(group: &Group, servers: &[Surveyed]) -> Result<Ledger, Vec<Finding>> {
    let name = &group.name;
    let (mut found, mut receipts) = (faults(servers), Receipts::new());
    let master = servers
        .iter()
        .find(|server| server.address == group.address)
        .map(|server| &server.report)
        .filter(|master| master.role == Some(ReportedRole::Master));
    if group.replicas.len() < 2 {
        found.push(finding(
            name,
            "it has fewer than two replicas",
            "attach another replica",
        ));
    }
    if !group.lineage.protected.is_empty() || group.lineage.parked.is_some() {
        found.push(finding(
            name,
            "a server is protected or parked",
            "resolve that first; see 'sentinel-node why'",
        ));
    }
    for server in servers {
        let (address, report) = (&server.address, &server.report);
        let mut add = |what: &str, remedy: &str| found.push(finding(address, what, remedy));
        let Some(receipt) = Receipt::of(report) else {
            add(
                "it does not answer",
                &format!("start it, or forget it with 'sentinel-node declare-destroyed {name} {address}'"),
            );
            continue;
        };
        if !server.config.contains_key("repl-diskless-load") {
            add(
                "its settings cannot be read",
                "ACL SETUSER <auth-user> +config|get",
            );
        }
        if server.is("replica-priority", "0") {
            add("it has priority 0", "CONFIG SET replica-priority 100");
        }
        if *address == group.address {
            if report.replicas.len() > group.replicas.len() {
                add(
                    "it has an unknown replica",
                    "detach that replica, or wait until the sentinels list it",
                );
            }
        } else if report.master_link_up != Some(true)
            || master.is_none_or(|master| master.replid != report.replid)
        {
            add(
                "it is not attached to the master",
                "wait until it has synchronised",
            );
        }
        if receipts.values().any(|other| other.run_id == receipt.run_id) {
            add(
                "it is known under two addresses",
                &format!("SENTINEL RESET {name}"),
            );
        }
        receipts.insert(address.clone(), receipt);
    }
    match receipts.remove(&group.address) {
        Some(master) if found.is_empty() => Ok(Ledger::new(&master, &receipts)),
        _ => Err(found),
    }
}
