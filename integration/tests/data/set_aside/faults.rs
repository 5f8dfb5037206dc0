//! Tests faults in the middle of a copy: of the sentinel that makes it, of its disk, of the server and of the new master.

use std::sync::atomic::{AtomicBool, Ordering};

use integration::harness::resp::Client;
use integration::harness::time::pause_ms;
use integration::harness::tmpfs::Tmpfs;
use integration::harness::wait::wait_for_every;

use super::*;

/// The writes of a tail that takes a while to read.
const WRITES: usize = 20_000;

#[derive(Debug, Clone, Copy)]
enum Step {
    Committed,
    Paused,
    Writing,
}

/// Kills a process at each step of the copy of a replica, which is made a master for that. `victim` is given the replica, the new
/// master and the copying sentinel.
fn kill_at_each_step(name: &str, victim: impl Fn(&mut Cluster, (u16, u16, usize)) -> Result<()> + Sync) {
    for step in [Step::Committed, Step::Paused, Step::Writing] {
        scenario(name, options(&[]), |cluster| {
            set_all(cluster, "repl-backlog-size", "64mb")?;
            let (old, behind, ahead) = with_unpromotable_replica(cluster)?;
            // One long script would look like a hang.
            let script = "for n = 1, 200 do redis.call('SET', 'lost', string.rep('x', 500)) end";
            let batch = ["EVAL", script, "0"];
            let mut commands: Vec<&[&str]> = vec![&batch; WRITES / 200];
            commands.push(&["WAIT", "1", "1500"]);
            let is_over = AtomicBool::new(false);
            std::thread::scope(|scope| {
                let stray = scope.spawn(|| {
                    let tries = std::iter::repeat_with(|| write_once(ahead));
                    let mut replies = tries.take_while(|_| !is_over.load(Ordering::Relaxed));
                    replies.any(|reply| reply.unwrap_or(false))
                });
                let mut run = || {
                    let new = lose(cluster, &[behind], &commands, freeze)?;
                    let copier = reach(cluster, step, ahead)?;
                    victim(cluster, (ahead, new, copier))?;
                    cluster.server_at_mut(old)?.process()?.thaw()?;
                    expect_whole_copies(cluster, new, [old, ahead])
                };
                let result = run();
                is_over.store(true, Ordering::Relaxed);
                ensure!(!stray.join().unwrap(), "the replica has taken a write");
                result.with_context(|| format!("{step:?}"))
            })
        });
    }
}

/// Whether a server takes a write on a new connection.
fn write_once(port: u16) -> Result<bool> {
    pause_ms(2);
    let mut client = Client::connect(port, TIMEOUT)?;
    ensure!(client.command(&["AUTH", "default_password"])?.is_ok());
    Ok(client.command(&["SET", "stray", "1"])?.is_ok())
}

/// Waits until the copy of a server has got at least this far. Returns the copying sentinel.
fn reach(cluster: &Cluster, step: Step, server: u16) -> Result<usize> {
    wait_for_every(Duration::from_millis(1), "the copy gets there", TIMEOUT, || {
        let attempt = copies(cluster, 0)?.pop().context("no attempt")?;
        let copier = holder(cluster, &attempt)?;
        let is_there = match step {
            Step::Committed => true,
            Step::Paused => cluster.server_at(server)?.info("replication")?["role"] == "master",
            Step::Writing => files(cluster, copier)? > 0,
        };
        ensure!(is_there || attempt["state"] != "copying");
        Ok(copier)
    })
}

/// Checks that the servers are attached, that there is a copy, and that each one on offer has every write.
fn expect_whole_copies(cluster: &mut Cluster, master: u16, servers: [u16; 2]) -> Result<()> {
    for server in servers {
        cluster.wait_replica(server, master, TIMEOUT)?;
    }
    cluster.wait_ready()?;
    wait_for("the copies are whole", TIMEOUT, || {
        let all = copies(cluster, 0)?;
        let saved: Vec<&Value> = all.iter().filter(|copy| copy["state"] == "saved").collect();
        ensure!(!saved.is_empty(), "{all:#?}");
        for copy in saved {
            let script = format!(
                "sentinelctl set-aside {GROUP} get {} | grep -c ^lost",
                copy["number"]
            );
            ensure!(copy["writes"] == WRITES && shell(cluster, 0, &script)?.trim() == WRITES.to_string());
        }
        Ok(())
    })
}

#[test]
fn the_copier_is_killed_at_each_step() {
    kill_at_each_step("a_killed_copier", |cluster, (server, master, copier)| {
        cluster.node_mut(copier)?.kill()?;
        cluster.wait_replica(server, master, TIMEOUT)?;
        cluster.node_mut(copier)?.start()
    });
}

#[test]
fn the_server_is_killed_at_each_step() {
    kill_at_each_step("a_killed_server", |cluster, (server, ..)| {
        kill(cluster, server)?;
        cluster.server_at_mut(server)?.restart()
    });
}

#[test]
fn the_new_master_is_killed_at_each_step() {
    kill_at_each_step("a_killed_master", |cluster, (_, master, _)| {
        exec(cluster, master, &["SAVE"])?;
        kill(cluster, master)?;
        cluster.server_at_mut(master)?.restart()
    });
}

mod needs_root {
    use super::*;

    #[test]
    fn a_full_disk_ends_in_an_event() {
        scenario("a_full_disk", options(&[]), |cluster| {
            prepare(cluster)?;
            let mount = |node| {
                let dir = directory(cluster, node)?;
                std::fs::create_dir(&dir)?;
                Tmpfs::mount(&dir, "4k").context("this test needs the right to mount a file system")
            };
            let _disks = (0..3).map(mount).collect::<Result<Vec<_>>>()?;
            expect_failure(cluster, "disk", "bytes are free")
        });
    }
}

/// These need Redis 7.0 or later.
mod slow_snapshots {
    use super::*;

    /// Restarts an old master whose snapshot takes six seconds, and waits until it is parked for that. Returns the copying sentinel too.
    fn begin(cluster: &mut Cluster) -> Result<(u16, u16, usize)> {
        let (old, new) = crash_with_a_longer_aof(cluster)?;
        let server = cluster.server_at_mut(old)?;
        server.write(&format!("{}\nrdb-key-save-delay 500000\n", server.text()?))?;
        server.restart()?;
        let attempt = wait_for("it is parked for its snapshot", TIMEOUT, || {
            ensure!(
                cluster
                    .server_at(old)?
                    .info("replication")?
                    .get("master_port")
                    .is_some_and(|port| port == "0")
            );
            copies(cluster, 0)?.pop().context("no attempt")
        })?;
        let copier = holder(cluster, &attempt)?;
        let early = sentinelctl(cluster, copier, &["set-aside", GROUP, "get", "1"])?;
        ensure!(early.status == 1 && early.text.is_empty() && early.errors.contains("is being copied"));
        exec(cluster, new, &["SET", "meanwhile", "1"])?;
        Ok((old, new, copier))
    }

    #[test]
    fn another_sentinel_repeats_the_copy_of_a_dead_one() {
        scenario("a_dead_copier", options(&[]), |cluster| {
            let (old, new, copier) = begin(cluster)?;
            cluster.node_mut(copier)?.kill()?;
            let attempt = only_attempt(cluster, old, new)?;
            ensure!(
                cluster
                    .node(holder(cluster, &attempt)?)?
                    .logged("fell silent during the copy")
                    == 1
            );
            expect_snapshot(cluster, &attempt, 12)
        });
    }

    #[test]
    fn a_copier_that_restarts_begins_again() {
        scenario("a_restarted_copier", options(&[]), |cluster| {
            let (old, new, _) = begin(cluster)?;
            let nodes = cluster.stop_sentinels()?;
            cluster.start_sentinels(&nodes)?;
            let attempt = only_attempt(cluster, old, new)?;
            expect_snapshot(cluster, &attempt, 12)
        });
    }

    #[test]
    fn a_server_that_dies_during_its_copy_is_copied_when_it_returns() {
        scenario("a_dead_server", options(&[]), |cluster| {
            let (old, new, _) = begin(cluster)?;
            kill(cluster, old)?;
            cluster.server_at_mut(old)?.restart()?;
            let attempt = only_attempt(cluster, old, new)?;
            expect_snapshot(cluster, &attempt, 12)
        });
    }

    #[test]
    fn a_copy_does_not_delay_the_next_failover() {
        scenario("a_dead_new_master", options(&[]), |cluster| {
            let (old, new, _) = begin(cluster)?;
            let third = cluster
                .ports_except(old)
                .into_iter()
                .find(|port| *port != new)
                .unwrap();
            wait_keys(cluster, third, 11)?;
            kill(cluster, new)?;
            ensure!(cluster.wait_new_master(new, TIMEOUT)? == third);
            cluster.wait_replica(old, third, TIMEOUT)?;
            let attempt = copies(cluster, 0)?.remove(0);
            expect_snapshot(cluster, &attempt, 12)
        });
    }

    #[test]
    fn a_copy_that_takes_too_long_is_given_up() {
        scenario(
            "a_slow_copy",
            options(&["sentinel set-aside-timeout 3000"]),
            |cluster| {
                let (old, new, _) = begin(cluster)?;
                ensure!(only_attempt(cluster, old, new)?["reason"] == "timed-out");
                Ok(())
            },
        );
    }
}
