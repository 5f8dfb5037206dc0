//! Tests the reasons that `why` gives for a blocked failover. `why` must report each injected cause before and after the
//! master dies. Removing the cause must then unblock the failover, which proves that the reported reason was the real one.

mod passing;
mod rare;

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use integration::harness::cli::options;
use integration::harness::data::{save, wait_keys, write};
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::time::pause_ms;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, scenario};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(40);

/// An action on the deployment. The second argument is the master's port.
type Action = fn(&mut Cluster, u16) -> Result<()>;

/// A fault that blocks failover: the reason that `why` must give, and the actions that inject and remove it.
struct Cause {
    reason: &'static str,
    begin: Action,
    end: Action,
}

/// Waits until all running sentinels report this obstacle, or no obstacle for `None`.
fn expect_reason(cluster: &mut Cluster, reason: Option<&str>) -> Result<Value> {
    let running = cluster.running();
    let first = wait_for(&format!("the reason is {reason:?}"), TIMEOUT, || {
        let mut reported = Vec::new();
        for index in &running {
            let why = why(cluster, *index)?;
            let given = why["obstacle"]["reason"].as_str();
            ensure!(given == reason, "node {index}: {why}");
            reported.push(why);
        }
        reported.into_iter().next().context("no sentinel runs")
    })?;
    println!("{reason:?}: {} {}", first["summary"], first["obstacle"]["remedy"]);
    ensure!(first["can_fail_over"] == reason.is_none(), "{first}");
    Ok(first)
}

fn why(cluster: &Cluster, index: usize) -> Result<Value> {
    get_json(
        cluster.node(index)?.admin_port(),
        &format!("/v1/masters/{GROUP}/why"),
    )
}

/// Waits until the forecast rejects `replica` for `reason`.
fn expect_refused(cluster: &mut Cluster, replica: u16, reason: &str) -> Result<()> {
    let address = format!("127.0.0.1:{replica}");
    wait_for(&format!("{address} is refused: {reason}"), TIMEOUT, || {
        let why = why(cluster, 0)?;
        let refused = why["forecast"]["refused"].as_array().context("no list")?;
        let is_match = |r: &Value| r["replica"] == address.as_str() && r["reason"] == reason;
        let found = refused
            .iter()
            .find(|r| is_match(r))
            .with_context(|| why.to_string())?;
        println!("refused: {found}");
        Ok(())
    })
}

fn sentinel_ok(cluster: &Cluster, words: &[&str]) -> Result<()> {
    let reply = cluster.node(0)?.command(&[&["SENTINEL"], words].concat())?;
    ensure!(reply.is_ok(), "{words:?} was answered {reply}");
    Ok(())
}

fn set(cluster: &Cluster, option: &str, value: &str) -> Result<()> {
    sentinel_ok(cluster, &["SET", GROUP, option, value])
}

fn server_ok(cluster: &Cluster, port: u16, words: &[&str]) -> Result<()> {
    let reply = cluster.server_at(port)?.command(words)?;
    ensure!(reply.error().is_none(), "{words:?} was answered {reply}");
    Ok(())
}

fn replicas_ok(cluster: &Cluster, master: u16, words: &[&str]) -> Result<()> {
    cluster
        .ports_except(master)
        .into_iter()
        .try_for_each(|port| server_ok(cluster, port, words))
}

fn kill_nodes(cluster: &mut Cluster, nodes: &[usize]) -> Result<()> {
    nodes
        .iter()
        .try_for_each(|node| cluster.node_mut(*node)?.process()?.kill9())
}

fn set_downtime(cluster: &Cluster, port: u16, seconds: &str) -> Result<()> {
    sentinel_ok(cluster, &["DOWNTIME", "127.0.0.1", &port.to_string(), seconds])
}

/// Sets the priority of one replica and the downtime of the other.
fn set_priority_and_downtime(cluster: &Cluster, master: u16, priority: &str, seconds: &str) -> Result<()> {
    let replicas = cluster.ports_except(master);
    server_ok(
        cluster,
        replicas[0],
        &["CONFIG", "SET", "replica-priority", priority],
    )?;
    set_downtime(cluster, replicas[1], seconds)
}

const CAUSES: [Cause; 7] = [
    Cause {
        reason: "paused",
        begin: |cluster, _| sentinel_ok(cluster, &["PAUSE", GROUP]),
        end: |cluster, _| sentinel_ok(cluster, &["RESUME", GROUP]),
    },
    Cause {
        reason: "auto-failover-off",
        begin: |cluster, _| set(cluster, "auto-failover", "no"),
        end: |cluster, _| set(cluster, "auto-failover", "yes"),
    },
    Cause {
        reason: "downtime",
        begin: |cluster, master| set_downtime(cluster, master, "600"),
        end: |cluster, master| set_downtime(cluster, master, "0"),
    },
    Cause {
        reason: "downtime",
        begin: |cluster, master| set_priority_and_downtime(cluster, master, "0", "600"),
        end: |cluster, master| set_priority_and_downtime(cluster, master, "100", "0"),
    },
    Cause {
        reason: "no-good-replica",
        begin: |cluster, master| replicas_ok(cluster, master, &["CONFIG", "SET", "replica-priority", "0"]),
        end: |cluster, master| replicas_ok(cluster, master, &["CONFIG", "SET", "replica-priority", "100"]),
    },
    Cause {
        reason: "too-few-sentinels",
        begin: |cluster, _| {
            set(cluster, "quorum", "3")?;
            kill_nodes(cluster, &[2])
        },
        end: |cluster, _| {
            cluster.node_mut(2)?.start()?;
            set(cluster, "quorum", "2")
        },
    },
    Cause {
        reason: "no-majority",
        begin: |cluster, _| kill_nodes(cluster, &[1, 2]),
        end: |cluster, _| {
            cluster.node_mut(1)?.start()?;
            cluster.node_mut(2)?.start()
        },
    },
];

#[test]
fn removing_the_cause_unblocks_failover() {
    scenario("removing_the_cause_unblocks_failover", options(), |cluster| {
        cluster.require_ours();
        for cause in &CAUSES {
            cluster.wait_ready()?;
            expect_reason(cluster, None)?;
            block_then_unblock(cluster, cause).with_context(|| format!("cause {}", cause.reason))?;
        }
        Ok(())
    });
}

fn block_then_unblock(cluster: &mut Cluster, cause: &Cause) -> Result<()> {
    let master = cluster.master_port()?;
    (cause.begin)(cluster, master)?;
    let reported = expect_reason(cluster, Some(cause.reason))?;
    ensure!(reported["state"] == "healthy", "{reported}");
    cluster.server_at_mut(master)?.process()?.kill9()?;
    expect_blocked(cluster, master, cause.reason)?;
    (cause.end)(cluster, master)?;
    let new = cluster.wait_new_master(master, TIMEOUT)?;
    println!("without that cause: {master} -> {new}");
    cluster.server_at_mut(master)?.restart()
}

/// Checks that the master is down and that `reason` blocks its failover.
fn expect_blocked(cluster: &mut Cluster, master: u16, reason: &str) -> Result<()> {
    wait_for("the sentinels notice", TIMEOUT, || {
        let state = why(cluster, 0)?["state"].clone();
        ensure!(state == "down" || state == "suspect", "it is {state}");
        Ok(())
    })?;
    expect_reason(cluster, Some(reason))?;
    let running = cluster.running();
    holds_for("it is not replaced", Duration::from_millis(1_500), || {
        for index in &running {
            // Without a majority no master is named.
            if let Ok(named) = cluster.node(*index)?.master_port() {
                ensure!(named == master, "{named} is the master");
            }
        }
        Ok(())
    })
}

#[test]
fn a_master_that_only_its_replicas_hear_is_not_replaced() {
    let name = "a_master_that_only_its_replicas_hear_is_not_replaced";
    scenario(name, options(), |cluster| {
        cluster.require_ours();
        let master = cluster.master_port()?;
        let mut client = cluster.server_at(master)?.client()?;
        // Refuse all new connections, and close those of the sentinels.
        for words in [
            ["CONFIG", "SET", "maxclients", "1"].as_slice(),
            &["CLIENT", "KILL", "TYPE", "pubsub"],
            &["CLIENT", "KILL", "TYPE", "normal"],
        ] {
            let reply = client.command(words)?;
            ensure!(reply.error().is_none(), "{words:?} was answered {reply}");
        }
        // Writes until the master is killed.
        let writer = std::thread::spawn(move || {
            while client.command(&["INCR", "writes"]).is_ok() {
                pause_ms(5);
            }
        });
        expect_blocked(cluster, master, "replica-witness")?;
        cluster.server_at_mut(master)?.process()?.kill9()?;
        cluster.wait_new_master(master, TIMEOUT)?;
        writer.join().map_err(|_| anyhow!("the writer panicked"))
    });
}

#[test]
fn a_wait_for_data_is_reported() {
    scenario("a_wait_for_data_is_reported", options(), |cluster| {
        cluster.require_ours();
        let master = cluster.master_port()?;
        let replicas = cluster.ports_except(master);
        let (full, stale) = (replicas[0], replicas[1]);
        write(cluster, master, "early", 300)?;
        wait_keys(cluster, stale, 300)?;
        save(cluster, stale)?;
        write(cluster, master, "late", 300)?;
        wait_keys(cluster, full, 600)?;
        save(cluster, full)?;
        cluster.wait_recorded()?;
        // Give the sentinels time to observe the last writes before all servers die.
        holds_for("the sentinels look", Duration::from_secs(2), || Ok(()))?;
        for port in [master, full, stale] {
            cluster.server_at_mut(port)?.process()?.kill9()?;
        }
        cluster.server_at_mut(stale)?.restart()?;
        let reported = expect_reason(cluster, Some("awaiting-data"))?;
        ensure!(
            reported["obstacle"]["until_ms"].as_u64().is_some(),
            "no end: {reported}"
        );
        expect_refused(cluster, stale, "awaiting-data")?;
        cluster.server_at_mut(full)?.restart()?;
        ensure!(
            cluster.wait_new_master(master, TIMEOUT)? == full,
            "the older data won"
        );
        Ok(())
    });
}

#[test]
fn each_refused_replica_has_its_reason() {
    scenario("each_refused_replica_has_its_reason", options(), |cluster| {
        cluster.require_ours();
        let master = cluster.master_port()?;
        let replica = cluster.ports_except(master)[0];
        server_ok(cluster, replica, &["CONFIG", "SET", "replica-priority", "200"])?;
        expect_refused(cluster, replica, "ranked-lower")?;
        server_ok(cluster, replica, &["CONFIG", "SET", "replica-priority", "0"])?;
        expect_refused(cluster, replica, "priority-zero")?;
        server_ok(cluster, replica, &["CONFIG", "SET", "replica-priority", "200"])?;
        set_downtime(cluster, replica, "600")?;
        expect_refused(cluster, replica, "downtime")?;
        set_downtime(cluster, replica, "0")?;
        // Otherwise the sentinels would point the replica back at the master at once.
        sentinel_ok(cluster, &["PAUSE", GROUP])?;
        let port = integration::harness::ports::Port::reserve()?;
        let (folder, number) = (tempfile::tempdir()?, port.number().to_string());
        let args = [
            "--port",
            &number,
            "--bind",
            "127.0.0.1",
            "--repl-diskless-sync-delay",
            "0",
        ]
        .map(str::to_owned);
        let _outsider = integration::harness::process::Process::spawn(
            "outsider",
            &integration::harness::redis::program()?,
            &args,
            folder.path(),
            &folder.path().join("log"),
        )?;
        server_ok(cluster, replica, &["REPLICAOF", "127.0.0.1", &number])?;
        expect_refused(cluster, replica, "foreign-master")?;
        sentinel_ok(cluster, &["RESUME", GROUP])?;
        expect_refused(cluster, replica, "ranked-lower")?;
        cluster.server_at_mut(replica)?.process()?.kill9()?;
        expect_refused(cluster, replica, "down")?;

        for port in cluster.ports_except(master) {
            if cluster.server_at_mut(port)?.is_running() {
                cluster.server_at_mut(port)?.process()?.kill9()?;
            }
        }
        expect_reason(cluster, Some("no-good-replica"))?;
        // The master's last list of replicas may add the dead ones again, so repeat the reset as an operator would.
        wait_for("nobody is listed any more", TIMEOUT, || {
            cluster.node(0)?.command(&["SENTINEL", "RESET", GROUP])?;
            holds_for("they stay forgotten", Duration::from_millis(1_500), || {
                let why = why(cluster, 0)?;
                ensure!(why["obstacle"]["reason"] == "no-replica", "{why}");
                Ok(())
            })
        })?;
        expect_reason(cluster, Some("no-replica"))?;
        for port in cluster.ports_except(master) {
            cluster.server_at_mut(port)?.restart()?;
        }
        expect_reason(cluster, None).map(drop)
    });
}

#[test]
fn a_forming_cluster_reports_why_failover_is_disabled() {
    let run = || -> Result<()> {
        let mut cluster = Cluster::start_servers(options())?;
        cluster.require_ours();
        cluster.node_mut(0)?.start()?;
        expect_reason(&mut cluster, Some("lone"))?;
        cluster.node_mut(1)?.start()?;
        expect_reason(&mut cluster, Some("not-settled"))?;
        cluster.node_mut(2)?.start()?;
        expect_reason(&mut cluster, None).map(drop)
    };
    run().unwrap();
}

#[test]
fn a_stuck_failover_points_to_the_log_that_explains_it() {
    let name = "a_stuck_failover_points_to_the_log_that_explains_it";
    let mut options = options();
    options.settings.failover_timeout_ms = 180_000;
    scenario(name, options, |cluster| {
        let master = cluster.master_port()?;
        let rights = |cluster: &Cluster, rules: [&str; 2]| {
            replicas_ok(
                cluster,
                master,
                &["ACL", "SETUSER", "default", rules[0], rules[1]],
            )
        };
        rights(cluster, ["-slaveof", "-replicaof"])?;
        cluster.server_at_mut(master)?.process()?.kill9()?;
        wait_for("why names a log that has the refusal", TIMEOUT, || {
            let summary = why(cluster, 0)?["summary"].to_string();
            let is_named = |port: u16| summary.contains(&format!("log of sentinel 127.0.0.1:{port}"));
            let named = cluster.nodes.iter().find(|node| is_named(node.port()));
            let log = named.context(summary.clone())?.log();
            ensure!(log.contains("refused to become the master: "), "{log}");
            println!("{summary}");
            Ok(())
        })?;
        rights(cluster, ["+slaveof", "+replicaof"])?;
        cluster.wait_new_master(master, TIMEOUT).map(drop)
    });
}

#[test]
fn a_failed_attempt_is_reported_and_retried() {
    let name = "a_failed_attempt_is_reported_and_retried";
    scenario(name, options(), |cluster| {
        cluster.require_ours();
        let master = cluster.master_port()?;
        let rights = |cluster: &Cluster, sign: &str| {
            let rule = [format!("{sign}slaveof"), format!("{sign}replicaof")];
            replicas_ok(
                cluster,
                master,
                &["ACL", "SETUSER", "default", &rule[0], &rule[1]],
            )
        };
        rights(cluster, "-")?;
        cluster.server_at_mut(master)?.process()?.kill9()?;
        wait_for("it is said that an attempt failed", TIMEOUT, || {
            let mut reported = Vec::new();
            for index in 0..3 {
                reported.push(why(cluster, index)?["obstacle"]["reason"].clone());
            }
            ensure!(reported.iter().any(|reason| reason == "backoff"), "{reported:?}");
            Ok(())
        })?;
        rights(cluster, "+")?;
        cluster.wait_new_master(master, TIMEOUT).map(drop)
    });
}
