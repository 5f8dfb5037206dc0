//! Tests a master that hangs (SIGSTOP) for more or less than `down-after-milliseconds`, and replicas whose disk hangs.

use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use integration::harness::data::{exec, wait_keys, write};
use integration::harness::events::Events;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_between, now, pause, pause_ms};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::watch;
use integration::harness::writer::Writer;
use integration::harness::{Cluster, ClusterOptions, latency, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);
const DOWN_AFTER_MS: u64 = 1000;
const KEYS: i64 = 100;

#[test]
fn a_hung_master_is_failed_over_once_and_demoted_when_it_wakes() {
    scenario(
        "a_hung_master_is_failed_over_once_and_demoted_when_it_wakes",
        ClusterOptions::default(),
        |cluster| {
            for _ in 0..runs(2, 10) {
                hang_and_wake(cluster)?;
            }
            Ok(())
        },
    );
}

fn hang_and_wake(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    let ours = cluster.is_ours();
    let mut events = cluster.events()?;
    let frozen = now();
    cluster.server_at_mut(old)?.process()?.freeze()?;
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    let sdown = events.wait("+sdown of the master", TIMEOUT, |event| {
        event.name == "+sdown" && event.payload.starts_with("master ")
    })?;
    let odown = events.wait("+odown", TIMEOUT, |event| event.name == "+odown")?;
    let noticed = ms_between(frozen, odown.at);
    println!(
        "hang: +sdown after {:.1} ms, +odown after {noticed:.1} ms",
        ms_between(frozen, sdown.at)
    );
    latency::check("master hangs, to ODOWN", noticed, 1100.0)?;
    pause_ms(1000);

    let observer = watch::demotion(old, None);
    let woken = now();
    cluster.server_at_mut(old)?.process()?.thaw()?;
    let demotion = observer.wait("the old master is a replica", TIMEOUT)?;
    let contact = events.wait("-sdown of the old master", Duration::from_secs(3), |event| {
        event.name == "-sdown" && event.payload.contains(&format!(":{old} ")) && event.at >= woken
    });
    let after_contact = contact.map_or(f64::NAN, |event| ms_between(event.at, demotion.role_slave));
    let after_wake = ms_between(woken, demotion.role_slave);
    println!("wake: a replica {after_contact:.1} ms after -sdown, {after_wake:.1} ms after SIGCONT");
    if ours {
        let seen = ms_between(demotion.first_contact, demotion.role_slave);
        let least = if after_contact.is_nan() {
            seen
        } else {
            after_contact.min(seen)
        };
        latency::check("woken master demoted", least, 100.0)?;
    }
    cluster.wait_ready()?;
    let nodes = cluster.running();
    holds_for("failed over once", Duration::from_secs(2), || {
        ensure!(cluster.master_port()? == new, "the master changed again");
        Ok(())
    })?;
    for node in nodes {
        let count = events.count_at(node, "+switch-master");
        ensure!(count == 1, "node {node} published +switch-master {count} times");
    }
    Ok(())
}

/// Repeatedly freezes the master for `freeze_ms`, and checks that no failover starts. A busy machine can prolong a freeze beyond
/// `down-after-milliseconds`, so each is measured, and such a one is repeated.
fn short_hangs(cluster: &mut Cluster, freeze_ms: u64) -> Result<()> {
    let wanted = runs(8, 30);
    let (mut events, mut count) = (cluster.events()?, 0);
    for _ in 0..wanted * 8 {
        let master = cluster.master_port()?;
        let server = cluster.server_at_mut(master)?;
        let frozen = now();
        server.process()?.freeze()?;
        pause(Duration::from_millis(freeze_ms));
        server.process()?.thaw()?;
        server.command(&["PING"])?;
        let silence = frozen.elapsed();
        if silence >= Duration::from_millis(freeze_ms.midpoint(DOWN_AFTER_MS)) {
            println!("the master was silent for {silence:?}, which proves nothing");
            // Any failover has begun by then.
            pause_ms(DOWN_AFTER_MS);
            cluster.wait_ready()?;
            events = cluster.events()?;
            continue;
        }
        count += 1;
        // Long enough for every node to probe it once more.
        pause_ms(if count < wanted { 250 } else { 750 });
        no_failover(&mut events)?;
        ensure!(cluster.master_port()? == master, "the master was changed");
        if count == wanted {
            return cluster.wait_ready();
        }
    }
    bail!("only {count} of {wanted} freezes were short enough: this machine is too busy")
}

fn no_failover(events: &mut Events) -> Result<()> {
    let zero = now();
    let seen =
        events.first(|event| ["+odown", "+try-failover", "+switch-master"].contains(&event.name.as_str()));
    ensure!(seen.is_none(), "a failover began:\n{}", events.describe(zero));
    Ok(())
}

#[test]
fn hangs_of_half_of_down_after_are_left_alone() {
    let options = ClusterOptions::down_after(DOWN_AFTER_MS);
    scenario("hangs_of_half_of_down_after_are_left_alone", options, |cluster| {
        short_hangs(cluster, DOWN_AFTER_MS / 2)
    });
}

/// The chosen replica's disk stalls during its promotion, and it replies only after another replica has become the master.
#[test]
fn a_replica_that_hangs_in_its_promotion_follows_its_successor() {
    scenario(
        "a_replica_that_hangs_in_its_promotion_follows_its_successor",
        ClusterOptions::default(),
        |cluster| {
            cluster.require_ours();
            let old = cluster.master_port()?;
            write(cluster, old, "key", KEYS)?;
            let replicas = cluster.ports_except(old);
            for port in &replicas {
                wait_keys(cluster, *port, KEYS)?;
            }
            let chosen = *replicas.first().context("no replica")?;
            exec(cluster, chosen, &["CONFIG", "SET", "replica-priority", "1"])?;
            all_prefer(cluster, chosen)?;
            let file = HangingFile::in_place_of(cluster.server_at(chosen)?.file())?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(new != chosen, "{chosen} did not hang");
            file.unblock(TIMEOUT)?;
            // Like a sentinel's hello, this advances the offset of a master.
            exec(cluster, chosen, &["PUBLISH", "news", "hello"])?;
            cluster.server_at_mut(old)?.restart()?;
            cluster.wait_ready()?;
            ensure!(cluster.master_port()? == new, "the master changed again");
            wait_keys(cluster, chosen, KEYS)
        },
    );
}

/// The only replica's disk stalls for longer than `failover-timeout`, so the promotion completes long after it was sent.
#[test]
fn the_only_replica_becomes_the_master_however_late_it_answers() {
    let name = "the_only_replica_becomes_the_master_however_late_it_answers";
    let mut options = ClusterOptions::default();
    (options.replicas, options.settings.failover_timeout_ms) = (1, 2_000);
    scenario(name, options, |cluster| {
        let old = cluster.master_port()?;
        let chosen = *cluster.ports_except(old).first().context("no replica")?;
        write(cluster, old, "key", KEYS)?;
        wait_keys(cluster, chosen, KEYS)?;
        let file = HangingFile::in_place_of(cluster.server_at(chosen)?.file())?;
        let mut events = cluster.events()?;
        cluster.server_at_mut(old)?.process()?.kill9()?;
        events.wait("the order", TIMEOUT, |e| {
            e.name == "+failover-state-wait-promotion"
        })?;
        holds_for("the failover stays open", Duration::from_secs(5), || {
            let ended = events.first(|e| e.name == "-failover-abort-slave-timeout");
            ensure!(ended.is_none(), "it was closed without an answer");
            Ok(())
        })?;
        file.unblock(TIMEOUT)?;
        ensure!(cluster.wait_new_master(old, TIMEOUT)? == chosen);
        wait_keys(cluster, chosen, KEYS)
    });
}

/// The disk of a planned failover's target stalls. Clients must not be sent to that server.
#[test]
fn a_planned_failover_to_a_replica_with_a_stalled_disk_is_aborted() {
    scenario(
        "a_planned_failover_to_a_replica_with_a_stalled_disk_is_aborted",
        ClusterOptions::default(),
        |cluster| {
            cluster.require_ours();
            let old = cluster.master_port()?;
            let chosen = *cluster.ports_except(old).first().context("no replica")?;
            let writer = Writer::start(cluster.sentinel_ports(), Duration::from_millis(2), None);
            writer.wait_more(100, TIMEOUT)?;
            let file = HangingFile::in_place_of(cluster.server_at(chosen)?.file())?;
            let request = [
                "SENTINEL",
                "FAILOVER",
                GROUP,
                "TO",
                "127.0.0.1",
                &chosen.to_string(),
            ];
            let reply = cluster.node(0)?.command(&request)?;
            ensure!(reply.error().is_none(), "{reply}");
            wait_for("the failover is called off", TIMEOUT, || {
                ensure!(cluster.node(0)?.log_count("-failover-abort")? > 0, "not yet");
                Ok(())
            })?;
            writer.wait_more(100, TIMEOUT)?;
            ensure!(
                cluster.node(0)?.log_count("+switch-master")? == 0,
                "clients were sent there"
            );
            file.unblock(TIMEOUT)?;
            let missing = writer.stop()?.missing(old, None)?;
            ensure!(missing.is_empty(), "lost: {missing:?}");
            cluster.wait_ready()
        },
    );
}

fn all_prefer(cluster: &Cluster, port: u16) -> Result<()> {
    wait_for("all sentinels know the preferred replica", TIMEOUT, || {
        for node in &cluster.nodes {
            for replica in node.command(&["SENTINEL", "REPLICAS", GROUP])?.array()? {
                let fields = replica.pairs()?;
                let is_preferred = fields["slave-priority"] == "1";
                ensure!(is_preferred == (fields["port"] == port.to_string()), "{fields:?}");
            }
        }
        Ok(())
    })
}

/// A FIFO in place of a server's config file. CONFIG REWRITE blocks on it, in mid-transaction, until the test writes to it.
struct HangingFile {
    path: PathBuf,
    text: Vec<u8>,
}

impl HangingFile {
    fn in_place_of(path: PathBuf) -> Result<Self> {
        let text = std::fs::read(&path)?;
        std::fs::remove_file(&path)?;
        let made = Command::new("mkfifo").arg(&path).status()?;
        ensure!(made.success(), "mkfifo ended with {made}");
        Ok(Self { path, text })
    }

    /// Unblocks the server by writing the file's original contents.
    fn unblock(self, timeout: Duration) -> Result<()> {
        let (sent, written) = mpsc::channel();
        // Opening the FIFO blocks until the server reads it.
        std::thread::spawn(move || sent.send(std::fs::write(&self.path, &self.text)));
        Ok(written.recv_timeout(timeout).context("nobody reads the file")??)
    }
}

mod needs_idle_machine {
    use super::*;

    #[test]
    fn hangs_of_nine_tenths_of_down_after_are_left_alone() {
        let options = ClusterOptions::down_after(DOWN_AFTER_MS);
        scenario(
            "hangs_of_nine_tenths_of_down_after_are_left_alone",
            options,
            |cluster| short_hangs(cluster, DOWN_AFTER_MS * 9 / 10),
        );
    }
}
