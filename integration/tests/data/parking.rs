//! Tests `data-park yes`. A restarted master that may have less data than an unreachable server is parked, that is, made a
//! read-only replica of `127.0.0.1:0`, until that server returns or `data-grace` expires.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::data::{keys, save, wait_keys, write};
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(60);
const KEYS: i64 = 300;

fn parking(grace_ms: u64) -> ClusterOptions {
    let mut options = integration::harness::cli::options();
    options.settings.extra.extend([
        format!("sentinel data-grace {GROUP} {grace_ms}"),
        format!("sentinel data-park {GROUP} yes"),
    ]);
    options
}

fn kill(cluster: &mut Cluster, port: u16) -> Result<()> {
    cluster.server_at_mut(port)?.process()?.kill9()
}

/// Kills all servers, and returns the master and a replica with a newer snapshot. The final `last` keys are in no snapshot.
fn power_loss(cluster: &mut Cluster, last: i64) -> Result<(u16, u16)> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    let replicas = cluster.ports_except(old);
    let (best, third) = (
        *replicas.first().context("no replica")?,
        *replicas.get(1).context("no other replica")?,
    );
    write(cluster, old, "group", KEYS)?;
    save(cluster, old)?;
    write(cluster, old, "later", KEYS)?;
    for port in &replicas {
        wait_keys(cluster, *port, 2 * KEYS)?;
    }
    save(cluster, best)?;
    cluster.wait_recorded()?;
    wait_for("the log knows that it would come back with them", TIMEOUT, || {
        let lineage =
            get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}"))?["lineage"].clone();
        let servers = lineage["servers"].as_array().context("no servers")?;
        let address = format!("127.0.0.1:{best}");
        let known = servers
            .iter()
            .any(|s| s["address"] == address.as_str() && s["persists"] == true);
        ensure!(known, "{lineage}");
        Ok(())
    })?;
    write(cluster, old, "last", last)?;
    holds_for("the sentinels look", Duration::from_secs(2), || Ok(()))?;
    for port in [best, third, old] {
        kill(cluster, port)?;
    }
    Ok((old, best))
}

/// Restarts only the master after a power loss, and waits until it is parked.
fn restart_master_only(cluster: &mut Cluster) -> Result<(u16, u16)> {
    let (old, best) = power_loss(cluster, 0)?;
    let mut events = cluster.events()?;
    cluster.server_at_mut(old)?.restart()?;
    events.wait("+data-parked", TIMEOUT, |e| e.name == "+data-parked")?;
    wait_for("it is read-only", TIMEOUT, || {
        let refused = refuses_writes(cluster, old)?;
        ensure!(refused, "it takes writes");
        Ok(())
    })?;
    ensure!(keys(cluster, old)? == KEYS, "its data is gone");
    Ok((old, best))
}

/// After a power loss, restarts the replica with the newer snapshot, and then the master.
fn restart_replica_first(cluster: &mut Cluster) -> Result<(u16, u16)> {
    // Save `replicaof` in the config files, as any failover does.
    for server in &cluster.servers {
        ensure!(server.command(&["CONFIG", "REWRITE"])?.is_ok());
    }
    let (old, best) = power_loss(cluster, KEYS)?;
    cluster.server_at_mut(best)?.restart()?;
    wait_for("it does not look for the master", TIMEOUT, || {
        let info = cluster.server_at(best)?.info("replication")?;
        let follows = info.get("master_port").context("it is a master")?;
        ensure!(follows == "0", "it follows {follows}");
        Ok(())
    })?;
    cluster.server_at_mut(old)?.restart()?;
    Ok((old, best))
}

/// Waits until the remedy for the parked master contains `words`, and runs the command at its end.
fn apply_remedy(cluster: &Cluster, words: &str) -> Result<()> {
    let remedy = wait_for("why says what to do", TIMEOUT, || {
        let why = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}/why"))?;
        let remark = &why["remarks"][0];
        let remedy = remark["remedy"].as_str().unwrap_or_default();
        ensure!(
            remark["reason"] == "data-parked" && remedy.contains(words) && why["state"] != "healthy",
            "{why}"
        );
        Ok(remedy.to_owned())
    })?;
    let (_, command) = remedy.rsplit_once(": sentinelctl ").context("no command")?;
    let answer = integration::harness::cli::cli(cluster, 0, &Vec::from_iter(command.split(' ')), "")?;
    ensure!(answer.status == 0, "{command}: {answer:?}");
    Ok(())
}

fn wait_until_writable(cluster: &Cluster, port: u16) -> Result<()> {
    wait_for("it serves again", TIMEOUT, || {
        ensure!(!refuses_writes(cluster, port)?, "it is read-only");
        Ok(())
    })
}

fn refuses_writes(cluster: &Cluster, port: u16) -> Result<bool> {
    let reply = cluster.server_at(port)?.command(&["SET", "group:0", "value"])?;
    Ok(reply.error().is_some_and(|e| e.starts_with("READONLY")))
}

#[test]
fn a_replica_that_holds_more_comes_back_and_is_not_wiped() {
    let name = "a_replica_that_holds_more_comes_back_and_is_not_wiped";
    scenario(name, parking(30_000), |cluster| {
        let (old, best) = restart_master_only(cluster)?;
        holds_for("it waits", Duration::from_secs(3), || {
            ensure!(refuses_writes(cluster, old)?, "it takes writes");
            Ok(())
        })?;
        cluster.server_at_mut(best)?.restart()?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        ensure!(new == best, "{new} was promoted");
        ensure!(keys(cluster, best)? == 2 * KEYS, "the better copy is gone");
        wait_keys(cluster, old, 2 * KEYS)
    });
}

/// Stops the sentinels, kills the servers, and restarts the sentinels. Returns the servers from the oldest snapshot (the
/// master's) to the newest. Every snapshot includes all writes that the Raft log knows of.
fn unseen_power_loss(cluster: &mut Cluster) -> Result<[u16; 3]> {
    let old = cluster.master_port()?;
    let replicas = cluster.ports_except(old);
    let servers = [old, replicas[0], replicas[1]];
    write(cluster, old, "group", KEYS)?;
    wait_for("the log knows who holds keys", TIMEOUT, || {
        let master = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}"))?;
        let servers = master["lineage"]["servers"].as_array().context("no servers")?;
        ensure!(
            servers.len() == 3 && servers.iter().all(|s| s["keys"] != 0),
            "{servers:?}"
        );
        Ok(())
    })?;
    let nodes = cluster.stop_sentinels()?;
    for (step, port) in (1..).zip(servers) {
        wait_keys(cluster, port, step * KEYS)?;
        save(cluster, port)?;
        write(cluster, old, &format!("later:{step}"), KEYS)?;
    }
    servers.iter().try_for_each(|port| kill(cluster, *port))?;
    cluster.start_sentinels(&nodes)?;
    Ok(servers)
}

fn starts_and_is_parked(cluster: &mut Cluster, port: u16) -> Result<()> {
    cluster.server_at_mut(port)?.restart()?;
    wait_for("it is parked", TIMEOUT, || {
        let follows = cluster
            .server_at(port)?
            .info("replication")?
            .remove("master_port");
        ensure!(follows.as_deref() == Some("0"), "{port} follows {follows:?}");
        Ok(())
    })
}

#[test]
fn a_master_is_parked_even_if_its_snapshot_has_all_recorded_writes() {
    let name = "a_master_is_parked_even_if_its_snapshot_has_all_recorded_writes";
    scenario(name, parking(30_000), |cluster| {
        let [old, second, best] = unseen_power_loss(cluster)?;
        starts_and_is_parked(cluster, old)?;
        cluster.server_at_mut(best)?.restart()?;
        cluster.server_at_mut(second)?.restart()?;
        ensure!(cluster.wait_new_master(old, TIMEOUT)? == best, "another one");
        wait_keys(cluster, old, 3 * KEYS)
    });
}

#[test]
fn promotion_waits_for_the_third_server_while_the_master_is_parked() {
    let name = "promotion_waits_for_the_third_server_while_the_master_is_parked";
    scenario(name, parking(30_000), |cluster| {
        let [old, second, best] = unseen_power_loss(cluster)?;
        starts_and_is_parked(cluster, second)?;
        cluster.server_at_mut(old)?.restart()?;
        holds_for("the third is waited for", Duration::from_secs(2), || {
            ensure!(cluster.master_port()? == old, "{second} was promoted");
            Ok(())
        })?;
        cluster.server_at_mut(best)?.restart()?;
        ensure!(cluster.wait_new_master(old, TIMEOUT)? == best, "another one");
        wait_keys(cluster, old, 3 * KEYS)
    });
}

#[test]
fn a_replica_that_came_back_first_is_not_wiped_either() {
    let name = "a_replica_that_came_back_first_is_not_wiped_either";
    scenario(name, parking(10_000), |cluster| {
        let (old, best) = restart_replica_first(cluster)?;
        ensure!(cluster.wait_new_master(old, TIMEOUT)? == best, "another one");
        ensure!(keys(cluster, best)? == 2 * KEYS, "the better copy is gone");
        wait_keys(cluster, old, 2 * KEYS)
    });
}

#[test]
fn a_parked_master_is_released_when_data_grace_expires() {
    let name = "a_parked_master_is_released_when_data_grace_expires";
    scenario(name, parking(8_000), |cluster| {
        let (old, _) = restart_master_only(cluster)?;
        // The parking is in the Raft log, so it survives a restart of all sentinels.
        let nodes = cluster.stop_sentinels()?;
        holds_for("nobody releases it", Duration::from_secs(3), || {
            ensure!(refuses_writes(cluster, old)?, "it takes writes");
            Ok(())
        })?;
        cluster.start_sentinels(&nodes)?;
        wait_for("it serves again", TIMEOUT, || {
            ensure!(!refuses_writes(cluster, old)?, "it is read-only");
            Ok(())
        })?;
        ensure!(cluster.master_port()? == old);
        let third = *cluster.ports_except(old).get(1).context("no third")?;
        cluster.server_at_mut(third)?.restart()?;
        wait_keys(cluster, third, KEYS)
    });
}

#[test]
fn a_parked_master_can_be_released_but_not_removed() {
    let name = "a_parked_master_can_be_released_but_not_removed";
    scenario(name, parking(60_000), |cluster| {
        let (old, _) = restart_master_only(cluster)?;
        let reply = cluster.node(0)?.command(&["SENTINEL", "REMOVE", GROUP])?;
        let error = reply.error().context("it was removed")?.to_owned();
        ensure!(error.contains("sentinelctl why"), "{error}");
        apply_remedy(cluster, "data-grace=1")?;
        wait_until_writable(cluster, old)
    });
}

/// The master's snapshot has all that the sentinels saw, so it would not be parked by default.
#[test]
fn turning_the_option_off_releases_a_master_that_only_it_parks() {
    let name = "turning_the_option_off_releases_a_master_that_only_it_parks";
    scenario(name, parking(600_000), |cluster| {
        cluster.wait_ready()?;
        let old = cluster.master_port()?;
        write(cluster, old, "group", KEYS)?;
        for replica in cluster.ports_except(old) {
            wait_keys(cluster, replica, KEYS)?;
        }
        cluster.wait_recorded()?;
        for replica in cluster.ports_except(old) {
            kill(cluster, replica)?;
        }
        let master = cluster.server_at_mut(old)?;
        ensure!(master.command(&["SHUTDOWN", "SAVE"]).is_err(), "it still runs");
        wait_for("it has ended", TIMEOUT, || {
            ensure!(!master.is_running(), "it still runs");
            Ok(())
        })?;
        master.restart()?;
        apply_remedy(cluster, "data-park=no")?;
        wait_until_writable(cluster, old)
    });
}

#[test]
fn why_recommends_a_failover_to_a_server_with_more_data() {
    let name = "why_recommends_a_failover_to_a_server_with_more_data";
    scenario(name, parking(600_000), |cluster| {
        let (old, best) = restart_replica_first(cluster)?;
        // Parking is committed a few milliseconds before it takes effect, and a writable master is not replaced with a loss.
        wait_for("it is seen to be parked", TIMEOUT, || {
            let master = cluster
                .node(0)?
                .command(&["SENTINEL", "MASTER", GROUP])?
                .pairs()?;
            ensure!(master["role-reported"] == "slave", "{master:?}");
            Ok(())
        })?;
        apply_remedy(cluster, "failover")?;
        ensure!(cluster.wait_new_master(old, TIMEOUT)? == best, "another one");
        wait_keys(cluster, old, 2 * KEYS)
    });
}
