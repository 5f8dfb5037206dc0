//! The durations that bound this crate's waits for the network or the disk.
//!
//! They expire only on a fault: work continues as soon as its answer arrives. Waits for a monitored server follow from its
//! `down-after-milliseconds` instead; see [`sentinel_core::deadlines`].

use std::time::Duration;

/// A TCP connection to one address. It allows for one lost SYN, which is sent again after a second.
pub(crate) const CONNECT: Duration = Duration::from_secs(2);

/// A `PING` on the probe's connection, after a new connection has timed out. It covers the longest supported round trip.
pub(crate) const PROBE_REPLY: Duration = Duration::from_millis(500);

/// One step on an open connection, such as a TLS handshake or a reply. It covers a stall of 3 s on a round trip of 300 ms.
pub(crate) const STEP: Duration = Duration::from_secs(5);

/// How long a request waits for a silent majority, so that `-NOQUORUM` comes within 2 s. The store waits longer for a slow one.
pub(crate) const NO_MAJORITY: Duration = Duration::from_millis(1_600);

/// How long a node still reports a majority after its read lease expires. This covers an election or a few lost packets.
pub(crate) const CONTACT: Duration = Duration::from_secs(2);

/// Work that takes several steps or syncs: a survey of a server, a membership change, writing a file.
pub(crate) const TASK: Duration = Duration::from_secs(15);

/// An operator's whole request.
pub(crate) const REQUEST: Duration = Duration::from_secs(20);

/// The quorum actor's answer to `why`. It takes microseconds unless the actor is flooded.
pub(crate) const EXPLANATION: Duration = Duration::from_secs(1);

/// The whole header of an HTTP request, and the idle time before the next request.
pub(crate) const HTTP_HEADER: Duration = Duration::from_secs(10);

/// The age of a connection to the admin port, across all its requests. It cuts off slow readers and writers, and bounds `apply`.
pub(crate) const HTTP_CONNECTION: Duration = Duration::from_secs(60);

/// How long a command to a server waits for a silent majority to confirm it. The command is then decided again.
pub(crate) const MAJORITY_CHECK: Duration = Duration::from_millis(500);

/// Until queries show an applied write, which takes seconds after hundreds of them on a busy machine. The write is then answered anyway.
pub(crate) const WRITE_VISIBLE: Duration = Duration::from_secs(5);

/// The reply to `SENTINEL RESET`. Silent servers are still waited for afterwards.
pub(crate) const RESET_REPLY: Duration = Duration::from_secs(1);

/// The last reply to a client whose connection is being closed.
pub(crate) const CLIENT_CLOSE: Duration = Duration::from_millis(500);

/// The orderly shutdown of a peer connection.
pub(crate) const PEER_CLOSE: Duration = Duration::from_millis(50);

/// A DNS lookup. A slower one counts as failed until it ends.
pub(crate) const LOOKUP: Duration = Duration::from_secs(1);

/// The last log lines of a process that is exiting.
pub(crate) const LOG_FLUSH: Duration = Duration::from_secs(1);

/// Until the Raft status shows a membership change.
pub(crate) const MEMBERSHIP_VISIBLE: Duration = Duration::from_secs(1);

/// How long a command waits for the cluster to form. Provisioning scripts start as soon as the sentinels list each other.
pub(crate) const FORMING: Duration = Duration::from_secs(8);

/// How long an operation waits behind an unanswered `PUBLISH` before it opens a new connection, which takes several round trips.
pub(crate) const PUBLISH_REPLY: Duration = Duration::from_millis(50);

/// Silence on a hello subscription before a `PING`, and again before the connection counts as dead.
pub(crate) const HELLO_SILENCE: Duration = Duration::from_secs(5);

/// How long address queries wait for a majority after a start or a suspension.
pub(crate) const CATCH_UP: Duration = Duration::from_secs(2);
