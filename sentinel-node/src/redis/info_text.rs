//! Stores a server's last INFO reply, for `SENTINEL INFO-CACHE` and other infrequent queries.
//!
//! The 5 KB of text would be a third of the memory per server, and most of it is the same on all servers. Each reply is therefore
//! stored as a delta against the first one that this process received.

use std::sync::{Arc, OnceLock};

use sentinel_proto::info::InstanceReport;
use sentinel_proto::info_delta::Pattern;

static PATTERN: OnceLock<Pattern> = OnceLock::new();

/// A compressed INFO reply. Cheap to clone.
#[derive(Debug, Clone)]
pub struct InfoText {
    packed: Arc<[u8]>,
    has_no_replicas: bool,
}

impl InfoText {
    /// Compresses a reply.
    #[must_use]
    pub fn new(text: &[u8]) -> Self {
        Self::with_report(text).0
    }

    /// Compresses and parses a reply.
    #[must_use]
    pub fn with_report(text: &[u8]) -> (Self, Box<InstanceReport>) {
        let report = Box::new(InstanceReport::parse(text));
        let packed = Self {
            packed: PATTERN.get_or_init(|| Pattern::new(text)).delta(text).into(),
            has_no_replicas: report.connected_replicas == Some(0),
        };
        (packed, report)
    }

    /// Whether the server reported no replicas. Cached, because every hello needs it.
    #[must_use]
    pub fn has_no_replicas(&self) -> bool {
        self.has_no_replicas
    }

    /// The original reply, byte for byte.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        let text = PATTERN.get().map(|pattern| pattern.text(&self.packed));
        text.unwrap_or_default()
    }

    /// The parsed reply.
    #[must_use]
    pub fn report(&self) -> InstanceReport {
        InstanceReport::parse(self.bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_round_trips() {
        let info = "role:master\r\nconnected_slaves:0\r\n";
        let long = info.repeat(10_000);
        for text in [info.as_bytes(), b"", b"r", b"\xff\0", long.as_bytes()] {
            assert_eq!(InfoText::new(text).bytes(), text);
        }
    }
}
