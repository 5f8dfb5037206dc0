//! Notices when files that another program provides, such as certificates and passwords, should be read again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// A change must be stable for two polls, so that a file is not read half written, and a certificate and its key are loaded
/// together even if they are replaced one after the other.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// Each file's modification time and a fingerprint of its inode and size, or `None` if it is inaccessible.
type FileStates = Vec<(PathBuf, Option<(SystemTime, u64)>)>;

/// Watches files, and the files in directories.
pub(crate) struct FileChanges {
    paths: Vec<PathBuf>,
    hangup: Signal,
    /// As last reported.
    reported: FileStates,
    /// At the last poll.
    polled: FileStates,
}

impl FileChanges {
    /// Fails if the SIGHUP handler cannot be installed.
    pub(crate) fn new(paths: Vec<PathBuf>) -> std::io::Result<Self> {
        let hangup = signal(SignalKind::hangup())?;
        Ok(Self {
            paths,
            hangup,
            reported: Vec::new(),
            polled: Vec::new(),
        })
    }

    /// Takes the files' present state for the one that was read.
    pub(crate) async fn start(&mut self) {
        self.reported = stat_files(self.paths.clone()).await;
    }

    /// Waits for the next poll. Returns true on SIGHUP, and once for each change.
    pub(crate) async fn poll(&mut self) -> bool {
        let got_sighup = tokio::time::timeout(POLL_EVERY, self.hangup.recv())
            .await
            .is_ok_and(|signal| signal.is_some());
        let before = std::mem::replace(&mut self.polled, stat_files(self.paths.clone()).await);
        let is_due = got_sighup || self.polled != self.reported && self.polled == before;
        if is_due {
            self.reported.clone_from(&self.polled);
        }
        is_due
    }
}

async fn stat_files(paths: Vec<PathBuf>) -> FileStates {
    let task = tokio::task::spawn_blocking(move || {
        let mut states = Vec::new();
        for path in paths {
            // Writing a file in place does not change its directory's metadata, so check each file too.
            let inside = if path.is_dir() {
                std::fs::read_dir(&path)
                    .into_iter()
                    .flatten()
                    .flatten()
                    .map(|entry| entry.path())
                    .collect()
            } else {
                BTreeSet::new()
            };
            for path in std::iter::once(path).chain(inside) {
                let state = state(&path);
                states.push((path, state));
            }
        }
        states
    });
    task.await.unwrap_or_default()
}

fn state(path: &Path) -> Option<(SystemTime, u64)> {
    use std::os::unix::fs::MetadataExt as _;
    let metadata = std::fs::metadata(path).ok()?;
    let modified = metadata.modified().ok()?;
    // The inode reveals a file that was renamed into place, even if the modification time is the same.
    Some((modified, metadata.ino() ^ metadata.len().rotate_left(32)))
}
