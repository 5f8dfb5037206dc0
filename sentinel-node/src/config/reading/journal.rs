//! Defines the journal that makes an in-place rewrite of the configuration file crash-safe.
//!
//! A file that is bind-mounted, or in a read-only directory, cannot be replaced by a rename. Before it is overwritten, the
//! new text is appended as comments with a checksum. The file is synced in each of these states:
//!
//! ```text
//! 1. old text, blank lines, journal of the new text     if this write is torn, the old text is intact
//! 2. new text, blank lines, journal of the new text     if this write is torn, the journal restores the new text
//! 3. new text
//! ```
//!
//! The next start therefore reads either the old text or the new one. The journal is in the file itself, because any other
//! location would be known only after reading the file.

/// Starts the journal's first line. The text's length and checksum follow.
const HEAD: &str = "#> sentinel-node is rewriting this file, which will be: ";
/// The prefix of each journaled line.
const MARK: &str = "#>|";

/// The two writes of an in-place rewrite. The journal starts after the end of the longer text.
pub(crate) struct Journaled {
    /// Step 1: padding and the journal, appended to the old text.
    pub(crate) tail: Vec<u8>,
    /// Step 2: the new text, written at offset 0 and padded up to the journal.
    pub(crate) head: Vec<u8>,
}

/// Plans the rewriting of a file of `old_len` bytes.
pub(crate) fn journaled(old_len: usize, new: &str) -> Journaled {
    let start = old_len.max(new.len());
    let mut tail = vec![b'\n'; start.saturating_sub(old_len)];
    let mut journal = format!("\n{HEAD}{} {:016x}\n", new.len(), checksum(new.as_bytes()));
    for line in new.split_inclusive('\n') {
        journal.push_str(MARK);
        journal.push_str(line);
    }
    if !new.ends_with('\n') {
        journal.push('\n');
    }
    tail.extend_from_slice(journal.as_bytes());
    let mut head = new.as_bytes().to_vec();
    head.resize(start, b'\n');
    Journaled { tail, head }
}

/// Recovers the text after an interrupted rewrite. Returns `None` if the file has no journal.
pub(crate) fn recover(bytes: &[u8]) -> Option<String> {
    let head = format!("\n{HEAD}");
    let at = bytes
        .windows(head.len())
        .rposition(|window| window == head.as_bytes())?;
    let (before, journal) = bytes.split_at_checked(at)?;
    Some(journal_text(journal, &head).unwrap_or_else(|| {
        // The journal is incomplete, so the old text has not been overwritten yet.
        let mut text = String::from_utf8_lossy(before).trim_end().to_owned();
        text.push('\n');
        text
    }))
}

/// The journaled text, if its length and checksum match.
fn journal_text(journal: &[u8], head: &str) -> Option<String> {
    let journal = std::str::from_utf8(journal).ok()?;
    let (first, rest) = journal.strip_prefix(head)?.split_once('\n')?;
    let (length, sum) = first.split_once(' ')?;
    let length: usize = length.parse().ok()?;
    let mut text = String::new();
    for line in rest.split_inclusive('\n') {
        text.push_str(line.strip_prefix(MARK)?);
    }
    let text = text.get(..length)?;
    let sum = u64::from_str_radix(sum, 16).ok()?;
    (checksum(text.as_bytes()) == sum).then(|| text.to_owned())
}

/// FNV-1a, which only has to detect torn writes, not tampering.
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "port 1\n# old\nsentinel monitor m 127.0.0.1 1 1\n";

    fn texts() -> [String; 3] {
        [
            "port 1\n# new\n".to_owned(),
            format!("{OLD}sentinel myid x\n# \u{e4} much longer than the old one\n"),
            "no line end".to_owned(),
        ]
    }

    #[test]
    fn every_torn_write_recovers_the_old_or_new_text() {
        for new in texts() {
            let plan = journaled(OLD.len(), &new);
            let mut file = OLD.as_bytes().to_vec();
            for cut in 0..=plan.tail.len() {
                let mut torn = file.clone();
                torn.extend_from_slice(&plan.tail[..cut]);
                let text = recover(&torn);
                let whole = cut == plan.tail.len();
                let is_old = text.as_deref().is_none_or(|text| text == OLD);
                assert!(if whole {
                    text.as_deref() == Some(&new)
                } else {
                    is_old || text.as_deref() == Some(&new)
                });
                if text.is_none() {
                    // Only blank lines and a partial comment were appended.
                    let added = String::from_utf8_lossy(&torn[OLD.len()..]).into_owned();
                    assert!(
                        added.trim().is_empty() || added.trim().starts_with("#"),
                        "{added}"
                    );
                }
            }
            file.extend_from_slice(&plan.tail);
            for cut in 0..=plan.head.len() {
                let mut torn = file.clone();
                torn[..cut].copy_from_slice(&plan.head[..cut]);
                assert_eq!(recover(&torn).as_ref(), Some(&new), "cut at {cut}");
                // Pages may reach the disk in any order.
                let mut torn = file.clone();
                torn[cut..plan.head.len()].copy_from_slice(&plan.head[cut..]);
                assert_eq!(recover(&torn).as_ref(), Some(&new), "begun at {cut}");
            }
            assert_eq!(recover(new.as_bytes()), None);
        }
    }

    #[test]
    fn damaged_journal_is_ignored() {
        let plan = journaled(OLD.len(), "port 2\n");
        let mut file = OLD.as_bytes().to_vec();
        file.extend_from_slice(&plan.tail);
        let end = file.len() - 3;
        file[end] ^= 1;
        assert_eq!(recover(&file).as_deref(), Some(OLD));
        for length in [1, usize::MAX] {
            let file = format!("{OLD}\n{HEAD}{length} 0\n{MARK}\u{e4}\n");
            assert_eq!(recover(file.as_bytes()).as_deref(), Some(OLD));
        }
    }
}
