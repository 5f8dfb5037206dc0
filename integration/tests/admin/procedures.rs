//! Follows the manual's procedures that stop or restore servers, with the sample file's settings. The `sentinel-node` commands are
//! read from the page, and each other step must be one that this test knows.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use integration::harness::boot_role::launch_with_boot_role;
use integration::harness::cli::{self, cli};
use integration::harness::sentinel::GROUP;
use integration::harness::time::pause_ms;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, data, sample, scenario};

/// Less than `data-grace`, so a procedure that runs into that wait fails.
const TIMEOUT: Duration = Duration::from_secs(25);
const BACKUP_KEYS: i64 = 10;
const KEYS: i64 = 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Setup {
    Snapshots,
    Aof,
    AofWithBootRole,
}

struct Operator<'a> {
    cluster: &'a mut Cluster,
    setup: Setup,
    /// The backup replaces each server's files while it is stopped.
    restores: bool,
}

fn page(name: &str) -> Result<String> {
    Ok(std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name),
    )?)
}

/// The numbered steps under a heading of OPERATIONS.md.
fn steps(heading: &str) -> Result<Vec<String>> {
    let page = page("OPERATIONS.md")?;
    let section = page
        .split("\n## ")
        .find(|section| section.starts_with(heading))
        .context("no such section")?;
    let numbered = section.lines().filter_map(|line| {
        line.split_once(". ")
            .filter(|(number, _)| number.parse::<u8>().is_ok())
    });
    Ok(numbered.map(|(_, step)| step.to_owned()).collect())
}

/// The `sentinelctl` commands in the table row of a task.
fn commands_of_task(name: &str, task: &str) -> Result<[String; 2]> {
    let page = page(name)?;
    let row = page
        .lines()
        .find(|line| line.starts_with(&format!("| {task}")))
        .context("no such task")?;
    let commands: Vec<String> = commands(row)
        .map(|command| format!("Run `sentinelctl {command}`"))
        .collect();
    commands.try_into().ok().context("not two commands")
}

fn commands(text: &str) -> impl Iterator<Item = &str> {
    text.split('`')
        .filter_map(|code| code.strip_prefix("sentinelctl "))
}

fn copy_data(from: &Path, to: &Path) -> Result<()> {
    let _ = std::fs::remove_dir_all(to.join("appendonlydir"));
    std::fs::create_dir_all(to.join("appendonlydir"))?;
    let aof = std::fs::read_dir(from.join("appendonlydir"))
        .into_iter()
        .flatten()
        .flatten();
    let files = aof.map(|file| Path::new("appendonlydir").join(file.file_name()));
    files
        .chain(["dump.rdb".into()])
        .try_for_each(|file| Ok(std::fs::copy(from.join(&file), to.join(&file)).map(drop)?))
}

impl Operator<'_> {
    fn follow(&mut self, step: &str) -> Result<()> {
        let begins = |words| step.starts_with(words);
        if begins("Run ") || begins("Repeat ") {
            let command = commands(step)
                .next()
                .context("no command")?
                .replace("<name>", GROUP);
            let run = || {
                let answer = cli(self.cluster, 0, &Vec::from_iter(command.split(' ')), "")?;
                ensure!(answer.status == 0, "{answer:?}");
                Ok(())
            };
            return wait_for(step, if begins("Run ") { Duration::ZERO } else { TIMEOUT }, run);
        }
        if begins("Stop the servers, in any order") {
            (0..3).try_for_each(|server| self.stop(server))?;
            self.cluster.nodes.iter_mut().try_for_each(|node| node.stop())
        } else if begins("Start the sentinels") {
            self.cluster.start_sentinels(&[0, 1, 2])?;
            wait_for("they have a majority", TIMEOUT, || {
                self.cluster.raft_leader().map(drop)
            })
        } else if begins("Start the servers") && self.setup == Setup::AofWithBootRole {
            (0..3).try_for_each(|server| launch_with_boot_role(self.cluster, server))?;
            wait_for("they answer", TIMEOUT, || {
                self.cluster
                    .servers
                    .iter()
                    .try_for_each(|server| server.role().map(drop))
            })
        } else if begins("Start the servers") {
            self.cluster
                .servers
                .iter_mut()
                .try_for_each(|server| server.restart())
        } else if begins("Stop the master") {
            self.stop(0)
        } else if begins("Replace its `dump.rdb` with the backup") {
            self.cluster.servers[0].launch_as(&["--replicaof", "no", "one"].map(str::to_owned))?;
            self.cluster.servers[0].wait_ping()
        } else {
            bail!("no test follows this step: {step}")
        }
    }

    /// An operator takes a moment for each server, which is ample time for a failover.
    fn stop(&mut self, server: usize) -> Result<()> {
        self.cluster.servers[server].stop()?;
        if self.restores {
            copy_data(
                &self.cluster.base().join("backup"),
                self.cluster.servers[server].dir(),
            )?;
        }
        pause_ms(1_000);
        Ok(())
    }
}

/// Prepares a group with a backup and later writes, and checks that `procedure` leaves the same master with the expected data.
fn check(setup: Setup, restores: bool, procedure: impl Fn(&mut Operator) -> Result<()>) {
    let mut options = cli::options();
    options.settings.down_after_ms = sample::value(sample::DOWN_AFTER).unwrap();
    options.settings.crash_down_after_ms = sample::value(sample::CRASH_DOWN_AFTER).unwrap();
    scenario(&format!("procedures::{setup:?}"), options, |cluster| {
        let (ports, master) = (cluster.ports_except(0), cluster.servers[0].port());
        let persistence = if setup == Setup::Snapshots {
            ["save", "3600 1"]
        } else {
            ["appendonly", "yes"]
        };
        for server in &cluster.servers {
            server.expect_ok(&[&["CONFIG", "SET"], &persistence[..]].concat())?;
            server.expect_ok(&["CONFIG", "REWRITE"])?;
            wait_for("the file is written", TIMEOUT, || {
                ensure!(server.info("persistence")?["aof_rewrite_in_progress"] == "0");
                Ok(())
            })?;
        }
        data::write(cluster, master, "backup", BACKUP_KEYS)?;
        data::save(cluster, master)?;
        copy_data(cluster.servers[0].dir(), &cluster.base().join("backup"))?;
        data::write(cluster, master, "later", KEYS - BACKUP_KEYS)?;
        ports
            .iter()
            .try_for_each(|port| data::wait_keys(cluster, *port, KEYS))?;
        cluster.wait_recorded()?;

        procedure(&mut Operator {
            cluster,
            setup,
            restores,
        })?;
        let keys = if restores { BACKUP_KEYS } else { KEYS };
        ports
            .iter()
            .try_for_each(|port| data::wait_keys(cluster, *port, keys))?;
        cluster.wait_attached()?;
        holds_for("the master and its data stay", Duration::from_secs(3), || {
            ensure!(cluster.master_port()? == master && data::keys(cluster, master)? == keys);
            Ok(())
        })?;
        let why = cli(cluster, 0, &["why"], "")?;
        ensure!(why.status == 0 && !why.text.contains("what to do"), "{why:?}");
        Ok(())
    });
}

fn follow_section(heading: &str) -> impl Fn(&mut Operator) -> Result<()> {
    move |operator| steps(heading)?.iter().try_for_each(|step| operator.follow(step))
}

#[test]
fn all_servers_are_stopped_and_started() {
    for setup in [Setup::Snapshots, Setup::Aof, Setup::AofWithBootRole] {
        check(setup, false, follow_section("Stopping all servers"));
    }
}

#[test]
fn a_backup_is_restored_on_all_servers() {
    for setup in [Setup::Snapshots, Setup::Aof, Setup::AofWithBootRole] {
        check(setup, true, follow_section("Stopping all servers"));
    }
}

#[test]
fn a_backup_is_restored_on_the_master() {
    for setup in [Setup::Snapshots, Setup::Aof] {
        check(setup, true, follow_section("Restoring a Redis backup"));
    }
}

#[test]
fn the_master_is_restarted_without_a_failover() {
    check(Setup::Snapshots, false, |operator| {
        let [before, after] = commands_of_task("OPERATIONS.md", "Restart the master without a failover")?;
        operator.follow(&before)?;
        operator.stop(0)?;
        operator.cluster.servers[0].restart()?;
        operator.follow(&after)
    });
}

#[test]
fn all_servers_are_stopped_and_restored_under_sync() {
    for restores in [false, true] {
        check(Setup::AofWithBootRole, restores, |operator| {
            let [before, after] = commands_of_task("DURABILITY.md", "Stop all servers, or restore a backup")?;
            operator.follow(&after)?;
            operator.follow(&before)?;
            follow_section("Stopping all servers")(operator)?;
            operator.follow(&after)
        });
    }
}
