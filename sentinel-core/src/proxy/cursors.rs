//! Tags scan cursors with the server process that made them, because a cursor skips elements on any other.
//!
//! A scan may repeat elements, so a cursor with another process's tag starts again at 0. The tag travels in the cursor, and so
//! reaches every connection and every proxy. A tagged cursor stays below 2^53, for clients whose integers are doubles.

use std::collections::VecDeque;

use sentinel_proto::resp::ReplyScanner;

use super::parse;

/// A server's own cursor is an index into a hash table.
const CURSOR_BITS: u32 = 33;
const TAG_BITS: u32 = 20;
/// The start of a reply that has room for any cursor that can be tagged.
const HEAD_BYTES: usize = 32;

/// Identifies a server process in its cursors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CursorTag(u64);

impl Default for CursorTag {
    fn default() -> Self {
        Self(1)
    }
}

impl CursorTag {
    /// The tag for a name of the process, such as its run ID. Every proxy must get the same result.
    #[must_use]
    pub fn of(name: &[u8]) -> Self {
        let [a, b, c, d, ..] = sha1_smol::Sha1::from(name).digest().bytes();
        Self(u64::from(u32::from_be_bytes([a, b, c, d]) >> (u32::BITS - TAG_BITS)).max(1))
    }

    /// Replaces a client's cursor with the one for this server. Other kinds of cursor, such as those of Kvrocks, stay.
    pub(super) fn remove(self, word: &mut Vec<u8>) {
        if let Some(cursor) = parse::<u64>(word).filter(|cursor| cursor >> (CURSOR_BITS + TAG_BITS) == 0) {
            let own = (cursor >> CURSOR_BITS == self.0).then_some(cursor % (1 << CURSOR_BITS));
            *word = own.unwrap_or(0).to_string().into_bytes();
        }
    }

    /// Appends the start of a scan's reply. Returns whether the scan continues with a tagged cursor.
    fn add(self, head: &[u8], out: &mut Vec<u8>) -> bool {
        let mut lines = head.splitn(4, |byte| *byte == b'\n');
        let cursor = match [lines.next(), lines.next(), lines.next()] {
            [Some(b"*2\r"), Some([b'$', ..]), Some([digits @ .., b'\r'])] if digits.len() <= 10 => {
                parse::<u64>(digits)
            }
            _ => None,
        };
        let cursor = cursor.filter(|cursor| (1..1 << CURSOR_BITS).contains(cursor));
        let Some((cursor, rest)) = cursor.zip(lines.next()) else {
            out.extend_from_slice(head);
            return false;
        };
        let tagged = (self.0 << CURSOR_BITS | cursor).to_string();
        out.extend(format!("*2\r\n${}\r\n{tagged}\r\n", tagged.len()).bytes());
        out.extend_from_slice(rest);
        true
    }
}

/// The commands of a transaction: their number, and which of them are scans.
#[derive(Debug, Default)]
pub(super) struct Queued {
    count: u64,
    scans: VecDeque<u64>,
}

impl Queued {
    pub(super) fn push(&mut self, is_scan: bool) {
        self.scans.extend(is_scan.then_some(self.count));
        self.count += 1;
    }

    /// Ends the transaction. `None` if its reply has no cursor.
    pub(super) fn take(&mut self) -> Option<Box<Tagger>> {
        let Self { count, scans } = std::mem::take(self);
        (!scans.is_empty()).then(|| {
            Box::new(Tagger {
                header: format!("*{count}\r\n").into_bytes().into(),
                scans,
                ..Tagger::default()
            })
        })
    }
}

/// Tags the cursors in one reply, as its pieces arrive.
#[derive(Debug, Default)]
pub(super) struct Tagger {
    /// What is left of the first line of `EXEC`'s reply.
    header: VecDeque<u8>,
    /// The positions of the values that answer a scan, and whose cursor has not passed yet.
    scans: VecDeque<u64>,
    position: u64,
    values: ReplyScanner,
    /// The start of the current value, while it is withheld.
    head: Vec<u8>,
    /// The last scan has not finished.
    pub(super) is_scanning: bool,
}

impl Tagger {
    /// For the reply to a scan outside a transaction.
    pub(super) fn for_scan() -> Box<Self> {
        Box::new(Self {
            scans: [0].into(),
            ..Self::default()
        })
    }

    pub(super) fn pass(&mut self, mut piece: &[u8], tag: CursorTag, out: &mut Vec<u8>) {
        while let (Some((byte, rest)), Some(expected)) = (piece.split_first(), self.header.front()) {
            if byte != expected {
                // The transaction has failed.
                *self = Self::default();
                break;
            }
            out.extend(self.header.pop_front());
            piece = rest;
        }
        while let Some(&scan) = self.scans.front().filter(|_| !piece.is_empty()) {
            let before = piece;
            // The connection's own scanner has accepted these bytes.
            let has_ended = self.values.scan(&mut piece).unwrap_or(true);
            let part = &before[..before.len() - piece.len()];
            if scan != self.position {
                out.extend_from_slice(part);
            } else {
                self.head.extend_from_slice(part);
                if has_ended || self.head.len() >= HEAD_BYTES {
                    self.is_scanning = tag.add(&std::mem::take(&mut self.head), out);
                    self.scans.pop_front();
                }
            }
            self.position += u64::from(has_ended);
        }
        out.extend_from_slice(piece);
    }
}
