//! Tests that, by default, an isolated or replaced master stops taking writes, and that the rightful master does not.

use integration::harness::resp::Client;
use integration::harness::scenario::runs;
use integration::harness::writer::{Writer, Written};

use super::fence::{PARTITION, PROXY_PORT, start_proxy};
use super::*;

/// Starts the sentinels with the sample file's timeout. The Raft leader is the one with the lowest ID.
fn start(case: &mut Case, raft_leader: usize) -> Result<()> {
    case.site
        .add_line(raft_leader, &format!("sentinel myid {:040}", 1))?;
    for sentinel in 0..case.site.sentinels.len() {
        case.site.add_line(
            sentinel,
            &format!("sentinel down-after-milliseconds {GROUP} 5000"),
        )?;
    }
    case.site.start()?;
    case.await_ready()?;
    wait("the log has every replica", || {
        let master = case.site.admin(0, &format!("/v1/masters/{GROUP}"))?;
        let records = master["lineage"]["servers"].as_array().map_or(0, Vec::len);
        let running = case
            .site
            .deployment
            .servers
            .iter()
            .filter(|server| server.is_started());
        ensure!(records == running.count(), "{master}");
        Ok(())
    })
}

/// Clients on the master's host that never give up on a reply.
fn local_writers(case: &Case, ports: &[u16]) -> Result<Vec<Writer>> {
    let write_to = |&port: &u16| {
        Writer::through(
            move || Client::connect(port, TIMEOUT),
            Duration::from_millis(10),
            |_| Ok(true),
        )
    };
    let writers: Vec<Writer> = case
        .site
        .hosts
        .on(0, || Ok(ports.iter().map(write_to).collect()))?;
    writers
        .iter()
        .try_for_each(|writer| writer.wait_more(20, TIMEOUT))?;
    Ok(writers)
}

fn cut(case: &mut Case, side: &[usize]) -> Result<()> {
    let hosts = &mut case.site.hosts;
    let others: Vec<usize> = (0..hosts.count()).filter(|host| !side.contains(host)).collect();
    side.iter()
        .try_for_each(|one| others.iter().try_for_each(|other| hosts.cut(*one, *other)))
}

/// The writes that the first master has acknowledged, and that the present one lacks.
fn lost(case: &Case, written: &Written) -> Result<Vec<integration::harness::writer::Write>> {
    let master = case.site.named_by(1)?;
    written.lost(&mut case.site.deployment.servers[master].client()?)
}

/// Cuts these hosts off. They include the master's, and that of sentinel 0.
fn isolate(case: &mut Case, side: &[usize]) -> Result<()> {
    let _proxy = start_proxy(case)?;
    let writers = local_writers(case, &[SERVER_PORT, PROXY_PORT])?;
    let cut_at = now();
    cut(case, side)?;
    case.await_why(0, "safeguards", "pausing")?;
    let paused_at = now();
    contains(&case.site.why(0)?["remarks"], "restart this sentinel")?;
    holds_for(
        "the pause lasts",
        PARTITION.saturating_sub(now() - cut_at),
        || contains(&case.site.why(0)?["safeguards"], "pausing"),
    )?;
    case.apply(&Step::OpenPorts)?;
    wait("the old master is demoted", || {
        contains(case.site.deployment.servers[0].role()?, "slave")
    })?;
    for (writer, way) in writers.iter().zip(["directly", "through the proxy"]) {
        let lost = lost(case, &writer.written())?;
        let saved = case.site.set_aside_numbers()?;
        ensure!(
            lost.iter().all(|write| saved.contains(&write.number)),
            "{way}: a lost write is in no copy"
        );
        let late = lost.iter().filter(|write| write.at > paused_at).count();
        let last = lost
            .last()
            .map(|write| write.at.saturating_duration_since(cut_at));
        println!("{way}: {} writes lost, the last after {last:.1?}", lost.len());
        ensure!(
            late <= IN_FLIGHT,
            "{way}: {late} writes were acknowledged during the pause"
        );
    }
    ensure!(case.site.pauses() == 1, "{} pauses", case.site.pauses());
    Ok(())
}

fn isolate_host(raft_leader: usize) -> Result<()> {
    prepared(PLAIN, |case| {
        start(case, raft_leader)?;
        ensure!(case.raft_leader()? == raft_leader, "another sentinel leads");
        isolate(case, &[0])
    })
}

/// Checks for longer than a pause needs to begin that none does.
fn is_never_paused(case: &Case) -> Result<()> {
    holds_for("no sentinel pauses the master", Duration::from_secs(5), || {
        ensure!(case.site.pauses() == 0, "{} pauses", case.site.pauses());
        Ok(())
    })?;
    case.site.client.wait_more(20, TIMEOUT)
}

/// Waits until the first server holds writes back, and checks that for longer than one pause lasts.
fn stays_paused() -> Result<()> {
    let is_paused = || {
        let mut client = Client::connect_to(&Hosts::ip(0), SERVER_PORT, Duration::from_millis(500))?;
        ensure!(
            client.command(&["SET", "key", "1"]).is_err(),
            "the write was answered"
        );
        Ok(())
    };
    wait("it is paused", is_paused)?;
    holds_for("it stays paused", Duration::from_secs(4), is_paused)
}

mod needs_root {
    use super::*;

    #[test]
    fn a_master_that_is_cut_off_with_the_raft_leader_is_paused() -> Result<()> {
        isolate_host(0)
    }

    #[test]
    fn a_master_that_is_cut_off_with_a_follower_is_paused() -> Result<()> {
        isolate_host(1)
    }

    #[test]
    fn a_master_that_is_cut_off_from_its_only_replica_is_paused() -> Result<()> {
        prepared(PLAIN, |case| {
            case.site.deployment.servers[2].discard();
            start(case, 1)?;
            isolate(case, &[0])
        })
    }

    #[test]
    fn a_master_that_is_cut_off_with_a_replica_is_paused() -> Result<()> {
        prepared(APART, |case| {
            start(case, 1)?;
            isolate(case, &[0, 1, case.site.sentinels[0].host])
        })
    }

    #[test]
    fn a_cut_that_ends_before_a_failover_only_delays_writes() -> Result<()> {
        prepared(PLAIN, |case| {
            start(case, 1)?;
            case.sentinel_command(0, &format!("SET {GROUP} down-after-milliseconds 30000"))?;
            let _proxy = start_proxy(case)?;
            let writers = local_writers(case, &[SERVER_PORT, PROXY_PORT])?;
            cut(case, &[0])?;
            case.await_why(0, "safeguards", "pausing")?;
            case.apply(&Step::OpenPorts)?;
            case.await_why(0, "safeguards", "in-force")?;
            writers.iter().try_for_each(|writer| {
                writer.wait_more(20, TIMEOUT)?;
                let written = writer.written();
                ensure!(
                    written.errors == 0 && lost(case, &written)?.is_empty(),
                    "{} errors",
                    written.errors
                );
                Ok(())
            })
        })
    }

    #[test]
    fn restarting_the_sentinel_ends_the_pause_and_no_turns_it_off() -> Result<()> {
        prepared(PLAIN, |case| {
            start(case, 1)?;
            let writers = local_writers(case, &[SERVER_PORT])?;
            case.sentinel_command(
                0,
                &format!("SET {GROUP} down-after-milliseconds 60000 fence-isolated-master no"),
            )?;
            cut(case, &[0])?;
            is_never_paused(case)?;
            case.apply(&Step::OpenPorts)?;
            case.await_ready()?;
            case.sentinel_command(0, &format!("SET {GROUP} fence-isolated-master auto"))?;
            wait("both replicas acknowledge", || {
                contains(
                    case.site.deployment.servers[0].command(&["WAIT", "2", "100"])?,
                    "2",
                )
            })?;
            cut(case, &[0])?;
            case.await_why(0, "safeguards", "pausing")?;
            case.site.deployment.nodes[0].discard();
            case.site.start_sentinels(&[0])?;
            writers[0].wait_more(500, TIMEOUT)?;
            ensure!(case.site.pauses() == 1, "{} pauses", case.site.pauses());
            Ok(())
        })
    }

    #[test]
    fn the_loss_of_one_host_pauses_nothing() -> Result<()> {
        running(PLAIN, |case| {
            // The master's host comes last.
            for host in [1, 2, 0] {
                case.site.hosts.set_plugged(host, false)?;
                case.site.deployment.servers[host].discard();
                case.site.deployment.nodes[host].discard();
                is_never_paused(case)?;
                case.site.hosts.reboot(host)?;
                case.site.hosts.set_plugged(host, true)?;
                case.site.start_server(host)?;
                case.site.start_sentinels(&[host])?;
                case.await_ready()?;
            }
            is_never_paused(case)
        })
    }

    #[test]
    fn planned_failovers_pause_nothing() -> Result<()> {
        running(PLAIN, |case| {
            for _ in 0..runs(2, 20) {
                let old = case.site.master();
                wait("the failover is accepted", || {
                    case.sentinel_command(0, &format!("FAILOVER {GROUP}"))
                })?;
                wait("the client writes to another master", || {
                    ensure!(case.site.master() != old, "not yet");
                    Ok(())
                })?;
                case.site.deployment.wait_attached(case.site.master(), 2)?;
                case.await_ready()?;
            }
            is_never_paused(case)?;
            let lost = case.lost()?;
            ensure!(lost == 0, "{lost} writes were lost");
            Ok(())
        })
    }

    /// The first has closed its connections, so the second could not have failed over.
    #[test]
    fn a_host_that_falls_silent_while_another_sentinel_is_stopped_pauses_nothing() -> Result<()> {
        running(PLAIN, |case| {
            case.site.deployment.nodes[1].discard();
            case.site.hosts.set_plugged(2, false)?;
            is_never_paused(case)
        })
    }

    #[test]
    fn one_of_two_sentinels_pauses_nothing() -> Result<()> {
        running(
            Setup {
                sentinels: 2,
                ..PLAIN
            },
            |case| {
                [1, 2]
                    .into_iter()
                    .try_for_each(|host| case.site.hosts.set_plugged(host, false))?;
                is_never_paused(case)
            },
        )
    }

    #[test]
    fn a_master_that_reaches_its_replicas_is_not_paused() -> Result<()> {
        running(APART, |case| {
            for sentinel in [1, 2] {
                case.site
                    .hosts
                    .set_plugged(case.site.sentinels[sentinel].host, false)?;
            }
            is_never_paused(case)
        })
    }

    #[test]
    fn a_stalled_master_that_wakes_after_its_replacement_takes_hardly_any_writes() -> Result<()> {
        prepared(PLAIN, |case| {
            start(case, 1)?;
            let writers = local_writers(case, &[SERVER_PORT; 20])?;
            case.site.deployment.servers[0].process()?.freeze()?;
            wait("every sentinel names another master", || {
                (0..3).try_for_each(|sentinel| {
                    ensure!(case.site.named_by(sentinel)? != 0, "not yet");
                    Ok(())
                })
            })?;
            let woken_at = now();
            case.site.deployment.servers[0].process()?.thaw()?;
            wait("it is demoted", || {
                contains(case.site.deployment.servers[0].role()?, "slave")
            })?;
            let since_waking = |writer: &Writer| {
                writer
                    .written()
                    .acknowledged
                    .iter()
                    .filter(|write| write.at > woken_at)
                    .count()
            };
            let most = writers.iter().map(since_waking).max();
            println!(
                "at most {most:?} writes of one client were acknowledged; demoted after {:.1?}",
                now() - woken_at
            );
            ensure!(most <= Some(3), "{most:?} writes");
            Ok(())
        })
    }

    #[test]
    fn a_replaced_master_that_cannot_be_demoted_stays_paused() -> Result<()> {
        running(PLAIN, |case| {
            case.site.deployment.servers[0].expect_ok(&["ACL", "SETUSER", "default", "-slaveof"])?;
            case.site.deployment.servers[0].process()?.freeze()?;
            wait("it is replaced", || {
                ensure!(case.site.master() != 0, "not yet");
                Ok(())
            })?;
            case.site.deployment.servers[0].process()?.thaw()?;
            let old = &case.site.deployment.servers[0];
            stays_paused()?;
            old.expect_ok(&["ACL", "SETUSER", "default", "+slaveof"])?;
            wait("it is demoted", || contains(old.role()?, "slave"))
        })
    }

    #[test]
    fn a_master_that_restarts_empty_is_paused_until_it_is_replaced() -> Result<()> {
        prepared(PLAIN, |case| {
            start(case, 1)?;
            let set_replicas = |case: &Case, command: &[&str]| {
                let mut replicas = case.site.deployment.servers[1..].iter();
                replicas.try_for_each(|replica| replica.expect_ok(command))
            };
            // The replicas can neither be promoted nor copy the new process.
            set_replicas(case, &["ACL", "SETUSER", "default", "-slaveof"])?;
            set_replicas(case, &["CONFIG", "SET", "masteruser", "nobody"])?;
            set_replicas(case, &["CONFIG", "SET", "masterauth", "mistyped"])?;
            case.site.deployment.servers[0].discard();
            case.site.deployment.servers[0].wipe()?;
            case.site.start_server(0)?;
            stays_paused()?;
            set_replicas(case, &["ACL", "SETUSER", "default", "+slaveof"])?;
            wait("it is demoted", || {
                contains(case.site.deployment.servers[0].role()?, "slave")
            })
        })
    }

    #[test]
    fn why_says_when_the_master_cannot_be_paused() -> Result<()> {
        prepared(PLAIN, |case| {
            case.site.deployment.servers[0].expect_ok(&[
                "ACL",
                "SETUSER",
                "default",
                "-@connection",
                "+ping",
                "+hello",
                "+role",
            ])?;
            case.site.start()?;
            case.await_why(0, "safeguards", "+client|pause")?;
            wait("an event says so", || {
                contains(
                    case.site.deployment.nodes[0].log(),
                    "#fence-isolated-master cannot-pause",
                )
            })
        })
    }
}
