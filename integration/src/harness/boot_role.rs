//! Starts data servers as `deploy/redis-boot-role.conf` does: each first asks a sentinel which role it should take.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::sentinel::{GROUP, Program};
use super::{Cluster, redis};

/// Launches server `index` through `boot-role`. Returns immediately, although the server may wait a long time for its role.
pub fn launch_with_boot_role(cluster: &mut Cluster, index: usize) -> Result<()> {
    let command = shipped_command(cluster, index)?;
    cluster
        .servers
        .get_mut(index)
        .context("no server")?
        .launch_through(&command)
}

/// The shipped unit's command, adapted to the paths and ports of server `index` and sentinel `index`.
fn shipped_command(cluster: &Cluster, index: usize) -> Result<String> {
    let Program::Ours(sentinel) = Program::from_environment()? else {
        anyhow::bail!("boot-role is ours");
    };
    let server = cluster.servers.get(index).context("no server")?;
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/redis-boot-role.conf");
    let unit = std::fs::read_to_string(path).context("the shipped unit")?;
    let commands = unit
        .lines()
        .filter_map(|line| line.split_once("=/bin/sh -c '")?.1.strip_suffix('\''));
    let mut command = commands.collect::<Vec<_>>().join(" && ");
    let file = server.file();
    for (shipped, here) in [
        ("$$", "$".to_owned()),
        // The timeout keeps `boot-role` from retrying forever if its shell is killed.
        (
            "/usr/bin/sentinel-node boot-role",
            format!(
                "timeout 120 {} boot-role --admin 127.0.0.1:{}",
                sentinel.display(),
                cluster.node(index)?.admin_port()
            ),
        ),
        ("/var/lib/redis", file.with_file_name("").display().to_string()),
        (
            "/run/redis/role",
            file.with_file_name("role").display().to_string(),
        ),
        ("/usr/bin/redis-server", redis::program()?.display().to_string()),
        ("/etc/redis/redis.conf", file.display().to_string()),
        ("--supervised systemd", String::new()),
    ] {
        ensure!(command.contains(shipped), "no {shipped} in {command}");
        command = command.replace(shipped, &here);
    }
    Ok(format!(
        "OWN_ADDRESS=127.0.0.1:{}; MASTER={GROUP}; {command}",
        server.port()
    ))
}
