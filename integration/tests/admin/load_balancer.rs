//! Runs HAProxy with `deploy/haproxy.cfg`: clients without Sentinel support reach the master before and after a failover.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::http::get;
use integration::harness::ports::Port;
use integration::harness::process::{Process, find_program};
use integration::harness::resp::Client;
use integration::harness::scenario::require;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, scenario};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(2);

/// The sample, with the addresses of this deployment.
fn config(cluster: &Cluster, primary: u16, replicas: u16) -> Result<String> {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/haproxy.cfg");
    let mut text = std::fs::read_to_string(&sample).context("the sample")?;
    for (index, server) in cluster.servers.iter().enumerate() {
        let named = format!("10.0.0.{}:6379", index + 1);
        ensure!(text.contains(&named), "the sample does not name {named}");
        text = text.replace(&named, &format!("127.0.0.1:{}", server.port()));
    }
    let admin = cluster.node(0)?.admin_port();
    Ok(text
        .replace("mymaster", GROUP)
        .replace("port 27379", &format!("port {admin}"))
        .replace(":6000", &format!(":{primary}"))
        .replace(":6001", &format!(":{replicas}")))
}

fn query(port: u16, words: &[&str]) -> Result<String> {
    Client::connect(port, TIMEOUT)?.command(words)?.text()
}

fn role(port: u16) -> Result<String> {
    let reply = Client::connect(port, TIMEOUT)?.command(&["ROLE"])?;
    reply.array()?.first().context("no role")?.text()
}

mod needs_haproxy {
    use super::*;

    #[test]
    fn haproxy_sends_writes_to_the_master_before_and_after_a_failover() {
        let name = "haproxy_sends_writes_to_the_master_before_and_after_a_failover";
        require("haproxy");
        scenario(name, ClusterOptions::default(), |cluster| {
            cluster.require_ours();
            let (primary, replicas) = (Port::reserve()?, Port::reserve()?);
            let folder = tempfile::tempdir().context("folder")?;
            let path = folder.path().join("haproxy.cfg");
            std::fs::write(&path, config(cluster, primary.number(), replicas.number())?).context("config")?;
            let program = find_program("haproxy").context("haproxy")?;
            let args = ["-db".to_owned(), "-f".to_owned(), path.display().to_string()];
            let _haproxy = Process::spawn(
                "haproxy",
                &program,
                &args,
                folder.path(),
                &folder.path().join("log"),
            )?;

            wait_for("a write goes through", WAIT_TIMEOUT, || {
                ensure!(
                    query(primary.number(), &["SET", "k", "1"])? == "OK",
                    "not written"
                );
                Ok(())
            })?;
            wait_for("reads go to a replica", WAIT_TIMEOUT, || {
                let role = role(replicas.number())?;
                ensure!(role == "slave", "{role}");
                Ok(())
            })?;
            let old = cluster.master_port()?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let new = cluster.wait_new_master(old, WAIT_TIMEOUT)?;
            wait_for("a write goes through after the failover", WAIT_TIMEOUT, || {
                ensure!(
                    query(primary.number(), &["SET", "k", "2"])? == "OK",
                    "not written"
                );
                Ok(())
            })?;
            ensure!(query(new, &["GET", "k"])? == "2", "it was written elsewhere");
            // The old master fails the health check, so it gets no writes if it returns.
            let path = format!("/primary/{GROUP}/127.0.0.1:{old}");
            let (status, body) = get(cluster.node(0)?.admin_port(), &path)?;
            ensure!(
                status == 503 && body.contains("it is not the master"),
                "{status} {body}"
            );
            Ok(())
        });
    }
}
