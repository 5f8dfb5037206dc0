//! Tests monitoring in real-world edge cases: credentials for servers that need none, killed servers, a sentinel that is
//! out of file descriptors, and a sentinel that was suspended.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_case;
use integration::harness::redis::Access;
use integration::harness::resp::Value;
use integration::harness::time::now;
use integration::harness::wait::{holds_for, wait_for};

const NAME: &str = "mymaster";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts one master, two replicas and three sentinels, and waits until failover is enabled.
fn start_deployment(world: &mut Deployment, down_after_ms: u64) -> Result<Vec<usize>> {
    let master = world.group(Access::Open, 2)?;
    let master = world.servers[master].port();
    let mut nodes = Vec::new();
    for port in world.free_ports(3)? {
        nodes.push(world.node(port, |dir| {
            format!(
                "port {port}\ndir {}\nlogfile process.log\nsentinel monitor {NAME} 127.0.0.1 {master} 2\n\
                 sentinel down-after-milliseconds {NAME} {down_after_ms}\nsentinel failover-timeout {NAME} 10000\n",
                dir.display()
            )
        })?);
    }
    world.start_nodes(&nodes)?;
    world.wait_enabled(&nodes, NAME, now(), TIMEOUT)?;
    world.wait_info(&nodes, NAME, "status=ok,slaves=2,sentinels=3", TIMEOUT)?;
    Ok(nodes)
}

fn expect_all_connected(world: &Deployment, nodes: &[usize]) -> Result<()> {
    for node in nodes {
        let master = world.nodes[*node].master_of(NAME)?;
        ensure!(
            master["flags"] == "master",
            "node {node} says {}",
            master["flags"]
        );
        for replica in world.nodes[*node].instances("REPLICAS", NAME)? {
            let flags = &replica["flags"];
            ensure!(
                flags == "slave",
                "node {node} says {flags} of {}",
                replica["name"]
            );
        }
    }
    Ok(())
}

/// `SENTINEL SET auth-pass` for servers without a password only logs a hint, once.
#[test]
fn an_unneeded_password_changes_nothing_and_is_logged_once() {
    run_case(
        "an_unneeded_password_changes_nothing_and_is_logged_once",
        &|world| {
            let nodes = start_deployment(world, 1_000)?;
            for option in ["auth-pass", "auth-user"] {
                world.nodes[nodes[0]].expect_ok(&["SENTINEL", "SET", NAME, option, "s3"])?;
                wait_for("all are connected again", TIMEOUT, || {
                    expect_all_connected(world, &nodes)
                })?;
                holds_for("all stay connected", Duration::from_secs(3), || {
                    expect_all_connected(world, &nodes)
                })?;
            }
            for node in &nodes {
                for server in &world.servers {
                    let message = format!(":{} does not accept 'sentinel auth-pass'", server.port());
                    // Once for the password, and once more for the user, which gets a different error.
                    let count = world.nodes[*node].logged(&message);
                    ensure!(
                        (1..=2).contains(&count),
                        "node {node} says {count} times {message}"
                    );
                }
            }
            world.fail_over(&nodes, NAME, TIMEOUT).map(drop)
        },
    );
}

fn number(instance: &BTreeMap<String, String>, field: &str) -> Result<u64> {
    let value = instance.get(field).with_context(|| format!("no {field}"))?;
    value.parse().with_context(|| format!("{field} {value}"))
}

/// Checks the fields that exporters read: for a killed instance, the age of the unanswered PING keeps growing.
fn expect_ping_age_grows(
    what: &str,
    mut read_fields: impl FnMut() -> Result<BTreeMap<String, String>>,
) -> Result<()> {
    let mut last = 0;
    for at_least in [1_000, 3_000, 5_000] {
        let sent = wait_for(
            &format!("{what} has not answered for {at_least} ms"),
            TIMEOUT,
            || {
                let fields = read_fields()?;
                let sent = number(&fields, "last-ping-sent")?;
                let (acceptable, any) = (
                    number(&fields, "last-ok-ping-reply")?,
                    number(&fields, "last-ping-reply")?,
                );
                let pending = number(&fields, "link-pending-commands")?;
                ensure!(
                    sent > last && sent >= at_least && acceptable >= at_least && any >= at_least,
                    "{fields:?}"
                );
                ensure!(acceptable + 200 >= sent && any + 200 >= sent, "{fields:?}");
                ensure!(pending > 0, "{what} has no pending commands: {fields:?}");
                Ok(sent)
            },
        )?;
        ensure!(sent > last, "{what}: {sent} after {last}");
        last = sent;
    }
    Ok(())
}

#[test]
fn a_killed_server_shows_an_unanswered_ping() {
    run_case("a_killed_server_shows_an_unanswered_ping", &|world| {
        let nodes = start_deployment(world, 2_000)?;
        wait_for("answered PINGs are not pending", TIMEOUT, || {
            let master = world.nodes[nodes[0]].master_of(NAME)?;
            ensure!(number(&master, "last-ping-sent")? == 0, "{master:?}");
            ensure!(number(&master, "link-pending-commands")? == 0, "{master:?}");
            Ok(())
        })?;
        // Kill the replicas first, so that no failover can happen.
        for index in [1, 2, 0] {
            world.servers[index].kill()?;
        }
        world.nodes[nodes[2]].kill()?;
        let node = &world.nodes[nodes[0]];
        expect_ping_age_grows("the master", || node.master_of(NAME))?;
        expect_ping_age_grows("the replica", || {
            let mut replicas = node.instances("REPLICAS", NAME)?;
            replicas.pop().context("no replica")
        })?;
        expect_ping_age_grows("the sentinel", || {
            let sentinels = node.instances("SENTINELS", NAME)?;
            let killed = |s: &BTreeMap<String, String>| s["flags"].contains("disconnected");
            sentinels.into_iter().find(killed).context("all are connected")
        })
    });
}

fn limit_files(pid: u32, limit: &str) -> Result<()> {
    let status = Command::new("prlimit")
        .args([format!("--pid={pid}"), format!("--nofile={limit}:")])
        .status()
        .context("prlimit")?;
    ensure!(status.success(), "prlimit: {status}");
    Ok(())
}

/// On EMFILE, a sentinel logs the fault, marks no server as down, and recovers when descriptors are available again.
#[test]
fn a_node_without_descriptors_reports_no_sdown() {
    run_case("a_node_without_descriptors_reports_no_sdown", &|world| {
        let nodes = start_deployment(world, 1_000)?;
        let starved = nodes[0];
        let pid = world.nodes[starved].process()?.id();
        // Connect while that is still possible.
        let mut client = world.nodes[starved].client()?;
        // Allow only stdin, stdout and stderr, so that a closed connection frees no usable descriptor.
        limit_files(pid, "3")?;
        for server in &world.servers {
            server.command(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"])?;
            server.command(&["CLIENT", "KILL", "TYPE", "pubsub"])?;
        }
        let mut flags = || -> Result<String> {
            let master = client.command(&["SENTINEL", "MASTER", NAME])?.pairs()?;
            Ok(master["flags"].clone())
        };
        wait_for("it has lost the master", TIMEOUT, || {
            let flags = flags()?;
            ensure!(flags == "master,disconnected", "{flags}");
            Ok(())
        })?;
        holds_for("nobody is down", Duration::from_secs(4), || {
            let flags = flags()?;
            ensure!(flags == "master,disconnected", "{flags}");
            Ok(())
        })?;
        for server in &world.servers {
            let message = format!(
                "127.0.0.1:{} is unreachable because of a fault of this host",
                server.port()
            );
            let count = world.nodes[starved].logged(&message);
            ensure!(count == 1, "{count} times: {message}");
        }
        ensure!(
            world.nodes[starved].logged("LimitNOFILE") >= 3,
            "the remedy is not said"
        );
        limit_files(pid, "1024")?;
        wait_for("it watches again", TIMEOUT, || {
            expect_all_connected(world, &nodes)
        })?;
        for node in &nodes {
            ensure!(
                world.nodes[*node].logged("+sdown") == 0,
                "node {node} called somebody down"
            );
        }
        Ok(())
    });
}

/// A node that is stopped while the others fail over never names the old master again.
#[test]
fn a_resumed_node_does_not_return_the_old_master() {
    run_case("a_resumed_node_does_not_return_the_old_master", &|world| {
        let mut nodes = start_deployment(world, 1_000)?;
        for round in 0..3 {
            let sleeper = nodes.remove(0);
            let mut clients = Vec::new();
            for _ in 0..8 {
                clients.push(world.nodes[sleeper].client()?);
            }
            world.nodes[sleeper].process()?.freeze()?;
            let frozen = now();
            let (old, new) = world.fail_over(&nodes, NAME, TIMEOUT)?;
            // The old master returns before the node wakes, so the node finds it reachable.
            world.return_as_replica(old, new, TIMEOUT)?;
            wait_for("8 s have passed", TIMEOUT, || {
                ensure!(
                    now().saturating_duration_since(frozen) > Duration::from_secs(8),
                    "not yet"
                );
                Ok(())
            })?;
            // Queue the queries now, so that the node handles them as soon as it wakes.
            for client in &mut clients {
                client.send(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME])?;
            }
            world.nodes[sleeper].process()?.thaw()?;
            for client in &mut clients {
                port_other_than(&client.read()?, old)?;
            }
            let client = clients.first_mut().context("no client")?;
            wait_for("it names the new one", TIMEOUT, || {
                let reply = client.command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME])?;
                match port_other_than(&reply, old) {
                    Ok(named) => {
                        let status = client.command(&["SENTINEL", "RAFT", "STATUS"])?;
                        ensure!(named == Some(new), "it names {named:?}: {status}");
                        Ok(Ok(()))
                    }
                    // Fail at once instead of retrying.
                    Err(reason) => Ok(Err(reason)),
                }
            })??;
            holds_for("it stays so", Duration::from_secs(1), || {
                let reply = client.command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME])?;
                port_other_than(&reply, old).map(drop)
            })?;
            println!("round {round}: from {old} to {new}");
            nodes.push(sleeper);
            world.wait_enabled(&nodes, NAME, now(), TIMEOUT)?;
            world.wait_info(&nodes, NAME, "status=ok,slaves=2", TIMEOUT)?;
        }
        Ok(())
    });
}

/// The port in the reply, if any. Fails if it is `old`.
fn port_other_than(reply: &Value, old: u16) -> Result<Option<u16>> {
    let Ok(words) = reply.array() else {
        return Ok(None);
    };
    let Some(port) = words.get(1) else {
        return Ok(None);
    };
    let port: u16 = port.text()?.parse()?;
    ensure!(port != old, "it names the master of before");
    Ok(Some(port))
}
