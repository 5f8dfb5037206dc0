//! Tests `trust-aof` under power cuts. A kill keeps the page cache, so each cut also truncates the AOF files to their synced sizes.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::conditions::{compile_library, discard_unsynced};
use integration::harness::time::pause;
use integration::harness::wait::holds_for;
use integration::harness::{Deployment, redis, runs};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::group::{Group, with_program};
use crate::{contains, wait};

const ALWAYS: &str = "--appendonly yes --appendfsync always";

/// Runs a test under writes and `trust-aof`, on servers with these options.
fn with_persistence(options: &str, test: impl Fn(&mut Group) -> Result<()> + Sync) {
    let folder = Deployment::new().unwrap();
    let library = compile_library("synced_sizes", folder.base()).unwrap();
    let program = folder.base().join("redis-server");
    // A shell writes the script, because another thread's child could inherit an open descriptor and make it unexecutable.
    let script = format!(
        "#!/bin/sh\nLD_PRELOAD='{}' exec '{}' \"$@\" {options}",
        library.display(),
        redis::program().unwrap().display()
    );
    assert!(
        Command::new("sh")
            .args(["-c", "printf '%s\\n' \"$0\" >\"$1\"", &script])
            .arg(&program)
            .status()
            .unwrap()
            .success()
    );
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    with_program(&program, &|group| {
        group.start_under_writes()?;
        group.sentinel_cmd("SET", "trust-aof yes")?.text()?;
        test(group)
    });
}

impl Group<'_> {
    /// Kills these servers at one moment, and returns how many unsynced bytes that has discarded.
    fn cut_power(&mut self, servers: &[usize]) -> Result<u64> {
        servers
            .iter()
            .try_for_each(|server| self.world.servers[*server].process()?.freeze())?;
        servers.iter().try_for_each(|server| self.kill(*server))?;
        servers
            .iter()
            .map(|server| discard_unsynced(self.world.servers[*server].dir()))
            .sum()
    }

    fn restore_power(&mut self, servers: &[usize]) -> Result<()> {
        servers.iter().try_for_each(|server| self.start_parked(*server))
    }

    /// Waits until the group serves, or is held although all servers answer. Returns whether it serves.
    fn resumes(&mut self) -> Result<bool> {
        wait("the group serves, or stays held", || {
            if self
                .world
                .servers
                .iter()
                .any(|server| server.role().is_ok_and(|role| role == "master"))
            {
                return Ok(true);
            }
            holds_for("it stays held", Duration::from_secs(3), || {
                contains(&self.why(0)?["obstacle"]["remedy"], "all servers answer")
            })
            .map(|()| false)
        })
    }

    fn accept_loss(&mut self) -> Result<()> {
        wait("the loss is accepted", || {
            self.sentinel_cmd("ACCEPT-LOSS", "")?.text()
        })
        .map(drop)
    }
}

/// Cuts the power of some servers while the option is in `state`, and expects a hold. `damage` gets the master's directory.
fn stays_held(options: &str, state: &str, spares_a_replica: bool, damage: fn(&Path) -> std::io::Result<()>) {
    with_persistence(options, |group| {
        group.await_safeguard(state)?;
        let master = group.master()?;
        let servers = &[0, 1, 2].map(|step| (master + step) % 3)[..3 - usize::from(spares_a_replica)];
        group.cut_power(servers)?;
        damage(group.world.servers[master].dir())?;
        group.restore_power(servers)?;
        ensure!(!group.resumes()?, "the group has resumed");
        Ok(())
    });
}

mod needs_root {
    use super::*;

    /// A third of the cuts come during a rewrite, and a third right after a switchover. Half also stop the sentinels.
    #[test]
    fn a_group_resumes_after_power_cuts_with_every_confirmed_write() {
        with_persistence(ALWAYS, |group| {
            let (mut rng, cuts, mut unattended) = (StdRng::seed_from_u64(1), runs(3, 30), 0);
            for cut in 0..cuts {
                group.await_safeguard("in-force")?;
                let master = group.master()?;
                match cut % 3 {
                    1 => {
                        group.server_cmd(master, "CONFIG SET rdb-key-save-delay 400000")?;
                        wait("a rewrite starts", || group.server_cmd(master, "BGREWRITEAOF"))?;
                    }
                    2 => drop(group.switch_over()?),
                    _ => {}
                }
                pause(Duration::from_millis(rng.random_range(0..1_000)));
                let sentinels = if cut % 2 == 0 { &[][..] } else { &[0, 1, 2] };
                group.cut_power(&[0, 1, 2])?;
                sentinels
                    .iter()
                    .try_for_each(|node| group.world.nodes[*node].kill())?;
                group.restore_power(&[0, 1, 2])?;
                group.world.start_nodes(sentinels)?;
                let has_resumed = group.resumes()?;
                ensure!(has_resumed || cut % 3 == 2, "the group is held after cut {cut}");
                unattended += usize::from(has_resumed);
                if !has_resumed {
                    group.accept_loss()?;
                }
                group.recover()?;
            }
            println!(
                "{unattended} of {cuts} power cuts ended unattended; writes: {:?}",
                group.confirmed()
            );
            ensure!(
                group
                    .world
                    .nodes
                    .iter()
                    .any(|node| node.logged("+resumed-from-aof") > 0),
                "no event says so"
            );
            Ok(())
        });
    }

    /// This also shows that a cut discards data.
    #[test]
    fn under_everysec_the_group_is_held_and_has_lost_confirmed_writes() {
        with_persistence("--appendonly yes --appendfsync everysec", |group| {
            group.await_safeguard("weak-persistence")?;
            // A cut right after the periodic sync loses nothing.
            for _ in 0..5 {
                group.await_writes()?;
                let (confirmed, discarded) = (group.confirmed(), group.cut_power(&[0, 1, 2])?);
                group.restore_power(&[0, 1, 2])?;
                ensure!(!group.resumes()?, "the group has resumed");
                group.accept_loss()?;
                group.await_writes()?;
                let master = group.master()?;
                if let Err(loss) = group.expect_writes(master, &confirmed) {
                    println!("{discarded} bytes were discarded: {:.80}", loss.to_string());
                    return Ok(());
                }
                group.recover()?;
            }
            anyhow::bail!("no cut has lost a write")
        });
    }

    #[test]
    fn snapshots_stay_held() {
        stays_held("--save 1 1", "weak-persistence", false, |_| Ok(()));
    }

    #[test]
    fn a_master_without_its_aof_stays_held() {
        stays_held(ALWAYS, "in-force", false, |dir| {
            std::fs::remove_dir_all(dir.join("appendonlydir"))
        });
    }

    #[test]
    fn a_replica_that_kept_running_keeps_the_group_held() {
        stays_held(ALWAYS, "in-force", true, |_| Ok(()));
    }

    #[test]
    fn weaker_settings_and_the_end_of_the_option_end_the_trust() {
        with_persistence(ALWAYS, |group| {
            let master = group.master()?;
            for (option, weak, strong) in [
                ("appendfsync", "everysec", "always"),
                ("no-appendfsync-on-rewrite", "yes", "no"),
            ] {
                group.await_safeguard("in-force")?;
                group.server_cmd(master, &format!("CONFIG SET {option} {weak}"))?;
                group.await_safeguard("weak-persistence")?;
                group.server_cmd(master, &format!("CONFIG SET {option} {strong}"))?;
            }
            group.await_safeguard("in-force")?;
            group.sentinel_cmd("SET", "trust-aof no")?.text()?;
            group.cut_power(&[0, 1, 2])?;
            group.restore_power(&[0, 1, 2])?;
            ensure!(!group.resumes()?, "the group has resumed");
            Ok(())
        });
    }
}
