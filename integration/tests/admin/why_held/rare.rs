//! Tests the reasons of `why` that need several faults, and its remarks on servers that need an operator while the master is up.

use integration::harness::cli::cli;
use integration::harness::data::{UnrelatedServer, remove_snapshot};
use integration::harness::redis::Access;

use super::*;

fn replicaof(cluster: &Cluster, server: u16, master: u16) -> Result<()> {
    server_ok(cluster, server, &["REPLICAOF", "127.0.0.1", &master.to_string()])
}

/// Waits until the remark appears in every sentinel's metrics and in `why`, and returns its remedy.
fn expect_remark(cluster: &Cluster, server: u16, reason: &str) -> Result<String> {
    let server = format!("127.0.0.1:{server}");
    wait_for(&format!("{server}: {reason}"), TIMEOUT, || {
        for node in &cluster.nodes {
            let (_, page) = integration::harness::http::get(node.admin_port(), "/metrics")?;
            let sample = format!("server=\"{server}\",reason=\"{reason}\"}} 1");
            ensure!(page.contains(&sample), "{}", why(cluster, node.index())?);
        }
        let remark = why(cluster, 0)?["remarks"][0].clone();
        ensure!(
            remark["reason"] == reason && remark["server"] == server,
            "{remark}"
        );
        println!("{remark}");
        Ok(remark["remedy"].as_str().context("no remedy")?.to_owned())
    })
}

#[test]
fn protected_and_unrelated_servers_are_reported_with_a_remedy() {
    scenario(
        "rare::protected_and_unrelated_servers_are_reported_with_a_remedy",
        options(),
        |cluster| {
            let master = cluster.master_port()?;
            let replica = cluster.ports_except(master)[0];
            write(cluster, master, "group", 100)?;
            wait_keys(cluster, replica, 100)?;
            cluster.wait_recorded()?;
            server_ok(cluster, replica, &["REPLICAOF", "NO", "ONE"])?;
            write(cluster, replica, "own", 100)?;
            let remedy = expect_remark(cluster, replica, "data-held")?;
            ensure!(cli(cluster, 0, &["why"], "")?.text.contains(&remedy));
            let (_, command) = remedy.rsplit_once("'sentinelctl ").context("no command")?;
            let command = Vec::from_iter(command.trim_end_matches('\'').split(' '));
            ensure!(cli(cluster, 0, &command, "")?.status == 0, "{command:?}");
            wait_keys(cluster, replica, 100)?;

            let dir = UnrelatedServer::prepare(cluster, "stranger", 50)?;
            cluster.server_at_mut(replica)?.process()?.kill9()?;
            let _unrelated = UnrelatedServer::start(&dir, replica, None)?;
            expect_remark(cluster, replica, "foreign-instance")?;
            expect_refused(cluster, replica, "foreign-lineage")
        },
    );
}

#[test]
fn a_replica_that_fails_and_recovers_has_a_reason_at_each_step() {
    // Set at startup: a later change would reconnect, and a replica frozen in the handshake is `disconnected`, not `stale-ping`.
    let mut options = options();
    options.settings.down_after_ms = 120_000;
    scenario(
        "rare::a_replica_that_fails_and_recovers_has_a_reason_at_each_step",
        options,
        |cluster| {
            let master = cluster.master_port()?;
            let replica = cluster.ports_except(master)[0];
            write(cluster, master, "group", 100)?;
            cluster.server_at_mut(replica)?.process()?.freeze()?;
            expect_refused(cluster, replica, "stale-ping")?;
            cluster.server_at_mut(replica)?.process()?.kill9()?;
            expect_refused(cluster, replica, "disconnected")?;
            // Make the full sync outlast the test.
            server_ok(
                cluster,
                master,
                &["CONFIG", "SET", "rdb-key-save-delay", "900000"],
            )?;
            remove_snapshot(cluster, replica)?;
            cluster.server_at_mut(replica)?.restart()?;
            expect_refused(cluster, replica, "blank")?;
            set(cluster, "data-grace", "0")?;
            expect_refused(cluster, replica, "syncing")?;
            sentinel_ok(cluster, &["PAUSE", GROUP])?;
            server_ok(cluster, replica, &["REPLICAOF", "NO", "ONE"])?;
            expect_refused(cluster, replica, "not-a-replica")?;
            // SIGTERM also ends the child process that writes the RDB.
            cluster.server_at_mut(master)?.process()?.terminate().map(drop)
        },
    );
}

#[test]
fn a_second_master_causes_a_wait_for_the_unreachable_sentinel() {
    scenario(
        "rare::a_second_master_causes_a_wait_for_the_unreachable_sentinel",
        options(),
        |cluster| {
            let replicas = cluster.ports_except(cluster.master_port()?);
            kill_nodes(cluster, &[2])?;
            server_ok(cluster, replicas[0], &["REPLICAOF", "NO", "ONE"])?;
            write(cluster, replicas[0], "own", 100)?;
            replicaof(cluster, replicas[1], replicas[0])?;
            let reported = expect_reason(cluster, Some("another-master"))?;
            ensure!(reported["obstacle"]["until_ms"].is_u64(), "no end: {reported}");
            cluster.node_mut(2)?.start()?;
            expect_reason(cluster, None).map(drop)
        },
    );
}

#[test]
fn a_master_that_became_a_replica_is_reported_and_restored() {
    scenario(
        "rare::a_master_that_became_a_replica_is_reported_and_restored",
        options(),
        |cluster| {
            let master = cluster.master_port()?;
            replicas_ok(cluster, master, &["CONFIG", "SET", "replica-priority", "0"])?;
            expect_reason(cluster, Some("no-good-replica"))?;
            // Otherwise the sentinels would restore the master before the test could ask.
            server_ok(cluster, master, &["ACL", "SETUSER", "default", "-slaveof"])?;
            replicaof(cluster, master, cluster.ports_except(master)[0])?;
            expect_reason(cluster, Some("serves-again"))?;
            server_ok(cluster, master, &["ACL", "SETUSER", "default", "+slaveof"])?;
            wait_for("it serves", TIMEOUT, || {
                server_ok(cluster, master, &["SET", "a", "b"])
            })
        },
    );
}

#[test]
fn one_of_two_clusters_on_the_same_master_reports_suspended() -> Result<()> {
    let mut cluster = Cluster::start_servers(options())?;
    let mut settings = options().settings;
    settings.odown_quorum = 1;
    settings.extra.push("sentinel alone yes".to_owned());
    for index in [0, 1] {
        cluster
            .node(index)?
            .write_config(cluster.servers[0].port(), &[], Access::Open, &settings)?;
        cluster.node_mut(index)?.start()?;
        expect_reason(&mut cluster, None)?;
        kill_nodes(&mut cluster, &[index])?;
    }
    cluster.node_mut(0)?.start()?;
    cluster.node_mut(1)?.start()?;
    wait_for("one yields", TIMEOUT, || {
        let reported = [why(&cluster, 0)?, why(&cluster, 1)?];
        let mut reasons = reported.each_ref().map(|why| why["obstacle"]["reason"].as_str());
        reasons.sort_unstable();
        ensure!(reasons == [None, Some("suspended")], "{reported:?}");
        Ok(())
    })
}

#[test]
fn stale_links_and_reports_are_explained() {
    scenario(
        "rare::stale_links_and_reports_are_explained",
        options(),
        |cluster| {
            let master = cluster.master_port()?;
            let replicas = cluster.ports_except(master);
            write(cluster, master, "group", 100)?;
            wait_keys(cluster, replicas[0], 100)?;
            set(cluster, "data-grace", "0")?;
            server_ok(
                cluster,
                replicas[1],
                &["ACL", "SETUSER", "default", "-info", "-role"],
            )?;
            server_ok(cluster, master, &["ACL", "SETUSER", "default", "-psync", "-sync"])?;
            server_ok(cluster, master, &["CLIENT", "KILL", "TYPE", "replica"])?;
            expect_refused(cluster, replicas[0], "link-down-too-long")?;
            expect_refused(cluster, replicas[1], "stale-report")?;
            cluster.server_at_mut(master)?.process()?.kill9()?;
            expect_blocked(cluster, master, "no-good-replica")?;
            server_ok(
                cluster,
                replicas[1],
                &["ACL", "SETUSER", "default", "+info", "+role"],
            )?;
            set(cluster, "data-grace", "1000")?;
            cluster.wait_new_master(master, TIMEOUT).map(drop)
        },
    );
}
