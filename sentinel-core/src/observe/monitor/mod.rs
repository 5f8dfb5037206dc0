//! Monitors one Redis server: decides when to connect, probe and request INFO, interprets the replies, and determines whether the
//! server is subjectively down (SDOWN).
//!
//! ```text
//!            Connect             LinkUp              SendProbe / Probed
//!   Waiting ---------> Connecting ------> Up (a master is probed every down-after/6, at most 1 s apart)
//!      ^  retry 0, 100 ms ..   | failed     | closed, or a probe unanswered for down-after/2
//!      +-----------------------+------------+
//! ```
//!
//! * The silence clock runs from the first probe without an acceptable answer, or, with no probe pending on a broken
//!   link, from the last acceptable answer (sentinel.c `sentinelCheckSubjectivelyDown`). SDOWN fires at the exact
//!   deadline, not at a tick.
//! * Each sentinel counts from its own probe, so it knows the start of a silence only to within one probe period. Once an ODOWN
//!   quorum reports a master down, a sentinel that gets no reply either agrees up to that period early ([`ProbeLevel::Agreed`]).
//!   Otherwise a Raft leader that noticed last would delay the failover.
//! * Evidence is reset when the server's committed role or config epoch changes, so a new master is never judged by earlier
//!   observations.
//! * Time during which this process did not run does not count as silence.
//! * Reported addresses are translated to the form that the log uses: see [`crate::model::hostnames`].
//! * A connection that fails because of this host (no descriptor, no port, forbidden) is no evidence: the clock stops, and no
//!   verdict changes.
//! * A server that rejects our credentials is running, so it is not down, and silence counts from the last rejection.
//! * `-BUSY` has its own deadline. Refused connections cause an early SDOWN only with `crash-down-after-milliseconds`.
//!
//! Unlike in Redis Sentinel, probes send ROLE with PING, so a role change is seen without waiting for the next INFO.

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
pub use handshake::HandshakeStep;
pub use periods::{Conditions, MANY_GROUPS, Periods, probe_pause_ms};
pub use sdown::{Cause, Judgement, judge};
pub use types::{
    Assignment, LinkFailure, Listing, MonitorEffect, MonitorInput, PingAnswer, ProbeLevel, RoleAnswer,
    ScriptKill, probe_period_ms,
};
