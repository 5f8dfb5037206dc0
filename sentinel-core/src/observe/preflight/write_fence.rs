//! Checks a survey of a group's servers against what `fence-isolated-master` needs.

use super::{Access, Finding, Surveyed};

/// With a shorter `min-replicas-max-lag`, Redis refuses writes before the sentinels have seen that a replica is silent.
const LEAST_MAX_LAG_S: u64 = 3;
/// The code of a finding that keeps the write fence from working.
pub(crate) const FENCE_UNSUITABLE: &str = "fence-unsuitable";

/// The settings and permissions that keep the write fence from working. A server that cannot be asked has none.
#[must_use]
pub fn fence_faults(servers: &[Surveyed]) -> Vec<Finding> {
    let answering = servers.iter().filter(|server| server.access == Access::Open);
    let faults = answering.filter_map(|server| {
        let (what, remedy) = match server.number("min-replicas-max-lag") {
            _ if server.missing_permissions.contains(&"config|get") || server.refuses_config_set => (
                "the sentinels may not read or change its settings".to_owned(),
                "ACL SETUSER <auth-user> +config|get +config|set",
            ),
            None => (
                "it shows no min-replicas-max-lag".to_owned(),
                "use Redis or Valkey, and name a renamed CONFIG with rename-command",
            ),
            Some(lag_s) if lag_s < LEAST_MAX_LAG_S => (
                format!("its min-replicas-max-lag is {lag_s}"),
                "set it to 3 or more, in its file and with CONFIG SET",
            ),
            _ if server.number("min-replicas-to-write") > Some(1) => (
                "it has a min-replicas-to-write of its own".to_owned(),
                "set it to 0, in its file and with CONFIG SET",
            ),
            Some(_) => return None,
        };
        Some(Finding::new(
            FENCE_UNSUITABLE,
            &server.address,
            what,
            "fence-isolated-master cannot work",
            remedy,
        ))
    });
    faults.collect()
}
