//! Tests that the writes which a failover discards are copied before their server is overwritten. `REDIS_SERVER` selects the server.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{self, TOKEN, sentinelctl};
use integration::harness::data::{UnrelatedServer, exec, keys, keys_of, wait_keys, wait_protected, write};
use integration::harness::http::{get, get_json};
use integration::harness::redis::{Access, is_redis_6, program};
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};
use serde_json::Value;

mod faults;

const TIMEOUT: Duration = Duration::from_secs(60);

fn options(lines: &[&str]) -> ClusterOptions {
    let mut options = cli::options();
    options.access = Access::Acl;
    options
        .settings
        .extra
        .extend(lines.iter().map(|line| (*line).to_owned()));
    options
}

fn set_all(cluster: &Cluster, name: &str, value: &str) -> Result<()> {
    cluster.servers.iter().try_for_each(|server| {
        server.expect_ok(&["CONFIG", "SET", name, value])?;
        server.expect_ok(&["CONFIG", "REWRITE"])
    })
}

/// Gives the servers snapshots and ten keys. Returns the master's port.
fn prepare(cluster: &mut Cluster) -> Result<u16> {
    cluster.wait_ready()?;
    set_all(cluster, "save", "3600 1")?;
    let master = cluster.master_port()?;
    write(cluster, master, "shared", 10)?;
    for replica in cluster.ports_except(master) {
        wait_keys(cluster, replica, 10)?;
    }
    cluster.wait_recorded()?;
    Ok(master)
}

/// Sends these commands to the master while `cut_off` cannot replicate, ends the master, and returns its successor.
fn lose(
    cluster: &mut Cluster,
    cut_off: &[u16],
    commands: &[&[&str]],
    end: impl FnOnce(&mut Cluster, u16) -> Result<()>,
) -> Result<u16> {
    let old = cluster.master_port()?;
    for replica in cut_off {
        exec(cluster, *replica, &["CONFIG", "SET", "masterauth", "mistyped"])?;
        exec(cluster, *replica, &["CLIENT", "KILL", "TYPE", "master"])?;
    }
    let mut client = cluster.server_at(old)?.client()?;
    for words in commands {
        let reply = client.command(words)?;
        ensure!(reply.error().is_none(), "{words:?}: {reply:?}");
    }
    end(cluster, old)?;
    for replica in cut_off {
        exec(
            cluster,
            *replica,
            &["CONFIG", "SET", "masterauth", "master_password"],
        )?;
    }
    cluster.wait_new_master(old, TIMEOUT)
}

fn freeze(cluster: &mut Cluster, port: u16) -> Result<()> {
    cluster.server_at_mut(port)?.process()?.freeze()
}

fn kill(cluster: &mut Cluster, port: u16) -> Result<()> {
    cluster.server_at_mut(port)?.kill()
}

/// Replaces a stalled master that alone has these commands, and wakes it. Returns both masters.
fn stall_with(cluster: &mut Cluster, commands: &[&[&str]]) -> Result<(u16, u16)> {
    let old = cluster.master_port()?;
    let replicas = cluster.ports_except(old);
    let new = lose(cluster, &replicas, commands, freeze)?;
    for other in replicas.into_iter().filter(|port| *port != new) {
        cluster.wait_replica(other, new, TIMEOUT)?;
    }
    cluster.server_at_mut(old)?.process()?.thaw()?;
    Ok((old, new))
}

fn copies(cluster: &Cluster, node: usize) -> Result<Vec<Value>> {
    let list = get_json(
        cluster.node(node)?.admin_port(),
        &format!("/v1/masters/{GROUP}/set-aside"),
    )?;
    list.as_array().cloned().context("no list")
}

/// Waits until the server is attached, and every running sentinel lists one finished attempt. Returns that.
fn only_attempt(cluster: &mut Cluster, server: u16, master: u16) -> Result<Value> {
    cluster.wait_replica(server, master, TIMEOUT)?;
    let nodes = cluster.running();
    wait_for("every sentinel lists one attempt", TIMEOUT, || {
        let mut last = Value::Null;
        for node in &nodes {
            let all = copies(cluster, *node)?;
            ensure!(all.len() == 1 && all[0]["state"] != "copying", "{all:#?}");
            last = all[0].clone();
        }
        ensure!(last["server"] == format!("127.0.0.1:{server}"), "{last}");
        Ok(last)
    })
}

/// The sentinel that made an attempt.
fn holder(cluster: &Cluster, attempt: &Value) -> Result<usize> {
    let is_holder = |port: &u16| attempt["sentinel_address"] == format!("127.0.0.1:{port}");
    cluster
        .sentinel_ports()
        .iter()
        .position(is_holder)
        .context("no sentinel has it")
}

fn directory(cluster: &Cluster, node: usize) -> Result<PathBuf> {
    let node = cluster.node(node)?;
    Ok(node.dir().join(format!("raft-{}/set-aside", node.port())))
}

fn files(cluster: &Cluster, node: usize) -> Result<usize> {
    Ok(std::fs::read_dir(directory(cluster, node)?).map_or(0, Iterator::count))
}

/// Runs shell commands in the deployment's folder, with `sentinelctl` pointing at a sentinel.
fn shell(cluster: &Cluster, node: usize, script: &str) -> Result<String> {
    let preamble = format!("sentinelctl() {{ '{}' \"$@\"; }}", Program::ours()?.display());
    let output = Command::new("sh")
        .args(["-ec", &format!("{preamble}\n{script}")])
        .current_dir(cluster.base())
        .env(
            "SENTINEL_ADMIN_ADDRESS",
            format!("127.0.0.1:{}", cluster.node(node)?.admin_port()),
        )
        .env("SENTINEL_ADMIN_TOKEN", TOKEN)
        .env("REDISCLI_AUTH", "default_password")
        .output()?;
    ensure!(
        output.status.success(),
        "{script}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// The number of keys that a spare server loads from a snapshot, which another sentinel serves.
fn keys_in_snapshot(cluster: &mut Cluster, attempt: &Value) -> Result<i64> {
    ensure!(
        attempt["kind"] == "snapshot" && attempt["writes"].is_null(),
        "{attempt}"
    );
    let holder = holder(cluster, attempt)?;
    let other = cluster.running().into_iter().find(|node| *node != holder);
    let script = format!(
        "mkdir spare; sentinelctl set-aside {GROUP} get {} > spare/dump.rdb",
        attempt["number"]
    );
    shell(cluster, other.context("no other sentinel")?, &script)?;
    let port = cluster.port()?;
    let spare = UnrelatedServer::start(&cluster.base().join("spare"), port, None)?;
    wait_for("it has loaded the snapshot", TIMEOUT, || {
        keys_of(&mut spare.client()?)
    })
}

/// Checks that a snapshot has this many keys or, on Redis 6.2, that its absence is explained.
fn expect_snapshot(cluster: &mut Cluster, attempt: &Value, count: i64) -> Result<()> {
    if is_redis_6(&program()?)? {
        ensure!(attempt["reason"] == "old-server", "{attempt}");
    } else {
        let found = keys_in_snapshot(cluster, attempt)?;
        ensure!(found == count, "{found} keys");
    }
    Ok(())
}

/// Checks how a sentinel that does not have it shows the tail of the next test.
fn expect_readable(cluster: &Cluster, other: usize, number: &str) -> Result<()> {
    let ctl = |args: &[&str]| {
        Ok::<_, anyhow::Error>(sentinelctl(cluster, other, &[&["set-aside", GROUP], args].concat())?.text)
    };
    ensure!(ctl(&["keys", number])? == "3 first\n5 \"\\x1b[2J\"\n5 binary\n5 counter\n");
    let shown = ctl(&["show", number])?;
    ensure!(
        shown.starts_with("SELECT 3\nSET first \"a b\"\nSELECT 5\nMULTI\n")
            && shown.contains("\"\\xff\\x00\"")
    );
    ensure!(ctl(&[])?.contains("had exactly 5 writes"));
    ensure!(
        sentinelctl(cluster, other, &["timeline", GROUP])?
            .text
            .contains("had exactly 5 writes")
    );
    let path = format!("/v1/masters/{GROUP}/set-aside/{number}");
    ensure!(
        get(cluster.node(other)?.admin_port(), &path)?.0 == 401,
        "it needs no token"
    );
    ensure!(cluster.node(other)?.logged("+set-aside slave") == 1);
    Ok(())
}

#[test]
fn a_tail_replays_with_its_databases_transactions_and_scripts() {
    scenario("a_tail_replays", options(&[]), |cluster| {
        let old = prepare(cluster)?;
        let mut client = cluster.server_at(old)?.client()?;
        for words in [
            &["SELECT", "3"][..],
            &["SET", "before", "1"],
            &["WAIT", "2", "1500"],
        ] {
            client.command(words)?;
        }
        let script = "redis.call('INCR', KEYS[1]); return redis.call('SET', KEYS[2], string.char(255, 0))";
        let (old, new) = stall_with(
            cluster,
            &[
                &["SELECT", "3"],
                &["SET", "first", "a b"],
                &["PUBLISH", "news", "ignored"],
                &["SELECT", "5"],
                &["MULTI"],
                &["INCR", "counter"],
                &["SET", "\u{1b}[2J", "\r\n"],
                &["EXEC"],
                &["EVAL", script, "2", "counter", "binary"],
            ],
        )?;
        let attempt = only_attempt(cluster, old, new)?;
        ensure!(
            attempt["writes"] == 5 && attempt["has_database"] == true,
            "{attempt}"
        );
        let (holder, number) = (holder(cluster, &attempt)?, attempt["number"].to_string());
        let other = (holder + 1) % 3;
        expect_readable(cluster, other, &number)?;

        let nodes = cluster.stop_sentinels()?;
        cluster.start_sentinels(&nodes)?;
        let (_, metrics) = get(cluster.node(other)?.admin_port(), "/metrics")?;
        ensure!(
            metrics
                .lines()
                .any(|line| line.starts_with("sentinel_set_aside_writes{") && line.ends_with(" 5"))
        );
        cluster.wait_ready()?;
        shell(
            cluster,
            other,
            &format!(
                "sentinelctl set-aside {GROUP} get {number} > lost.resp; redis-cli -p {new} --pipe < lost.resp"
            ),
        )?;
        let restored = shell(
            cluster,
            other,
            &format!("redis-cli -p {new} -n 3 GET first; redis-cli -p {new} -n 5 GET counter"),
        )?;
        ensure!(restored == "a b\n2\n", "{restored}");
        Ok(())
    });
}

#[test]
fn the_guide_puts_lost_jobs_back() {
    scenario("the_guide_puts_lost_jobs_back", options(&[]), |cluster| {
        let old = prepare(cluster)?;
        let mut client = cluster.server_at(old)?.client()?;
        client.command(&["LPUSH", "jobs", "taken"])?;
        client.command(&["WAIT", "2", "1500"])?;
        let lost: [&[&str]; 3] = [
            &["lpush", "jobs", "{\"id\": 1}"],
            &["RPOP", "jobs"],
            &["LPUSH", "jobs", "two"],
        ];
        let (old, new) = stall_with(cluster, &lost)?;
        let holder = only_attempt(cluster, old, new).and_then(|attempt| holder(cluster, &attempt))?;
        ensure!(files(cluster, holder)? == 1);

        let guide =
            std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/SET-ASIDE.md"))?;
        let commands: Vec<&str> = guide.lines().filter(|line| line.starts_with("    ")).collect();
        let script = commands.join("\n").replace("mymaster", GROUP);
        shell(
            cluster,
            (holder + 1) % 3,
            &script.replace("-h 10.0.0.2 -p 6379", &format!("-p {new}")),
        )?;
        let jobs = shell(cluster, holder, &format!("redis-cli -p {new} LRANGE jobs 0 -1"))?;
        ensure!(jobs == "two\n{\"id\": 1}\ntaken\n", "{jobs}");
        wait_for("the file is deleted", TIMEOUT, || {
            ensure!(files(cluster, holder)? == 0 && copies(cluster, holder)?[0]["state"] == "deleted");
            Ok(())
        })?;
        ensure!(
            sentinelctl(cluster, holder, &["audit"])?
                .text
                .contains("delete 1")
        );
        ensure!(
            sentinelctl(cluster, holder, &["set-aside", GROUP, "show", "1"])?
                .errors
                .contains("has deleted")
        );
        Ok(())
    });
}

/// Prepares the servers, and gives the last one priority 0. Returns the master and both replicas.
fn with_unpromotable_replica(cluster: &mut Cluster) -> Result<(u16, u16, u16)> {
    let old = cluster.master_port()?;
    let (behind, ahead) = (cluster.ports_except(old)[0], cluster.ports_except(old)[1]);
    exec(cluster, ahead, &["CONFIG", "SET", "replica-priority", "0"])?;
    exec(cluster, ahead, &["CONFIG", "REWRITE"])?;
    prepare(cluster)?;
    wait_for("the sentinels know its priority", TIMEOUT, || {
        cluster.nodes.iter().try_for_each(|node| {
            ensure!(
                node.instances("REPLICAS", GROUP)?
                    .iter()
                    .any(|replica| replica["slave-priority"] == "0")
            );
            Ok(())
        })
    })?;
    Ok((old, behind, ahead))
}

#[test]
fn a_replica_that_may_not_be_promoted_is_copied_once_and_takes_no_write() {
    scenario("a_replica_is_copied", options(&[]), |cluster| {
        let (old, behind, ahead) = with_unpromotable_replica(cluster)?;
        let new = lose(
            cluster,
            &[behind],
            &[&["SET", "confirmed", "1"], &["WAIT", "1", "1500"]],
            freeze,
        )?;
        wait_for("it is attached", TIMEOUT, || {
            let reply = cluster.server_at(ahead)?.command(&["SET", "stray", "1"]);
            assert!(!reply.is_ok_and(|reply| reply.is_ok()), "it has taken a write");
            ensure!(
                cluster.server_at(ahead)?.info("replication")?.get("master_port") == Some(&new.to_string())
            );
            Ok(())
        })?;
        ensure!(only_attempt(cluster, ahead, new)?["writes"] == 1);

        cluster.server_at_mut(old)?.process()?.thaw()?;
        cluster.wait_replica(old, new, TIMEOUT)?;
        wait_for("one of the two copies stays", TIMEOUT, || {
            let mut states: Vec<String> = copies(cluster, 0)?
                .iter()
                .map(|copy| copy["state"].to_string())
                .collect();
            states.sort();
            ensure!(states == ["\"saved\"", "\"superseded\""], "{states:?}");
            Ok(())
        })
    });
}

/// Replaces a killed master whose AOF has two more keys. Returns both masters.
fn crash_with_a_longer_aof(cluster: &mut Cluster) -> Result<(u16, u16)> {
    let old = prepare(cluster)?;
    exec(cluster, old, &["CONFIG", "SET", "appendonly", "yes"])?;
    exec(cluster, old, &["CONFIG", "REWRITE"])?;
    wait_for("the AOF is written", TIMEOUT, || {
        let info = cluster.server_at(old)?.info("persistence")?;
        ensure!(info["aof_rewrite_in_progress"] == "0" && info["aof_rewrite_scheduled"] == "0");
        Ok(())
    })?;
    let new = lose(
        cluster,
        &cluster.ports_except(old),
        &[&["MSET", "a", "1", "b", "2"]],
        kill,
    )?;
    Ok((old, new))
}

#[test]
fn an_old_master_that_restarts_from_a_longer_aof_gives_a_snapshot() {
    scenario("a_longer_aof", options(&[]), |cluster| {
        let (old, new) = crash_with_a_longer_aof(cluster)?;
        cluster.server_at_mut(old)?.restart()?;
        let attempt = only_attempt(cluster, old, new)?;
        expect_snapshot(cluster, &attempt, 12)
    });
}

#[test]
fn boot_role_parks_an_old_master_until_it_has_been_copied() {
    scenario("boot_role_parks_an_old_master", options(&[]), |cluster| {
        let (old, new) = crash_with_a_longer_aof(cluster)?;
        cluster.wait_replica(
            cluster
                .ports_except(old)
                .into_iter()
                .find(|port| *port != new)
                .unwrap(),
            new,
            TIMEOUT,
        )?;
        let dir = cluster.server_at(old)?.dir().display().to_string();
        let role = sentinelctl(
            cluster,
            0,
            &["boot-role", &format!("127.0.0.1:{old}"), "--wait", "--dir", &dir],
        )?
        .text;
        let server = cluster.server_at_mut(old)?;
        server.write(&format!("{}\n{role}", server.text()?))?;
        server.restart()?;
        let attempt = only_attempt(cluster, old, new)?;
        expect_snapshot(cluster, &attempt, 12)
    });
}

#[test]
fn writes_to_an_old_master_that_restarted_are_copied() {
    scenario("writes_after_a_restart", options(&[]), |cluster| {
        let old = prepare(cluster)?;
        exec(cluster, old, &["SAVE"])?;
        let new = lose(cluster, &[], &[], kill)?;
        let nodes = cluster.stop_sentinels()?;
        cluster.server_at_mut(old)?.restart()?;
        write(cluster, old, "late", 3)?;
        cluster.start_sentinels(&nodes)?;
        let attempt = only_attempt(cluster, old, new)?;
        ensure!(
            attempt["writes"] == 3 || attempt["reason"] == "old-server" && is_redis_6(&program()?)?,
            "{attempt}"
        );
        Ok(())
    });
}

#[test]
fn accept_loss_copies_what_it_gives_up() {
    scenario("accept_loss_copies", options(&[]), |cluster| {
        let master = prepare(cluster)?;
        let promoted = cluster.ports_except(master)[0];
        exec(cluster, promoted, &["REPLICAOF", "NO", "ONE"])?;
        write(cluster, promoted, "manual", 4)?;
        wait_protected(cluster, promoted)?;
        ensure!(sentinelctl(cluster, 0, &["accept-loss", GROUP])?.status == 0);
        let attempt = only_attempt(cluster, promoted, master)?;
        ensure!(
            attempt["writes"] == 4 && attempt["failover_epoch"].is_null(),
            "{attempt}"
        );
        wait_keys(cluster, promoted, 10)
    });
}

#[test]
fn planned_failovers_and_the_crash_of_an_idle_group_leave_no_copy() {
    scenario("no_copy", options(&[]), |cluster| {
        let first = prepare(cluster)?;
        ensure!(sentinelctl(cluster, 0, &["failover", GROUP])?.status == 0);
        let old = cluster.wait_new_master(first, TIMEOUT)?;
        cluster.wait_ready()?;
        cluster.wait_recorded()?;
        ensure!(
            copies(cluster, 0)?.is_empty()
                && cluster
                    .servers
                    .iter()
                    .all(|server| server.logged("BGSAVE for SYNC with target: disk") == 0)
        );
        exec(cluster, old, &["SAVE"])?;
        let new = lose(cluster, &[], &[], kill)?;
        cluster.return_as_replica(old, new, TIMEOUT)?;
        holds_for("nothing is saved", Duration::from_secs(1), || {
            let all = copies(cluster, 0)?;
            // Redis 6.2 restores no offset from a snapshot.
            ensure!(
                all.iter().all(|attempt| attempt["reason"] == "old-server"),
                "{all:#?}"
            );
            (0..3).try_for_each(|node| {
                ensure!(files(cluster, node)? == 0);
                Ok(())
            })
        })
    });
}

/// Checks that the server is attached, and that an event gives the reason why nothing was saved.
fn expect_failure(cluster: &mut Cluster, reason: &str, words: &str) -> Result<()> {
    let (old, new) = stall_with(cluster, &[&["SET", "lost", &"x".repeat(200)]])?;
    let attempt = only_attempt(cluster, old, new)?;
    ensure!(
        attempt["reason"] == reason && keys(cluster, new)? == 10,
        "{attempt}"
    );
    wait_for("an event says why", TIMEOUT, || {
        let log = cluster.node(0)?.log();
        ensure!(
            log.lines()
                .any(|line| line.contains("+set-aside-failed") && line.contains(words))
        );
        ensure!(files(cluster, holder(cluster, &attempt)?)? == 0);
        Ok(())
    })
}

#[test]
fn check_and_an_event_name_a_missing_right() {
    scenario("a_missing_right", options(&[]), |cluster| {
        let old = prepare(cluster)?;
        ensure!(!sentinelctl(cluster, 0, &["check"])?.text.contains("psync"));
        exec(
            cluster,
            old,
            &["ACL", "SETUSER", "master_user", "-psync", "-replconf"],
        )?;
        ensure!(
            sentinelctl(cluster, 0, &["check"])?
                .text
                .contains("+psync +replconf")
        );
        expect_failure(cluster, "refused", "+psync")
    });
}

#[test]
fn a_copy_beyond_the_size_limit_is_not_made() {
    scenario(
        "the_size_limit",
        options(&["sentinel set-aside-max-size 100"]),
        |cluster| {
            prepare(cluster)?;
            expect_failure(cluster, "too-large", "set-aside-max-size")
        },
    );
}

#[test]
fn nothing_is_copied_if_that_is_off_or_from_a_cache() {
    for (line, save, reasons) in [
        ("sentinel set-aside-max-size 0", "3600 1", &[][..]),
        ("", "", &["no-persistence"]),
    ] {
        scenario("nothing_is_copied", options(&[line]), |cluster| {
            prepare(cluster)?;
            set_all(cluster, "save", save)?;
            let (old, new) = stall_with(cluster, &[&["SET", "lost", "1"]])?;
            cluster.wait_replica(old, new, TIMEOUT)?;
            wait_for("the list says why", TIMEOUT, || {
                let all = copies(cluster, 0)?;
                ensure!(
                    all.iter().map(|attempt| &attempt["reason"]).eq(reasons),
                    "{all:#?}"
                );
                Ok(())
            })?;
            ensure!(cluster.node(0)?.logged("+set-aside") == 0);
            Ok(())
        });
    }
}

#[test]
fn an_old_copy_expires() {
    scenario(
        "an_old_copy_expires",
        options(&["sentinel set-aside-max-age 1"]),
        |cluster| {
            prepare(cluster)?;
            let (old, new) = stall_with(cluster, &[&["SET", "lost", "1"]])?;
            let attempt = only_attempt(cluster, old, new)?;
            wait_for("it has expired", TIMEOUT, || {
                let now = &copies(cluster, 0)?[0];
                ensure!(now["state"] == "expired" && now["writes"] == 1, "{now}");
                Ok(())
            })?;
            ensure!(files(cluster, holder(cluster, &attempt)?)? == 0);
            Ok(())
        },
    );
}
