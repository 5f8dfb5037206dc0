//! Typical configuration files, and the deployments that most membership tests start from.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::latency;
use integration::harness::redis::Access;
use integration::harness::resp::Credentials;
use integration::harness::sentinel::GROUP;
use integration::harness::time::now;
use integration::harness::wait::wait_for;

/// The name of the master.
pub(crate) const NAME: &str = GROUP;
/// The default timeout.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for automatic recovery from a fault.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// A file with only Redis Sentinel's directives and no mention of other sentinels, followed by the lines in `more`.
pub(crate) fn stock_config(port: u16, dir: &Path, master: u16, more: &str) -> String {
    format!(
        "port {port}\ndir {}\nlogfile process.log\nsentinel monitor {NAME} 127.0.0.1 {master} 2\n\
         sentinel down-after-milliseconds {NAME} 1000\nsentinel failover-timeout {NAME} 10000\n{more}",
        dir.display()
    )
}

/// A `sentinel peer` line for each port except `own`.
pub(crate) fn peers(ports: &[u16], own: u16) -> String {
    let others = ports.iter().filter(|port| **port != own);
    others
        .map(|port| format!("sentinel peer 127.0.0.1 {port}\n"))
        .collect()
}

/// One password for clients and between sentinels.
pub(crate) const SECRET: &str = "requirepass s3cret\nsentinel sentinel-pass s3cret\n";

/// The client credentials for `SECRET`.
pub(crate) fn secret() -> Option<Credentials> {
    Some(Credentials {
        user: None,
        password: String::from("s3cret"),
    })
}

/// Starts a master and two replicas, and prepares `count` sentinels without starting them. `more` gives their extra lines.
pub(crate) fn prepare(
    world: &mut Deployment,
    count: usize,
    more: impl Fn(&[u16], u16) -> String,
) -> Result<Vec<usize>> {
    let master = world.group(Access::Open, 2)?;
    let master = world.servers[master].port();
    let ports = world.free_ports(count)?;
    ports
        .iter()
        .map(|port| {
            world.node(*port, |dir| {
                stock_config(*port, dir, master, &more(&ports, *port))
            })
        })
        .collect()
}

/// Waits until exactly these nodes are members and all are voters. Some may join only after failover is enabled.
pub(crate) fn wait_all_voters(world: &Deployment, nodes: &[usize]) -> Result<()> {
    wait_for("all are voters", TIMEOUT, || {
        for status in world.members(nodes)? {
            ensure!(
                status.members.len() == nodes.len() && status.count("voter") == nodes.len(),
                "{status:?}"
            );
        }
        Ok(())
    })
}

/// Starts a deployment on stock files, and waits until failover is enabled.
pub(crate) fn start_cluster(world: &mut Deployment, count: usize) -> Result<Vec<usize>> {
    let nodes = prepare(world, count, |_, _| String::new())?;
    start_until_enabled(world, &nodes)?;
    Ok(nodes)
}

/// Starts these nodes and waits until failover is enabled. Returns the time of the last start.
pub(crate) fn start_until_enabled(world: &mut Deployment, nodes: &[usize]) -> Result<Instant> {
    world.start_nodes(nodes)?;
    let since = now();
    world.wait_enabled(nodes, NAME, since, TIMEOUT)?;
    Ok(since)
}

/// Restarts the old master, and waits until all nodes see the whole deployment and have failover enabled.
pub(crate) fn restore_old_master(
    world: &mut Deployment,
    nodes: &[usize],
    (old, new): (u16, u16),
) -> Result<()> {
    world.return_as_replica(old, new, TIMEOUT)?;
    let wanted = format!(
        "status=ok,address=127.0.0.1:{new},slaves=2,sentinels={}",
        nodes.len()
    );
    world.wait_info(nodes, NAME, &wanted, TIMEOUT)?;
    world.wait_enabled(nodes, NAME, now(), TIMEOUT).map(drop)
}

/// Kills the master, and expects a new one on all these nodes in the usual time. Returns the old and new port.
pub(crate) fn fails_over_on_time(world: &mut Deployment, nodes: &[usize]) -> Result<(u16, u16)> {
    let killed = now();
    let (old, new) = world.fail_over(nodes, NAME, TIMEOUT)?;
    let took = now().saturating_duration_since(killed);
    println!("failover: {:.0} ms", took.as_secs_f64() * 1000.0);
    // 1 s of down-after, plus 1.5 s for the failover.
    latency::check(
        "failover in a newly formed cluster",
        took.as_secs_f64() * 1000.0,
        2500.0,
    )?;
    ensure!(world.server_at(new)?.role()? == "master", "{new} is no master");
    Ok((old, new))
}
