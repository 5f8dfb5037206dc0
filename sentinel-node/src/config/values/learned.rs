//! Parses the runtime state that a sentinel saves in its file: each master's epochs, replicas and sentinels.
//!
//! References: sentinel.c `sentinelHandleConfiguration` (`config-epoch`, `leader-epoch`, `known-replica`,
//! `known-sentinel`), `sentinelCheckCreateInstanceErrors`.

use sentinel_core::commit::limits::MAX_REPLICAS;
use sentinel_proto::HostPort;

use super::lines::{ConfigError, Line, lenient_number};
use super::types::Config;
use sentinel_proto::conf::quoted;

/// The error for an empty host, or for a host name without `resolve-hostnames yes`.
pub(in crate::config) const UNRESOLVED: &str = "Can't resolve instance hostname.";

/// The runtime state of one master in a rewritten file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Learned {
    /// `config-epoch`: epoch of the address in the `monitor` line.
    pub config_epoch: u64,
    /// `leader-epoch`: epoch of the last vote.
    pub leader_epoch: u64,
    /// The highest epoch anywhere in the file, including `current-epoch`. No epoch up to this one may be reused.
    pub current_epoch: u64,
    /// `known-replica` and `known-slave`, in file order.
    pub replicas: Vec<HostPort>,
    /// The ID and address of each `known-sentinel`, in file order. They are contacted and expected to join the cluster.
    pub sentinels: Vec<(String, HostPort)>,
}

impl Learned {
    /// Whether the file has no runtime state for this master.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Formats the state as configuration lines. `name` is already quoted.
    #[must_use]
    pub(in crate::config) fn to_lines(&self, name: &str) -> String {
        let mut text = format!(
            "sentinel config-epoch {name} {}\nsentinel leader-epoch {name} {}\nsentinel current-epoch {}\n",
            self.config_epoch, self.leader_epoch, self.current_epoch
        );
        for replica in &self.replicas {
            let (host, port) = (quoted(&replica.host), replica.port);
            text.push_str(&format!("sentinel known-replica {name} {host} {port}\n"));
        }
        for (id, address) in &self.sentinels {
            let (host, port, id) = (quoted(&address.host), address.port, quoted(id));
            text.push_str(&format!("sentinel known-sentinel {name} {host} {port} {id}\n"));
        }
        text
    }

    /// Applies one `sentinel` line, whose subcommand is `sub`. `args` begins with the master's name, and `hostnames` is the value
    /// of `resolve-hostnames`.
    pub(in crate::config) fn apply_line(
        &mut self,
        line: &Line,
        sub: &str,
        args: &[String],
        hostnames: bool,
    ) -> Result<(), ConfigError> {
        let arg = |at: usize| args.get(at).map_or("", String::as_str);
        match sub {
            // Both epochs only increase (sentinel.c `sentinelHandleConfiguration`).
            "config-epoch" => self.config_epoch = self.config_epoch.max(parse_epoch(arg(1))),
            "leader-epoch" => self.leader_epoch = self.leader_epoch.max(parse_epoch(arg(1))),
            // Both lists stop growing at one entry over the limit, by which `finish` recognises too many replicas.
            "known-sentinel" if self.sentinels.len() > MAX_REPLICAS => {}
            "known-replica" | "known-slave" if self.replicas.len() > MAX_REPLICAS => {}
            "known-sentinel" => {
                let address = address(line, arg(1), arg(2), hostnames)?;
                let id = arg(3).to_owned();
                if self.sentinels.iter().any(|(known, _)| *known == id) {
                    return Err(line.error("Duplicate runid for sentinel."));
                }
                self.sentinels.push((id, address));
            }
            _ => {
                let address = address(line, arg(1), arg(2), hostnames)?;
                if self.replicas.contains(&address) {
                    return Err(line.error("Duplicate hostname and port for replica."));
                }
                self.replicas.push(address);
            }
        }
        Ok(())
    }
}

/// Runs after the last line: gives each master the file's highest epoch, and drops oversized replica lists.
pub(in crate::config) fn finish(config: &mut Config) {
    let learned = config.masters.iter().map(|master| &master.learned);
    let highest = learned
        .map(|learned| learned.config_epoch.max(learned.leader_epoch))
        .fold(config.sentinel.current_epoch, u64::max);
    for master in &mut config.masters {
        master.learned.current_epoch = highest;
        // Redis Sentinel never forgets an address, and the log would refuse the whole master.
        if master.learned.replicas.len() > MAX_REPLICAS {
            master.learned.replicas.clear();
            config.warnings.push(format!(
                "{} has more than {MAX_REPLICAS} known-replica lines, so they are ignored and its replicas are discovered again",
                master.name
            ));
        }
    }
}

/// Parses an epoch leniently, as Redis Sentinel does. It saturates at `i64::MAX`, which leaves room for later failovers.
pub(in crate::config) fn parse_epoch(text: &str) -> u64 {
    u64::try_from(lenient_number(text)).unwrap_or(0)
}

/// Parses an address, checking the port first as Redis Sentinel does.
pub(in crate::config) fn address(
    line: &Line,
    host: &str,
    port: &str,
    hostnames: bool,
) -> Result<HostPort, ConfigError> {
    let port = u16::try_from(lenient_number(port)).map_err(|_| line.error("Invalid port number."))?;
    let address = HostPort::new(host, port);
    if host.is_empty() || (address.ip().is_none() && !hostnames) {
        return Err(line.error(UNRESOLVED));
    }
    Ok(address)
}

#[cfg(test)]
#[path = "learned_tests.rs"]
mod tests;
