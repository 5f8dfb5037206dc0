//! Watches one instance: when to connect, probe and ask for INFO, what the answers mean, and whether the instance is
//! subjectively down.
//!
//! ```text
//!            Connect             LinkUp              SendProbe / Probe
//!   Waiting ---------> Connecting ------> Up (probe every down-after/10, at most 1 s apart)
//!      ^  retry 0, 100 ms ..   | failed     | closed, or a probe unanswered for down-after/2
//!      +-----------------------+------------+
//! ```
//!
//! * The silence clock runs from the first probe without an acceptable answer, or, with no probe pending on a broken
//!   link, from the last acceptable answer (sentinel.c `sentinelCheckSubjectivelyDown`). SDOWN fires at the exact
//!   deadline, not at a tick.
//! * When it began is known to within one probe period: each sentinel counts from a probe of its own. Once as many as the quorum
//!   asks for call a master down, one that does not hear it either joins them up to that period earlier
//!   ([`ProbeLevel::Agreed`]): else the raft_leader, if it is the last to notice, keeps the failover waiting.
//! * Evidence starts afresh when the instance's committed role or config epoch changes, so a new master is never
//!   judged by what was seen of it before.
//! * Time during which this process itself did not run is not silence of the instance: the clock is moved by the gap.
//! * Addresses that the instance reports are brought into the spelling of the log: see [`crate::model::hostnames`].
//! * A connection that cannot be made by fault of this host (no descriptor, no port, forbidden) is no evidence: the clock
//!   stands still, and no verdict changes.
//! * `auth` evidence never counts as down, and silence is counted from the last refusal: who refuses is there;
//!   `busy` has a deadline of its own; an early SDOWN by `refused` needs `crash-down-after-milliseconds`.
//!
//! Deviation from Sentinel: probes carry ROLE beside PING, so that a role change is seen at once, not by the next INFO.

mod addresses;
mod core;
mod crash;
mod handshake;
mod links;
mod periods;
mod publication;
mod reports;
mod schedule;
mod script_kill;
mod sdown;
mod server;
mod silence;
mod stalls;
mod types;
mod unanswered;

pub use self::core::MonitorCore;
pub use handshake::Greeting;
pub use periods::{Conditions, MANY_GROUPS, Periods, probe_pause_ms};
pub use sdown::{Cause, Judgement, judge};
pub use types::{
    Assignment, LinkFailure, Listing, MonitorEffect, MonitorInput, PingAnswer, ProbeLevel, RoleAnswer,
    ScriptKill, probe_period_ms,
};
