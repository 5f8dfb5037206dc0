//! Reads configuration files within a size limit, and decodes them to text.

use std::io::Read;
use std::path::Path;

use super::load::os_text;

/// The limit for a configuration file, for all its includes together, and for an ACL file.
pub const MAX_FILE_BYTES: usize = 16 << 20;

/// The limit for a password file.
const MAX_PASSWORD_BYTES: usize = 4 << 10;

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
    decode(&read_file(path, limit)?)
}

/// The first line of a file, as a vault agent or a Kubernetes Secret provides it.
pub(crate) fn read_password(path: &Path) -> Result<String, String> {
    let text = std::fs::File::open(path)
        .map_err(|error| os_text(&error))
        .and_then(first_line);
    text.map_err(|why| format!("cannot read a password from {}: {why}", path.display()))
}

/// The first line of a short text. It must not be empty, because that would mean "no password".
pub(crate) fn first_line(source: impl Read) -> Result<String, String> {
    let bytes = read_limited(source, MAX_PASSWORD_BYTES)?;
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    match text.lines().next().unwrap_or_default() {
        _ if is_malformed => Err("it is not valid UTF-8".to_owned()),
        "" => Err("its first line is empty".to_owned()),
        line => Ok(line.to_owned()),
    }
}

/// Decodes UTF-8, or the encoding that a byte order mark names. A comment may be in any encoding.
///
/// # Errors
/// A directive is in another encoding.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // Concatenated files have a byte order mark on later lines too.
    let text = text.replace("\n\u{feff}", "\n");
    let is_damaged = |line: &str| {
        is_malformed
            && line.contains(char::REPLACEMENT_CHARACTER)
            && !line.trim_ascii_start().starts_with('#')
    };
    match text.lines().position(is_damaged) {
        Some(index) => Err(format!(
            "line {} is not valid UTF-8; save the file as UTF-8",
            index + 1
        )),
        None => Ok(text),
    }
}
