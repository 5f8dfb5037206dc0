//! Defines how long a failover waits for servers, proxies and the other sentinels.
//!
//! A deadline detects something broken, and is derived from `down-after-milliseconds`. The short waits elsewhere in this crate
//! only choose between outcomes that both work, and are lengthened by the measured
//! [`crate::observe::infrastructure::Infrastructure::slack_ms`].

/// Covers a stall of 3 s, as in a fork, followed by a new TLS connection over a round trip of 300 ms.
pub(crate) const LONGEST_SILENCE_MS: u64 = 5_000;

/// The longest timeout of a monitor's attempt to connect.
pub(crate) const LONGEST_CONNECT_MS: u64 = 2_000;
/// A server that has been silent for longer than this is not relied on to be serving.
pub const ANSWERING_MS: u64 = 1_000;

/// Round trips for a new connection and its first command: TCP, TLS 1.2, `AUTH`, `CLIENT SETNAME` and the command.
pub(crate) const ROUND_TRIPS_TO_ASK: u64 = 6;

/// A server that has been silent for less than this is slow, and a planned failover waits for it.
#[must_use]
pub fn silence_ms(down_after_ms: u64) -> u64 {
    down_after_ms.clamp(ANSWERING_MS, LONGEST_SILENCE_MS)
}

/// How long a server may take to accept a connection, or to answer one command. `CONFIG REWRITE` syncs a file twice.
#[must_use]
pub fn answer_ms(down_after_ms: u64) -> u64 {
    silence_ms(down_after_ms).max(2_000)
}

/// How long the master still takes writes after a planned failover has begun, so that a short request or job can finish.
/// Address queries wait meanwhile, so a longer period would fail clients that give their only sentinel 100 ms.
pub const GRACE_MS: u64 = 50;

/// How long a planned failover waits for the proxies to drain. Under `durability sync`, a reply takes six round trips at worst:
/// its own, two for the barrier in progress, one for `CLIENT UNBLOCK`, and two for its own barrier.
pub(crate) fn drain_ms(round_trip_ms: u64) -> u64 {
    round_trip_ms
        .saturating_mul(6)
        .saturating_add(500)
        .min(LONGEST_DRAIN_MS)
}

/// The longest wait for the proxies to drain. Less than [`HOLD_LEASE_MS`], because a proxy does not poll while it drains.
pub const LONGEST_DRAIN_MS: u64 = 2_500;

/// A sentinel answers a proxy's `SENTINEL HOLD` after this at the latest.
pub const HOLD_POLL_MS: u64 = 1_000;

/// A proxy ends a hold that has not been repeated for this long, and a sentinel no longer waits for a proxy that has not asked.
pub const HOLD_LEASE_MS: u64 = 3_000;

/// The longest time that a proxy holds its clients. Covers a planned failover at 500 ms per `fsync`.
pub const LONGEST_HOLD_MS: u64 = 10_000;

/// How long a proxy's clients get to finish their commands on a replica that it no longer uses. `drain` waits for [`HOLD_LEASE_MS`].
pub const LEAVE_REPLICA_MS: u64 = 2_000;
