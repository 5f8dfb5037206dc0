//! What one sentinel sees, for an operator who asks another one. Nothing is decided by it.

use serde::{Deserialize, Serialize};

use crate::evidence::EvidenceClass;
use crate::types::{HostPort, MasterName, WallTime};

/// Who says an earlier [`super::LOG_VERSION`] cannot read the question, and would close the connection.
pub const REACHABILITY_SINCE: u32 = 4;

/// What is to be looked at.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Targets {
    /// The servers of this master, as they were last probed.
    Servers(MasterName),
    /// The other members: a connection is made to the address that each one announces.
    Sentinels,
}

/// The answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reachability {
    /// The speaker's clock.
    pub at: WallTime,
    /// Version of its program.
    pub version: String,
    /// Without the servers that it does not watch.
    pub seen: Vec<Seen>,
}

/// One target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// As the log spells it.
    pub address: HostPort,
    /// Last evidence.
    pub class: EvidenceClass,
    /// For how many milliseconds it has been subjectively down; `None` = it is not.
    pub sdown_ms: Option<u64>,
}
