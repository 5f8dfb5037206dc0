//! Implements `--detach`, which starts the proxy in a child process and exits once that is serving. systemd requires a reload
//! command that terminates.

use std::io::Read as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, Result};

/// Set for the new process, whose standard input is a socket that leads to its parent.
const DETACHED_ENV: &str = "SENTINEL_PROXY_DETACHED";

pub(super) fn is_detached() -> bool {
    std::env::var_os(DETACHED_ENV).is_some()
}

pub(super) fn start() -> Result<()> {
    let (mut parent, child) = UnixStream::pair()?;
    Command::new(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .env(DETACHED_ENV, "1")
        .stdin(OwnedFd::from(child))
        .process_group(0)
        .spawn()
        .context("cannot start the proxy's process")?;
    parent
        .read_exact(&mut [0])
        .ok()
        .context("the proxy did not start; its own message has the cause")
}

pub(super) fn report_ready() {
    if is_detached() {
        // The parent may have been killed.
        let _ = rustix::io::write(std::io::stdin(), &[1]);
    }
}
