//! Reloads certificates on SIGHUP and when their files change.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use tokio::signal::unix::{SignalKind, signal};
use tokio_rustls::rustls::ClientConfig;
use tokio_util::sync::CancellationToken;

use super::{Expiry, Tls, TlsError, client_from_ca, files};

/// A change must be stable for two polls, so that a certificate and its key are loaded together even if they are replaced
/// one after the other.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// Each file's modification time and a fingerprint of its inode and size, or `None` if it is inaccessible.
type FileStates = Vec<(PathBuf, Option<(SystemTime, u64)>)>;

impl Tls {
    /// Spawns a task that reloads the files until `stop` is cancelled.
    ///
    /// # Errors
    /// Fails if the SIGHUP handler cannot be installed.
    pub fn watch(&self, stop: &CancellationToken) -> std::io::Result<()> {
        let tls = self.clone();
        watch(self.paths(), self.expiry.clone(), move || tls.reload(), stop)
    }
}

/// Like `anonymous_client`, but also reloads the file until `stop` is cancelled.
///
/// # Errors
/// Fails if the file is unreadable or invalid, or if the SIGHUP handler cannot be installed.
pub fn watch_ca(ca_file: &Path, stop: &CancellationToken) -> anyhow::Result<Arc<ArcSwap<ClientConfig>>> {
    let (config, expiry) = client_from_ca(ca_file)?;
    let current = Arc::new(ArcSwap::new(config));
    let (path, target) = (ca_file.to_owned(), Arc::clone(&current));
    let reload = move || {
        let (config, expiry) = client_from_ca(&path)?;
        target.store(config);
        Ok(expiry)
    };
    watch(vec![ca_file.to_owned()], expiry, reload, stop)?;
    Ok(current)
}

fn watch(
    paths: Vec<PathBuf>,
    mut expiry: Expiry,
    reload: impl Fn() -> Result<Expiry, TlsError> + Clone + Send + 'static,
    stop: &CancellationToken,
) -> std::io::Result<()> {
    let (mut hangup, stop) = (signal(SignalKind::hangup())?, stop.clone());
    tokio::spawn(async move {
        let mut loaded = stat_files(paths.clone()).await;
        let mut before = loaded.clone();
        loop {
            // Publish on every poll, because the metrics recorder is installed after the first load.
            expiry.publish();
            let got_sighup = tokio::select! {
                () = stop.cancelled() => return,
                signal = hangup.recv() => signal.is_some(),
                () = tokio::time::sleep(POLL_EVERY) => false,
            };
            let now = stat_files(paths.clone()).await;
            let changed = now != loaded && now == before;
            before.clone_from(&now);
            if !got_sighup && !changed {
                continue;
            }
            // Update this even if the reload fails, so that the same bad files are reported only once.
            loaded = now;
            match tokio::task::spawn_blocking(reload.clone()).await {
                Ok(Ok(new)) => {
                    expiry = new;
                    tracing::info!("TLS certificates reloaded: new connections use them.");
                }
                Ok(Err(error)) => {
                    tracing::warn!("TLS certificates not reloaded; the previous ones stay in use: {error}")
                }
                Err(_) => tracing::warn!("TLS certificates not reloaded; the previous ones stay in use."),
            }
        }
    });
    Ok(())
}

async fn stat_files(paths: Vec<PathBuf>) -> FileStates {
    let task = tokio::task::spawn_blocking(move || {
        let mut states = Vec::new();
        for path in paths {
            // Writing a file in place does not change its directory's metadata, so check each file too.
            let inside = if path.is_dir() {
                files::entries(&path)
            } else {
                Ok(Vec::new())
            };
            for path in std::iter::once(path).chain(inside.unwrap_or_default()) {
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
