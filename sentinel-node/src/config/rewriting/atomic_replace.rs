//! Replaces a file atomically by renaming a temporary file over it, so a reader sees the old or the new contents even after
//! a crash. The IO is blocking.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Mode};
use rustix::io::Errno;
use rustix::process::{Gid, Uid, getegid, geteuid, getgroups};

/// The suffix of the temporary file.
const TEMP_SUFFIX: &str = ".new";

/// The step that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Creating the temporary file.
    Open,
    /// Writing it, and copying the target's owner and mode.
    Write,
    /// Renaming it over the target.
    Rename,
    /// Syncing the directory. The file has been replaced, but a power failure may undo that.
    SyncDir,
}

/// The permissions of users who are neither the owner nor in the group.
const OTHERS: u32 = 0o007;

/// Takes a regular file's permissions from users outside its group, before it gets a secret.
pub(crate) fn close_to_others(file: impl std::os::fd::AsFd) -> io::Result<()> {
    let mode = rustix::fs::fstat(&file)?.st_mode;
    if FileType::from_raw_mode(mode) == FileType::RegularFile && mode & OTHERS != 0 {
        rustix::fs::fchmod(&file, Mode::from_raw_mode(mode & !OTHERS))?;
    }
    Ok(())
}

/// Replaces `target`, keeping its owner and mode, or creates it with `new_mode`. If the text `has_secrets`, others lose their
/// access. `last_check` runs after the slow steps, just before the rename.
///
/// # Errors
/// Returns the step and the OS error. Before `Step::SyncDir`, the target is untouched and the temporary file is removed.
pub(crate) fn replace(
    target: &Path,
    text: &[u8],
    (new_mode, has_secrets): (u32, bool),
    last_check: impl Fn() -> io::Result<()>,
) -> Result<(), (Step, io::Error)> {
    let at = |step: Step| move |error: io::Error| (step, error);
    let mut name = target.as_os_str().to_owned();
    name.push(TEMP_SUFFIX);
    let temp_path = PathBuf::from(name);
    // A killed process may have left one behind.
    let _ = fs::remove_file(&temp_path);
    // The text may contain passwords, so the file is private until it gets the target's mode.
    let mut options = OpenOptions::new();
    let options = options.write(true).create_new(true).mode(0o600);
    let file = options.open(&temp_path).map_err(at(Step::Open))?;
    let done = fill(file, target, text, (new_mode, has_secrets))
        .and_then(|()| last_check())
        .map_err(at(Step::Write))
        .and_then(|()| fs::rename(&temp_path, target).map_err(at(Step::Rename)));
    if done.is_err() {
        let _ = fs::remove_file(&temp_path);
        return done;
    }
    let folder = target.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = File::open(folder.unwrap_or(Path::new("."))).and_then(|folder| folder.sync_all());
    folder.map_err(at(Step::SyncDir))
}

fn fill(mut file: File, target: &Path, text: &[u8], (new_mode, has_secrets): (u32, bool)) -> io::Result<()> {
    let mode = match fs::metadata(target) {
        Ok(old) => {
            let new = file.metadata()?;
            keep_owner(&file, (new.uid(), new.gid()), (old.uid(), old.gid()))?;
            old.mode() & 0o7777
        }
        Err(_) => new_mode,
    };
    file.set_permissions(Permissions::from_mode(if has_secrets {
        mode & !OTHERS
    } else {
        mode
    }))?;
    file.write_all(text)?;
    file.sync_all()
}

/// Avoids calling `fchown` when the kernel would refuse it, because the sandbox of Debian's `redis-sentinel.service` kills
/// a process that makes the call.
fn keep_owner(file: &File, new: (u32, u32), old: (u32, u32)) -> io::Result<()> {
    if new == old {
        return Ok(());
    }
    let mut groups = getgroups()?;
    groups.push(getegid());
    if !may_chown(geteuid(), &groups, new, old) {
        return Err(Errno::PERM.into());
    }
    fchown(file, Some(old.0), Some(old.1))
}

/// The rule of chown(2): root may set any owner, and other users only one of their own groups. The pairs are `(uid, gid)`.
fn may_chown(me: Uid, groups: &[Gid], from: (u32, u32), to: (u32, u32)) -> bool {
    me.is_root() || (from.0 == to.0 && groups.iter().any(|group| group.as_raw() == to.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ownership_check_matches_chown_rules() {
        let groups = [101, 7].map(Gid::from_raw);
        let redis = Uid::from_raw(100);
        assert!(may_chown(redis, &groups, (100, 101), (100, 7)));
        assert!(!may_chown(redis, &groups, (100, 101), (100, 0)));
        assert!(!may_chown(redis, &groups, (100, 101), (0, 101)));
        assert!(may_chown(Uid::ROOT, &[], (0, 0), (100, 101)));
    }
}
