//! The durations that bound this crate's waits for the network or the disk.
//!
//! Each is for something broken: work continues as soon as its answer arrives. Waits for a monitored server follow from its
//! `down-after-milliseconds` instead; see [`sentinel_core::deadlines`].

use std::time::Duration;

/// A TCP connection to one address. It allows for one lost SYN, which is sent again after a second.
pub(crate) const CONNECT: Duration = Duration::from_secs(2);

/// A `PING` on the probe's connection, after a new connection has timed out. It covers the longest supported round trip.
pub(crate) const PROBE_REPLY: Duration = Duration::from_millis(500);

/// One step on an open connection, such as a TLS handshake or a reply. It covers a stall of 3 s on a round trip of 300 ms.
pub(crate) const STEP: Duration = Duration::from_secs(5);

/// How long a request waits for a majority that is not heard, so that `-NOQUORUM` comes within 2 s. The store waits longer for one that is slow.
pub(crate) const NO_MAJORITY: Duration = Duration::from_millis(1_600);

/// How long health outlasts the read lease. An ordinary election or a few lost packets do not change it.
pub(crate) const CONTACT: Duration = Duration::from_secs(2);

/// Work that takes several steps or syncs: a survey of a server, a membership change, writing a file.
pub(crate) const TASK: Duration = Duration::from_secs(15);

/// An operator's whole request.
pub(crate) const REQUEST: Duration = Duration::from_secs(20);
