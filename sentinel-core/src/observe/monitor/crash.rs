//! Detects the crash of a master whose address vanishes with its process, as a container's does, so that nothing refuses connections.
//!
//! The evidence is that the master's side has closed the connection, and that no new one is accepted for
//! `crash-down-after-milliseconds`. A stalled server still accepts connections, and a partition closes none.

use super::types::LinkFailure;
use crate::time::MonoTime;

/// Even with a tiny setting, an attempt to connect gets this long.
const SHORTEST_ATTEMPT_MS: u64 = 20;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum CrashEvidence {
    #[default]
    None,
    /// The master's side has closed the last connection that it accepted.
    Closed,
    /// No attempt has been accepted since then. This is when the first began.
    Unaccepted(MonoTime),
    /// No attempt was accepted within the limit, so the master counts as crashed.
    Complete,
}

/// The time in which a running master would accept a connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    pub(super) crash_down_after_ms: u64,
    pub(super) round_trip_ms: u64,
}

impl Limit {
    fn left_ms(self, elapsed_ms: u64) -> u64 {
        self.crash_down_after_ms
            .saturating_add(self.slack_ms())
            .saturating_sub(elapsed_ms)
    }

    fn slack_ms(self) -> u64 {
        self.round_trip_ms.saturating_mul(2)
    }
}

impl CrashEvidence {
    /// An attempt begins. Returns the timeout at which its failure would complete the evidence.
    pub(super) fn connecting(&mut self, limit: Limit, now: MonoTime) -> Option<u64> {
        let since = match *self {
            Self::Closed => now,
            Self::Unaccepted(since) => since,
            Self::None | Self::Complete => return None,
        };
        *self = Self::Unaccepted(since);
        Some(
            limit
                .left_ms(now.ms_since(since))
                .max(limit.slack_ms().saturating_add(SHORTEST_ATTEMPT_MS)),
        )
    }

    /// An attempt has failed.
    pub(super) fn failed(&mut self, failure: LinkFailure, limit: Limit, now: MonoTime) {
        use LinkFailure as F;
        *self = match (*self, failure) {
            // A hung handshake or a rejected login shows a running process, and a local fault shows nothing.
            (Self::None, _) | (_, F::HandshakeTimeout | F::Auth | F::OurFault) => Self::None,
            // A dying process may accept one last connection, so the time starts again.
            (_, F::Closed | F::Reset | F::Protocol) => Self::Closed,
            (Self::Unaccepted(since), _) if limit.left_ms(now.ms_since(since)) == 0 => Self::Complete,
            (unchanged, F::Refused | F::Unreachable | F::ConnectTimeout) => unchanged,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LinkFailure::*;

    const LIMIT: Limit = Limit {
        crash_down_after_ms: 100,
        round_trip_ms: 10,
    };

    #[test]
    fn only_a_close_and_then_no_accept_is_a_crash() {
        assert_eq!(CrashEvidence::Closed.connecting(LIMIT, MonoTime(0)), Some(120));
        for (start, failures, is_crash) in [
            (CrashEvidence::Closed, &[(ConnectTimeout, 120)][..], true),
            (CrashEvidence::Closed, &[(Refused, 1), (Unreachable, 119)], false),
            (CrashEvidence::Closed, &[(Refused, 1), (Unreachable, 120)], true),
            (
                CrashEvidence::Closed,
                &[(Protocol, 100), (Unreachable, 200)],
                false,
            ),
            (CrashEvidence::Closed, &[(Closed, 1), (ConnectTimeout, 121)], true),
            (
                CrashEvidence::Closed,
                &[(ConnectTimeout, 120), (Protocol, 150)],
                false,
            ),
            (
                CrashEvidence::Closed,
                &[(HandshakeTimeout, 2_000), (ConnectTimeout, 4_000)],
                false,
            ),
            (CrashEvidence::None, &[(ConnectTimeout, 2_000)], false),
        ] {
            let (mut evidence, mut now) = (start, MonoTime(0));
            for (failure, at) in failures {
                evidence.connecting(LIMIT, now);
                now = MonoTime(*at);
                evidence.failed(*failure, LIMIT, now);
            }
            assert_eq!(evidence == CrashEvidence::Complete, is_crash, "{failures:?}");
        }
    }
}
