//! Reads and writes *sealed* files: small files with a checksum, which are replaced atomically through a synced temporary file.
//!
//! ```text
//! magic "SoRf" | kind: 4 bytes | length: u32 LE | payload | crc32 of all before: u32 LE
//! ```
//!
//! * A crash at any point leaves the old file or the new one, and at most a `.tmp` that the next start removes.
//! * A file that fails its check is an error that names the path; it is never overwritten by reading code.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::error::OpenError;

const MAGIC: [u8; 4] = *b"SoRf";
const HEADER_BYTES: usize = 12;
const CRC_BYTES: usize = 4;
/// No sealed file is larger; checked before reading it into memory.
const MAX_FILE_BYTES: u64 = 256 * 1024 * 1024;

/// What a sealed file holds; part of the file, so that a renamed file is not taken for another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Identity of the node: `myid` and key.
    Identity,
    /// The active generation.
    Current,
    /// The settings of an unjoined node.
    Unjoined,
    /// The node's identity in layout 2: `myid` and Raft ID.
    OldIdentity,
    /// The cluster ID in layout 2.
    OldClusterId,
    /// The start counter.
    Boot,
    /// A small named value of this node that is not replicated.
    Fact,
    /// A snapshot of the state machine.
    Snapshot,
}

impl Kind {
    fn tag(self) -> [u8; 4] {
        match self {
            Self::Identity => *b"keys",
            Self::Current => *b"curr",
            Self::Unjoined => *b"lone",
            Self::OldIdentity => *b"iden",
            Self::OldClusterId => *b"grou",
            Self::Boot => *b"boot",
            Self::Fact => *b"fact",
            Self::Snapshot => *b"snap",
        }
    }
}

/// Adds header and checksum to a payload.
pub(crate) fn seal(kind: Kind, payload: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(payload.len())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "more than 4 GiB in one file"))?;
    let mut bytes = Vec::with_capacity(HEADER_BYTES + payload.len() + CRC_BYTES);
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&kind.tag());
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(payload);
    bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
    Ok(bytes)
}

/// Checks header and checksum; the error is the reason as text.
pub(crate) fn unseal(kind: Kind, bytes: &[u8]) -> Result<&[u8], String> {
    if bytes.len() < HEADER_BYTES + CRC_BYTES {
        return Err(format!("only {} bytes long, cut off", bytes.len()));
    }
    let (content, crc) = bytes.split_at(bytes.len() - CRC_BYTES);
    let (header, payload) = content.split_at(HEADER_BYTES);
    if header[..4] != MAGIC {
        return Err("not a file of Sentinel on Raft".to_owned());
    }
    if header[4..8] != kind.tag() {
        return Err("its contents do not match its name".to_owned());
    }
    if header[8..12] != (payload.len() as u64).to_le_bytes()[..4] {
        return Err("cut off or extended".to_owned());
    }
    if crc32fast::hash(content).to_le_bytes() != *crc {
        return Err("checksum does not match, damaged".to_owned());
    }
    Ok(payload)
}

/// Reads a sealed file; `None` when there is none.
pub(crate) fn read(path: &Path, kind: Kind) -> Result<Option<Vec<u8>>, OpenError> {
    let Some(bytes) = read_whole(path)? else {
        return Ok(None);
    };
    let payload = unseal(kind, &bytes).map_err(|reason| OpenError::Corrupt {
        path: path.to_path_buf(),
        reason,
    })?;
    Ok(Some(payload.to_vec()))
}

/// Whether the file exists and its header names this kind. The checksum is not verified.
pub(crate) fn is_of_kind(path: &Path, kind: Kind) -> Result<bool, OpenError> {
    let bytes = read_whole(path)?;
    Ok(bytes.is_some_and(|bytes| bytes.starts_with(&MAGIC) && bytes.get(4..8) == Some(&kind.tag()[..])))
}

/// Reads a file of bounded size, header and checksum included; `None` when there is none.
pub(crate) fn read_whole(path: &Path) -> Result<Option<Vec<u8>>, OpenError> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(OpenError::from_io(path, e)),
    };
    let io_error = |e| OpenError::from_io(path, e);
    let length = file.metadata().map_err(io_error)?.len();
    if length > MAX_FILE_BYTES {
        return Err(OpenError::Corrupt {
            path: path.to_path_buf(),
            reason: format!("{length} bytes exceed the limit for this file"),
        });
    }
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(io_error)?;
    Ok(Some(bytes))
}

/// Reads an encoded value from a sealed file; `None` when there is none.
pub(crate) fn read_value<T: DeserializeOwned>(path: &Path, kind: Kind) -> Result<Option<T>, OpenError> {
    let Some(bytes) = read(path, kind)? else {
        return Ok(None);
    };
    let value = codec::decode(&bytes).map_err(|e| OpenError::undecodable(path, &e))?;
    Ok(Some(value))
}

/// Writes a value as [`write`] does.
pub(crate) fn write_value<T: Serialize>(path: &Path, kind: Kind, value: &T) -> Result<(), OpenError> {
    let bytes = codec::encode(value)
        .map_err(|e| OpenError::from_io(path, io::Error::new(io::ErrorKind::InvalidInput, e)))?;
    write(path, kind, &bytes)
}

/// Writes a sealed file durably and atomically: when this returns `Ok` it survives a power loss.
pub(crate) fn write(path: &Path, kind: Kind, payload: &[u8]) -> Result<(), OpenError> {
    let bytes = seal(kind, payload).map_err(|e| OpenError::from_io(path, e))?;
    write_whole(path, &bytes)
}

/// Writes raw bytes durably and atomically, without adding a header.
pub(crate) fn write_whole(path: &Path, bytes: &[u8]) -> Result<(), OpenError> {
    Staged::new(path, bytes)?.commit()
}

/// Begins to write a sealed file. A full disk fails this step, and not [`Staged::commit`].
pub(crate) fn stage(path: &Path, kind: Kind, payload: &[u8]) -> Result<Staged, OpenError> {
    Staged::new(
        path,
        &seal(kind, payload).map_err(|e| OpenError::from_io(path, e))?,
    )
}

/// A file's next content, written under its temporary name and not yet synced. The next start removes one that is never committed.
#[derive(Debug)]
pub(crate) struct Staged {
    path: PathBuf,
    file: File,
}

impl Staged {
    fn new(path: &Path, bytes: &[u8]) -> Result<Self, OpenError> {
        let mut options = OpenOptions::new();
        let opened = options
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(temp_path(path));
        let written = opened.and_then(|mut file| file.write_all(bytes).map(|()| file));
        let file = written.map_err(|e| discard(path, e))?;
        Ok(Self {
            path: path.to_path_buf(),
            file,
        })
    }

    /// Replaces the file durably and atomically.
    pub(crate) fn commit(self) -> Result<(), OpenError> {
        let path = &self.path;
        let renamed = self
            .file
            .sync_all()
            .and_then(|()| fs::rename(temp_path(path), path));
        renamed.map_err(|e| discard(path, e))?;
        sync_parent(path).map_err(|e| OpenError::from_io(path, e))
    }
}

fn discard(path: &Path, error: io::Error) -> OpenError {
    // Best effort: the next start removes what is left.
    let _ = fs::remove_file(temp_path(path));
    OpenError::from_io(path, error)
}

/// Where a file is written before it is renamed.
pub(crate) fn temp_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    PathBuf::from(name)
}

/// Makes a rename or a new file in the parent directory durable.
pub(crate) fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all(),
        _ => File::open(".")?.sync_all(),
    }
}

/// Durably creates a directory with mode 0700, unless it exists.
pub(crate) fn create_dir(path: &Path) -> Result<(), OpenError> {
    match fs::DirBuilder::new().mode(0o700).create(path) {
        Ok(()) => sync_parent(path).map_err(|e| OpenError::from_io(path, e)),
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        Err(e) => Err(OpenError::from_io(path, e)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files of earlier releases use the CRC-32 of IEEE 802.3.
    #[test]
    fn the_checksum_matches_earlier_releases() {
        let file = b"SoRfsnap\x03\0\0\0abc\xaa\x7b\xec\x88";
        assert_eq!(seal(Kind::Snapshot, b"abc").unwrap(), file);
    }

    #[test]
    fn a_write_is_read_back_and_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("fact");
        assert!(read(&path, Kind::Fact).unwrap().is_none());
        write(&path, Kind::Fact, b"one").unwrap();
        write(&path, Kind::Fact, b"two").unwrap();
        assert_eq!(read(&path, Kind::Fact).unwrap().unwrap(), b"two");
        assert!(!temp_path(&path).exists());
    }

    #[test]
    fn every_flipped_byte_and_every_truncation_is_detected() {
        let whole = seal(Kind::Boot, b"some payload").unwrap();
        assert_eq!(unseal(Kind::Boot, &whole), Ok(&b"some payload"[..]));
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 0x20;
            assert!(unseal(Kind::Boot, &damaged).is_err(), "byte {at} flipped");
            assert!(unseal(Kind::Boot, &whole[..at]).is_err(), "cut at {at}");
        }
        assert!(unseal(Kind::Fact, &whole).is_err(), "another kind");
    }
}
