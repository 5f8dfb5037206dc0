//! Runs HAProxy, with which the proxy is compared.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::harness::ports::Port;
use crate::harness::process::find_program;
use crate::harness::wait::wait_for;
use crate::harness::{Cluster, Daemon};

/// Starts HAProxy in front of the present master.
pub fn start(cluster: &Cluster) -> Result<Daemon> {
    let (program, port) = (
        find_program("haproxy").context("haproxy is not installed")?,
        Port::reserve()?,
    );
    let mut daemon = Daemon::prepare("haproxy", cluster.base(), &program, ("127.0.0.1", port.number()))?
        .with_ports(port)?;
    daemon.write(&format!(
        "global\nmaxconn 1000\nlisten redis\nmode tcp\nbind 127.0.0.1:{}\ntimeout connect 60s\ntimeout client 60s\n\
         timeout server 60s\nserver master 127.0.0.1:{}\n",
        daemon.port(),
        cluster.master_port()?
    ))?;
    daemon.launch_command(
        &program,
        &["-db", "-f", &daemon.file().display().to_string()].map(str::to_owned),
    )?;
    wait_for("HAProxy answers", Duration::from_secs(40), || {
        daemon.command(&["PING"])
    })?;
    Ok(daemon)
}
