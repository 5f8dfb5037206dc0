//! Tests that `fence-isolated-master` does not block the rightful master, and leaves nothing behind. The partitions that it is for
//! are in `parity/mishaps/fence.rs`.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::runs;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_since, now};
use integration::harness::wait::{holds_for, wait_for_every};

use crate::group::{Group, with_async};
use crate::{TIMEOUT, contains, wait};

const ON: &str = "fence-isolated-master yes";

fn with_fence(test: impl Fn(&mut Group) -> Result<()> + Sync) {
    with_async(|group| {
        (0..3).try_for_each(|server| {
            group
                .server_cmd(server, "CONFIG SET min-replicas-max-lag 3")
                .and_then(|_| group.server_cmd(server, "CONFIG REWRITE"))
                .map(drop)
        })?;
        group.fence_and_save()?;
        test(group)
    });
}

impl Group<'_> {
    /// Turns the fence on, and gets it into the master's file.
    fn fence_and_save(&mut self) -> Result<()> {
        self.sentinel_cmd("SET", ON)?.text()?;
        let is_too_old = self
            .server_cmd(0, "INFO server")?
            .contains("redis_version:6.2.6\r");
        self.await_safeguard(if is_too_old {
            "scripts-unfenced"
        } else {
            "in-force"
        })?;
        let master = self.master()?;
        self.await_info(master, "min_slaves_good_slaves")?;
        self.server_cmd(master, "CONFIG REWRITE").map(drop)
    }

    /// Waits until these servers and their files are at 0.
    fn await_unfenced(&self, servers: &[usize]) -> Result<()> {
        wait("no fence is left", || {
            servers
                .iter()
                .map(|server| &self.world.servers[*server])
                .try_for_each(|server| {
                    let value = server
                        .command(&["CONFIG", "GET", "min-replicas-to-write"])?
                        .array()?[1]
                        .text()?;
                    ensure!(
                        value == "0" && !server.text()?.contains("min-replicas-to-write 1"),
                        "{} has it",
                        server.name()
                    );
                    Ok(())
                })
        })
    }

    /// Waits until the server takes writes without a fence, and prints for how long it has refused them.
    fn await_writable_alone(&self, server: usize, case: &str) -> Result<()> {
        let (mut first_refusal, mut refused_ms) = (None, 0.0);
        wait_for_every(
            Duration::from_millis(10),
            "it takes writes alone",
            TIMEOUT,
            || {
                let reply = self.world.servers[server].command(&["SET", "alone", "1"])?;
                if reply.error().is_some_and(|error| error.starts_with("NOREPLICAS")) {
                    refused_ms = ms_since(*first_refusal.get_or_insert_with(now));
                }
                ensure!(
                    reply.is_ok()
                        && !self
                            .server_cmd(server, "INFO replication")?
                            .contains("min_slaves"),
                    "{reply}"
                );
                Ok(())
            },
        )?;
        println!("{case}: writes were refused for {refused_ms:.0} ms");
        Ok(())
    }
}

#[test]
fn an_unsuitable_request_is_refused_and_changes_nothing() {
    with_async(|group| {
        let refuses = |group: &mut Group, options: &str, cause: &str| {
            let reply = group.sentinel_cmd("SET", &format!("parallel-syncs 7 {options}"))?;
            ensure!(
                group.world.nodes[0].master()?["parallel-syncs"] == "1",
                "{options} was answered {reply}"
            );
            contains(reply, cause)
        };
        refuses(group, "fence-isolated-master maybe", "Invalid argument")?;
        refuses(group, "trust-aof yes", "only under durability sync")?;
        for (fault, repair, cause) in [
            (
                "CONFIG SET min-replicas-max-lag 2",
                "CONFIG SET min-replicas-max-lag 3",
                "min-replicas-max-lag is 2",
            ),
            (
                "CONFIG SET min-replicas-to-write 2",
                "CONFIG SET min-replicas-to-write 0",
                "of its own",
            ),
            (
                "ACL SETUSER default -config|set",
                "ACL SETUSER default +@all",
                "+config|set",
            ),
        ] {
            group.server_cmd(1, fault)?;
            refuses(group, ON, cause)?;
            group.server_cmd(1, repair)?;
        }
        group.expect_cli(&format!("set {GROUP} fence-isolated-master=yes"), 0, "")?;
        refuses(group, "durability sync", "exclude each other")?;
        group.await_safeguard("in-force")?;
        group.expect_cli("why", 0, "fence-isolated-master is in force")?;
        group.server_cmd(1, "CONFIG SET min-replicas-max-lag 1")?;
        group.await_safeguard("unsuitable")?;
        contains(group.cli("check")?.1, "its min-replicas-max-lag is 1")?;
        contains(group.world.nodes[0].log(), "#fence-isolated-master in-force")
    });
}

#[test]
fn a_master_takes_writes_after_its_last_replica_has_crashed_or_fallen_silent() {
    with_fence(|group| {
        group.kill(1)?;
        group.world.servers[2].process()?.freeze()?;
        group.await_writable_alone(0, "silent replica")?;
        group.await_safeguard("no-replica")?;
        group.world.servers[2].process()?.thaw()?;
        group.await_safeguard("in-force")?;
        group.kill(2)?;
        group.await_writable_alone(0, "crashed replica")
    });
}

#[test]
fn a_master_with_a_replica_needs_no_sentinel() {
    with_fence(|group| {
        group.freeze_sentinels()?;
        group.kill(1)?;
        holds_for("it takes writes", Duration::from_secs(6), || {
            group.server_cmd(0, "SET key 1").map(drop)
        })
    });
}

#[test]
fn replicas_in_downtime_do_not_count() {
    with_fence(|group| {
        for replica in [1, 2] {
            group.expect_cli(
                &format!("downtime 127.0.0.1:{} 10m", group.relays[replica].port()),
                0,
                "",
            )?;
        }
        group.await_safeguard("no-replica")
    });
}

#[test]
fn the_last_server_takes_writes_even_with_the_fence_in_its_file() {
    with_fence(|group| {
        group.server_cmd(0, "SET key 1")?;
        group.kill(0)?;
        let second = group.await_master(|master| master != 0)?;
        group.await_safeguard("in-force")?;
        group.kill(second)?;
        let last = group.await_master(|master| master != second)?;
        group.await_writable_alone(last, "promoted last")?;

        group.server_cmd(last, "SAVE")?;
        group.kill(last)?;
        group.start(last, None, "--min-replicas-to-write 1")?;
        group.await_writable_alone(last, "started with the fence")
    });
}

#[test]
fn planned_failovers_refuse_no_write() {
    with_fence(|group| {
        let proxy = integration::harness::proxy::Proxy::start(&group.sentinels, "")?;
        let port = proxy.port();
        let connect = move || integration::harness::resp::Client::connect(port, TIMEOUT);
        let writer =
            integration::harness::writer::Writer::through(connect, Duration::from_millis(2), |_| Ok(true));
        for _ in 0..runs(4, 20) {
            group.switch_over()?;
            writer.wait_more(20, TIMEOUT)?;
        }
        group.await_safeguard("in-force")?;
        (0..3).try_for_each(|server| {
            let errors = group.server_cmd(server, "INFO errorstats")?;
            ensure!(!errors.contains("NOREPLICAS"), "server {server}: {errors}");
            Ok(())
        })
    });
}

#[test]
fn a_planned_failover_to_the_only_replica_refuses_no_write() {
    with_fence(|group| {
        group.kill(2)?;
        for master in [0, 1].into_iter().cycle().take(runs(4, 20)) {
            group.await_info(master, "min_slaves_good_slaves:1")?;
            // New connections keep arriving during the pause.
            let port = group.world.servers[master].port();
            let connect = move || integration::harness::resp::Client::connect(port, Duration::from_millis(1));
            let _writers = [(); 4].map(|()| {
                integration::harness::writer::Writer::through(connect, Duration::ZERO, |_| Ok(true))
            });
            group.switch_to(1 - master)?;
            let errors = group.server_cmd(master, "INFO errorstats")?;
            ensure!(!errors.contains("NOREPLICAS"), "server {master}: {errors}");
        }
        Ok(())
    });
}

#[test]
fn a_repeated_pause_removes_a_fence_that_the_first_has_left() {
    with_fence(|group| {
        group.server_cmd(0, "ACL SETUSER default -config|set")?;
        contains(group.sentinel_cmd("PAUSE", "")?, "may still block writes")?;
        group.server_cmd(0, "ACL SETUSER default +config|set")?;
        group.sentinel_cmd("PAUSE", "")?.text()?;
        group.await_unfenced(&[0, 1, 2])
    });
}

#[test]
#[ignore = "needs Redis 6.2.6 from tools/install-servers"]
fn why_says_that_scripts_ignore_the_fence_on_redis_6_2_6() {
    crate::group::with_program(&crate::group::installed("redis-6.2"), &|group| {
        group.start_sentinels("async")?;
        wait("the option is accepted", || group.sentinel_cmd("SET", ON)?.text())?;
        group.await_safeguard("scripts-unfenced")
    });
}

#[test]
fn every_way_of_turning_it_off_resets_the_servers_and_their_files() {
    with_fence(|group| {
        group.sentinel_cmd("PAUSE", "")?.text()?;
        group.await_unfenced(&[0, 1, 2])?;
        group.await_safeguard("not-enabled")?;
        group.sentinel_cmd("RESUME", "")?.text()?;
        group.fence_and_save()?;

        group.sentinel_cmd("SET", "fence-isolated-master no")?.text()?;
        group.await_unfenced(&[0, 1, 2])?;
        group.fence_and_save()?;

        let audit = group.admin_json("/v1/audit")?;
        let entries = audit
            .as_array()
            .or(audit["entries"].as_array())
            .into_iter()
            .flatten();
        let last = entries
            .filter_map(|entry| entry["index"].as_u64())
            .max()
            .unwrap_or(0);
        group.expect_cli(&format!("rollback {GROUP} {last}"), 0, "")?;
        group.await_unfenced(&[0, 1, 2])?;

        let line = format!("sentinel fence-isolated-master {GROUP} yes\nsentinel data-grace");
        for (from, to, field) in [
            ("sentinel data-grace", line.as_str(), "min_slaves_good_slaves"),
            (&line, "sentinel data-grace", "role:master"),
        ] {
            group.server_cmd(0, "CONFIG REWRITE")?;
            for node in &mut group.world.nodes[1..] {
                node.stop()?;
                node.edit(from, to)?;
                node.start()?;
            }
            group.await_safeguard("in-force")?;
            group.await_info(0, field)?;
        }
        group.await_unfenced(&[0, 1, 2])
    });
}

#[test]
fn a_server_that_is_down_at_the_end_is_reset_later_or_named() {
    with_fence(|group| {
        group.kill(0)?;
        let master = group.await_master(|master| master != 0)?;
        group.sentinel_cmd("SET", "fence-isolated-master no")?.text()?;
        group.await_safeguard("ending")?;
        group.start(0, Some(master), "")?;
        group.await_unfenced(&[0, 1, 2])?;
        group.await_safeguard("")?;

        group.fence_and_save()?;
        group.kill(0)?;
        let reply = group.sentinel_cmd("REMOVE", "")?;
        contains(
            reply,
            &format!("may still block writes on 127.0.0.1:{}:", group.relays[0].port()),
        )?;
        group.await_unfenced(&[1, 2])
    });
}
