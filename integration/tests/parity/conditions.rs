//! Tests failovers over slow links, on slow and hung disks, with stalling servers and with TLS. `make soak` runs longer variants.
//! In `d.cli(sentinel, args, status)`, `status` is the expected exit status. `d.http` returns the HTTP status and the body.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::harness::conditions::Conditions;
use integration::harness::redis::info_fields;
use integration::harness::runs;
use integration::harness::sentinel::Program;
use integration::harness::wait::holds_for;
use integration::parity::operations as op;
use integration::parity::stalls::stall;
use integration::parity::topology::{ALL, Persistence, Setup, Topology};

pub(crate) fn setup(conditions: &str) -> Result<Setup> {
    Ok(Setup {
        server: None,
        persistence: Persistence::Rdb,
        has_names: false,
        down_after_ms: Some(5_000),
        has_crash_detection: false,
        conditions: conditions.parse::<Conditions>()?,
        chart: None,
    })
}

/// Starts a deployment, runs `steps`, and checks that the group ends healthy with one master.
pub(crate) fn deployed(setup: Setup, steps: impl FnOnce(&mut Topology) -> Result<()>) -> Result<()> {
    let mut d = Topology::start(setup, &Program::from_environment()?)?;
    let outcome = d.await_voters().and_then(|()| steps(&mut d));
    outcome.and_then(|()| recovers(&mut d)).with_context(|| d.logs())
}

fn recovers(d: &mut Topology) -> Result<()> {
    d.await_stable();
    ensure!(
        !d.is_stuck && d.writable_masters() == 1,
        "the group did not recover"
    );
    Ok(())
}

pub(crate) fn loses_nothing(
    d: &mut Topology,
    operation: impl FnOnce(&mut Topology) -> Result<()>,
) -> Result<()> {
    let old = d.master()?;
    operation(d)?;
    recovers(d)?;
    ensure!(d.master()? != old, "the master has not changed");
    let lost = d.client.finish()?.lost(&mut d.connect(d.master()?)?)?.len();
    d.start_client();
    ensure!(lost == 0, "{lost} writes are lost");
    Ok(())
}

/// One field of each member, as a sentinel reports it.
fn member_field(d: &Topology, sentinel: usize, field: &str) -> Result<Vec<serde_json::Value>> {
    let members: serde_json::Value = serde_json::from_str(&d.http(sentinel, "/v1/members")?.1)?;
    let members = members["members"].as_array().context("no members")?;
    Ok(members.iter().map(|member| member[field].clone()).collect())
}

/// Checks that no election or failover happens, and that every sentinel stays ready and names the master.
fn stays_calm(d: &Topology) -> Result<()> {
    let check = |sentinel| {
        let (status, body) = d.http(sentinel, "/readyz")?;
        ensure!(status == 200, "sentinel {sentinel}: {body}");
        d.sentinel_command(sentinel, "CKQUORUM", &[])?;
        Ok((
            d.raft_status(sentinel)?["term"].clone(),
            d.network.master_at(sentinel)?,
        ))
    };
    d.wait("all are ready", || {
        ALL.into_iter().try_for_each(|sentinel| check(sentinel).map(drop))
    })?;
    let first = check(0)?;
    holds_for(
        "the cluster is calm",
        Duration::from_secs(runs(8, 300) as u64),
        || {
            ALL.into_iter().try_for_each(|sentinel| {
                let current = check(sentinel)?;
                ensure!(
                    current == first,
                    "term and master were {first:?}, and are {current:?}"
                );
                Ok(())
            })
        },
    )
}

/// `measurement` is the field of `/v1/members` that must show the injected delay, `least_us`, for at least two members.
fn is_calm_and_fails_over(conditions: &str, measurement: &str, least_us: u64) -> Result<()> {
    deployed(setup(conditions)?, |d| {
        stays_calm(d)?;
        let measured = member_field(d, 0, measurement)?;
        ensure!(
            measured.iter().filter(|us| us.as_u64() >= Some(least_us)).count() >= 2,
            "{measured:?}"
        );
        loses_nothing(d, op::sentinel_failover)?;
        op::crash_master_and_raft_leader(d)
    })
}

#[test]
fn on_slow_disks() -> Result<()> {
    is_calm_and_fails_over("fsync=500", "fsync_us", 500_000)
}

#[test]
fn a_hung_disk_is_reported_and_its_sentinel_gives_up_the_lead() -> Result<()> {
    deployed(setup("hung-disk")?, |d| {
        let hung = d.hung.context("no disk hangs")?;
        let [one, other] = [1, 2].map(|step| (hung + step) % ALL.len());
        d.wait("another sentinel leads, and health tells the truth", || {
            ensure!(d.raft_status(d.raft_leader())?["role"] == "leader" && d.raft_leader() != hung);
            let (status, body) = d.http(hung, "/readyz")?;
            ensure!(status == 503 && body.contains("has stalled"), "{status}: {body}");
            let page = d.cli(one, &["members"], 0)?;
            ensure!(
                page.contains("NO FAILURE is tolerated") && page.contains("DISK STALLED"),
                "{page}"
            );
            ensure!(
                d.http(one, "/metrics")?
                    .1
                    .lines()
                    .any(|line| line.starts_with("sentinel_member_disk_stalled") && line.ends_with(" 1"))
            );
            ensure!(d.logs().contains("has stalled: check the disk"));
            Ok(())
        })?;
        op::crash_master(d)?;
        recovers(d)?;

        d.kill_sentinels(&[other]);
        d.wait("the last healthy sentinel says that it cannot commit", || {
            ensure!(d.http(one, "/readyz")?.0 == 503 && d.sentinel_command(one, "CKQUORUM", &[]).is_err());
            let why = d.cli(one, &["why"], 2)?;
            ensure!(why.contains("has stalled"), "{why}");
            Ok(())
        })?;
        d.hung = None;
        d.disks.as_ref().context("no disks")?.set_hung(hung, false)?;
        recovers(d)?;
        op::crash_master(d)
    })
}

#[test]
fn a_planned_failover_waits_for_stalled_replicas() -> Result<()> {
    deployed(setup("none")?, |d| {
        loses_nothing(d, op::failover_while_replicas_stall)
    })
}

#[test]
fn a_planned_failover_keeps_the_writes_that_a_stalled_master_accepts() -> Result<()> {
    deployed(setup("none")?, |d| {
        let master = d.master()?;
        let mut client = d.connect(master)?;
        client.command(&["PING"])?;
        stall(&d.network, master, 3_000)?;
        client.send(&["SET", "sent-during-the-stall", "1"])?;
        loses_nothing(d, op::sentinel_failover)?;
        let kept = d
            .connect(d.master()?)?
            .command(&["EXISTS", "sent-during-the-stall"])?;
        ensure!(
            !client.read().is_ok_and(|reply| reply.is_ok())
                || kept == integration::harness::resp::Value::Int(1),
            "an acknowledged write is lost"
        );
        Ok(())
    })
}

/// Parks a server: it starts as a replica of an unreachable address, as `durability sync` requires.
pub(crate) const PARKED: &str = "replicaof 127.0.0.1 0\n";

pub(crate) fn enable_sync(d: &mut Topology) -> Result<()> {
    d.sentinel_command(0, "SET", &["durability", "sync"])?;
    await_sync(d)
}

pub(crate) fn await_sync(d: &Topology) -> Result<()> {
    d.wait("durability sync is healthy", || {
        d.running_sentinels().try_for_each(|sentinel| {
            let why: serde_json::Value = serde_json::from_str(
                &d.http(
                    sentinel,
                    &format!("/v1/masters/{}/why", integration::harness::sentinel::GROUP),
                )?
                .1,
            )?;
            ensure!(why["durability"]["state"] == "healthy", "{why}");
            Ok(())
        })
    })
}

#[test]
fn sync_waits_for_stalled_replicas() -> Result<()> {
    deployed(setup("none")?, |d| {
        enable_sync(d)?;
        loses_nothing(d, op::failover_while_replicas_stall)
    })
}

#[test]
fn sync_switches_over_under_tls_and_no_server_connects_to_itself() -> Result<()> {
    let servers = [None, Some("redis-8"), Some("valkey-9")];
    servers.into_iter().take(runs(1, 3)).try_for_each(|server| {
        deployed(
            Setup {
                server,
                ..setup("tls")?
            },
            |d| {
                enable_sync(d)?;
                for _ in 0..runs(3, 15) {
                    loses_nothing(d, op::sentinel_failover)?;
                    await_sync(d)?;
                }
                for server in ALL {
                    let log = std::fs::read_to_string(d.file("redis", server, "log"))?;
                    let own = format!("{}:{}", d.network.host(server), d.network.port());
                    let dials = |address: &str| {
                        log.lines()
                            .any(|line| line.contains("Connecting to ") && line.ends_with(address))
                    };
                    ensure!(dials("127.0.0.1:0") && !dials(&own), "{log}");
                }
                Ok(())
            },
        )
    })
}

#[test]
fn servers_parked_on_port_0_or_on_themselves_are_attached() -> Result<()> {
    deployed(setup("none")?, |d| {
        enable_sync(d)?;
        let [_, one, other] = d.roles()?;
        let printed = d.cli(
            0,
            &[
                "boot-role",
                &format!("{}:{}", d.network.host(one), d.network.port()),
            ],
            0,
        )?;
        ensure!(printed == PARKED, "{printed}");
        for (server, parking) in [
            (one, printed),
            (
                other,
                format!("replicaof {} {}\n", d.network.host(other), d.network.port()),
            ),
        ] {
            d.stop(server)?;
            d.start_with_line(server, &parking)?;
            ensure!(info_fields(&mut d.connect(server)?, "replication")?["role"] == "slave");
            recovers(d)?;
            await_sync(d)?;
        }
        Ok(())
    })
}

mod needs_root {
    use super::*;

    #[test]
    fn across_a_slow_link_with_tls() -> Result<()> {
        is_calm_and_fails_over("rtt=300,tls", "round_trip_us", 300_000)
    }

    #[test]
    fn a_slow_link_that_prevents_commits_is_reported() -> Result<()> {
        let mut d = Topology::without_sentinels(setup("rtt=1000")?, &Program::from_environment()?)?;
        for sentinel in ALL {
            d.write_sentinel_file(sentinel, 0)?;
            d.start_sentinel(sentinel)?;
        }
        d.wait("why and the log name the round trip", || {
            // The trailing "10" matches the start of a measured time just above 1000 ms.
            let mentions_rtt = |text: &str| text.contains("a round trip between the sentinels takes 10");
            ensure!(
                ALL.iter()
                    .any(|sentinel| d.cli(*sentinel, &["why"], 2).is_ok_and(|why| mentions_rtt(&why)))
            );
            let log =
                |sentinel| std::fs::read_to_string(d.file("sentinel", sentinel, "log")).unwrap_or_default();
            ensure!(mentions_rtt(&ALL.map(log).concat()));
            Ok(())
        })
        .with_context(|| d.logs())
    }

    #[test]
    fn sync_works_across_a_slow_link() -> Result<()> {
        deployed(setup("rtt=150")?, |d| {
            enable_sync(d)?;
            loses_nothing(d, op::sentinel_failover)?;
            await_sync(d)?;
            let old = d.master()?;
            d.kill(old)?;
            d.await_failover(old);
            d.start_with_line(old, PARKED)?;
            await_sync(d)
        })
    }
}
