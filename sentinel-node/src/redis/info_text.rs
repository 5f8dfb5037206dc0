//! The last INFO of a server, kept for `SENTINEL INFO-CACHE` and for rare questions.
//!
//! Its 5 KB would be a third of all that is kept of a server, and most of them are the same everywhere. So only what it has other than
//! the first one that this process saw is kept.

use std::sync::{Arc, OnceLock};

use sentinel_proto::info::InstanceReport;
use sentinel_proto::info_delta::Pattern;

static PATTERN: OnceLock<Pattern> = OnceLock::new();

/// See the module's description. Cheap to clone.
#[derive(Debug, Clone)]
pub struct InfoText {
    packed: Arc<[u8]>,
    has_no_replicas: bool,
}

impl InfoText {
    /// Packs what a server said.
    #[must_use]
    pub fn new(text: &[u8]) -> Self {
        Self::with_report(text).0
    }

    /// The same, and what it says.
    #[must_use]
    pub fn with_report(text: &[u8]) -> (Self, Box<InstanceReport>) {
        let report = Box::new(InstanceReport::parse(text));
        let packed = Self {
            packed: PATTERN.get_or_init(|| Pattern::new(text)).delta(text).into(),
            has_no_replicas: report.connected_replicas == Some(0),
        };
        (packed, report)
    }

    /// Whether it said so. Asked with each hello, for which nothing is unpacked.
    #[must_use]
    pub fn has_no_replicas(&self) -> bool {
        self.has_no_replicas
    }

    /// What it said, byte for byte.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        let text = PATTERN.get().map(|pattern| pattern.text(&self.packed));
        text.unwrap_or_default()
    }

    /// The same, parsed.
    #[must_use]
    pub fn report(&self) -> InstanceReport {
        InstanceReport::parse(self.bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_a_server_says_comes_back() {
        let info = "role:master\r\nconnected_slaves:0\r\n";
        let long = info.repeat(10_000);
        for text in [info.as_bytes(), b"", b"r", b"\xff\0", long.as_bytes()] {
            assert_eq!(InfoText::new(text).bytes(), text);
        }
    }
}
