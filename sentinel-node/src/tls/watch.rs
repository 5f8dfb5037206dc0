//! Reloads certificates on SIGHUP and when their files change.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio_rustls::rustls::ClientConfig;
use tokio_util::sync::CancellationToken;

use super::{Expiry, Tls, TlsError, client_from_ca};
use crate::file_changes::FileChanges;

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
    let (mut changes, stop) = (FileChanges::new(paths)?, stop.clone());
    tokio::spawn(async move {
        changes.start().await;
        loop {
            // Publish on every poll, because the metrics recorder is installed after the first load.
            expiry.publish();
            match stop.run_until_cancelled(changes.poll()).await {
                None => return,
                Some(false) => continue,
                Some(true) => {}
            }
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
