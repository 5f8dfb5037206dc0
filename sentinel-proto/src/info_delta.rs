//! An INFO as what it has other than a pattern, which is the INFO of some server: most lines are the same everywhere, and most others up
//! to their colon.
//!
//! A general compressor finds that out anew for each text, which was a twentieth of a node's CPU with thousands of servers.
//!
//! A delta is a row of pieces: three numbers of two bytes (from where in the pattern, how many bytes of it, how many of its own), and
//! then its own bytes. Of this process: it is neither stored nor sent.

use std::collections::BTreeMap;

/// Of a longer pattern only the beginning counts.
const PATTERN_BYTES: usize = 16 * 1024;
/// Bytes are compared so many at a time.
const STRIDE: usize = 32;

/// See the module's description.
#[derive(Debug)]
pub struct Pattern {
    text: Vec<u8>,
    /// Where the line with that key begins.
    lines: BTreeMap<Vec<u8>, usize>,
}

impl Pattern {
    /// Any text will do; one like the others keeps their deltas short.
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

    /// At most six bytes for each line longer than `text`.
    #[must_use]
    pub fn delta(&self, mut text: &[u8]) -> Vec<u8> {
        let (mut delta, mut from) = (Vec::with_capacity(1_024), 0);
        while !text.is_empty() {
            let same = common_length(text, after(&self.text, from));
            let rest = after(text, same);
            let own = line_length(rest).min(u16::MAX.into());
            for number in [from, same, own] {
                delta.extend(u16::try_from(number).unwrap_or(u16::MAX).to_le_bytes());
            }
            delta.extend_from_slice(rest.get(..own).unwrap_or_default());
            text = after(rest, own);
            from = self.place_of(key(text), from.saturating_add(same));
        }
        delta
    }

    /// Of the line with that key; mostly it is the one after the place `left`.
    fn place_of(&self, wanted: &[u8], left: usize) -> usize {
        let next = left.saturating_add(line_length(after(&self.text, left)));
        match after(&self.text, next).starts_with(wanted) {
            true => next,
            false => self.lines.get(wanted).copied().unwrap_or(next),
        }
    }

    /// The text that a delta was made of, byte for byte.
    #[must_use]
    pub fn text(&self, mut delta: &[u8]) -> Vec<u8> {
        let mut text = Vec::new();
        while let Some(([a, b, c, d, e, f], rest)) = delta.split_first_chunk() {
            let [from, same, own] = [[*a, *b], [*c, *d], [*e, *f]].map(|two| u16::from_le_bytes(two).into());
            text.extend_from_slice(after(&self.text, from).get(..same).unwrap_or_default());
            text.extend_from_slice(rest.get(..own).unwrap_or_default());
            delta = after(rest, own);
        }
        text
    }
}

fn after(bytes: &[u8], count: usize) -> &[u8] {
    bytes.get(count..).unwrap_or_default()
}

/// With its end.
fn line_length(text: &[u8]) -> usize {
    memchr::memchr(b'\n', text).map_or(text.len(), |end| end.saturating_add(1))
}

/// The first line, up to and with its colon.
fn key(text: &[u8]) -> &[u8] {
    let end = memchr::memchr2(b':', b'\n', text);
    end.and_then(|end| text.get(..=end)).unwrap_or(text)
}

fn common_length(one: &[u8], other: &[u8]) -> usize {
    let strides = one.chunks_exact(STRIDE).zip(other.chunks_exact(STRIDE));
    let far = strides.take_while(|(a, b)| a == b).count().saturating_mul(STRIDE);
    let bytes = after(one, far).iter().zip(after(other, far));
    far.saturating_add(bytes.take_while(|(a, b)| a == b).count())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn lines_that_come_go_and_change_cost_what_they_have_of_their_own() {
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
    fn a_line_may_be_longer_than_a_piece_and_a_text_than_the_pattern() {
        for text in [vec![b'x'; 200_000], b"a:1\r\n".repeat(40_000)] {
            let pattern = Pattern::new(&text);
            assert_eq!(pattern.text(&pattern.delta(&text)), text);
        }
    }

    proptest! {
        #[test]
        fn any_text_comes_back(pattern in "[ab:\n]{0,200}", kept in 0..200usize, tail in "[ab:\né]{0,200}") {
            let text = [&pattern[..kept.min(pattern.len())], &tail].concat();
            let pattern = Pattern::new(pattern.as_bytes());
            prop_assert_eq!(pattern.text(&pattern.delta(text.as_bytes())), text.as_bytes());
        }
    }
}
