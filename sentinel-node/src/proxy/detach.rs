//! Implements `--detach`, which starts the proxy in another process and exits once that is serving. systemd requires a reload
//! command that terminates.
//!
//! The command starts a launcher, which starts the proxy and exits. The proxy is therefore systemd's child before it declares itself
//! the service's main process. Otherwise systemd would not wait for it to drain, and would follow `SIGTERM` with `SIGKILL` at once.

use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result};

/// The role of a new process, whose standard input is a socket that leads to the command.
const ROLE_ENV: &str = "SENTINEL_PROXY_DETACHED";
const LAUNCHER: &str = "launcher";
const PROXY: &str = "proxy";

fn has_role(role: &str) -> bool {
    std::env::var_os(ROLE_ENV).is_some_and(|own| own == role)
}

pub(super) fn is_detached() -> bool {
    has_role(PROXY)
}

pub(super) fn start() -> Result<()> {
    if has_role(LAUNCHER) {
        return spawn(PROXY, Stdio::inherit()).map(drop);
    }
    let (mut own_end, other_end) = UnixStream::pair()?;
    spawn(LAUNCHER, OwnedFd::from(other_end).into())?.wait()?;
    (own_end.write_all(&[1]))
        .and_then(|()| own_end.read_exact(&mut [0]))
        .ok()
        .context("the proxy did not start; its own message has the cause")
}

fn spawn(role: &str, input: Stdio) -> Result<Child> {
    Command::new(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .env(ROLE_ENV, role)
        .stdin(input)
        .process_group(0)
        .spawn()
        .context("cannot start the proxy's process")
}

/// Blocks until the launcher has exited.
pub(super) fn await_adoption() {
    if is_detached() {
        // The command may have been killed.
        let _ = std::io::stdin().read_exact(&mut [0]);
    }
}

pub(super) fn report_ready() {
    if is_detached() {
        // The command may have been killed.
        let _ = rustix::io::write(std::io::stdin(), &[1]);
    }
}
