//! Applies the steps of a mishap plan, such as faults, restarts and operator commands, to a running site.
//! A slot is a position in the site's roster, which a replacement inherits. A role is 0 for the master, and higher for a replica.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{
    Pid, PidfdFlags, Resource, Rlimit, Signal, getrlimit, pidfd_open, pidfd_send_signal, prlimit,
};

use super::changes::roll_out;
use super::plan::{Mistake, Shortage, Step, Target};
use super::site::{Placement, Roster, Site};
use crate::harness::hosts::Block;
use crate::harness::sentinel::GROUP;
use crate::harness::time::pause;
use crate::harness::wait::wait_for;

/// The interval at which an `on_timer` command is repeated.
const TIMER: Duration = Duration::from_secs(2);
/// A start script waits this long for the sentinels to name a running master.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(15);

/// State that later steps need from earlier ones.
#[derive(Debug, Default)]
pub struct StepState {
    /// The servers and sentinels that were replaced.
    retired: Roster,
    /// The replaced sentinels that run again.
    pub(super) returned: Vec<usize>,
    /// The second deployment on the same network, once it has started.
    pub second: Option<Roster>,
    /// The sentinels whose disk is full.
    full: Vec<usize>,
    /// The slot of the killed master, which later steps still treat as the master. Otherwise a step could hit the new master
    /// under the faster implementation only.
    pub(super) killed: Option<usize>,
    /// The sentinels and the line of each timer, which runs until its sender is dropped.
    timers: Vec<(Vec<usize>, &'static str, Sender<()>)>,
    /// Each of these sentinels is starved until its sender is dropped, or it is restarted.
    starved: BTreeMap<usize, Sender<()>>,
}

impl StepState {
    /// Whether the second deployment has a server at the address of this one.
    pub(super) fn is_reused(&self, site: &Site, server: usize) -> bool {
        let mut foreign = self.second.iter().flat_map(|second| &second.servers);
        foreign.any(|other| site.servers[*other].host == site.servers[server].host)
    }

    /// The master, then the replicas.
    fn roles(&self, site: &Site) -> Vec<usize> {
        let Some(slot) = self.killed else {
            return site.roles();
        };
        let mut servers = site.roster.servers.clone();
        servers[..=slot].rotate_right(1);
        servers
    }
}

impl Step {
    /// Whether the step can precede the start of the sentinels.
    pub(super) fn needs_no_process(&self) -> bool {
        match self {
            Self::Differ(..) | Self::ClosePort(..) | Self::SecondDeployment => true,
            Self::Shortage(_, shortage) => !matches!(shortage, Shortage::NoDescriptors | Shortage::NoCpu(_)),
            _ => false,
        }
    }

    pub fn apply(&self, site: &mut Site, state: &mut StepState) -> Result<()> {
        let (roster, roles) = (site.roster.clone(), state.roles(site));
        let sentinels =
            |slots: &[usize]| -> Vec<usize> { slots.iter().map(|slot| roster.sentinels[*slot]).collect() };
        match self {
            Self::Differ(slot, mistake) => misconfigure(site, state, *slot, *mistake),
            Self::ClosePort(slots, target, block) => {
                close_port(site, &roles, &sentinels(slots), *target, *block)
            }
            Self::CutFromPeers(slot, block) => {
                let own = roster.sentinels[*slot];
                close_port(site, &roles, &[own], Target::AllSentinels, *block)?;
                close_port(site, &roles, &roster.sentinels, Target::Sentinel(*slot), *block)
            }
            Self::CutOffWithMaster(slot) => {
                let inside = [
                    site.sentinels[roster.sentinels[*slot]].host,
                    site.servers[roles[0]].host,
                ];
                let mut outside = (0..site.hosts.count()).filter(|host| !inside.contains(host));
                outside.try_for_each(|other| inside.iter().try_for_each(|host| site.hosts.cut(*host, other)))
            }
            Self::Change(change, rollout) => {
                roll_out(site, state, *change, *rollout)?;
                // The scripts are written from the same template, so they get the new addresses and passwords too.
                for (sentinels, line, _) in std::mem::take(&mut state.timers) {
                    command(site, state, &sentinels, line, true);
                }
                Ok(())
            }
            Self::OpenPorts => site.hosts.open_all(),
            Self::SecondDeployment => second_deployment(site, state).map(drop),
            Self::ReuseAddress(role) => reuse_address(site, state, roles[*role]),
            Self::Shortage(slots, shortage) | Self::EndShortage(slots, shortage) => {
                let is_on = matches!(self, Self::Shortage(..));
                (sentinels(slots).into_iter())
                    .try_for_each(|sentinel| set_shortage(site, state, sentinel, *shortage, is_on))
            }
            Self::Command {
                sentinels: slots,
                line,
                on_timer,
            } => {
                command(site, state, &sentinels(slots), line, *on_timer);
                Ok(())
            }
            Self::RestartSentinels(slots) => restart_sentinels(site, state, &sentinels(slots)),
            Self::RestartServer(role) => restart_server(site, roles[*role]),
            Self::ReplaceSentinels(slots) => replace(site, state, &[], &sentinels(slots)),
            Self::ReplaceServer(role) => replace(site, state, &[roles[*role]], &[]),
            Self::ReplaceHosts(lost) => {
                let servers: Vec<usize> = lost.iter().map(|role| roles[*role]).collect();
                replace_hosts(site, state, &servers)
            }
            Self::Return => bring_back(site, state),
        }
    }
}

/// An operator or a start script can write a file only on a working disk, so its fault is suspended meanwhile.
pub(super) fn with_disk(
    site: &mut Site,
    state: &StepState,
    sentinel: usize,
    work: impl FnOnce(&Site) -> Result<()>,
) -> Result<()> {
    site.hosts.set_read_only(sentinel, false)?;
    site.hosts.set_full(sentinel, false)?;
    work(site)?;
    site.hosts.set_full(sentinel, state.full.contains(&sentinel))
}

pub(super) fn wipe(folder: PathBuf) -> Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            std::fs::remove_dir_all(path)?;
        } else if path.extension().is_none_or(|extension| extension != "log") {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn misconfigure(site: &mut Site, state: &StepState, slot: usize, mistake: Mistake) -> Result<()> {
    let (roster, master) = (site.roster.clone(), site.master());
    let (sentinel, next) = (
        roster.sentinels[slot],
        roster.sentinels[(slot + 1) % roster.sentinels.len()],
    );
    let was_started = site.deployment.nodes[sentinel].is_started();
    let myid = (site.deployment.nodes[next].myid()).unwrap_or_else(|_| "c".repeat(40));
    let line = format!("sentinel myid {myid}");
    if mistake == Mistake::CopiedId && !was_started {
        with_disk(site, state, next, |site| site.add_line(next, &line))?;
    }
    site.deployment.nodes[sentinel].discard();
    with_disk(site, state, sentinel, |site| {
        if !site.setup.has_volumes {
            wipe(site.hosts.disk_from_outside(sentinel))?;
        }
        site.write_sentinel_file(sentinel, &roster, master, Some(mistake))?;
        match mistake {
            Mistake::CopiedId => site.add_line(sentinel, &line),
            _ => Ok(()),
        }
    })?;
    site.start_sentinels(if was_started {
        std::slice::from_ref(&sentinel)
    } else {
        &[]
    })
}

/// The rule covers the whole host, so a replica that shares it is affected too.
fn close_port(
    site: &mut Site,
    roles: &[usize],
    sentinels: &[usize],
    target: Target,
    block: Block,
) -> Result<()> {
    let all = site.roster.sentinels.clone();
    let (processes, indices) = match target {
        Target::Sentinel(slot) => (&site.sentinels, &all[slot..=slot]),
        Target::AllSentinels => (&site.sentinels, &all[..]),
        Target::Master => (&site.servers, &roles[..1]),
        Target::Replicas => (&site.servers, &roles[1..]),
    };
    for from in sentinels.iter().map(|sentinel| site.sentinels[*sentinel].host) {
        for to in indices
            .iter()
            .map(|index| &processes[*index])
            .filter(|to| to.host != from)
        {
            site.hosts.close_port(from, to.host, to.port, block)?;
        }
    }
    Ok(())
}

/// Starts the second deployment one pod short, which still leaves a majority. `reuse_address` adds the last pod.
fn second_deployment(site: &mut Site, state: &mut StepState) -> Result<Roster> {
    if state.second.is_none() {
        // Two servers. The `false` lets sentinels share their hosts.
        let roster = site.add_roster(2, site.setup.sentinels - 1, false)?;
        site.deployment.servers[roster.servers[0]].expect_ok(&["SET", "second", "deployment"])?;
        site.start_sentinels(&roster.sentinels)?;
        state.second = Some(roster);
    }
    state.second.clone().context("no second deployment")
}

/// Replaces the host of `server`, and gives its old address to a new server and sentinel of the second deployment.
fn reuse_address(site: &mut Site, state: &mut StepState, server: usize) -> Result<()> {
    let (mut second, host) = (second_deployment(site, state)?, site.servers[server].host);
    replace_hosts(site, state, &[server])?;
    // The old processes cannot return, because their address is taken.
    state
        .retired
        .servers
        .retain(|other| site.servers[*other].host != host);
    state
        .retired
        .sentinels
        .retain(|other| site.sentinels[*other].host != host);
    site.hosts.set_plugged(host, true)?;
    let (server, sentinel) = (site.add_server(host)?, site.add_sentinel(host)?);
    second.sentinels.push(sentinel);
    site.write_server_file(server, Some(second.servers[0]))?;
    site.write_sentinel_file(sentinel, &second, second.servers[0], None)?;
    site.start_server(server)?;
    second.servers.push(server);
    state.second = Some(second);
    site.start_sentinel(sentinel)
}

fn set_shortage(
    site: &mut Site,
    state: &mut StepState,
    sentinel: usize,
    shortage: Shortage,
    is_on: bool,
) -> Result<()> {
    let note = |list: &mut Vec<usize>, item: usize| {
        list.retain(|other| *other != item);
        list.extend(is_on.then_some(item));
    };
    let was_started = site.deployment.nodes[sentinel].is_started();
    match shortage {
        Shortage::FullDisk => {
            note(&mut state.full, sentinel);
            with_disk(site, state, sentinel, |_| Ok(()))?;
        }
        Shortage::ReadOnlyDisk => {
            note(&mut site.read_only, sentinel);
            site.disks.set_fault(sentinel, is_on.then_some("read-only"))?;
            // Where files are open for writing, only the preloaded library can fail those writes.
            let _ = site.hosts.set_read_only(sentinel, is_on);
        }
        Shortage::NoDns => {
            note(&mut site.without_dns, site.sentinels[sentinel].host);
            site.publish_names()?;
        }
        Shortage::NoDescriptors if site.deployment.nodes[sentinel].is_running() => {
            let pid = pid_of(site, sentinel)?;
            let maximum = getrlimit(Resource::Nofile).maximum;
            let current = if is_on { Some(3) } else { maximum };
            prlimit(Some(pid), Resource::Nofile, Rlimit { current, maximum })?;
        }
        Shortage::NoCpu(period_ms) if is_on && site.deployment.nodes[sentinel].is_running() => {
            state.starved.insert(
                sentinel,
                starve(pid_of(site, sentinel)?, Duration::from_millis(period_ms))?,
            );
        }
        Shortage::NoCpu(_) => drop(state.starved.remove(&sentinel)),
        Shortage::NoDescriptors => {}
    }
    // A service manager keeps starting a sentinel that has refused to run.
    if !is_on && was_started && !site.deployment.nodes[sentinel].is_running() {
        site.start_sentinel(sentinel)?;
    }
    Ok(())
}

fn pid_of(site: &mut Site, sentinel: usize) -> Result<Pid> {
    let pid = site.deployment.nodes[sentinel].process()?.id();
    Pid::from_raw(i32::try_from(pid)?).context("no process ID")
}

/// Lets a process run for a tenth of each period, until the result is dropped.
fn starve(pid: Pid, period: Duration) -> Result<Sender<()>> {
    // Unlike the ID, the descriptor cannot come to mean another process.
    let (process, (running, stopped)) = (pidfd_open(pid, PidfdFlags::empty())?, channel());
    std::thread::spawn(move || -> Result<()> {
        while stopped.recv_timeout(period / 10) == Err(RecvTimeoutError::Timeout) {
            pidfd_send_signal(&process, Signal::STOP)?;
            pause(period * 9 / 10);
            pidfd_send_signal(&process, Signal::CONT)?;
        }
        Ok(())
    });
    Ok(running)
}

/// Sends the `SENTINEL` subcommands in `line` to these sentinels. Errors are ignored, as in many scripts.
fn command(site: &Site, state: &mut StepState, sentinels: &[usize], line: &'static str, on_timer: bool) {
    let login = site.template.server_password.map_or_else(
        || "MYID".to_owned(),
        |password| format!("SET $m auth-pass {password}"),
    );
    let address = site.endpoint_of(&site.servers[site.master()]);
    let script = line
        .replace("$login", &login)
        .replace("$m", GROUP)
        .replace("$address", &address);
    let receivers: Vec<Placement> = sentinels.iter().map(|at| site.sentinels[*at].clone()).collect();
    let send = move |sentinel: &Placement| -> Result<()> {
        let connect = || sentinel.connect(Duration::from_secs(10));
        let mut client = wait_for("the sentinel listens", Duration::from_secs(1), connect)?;
        script.split(';').try_for_each(|part| {
            let words: Vec<&str> = ["SENTINEL"].into_iter().chain(part.split_whitespace()).collect();
            client.command(&words).map(drop)
        })
    };
    let send_all = move || receivers.iter().for_each(|sentinel| drop(send(sentinel)));
    send_all();
    if on_timer {
        let (stop, stopped) = channel();
        state.timers.push((sentinels.to_vec(), line, stop));
        std::thread::spawn(move || {
            while stopped.recv_timeout(TIMER) == Err(RecvTimeoutError::Timeout) {
                send_all();
            }
        });
    }
}

/// The master that a start script would find: one that a sentinel names and that answers, or else the last one.
fn discover_master(site: &Site) -> usize {
    let found = wait_for("a sentinel names a running master", SCRIPT_TIMEOUT, || {
        let running = site
            .roster
            .sentinels
            .iter()
            .filter(|at| site.deployment.nodes[**at].is_started());
        let mut named =
            std::iter::once(site.master()).chain(running.filter_map(|at| site.named_by(*at).ok()));
        let is_master = |server: &usize| {
            let daemon = &site.deployment.servers[*server];
            daemon.is_started() && daemon.role().is_ok_and(|role| role == "master")
        };
        named.find(is_master).context("none does")
    });
    found.unwrap_or_else(|_| site.master())
}

fn restart_sentinels(site: &mut Site, state: &StepState, sentinels: &[usize]) -> Result<()> {
    let (roster, master) = (site.roster.clone(), site.master());
    for sentinel in sentinels {
        site.deployment.nodes[*sentinel].discard();
        if !site.setup.has_volumes {
            with_disk(site, state, *sentinel, |site| {
                wipe(site.hosts.disk_from_outside(*sentinel))?;
                site.write_sentinel_file(*sentinel, &roster, master, None)
            })?;
        }
    }
    site.start_sentinels(sentinels)
}

fn restart_server(site: &mut Site, server: usize) -> Result<()> {
    site.deployment.servers[server].discard();
    start_again(site, server)
}

fn start_again(site: &mut Site, server: usize) -> Result<()> {
    if !site.setup.has_volumes {
        let master = discover_master(site);
        wipe(site.deployment.servers[server].dir().to_owned())?;
        site.write_server_file(server, Some(master).filter(|master| *master != server))?;
    }
    site.start_server(server)
}

fn replace_hosts(site: &mut Site, state: &mut StepState, servers: &[usize]) -> Result<()> {
    let hosts: Vec<usize> = servers.iter().map(|server| site.servers[*server].host).collect();
    hosts
        .iter()
        .try_for_each(|host| site.hosts.set_plugged(*host, false))?;
    let mut sentinels = site.roster.sentinels.clone();
    sentinels.retain(|sentinel| hosts.contains(&site.sentinels[*sentinel].host));
    replace(site, state, servers, &sentinels)
}

/// A new server and a new sentinel share a host if the old ones did.
fn replace(site: &mut Site, state: &mut StepState, servers: &[usize], sentinels: &[usize]) -> Result<()> {
    servers
        .iter()
        .for_each(|old| site.deployment.servers[*old].discard());
    sentinels
        .iter()
        .for_each(|old| site.deployment.nodes[*old].discard());
    state.retired.servers.extend(servers);
    state.retired.sentinels.extend(sentinels);
    let master = if servers.is_empty() {
        site.master()
    } else {
        discover_master(site)
    };
    let mut moved = Vec::new();
    for old in servers {
        let host = site.hosts.add()?;
        moved.push((site.servers[*old].host, host));
        let new = site.add_server(host)?;
        exchange(&mut site.roster.servers, *old, new)?;
        site.write_server_file(new, Some(master))?;
        site.start_server(new)?;
    }
    let mut started = Vec::new();
    for old in sentinels {
        let host = match moved.iter().find(|(from, _)| *from == site.sentinels[*old].host) {
            Some((_, host)) => *host,
            None => site.hosts.add()?,
        };
        let new = site.add_sentinel(host)?;
        exchange(&mut site.roster.sentinels, *old, new)?;
        started.push(new);
    }
    for new in &started {
        site.write_sentinel_file(*new, &site.roster, master, None)?;
    }
    site.publish_names()?;
    site.start_sentinels(&started)
}

fn exchange(list: &mut [usize], old: usize, new: usize) -> Result<()> {
    ensure!(!list.contains(&new), "{new} is not new");
    *list
        .iter_mut()
        .find(|item| **item == old)
        .context("not in the deployment")? = new;
    Ok(())
}

/// Sentinels come back with their files, and servers with their data if they have volumes.
fn bring_back(site: &mut Site, state: &mut StepState) -> Result<()> {
    let retired = std::mem::take(&mut state.retired);
    let servers = retired.servers.iter().map(|server| site.servers[*server].host);
    let sentinels = retired
        .sentinels
        .iter()
        .map(|sentinel| site.sentinels[*sentinel].host);
    servers
        .chain(sentinels)
        .try_for_each(|host| site.hosts.set_plugged(host, true))?;
    site.start_sentinels(&retired.sentinels)?;
    state.returned.extend(&retired.sentinels);
    retired
        .servers
        .iter()
        .try_for_each(|server| start_again(site, *server))
}
