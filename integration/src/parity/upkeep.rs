//! Defines maintenance operations on the sentinels themselves, such as replacing, moving, scaling and restoring them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;

use anyhow::{Context, Result, ensure};

use super::operations::crash_master;
use super::topology::{ALL, SLOTS, Topology};
use crate::harness::sentinel::GROUP;
use crate::harness::sentinel::Program;

impl Topology {
    pub fn give_new_ip(&self, sentinel: usize) {
        let octets = &self.network.sentinels;
        let highest = octets.iter().map(|octet| octet.load(Ordering::SeqCst)).max();
        octets[sentinel].store(highest.unwrap_or(0) + 1, Ordering::SeqCst);
    }

    /// Starts a sentinel with an empty volume at a new IP. Its file names `master`.
    pub fn start_fresh(&mut self, sentinel: usize, master: usize) -> Result<()> {
        if self.volume(sentinel).exists() {
            std::fs::remove_dir_all(self.volume(sentinel))?;
        }
        self.give_new_ip(sentinel);
        self.write_sentinel_file(sentinel, master)?;
        self.start_sentinel(sentinel)
    }

    /// Adds a sentinel, and waits for the usual readiness probe.
    pub fn add_sentinel(&mut self, master: usize) -> Result<()> {
        let slot = (0..SLOTS)
            .find(|slot| !self.deployment.nodes[*slot].is_started())
            .context("no free slot")?;
        self.start_fresh(slot, master)?;
        self.wait("the new sentinel is ready", || {
            self.sentinel_command(slot, "CKQUORUM", &[])
        })
    }

    pub fn stop_sentinel(&mut self, sentinel: usize) -> Result<()> {
        self.deployment.nodes[sentinel].process()?.terminate()?;
        self.kill_sentinels(&[sentinel]);
        Ok(())
    }

    /// Sends a command that must succeed.
    pub fn sentinel_command(&self, sentinel: usize, verb: &str, rest: &[&str]) -> Result<()> {
        let reply = self.network.ask(sentinel, verb, rest)?;
        ensure!(reply.error().is_none(), "{verb} on sentinel {sentinel}: {reply}");
        Ok(())
    }

    pub fn reset_all(&self) -> Result<()> {
        self.running_sentinels()
            .try_for_each(|sentinel| self.sentinel_command(sentinel, "RESET", &[]))
    }

    /// Waits until the running sentinels, and no others, are voters with the same cluster ID (`gid`) and applied index.
    pub fn await_voters(&self) -> Result<()> {
        if !matches!(self.program, Program::Ours(_)) {
            return Ok(());
        }
        self.wait("the running sentinels are the voters", || {
            let status = |sentinel| self.raft_status(sentinel);
            let all = self.running_sentinels().map(status).collect::<Result<Vec<_>>>()?;
            for one in &all {
                let votes = ["leader", "follower"].contains(&one["role"].as_str());
                let agrees = ["gid", "applied"]
                    .iter()
                    .all(|field| one[*field] == all[0][*field]);
                ensure!(
                    votes
                        && agrees
                        && one["voters"].split(',').count() == all.len() + self.hung.iter().count(),
                    "{one:?}"
                );
            }
            Ok(())
        })
    }

    /// Replaces each sentinel in turn. With `starts_first`, the new one starts before the old one stops. With `resets`, all
    /// sentinels get `SENTINEL RESET` after each replacement.
    pub fn replace_sentinels(&mut self, master: usize, starts_first: bool, resets: bool) -> Result<()> {
        for old in self.running_sentinels().collect::<Vec<_>>() {
            if starts_first {
                self.add_sentinel(master)?;
            }
            self.stop_sentinel(old)?;
            if !starts_first {
                self.add_sentinel(master)?;
            }
            if resets {
                self.reset_all()?;
            }
        }
        self.await_voters()
    }

    /// Runs a subcommand against a sentinel, checks its exit status, and returns what it printed.
    pub fn cli(&self, sentinel: usize, args: &[&str], status: i32) -> Result<String> {
        let admin = format!(
            "{}:{}",
            self.network.sentinel_ip(sentinel),
            self.network.admin_port.number()
        );
        let output = std::process::Command::new(self.program.path()?)
            .args(args)
            .args(["--admin", &admin])
            .env("SENTINEL_ADMIN_TOKEN", crate::harness::cli::TOKEN)
            .output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            output.status.code() == Some(status),
            "{args:?}: {}: {text}",
            output.status
        );
        Ok(text)
    }

    /// The status and body of an admin route.
    pub fn http(&self, sentinel: usize, path: &str) -> Result<(u16, String)> {
        use std::io::Write as _;
        let (ip, token) = (self.network.sentinel_ip(sentinel), crate::harness::cli::TOKEN);
        let mut stream = std::net::TcpStream::connect((ip.as_str(), self.network.admin_port.number()))?;
        write!(
            stream,
            "GET {path} HTTP/1.0\r\nHost: {ip}\r\nAuthorization: Bearer {token}\r\n\r\n"
        )?;
        let reply = std::io::read_to_string(stream)?;
        let (head, body) = reply.split_once("\r\n\r\n").context("no reply")?;
        Ok((
            head.split(' ').nth(1).context("no status")?.parse()?,
            body.to_owned(),
        ))
    }

    /// The fields of `SENTINEL RAFT STATUS`.
    pub fn raft_status(&self, sentinel: usize) -> Result<BTreeMap<String, String>> {
        self.network
            .sentinel(sentinel)?
            .command(&["SENTINEL", "RAFT", "STATUS"])?
            .pairs()
    }

    fn leads(&self, sentinel: usize) -> bool {
        self.raft_status(sentinel)
            .is_ok_and(|status| status["role"] == "leader")
    }

    /// The Raft leader; the first sentinel if there is none, as under Redis Sentinel.
    pub fn raft_leader(&self) -> usize {
        self.running_sentinels()
            .find(|sentinel| self.leads(*sentinel))
            .unwrap_or(0)
    }

    /// A sentinel that is not the Raft leader.
    pub fn follower(&self) -> Result<usize> {
        self.running_sentinels()
            .find(|sentinel| !self.leads(*sentinel))
            .context("no follower")
    }
}

pub(super) fn replace_starting_first(d: &mut Topology) -> Result<()> {
    d.replace_sentinels(0, true, false)
}

pub(super) fn replace_stopping_first(d: &mut Topology) -> Result<()> {
    d.replace_sentinels(0, false, true)
}

pub fn move_to_new_ips(d: &mut Topology) -> Result<()> {
    d.kill_all_sentinels();
    ALL.into_iter().for_each(|sentinel| d.give_new_ip(sentinel));
    ALL.into_iter()
        .try_for_each(|sentinel| d.start_sentinel(sentinel))
}

pub fn swap_ips(d: &mut Topology) -> Result<()> {
    d.kill_all_sentinels();
    let octets = &d.network.sentinels[..ALL.len()];
    let mut previous = octets[2].load(Ordering::SeqCst);
    for octet in octets {
        previous = octet.swap(previous, Ordering::SeqCst);
    }
    ALL.into_iter()
        .try_for_each(|sentinel| d.start_sentinel(sentinel))
}

/// Five sentinels become three, and then one more is lost.
pub(super) fn scale_down(d: &mut Topology) -> Result<()> {
    d.add_sentinel(0)?;
    d.add_sentinel(0)?;
    d.await_voters()?;
    d.stop_sentinel(0)?;
    d.stop_sentinel(1)?;
    d.reset_all()?;
    d.await_voters()?;
    d.await_stable();
    d.kill_sentinels(&[2]);
    Ok(())
}

/// Overwrites files in place, as restoring a snapshot of the machine does.
pub(super) fn copy_over(from: &Path, to: &Path) -> Result<()> {
    if from.is_file() {
        return Ok(std::fs::write(to, std::fs::read(from)?)?);
    }
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let name = entry?.file_name();
        copy_over(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

/// A sentinel returns to its state before a failover, and then another one is lost.
pub fn restore_snapshot(d: &mut Topology) -> Result<()> {
    let sentinel = d.follower()?;
    let paths = [d.volume(sentinel), d.file("sentinel", sentinel, "conf")];
    d.stop_sentinel(sentinel)?;
    paths
        .iter()
        .try_for_each(|path| copy_over(path, &path.with_extension("saved")))?;
    d.start_sentinel(sentinel)?;
    d.await_stable();
    crash_master(d)?;
    d.await_stable();
    d.stop_sentinel(sentinel)?;
    paths
        .iter()
        .try_for_each(|path| copy_over(&path.with_extension("saved"), path))?;
    d.start_sentinel(sentinel)?;
    d.await_voters()?;
    d.kill_sentinels(&[(sentinel + 1) % ALL.len()]);
    Ok(())
}

/// One sentinel's log is overwritten after its first page, and then another sentinel is lost.
pub fn overwrite_log(d: &mut Topology) -> Result<()> {
    d.stop_sentinel(0)?;
    let path = d.store(0).join("gen-1/log.redb");
    let mut bytes = std::fs::read(&path)?;
    bytes[4096..].fill(0xA5);
    std::fs::write(path, bytes)?;
    d.start_sentinel(0)?;
    d.await_voters()?;
    ensure!(d.store(0).join("damaged-1").exists());
    d.kill_sentinels(&[1]);
    Ok(())
}

/// Every file on one sentinel's volume is emptied, and then another sentinel is lost.
pub(super) fn damage_volume(d: &mut Topology) -> Result<()> {
    d.kill_sentinels(&[0]);
    for entry in std::fs::read_dir(d.store(0).join("gen-1")).into_iter().flatten() {
        std::fs::write(entry?.path(), "")?;
    }
    d.start_sentinel(0)?;
    d.await_voters()?;
    d.kill_sentinels(&[1]);
    Ok(())
}

/// Two sentinels are lost for good, and replaced under new IDs and addresses.
pub(super) fn lose_majority(d: &mut Topology) -> Result<()> {
    d.kill_sentinels(&[1, 2]);
    d.start_fresh(1, 0)?;
    d.start_fresh(2, 0)?;
    d.await_voters()
}

/// A script sets up five sentinels with commands alone.
pub fn provision(d: &mut Topology) -> Result<()> {
    d.kill_all_sentinels();
    let (host, port) = (d.network.host(0), d.network.port());
    for sentinel in 0..SLOTS {
        if d.volume(sentinel).exists() {
            std::fs::remove_dir_all(d.volume(sentinel))?;
        }
        std::fs::write(d.file("sentinel", sentinel, "conf"), "")?;
        d.start_sentinel(sentinel)?;
        d.wait("it monitors", || {
            d.sentinel_command(sentinel, "MONITOR", &[&host, &port, "2"])
        })?;
    }
    for sentinel in 0..SLOTS {
        d.wait("it lists four others", || {
            ensure!(
                d.network.ask(sentinel, "SENTINELS", &[])?.array()?.len() == 4,
                "{GROUP} has fewer"
            );
            Ok(())
        })?;
    }
    (0..SLOTS)
        .try_for_each(|sentinel| d.sentinel_command(sentinel, "SET", &["down-after-milliseconds", "2000"]))?;
    (0..SLOTS).try_for_each(|sentinel| d.sentinel_command(sentinel, "CKQUORUM", &[]))
}
