//! Tests cluster formation on real-world config files: a password for servers that need none, one server under two host
//! names, and files that Redis Sentinel rewrote.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_cases;
use integration::harness::redis::Access;
use integration::harness::resp::Credentials;
use integration::harness::time::now;
use integration::harness::wait::holds_for;

use super::files::{self, NAME, RECOVERY_TIMEOUT, TIMEOUT};

/// Starts a master and two replicas, and returns their ports in that order.
fn start_servers(world: &mut Deployment) -> Result<[u16; 3]> {
    world.group(Access::Open, 2)?;
    Ok([0, 1, 2].map(|index| world.servers[index].port()))
}

fn head(port: u16, dir: &std::path::Path) -> String {
    format!("port {port}\ndir {}\nlogfile process.log\n", dir.display())
}

/// Starts three nodes on the files that `text` generates, and waits until failover is enabled.
fn start_three_nodes(world: &mut Deployment, text: impl Fn(&[u16], u16) -> String) -> Result<Vec<usize>> {
    let ports = world.free_ports(3)?;
    let mut nodes = Vec::new();
    for port in &ports {
        nodes.push(world.node(*port, |dir| head(*port, dir) + &text(&ports, *port))?);
    }
    world.start_nodes(&nodes)?;
    let took = world.wait_enabled(&nodes, NAME, now(), RECOVERY_TIMEOUT)?;
    println!("acting {:.1} s after the last start", took.as_secs_f64());
    world.wait_info(&nodes, NAME, "status=ok,slaves=2,sentinels=3", TIMEOUT)?;
    Ok(nodes)
}

/// A file with a password for the servers.
fn with_password(master: u16) -> String {
    format!(
        "sentinel monitor {NAME} 127.0.0.1 {master} 2\nsentinel down-after-milliseconds {NAME} 1000\n\
         sentinel failover-timeout {NAME} 10000\nsentinel auth-pass {NAME} s3\n"
    )
}

/// No server has a password; the file has one.
fn password_nowhere(world: &mut Deployment) -> Result<()> {
    let [master, ..] = start_servers(world)?;
    let nodes = start_three_nodes(world, |_, _| with_password(master))?;
    let moved = files::fails_over_on_time(world, &nodes)?;
    files::restore_old_master(world, &nodes, moved)
}

/// A password rollout in progress: the master requires it, and the replicas have it only as `masterauth`.
fn password_on_the_master_only(world: &mut Deployment) -> Result<()> {
    let master = world.group(Access::Open, 2)?;
    let port = world.servers[master].port();
    // Set it after they have attached: a replica aborts the handshake if its master needs no password.
    for replica in world.servers.iter().filter(|server| server.port() != port) {
        replica.expect_ok(&["CONFIG", "SET", "masterauth", "s3"])?;
    }
    world.servers[master].expect_ok(&["CONFIG", "SET", "requirepass", "s3"])?;
    world.servers[master].set_credentials(Some(Credentials {
        user: None,
        password: String::from("s3"),
    }));
    world.wait_attached(master, 2)?;
    let nodes = start_three_nodes(world, |_, _| with_password(port))?;
    files::fails_over_on_time(world, &nodes).map(drop)
}

/// Checks that no healthy replica is reconfigured and no client is disconnected.
fn nothing_is_corrected(world: &Deployment, nodes: &[usize]) -> Result<()> {
    holds_for("no healthy replica is corrected", Duration::from_secs(4), || {
        for node in nodes {
            let wrong = ["+fix-slave-config", "+convert-to-slave"];
            let wrong = wrong.iter().filter(|event| world.nodes[*node].logged(event) > 0);
            ensure!(wrong.count() == 0, "node {node} corrected a healthy replica");
        }
        for server in &world.servers {
            let calls = ["replicaof", "slaveof", "client|kill"].map(|command| server.calls(command));
            for calls in calls {
                ensure!(calls? == 0, "{} was re-pointed", server.name());
            }
        }
        Ok(())
    })
}

fn expect_replicas(world: &Deployment, nodes: &[usize], wanted: [u16; 2]) -> Result<()> {
    let mut wanted = wanted.map(|port| format!("127.0.0.1:{port}"));
    wanted.sort();
    for node in nodes {
        let listed = world.nodes[*node].addresses("REPLICAS", NAME)?;
        ensure!(
            listed == wanted,
            "node {node} has the replicas {listed:?}, not {wanted:?}"
        );
    }
    Ok(())
}

fn one_replica_two_names(world: &mut Deployment) -> Result<()> {
    let [master, first, second] = start_servers(world)?;
    let text = format!(
        "sentinel resolve-hostnames yes\nsentinel monitor {NAME} 127.0.0.1 {master} 2\n\
         sentinel down-after-milliseconds {NAME} 2000\nsentinel known-replica {NAME} localhost {first}\n\
         sentinel known-replica {NAME} 127.0.0.1 {first}\n"
    );
    let nodes = start_three_nodes(world, |_, _| text.clone())?;
    expect_replicas(world, &nodes, [first, second])?;
    nothing_is_corrected(world, &nodes)
}

fn master_by_ip_among_replicas(world: &mut Deployment) -> Result<()> {
    let [master, first, second] = start_servers(world)?;
    let text = format!(
        "sentinel resolve-hostnames yes\nsentinel monitor {NAME} localhost {master} 2\n\
         sentinel down-after-milliseconds {NAME} 2000\nsentinel known-replica {NAME} 127.0.0.1 {master}\n"
    );
    let nodes = start_three_nodes(world, |_, _| text.clone())?;
    expect_replicas(world, &nodes, [first, second])?;
    nothing_is_corrected(world, &nodes)?;
    // Fail over, and then back to the original master.
    let (_, new) = world.fail_over(&nodes, NAME, TIMEOUT)?;
    world.return_as_replica(master, new, TIMEOUT)?;
    world.wait_info(&nodes, NAME, "status=ok,slaves=2", TIMEOUT)?;
    let other = if new == first { second } else { first };
    expect_replicas(world, &nodes, [master, other])?;
    world
        .server_at(other)?
        .expect_ok(&["CONFIG", "SET", "replica-priority", "0"])?;
    holds_for("the priority is noticed", Duration::from_secs(1), || Ok(()))?;
    let (_, back) = world.fail_over(&nodes, NAME, TIMEOUT)?;
    ensure!(back == master, "it moved to {back}");
    world.return_as_replica(new, master, TIMEOUT)?;
    world.wait_info(&nodes, NAME, "status=ok,slaves=2", TIMEOUT)?;
    expect_replicas(world, &nodes, [first, second])
}

/// The first file names each peer twice, the others list addresses.
fn peer_two_names(world: &mut Deployment) -> Result<()> {
    let [master, ..] = start_servers(world)?;
    let monitor = format!(
        "sentinel resolve-hostnames yes\nsentinel monitor {NAME} 127.0.0.1 {master} 2\n\
         sentinel down-after-milliseconds {NAME} 2000\n"
    );
    let nodes = start_three_nodes(world, |ports, own| {
        let hosts: &[&str] = if own == ports[0] {
            &["127.0.0.1", "localhost"]
        } else {
            &["127.0.0.1"]
        };
        let others = ports.iter().filter(|port| **port != own);
        let lines = others.flat_map(|port| {
            hosts
                .iter()
                .map(move |host| format!("sentinel peer {host} {port}\n"))
        });
        monitor.clone() + &lines.collect::<String>()
    })?;
    files::wait_all_voters(world, &nodes)
}

/// Files as Redis Sentinel leaves them. The known sentinels are expected to join, and epochs continue from the saved ones.
fn rewritten_by_sentinel(world: &mut Deployment) -> Result<()> {
    let [master, first, second] = start_servers(world)?;
    let ids = ["1", "2", "3"].map(|digit| digit.repeat(40));
    let nodes = start_three_nodes(world, |ports, own| {
        let mut text = format!(
            "sentinel monitor {NAME} 127.0.0.1 {master} 2\nsentinel down-after-milliseconds {NAME} 1000\n\
             sentinel failover-timeout {NAME} 10000\n\n# Generated by CONFIG REWRITE\nprotected-mode no\n\
             latency-tracking-info-percentiles 50 99 99.9\nuser default on nopass sanitize-payload ~* &* +@all\n"
        );
        for (port, id) in ports.iter().zip(&ids) {
            if *port == own {
                text.push_str(&format!("sentinel myid {id}\n"));
            }
        }
        text.push_str(&format!(
            "sentinel config-epoch {NAME} 7\nsentinel leader-epoch {NAME} 7\nsentinel current-epoch 7\n\n\
             sentinel known-replica {NAME} 127.0.0.1 {first}\nsentinel known-replica {NAME} 127.0.0.1 {second}\n\n"
        ));
        for (port, id) in ports.iter().zip(&ids).filter(|(port, _)| **port != own) {
            text.push_str(&format!("sentinel known-sentinel {NAME} 127.0.0.1 {port} {id}\n"));
        }
        text
    })?;
    for (node, id) in nodes.iter().zip(&ids) {
        ensure!(
            world.nodes[*node].myid()? == *id,
            "node {node} has another id than its file says"
        );
        let epoch = world.nodes[*node].master_number(NAME, "config-epoch")?;
        ensure!(epoch == 7, "node {node} has config epoch {epoch}");
    }
    let moved = files::fails_over_on_time(world, &nodes)?;
    let epoch = world.nodes[nodes[0]].master_number(NAME, "config-epoch")?;
    ensure!(epoch == 8, "the failover has config epoch {epoch}");
    files::restore_old_master(world, &nodes, moved)
}

#[test]
fn files_about_servers() {
    run_cases(
        "inputs::files_about_servers",
        &[
            ("password_nowhere", &password_nowhere),
            ("password_on_the_master_only", &password_on_the_master_only),
            ("one_replica_two_names", &one_replica_two_names),
            ("master_by_ip_among_replicas", &master_by_ip_among_replicas),
        ],
    );
}

#[test]
fn files_about_sentinels() {
    run_cases(
        "inputs::files_about_sentinels",
        &[
            ("peer_two_names", &peer_two_names),
            ("rewritten_by_sentinel", &rewritten_by_sentinel),
        ],
    );
}
