//! Tests sentinels that third-party scripts such as Helm charts manage: without volumes, with regenerated files, shared between
//! masters, or partly migrated from Redis Sentinel.
//!
//! In `d.cli(sentinel, args, status)`, `status` is the expected exit status. `d.http` returns the HTTP status and the body.

use anyhow::{Context as _, Result, ensure};
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::wait::holds_for;
use integration::parity::topology::{ALL, OUTSIDER, Persistence, Setup, Topology};
use integration::parity::{SCENARIOS, operations as op, run};

use crate::conditions::{await_sync, deployed, enable_sync, setup};

fn quick() -> Result<Setup> {
    Ok(Setup {
        down_after_ms: Some(2_000),
        ..setup("none")?
    })
}

/// Runs a row of `make parity` on the system's server.
fn recovers_unattended(name: &str) -> Result<()> {
    let mut scenario = *SCENARIOS
        .iter()
        .find(|scenario| scenario.name == name)
        .context("no such scenario")?;
    scenario.setup.server = None;
    let outcome = run(&scenario, &Program::from_environment()?)?;
    ensure!(
        outcome.is_healthy() && outcome.lost <= integration::parity::IN_FLIGHT,
        "{outcome:?}"
    );
    Ok(())
}

#[test]
fn redis_ha_keeps_its_data_when_two_pods_crash() -> Result<()> {
    recovers_unattended("sidecars: two pods crash")
}

#[test]
fn redis_ha_starts_in_order_after_a_failover() -> Result<()> {
    recovers_unattended("sidecars: scaled to zero after a failover")
}

fn lose_two_directories(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.kill_sentinels(&[1, 2]);
    d.start_fresh(1, master)?;
    d.start_fresh(2, master)
}

#[test]
fn an_automatic_recovery_keeps_the_settings_and_is_reported() -> Result<()> {
    deployed(quick()?, |d| {
        d.sentinel_command(0, "SET", &["parallel-syncs", "7"])?;
        lose_two_directories(d)?;
        d.await_voters()?;
        ensure!(d.network.ask(2, "MASTER", &[])?.pairs()?["parallel-syncs"] == "7");
        ensure!(d.cli(2, &["audit"], 0)?.contains("automatic recovery"));
        ensure!(
            d.http(2, "/metrics")?
                .1
                .contains("\nsentinel_auto_recovered_timestamp_seconds 1")
        );
        d.await_stable();
        op::crash_master(d)
    })
}

/// Checks that a lost majority needs `sentinelctl recover`. In the status, `gid` is the cluster ID and `lone` means not joined.
fn needs_recover(d: &mut Topology) -> Result<()> {
    let old = d.raft_status(0)?["gid"].clone();
    lose_two_directories(d)?;
    d.wait("the newcomer answers", || d.raft_status(1).map(drop))?;
    holds_for(
        "no new cluster starts",
        std::time::Duration::from_secs(18),
        || {
            // A survivor that has not yet noticed the lost majority admits the new sentinel, which then waits for a log.
            let (survivor, newcomer) = (d.raft_status(0)?, d.raft_status(1)?);
            ensure!(survivor["gid"] == old, "{survivor:?}");
            ensure!(
                newcomer["role"] == "lone" || newcomer["gid"] == old,
                "{newcomer:?}"
            );
            Ok(())
        },
    )?;
    d.cli(0, &["recover", "--yes"], 0)?;
    d.await_voters()
}

#[test]
fn one_sentinel_with_auto_recover_no_prevents_a_recovery() -> Result<()> {
    deployed(quick()?, |d| {
        d.extra_config += "sentinel auto-recover no\n";
        needs_recover(d)
    })
}

#[test]
fn sync_is_degraded_until_every_voter_has_it_and_prevents_a_recovery() -> Result<()> {
    deployed(quick()?, |d| {
        let absent = d.follower()?;
        d.stop_sentinel(absent)?;
        let other = d.raft_leader();
        d.sentinel_command(other, "SET", &["durability", "sync"])?;
        d.wait("why names the cause", || {
            let why = d.http(other, "/v1/why")?.1;
            ensure!(
                why.contains("\"degraded\"") && why.contains("has not stored durability sync"),
                "{why}"
            );
            Ok(())
        })?;
        d.start_sentinel(absent)?;
        d.await_voters()?;
        enable_sync(d)?;
        needs_recover(d)?;
        await_sync(d)
    })
}

#[test]
fn without_a_majority_the_master_is_named_until_it_is_seen_to_be_replaced() -> Result<()> {
    deployed(quick()?, |d| {
        let names = |d: &Topology, expected: Option<usize>| {
            d.wait("the answer", || {
                let status = d.http(0, "/readyz")?.0;
                ensure!(
                    status == 503 && d.network.master_at(0).ok() == expected,
                    "{status}"
                );
                Ok(())
            })
        };
        d.kill_sentinels(&[1, 2]);
        d.stop(0)?;
        d.stop(2)?;
        d.start_from_template(2, None)?;
        holds_for(
            "a dead master is named",
            std::time::Duration::from_secs(4),
            || {
                ensure!(d.network.master_at(0)? == 0);
                Ok(())
            },
        )?;
        d.exec(1, &["REPLICAOF", "NO", "ONE"])?;
        names(d, None)?;
        d.replicate(1, 0)?;
        names(d, Some(0))?;
        d.start_from_template(0, Some(OUTSIDER))?;
        holds_for(
            "a master that follows a dead server is named",
            std::time::Duration::from_secs(2),
            || {
                ensure!(d.network.master_at(0)? == 0);
                Ok(())
            },
        )?;
        d.replicate(0, 2)?;
        names(d, None)?;
        d.exec(0, &["REPLICAOF", "NO", "ONE"])?;
        d.start_sentinel(1)?;
        d.start_sentinel(2)
    })
}

#[test]
fn a_recovery_adopts_the_master_of_a_failover_that_the_survivor_missed() -> Result<()> {
    deployed(quick()?, |d| {
        d.stop_sentinel(0)?;
        op::sentinel_failover(d)?;
        d.await_stable();
        let master = d.master()?;
        lose_two_directories_before(d, 0, master)?;
        d.await_voters()?;
        ensure!(d.master()? == master);
        let log = std::fs::read_to_string(d.file("sentinel", 0, "log"))?;
        ensure!(
            log.contains("automatic recovery") && !log.contains("+try-failover"),
            "{log}"
        );
        Ok(())
    })
}

/// The two others lose their directories, and the survivor starts before their replacements.
fn lose_two_directories_before(d: &mut Topology, survivor: usize, master: usize) -> Result<()> {
    d.kill_all_sentinels();
    d.start_sentinel(survivor)?;
    ALL.into_iter()
        .filter(|other| *other != survivor)
        .try_for_each(|other| d.start_fresh(other, master))
}

fn append(d: &Topology, sentinel: usize, lines: &str) -> Result<()> {
    let file = d.file("sentinel", sentinel, "conf");
    Ok(std::fs::write(&file, std::fs::read_to_string(&file)? + lines)?)
}

#[test]
fn a_file_with_a_myid_is_rewritten_and_its_template_changes_nothing() -> Result<()> {
    deployed(quick()?, |d| {
        let text = |d: &Topology, sentinel| std::fs::read_to_string(d.file("sentinel", sentinel, "conf"));
        let plain = text(d, 1)?;
        d.stop_sentinel(0)?;
        std::fs::remove_dir_all(d.volume(0))?;
        append(d, 0, &format!("sentinel myid {:040}\n", 7))?;
        let (template, file) = (text(d, 0)?, d.file("sentinel", 0, "conf"));
        d.start_sentinel(0)?;
        d.await_voters()?;
        d.sentinel_command(
            1,
            "SET",
            &["parallel-syncs", "7", "down-after-milliseconds", "2500"],
        )?;
        op::sentinel_failover(d)?;
        let master = d.master()?;
        d.stop_sentinel(0)?;
        ensure!(
            text(d, 0)?.contains(&format!("monitor {GROUP} {} ", d.network.host(master))),
            "the switch was not saved"
        );
        d.start_sentinel(0)?;
        let is_rewritten = |d: &Topology, line: &str| {
            d.wait("the file is rewritten", || {
                let text = text(d, 0)?;
                ensure!(
                    text.contains(&format!("monitor {GROUP} {} ", d.network.host(master)))
                        && text.contains(line),
                    "{text}"
                );
                Ok(())
            })
        };
        is_rewritten(d, &format!("parallel-syncs {GROUP} 7"))?;
        d.await_voters()?;
        d.network.sentinel(0)?.command(&["SENTINEL", "FLUSHCONFIG"])?;
        std::fs::write(&file, &template)?;
        d.sentinel_command(1, "SET", &["parallel-syncs", "8"])?;
        is_rewritten(d, &format!("parallel-syncs {GROUP} 8"))?;
        d.stop_sentinel(0)?;
        std::fs::write(&file, template.replace("10000", "12000"))?;
        d.start_sentinel(0)?;
        d.stop_sentinel(2)?;
        std::fs::write(
            d.file("sentinel", 2, "conf"),
            text(d, 2)?.replace("10000", "12000"),
        )?;
        d.start_sentinel(2)?;
        is_rewritten(d, &format!("parallel-syncs {GROUP} 8"))?;
        d.wait("another sentinel has the edit", || {
            let options = d.network.ask(1, "MASTER", &[])?.pairs()?;
            ensure!(
                options["down-after-milliseconds"] == "2500" && options["failover-timeout"] == "12000",
                "{options:?}"
            );
            Ok(())
        })?;
        ensure!(text(d, 1)? == plain, "a file without a myid was rewritten");
        Ok(())
    })
}

/// Starts a server with the line that `boot-role` prints.
fn boot(d: &mut Topology, server: usize) -> Result<()> {
    let (address, dir) = (
        format!("{}:{}", d.network.host(server), d.network.port()),
        d.dir(server).display().to_string(),
    );
    let printed = d.cli(
        0,
        &["boot-role", &address, "--wait", "--master", GROUP, "--dir", &dir],
        0,
    )?;
    d.write_server_file(server, None)?;
    d.start_with_line(
        server,
        &format!(
            "{}\n",
            printed
                .lines()
                .find(|line| line.starts_with("replicaof"))
                .unwrap_or_default()
        ),
    )
}

/// Server 0 is behind, or empty, when new sentinels make it the master.
fn keeps_the_only_good_copies(is_empty: bool) -> Result<()> {
    let mut d = Topology::start(
        Setup {
            persistence: Persistence::Aof,
            ..quick()?
        },
        &Program::from_environment()?,
    )?;
    d.stop(0)?;
    d.await_failover(0);
    d.await_stable();
    let written = d.client.finish()?;
    d.wait("both have every write", || {
        ensure!(written.lost(&mut d.connect(1)?)?.len() + written.lost(&mut d.connect(2)?)?.len() == 0);
        Ok(())
    })?;
    d.kill_all_sentinels();
    d.stop(1)?;
    d.stop(2)?;
    if is_empty {
        d.wipe(0)?;
    }
    ALL.into_iter()
        .try_for_each(|sentinel| d.start_fresh(sentinel, 0))?;
    d.start_from_template(0, None)?;
    boot(&mut d, 1)?;
    boot(&mut d, 2)?;
    let protected = d.wait("both servers are protected", || {
        let why = d.http(0, "/v1/why")?.1;
        ensure!(why.matches("\"data-held\"").count() == 2, "{why}");
        Ok(())
    });
    protected.with_context(|| d.logs())?;
    d.cli(0, &["why"], 2)?;
    d.wait("the order is accepted", || {
        d.sentinel_command(0, "ACCEPT-LOSS", &[&d.network.host(1), &d.network.port()])
    })?;
    d.wait("the first master has the chosen copy", || {
        ensure!(written.lost(&mut d.connect(0)?)?.len() == 0);
        Ok(())
    })?;
    // Server 2 restarted with a new replication ID, so nothing shows that the chosen copy includes its data.
    d.wait("the other copy is given up", || {
        d.sentinel_command(0, "ACCEPT-LOSS", &[])
    })?;
    d.start_client();
    d.await_stable();
    ensure!(
        !d.is_stuck && written.lost(&mut d.connect(0)?)?.is_empty(),
        "{}",
        d.logs()
    );
    Ok(())
}

#[test]
fn boot_role_parks_unknown_servers_beside_a_stale_master() -> Result<()> {
    keeps_the_only_good_copies(false)
}

#[test]
fn boot_role_parks_unknown_servers_beside_an_empty_master() -> Result<()> {
    keeps_the_only_good_copies(true)
}

#[test]
fn two_sites_are_warned_without_a_token_and_recover_with_one() -> Result<()> {
    let mut d = Topology::without_sentinels(quick()?, &Program::from_environment()?)?;
    d.has_token = false;
    for sentinel in 0..2 {
        d.write_sentinel_file(sentinel, 0)?;
        d.start_sentinel(sentinel)?;
    }
    d.start_client();
    d.await_stable();
    d.sentinel_command(0, "SET", &["quorum", "1"])?;
    let check = d.cli(1, &["check"], 2)?;
    ensure!(check.contains("sentinelctl token admin NAME"), "{check}");
    d.has_token = true;
    d.stop_sentinel(1)?;
    d.start_sentinel(1)?;
    d.await_voters()?;
    ensure!(!d.cli(1, &["check"], 2)?.contains("admin token"));
    d.kill_sentinels(&[0]);
    d.kill(0)?;
    ensure!(d.sentinel_command(1, "FAILOVER", &[]).is_err());
    d.cli(1, &["recover", "--yes"], 0)?;
    ensure!(d.await_failover(0), "{}", d.logs());
    Ok(())
}

/// Sentinels 0 and 1 monitor the group, sentinel 3 another master, and sentinel 2 both.
/// With `starts_late`, sentinel 2 starts only after sentinel 3 has formed a cluster of its own.
fn shares_a_sentinel(starts_late: bool, warning: &str) -> Result<()> {
    let mut d = Topology::without_sentinels(quick()?, &Program::from_environment()?)?;
    d.start_from_template(OUTSIDER, None)?;
    let other = |odown_quorum| {
        format!(
            "sentinel monitor other {} {} {odown_quorum}\n",
            d.network.host(OUTSIDER),
            d.network.port()
        )
    };
    let other = other(if starts_late { 1 } else { 2 });
    ALL.into_iter()
        .try_for_each(|sentinel| d.write_sentinel_file(sentinel, 0))?;
    append(&d, 2, &other)?;
    std::fs::write(d.file("sentinel", 3, "conf"), &other)?;
    let is_enabled = |d: &Topology, sentinel, name: &str| {
        d.wait("failover is enabled", || {
            let metrics = d.http(sentinel, "/metrics")?.1;
            ensure!(
                metrics.contains(&format!("settled{{master=\"{name}\"}} 1")),
                "not for {name}"
            );
            Ok(())
        })
    };
    [0, 1]
        .into_iter()
        .try_for_each(|sentinel| d.start_sentinel(sentinel))?;
    is_enabled(&d, 0, GROUP)?;
    for sentinel in if starts_late { [3, 2] } else { [2, 3] } {
        d.start_sentinel(sentinel)?;
        if sentinel == 3 {
            is_enabled(&d, 3, "other")?;
        }
    }
    d.wait("why, check and the log warn", || {
        let shown = [
            d.http(2, "/v1/why")?.1,
            d.http(2, "/v1/check")?.1,
            std::fs::read_to_string(d.file("sentinel", 2, "log"))?,
        ];
        ensure!(
            shown
                .iter()
                .all(|text| text.contains(warning) && text.contains("one sentinel process per master")),
            "{shown:?}"
        );
        Ok(())
    })?;
    d.kill_all_sentinels();
    ALL.into_iter()
        .try_for_each(|sentinel| d.start_fresh(sentinel, 0))?;
    d.start_client();
    d.await_stable();
    d.await_voters()?;
    std::fs::remove_dir_all(d.volume(3))?;
    [3, 4]
        .into_iter()
        .try_for_each(|sentinel| start_fresh_with(&mut d, sentinel, &other))?;
    is_enabled(&d, 4, "other")?;
    ensure!(!d.http(2, "/v1/why")?.1.contains(warning));
    d.kill_sentinels(&[0, 3, 4]);
    d.kill(0)?;
    ensure!(d.await_failover(0), "{}", d.logs());
    Ok(())
}

fn start_fresh_with(d: &mut Topology, sentinel: usize, text: &str) -> Result<()> {
    d.give_new_ip(sentinel);
    std::fs::write(d.file("sentinel", sentinel, "conf"), text)?;
    d.start_sentinel(sentinel)
}

#[test]
fn a_sentinel_that_cannot_join_both_clusters_is_reported() -> Result<()> {
    shares_a_sentinel(true, "belongs to another cluster")
}

#[test]
fn a_master_that_depends_on_other_sentinels_is_reported() -> Result<()> {
    shares_a_sentinel(false, "voters monitor it")
}

mod needs_root {
    use super::*;

    #[test]
    fn bitnami_pods_start_without_a_majority() -> Result<()> {
        recovers_unattended("sidecars: two pods restart with their files")
    }

    #[test]
    fn bitnami_survives_a_quick_rolling_update() -> Result<()> {
        recovers_unattended("sidecars: rolling update, 5 s per pod")
    }

    #[test]
    fn the_cli_skips_a_sentinel_without_a_majority() -> Result<()> {
        deployed(
            Setup {
                has_names: true,
                ..quick()?
            },
            |d| {
                let names = d.names.clone().context("no names")?;
                let lines = std::mem::replace(
                    &mut d.extra_config,
                    "requirepass other\nsentinel sentinel-pass wrong\n".to_owned(),
                );
                d.start_fresh(3, 0)?;
                d.wait("the outsider answers", || d.http(3, "/readyz").map(drop))?;
                let addresses =
                    [3, 0].map(|sentinel| format!("{} sentinels.test\n", d.network.sentinel_ip(sentinel)));
                names.set_hosts(&(d.hosts() + &addresses.concat()))?;
                let (admin, server) = (
                    format!("sentinels.test:{}", d.network.admin_port.number()),
                    format!("{}:{}", d.network.host(1), d.network.port()),
                );
                for command in [
                    &["why"][..],
                    &["boot-role", &server],
                    &["drain", &server, "--dry-run"],
                ] {
                    let args: Vec<String> = command
                        .iter()
                        .chain(&["--admin", &admin, "--token", integration::harness::cli::TOKEN])
                        .map(ToString::to_string)
                        .collect();
                    let (program, args) = names.wrap(&d.program.path()?, &args)?;
                    let output = std::process::Command::new(program).args(args).output()?;
                    ensure!(output.status.success(), "{command:?}: {output:?}");
                }
                d.kill_sentinels(&[3]);
                d.extra_config = lines;
                Ok(())
            },
        )
    }

    mod needs_redis_sentinel {
        use super::*;

        #[test]
        fn a_rolling_update_replaces_the_image_of_redis_sentinel() -> Result<()> {
            let chart = Some(integration::parity::Chart {
                scripts: integration::parity::Scripts::Bitnami,
                has_sentinel_volume: false,
            });
            let mut d = Topology::start(
                Setup {
                    chart,
                    has_names: true,
                    persistence: Persistence::Aof,
                    ..quick()?
                },
                &Program::Stock,
            )?;
            d.program = Program::from_environment()?;
            integration::parity::sidecars::rolling_update::<15>(&mut d)?;
            d.await_voters()?;
            d.await_stable();
            crate::conditions::loses_nothing(&mut d, op::sentinel_failover).with_context(|| d.logs())
        }
    }
}

mod needs_redis_sentinel {
    use super::*;

    #[test]
    fn the_last_redis_sentinel_follows_a_switch_as_redis_sentinel_lets_it() -> Result<()> {
        let mut d = Topology::start(quick()?, &Program::Stock)?;
        d.program = Program::from_environment()?;
        d.stop_sentinel(0)?;
        d.start_sentinel(0)?;
        d.wait("why names who is in charge", || {
            ensure!(
                d.http(0, "/v1/why")?
                    .1
                    .contains("Redis Sentinel handles its failovers")
            );
            Ok(())
        })?;
        d.stop_sentinel(1)?;
        d.start_sentinel(1)?;
        d.wait("the cluster takes over", || d.cli(1, &["why"], 0).map(drop))?;
        op::crash_master(&mut d)?;
        d.await_stable();
        ensure!(!d.is_stuck && d.network.master_at(2)? != 0, "{}", d.logs());
        let log = std::fs::read_to_string(d.file("sentinel", 0, "log"))?;
        let own = d.network.sentinel(1)?.command(&["SENTINEL", "MYID"])?.text()?;
        let after_migration = log.rsplit("+switch-master").next().unwrap_or_default();
        ensure!(
            !after_migration
                .lines()
                .any(|line| line.contains("foreign-sentinel") && line.contains(&own)),
            "{log}"
        );
        Ok(())
    }
}
