//! Failovers go through the Raft log, so they need a majority and outlive any sentinel.

use std::time::Duration;

use anyhow::ensure;
use integration::harness::data::wait_keys;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};

use crate::{KEYS, TIMEOUT, await_calm, options, with_group};

#[test]
fn the_master_and_the_raft_leader_die_together() {
    with_group(options(), |cluster, old| {
        let leader = wait_for("there is a Raft leader", TIMEOUT, || cluster.raft_leader())?;
        cluster.nodes[leader].kill()?;
        cluster.server_at_mut(old)?.kill()?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        cluster.nodes[leader].start()?;
        ensure!(cluster.wait_new_master(old, TIMEOUT)? == new);
        wait_keys(cluster, new, KEYS)
    });
}

#[test]
fn nothing_is_promoted_without_a_majority() {
    let mut options = options();
    options.settings.odown_quorum = 1;
    with_group(options, |cluster, old| {
        let leader = wait_for("there is a Raft leader", TIMEOUT, || cluster.raft_leader())?;
        let others = [1, 2].map(|step| (leader + step) % 3);
        others.iter().try_for_each(|node| cluster.nodes[*node].kill())?;
        let mut events = cluster.events()?;
        cluster.server_at_mut(old)?.kill()?;
        events.wait("+odown", TIMEOUT, |event| event.name == "+odown")?;
        holds_for("both replicas stay replicas", Duration::from_secs(2), || {
            for port in cluster.ports_except(old) {
                ensure!(cluster.server_at(port)?.role()? == "slave", "{port} was promoted");
            }
            Ok(())
        })?;
        cluster.start_nodes(&others[..1])?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        wait_keys(cluster, new, KEYS)
    });
}

#[test]
fn another_sentinel_finishes_an_interrupted_failover() {
    with_group(options(), |cluster, old| {
        cluster.nodes[0].expect_ok(&["SENTINEL", "SIMULATE-FAILURE", "crash-after-promotion"])?;
        cluster.nodes[0]
            .client()?
            .send(&["SENTINEL", "FAILOVER", GROUP])?;
        wait_for("the failover leader has crashed", TIMEOUT, || {
            ensure!(!cluster.nodes[0].is_running());
            Ok(())
        })?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        cluster.wait_attached_port(new, 2)
    });
}

#[test]
fn the_log_remembers_a_failover_that_the_files_do_not() {
    with_group(options(), |cluster, _| {
        let files = (cluster.nodes.iter().map(|node| node.text())).collect::<Result<Vec<_>, _>>()?;
        let (old, new) = cluster.fail_over(&[0, 1, 2], GROUP, TIMEOUT)?;
        cluster.nodes.iter_mut().try_for_each(|node| node.kill())?;
        // The servers cannot tell them either.
        cluster.servers.iter_mut().try_for_each(|server| server.kill())?;
        (cluster.nodes.iter().zip(&files)).try_for_each(|(node, text)| node.write(text))?;
        cluster.start_nodes(&[0, 1, 2])?;
        ensure!(cluster.wait_new_master(old, TIMEOUT)? == new);
        Ok(())
    });
}

#[test]
fn a_sentinel_that_lost_its_data_directory_votes_again() {
    with_group(options(), |cluster, _| {
        cluster.nodes[2].kill()?;
        cluster.nodes[2].wipe()?;
        cluster.nodes[2].start()?;
        cluster.wait_ready()?;
        cluster.nodes[0].kill()?;
        await_calm(cluster)?;
        cluster.fail_over(&[1, 2], GROUP, TIMEOUT).map(drop)
    });
}

#[test]
fn a_changed_option_reaches_every_sentinel_and_its_file() {
    let mut options = options();
    options
        .settings
        .extra
        .push("sentinel rewrite-config yes".to_owned());
    with_group(options, |cluster, _| {
        cluster.nodes[1].expect_ok(&["SENTINEL", "SET", GROUP, "parallel-syncs", "7"])?;
        cluster.nodes.iter().try_for_each(|node| {
            wait_for("it has the new value", TIMEOUT, || {
                ensure!(node.master_number(GROUP, "parallel-syncs")? == 7);
                ensure!(
                    node.text()?
                        .contains(&format!("sentinel parallel-syncs {GROUP} 7"))
                );
                Ok(())
            })
        })
    });
}
