//! Implements `daemonize yes`, which detaches the process from its terminal.
//!
//! Redis forks, but that needs unsafe code and is unsound with threads. This program instead spawns a copy of itself before
//! starting any thread. The child starts a new session, and the parent exits once the child serves clients or has failed.
//! The child reports the outcome on its standard error, a pipe that it then replaces with `/dev/null`.
//!
//! References: server.c `main`, `daemonize`.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::Stdio;

use crate::config::Config;
use crate::service::supervise::supervisor;
use crate::service::title;

/// The environment variable that marks the background child. It is removed from the environment of scripts.
pub(crate) const CHILD_ENV: &str = "SENTINEL_IN_BACKGROUND";
/// The default `pidfile` of a background process.
const DEFAULT_PIDFILE: &str = "/var/run/sentinel-node.pid";

/// Which of the two processes this is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Process {
    /// This process runs the sentinel.
    Sentinel,
    /// This process has started the background child and must exit.
    Parent,
}

/// Starts a background child if the configuration asks for one.
///
/// # Errors
/// The child could not be spawned, or failed during startup.
pub fn daemonize(config: &mut Config, arguments: title::Arguments<'_>) -> std::io::Result<Process> {
    // A supervising service manager would take the parent's exit for the end of the service.
    if !config.daemonize || supervisor(config.supervised).is_some() {
        return Ok(Process::Sentinel);
    }
    if std::env::var_os(CHILD_ENV).is_some() {
        // Fails only if this process already leads a process group, which is sufficient.
        let _ = rustix::process::setsid();
        config
            .pidfile
            .get_or_insert_with(|| PathBuf::from(DEFAULT_PIDFILE));
        return Ok(Process::Sentinel);
    }
    let mut child = title::own_command(config, arguments, Stdio::null())?
        .env(CHILD_ENV, "1")
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let outcome = child
        .stderr
        .take()
        .map(std::io::read_to_string)
        .transpose()?
        .unwrap_or_default();
    match outcome.trim() {
        output if output.ends_with(READY) => Ok(Process::Parent),
        "" => Err(std::io::Error::other(
            "it exited; see its logfile, or run it with --daemonize no",
        )),
        error => Err(std::io::Error::other(error)),
    }
}

/// What a background process reports once it serves clients.
pub const READY: &str = "READY=1";

/// Tells the waiting parent, if there is one, [`READY`] or why the start failed.
pub fn report(outcome: &str) {
    if std::env::var_os(CHILD_ENV).is_some() {
        // The parent may have been interrupted.
        let _ = writeln!(std::io::stderr(), "{outcome}");
        if let Ok(null) = std::fs::File::options().write(true).open("/dev/null") {
            let _ = rustix::stdio::dup2_stderr(null);
        }
    }
}
