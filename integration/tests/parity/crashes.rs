//! Tests that `crash-down-after-milliseconds 100` detects crashes without false positives. `make soak` repeats cases up to 20 times.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::harness::conditions::tls_files;
use integration::harness::firewall::Firewall;
use integration::harness::latency;
use integration::harness::resp::{Value, encode};
use integration::harness::runs;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_between, now, pause_ms};
use integration::harness::wait::holds_for;
use integration::parity::IN_FLIGHT;
use integration::parity::RULE_REACTION_MS;
use integration::parity::outage::Death;
use integration::parity::stalls::stall;
use integration::parity::topology::{ALL, Setup, Topology};

use crate::conditions::{deployed, setup};

/// `down-after-milliseconds` outlasts the test, so only crash detection can start a failover.
fn with_crash_detection(
    setup: Setup,
    steps: impl FnOnce(&mut Topology, &Firewall) -> Result<()>,
) -> Result<()> {
    let firewall = Firewall::enter()?;
    deployed(setup, |d| {
        d.sentinel_command(
            0,
            "SET",
            &[
                "down-after-milliseconds",
                "3600000",
                "crash-down-after-milliseconds",
                "100",
            ],
        )?;
        ALL.into_iter()
            .try_for_each(|server| d.exec(server, &["CONFIG", "SET", "repl-diskless-sync-delay", "0"]))?;
        d.await_stable();
        steps(d, &firewall)
    })
}

fn why(d: &Topology, sentinel: usize) -> Result<serde_json::Value> {
    Ok(serde_json::from_str(
        &d.http(sentinel, &format!("/v1/masters/{GROUP}/why"))?.1,
    )?)
}

fn container_crashes(durability: &str) -> Result<()> {
    with_crash_detection(setup("tls")?, |d, firewall| {
        d.sentinel_command(0, "SET", &["durability", durability])?;
        let forecasts = |sentinel| {
            let why = why(d, sentinel)?;
            ensure!(
                why["can_fail_over"] == true
                    && (durability == "async" || why["durability"]["state"] == "healthy"),
                "{why}"
            );
            ensure!(
                why["forecast"]["notice_ms"] == 3_600_000 && why["forecast"]["crash_notice_ms"] == 100,
                "{why}"
            );
            Ok(())
        };
        d.wait("every sentinel forecasts both times", || {
            ALL.into_iter().try_for_each(forecasts)
        })?;
        let (proxy, old) = (d.start_proxy(0, &tls_files())?, d.master()?);
        let mut client = proxy.session()?;
        Death::Container.inject(d, firewall, old)?;
        d.wait("the proxy has noticed", || {
            ensure!(proxy.log().contains("cannot use"), "{}", proxy.log());
            Ok(())
        })?;
        ensure!(client.command(&["INCR", "n"])? == Value::Int(1) && d.await_failover(old));
        Ok(())
    })
}

/// The number of failovers started, whether or not they completed.
fn failovers(d: &Topology) -> usize {
    d.deployment.nodes[0].logged("+new-epoch")
}

/// Repeats `fault`, whose last argument is the master's index, and checks that no failover starts.
fn is_no_crash(
    conditions: &str,
    fault: impl Fn(&mut Topology, &Firewall, usize) -> Result<()>,
) -> Result<()> {
    with_crash_detection(setup(conditions)?, |d, firewall| {
        let master = d.master()?;
        for round in 0..runs(2, 20) {
            fault(d, firewall, master)?;
            d.await_stable();
            ensure!(
                !d.is_stuck && d.master()? == master && failovers(d) == 0,
                "a failover in round {round}"
            );
        }
        Ok(())
    })
}

fn no_failover_for(d: &Topology, seconds: u64) -> Result<()> {
    holds_for("no failover starts", Duration::from_secs(seconds), || {
        ensure!(failovers(d) == 0);
        Ok(())
    })
}

/// Closes all connections of a server, and runs `then` before it accepts a new one.
fn kill_clients(d: &Topology, server: usize, then: &[&str]) -> Result<integration::harness::resp::Client> {
    let mut client = d.connect(server)?;
    let kills = ["normal", "pubsub", "replica"].map(|kind| encode(&["CLIENT", "KILL", "TYPE", kind]));
    client.send_raw(&[kills.concat(), encode(then)].concat())?;
    (0..4).try_for_each(|_| client.read()?.text().map(drop))?;
    Ok(client)
}

fn restarts(is_empty: bool) -> Result<()> {
    let setup = Setup {
        persistence: integration::parity::Persistence::Aof,
        ..setup("none")?
    };
    with_crash_detection(setup, |d, _| {
        for ms in [100, 2_000, 150, 400, 120, 1_000]
            .into_iter()
            .cycle()
            .take(runs(3, 18))
        {
            let old = d.master()?;
            d.kill(old)?;
            if is_empty {
                d.wipe(old)?;
            }
            pause_ms(ms);
            let restarted = now();
            d.start_server(old)?;
            d.await_stable();
            let lost = d.client.finish()?.lost(&mut d.connect(d.master()?)?)?;
            // Without `boot-role`, the new process accepts writes until it is demoted. `make parity` enforces the budget.
            let (before, after) = lost.split_at(lost.partition_point(|write| write.at < restarted));
            if let Some((first, last)) = after.first().zip(after.last()) {
                latency::check(
                    "a restarted master takes writes",
                    ms_between(first.at, last.at),
                    RULE_REACTION_MS as f64,
                )?;
            }
            ensure!(
                !d.is_stuck && d.writable_masters() == 1 && before.len() <= IN_FLIGHT,
                "after {ms} ms, {} writes of the old process and {} of the new one are lost",
                before.len(),
                after.len()
            );
            d.start_client();
            d.await_stable();
        }
        Ok(())
    })
}

/// Only the client reaches the master. The partition heals as the master crashes.
fn crashes_in_a_partition(conditions: &str) -> Result<()> {
    let setup = Setup {
        persistence: integration::parity::Persistence::Aof,
        ..setup(conditions)?
    };
    with_crash_detection(setup, |d, firewall| {
        let master = d.master()?;
        let ip = d.network.ip(master);
        // A probe that has arrived gets its reply. If only TCP had acknowledged it, that sentinel would send nothing more, and so
        // would get no reset after the crash.
        let sentinels = ALL.map(|node| d.network.sentinel_ip(node).to_string()).join(", ");
        firewall.set(&[
            format!("ip daddr {ip} ip saddr != 127.0.0.1 drop"),
            format!("ip saddr {ip} ip daddr != {{ 127.0.0.1, {sentinels} }} drop"),
        ])?;
        let replicated = d.client.acknowledged();
        d.wait("the master has taken four seconds of writes", || {
            ensure!(d.client.acknowledged() >= replicated + 200);
            Ok(())
        })?;
        // The kernel would send the rest of a dead process's stream once the cut has ended.
        firewall.set(&[format!(
            "ip saddr {ip} ip daddr != 127.0.0.1 tcp flags & rst == 0 drop"
        )])?;
        d.kill(master)?;
        d.wait("every sentinel has seen the crash", || {
            let nodes = &d.deployment.nodes[..ALL.len()];
            ensure!(nodes.iter().all(|node| node.logged("+sdown master") > 0));
            Ok(())
        })?;
        no_failover_for(d, 3)?;
        firewall.set(&[])?;
        d.start_server(master)?;
        d.await_stable();
        let lost = d.client.finish()?.lost(&mut d.connect(d.master()?)?)?;
        ensure!(lost.len() <= IN_FLIGHT, "{} writes are lost", lost.len());
        d.start_client();
        Ok(())
    })
}

mod needs_root {
    use super::*;

    #[test]
    fn a_container_crash_is_hidden_from_an_idle_client_under_async() -> Result<()> {
        container_crashes("async")
    }

    #[test]
    fn a_container_crash_is_hidden_from_an_idle_client_under_sync() -> Result<()> {
        container_crashes("sync")
    }

    #[test]
    fn a_container_whose_name_vanishes_is_replaced_over_a_slow_link() -> Result<()> {
        with_crash_detection(
            Setup {
                has_names: true,
                ..setup("rtt=70,tls")?
            },
            |d, firewall| {
                let old = d.master()?;
                Death::Container.inject(d, firewall, old)?;
                ensure!(d.await_failover(old));
                Ok(())
            },
        )
    }

    #[test]
    fn a_long_round_trip_is_not_taken_for_a_silence_before_the_crash() -> Result<()> {
        [Death::Process, Death::Container]
            .into_iter()
            .try_for_each(|death| {
                with_crash_detection(setup("rtt=300,tls")?, |d, firewall| {
                    let old = d.master()?;
                    death.inject(d, firewall, old)?;
                    ensure!(d.await_failover(old));
                    Ok(())
                })
            })
    }

    #[test]
    fn a_master_that_crashes_in_a_partition_returns_with_its_writes() -> Result<()> {
        ["none", "rtt=300,tls"]
            .into_iter()
            .try_for_each(crashes_in_a_partition)
    }

    /// The others, with the Raft leader, get only a reset, as after a power cut.
    #[test]
    fn a_master_stays_if_only_one_sentinel_saw_its_clean_end() -> Result<()> {
        let firewall = Firewall::enter()?;
        let setup = Setup {
            persistence: integration::parity::Persistence::Aof,
            ..setup("none")?
        };
        deployed(setup, |d| {
            let options = ["down-after-milliseconds", "3600000", "data-grace", "3600000"];
            d.sentinel_command(0, "SET", &options)?;
            d.await_stable();
            let master = d.master()?;
            let witness = (d.raft_leader() + 1) % ALL.len();
            let from = d.network.ip(master);
            let others = ALL.into_iter().filter(|node| *node != witness);
            let drop_close = |node| {
                format!(
                    "ip saddr {from} ip daddr {} tcp flags & fin == fin drop",
                    d.network.sentinel_ip(node)
                )
            };
            firewall.set(&Vec::from_iter(others.map(drop_close)))?;
            // A process that ends with a probe unread resets that connection, so the witness would miss its clean end too.
            d.deployment.nodes[witness].process()?.freeze()?;
            d.exec(master, &["PING"])?;
            d.process(master)?.kill9()?;
            d.deployment.nodes[witness].process()?.thaw()?;
            d.kill(master)?;
            d.start_server(master)?;
            d.wait("every sentinel has seen the restart", || {
                let nodes = &d.deployment.nodes[..ALL.len()];
                ensure!(nodes.iter().all(|node| node.logged("+reboot master") > 0));
                Ok(())
            })?;
            firewall.set(&[])?;
            d.await_stable();
            d.client.wait_more(200, Duration::from_secs(60))?;
            let lost = d.client.finish()?.lost(&mut d.connect(master)?)?;
            ensure!(
                d.master()? == master && lost.is_empty(),
                "{} writes are lost",
                lost.len()
            );
            d.start_client();
            Ok(())
        })
    }

    #[test]
    fn a_stall_is_not_a_crash() -> Result<()> {
        is_no_crash("tls", |d, _, master| {
            stall(&d.network, master, 3_000)?;
            d.await_stable();
            kill_clients(d, master, &["DEBUG", "SLEEP", "3"]).map(drop)
        })
    }

    #[test]
    fn killing_all_clients_and_replicas_is_not_a_crash() -> Result<()> {
        is_no_crash("none", |d, _, master| {
            kill_clients(d, master, &["PING"]).map(drop)
        })
    }

    #[test]
    fn reaching_maxclients_is_not_a_crash() -> Result<()> {
        ["none", "tls"].into_iter().try_for_each(|conditions| {
            is_no_crash(conditions, |d, _, master| {
                let mut client = kill_clients(d, master, &["CONFIG", "SET", "maxclients", "1"])?;
                no_failover_for(d, 2)?;
                client
                    .command(&["CONFIG", "SET", "maxclients", "500"])?
                    .text()
                    .map(drop)
            })
        })
    }

    #[test]
    fn a_firewall_between_the_sentinels_and_the_master_is_not_a_crash() -> Result<()> {
        is_no_crash("none", |d, firewall, master| {
            let ip = d.network.ip(master);
            let reset = "meta l4proto tcp reject with tcp reset";
            for actions in [
                &["drop"][..],
                &[reset],
                &["tcp flags & (syn | ack) == syn drop", reset],
            ] {
                firewall.set(&Vec::from_iter(
                    actions
                        .iter()
                        .map(|action| format!("ip saddr 127.0.1.0/24 ip daddr {ip} {action}")),
                ))?;
                no_failover_for(d, 3)?;
                firewall.set(&[])?;
                d.await_stable();
            }
            Ok(())
        })
    }

    #[test]
    fn packet_loss_on_a_slow_link_is_not_a_crash() -> Result<()> {
        is_no_crash("rtt=300,loss=2", |d, _, master| {
            d.exec(master, &["CLIENT", "KILL", "TYPE", "pubsub"])?;
            no_failover_for(d, 5)
        })
    }

    #[test]
    fn a_quick_restart_with_data_leaves_one_master() -> Result<()> {
        restarts(false)
    }

    #[test]
    fn a_quick_restart_without_data_leaves_one_master() -> Result<()> {
        restarts(true)
    }

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn a_thousand_tls_clients_at_a_new_master_are_not_a_crash() -> Result<()> {
            with_crash_detection(setup("tls")?, |d, _| {
                for round in 1..=runs(1, 20) {
                    let [old, new, _] = d.roles()?;
                    let mut clients = Command::new("python3")
                        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/conditions/tls_clients.py"))
                        .args([d.network.ip(new), d.network.port()])
                        .args(tls_files().into_iter().skip(1).step_by(2).take(2))
                        .stdout(Stdio::piped())
                        .spawn()?;
                    std::io::Read::read_exact(clients.stdout.as_mut().context("no output")?, &mut [0])?;
                    d.sentinel_command(0, "FAILOVER", &["TO", &d.network.ip(new), &d.network.port()])?;
                    ensure!(clients.wait()?.success() && d.await_failover(old));
                    d.await_stable();
                    ensure!(
                        d.master()? == new && failovers(d) == round,
                        "a second failover in round {round}"
                    );
                }
                Ok(())
            })
        }
    }
}
