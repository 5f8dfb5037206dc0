//! The last INFO of a server, kept for `SENTINEL INFO-CACHE` and for rare questions.
//!
//! Its 5 KB would be a third of all that is kept of a server, and most of them are the same everywhere. So it is packed, with the first
//! one that this process saw as the dictionary.

use std::cell::RefCell;
use std::sync::{Arc, OnceLock};

use lz4_flex::block::{compress_into_with_dict, decompress_with_dict, get_maximum_output_size};
use sentinel_proto::info::InstanceReport;

/// Of a longer first one only the beginning is kept: it is read for each text that is packed.
const DICTIONARY_BYTES: usize = 8 * 1024;

static DICTIONARY: OnceLock<Vec<u8>> = OnceLock::new();

thread_local! {
    /// Where texts are packed. To get such a room, clear it and give it back took a quarter as long as packing.
    static ROOM: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// See the module's description. Cheap to clone.
#[derive(Debug, Clone)]
pub struct InfoText {
    packed: Arc<[u8]>,
    length: u32,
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
        let dictionary = DICTIONARY.get_or_init(|| text.get(..DICTIONARY_BYTES).unwrap_or(text).to_vec());
        let packed = Self {
            packed: ROOM.with_borrow_mut(|room| pack(text, dictionary, room)),
            length: u32::try_from(text.len()).unwrap_or(u32::MAX),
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
        let unpacked = DICTIONARY
            .get()
            .map(|with| decompress_with_dict(&self.packed, self.length as usize, with));
        // Nothing is unpacked but what was packed here.
        unpacked.and_then(Result::ok).unwrap_or_default()
    }

    /// The same, parsed.
    #[must_use]
    pub fn report(&self) -> InstanceReport {
        InstanceReport::parse(self.bytes())
    }
}

fn pack(text: &[u8], dictionary: &[u8], room: &mut Vec<u8>) -> Arc<[u8]> {
    room.resize(get_maximum_output_size(text.len()), 0);
    // It fails only without room.
    let length = compress_into_with_dict(text, room, dictionary).unwrap_or(0);
    let packed = room.get(..length).unwrap_or_default().into();
    if room.len() > 2 * DICTIONARY_BYTES {
        *room = Vec::new();
    }
    packed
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
