//! Defines the messages with which one sentinel asks another what it can reach. They serve only operators' diagnostics.

use serde::{Deserialize, Serialize};

use crate::evidence::EvidenceClass;
use crate::types::{HostPort, MasterName, WallTime};

/// What the receiver should report on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Targets {
    /// The servers of this master, as they were last probed.
    Servers(MasterName),
    /// The other members: a connection is made to the address that each one announces.
    Sentinels,
}

/// A sentinel's report on the requested targets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reachability {
    /// The sender's wall-clock time.
    pub at: WallTime,
    /// The sender's program version.
    pub version: String,
    /// The results. Servers that the sender does not monitor are omitted.
    pub results: Vec<TargetStatus>,
}

/// The result for one server or sentinel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetStatus {
    /// The address as it is written in the Raft log.
    pub address: HostPort,
    /// The result of the last probe.
    pub class: EvidenceClass,
    /// For how many milliseconds it has been subjectively down; `None` = it is not.
    pub sdown_ms: Option<u64>,
}
