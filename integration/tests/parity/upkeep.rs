//! Tests sentinel maintenance: replacement, address changes, damaged storage, recovery from a lost majority, and export.
//! In `d.cli(sentinel, args, status)`, `status` is the expected exit status. The subcommand `found` bootstraps a cluster.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_since, now};
use integration::harness::{runs, sentinel::Program};
use integration::parity::topology::{ALL, Topology};
use integration::parity::{Persistence, Setup, upkeep};

pub(crate) fn with_servers(steps: impl FnOnce(&mut Topology) -> Result<()>) -> Result<()> {
    let setup = Setup {
        server: None,
        persistence: Persistence::Rdb,
        has_names: false,
        down_after_ms: Some(2_000),
        has_crash_detection: false,
        conditions: integration::harness::conditions::Conditions::NONE,
        chart: None,
    };
    let mut d = Topology::without_sentinels(setup, &Program::from_environment()?)?;
    steps(&mut d).with_context(|| d.logs())
}

/// Runs `steps`, then checks that failover works and that an earlier setting is preserved.
fn survives(steps: impl FnOnce(&mut Topology) -> Result<()>) -> Result<()> {
    with_servers(|d| {
        d.start_sentinels()?;
        d.await_voters()?;
        d.sentinel_command(0, "SET", &["parallel-syncs", "7"])?;
        steps(d)?;
        fail_over(d)?;
        await_parallel_syncs(d, "7")
    })
}

pub(crate) fn await_parallel_syncs(d: &Topology, value: &str) -> Result<()> {
    d.wait("all have the setting", || {
        d.running_sentinels().try_for_each(|sentinel| {
            let master = d.network.ask(sentinel, "MASTER", &[])?.pairs()?;
            ensure!(master["parallel-syncs"] == value, "{master:?}");
            Ok(())
        })
    })
}

fn running_master(d: &Topology) -> Result<usize> {
    let mut master = 0;
    d.wait("the sentinels name a master", || {
        d.master().map(|named| master = named)
    })?;
    Ok(master)
}

pub(crate) fn fail_over(d: &mut Topology) -> Result<()> {
    d.await_stable();
    let old = d.master()?;
    d.stop(old)?;
    d.await_failover(old);
    d.start_server(old)?;
    d.await_stable();
    ensure!(
        !d.is_stuck && d.writable_masters() == 1,
        "the failover did not end with one master"
    );
    Ok(())
}

fn epoch(d: &Topology, sentinel: usize) -> Result<u64> {
    Ok(d.network.ask(sentinel, "MASTER", &[])?.pairs()?["config-epoch"].parse()?)
}

#[test]
fn an_overwritten_log_is_set_aside() -> Result<()> {
    survives(integration::parity::upkeep::overwrite_log)
}

#[test]
fn rolling_replacements_end_with_three_voters() -> Result<()> {
    survives(|d| {
        for round in 0..runs(2, 10) {
            // Even rounds start each new sentinel before stopping the old one. Rounds 2 to 5 also send `SENTINEL RESET`.
            d.replace_sentinels(0, round % 2 == 0, (2..6).contains(&round))?;
            await_parallel_syncs(d, "7")?;
            fail_over(d)?;
        }
        // The replaced sentinels must not keep a new master from being failed over.
        let mut sentinel = d.network.sentinel(d.follower()?)?;
        d.start_from_template(integration::parity::topology::OUTSIDER, None)?;
        ensure!(
            sentinel
                .command(&[
                    "SENTINEL",
                    "MONITOR",
                    "new",
                    &d.network.host(integration::parity::topology::OUTSIDER),
                    &d.network.port(),
                    "2"
                ])?
                .is_ok()
        );
        d.wait("it has a quorum", || {
            ensure!(
                sentinel
                    .command(&["SENTINEL", "CKQUORUM", "new"])?
                    .error()
                    .is_none()
            );
            Ok(())
        })
    })
}

#[test]
fn all_sentinels_may_change_their_ips() -> Result<()> {
    survives(|d| {
        for operation in [upkeep::move_to_new_ips, upkeep::swap_ips] {
            let (old, began) = (d.master()?, now());
            operation(d)?;
            d.stop(old)?;
            ensure!(d.await_failover(old));
            println!("failed over {:.0} ms after the restart", ms_since(began));
            d.start_server(old)?;
            d.await_stable();
        }
        Ok(())
    })
}

#[test]
fn the_cluster_scales_from_one_to_five_and_back_to_three() -> Result<()> {
    with_servers(|d| {
        d.start_client();
        d.start_fresh(0, 0)?;
        d.wait("it is founded", || d.cli(0, &["found"], 0).map(drop))?;
        for quorum in ["1", "2"] {
            d.sentinel_command(0, "SET", &["quorum", quorum])?;
            fail_over(d)?;
            d.add_sentinel(0)?;
            d.add_sentinel(0)?;
            d.await_voters()?;
        }
        fail_over(d)?;
        d.stop_sentinel(0)?;
        d.stop_sentinel(3)?;
        d.reset_all()?;
        d.await_voters()?;
        d.kill_sentinels(&[1]);
        fail_over(d)?;
        // A forgotten sentinel may return.
        d.start_sentinel(0)?;
        d.await_voters()
    })
}

#[test]
fn a_rolled_back_sentinel_rejoins() -> Result<()> {
    survives(upkeep::restore_snapshot)
}

#[test]
fn a_damaged_sentinel_rejoins_and_keeps_the_old_files() -> Result<()> {
    type Damage = fn(&mut Vec<u8>);
    let (cut, scramble): (Damage, Damage) = (
        |bytes| bytes.truncate(bytes.len() / 2),
        |bytes| bytes.iter_mut().skip(20).for_each(|byte| *byte ^= 0x55),
    );
    let cases = [
        ("gen-1/log.redb", cut),
        ("gen-1/log.redb", Vec::clear),
        ("gen-1/log.redb", scramble),
        ("gen-1/snapshot", cut),
        ("gen-1/snapshot", scramble),
        ("CURRENT", cut),
        ("identity", scramble),
    ];
    survives(|d| {
        // The cases assume `gen-1`. A fresh member always uses it, but an original member may have needed several attempts.
        d.stop_sentinel(0)?;
        d.add_sentinel(0)?;
        d.await_voters()?;
        for (number, (file, damage)) in (1..).zip(cases) {
            d.kill_sentinels(&[0]);
            let mut bytes = fs::read(d.store(0).join(file))?;
            damage(&mut bytes);
            fs::write(d.store(0).join(file), &bytes)?;
            let began = now();
            d.start_sentinel(0)?;
            d.await_voters().context(file)?;
            println!("{file}: a voter again after {:.0} ms", ms_since(began));
            // After a crash, redb updates the file's header before it finds the damage.
            let kept = fs::read(d.store(0).join(format!("damaged-{number}/{file}")))?;
            let header = if file.ends_with("redb") { 4096 } else { 0 };
            ensure!(kept.get(header..) == bytes.get(header..), "{file} was not kept");
        }
        Ok(())
    })
}

#[test]
fn damaged_sentinels_wait_for_a_manual_bootstrap() -> Result<()> {
    with_servers(|d| {
        d.start_sentinels()?;
        d.kill_all_sentinels();
        for sentinel in ALL {
            fs::write(d.store(sentinel).join("CURRENT"), "")?;
            d.start_sentinel(sentinel)?;
        }
        let waits = || {
            ensure!(
                d.cli(0, &["members"], 2)?
                    .contains("run 'sentinelctl found' here")
            );
            Ok(())
        };
        d.wait("it names the remedy", waits)?;
        integration::harness::wait::holds_for("nobody founds", std::time::Duration::from_secs(4), waits)?;
        ensure!(
            d.cli(0, &["recover", "--yes"], 1)?
                .contains("'sentinelctl found'")
        );
        d.cli(0, &["found"], 0)?;
        fail_over(d)
    })
}

/// Waits until `status`, `members`, `check`, `why` and `CKQUORUM` all fail, and the first four suggest `remedy`.
fn await_remedy(d: &Topology, remedy: &str) -> Result<()> {
    d.wait("all agree", || {
        for verb in ["status", "members", "check", "why"] {
            let text = d.cli(0, &[verb], 2)?;
            ensure!(text.contains(remedy), "{verb}: {text}");
        }
        ensure!(d.sentinel_command(0, "CKQUORUM", &[]).is_err());
        Ok(())
    })
}

#[test]
fn all_commands_agree_and_their_remedies_work() -> Result<()> {
    survives(|d| {
        d.cli(0, &["pause", GROUP], 0)?;
        await_remedy(d, &format!("sentinelctl resume {GROUP}"))?;
        d.sentinel_command(0, "RESUME", &[])?;
        d.cli(0, &["auto", "off", GROUP], 0)?;
        await_remedy(d, &format!("sentinelctl auto on {GROUP}"))?;
        d.sentinel_command(0, "SET", &["auto-failover", "yes"])?;
        ensure!(d.cli(0, &["set", GROUP, "quorum=9"], 3)?.contains("Warning"));
        await_remedy(d, &format!("sentinelctl set {GROUP} quorum=N"))?;
        d.sentinel_command(0, "SET", &["quorum", "2"])?;
        d.kill_sentinels(&[1, 2]);
        await_remedy(d, "start the missing sentinels")?;
        d.start_sentinel(1)?;
        d.wait("all agree again", || {
            ["status", "members", "why"]
                .iter()
                .try_for_each(|verb| d.cli(0, &[verb], 0).map(drop))
        })
    })
}

/// Sentinel 0 is the survivor. Two new sentinels join it, and then the old two return.
fn recover(d: &mut Topology, master: usize, last_epoch: u64) -> Result<()> {
    d.exec(master, &["SET", "kept", "1"])?;
    d.start_fresh(3, 0)?;
    await_remedy(d, "'sentinelctl recover'")?;
    ensure!(d.cli(0, &["export"], 0)?.contains("parallel-syncs"));
    ensure!(
        d.cli(0, &["recover", "--dry-run"], 0)?
            .contains(&d.network.host(master))
    );
    ensure!(d.cli(0, &["recover"], 1)?.contains("--yes"));
    d.cli(0, &["recover", "--yes"], 0)?;
    d.start_fresh(4, 0)?;
    d.await_voters()?;
    d.start_sentinel(1)?;
    d.start_sentinel(2)?;
    d.await_voters()?;
    d.await_stable();
    ensure!(d.master()? == master && epoch(d, 1)? > last_epoch);
    ensure!(d.connect(master)?.observe(&["GET", "kept"])?.text()? == "1");
    Ok(())
}

#[test]
fn one_survivor_rebuilds_the_cluster() -> Result<()> {
    survives(|d| {
        fail_over(d)?;
        ensure!(
            d.cli(0, &["recover", "--yes"], 1)?
                .contains("a majority of the sentinels is reachable")
        );
        let (master, last_epoch) = (d.master()?, epoch(d, 0)?);
        d.kill_sentinels(&[1, 2]);
        recover(d, master, last_epoch)
    })
}

#[test]
fn a_survivor_that_missed_a_failover_finds_the_real_master() -> Result<()> {
    survives(|d| {
        d.stop_sentinel(0)?;
        d.stop(0)?;
        d.await_failover(0);
        d.await_stable();
        let (master, last_epoch) = (d.master()?, epoch(d, 1)?);
        d.kill_all_sentinels();
        // The old master returns as a master, which is what the survivor expects.
        d.start_server(0)?;
        d.start_sentinel(0)?;
        recover(d, master, last_epoch)
    })
}

#[test]
fn a_recovery_between_two_masters_pauses_until_the_operator_chooses() -> Result<()> {
    survives(|d| {
        d.kill_sentinels(&[1, 2]);
        for server in [1, 2] {
            d.exec(server, &["REPLICAOF", "NO", "ONE"])?;
        }
        d.wait("it would pause", || {
            ensure!(
                d.cli(0, &["recover", "--dry-run"], 0)?
                    .contains(&format!("'sentinelctl resume {GROUP}'"))
            );
            Ok(())
        })?;
        d.cli(0, &["recover", "--yes"], 0)?;
        d.start_sentinel(1)?;
        d.replicate(0, 1)?;
        d.replicate(2, 1)?;
        d.cli(0, &["resume", GROUP], 0)?;
        d.await_stable();
        ensure!(d.master()? == 1);
        Ok(())
    })
}

#[test]
fn fresh_sentinels_find_the_master_from_its_replica() -> Result<()> {
    with_servers(|d| {
        d.start_client();
        d.start_fresh(0, 1)?;
        d.wait("it names the real master", || {
            ensure!(d.master()? == 0);
            Ok(())
        })?;
        d.add_sentinel(2)?;
        ensure!(running_master(d)? == 0);
        fail_over(d)
    })
}

#[test]
fn a_script_need_not_wait_for_the_cluster() -> Result<()> {
    with_servers(upkeep::provision)
}

#[test]
fn settings_made_before_joining_are_merged() -> Result<()> {
    with_servers(|d| {
        d.start_fresh(3, 0)?;
        d.wait("it is set", || {
            d.sentinel_command(3, "SET", &["parallel-syncs", "7", "failover-timeout", "11000"])
        })?;
        d.stop_sentinel(3)?;
        d.start_sentinels()?;
        d.sentinel_command(0, "SET", &["failover-timeout", "12000"])?;
        d.start_sentinel(3)?;
        await_parallel_syncs(d, "7")?;
        ensure!(d.network.ask(3, "MASTER", &[])?.pairs()?["failover-timeout"] == "12000");
        d.wait("it warns", || {
            ensure!(
                fs::read_to_string(d.file("sentinel", 3, "log"))?
                    .contains("failover-timeout was set on this sentinel")
            );
            Ok(())
        })
    })
}

#[test]
fn a_single_sentinel_needs_no_hellos() -> Result<()> {
    with_servers(|d| {
        ALL.into_iter()
            .try_for_each(|server| d.exec(server, &["ACL", "SETUSER", "default", "resetchannels"]))?;
        d.start_client();
        d.extra_config = "sentinel alone yes\n".to_owned();
        d.start_fresh(0, 0)?;
        d.wait("it is set", || d.sentinel_command(0, "SET", &["quorum", "1"]))?;
        fail_over(d)
    })
}

mod needs_redis_sentinel {
    use super::*;

    #[test]
    fn an_export_is_a_backup_and_a_file_of_redis_sentinel() -> Result<()> {
        survives(|d| {
            fail_over(d)?;
            d.sentinel_command(0, "SET", &["data-grace", "12345", "auth-pass", "open sesame"])?;
            ensure!(d.cli(0, &["export"], 0)?.contains("open sesame"));
            ensure!(!d.cli(0, &["export", "--token", "none"], 0)?.contains("sesame"));
            let (master, ours) = (d.master()?, d.program.clone());
            d.kill_all_sentinels();
            let stored = Command::new(ours.path()?)
                .args(["export", "--dir"])
                .arg(d.volume(0))
                .output()?;
            ensure!(stored.status.success(), "{stored:?}");
            for program in [Program::Stock, ours] {
                d.kill_all_sentinels();
                d.program = program;
                for sentinel in ALL {
                    fs::remove_dir_all(d.volume(sentinel))?;
                    fs::write(d.file("sentinel", sentinel, "conf"), &stored.stdout)?;
                    d.start_sentinel(sentinel)?;
                }
                await_parallel_syncs(d, "7")?;
                ensure!(running_master(d)? == master);
            }
            let again = d.cli(0, &["export"], 0)?;
            ensure!(
                again.contains("12345") && again.contains("open sesame"),
                "{again}"
            );
            Ok(())
        })
    }
}
