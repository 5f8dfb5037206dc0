//! After a manual change, the configured master and a replica replicate from each other, so the group has no master. The
//! sentinels must break the cycle without losing data. Redis Sentinel promotes the replica after half a minute.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::resp::Value;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions};

const TIMEOUT: Duration = Duration::from_secs(30);
const KEYS: i64 = 100;

fn expect_all_keys(cluster: &Cluster, port: u16) -> Result<()> {
    let size = cluster.server_at(port)?.command(&["DBSIZE"])?;
    ensure!(matches!(size, Value::Int(KEYS)), "{size:?} at {port}");
    Ok(())
}

fn heals(cluster: &mut Cluster) -> Result<()> {
    let ports: Vec<u16> = cluster.servers.iter().map(|server| server.port()).collect();
    let (master, replica) = (ports[0], ports[1]);
    let mut client = cluster.server_at(master)?.client()?;
    for number in 0..KEYS {
        client.command(&["SET", &format!("data:{number}"), "x"])?;
    }
    for port in &ports {
        wait_for("each server has the data", TIMEOUT, || {
            expect_all_keys(cluster, *port)
        })?;
    }
    let follow = ["REPLICAOF", "127.0.0.1", &replica.to_string()];
    ensure!(client.command(&follow)?.is_ok());
    wait_for("they follow each other", TIMEOUT, || {
        let info = cluster.server_at(master)?.info("replication")?;
        let link = info.get("master_link_status").map(String::as_str);
        ensure!(link == Some("up") && info.contains_key("slave0"), "{info:?}");
        Ok(())
    })?;
    for node in &mut cluster.nodes {
        node.launch()?;
    }
    wait_for("one of them is a master", TIMEOUT, || {
        let mut masters = Vec::new();
        for server in &cluster.servers {
            if server.role()? == "master" {
                masters.push(server.port());
            }
        }
        ensure!(masters.len() == 1, "masters: {masters:?}");
        for node in &cluster.nodes {
            ensure!(node.master_port()? == masters[0], "node {}", node.index());
        }
        Ok(())
    })?;
    cluster.wait_ready()?;
    for port in &ports {
        wait_for("nothing is lost", TIMEOUT, || expect_all_keys(cluster, *port))?;
    }
    let port = cluster.master_port()?;
    let reply = cluster.server_at(port)?.command(&["SET", "data:0", "y"])?;
    ensure!(reply.is_ok(), "{reply:?}");
    Ok(())
}

#[test]
fn a_replication_cycle_gets_a_master() {
    for replicas in [1, 2] {
        let options = ClusterOptions {
            replicas,
            ..ClusterOptions::default()
        };
        let mut cluster = Cluster::start_servers(options).expect("servers");
        if let Err(reason) = heals(&mut cluster).with_context(|| format!("with {replicas} replicas")) {
            eprintln!("{}", cluster.tails(60));
            panic!("{reason:#}\nREPRODUCE WITH: cargo test --workspace --test failover cycle");
        }
    }
}
