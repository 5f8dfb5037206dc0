//! Tests the transient reasons of `why`: those that last under a second, or that apply only during a failover.

use integration::harness::redis::Access;

use super::*;

/// Waits until any of `nodes` reports `reason`.
fn wait_any_reports(cluster: &Cluster, nodes: &[usize], reason: &str, within: Duration) -> Result<()> {
    wait_for(&format!("somebody says {reason}"), within, || {
        let reported = nodes.iter().map(|node| why(cluster, *node));
        let reported = reported.collect::<Result<Vec<_>>>()?;
        let found = reported.iter().find(|why| why["obstacle"]["reason"] == reason);
        println!("{}", found.with_context(|| format!("{reported:?}"))?["obstacle"]);
        Ok(())
    })
}

#[test]
fn an_election_is_not_called_a_lost_majority() {
    let name = "passing::an_election_is_not_called_a_lost_majority";
    scenario(name, options(), |cluster| {
        // The election may finish between two polls, so retry.
        wait_for("an election is seen", TIMEOUT, || {
            let raft_leader = cluster.raft_leader()?;
            kill_nodes(cluster, &[raft_leader])?;
            let others = cluster.running();
            let outcome = wait_any_reports(cluster, &others, "no-raft-leader", Duration::from_secs(3));
            cluster.node_mut(raft_leader)?.start()?;
            expect_reason(cluster, None)?;
            outcome
        })
    });
}

#[test]
fn a_replica_that_wakes_up_is_given_time_to_report() {
    let name = "passing::a_replica_that_wakes_up_is_given_time_to_report";
    scenario(name, options(), |cluster| {
        let master = cluster.master_port()?;
        let replica = cluster.ports_except(master)[0];
        replicas_ok(cluster, master, &["CONFIG", "SET", "replica-priority", "0"])?;
        expect_reason(cluster, Some("no-good-replica"))?;
        cluster.server_at_mut(master)?.process()?.freeze()?;
        expect_blocked(cluster, master, "no-good-replica")?;
        cluster.server_at_mut(replica)?.process()?.freeze()?;
        expect_refused(cluster, replica, "down")?;
        cluster.server_at_mut(replica)?.process()?.thaw()?;
        wait_any_reports(cluster, &[0, 1, 2], "reports", TIMEOUT)?;
        expect_reason(cluster, Some("no-good-replica")).map(drop)
    });
}

#[test]
fn a_dissolved_cluster_is_reported_until_its_members_rejoin() -> Result<()> {
    let mut cluster = Cluster::start_servers(options())?;
    let (master, mut settings) = (cluster.servers[0].port(), options().settings);
    cluster
        .node(0)?
        .write_config(master, &[], Access::Open, &settings)?;
    settings.odown_quorum = 1;
    settings.extra.push("sentinel alone yes".to_owned());
    cluster
        .node(1)?
        .write_config(master, &[], Access::Open, &settings)?;
    cluster.node_mut(1)?.start()?;
    expect_reason(&mut cluster, None)?;
    kill_nodes(&mut cluster, &[1])?;
    cluster.node_mut(0)?.start()?;
    sentinel_ok(&cluster, &["RAFT", "FOUND"])?;
    expect_reason(&mut cluster, Some("not-settled"))?;
    cluster.node_mut(1)?.launch()?;
    wait_any_reports(&cluster, &[0], "dissolved", TIMEOUT)?;
    expect_reason(&mut cluster, None).map(drop)
}

#[test]
fn a_running_failover_reports_its_target_and_failed_replica() {
    let name = "passing::a_running_failover_reports_its_target_and_failed_replica";
    scenario(name, options(), |cluster| {
        let master = cluster.master_port()?;
        let replicas = cluster.ports_except(master);
        server_ok(cluster, replicas[0], &["CONFIG", "SET", "replica-priority", "1"])?;
        server_ok(
            cluster,
            replicas[0],
            &["ACL", "SETUSER", "default", "-slaveof", "-replicaof"],
        )?;
        // The failover leader's crash also costs the majority, which stalls the failover.
        let failover_leader = cluster.raft_leader()?;
        let (killed, survivor) = ((failover_leader + 1) % 3, (failover_leader + 2) % 3);
        kill_nodes(cluster, &[killed])?;
        let arm = ["SENTINEL", "SIMULATE-FAILURE", "crash-after-promotion"];
        cluster.node(failover_leader)?.command(&arm)?;
        cluster.server_at_mut(master)?.process()?.kill9()?;
        wait_for("the second choice is named", TIMEOUT, || {
            let reported = why(cluster, survivor)?;
            let forecast = &reported["forecast"];
            ensure!(
                forecast["refused"][0]["reason"] == "promotion-failed",
                "{reported}"
            );
            ensure!(
                forecast["target"] == format!("127.0.0.1:{}", replicas[1]),
                "{reported}"
            );
            ensure!(reported["obstacle"]["reason"] == "no-majority", "{reported}");
            println!("{reported}");
            Ok(())
        })?;
        cluster.node_mut(killed)?.start()?;
        ensure!(cluster.wait_new_master(master, TIMEOUT)? == replicas[1]);
        Ok(())
    });
}
