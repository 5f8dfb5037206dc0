//! What would spoil a failover although all is well now: found before it happens.
//!
//! ```text
//! answers of the servers (a survey) and of the sentinels, the log  ->  judge  ->  findings: what, why it matters, what to do
//! ```
//!
//! Invariants: a finding names its remedy, and never a password; a deployment without a fault has no finding.

mod deployment;
mod sentinels;
mod servers;
pub mod sync;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use sentinel_proto::types::{HostPort, WallTime};

use crate::commit::{Group, State};

pub use deployment::no_recovery_token;
pub use sentinels::Observer;

/// How a server answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// It lets this sentinel in.
    Open,
    /// Not with these credentials.
    Denied(String),
    /// It cannot be asked.
    Failed(String),
}

/// What one server said.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Surveyed {
    /// Its address in the log.
    pub address: HostPort,
    /// Whether it could be asked.
    pub access: Access,
    /// Commands of a failover that it refused, with its error. None of them was carried out.
    pub refused: Vec<(String, String)>,
    /// `CONFIG GET`, as far as it may be asked.
    pub config: BTreeMap<String, String>,
    /// Rights that the check itself lacks, as ACL names them.
    pub withheld: Vec<&'static str>,
    /// `redis_version` or `valkey_version`; empty = not known.
    pub version: String,
    /// It runs from a file, which can be rewritten.
    pub has_config_file: bool,
    /// An estimate of the writes that it receives, in bytes a second.
    pub received_per_s: u64,
    /// Its clock is ahead of ours by so many milliseconds, or behind.
    pub clock_off_ms: i64,
    /// Its `INFO`.
    pub report: sentinel_proto::info::InstanceReport,
}

/// Estimates from `INFO` how many bytes a second clients write.
///
/// The input includes reads, and the output to replicas (since Redis 7.0) includes full copies, so the smaller counts.
#[must_use]
pub fn received_per_s(info: &str) -> u64 {
    let number = |key: &str| {
        let text = info.lines().find_map(|line| line.strip_prefix(key))?;
        text.trim().split('.').next()?.parse::<u64>().ok()
    };
    let bytes = |key: &str| Some(number(key)?.saturating_mul(1_024));
    let input = bytes("instantaneous_input_kbps:").unwrap_or(0);
    bytes("instantaneous_output_repl_kbps:")
        .and_then(|output| output.checked_div(number("connected_slaves:")?))
        .map_or(input, |per_replica| per_replica.min(input))
}

impl Surveyed {
    /// A server that said nothing.
    #[must_use]
    pub fn new(address: HostPort, access: Access) -> Self {
        Self {
            address,
            access,
            refused: Vec::new(),
            config: BTreeMap::new(),
            withheld: Vec::new(),
            version: String::new(),
            has_config_file: true,
            received_per_s: 0,
            clock_off_ms: 0,
            report: Default::default(),
        }
    }

    fn is(&self, option: &str, value: &str) -> bool {
        self.config.get(option).is_some_and(|own| own == value)
    }

    fn number(&self, option: &str) -> Option<u64> {
        self.config.get(option)?.parse().ok()
    }
}

/// Something to be mended.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// For programs.
    pub code: &'static str,
    /// The server, or the name of the master.
    pub about: String,
    /// What is the case.
    pub what: String,
    /// Why it matters.
    pub why: &'static str,
    /// What to do.
    pub remedy: String,
}

impl Finding {
    pub(crate) fn new(
        code: &'static str,
        about: &impl ToString,
        what: impl Into<String>,
        why: &'static str,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            code,
            about: about.to_string(),
            what: what.into(),
            why,
            remedy: remedy.into(),
        }
    }
}

/// Whether a failover works in spite of a finding with this code.
#[must_use]
pub fn is_advice(code: &str) -> bool {
    matches!(code, "not-looked-at" | "small-backlog")
}

/// Judges one group by what its servers said. What is the matter with a server on which somebody works is no fault.
#[must_use]
pub fn preflight(
    state: &State,
    group: &Group,
    servers: &[Surveyed],
    observers: &[Observer],
    now: WallTime,
) -> Vec<Finding> {
    let in_service = |server: &&Surveyed| group.downtime(&server.address, now).is_none();
    let serving: Vec<&Surveyed> = servers.iter().filter(in_service).collect();
    let mut findings = deployment::findings(state, group, servers);
    findings.extend(
        serving
            .iter()
            .flat_map(|server| servers::findings(group, server, servers)),
    );
    findings.extend(sentinels::findings(observers, &serving, now));
    findings
}
