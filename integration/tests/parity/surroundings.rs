//! Tests how a deployment behaves towards the software around it: job workers, clients during planned failovers, scripts that
//! edit files or ACLs, and monitoring.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::harness::redis::info_fields;
use integration::harness::resp::{Client, Value};
use integration::harness::runs;
use integration::harness::sentinel::Program;
use integration::harness::wait::holds_for;
use integration::parity::jobs::{JOB_SCENARIOS, JobOutcome, JobScenario, errors_during, run_jobs};
use integration::parity::operations as op;
use integration::parity::topology::{ALL, Setup, Topology};

use crate::conditions::{await_sync, deployed, enable_sync, loses_nothing, setup};

#[test]
fn an_old_master_is_demoted_after_restarts_that_no_sentinel_saw() -> Result<()> {
    deployed(setup("none")?, |d| {
        let old = d.master()?;
        d.stop(old)?;
        ensure!(d.await_failover(old));
        d.client.finish()?;
        d.kill_all_sentinels();
        d.start_from_template(old, None)?;
        d.stop(old)?;
        d.start_from_template(old, None)?;
        ALL.into_iter()
            .try_for_each(|sentinel| d.start_sentinel(sentinel))?;
        d.start_client();
        d.await_stable();
        ensure!(!d.is_stuck && d.writable_masters() == 1 && d.master()? != old);
        Ok(())
    })
}

/// Runs `SENTINEL FAILOVER` with the arguments `kind`. Clients may be disconnected, but must not get error replies or lose writes.
fn only_closes(d: &mut Topology, kind: &[&str]) -> Result<()> {
    let errors = errors_during(d, |d| {
        loses_nothing(d, |d| {
            let old = d.master()?;
            d.sentinel_command(0, "FAILOVER", kind)?;
            ensure!(d.await_failover(old));
            Ok(())
        })
    })?;
    ensure!(errors == 0, "{errors} error replies in FAILOVER {kind:?}");
    Ok(())
}

#[test]
fn every_planned_failover_only_closes_connections() -> Result<()> {
    deployed(setup("none")?, |d| {
        only_closes(d, &[])?;
        only_closes(d, &["COORDINATED"])?;
        enable_sync(d)?;
        only_closes(d, &[])
    })
}

#[test]
fn on_slow_disks_clients_are_not_sent_back_to_the_old_master() -> Result<()> {
    deployed(setup("fsync=200")?, |d| {
        only_closes(d, &[])?;
        enable_sync(d)?;
        only_closes(d, &[])
    })
}

/// Checks that a grace period precedes the write pause. This is a lower bound, so machine load cannot make it fail.
fn grace_precedes(d: &mut Topology, kind: &[&str], statistic: &str) -> Result<()> {
    loses_nothing(d, |d| {
        let old = d.master()?;
        d.exec(old, &["CONFIG", "RESETSTAT"])?;
        let mut client = d.connect(old)?;
        let requested = integration::harness::time::now();
        let ms = || integration::harness::time::ms_since(requested);
        d.sentinel_command(0, "FAILOVER", kind)?;
        while let Ok(calls) = client.command(&["INFO", "commandstats"]) {
            if calls.text()?.contains(statistic) {
                break;
            }
            ensure!(ms() < 30_000.0, "writes were never paused");
        }
        ensure!(
            ms() >= 49.0,
            "FAILOVER {kind:?} paused writes after {:.0} ms",
            ms()
        );
        ensure!(d.await_failover(old));
        Ok(())
    })
}

#[test]
fn every_planned_failover_lets_short_requests_finish() -> Result<()> {
    deployed(setup("none")?, |d| {
        grace_precedes(d, &[], "cmdstat_client|pause")?;
        grace_precedes(d, &["COORDINATED"], "cmdstat_client|pause")?;
        enable_sync(d)?;
        grace_precedes(d, &[], "cmdstat_client|pause")
    })
}

/// Asks for the address once the master has run the command that `statistic` counts.
fn query_waits_after(d: &mut Topology, kind: &[&str], statistic: &str) -> Result<()> {
    let old = d.master()?;
    d.exec(old, &["CONFIG", "RESETSTAT"])?;
    d.sentinel_command(0, "FAILOVER", kind)?;
    d.wait("writes are paused", || {
        let calls = d.connect(old)?.observe(&["INFO", "commandstats"])?.text()?;
        ensure!(calls.contains(statistic));
        Ok(())
    })?;
    let asked = integration::harness::time::now();
    let mut client = d.network.sentinel(0)?;
    client.set_read_timeout(Some(Duration::from_secs(30)))?;
    let reply = client.command(&[
        "SENTINEL",
        "GET-MASTER-ADDR-BY-NAME",
        integration::harness::sentinel::GROUP,
    ])?;
    let is_old = reply.array()?.first().context("no address")?.text()? == d.network.host(old);
    ensure!(
        !is_old || integration::harness::time::ms_since(asked) >= 2_000.0,
        "the old master was named before the wait ran out"
    );
    ensure!(d.await_failover(old));
    Ok(())
}

#[test]
fn an_address_query_waits_while_the_master_hands_over() -> Result<()> {
    deployed(setup("none")?, |d| {
        query_waits_after(d, &["COORDINATED"], "cmdstat_client|pause")
    })
}

#[test]
fn address_queries_are_answered_while_a_failover_waits_for_stalled_replicas() -> Result<()> {
    let defaults = Setup {
        down_after_ms: None,
        ..setup("tls")?
    };
    deployed(defaults, |d| {
        loses_nothing(d, |d| {
            let [old, replicas @ ..] = d.roles()?;
            replicas
                .iter()
                .try_for_each(|server| d.process(*server)?.freeze())?;
            // With a fresh report, a replica would be chosen at once, and writes would be paused.
            holds_for("the master stays", Duration::from_secs(1), || {
                ensure!(d.master()? == old);
                Ok(())
            })?;
            d.sentinel_command(0, "FAILOVER", &[])?;
            // If each query waited to its limit, the failover would give up before the replicas continue.
            for sentinel in ALL.into_iter().cycle().take(5) {
                ensure!(d.network.master_at(sentinel)? == old);
            }
            replicas
                .iter()
                .try_for_each(|server| d.process(*server)?.thaw())?;
            ensure!(d.await_failover(old), "the failover gave up");
            Ok(())
        })
    })
}

fn send_to_all(d: &Topology, command: &str) -> Result<()> {
    ALL.into_iter().try_for_each(|sentinel| {
        let reply = d
            .network
            .sentinel(sentinel)?
            .command(&command.split(' ').collect::<Vec<_>>())?;
        ensure!(reply.error().is_none(), "{command}: {reply}");
        Ok(())
    })
}

#[test]
fn revoking_the_sentinels_login_closes_their_links() -> Result<()> {
    let mut d = Topology::without_sentinels(setup("none")?, &Program::from_environment()?)?;
    d.extra_config =
        "user peer on >secret +@all\nsentinel sentinel-user peer\nsentinel sentinel-pass secret\n".to_owned();
    d.start_sentinels()?;
    let has_quorum = || {
        ALL.into_iter()
            .try_for_each(|sentinel| d.sentinel_command(sentinel, "CKQUORUM", &[]))
    };
    send_to_all(&d, "ACL SETUSER peer resetpass >other")?;
    holds_for(
        "a new password closes nothing",
        Duration::from_secs(4),
        has_quorum,
    )?;
    for revocation in [
        &["ACL DELUSER peer"][..],
        &["ACL SETUSER peer -sentinel|peer"],
        &["ACL SETUSER peer off", "CLIENT KILL USER peer"],
    ] {
        send_to_all(&d, "ACL SETUSER peer reset on >secret +@all")?;
        d.wait("the links are open", has_quorum)?;
        revocation
            .iter()
            .try_for_each(|command| send_to_all(&d, command))?;
        d.wait("no sentinel has a quorum, and each says why", || {
            ALL.into_iter().try_for_each(|sentinel| {
                ensure!(
                    d.sentinel_command(sentinel, "CKQUORUM", &[]).is_err(),
                    "{revocation:?}"
                );
                let why = d.cli(sentinel, &["why"], 2)?;
                ensure!(why.contains("as user 'peer'"), "{why}");
                Ok(())
            })
        })?;
    }
    Ok(())
}

fn edit_and_restart_at_once(conditions: &str) -> Result<()> {
    let mut d = Topology::without_sentinels(setup(conditions)?, &Program::from_environment()?)?;
    ALL.into_iter().try_for_each(|sentinel| {
        d.write_sentinel_file(sentinel, 0)?;
        d.start_sentinel(sentinel)
    })?;
    d.start_client();
    integration::harness::wait::wait_for_every(
        Duration::from_millis(2),
        "INFO shows three",
        Duration::from_secs(90),
        || {
            let info = d.network.sentinel(0)?.command(&["INFO", "sentinel"])?.text()?;
            ensure!(info.contains("sentinels=3"));
            Ok(())
        },
    )?;
    for sentinel in ALL {
        let file = d.file("sentinel", sentinel, "conf");
        std::fs::write(&file, std::fs::read_to_string(&file)?.replace(" 10000", " 12345"))?;
        d.stop_sentinel(sentinel)?;
        d.start_sentinel(sentinel)?;
        d.wait("it answers", || d.sentinel_command(sentinel, "MASTER", &[]))?;
    }
    d.await_stable();
    d.await_voters()?;
    keeps_the_edit(&d).with_context(|| d.logs())
}

fn keeps_the_edit(d: &Topology) -> Result<()> {
    let has_edit = || {
        ALL.into_iter().try_for_each(|sentinel| {
            let timeout = &d.network.ask(sentinel, "MASTER", &[])?.pairs()?["failover-timeout"];
            ensure!(timeout == "12345", "failover-timeout is {timeout}");
            Ok(())
        })
    };
    d.wait("the edit is applied", has_edit)?;
    holds_for("the edit stays", Duration::from_secs(2), has_edit)
}

#[test]
fn on_slow_disks_an_edit_during_a_rewrite_stays() -> Result<()> {
    let mut d = Topology::without_sentinels(setup("fsync=200")?, &Program::from_environment()?)?;
    d.extra_config = "sentinel rewrite-config yes\n".to_owned();
    d.start_sentinels()?;
    let (file, temporary) = (d.file("sentinel", 0, "conf"), d.file("sentinel", 0, "conf.new"));
    let mut client = d.network.sentinel(0)?;
    (0..5).try_for_each(|_| client.send(&["SENTINEL", "FLUSHCONFIG"]))?;
    integration::harness::wait::wait_for_every(
        Duration::from_millis(2),
        "a rewrite is under way",
        Duration::from_secs(60),
        || Ok(temporary.metadata()?),
    )?;
    std::fs::write(&file, std::fs::read_to_string(&file)? + "# An operator's note\n")?;
    client.set_read_timeout(Some(Duration::from_secs(60)))?;
    for _ in 0..5 {
        ensure!(client.read()?.is_ok());
    }
    ensure!(
        std::fs::read_to_string(&file)?.contains("# An operator's note"),
        "the edit is lost"
    );
    Ok(())
}

#[test]
fn an_edit_right_after_the_first_start_stays() -> Result<()> {
    (0..runs(3, 50)).try_for_each(|_| edit_and_restart_at_once("none"))
}

#[test]
fn a_sentinel_that_stopped_while_joining_does_not_undo_an_edit() -> Result<()> {
    deployed(setup("none")?, |d| {
        for (turn, sentinel) in ALL.into_iter().chain(ALL).enumerate() {
            let file = d.file("sentinel", sentinel, "conf");
            std::fs::write(&file, std::fs::read_to_string(&file)?.replace(" 10000", " 12345"))?;
            d.stop_sentinel(sentinel)?;
            // As if it had stopped after it became a member, and before it merged its earlier settings.
            let merged = d.store(sentinel).join("facts/lines-gid");
            std::fs::remove_file(&merged)?;
            d.start_sentinel(sentinel)?;
            d.wait("it has merged them", || Ok(merged.metadata().map(drop)?))?;
            // The edit applies once most files have it.
            if turn > 0 {
                keeps_the_edit(d)?;
            }
        }
        Ok(())
    })
}

#[test]
fn an_edit_before_joining_is_merged_into_the_cluster() -> Result<()> {
    let mut d = Topology::without_sentinels(setup("none")?, &Program::from_environment()?)?;
    d.write_sentinel_file(2, 0)?;
    let file = d.file("sentinel", 2, "conf");
    for _ in 0..2 {
        d.start_sentinel(2)?;
        d.wait("it has applied its file", || {
            let timeout = &d.network.ask(2, "MASTER", &[])?.pairs()?["failover-timeout"];
            ensure!(std::fs::read_to_string(&file)?.contains(timeout));
            ensure!(d.store(2).join("facts/config-lines").exists());
            Ok(())
        })?;
        d.stop_sentinel(2)?;
        std::fs::write(&file, std::fs::read_to_string(&file)?.replace(" 10000", " 12345"))?;
    }
    d.start_fresh(0, 0)?;
    d.start_fresh(1, 0)?;
    d.wait("the others have a cluster", || {
        d.sentinel_command(0, "CKQUORUM", &[])
    })?;
    d.start_sentinel(2)?;
    keeps_the_edit(&d).with_context(|| d.logs())
}

#[test]
fn check_names_a_failed_save() -> Result<()> {
    deployed(setup("none")?, |d| {
        d.sentinel_command(0, "SET", &["down-after-milliseconds", "90000"])?;
        let master = d.master()?;
        let snapshot = d.dir(master).join("dump.rdb");
        let _ = std::fs::remove_file(&snapshot);
        std::fs::create_dir(&snapshot)?;
        d.exec(master, &["BGSAVE"])?;
        d.wait("check names the cause", || {
            let page = d.cli(0, &["check"], 2)?;
            ensure!(
                page.contains("cannot save") && !page.contains("rename-command"),
                "{page}"
            );
            Ok(())
        })?;
        std::fs::remove_dir(&snapshot)?;
        d.exec(master, &["BGSAVE"])
    })
}

#[test]
fn counters_exist_before_their_first_event() -> Result<()> {
    deployed(setup("none")?, |d| {
        let series = |d: &Topology| -> Result<Vec<String>> {
            let page = d.http(d.raft_leader(), "/metrics")?.1;
            let counters = page
                .lines()
                .filter(|line| line.starts_with("sentinel_") && line.contains("_total"));
            Ok(counters
                .filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned()))
                .collect())
        };
        let before = series(d)?;
        for name in ["failovers", "holds", "hellos_dropped", "names_refused"] {
            ensure!(
                before
                    .iter()
                    .any(|series| series.starts_with(&format!("sentinel_{name}_total"))),
                "{name}"
            );
        }
        op::crash_master(d)?;
        let mut new = series(d)?;
        new.retain(|series| !before.contains(series));
        ensure!(new.is_empty(), "{new:?}");
        Ok(())
    })
}

#[test]
fn a_proxy_with_only_a_ca_reaches_servers_that_cannot_resume_sessions() -> Result<()> {
    deployed(setup("tls")?, |d| {
        let master = d.master()?;
        for [name, value] in [
            ["tls-protocols", "TLSv1.2"],
            ["tls-session-caching", "no"],
            ["tls-auth-clients", "optional"],
        ] {
            d.exec(master, &["CONFIG", "SET", name, value])?;
        }
        d.stop_sentinel(0)?;
        let file = d.file("sentinel", 0, "conf");
        std::fs::write(&file, std::fs::read_to_string(&file)? + "tls-auth-clients no\n")?;
        d.start_sentinel(0)?;
        let options = integration::harness::conditions::tls_files().into_iter();
        let only_ca = Vec::from_iter(options.skip_while(|word| word != "--tls-ca-cert-file"));
        let proxy = d.start_proxy(0, &only_ca)?;
        let write = || {
            let reply = Client::connect(proxy.port(), Duration::from_secs(5))?.command(&["SET", "k", "1"])?;
            ensure!(reply.is_ok(), "{reply}");
            Ok(())
        };
        d.wait("the proxy serves", write)?;
        (0..5).try_for_each(|_| write())
    })
}

/// Runs a slow full sync with Valkey's dual-channel replication, under `durability sync`.
fn copy_over_two_channels(server: &'static str) -> Result<()> {
    let mut setup = setup("none")?;
    setup.server = Some(server);
    deployed(setup, |d| {
        enable_sync(d)?;
        let [master, replica, _] = d.roles()?;
        for server in ALL {
            d.exec(
                server,
                &["CONFIG", "SET", "dual-channel-replication-enabled", "yes"],
            )?;
        }
        d.exec(master, &["DEBUG", "POPULATE", "1000"])?;
        d.exec(
            master,
            &[
                "CONFIG",
                "SET",
                "rdb-key-save-delay",
                "8000",
                "repl-diskless-sync-delay",
                "0",
            ],
        )?;
        d.kill(replica)?;
        d.wipe(replica)?;
        d.start_with_line(
            replica,
            &format!(
                "dual-channel-replication-enabled yes\nmasterauth wrong\n{}",
                crate::conditions::PARKED
            ),
        )?;
        // The master lists the RDB channel under its source address, not the announced one.
        d.exec(
            replica,
            &[
                "CONFIG",
                "SET",
                "bind-source-addr",
                "127.0.0.99",
                "masterauth",
                "",
            ],
        )?;
        d.wait("the master lists the copy's connection", || {
            let info = info_fields(&mut d.connect(master)?, "replication")?;
            ensure!(
                info.values().any(|line| line.contains("type=rdb-channel")),
                "{info:?}"
            );
            Ok(())
        })?;
        await_sync(d)?;
        let replicas = d.network.ask(0, "REPLICAS", &[])?;
        ensure!(
            matches!(&replicas, Value::Array(all) if all.len() == 2),
            "{replicas}"
        );
        let page = d.cli(0, &["check"], 2)?;
        ensure!(
            page.contains("dual-channel-replication-enabled") && page.contains("exits"),
            "{page}"
        );
        Ok(())
    })
}

#[test]
#[ignore = "needs tools/install-servers; make soak runs it"]
fn dual_channel_replication_adds_no_replica() -> Result<()> {
    ["valkey-9.0", "valkey-9.1"]
        .into_iter()
        .try_for_each(copy_over_two_channels)
}

mod needs_python {
    use super::*;

    mod needs_node {
        use super::*;

        #[test]
        fn idle_job_workers_survive_planned_failovers() -> Result<()> {
            let scenario = JobScenario {
                failovers: runs(2, 10),
                ..JOB_SCENARIOS[0]
            };
            let outcome = run_jobs(&scenario, setup("none")?, &Program::from_environment()?)?;
            ensure!(outcome == JobOutcome::default(), "{outcome}");
            Ok(())
        }
    }
}

mod needs_root {
    use super::*;

    #[test]
    fn across_a_slow_link_new_clients_are_not_sent_to_a_paused_master() -> Result<()> {
        deployed(setup("rtt=70,tls")?, |d| {
            query_waits_after(d, &[], "cmdstat_client|pause")
        })
    }

    #[test]
    fn under_sync_new_clients_are_not_sent_to_a_paused_master() -> Result<()> {
        deployed(setup("rtt=70")?, |d| {
            enable_sync(d)?;
            query_waits_after(d, &[], "cmdstat_client|pause")
        })
    }

    #[test]
    fn a_coordinated_failover_across_a_slow_link_with_tls_only_closes_connections() -> Result<()> {
        deployed(setup("rtt=70,tls")?, |d| only_closes(d, &["COORDINATED"]))
    }

    #[test]
    fn an_edit_right_after_the_first_start_stays_on_a_slow_link() -> Result<()> {
        (0..runs(1, 10)).try_for_each(|_| edit_and_restart_at_once("rtt=150"))
    }
}
