//! Parses the per-client buffer limits: `client-output-buffer-limit`, `client-query-buffer-limit` and `proto-max-bulk-len`.

use super::kind::memory;
use super::lines::Line;

const MIB: u64 = 1024 * 1024;

/// The limits on one client's pending output. 0 means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OutputLimit {
    /// The size in bytes at which the client is disconnected immediately.
    pub hard: u64,
    /// The size in bytes that may be exceeded for at most [`Self::soft_s`].
    pub soft: u64,
    /// The grace period of the soft limit, in seconds.
    pub soft_s: u32,
}

/// The limits on the memory that one client can use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BufferLimits {
    /// Clients without subscriptions.
    pub normal: OutputLimit,
    /// Clients with subscriptions.
    pub pubsub: OutputLimit,
    /// `client-query-buffer-limit`: bytes of one request.
    pub query: u64,
    /// `proto-max-bulk-len`: bytes of one argument.
    pub bulk: u64,
}

impl Default for BufferLimits {
    /// The output limits match Redis. The input limits are far below Redis's 1 GiB, because requests to a sentinel are short
    /// and many clients together must not exhaust its memory.
    fn default() -> Self {
        Self {
            normal: OutputLimit::default(),
            pubsub: OutputLimit {
                hard: 32 * MIB,
                soft: 8 * MIB,
                soft_s: 60,
            },
            query: MIB,
            bulk: MIB / 2,
        }
    }
}

/// Applies an already validated line. Returns false if it is not a buffer limit.
pub(in crate::config) fn apply(limits: &mut BufferLimits, line: &Line) -> bool {
    let bytes = |word: &String| memory(word).ok().and_then(|bytes| u64::try_from(bytes).ok());
    let directive = line.words.first().map_or("", String::as_str);
    match (directive, line.args()) {
        ("client-output-buffer-limit", args) => {
            for group in args.chunks_exact(4) {
                let [class, hard, soft, seconds] = group else {
                    continue;
                };
                let limit = OutputLimit {
                    hard: bytes(hard).unwrap_or(0),
                    soft: bytes(soft).unwrap_or(0),
                    soft_s: seconds.parse().unwrap_or(0),
                };
                match class.to_ascii_lowercase().as_str() {
                    "normal" => limits.normal = limit,
                    "pubsub" => limits.pubsub = limit,
                    // A sentinel has no replicas.
                    _ => {}
                }
            }
        }
        ("client-query-buffer-limit", [value]) => limits.query = bytes(value).unwrap_or(limits.query),
        ("proto-max-bulk-len", [value]) => limits.bulk = bytes(value).unwrap_or(limits.bulk),
        _ => return false,
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{NoIncludes, parse};

    fn limits(line: &str) -> Result<BufferLimits, String> {
        let parsed = parse("f", line, &mut NoIncludes);
        parsed.map(|config| config.limits).map_err(|error| error.reason)
    }

    #[test]
    fn sizes_and_classes_are_read() {
        let got = limits("client-output-buffer-limit normal 1mb 2k 3 PubSub 1gb 0 0").unwrap();
        let expected = OutputLimit {
            hard: MIB,
            soft: 2000,
            soft_s: 3,
        };
        assert_eq!((got.normal, got.pubsub.hard), (expected, 1024 * MIB));
        let got = limits("client-query-buffer-limit 2mb\nproto-max-bulk-len 1mb").unwrap();
        assert_eq!((got.query, got.bulk), (2 * MIB, MIB));
    }

    #[test]
    fn errors_match_redis() {
        let class = "Invalid client class specified in buffer limit configuration.";
        let number = "Error in hard, soft or soft_seconds setting in buffer limit configuration.";
        let count = "Wrong number of arguments in buffer limit configuration.";
        let range = "argument must be between 1048576 and 9223372036854775807 inclusive";
        for (line, reason) in [
            ("client-output-buffer-limit normal 1", count),
            ("client-output-buffer-limit normal 1 2 3 pubsub 1 2", count),
            ("client-output-buffer-limit master 1 1 1", class),
            ("client-output-buffer-limit normal x 2 3", number),
            ("client-output-buffer-limit normal -1 0 0", number),
            ("client-output-buffer-limit normal 1mb 2kb 3s", number),
            ("client-query-buffer-limit 1kb", range),
            ("client-query-buffer-limit x", "argument must be a memory value"),
            ("client-query-buffer-limit 1 2", "wrong number of arguments"),
            ("proto-max-bulk-len -1", "argument must be a memory value"),
        ] {
            assert_eq!(limits(line).unwrap_err(), reason, "{line}");
        }
    }
}
