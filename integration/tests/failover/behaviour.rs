//! Tests Redis Sentinel behaviour that no other file covers: TILT, busy scripts, slow reboots, event order and new credentials.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::http::get_json;
use integration::harness::redis::Access;
use integration::harness::resp::Client;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_between, now, pause_ms};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, latency, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);

fn info_of(cluster: &Cluster, node: usize) -> Result<BTreeMap<String, String>> {
    let text = cluster.node(node)?.command(&["INFO", "sentinel"])?.text()?;
    let fields = text.lines().filter_map(|line| line.split_once(':'));
    Ok(fields.map(|(k, v)| (k.to_owned(), v.trim().to_owned())).collect())
}

fn flags(cluster: &Cluster, node: usize) -> Result<String> {
    let master = cluster.node(node)?.master()?;
    master.get("flags").cloned().context("no flags")
}

#[test]
fn a_stalled_sentinel_is_in_tilt_and_changes_nothing() {
    scenario(
        "a_stalled_sentinel_is_in_tilt_and_changes_nothing",
        ClusterOptions::default(),
        |cluster| {
            let master = cluster.master_port()?;
            let leader = cluster.raft_leader()?;
            for (node, period_ms) in [(leader, 4_000), ((leader + 1) % 3, 500)] {
                stall(cluster, node, period_ms)?;
                cluster.wait_ready()?;
            }
            ensure!(cluster.master_port()? == master, "the master was changed");
            Ok(())
        },
    );
}

fn stall(cluster: &mut Cluster, node: usize, period_ms: u64) -> Result<()> {
    let debug = ["SENTINEL", "DEBUG", "tilt-period", &period_ms.to_string()];
    ensure!(cluster.node(node)?.command(&debug)?.is_ok(), "DEBUG was refused");
    let before = info_of(cluster, node)?;
    let mut events = cluster.events()?;
    cluster.node_mut(node)?.process()?.freeze()?;
    pause_ms(3_000);
    // TILT cannot begin earlier, whereas `+tilt` may arrive late.
    let thawed = now();
    cluster.node_mut(node)?.process()?.thaw()?;
    events.wait("+tilt", TIMEOUT, |e| e.node == node && e.name == "+tilt")?;
    let during = info_of(cluster, node)?;
    let end = events.wait("-tilt", TIMEOUT, |e| e.node == node && e.name == "-tilt")?;
    let lasted = ms_between(thawed, end.at);
    let wanted = period_ms as f64;
    ensure!(
        lasted >= wanted * 0.9,
        "TILT lasted {lasted:.0} ms, not {wanted:.0}"
    );
    latency::check("TILT beyond its period", lasted - wanted, 300.0)?;
    // A short TILT may have ended before `during` was read.
    if period_ms > 2_000 {
        ensure!(during["sentinel_tilt"] == "1", "INFO: {during:?}");
        ensure!(during["sentinel_tilt_since_seconds"] != "-1", "INFO: {during:?}");
    }
    let after = info_of(cluster, node)?;
    ensure!(after["sentinel_tilt"] == "0" && after["sentinel_tilt_since_seconds"] == "-1");
    let count = |info: &BTreeMap<String, String>| info["sentinel_total_tilt"].parse::<u64>();
    ensure!(count(&after)? == count(&before)? + 1, "INFO: {after:?}");
    let wrong = ["+odown", "+try-failover", "+switch-master"];
    let unexpected = events.first(|e| {
        wrong.contains(&e.name.as_str()) || e.name == "+sdown" && e.payload.starts_with("master ")
    });
    ensure!(
        unexpected.is_none(),
        "a stall of a sentinel was held against the master: {unexpected:?}"
    );
    Ok(())
}

/// Starts an endless script on the master, and returns its connection.
fn endless_script(cluster: &Cluster, master: u16, script: &str) -> Result<Client> {
    let server = cluster.server_at(master)?;
    server.command(&["CONFIG", "SET", "lua-time-limit", "100"])?;
    let mut client = server.client()?;
    client.send(&["EVAL", script, "0"])?;
    Ok(client)
}

#[test]
fn a_script_that_only_reads_is_killed_and_costs_no_failover() {
    scenario(
        "a_script_that_only_reads_is_killed_and_costs_no_failover",
        ClusterOptions::default(),
        |cluster| {
            let master = cluster.master_port()?;
            let mut events = cluster.events()?;
            let mut client = endless_script(cluster, master, "while true do end")?;
            client.set_read_timeout(Some(TIMEOUT))?;
            let reply = client.read()?;
            ensure!(
                reply.error().is_some_and(|e| e.contains("killed")),
                "EVAL was answered {reply}"
            );
            wait_for("nobody calls the master busy any more", TIMEOUT, || {
                for node in 0..3 {
                    ensure!(flags(cluster, node)? == "master", "{}", flags(cluster, node)?);
                }
                Ok(())
            })?;
            let unexpected = events.first(|e| e.name == "+sdown" && e.payload.starts_with("master "));
            ensure!(unexpected.is_none(), "the master was marked down: {unexpected:?}");
            let unexpected = events.first(|e| e.name == "+try-failover");
            ensure!(unexpected.is_none(), "a failover began: {unexpected:?}");
            ensure!(cluster.master_port()? == master, "the master was changed");
            Ok(())
        },
    );
}

#[test]
fn a_master_whose_script_cannot_be_killed_is_replaced() {
    scenario(
        "a_master_whose_script_cannot_be_killed_is_replaced",
        ClusterOptions::default(),
        |cluster| {
            let old = cluster.master_port()?;
            let mut events = cluster.events()?;
            let script = "redis.call('SET','a','b') while true do end";
            let client = endless_script(cluster, old, script)?;
            events.wait("+odown", TIMEOUT, |e| e.name == "+odown")?;
            wait_for("SCRIPT KILL was refused", TIMEOUT, || {
                let logs = cluster
                    .nodes
                    .iter()
                    .map(|node| std::fs::read_to_string(node.log_path()));
                let logs = logs.collect::<Result<String, _>>()?;
                ensure!(logs.contains("SCRIPT KILL did not help: UNKILLABLE"), "{logs}");
                Ok(())
            })?;
            cluster.wait_new_master(old, TIMEOUT)?;
            drop(client);
            // The script cannot be stopped, so kill the server. It restarts empty and becomes a replica.
            cluster.server_at_mut(old)?.process()?.kill9()?;
            cluster.server_at_mut(old)?.restart()?;
            cluster.wait_ready()
        },
    );
}

#[test]
fn a_master_that_loads_for_longer_than_the_reboot_period_is_replaced() {
    scenario(
        "a_master_that_loads_for_longer_than_the_reboot_period_is_replaced",
        ClusterOptions::down_after(20_000),
        |cluster| {
            let old = cluster.master_port()?;
            let option = "master-reboot-down-after-period";
            let set = ["SENTINEL", "SET", GROUP, option, "1500"];
            ensure!(cluster.node(0)?.command(&set)?.is_ok(), "SET was refused");
            // 600 keys, which will take 20 ms each to load.
            let mut client = cluster.server_at(old)?.client()?;
            for number in 0..600 {
                client.command(&["SET", &format!("key:{number}"), &"x".repeat(2_000)])?;
            }
            ensure!(client.command(&["SAVE"])?.is_ok(), "SAVE was refused");
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let mut file = OpenOptions::new()
                .append(true)
                .open(cluster.server_at(old)?.file())?;
            writeln!(
                file,
                "key-load-delay 20000\nloading-process-events-interval-bytes 1024"
            )?;
            let mut events = cluster.events()?;
            cluster.server_at_mut(old)?.launch()?;
            let reboot = events.wait("+reboot", TIMEOUT, |e| e.name == "+reboot")?;
            wait_for("the flag is shown", TIMEOUT, || {
                let shown = flags(cluster, reboot.node)?;
                ensure!(shown.ends_with("master_reboot"), "flags are {shown}");
                Ok(())
            })?;
            let sdown = events.wait("+sdown", TIMEOUT, |e| e.node == reboot.node && e.name == "+sdown")?;
            let after = ms_between(reboot.at, sdown.at);
            ensure!(after >= 1_450.0, "+sdown {after:.0} ms after +reboot");
            latency::check("SDOWN beyond the reboot period", after - 1_500.0, 200.0)?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            wait_for(
                "the failover does not wait for a server that loads",
                TIMEOUT,
                || {
                    let state = cluster.node(0)?.info_line()?;
                    ensure!(state.contains("status=ok"), "{state}");
                    ensure!(
                        !flags(cluster, cluster_failover_leader(cluster)?)?.contains("failover"),
                        "still open"
                    );
                    Ok(())
                },
            )?;
            wait_for("the old master is demoted once it has loaded", TIMEOUT, || {
                ensure!(cluster.server_at(old)?.role()? == "slave", "still a master");
                Ok(())
            })?;
            cluster.wait_ready()?;
            holds_for("the new master stays", Duration::from_secs(1), || {
                ensure!(cluster.master_port()? == new, "the master changed again");
                Ok(())
            })
        },
    );
}

/// A node that shows `failover_in_progress`, else the first.
fn cluster_failover_leader(cluster: &Cluster) -> Result<usize> {
    for node in 0..cluster.nodes.len() {
        if flags(cluster, node)?.contains("failover_in_progress") {
            return Ok(node);
        }
    }
    Ok(0)
}

/// Clients and scripts rely on this order: node-redis acts on the `+slave` right after `+switch-master`, and the old master
/// is reported down as a replica of the new one.
#[test]
fn the_events_of_a_failover_come_in_sentinels_order_on_every_node() {
    scenario(
        "the_events_of_a_failover_come_in_sentinels_order_on_every_node",
        ClusterOptions::default(),
        |cluster| {
            let old = cluster.master_port()?;
            let mut events = cluster.events()?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            for node in cluster.running() {
                events.wait("+sdown of the old master as a replica", TIMEOUT, |e| {
                    e.node == node
                        && e.name == "+sdown"
                        && e.payload.starts_with(&format!("slave 127.0.0.1:{old} "))
                })?;
            }
            events.wait("+failover-end", TIMEOUT, |e| e.name == "+failover-end")?;
            let all: Vec<(usize, String, String)> = events
                .all()
                .iter()
                .map(|e| (e.node, e.name.clone(), e.payload.clone()))
                .collect();
            for node in cluster.running() {
                let of_node = || all.iter().filter(|(n, ..)| *n == node);
                let at = |name: &str| of_node().position(|(_, found, _)| found == name);
                let switch = at("+switch-master").context("no +switch-master")?;
                let order = [at("+new-epoch"), at("+vote-for-leader"), Some(switch)];
                ensure!(order.is_sorted() && order[0].is_some(), "node {node}: {order:?}");
                ensure!(
                    at("+odown") < Some(switch),
                    "node {node}: +odown after the switch"
                );
                ensure!(
                    at("-odown").is_none(),
                    "node {node}: the new master was never down"
                );
                let after: Vec<_> = of_node().skip(switch + 1).take(2).collect();
                let of_new = format!("@ {GROUP} 127.0.0.1 {new}");
                ensure!(
                    after
                        .iter()
                        .all(|(_, name, payload)| name == "+slave" && payload.ends_with(&of_new)),
                    "node {node}: after +switch-master come {after:?}"
                );
                let last = format!("slave 127.0.0.1:{old} 127.0.0.1 {old} {of_new}");
                ensure!(
                    after[1].2 == last,
                    "node {node}: the old master comes last: {after:?}"
                );
            }
            cluster.server_at_mut(old)?.restart()?;
            cluster.wait_ready()
        },
    );
}

fn set_login(cluster: &Cluster, user: &str, password: &str) -> Result<()> {
    cluster
        .node(0)?
        .expect_ok(&["SENTINEL", "SET", GROUP, "auth-user", user, "auth-pass", password])
}

#[test]
fn new_credentials_reconnect_and_a_wrong_password_causes_no_failover() {
    scenario(
        "new_credentials_reconnect_and_a_wrong_password_causes_no_failover",
        ClusterOptions {
            access: Access::Acl,
            ..ClusterOptions::default()
        },
        |cluster| {
            let master = cluster.master_port()?;
            let right = Access::Acl.credentials().context("no credentials")?;
            let user = right.user.context("no user")?;
            // A sentinel falls back on its file's password, so that must be wrong too.
            let mut operator = cluster.server_at(master)?.client()?;
            ensure!(
                operator
                    .command(&["ACL", "SETUSER", &user, "resetpass", ">rotated"])?
                    .is_ok()
            );
            let mut events = cluster.events()?;
            set_login(cluster, "nobody", "wrong")?;
            for node in cluster.running() {
                wait_for("the links are gone", TIMEOUT, || {
                    let shown = flags(cluster, node)?;
                    ensure!(shown == "master,disconnected", "flags are {shown}");
                    Ok(())
                })?;
            }
            holds_for("nobody calls it down", Duration::from_secs(2), || {
                let unexpected = events.first(|e| e.name == "+sdown" || e.name == "+odown");
                ensure!(unexpected.is_none(), "{unexpected:?}");
                Ok(())
            })?;
            let port = format!("127.0.0.1:{master} refuses this sentinel");
            for node in &cluster.nodes {
                ensure!(
                    node.log_count(&port)? == 1,
                    "node {} does not say why",
                    node.index()
                );
            }
            wait_for("why names the login", TIMEOUT, || {
                let why = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}/why"))?;
                ensure!(why["remarks"][0]["reason"] == "login-refused", "{why}");
                Ok(())
            })?;
            set_login(cluster, &user, "rotated")?;
            wait_for("the links are back", TIMEOUT, || {
                let shown = flags(cluster, 0)?;
                ensure!(shown == "master", "flags are {shown}");
                Ok(())
            })?;
            ensure!(
                operator
                    .command(&["ACL", "SETUSER", &user, &format!(">{}", right.password)])?
                    .is_ok()
            );
            cluster.wait_ready()?;
            ensure!(cluster.master_port()? == master, "the master was changed");
            Ok(())
        },
    );
}
