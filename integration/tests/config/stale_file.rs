//! Starts three sentinels on files from Redis Sentinel. Two files are stale and name the former master, which still runs
//! as a master. The sentinel with the current file starts last. The current master must keep its data throughout.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::resp::Value;
use integration::harness::sentinel::GROUP;
use integration::harness::time::pause_ms;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions};

const TIMEOUT: Duration = Duration::from_secs(40);

/// The lines that Redis Sentinel adds to its file after a failover.
fn generated_lines(epoch: u64, replicas: [u16; 2]) -> String {
    let [one, two] = replicas.map(|port| format!("sentinel known-replica {GROUP} 127.0.0.1 {port}\n"));
    format!("sentinel config-epoch {GROUP} {epoch}\nsentinel current-epoch {epoch}\n{one}{two}")
}

/// Imitates a past failover: the second server becomes the master of the third, and the first remains a master alone.
fn imitate_failover(cluster: &Cluster) -> Result<[u16; 3]> {
    let [old, new, other] = cluster.servers.as_slice() else {
        anyhow::bail!("not three servers");
    };
    let ports = [old.port(), new.port(), other.port()];
    ensure!(new.command(&["REPLICAOF", "NO", "ONE"])?.is_ok());
    let follow = ["REPLICAOF", "127.0.0.1", &ports[1].to_string()];
    ensure!(other.command(&follow)?.is_ok());
    ensure!(new.command(&["SET", "true", "master"])?.is_ok());
    ensure!(old.command(&["SET", "former", "master"])?.is_ok());
    wait_for("the third server follows the second", TIMEOUT, || {
        let size = other.command(&["EXISTS", "true"])?;
        ensure!(matches!(size, Value::Int(1)), "{size:?}");
        Ok(())
    })?;
    Ok(ports)
}

fn append(cluster: &Cluster, index: usize, text: &str) -> Result<()> {
    let path = cluster.node(index)?.file();
    let before = std::fs::read_to_string(&path)?;
    std::fs::write(path, before + text).context("sentinel.conf")
}

fn expect_master_intact(cluster: &Cluster, port: u16) -> Result<()> {
    let server = cluster.server_at(port)?;
    ensure!(server.role()? == "master", "the true master was demoted");
    let size = server.command(&["EXISTS", "true"])?;
    ensure!(matches!(size, Value::Int(1)), "its data are gone");
    Ok(())
}

fn the_last_file_wins(cluster: &mut Cluster) -> Result<()> {
    let [old, new, other] = imitate_failover(cluster)?;
    let ports = cluster.sentinel_ports();
    let up_to_date = (0..ports.len())
        .max_by_key(|index| ports[*index])
        .context("none")?;
    for index in 0..ports.len() {
        if index == up_to_date {
            let line = |port: u16| format!("sentinel monitor {GROUP} 127.0.0.1 {port} ");
            cluster.node(index)?.edit(&line(old), &line(new))?;
            append(cluster, index, &generated_lines(5, [old, other]))?;
        } else {
            append(cluster, index, &generated_lines(2, [new, other]))?;
        }
    }
    let stale: Vec<usize> = (0..ports.len()).filter(|index| *index != up_to_date).collect();
    for index in &stale {
        cluster.node_mut(*index)?.launch()?;
    }
    wait_for("the two with stale files are one group", TIMEOUT, || {
        let cluster_ids = stale
            .iter()
            .map(|index| Ok(cluster.node(*index)?.members()?.cluster_id));
        let cluster_ids: BTreeSet<Option<String>> = cluster_ids.collect::<Result<_>>()?;
        ensure!(
            cluster_ids.len() == 1 && !cluster_ids.contains(&None),
            "{cluster_ids:?}"
        );
        Ok(())
    })?;
    // Longer than it takes to enable failover, probe a server and reconfigure it.
    for _ in 0..150 {
        pause_ms(100);
        expect_master_intact(cluster, new)?;
    }
    // They see a second master, so they wait for the third sentinel before they enable failover.
    wait_for("they say what they wait for", TIMEOUT, || {
        let names = stale
            .iter()
            .map(|index| Ok(cluster.node(*index)?.members()?.masters));
        let names = names.collect::<Result<Vec<_>>>()?;
        let expected = format!("127.0.0.1:{new} also reports that it is a master");
        let reasons = names.iter().filter_map(|names| Some(&names.get(GROUP)?.reason));
        ensure!(
            reasons.into_iter().any(|reason| reason.contains(&expected)),
            "{names:?}"
        );
        Ok(())
    })?;
    cluster.node_mut(up_to_date)?.launch()?;
    wait_for("all name the true master", TIMEOUT, || {
        expect_master_intact(cluster, new)?;
        for node in &cluster.nodes {
            ensure!(node.master_port()? == new, "node {} names another", node.index());
        }
        Ok(())
    })?;
    cluster.wait_ready()?;
    expect_master_intact(cluster, new)
}

#[test]
fn the_true_master_keeps_its_data_until_the_file_that_names_it_has_come() {
    let name = "the_true_master_keeps_its_data_until_the_file_that_names_it_has_come";
    let mut cluster = Cluster::start_servers(ClusterOptions::default()).expect("servers");
    if let Err(reason) = the_last_file_wins(&mut cluster) {
        eprintln!("{}", cluster.tails(60));
        panic!(
            "{name}: {reason:#}\nREPRODUCE WITH: cargo test --workspace --test config stale_file -- --exact --nocapture {name}"
        );
    }
}
