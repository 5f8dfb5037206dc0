//! Finds the problems in a healthy deployment that would break a future failover.
//!
//! ```text
//! the servers' replies (a survey), the sentinels' replies, the log  ->  preflight  ->  findings: problem, impact, remedy
//! ```
//!
//! Invariants: a finding names its remedy, and never a password; a deployment without a fault has no finding.

mod deployment;
pub mod files;
pub mod master;
mod rights;
mod secrets;
mod sentinels;
mod servers;
pub mod sync;
pub mod trusted_aof;
pub mod write_fence;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use sentinel_proto::types::{HostPort, WallTime};

use crate::commit::{Group, State};

pub use deployment::{no_outside_address, no_recovery_token, sentinels_on_master_host};
pub use rights::OPTIONAL_RIGHTS;
pub use secrets::weak_protection;
pub use sentinels::Observer;

/// Whether a server could be queried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// It accepted this sentinel's login.
    Open,
    /// It rejected the credentials with this error.
    Denied(String),
    /// It could not be reached, for this reason.
    Failed(String),
}

/// The survey's results for one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Surveyed {
    /// Its address in the log.
    pub address: HostPort,
    /// Whether it could be asked.
    pub access: Access,
    /// Commands of a failover that it refused, with its error. None of them was carried out.
    pub refused: Vec<(String, String)>,
    /// The results of `CONFIG GET`, if that is permitted.
    pub config: BTreeMap<String, String>,
    /// The ACL permissions that the check itself lacks.
    pub missing_permissions: Vec<&'static str>,
    /// The ACL permissions that setting its writes aside needs, and that it denies. Only `check` tests them.
    pub missing_for_copies: Vec<&'static str>,
    /// It refuses `CONFIG SET`. Only `fence-isolated-master` needs that, so it is not tested otherwise.
    pub refuses_config_set: bool,
    /// `redis_version` or `valkey_version`; empty if unknown.
    pub version: String,
    /// It was started with a configuration file, which `CONFIG REWRITE` needs.
    pub has_config_file: bool,
    /// It rejected the cluster's login, and accepted the one in this sentinel's file.
    pub uses_file_login: bool,
    /// An estimate of the writes that it receives, in bytes a second.
    pub received_per_s: u64,
    /// How far its clock is ahead of this node's; negative if it is behind.
    pub clock_skew_ms: i64,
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
    /// An entry without any results yet.
    #[must_use]
    pub fn new(address: HostPort, access: Access) -> Self {
        Self {
            address,
            access,
            refused: Vec::new(),
            config: BTreeMap::new(),
            missing_permissions: Vec::new(),
            missing_for_copies: Vec::new(),
            refuses_config_set: false,
            version: String::new(),
            has_config_file: true,
            uses_file_login: false,
            received_per_s: 0,
            clock_skew_ms: 0,
            report: Default::default(),
        }
    }

    /// Whether its writes would be set aside before it is overwritten.
    #[must_use]
    pub fn would_be_copied(&self, group: &Group) -> bool {
        self.access == Access::Open
            && group.options.data_grace_ms > 0
            && !self.is_limited()
            && !self.keeps_nothing()
    }

    /// Whether it is known to have neither snapshots nor an AOF.
    #[must_use]
    pub fn keeps_nothing(&self) -> bool {
        self.has_config("save", "") && self.has_config("appendonly", "no")
    }

    /// Whether it is Kvrocks, or a Redis before 6.2. Neither has `CLIENT PAUSE WRITE` or `FAILOVER`.
    fn is_limited(&self) -> bool {
        self.is_older_than([6, 2, 0]) || self.report.kvrocks_version.is_some()
    }

    /// An unknown version is not older.
    fn is_older_than(&self, version: [u32; 3]) -> bool {
        let numbers: Result<Vec<u32>, _> = self.version.split('.').map(str::parse).collect();
        numbers.is_ok_and(|numbers| numbers.as_slice() < version.as_slice())
    }

    fn has_config(&self, option: &str, value: &str) -> bool {
        self.config.get(option).is_some_and(|own| own == value)
    }

    fn number(&self, option: &str) -> Option<u64> {
        self.config.get(option)?.parse().ok()
    }
}

/// A problem for an operator to fix.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The machine-readable kind of problem.
    pub code: &'static str,
    /// The server, or the name of the master.
    pub about: String,
    /// A description of the problem.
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

const MIGRATING: &str = "migrating";

/// Replaces the findings that only say that a migration is unfinished with one that names its next step.
pub fn note_migration(
    findings: &mut Vec<Finding>,
    group: &Group,
    redis_sentinels: u32,
    next_step: Option<&str>,
) {
    const SYMPTOMS: [&str; 7] = [
        "lone",
        "not-settled",
        "quorum",
        "few-sentinels",
        "no-admin-token",
        "sentinels-beside-master",
        "sentinel-silent",
    ];
    if redis_sentinels == 0 {
        return;
    }
    findings.retain(|finding| !SYMPTOMS.contains(&finding.code));
    findings.push(Finding::new(
        MIGRATING,
        &group.name,
        format!("{redis_sentinels} Redis Sentinel(s) still monitor it"),
        "a failover that they carry out has none of the data protections",
        next_step
            .unwrap_or("continue the migration: stop a Redis Sentinel, and run sentinel-node with its file"),
    ));
}

/// Whether a failover works in spite of a finding with this code.
#[must_use]
pub fn is_advice(code: &str) -> bool {
    matches!(
        code,
        OPTIONAL_RIGHTS
            | MIGRATING
            | "small-backlog"
            | "early-failover"
            | "file-differs"
            | "file-login"
            | "limited-server"
            | "not-in-force"
            | "open-port"
            | "short-password"
    )
}

/// Runs all checks on one group. The faults of a server in downtime are ignored.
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
    findings.extend(rights::finding(group, &serving));
    findings.extend(sentinels::findings(observers, &serving, now));
    findings
}
