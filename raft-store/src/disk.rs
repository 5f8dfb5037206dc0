//! Measures `fsync` times, and detects a stalled or failing disk.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{Timespec, Timestamps, UTIME_NOW, futimens};
use rustix::io::Errno;

use tokio::sync::watch;

use crate::clock::{Instant, now};
use crate::deadlines::{DISK_PROBE_INTERVAL, DISK_STALLED, RESTART_INTERVAL};

#[derive(Debug, Default)]
struct Times {
    /// When each unfinished write began.
    pending: Vec<Instant>,
    /// How long the last finished write took.
    last: Duration,
    /// The last test found the disk read-only or broken.
    is_failing: bool,
}

/// A new modification time gives the sync something to write.
fn touch(file: &File) -> std::io::Result<()> {
    let time = Timespec {
        tv_sec: 0,
        tv_nsec: UTIME_NOW,
    };
    futimens(
        file,
        &Timestamps {
            last_access: time,
            last_modification: time,
        },
    )?;
    file.sync_all()
}

/// The timings of one data directory. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Disk(watch::Sender<Times>);

impl Disk {
    /// Runs and times a write that ends in a sync. Blocks on the disk.
    pub(crate) fn timed<T>(&self, write: impl FnOnce() -> T) -> T {
        let began = now();
        self.0.send_modify(|times| times.pending.push(began));
        let result = write();
        let took = now() - began;
        self.0.send_modify(|times| {
            if let Some(at) = times.pending.iter().position(|other| *other == began) {
                times.pending.remove(at);
            }
            times.last = took;
        });
        metrics::histogram!("sentinel_raft_fsync_seconds").record(took);
        result
    }

    fn oldest_write_age(&self) -> Duration {
        let oldest = self.0.borrow().pending.first().copied();
        oldest.map_or(Duration::ZERO, |began| now().saturating_duration_since(began))
    }

    /// The time of the last sync, or of an unfinished one that has already taken longer.
    pub(crate) fn fsync_time(&self) -> Duration {
        self.oldest_write_age().max(self.0.borrow().last)
    }

    /// Whether a write is long overdue, or would fail.
    pub(crate) fn is_stalled(&self) -> bool {
        self.oldest_write_age() >= DISK_STALLED || self.0.borrow().is_failing
    }

    /// Syncs `file` at the start, and whenever nothing else was written for a while. Never returns.
    pub(crate) async fn probe(self, file: Arc<File>) {
        let mut writes = self.0.subscribe();
        loop {
            let (disk, file) = (self.clone(), Arc::clone(&file));
            let touched = tokio::task::spawn_blocking(move || disk.timed(|| touch(&file))).await;
            // Other errors only show that this file system cannot be tested in this way.
            let is_failing = matches!(touched, Ok(Err(error)) if matches!(Errno::from_io_error(&error), Some(Errno::ROFS | Errno::IO)));
            self.0.send_modify(|times| times.is_failing = is_failing);
            if is_failing {
                tokio::time::sleep(RESTART_INTERVAL).await;
                continue;
            }
            while tokio::time::timeout(DISK_PROBE_INTERVAL, writes.changed())
                .await
                .is_ok()
            {}
        }
    }
}
