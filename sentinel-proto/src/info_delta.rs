//! Compresses a cached `INFO` reply as a delta against a *pattern*, which is a sample reply from any server. Most lines are
//! identical on all servers, and most others differ only after the colon.
//!
//! A general compressor would rediscover this for every reply, which costs 5% of a node's CPU time with thousands of servers.
//!
//! A delta is a sequence of pieces. Each has three `u16` values (offset in the pattern, bytes to copy from there, number of
//! literal bytes), followed by the literal bytes. Deltas are never written to disk or sent, so the format may change.

use std::collections::BTreeMap;

/// A longer pattern is truncated to this size.
const PATTERN_BYTES: usize = 16 * 1024;
/// How many bytes are compared at a time.
const STRIDE: usize = 32;

/// The sample `INFO` reply against which deltas are encoded.
#[derive(Debug)]
pub struct Pattern {
    text: Vec<u8>,
    /// Maps each line's key to the line's offset in `text`.
    lines: BTreeMap<Vec<u8>, usize>,
}

impl Pattern {
    /// Indexes a sample reply. Any text works, but a typical one gives shorter deltas.
    #[must_use]
    pub fn new(text: &[u8]) -> Self {
        let text = text.get(..PATTERN_BYTES).unwrap_or(text);
        let starts = memchr::memchr_iter(b'\n', text).map(|end| end.saturating_add(1));
        let lines = starts.map(|start| (key(after(text, start)).to_vec(), start));
        Self {
            text: text.to_vec(),
            lines: lines.collect(),
        }
    }

    /// Encodes `text`. In the worst case, this adds six bytes per line.
    #[must_use]
    pub fn delta(&self, mut text: &[u8]) -> Vec<u8> {
        let (mut delta, mut from) = (Vec::with_capacity(1_024), 0);
        while !text.is_empty() {
            let copy_len = common_length(text, after(&self.text, from));
            let rest = after(text, copy_len);
            let literal_len = line_length(rest).min(u16::MAX.into());
            for number in [from, copy_len, literal_len] {
                delta.extend(u16::try_from(number).unwrap_or(u16::MAX).to_le_bytes());
            }
            delta.extend_from_slice(rest.get(..literal_len).unwrap_or_default());
            text = after(rest, literal_len);
            from = self.find_line(key(text), from.saturating_add(copy_len));
        }
        delta
    }

    /// Finds the offset of the line with the key `wanted`. It is usually the next line after `position`.
    fn find_line(&self, wanted: &[u8], position: usize) -> usize {
        let next = position.saturating_add(line_length(after(&self.text, position)));
        match after(&self.text, next).starts_with(wanted) {
            true => next,
            false => self.lines.get(wanted).copied().unwrap_or(next),
        }
    }

    /// Decodes a delta into exactly the original text.
    #[must_use]
    pub fn text(&self, mut delta: &[u8]) -> Vec<u8> {
        let mut text = Vec::new();
        while let Some(([a, b, c, d, e, f], rest)) = delta.split_first_chunk() {
            let [from, copy_len, literal_len] =
                [[*a, *b], [*c, *d], [*e, *f]].map(|two| u16::from_le_bytes(two).into());
            text.extend_from_slice(after(&self.text, from).get(..copy_len).unwrap_or_default());
            text.extend_from_slice(rest.get(..literal_len).unwrap_or_default());
            delta = after(rest, literal_len);
        }
        text
    }
}

fn after(bytes: &[u8], count: usize) -> &[u8] {
    bytes.get(count..).unwrap_or_default()
}

/// The length of the first line, including its line feed.
fn line_length(text: &[u8]) -> usize {
    memchr::memchr(b'\n', text).map_or(text.len(), |end| end.saturating_add(1))
}

/// The first line, up to and including its colon.
fn key(text: &[u8]) -> &[u8] {
    let end = memchr::memchr2(b':', b'\n', text);
    end.and_then(|end| text.get(..=end)).unwrap_or(text)
}

fn common_length(one: &[u8], other: &[u8]) -> usize {
    let strides = one.chunks_exact(STRIDE).zip(other.chunks_exact(STRIDE));
    let matched = strides.take_while(|(a, b)| a == b).count().saturating_mul(STRIDE);
    let bytes = after(one, matched).iter().zip(after(other, matched));
    matched.saturating_add(bytes.take_while(|(a, b)| a == b).count())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn added_removed_and_changed_lines_give_a_small_delta() {
        let lines =
            |range: std::ops::Range<u32>| range.map(|n| format!("field_{n}:{n}\r\n")).collect::<String>();
        let pattern = [lines(0..100), "role:master\r\n".into(), lines(100..300)].concat();
        let text = [
            lines(0..100),
            "role:slave\r\nmaster_port:1\r\n".into(),
            lines(150..300),
        ]
        .concat();
        let pattern = Pattern::new(pattern.as_bytes());
        let delta = pattern.delta(text.as_bytes());
        assert!(delta.len() < 50, "{}", delta.len());
        assert_eq!(pattern.text(&delta), text.as_bytes());
    }

    #[test]
    fn very_long_lines_and_texts_round_trip() {
        for text in [vec![b'x'; 200_000], b"a:1\r\n".repeat(40_000)] {
            let pattern = Pattern::new(&text);
            assert_eq!(pattern.text(&pattern.delta(&text)), text);
        }
    }

    proptest! {
        #[test]
        fn any_text_round_trips(pattern in "[ab:\n]{0,200}", kept in 0..200usize, tail in "[ab:\né]{0,200}") {
            let text = [&pattern[..kept.min(pattern.len())], &tail].concat();
            let pattern = Pattern::new(pattern.as_bytes());
            prop_assert_eq!(pattern.text(&pattern.delta(text.as_bytes())), text.as_bytes());
        }
    }
}
