//! `daemonize`: leaving the terminal.
//!
//! Redis forks. A process with threads must not, and a fork needs unsafe code, so this starts itself once more instead,
//! before there is any thread: the child begins a session of its own, and the parent ends once the child serves
//! clients or has failed. The child reports which on its standard error, a pipe that it then replaces with `/dev/null`.
//!
//! References: server.c `main`, `daemonize`.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::config::Config;
use crate::service::supervise::supervisor;
use crate::service::title;

/// Tells the child that it is the one in the background; taken from the environment of scripts.
pub(crate) const MARK: &str = "SENTINEL_IN_BACKGROUND";
/// Where a process in the background leaves its id unless `pidfile` says otherwise.
const DEFAULT_PIDFILE: &str = "/var/run/sentinel-node.pid";

/// Which of the two processes this is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Process {
    /// The one that runs.
    Runs,
    /// The one that has started the other and has to end.
    Ends,
}

/// Goes to the background if the configuration asks for it. `stdin` is what was read from standard input already.
///
/// # Errors
/// When the process in the background cannot be started.
pub fn enter(config: &mut Config, stdin: &str) -> std::io::Result<Process> {
    // A service manager that waits for this process must not see it leave.
    if !config.daemonize || supervisor(config.supervised).is_some() {
        return Ok(Process::Runs);
    }
    if std::env::var_os(MARK).is_some() {
        // Fails only where this process leads a group already, which is as good.
        let _ = rustix::process::setsid();
        config
            .pidfile
            .get_or_insert_with(|| PathBuf::from(DEFAULT_PIDFILE));
        return Ok(Process::Runs);
    }
    let mut child = Command::new(title::program()?);
    title::give(config, &mut child);
    // A pipe only where it has something to say: what is at 0 is what scripts get.
    let input = if stdin.is_empty() {
        Stdio::null()
    } else {
        Stdio::piped()
    };
    let mut child = child
        .args(std::env::args_os().skip(1))
        .env(MARK, "1")
        .stdin(input)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    if let Some(mut pipe) = child.stdin.take() {
        // A child that reads no further lines may have closed it.
        let _ = pipe.write_all(stdin.as_bytes());
    }
    let outcome = child
        .stderr
        .take()
        .map(std::io::read_to_string)
        .transpose()?
        .unwrap_or_default();
    match outcome.trim() {
        said if said.ends_with(READY) => Ok(Process::Ends),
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
    if std::env::var_os(MARK).is_some() {
        // The parent may have been interrupted.
        let _ = writeln!(std::io::stderr(), "{outcome}");
        if let Ok(null) = std::fs::File::options().write(true).open("/dev/null") {
            let _ = rustix::stdio::dup2_stderr(null);
        }
    }
}
