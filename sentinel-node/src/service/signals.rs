//! Handles signals. The first SIGTERM or SIGINT starts a graceful shutdown, and a second one exits immediately.
//!
//! SIGHUP never ends the process: it is reserved for reloading files. Log rotation needs no signal, because the log file is
//! reopened for each batch of lines. Rust's standard library ignores SIGPIPE before `main` runs.
//!
//! References: server.c `sigShutdownHandler`, `setupSignalHandlers`.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Spawns a task that cancels `stop` on SIGTERM or SIGINT.
///
/// # Errors
/// When the handlers cannot be installed.
pub fn stop_on_signals(stop: &CancellationToken) -> std::io::Result<()> {
    let mut term = signal(SignalKind::terminate())?;
    let mut int = signal(SignalKind::interrupt())?;
    let mut hup = signal(SignalKind::hangup())?;
    let stop = stop.clone();
    tokio::spawn(async move {
        let mut is_stopping = false;
        loop {
            let name = tokio::select! {
                _ = term.recv() => "SIGTERM",
                _ = int.recv() => "SIGINT",
                _ = hup.recv() => {
                    tracing::debug!("Received SIGHUP, continuing");
                    continue;
                }
            };
            if is_stopping {
                tracing::warn!("You insist... exiting now.");
                crate::log::exit(1);
            }
            is_stopping = true;
            tracing::info!("Received {name} scheduling shutdown...");
            stop.cancel();
        }
    });
    Ok(())
}
