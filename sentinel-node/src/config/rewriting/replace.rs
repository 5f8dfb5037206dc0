//! Writes the configuration file so that a crash leaves either the old or the new text. The IO is blocking.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::io::Errno;

use super::atomic_replace;
use crate::config::reading::journal::journaled;
use crate::config::reading::load::os_text;
use crate::config::values::secret::secret_lines;

/// The mode of a newly created file: the one that Redis uses, without a umask.
const NEW_MODE: u32 = 0o644;

/// Checks that `path` is writable, as Redis Sentinel does at startup.
///
/// # Errors
/// Returns the OS error's text.
pub fn check_writable(path: &Path) -> Result<(), String> {
    rustix::fs::access(path, rustix::fs::Access::WRITE_OK).map_err(|error| os_text(&io::Error::from(error)))
}

/// Replaces the file by a rename, keeping its owner and mode. Falls back to writing in place if the file is bind-mounted,
/// its directory is not writable, or its owner cannot be preserved.
///
/// Fails with [`io::ErrorKind::Interrupted`] if the file no longer contains `old`: a slow disk leaves an operator time to save it.
pub(crate) fn replace(path: &Path, old: &[u8], text: &str) -> io::Result<()> {
    // Replace a symbolic link's target, not the link.
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_path_buf());
    let is_unchanged = || match fs::read(&target) {
        Ok(now) if now != old => Err(io::Error::new(
            io::ErrorKind::Interrupted,
            "another program is changing the file",
        )),
        _ => Ok(()),
    };
    let secrets = secret_lines(text);
    match atomic_replace::replace(
        &target,
        text.as_bytes(),
        (NEW_MODE, !secrets.is_empty()),
        is_unchanged,
    )
    .map_err(|(_, error)| error)
    {
        Err(error) if can_retry_in_place(&error) && target.exists() => {
            is_unchanged()?;
            protect_in_place(&target, old, &secrets)?;
            in_place(&target, text)
        }
        done => done,
    }
}

/// Only its owner can change a file's mode. Another user's file stays open to others, and must then not get any new secret.
fn protect_in_place(target: &Path, old: &[u8], secrets: &[Vec<String>]) -> io::Result<()> {
    if secrets.is_empty() || atomic_replace::close_to_others(fs::File::open(target)?).is_ok() {
        return Ok(());
    }
    let exposed = secret_lines(&String::from_utf8_lossy(old));
    // A rewrite replaces a user's password by its hash.
    let is_exposed = |new: &Vec<String>| {
        exposed.iter().any(|old| {
            old == new || old.first().is_some_and(|word| word == "user") && old.get(..2) == new.get(..2)
        })
    };
    match secrets.iter().all(is_exposed) {
        true => Ok(()),
        false => Err(io::Error::other(
            "it would get a password, but all users can read it: run 'chmod o= FILE', or make this process its owner",
        )),
    }
}

/// Whether a single file is mounted at this path, as when containers are given one file of their host.
pub(crate) fn is_mount_point(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    statx(CWD, path, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

fn can_retry_in_place(error: &io::Error) -> bool {
    let errors = [Errno::ACCESS, Errno::PERM, Errno::ROFS, Errno::BUSY, Errno::XDEV];
    Errno::from_io_error(error).is_some_and(|error| errors.contains(&error))
}

/// Overwrites the file in the steps that `reading::journal` describes.
fn in_place(target: &Path, text: &str) -> io::Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(target)?;
    let old_len = file.metadata()?.len();
    let plan = journaled(usize::try_from(old_len).unwrap_or(usize::MAX), text);
    let written = file
        .write_all_at(&plan.tail, old_len)
        .and_then(|()| file.sync_all());
    if let Err(error) = written {
        // The disk is probably full. The old text is intact, so remove the partial journal.
        let _ = file.set_len(old_len);
        return Err(error);
    }
    file.write_all_at(&plan.head, 0)?;
    file.sync_all()?;
    file.set_len(u64::try_from(text.len()).unwrap_or(u64::MAX))?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    use super::*;

    fn read(path: &Path) -> (String, u32) {
        let mode = fs::metadata(path).unwrap().permissions().mode() & 0o7777;
        (fs::read_to_string(path).unwrap(), mode)
    }

    #[test]
    fn replace_keeps_the_mode_and_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sentinel.conf");
        replace(&path, b"", "a\n").unwrap();
        assert_eq!(read(&path), ("a\n".to_owned(), NEW_MODE));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        fs::write(dir.path().join("sentinel.conf.new"), "left").unwrap();
        let link = dir.path().join("link.conf");
        std::os::unix::fs::symlink(&path, &link).unwrap();
        replace(&link, b"a\n", "b\n").unwrap();
        let outdated = replace(&link, b"a\n", "c\n").unwrap_err();
        assert_eq!(outdated.kind(), io::ErrorKind::Interrupted);
        assert_eq!(read(&path), ("b\n".to_owned(), 0o640));
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }

    #[test]
    fn in_place_write_keeps_the_inode() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sentinel.conf");
        for (old, new) in [
            ("long old text\n", "new\n"),
            ("old\n", "a much longer new text\n"),
        ] {
            fs::write(&path, old).unwrap();
            let inode = fs::metadata(&path).unwrap().ino();
            in_place(&path, new).unwrap();
            assert_eq!(read(&path).0, new);
            assert_eq!(fs::metadata(&path).unwrap().ino(), inode);
        }
    }

    #[test]
    fn an_error_leaves_the_old_text() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("folder").join("sentinel.conf");
        assert!(replace(&path, b"", "a\n").is_err());
        assert!(!can_retry_in_place(&io::Error::from(Errno::NOSPC)));
        assert!(can_retry_in_place(&io::Error::from(Errno::BUSY)));
    }
}
