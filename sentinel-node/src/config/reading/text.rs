//! Reads configuration files within a size limit, and decodes them to text.

use std::io::Read;
use std::path::Path;

use super::load::os_text;

/// The limit for a configuration file, for all its includes together, and for an ACL file.
pub const MAX_FILE_BYTES: usize = 16 << 20;

/// Reads to the end.
///
/// # Errors
/// Reading failed, or there are more than `limit` bytes.
pub fn read_limited(source: impl Read, limit: usize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    source
        .take(limit as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| os_text(&error))?;
    if bytes.len() <= limit {
        return Ok(bytes);
    }
    let size = if limit < 1 << 20 {
        format!("{} KiB", limit >> 10)
    } else {
        format!("{} MiB", limit >> 20)
    };
    Err(format!(
        "it is larger than the limit of {size}; check the path, or shorten the file"
    ))
}

pub(crate) fn read_file(path: &Path, limit: usize) -> Result<Vec<u8>, String> {
    read_limited(std::fs::File::open(path).map_err(|error| os_text(&error))?, limit)
}

pub(crate) fn read_text(path: &Path, limit: usize) -> Result<String, String> {
    decode(read_file(path, limit)?)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. Comments in another encoding are read as Latin-1.
///
/// # Errors
/// A directive is in another encoding.
pub fn decode(bytes: Vec<u8>) -> Result<String, String> {
    match &bytes[..] {
        [0xff, 0xfe, rest @ ..] => return utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => return utf16(rest, u16::from_be_bytes),
        _ => {}
    }
    let mut text = String::with_capacity(bytes.len());
    for (number, line) in (1..).zip(bytes.split_inclusive(|byte| *byte == b'\n')) {
        // Concatenated files have a byte order mark on later lines too.
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        match std::str::from_utf8(line) {
            Ok(line) => text.push_str(line),
            Err(_) if line.trim_ascii_start().starts_with(b"#") => {
                text.extend(line.iter().copied().map(char::from))
            }
            Err(_) => {
                return Err(format!(
                    "line {number} is not valid UTF-8; save the file as UTF-8"
                ));
            }
        }
    }
    Ok(text)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, odd) = bytes.as_chunks();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.ok()
        .filter(|_| odd.is_empty())
        .ok_or_else(|| "it is not valid UTF-16; save the file as UTF-8".to_owned())
}
