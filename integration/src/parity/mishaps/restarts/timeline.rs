//! Plays a plan on a running site. No action waits for its result, so that gaps of a few milliseconds are kept.
//!
//! Times are milliseconds since the first event. The replicas get their states before that, at negative times.

use std::collections::BTreeMap;
use std::path::Path;
use std::thread::{JoinHandle, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rand::distr::{Alphanumeric, SampleString as _};
use rustix::process::Signal;

use super::confirmed::Confirmer;
use super::plan::{Drain, Event, Exit, Outage, Plan, Replica, Scope};
use crate::harness::conditions::discard_unsynced;
use crate::harness::process::Process;
use crate::harness::resp::Client;
use crate::harness::sentinel::GROUP;
use crate::harness::time::{now, pause_ms};
use crate::harness::wait::wait_for;
use crate::parity::mishaps::site::{PASSWORD, SERVER_PORT, Site};

/// The confirming client writes for this long before the first event.
const LEAD_MS: u64 = 2_000;
const SLOW_LINK_MBIT: u64 = 8;
/// A burst is 4 MB, which takes the slow link four seconds and overflows the replication backlog.
const BURST: (usize, usize) = (40, 100_000);
/// A lost sentinel is replaced after this long.
const REPLACED_AFTER_MS: i64 = 2_000;
/// A client gives up if it finds no master for this long. It outlasts every absence, or chance would decide whether it strikes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(75);
/// A request that was sent as the last action has arrived after this long.
const CALM_MS: i64 = 2_000;
/// How long `boot-role` may keep a server waiting after the last action. It is more than `data-grace`.
const BOOT_TIMEOUT_MS: i64 = 60_000;

#[derive(Debug, Clone, Copy)]
enum Action {
    Event(Event),
    SetBandwidth(usize, Option<u64>),
    Burst,
    /// Stops the clients, and removes all keys.
    Drain(Drain),
    StartClients,
    /// `rdb-key-save-delay`, in microseconds.
    DelaySaves(usize, u64),
    CutOff(usize),
    EndCuts,
    BreakLink(usize),
    RepairLink(usize),
    Thaw(usize, Scope),
    ReplaceSentinel(usize),
    /// The host of this server is connected again, and its sentinel starts.
    Boot(usize, Exit),
    Start {
        server: usize,
        is_empty: bool,
    },
}

#[derive(Debug)]
enum State {
    Up,
    /// Its return is scheduled. An event that names it meanwhile is skipped.
    Away,
    /// `boot-role` is running for it.
    Booting(Process),
}

/// When servers ended and started, as the limits in the manual need it.
#[derive(Debug, Clone)]
pub(super) struct History {
    pub(super) first_event: Instant,
    /// The time and the server of each exit.
    pub(super) exits: Vec<(i64, usize)>,
    /// The servers that a crashing request ended.
    pub(super) crashed: Vec<usize>,
    /// The most servers that one request ended, with its retries.
    pub(super) most_crashes: usize,
    /// The time and the server of each start.
    pub(super) starts: Vec<(i64, usize)>,
    /// When each value of the bursts was written.
    bursts: Vec<i64>,
}

struct Timeline<'a> {
    site: &'a mut Site,
    plan: &'a Plan,
    due: BTreeMap<i64, Vec<Action>>,
    servers: Vec<State>,
    /// A server that ends by itself is restarted after this long.
    restart_ms: i64,
    /// The clients that send crashing requests. Each returns how many of its attempts struck.
    requests: Vec<JoinHandle<usize>>,
    history: History,
    confirmer: Option<Confirmer>,
}

/// Returns when every server has been started again and every link is repaired, or `boot-role` has waited for too long.
pub(super) fn play(site: &mut Site, plan: &Plan, down_after_ms: u64) -> Result<(History, Confirmer)> {
    let due = schedule(plan, i64::try_from(down_after_ms)?);
    let lead_ms = due
        .keys()
        .next()
        .map_or(0, |first| first.unsigned_abs())
        .max(LEAD_MS);
    let mut timeline = Timeline {
        servers: site.servers.iter().map(|_| State::Up).collect(),
        confirmer: plan.drain.is_none().then(|| Confirmer::start(site)),
        site,
        plan,
        due,
        restart_ms: 0,
        requests: Vec::new(),
        history: History {
            first_event: now() + Duration::from_millis(lead_ms),
            exits: Vec::new(),
            crashed: Vec::new(),
            most_crashes: 0,
            starts: Vec::new(),
            bursts: Vec::new(),
        },
    };
    timeline.run()?;
    for (server, replica) in (1..).zip(&plan.replicas) {
        match replica {
            Replica::Behind | Replica::Syncing => timeline.apply(Action::SetBandwidth(server, None))?,
            Replica::Unlinked => timeline.apply(Action::RepairLink(server))?,
            Replica::Current | Replica::JustBehind | Replica::Rewriting | Replica::Stopped { .. } => {}
        }
    }
    let crashes = timeline.requests.into_iter().flat_map(JoinHandle::join);
    let history = History {
        most_crashes: crashes.max().unwrap_or(0),
        ..timeline.history
    };
    Ok((
        history,
        timeline.confirmer.context("the clients were not started")?,
    ))
}

fn schedule(plan: &Plan, down_after_ms: i64) -> BTreeMap<i64, Vec<Action>> {
    let mut actions = Vec::new();
    let sync_at = if plan.syncs_at_once { -3_000 } else { -8_000 };
    for (server, replica) in (1..).zip(&plan.replicas) {
        let slow_down = Action::SetBandwidth(server, Some(SLOW_LINK_MBIT));
        match *replica {
            Replica::Current => {}
            Replica::Behind => actions.extend([
                (-3_000, slow_down),
                (-2_500, Action::Burst),
                (-2_000, Action::Burst),
            ]),
            Replica::JustBehind => actions.extend([(-150, Action::CutOff(server)), (1_000, Action::EndCuts)]),
            // The rewrite keeps its delay, and takes 20 s for the keys of the burst.
            Replica::Rewriting => actions.extend([
                (-9_500, Action::BreakLink(server)),
                (-9_400, Action::DelaySaves(server, 500_000)),
                (-9_300, Action::Burst),
                (-9_000, Action::RepairLink(server)),
                (-300, Action::DelaySaves(server, 0)),
            ]),
            Replica::Syncing => actions.extend([
                (sync_at - 500, Action::BreakLink(server)),
                (sync_at - 400, slow_down),
                (sync_at - 300, Action::Burst),
                (sync_at, Action::RepairLink(server)),
            ]),
            Replica::Stopped { since_ms, until_ms } => {
                let outage = Outage {
                    server,
                    exit: Exit::Stop,
                    scope: Scope::Server,
                    for_ms: since_ms + until_ms,
                    returns_empty: false,
                };
                actions.push((-since_ms, Action::Event(Event::Outage(outage))));
            }
            Replica::Unlinked => actions.push((-10 * down_after_ms - 3_000, Action::BreakLink(server))),
        }
    }
    if let Some(drain) = plan.drain {
        let away_ms = match plan.events.first() {
            Some((_, Event::Outage(outage))) => outage.for_ms,
            _ => 0,
        };
        actions.extend([
            (-1_500, Action::Drain(drain)),
            (away_ms + 700, Action::StartClients),
        ]);
    }
    let mut at = 0;
    for (after_ms, event) in &plan.events {
        at += after_ms;
        actions.push((at, Action::Event(*event)));
    }
    let mut due = BTreeMap::<_, Vec<_>>::new();
    for (at, action) in actions {
        due.entry(at).or_default().push(action);
    }
    due
}

impl History {
    /// Whether a server had started too shortly before this time for the sentinels to have reacted.
    pub(super) fn follows_a_start(&self, at: i64) -> bool {
        let mut starts = self.starts.iter();
        starts
            .any(|(start, _)| u64::try_from(at - start).is_ok_and(|ms| ms <= crate::parity::RULE_REACTION_MS))
    }

    /// The inverse of [`Self::ms`], from the first event on.
    pub(super) fn instant(&self, ms: i64) -> Instant {
        self.first_event + Duration::from_millis(ms.max(0).unsigned_abs())
    }

    /// When the first master's stream passed an offset. The bursts are nearly all of it, and take longer on a busy machine.
    pub(super) fn time_of_offset(&self, offset: u64) -> i64 {
        let values = usize::try_from(offset).unwrap_or(usize::MAX) / BURST.1;
        self.bursts.get(values).copied().unwrap_or(i64::MAX)
    }

    pub(super) fn ms(&self, at: Instant) -> i64 {
        let ms = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        ms(at.saturating_duration_since(self.first_event))
            - ms(self.first_event.saturating_duration_since(at))
    }
}

impl Timeline<'_> {
    fn now_ms(&self) -> i64 {
        self.history.ms(now())
    }

    fn after(&mut self, ms: i64, action: Action) {
        self.due.entry(self.now_ms() + ms).or_default().push(action);
    }

    fn run(&mut self) -> Result<()> {
        let mut last_ms = 0;
        loop {
            let now_ms = self.now_ms();
            if let Some(entry) = self.due.first_entry().filter(|entry| *entry.key() <= now_ms) {
                for action in entry.remove() {
                    self.apply(action).with_context(|| format!("{action:?}"))?;
                }
                last_ms = now_ms;
                continue;
            }
            (0..self.servers.len()).try_for_each(|server| self.supervise(server))?;
            if !self.requests.iter().all(JoinHandle::is_finished) {
                last_ms = now_ms;
            }
            let calm_ms = now_ms - last_ms;
            if self.due.is_empty() && (calm_ms > BOOT_TIMEOUT_MS || calm_ms > CALM_MS && self.all_answer()) {
                return Ok(());
            }
            pause_ms(5);
        }
    }

    /// A crashed server runs on while it writes its report, and must be restarted afterwards.
    fn all_answer(&self) -> bool {
        let daemons = self.site.deployment.servers.iter();
        (self.servers.iter().zip(daemons))
            .all(|(state, daemon)| matches!(state, State::Up) && daemon.role().is_ok())
    }

    /// Does what a service manager would: restarts a server that has crashed, and starts one that has got its role.
    fn supervise(&mut self, server: usize) -> Result<()> {
        let daemon = &mut self.site.deployment.servers[server];
        match &mut self.servers[server] {
            State::Up if !daemon.is_running() => {
                self.history.crashed.push(server);
                self.history.exits.push((self.now_ms(), server));
                self.servers[server] = State::Away;
                self.after(
                    self.restart_ms,
                    Action::Start {
                        server,
                        is_empty: false,
                    },
                );
            }
            State::Booting(process) => match process.exit_status() {
                Some(status) if status.success() => {
                    let role = std::fs::read_to_string(daemon.dir().join("role"))?;
                    let options = format!("--{role}");
                    self.launch(
                        server,
                        &Vec::from_iter(options.split_whitespace().map(str::to_owned)),
                    )?;
                }
                Some(_) => {
                    self.servers[server] = State::Away;
                    self.after(
                        500,
                        Action::Start {
                            server,
                            is_empty: false,
                        },
                    );
                }
                None => {}
            },
            State::Up | State::Away => {}
        }
        Ok(())
    }

    fn apply(&mut self, action: Action) -> Result<()> {
        match action {
            Action::Event(Event::Outage(outage)) => self.begin_outage(outage)?,
            Action::Event(Event::CrashingRequest { retry_ms, restart_ms }) => {
                self.restart_ms = restart_ms;
                self.send_crashing_request(retry_ms.unsigned_abs());
            }
            Action::Event(Event::Failover) => self.request_failover(),
            Action::SetBandwidth(server, mbit) => self
                .site
                .hosts
                .set_bandwidth(self.site.servers[server].host, mbit)?,
            Action::Burst => self.burst()?,
            Action::Drain(drain) => self.drain(drain)?,
            Action::StartClients => {
                self.site.start_client();
                self.confirmer = Some(Confirmer::start(self.site));
            }
            // Redis 6.2 refuses this while it loads.
            Action::DelaySaves(server, us) => wait_for("the server takes the delay", super::FORMING, || {
                self.site.deployment.servers[server].expect_ok(&[
                    "CONFIG",
                    "SET",
                    "rdb-key-save-delay",
                    &us.to_string(),
                ])
            })?,
            Action::CutOff(server) => self
                .site
                .hosts
                .cut(self.site.servers[0].host, self.site.servers[server].host)?,
            Action::EndCuts => self.site.hosts.open_all()?,
            Action::BreakLink(server) => {
                let replica = &self.site.deployment.servers[server];
                replica.expect_ok(&["CONFIG", "SET", "masterauth", "mistyped"])?;
                replica.command(&["CLIENT", "KILL", "TYPE", "master"])?;
            }
            Action::RepairLink(server) => {
                let password = if self.plan.setup.has_passwords {
                    PASSWORD
                } else {
                    ""
                };
                // This fails only for a server that `boot-role` still keeps out, which the result shows.
                let _ =
                    self.site.deployment.servers[server].command(&["CONFIG", "SET", "masterauth", password]);
            }
            Action::Thaw(server, scope) => {
                self.signal(server, scope, Signal::CONT);
                self.servers[server] = State::Up;
            }
            Action::ReplaceSentinel(slot) => self.replace_sentinel(slot)?,
            Action::Boot(server, _) if self.site.deployment.nodes[server].is_running() => {
                self.after(20, action)
            }
            Action::Boot(server, exit) => self.boot(server, exit)?,
            // After a power cut, the host's boot comes first.
            Action::Start { server, .. } if self.awaits_boot(server) => self.after(20, action),
            // A clean stop may outlast the planned absence, and Redis refuses one while it writes its first AOF.
            Action::Start { server, .. } if self.site.deployment.servers[server].is_running() => {
                self.signal(server, Scope::Server, Signal::TERM);
                self.after(50, action);
            }
            Action::Start { server, is_empty } => self.start(server, is_empty)?,
        }
        Ok(())
    }

    fn awaits_boot(&self, server: usize) -> bool {
        let mut due = self.due.values().flatten();
        due.any(|action| matches!(action, Action::Boot(host, Exit::PowerCut) if *host == server))
    }

    fn burst(&mut self) -> Result<()> {
        let mut master = self.site.deployment.servers[0].client()?;
        let value = Alphanumeric.sample_string(&mut rand::rng(), BURST.1);
        (0..BURST.0).try_for_each(|key| {
            master.command(&["SET", &format!("burst-{key}"), &value])?;
            self.history.bursts.push(self.now_ms());
            Ok(())
        })
    }

    fn drain(&mut self, drain: Drain) -> Result<()> {
        self.site.client.finish()?;
        let mut master = self.site.deployment.servers[0].client()?;
        for key in master.command(&["KEYS", "*"])?.array()? {
            match drain {
                Drain::Deleted => master.command(&["DEL", &key.text()?])?,
                Drain::Expired => master.command(&["PEXPIRE", &key.text()?, "100"])?,
            };
        }
        Ok(())
    }

    fn boot(&mut self, server: usize, exit: Exit) -> Result<()> {
        let host = self.site.servers[server].host;
        if exit == Exit::PowerCut {
            self.site.deployment.servers[server].discard();
            discard_unsynced(self.site.deployment.servers[server].dir())?;
            self.site.hosts.reboot(host)?;
        }
        self.site.hosts.set_plugged(host, true)?;
        self.site.start_sentinel(server)
    }

    /// The first sentinels share the hosts of the servers with the same indices.
    fn signal(&mut self, server: usize, scope: Scope, signal: Signal) {
        let deployment = &mut self.site.deployment;
        let sentinel = (scope != Scope::Server).then(|| &mut deployment.nodes[server]);
        for daemon in sentinel.into_iter().chain([&mut deployment.servers[server]]) {
            // It may have ended just now.
            let _ = daemon.process().and_then(|process| process.signal(signal));
        }
    }

    fn begin_outage(&mut self, outage: Outage) -> Result<()> {
        let Outage {
            server,
            exit,
            scope,
            for_ms,
            ..
        } = outage;
        if !matches!(self.servers[server], State::Up) {
            return Ok(());
        }
        self.servers[server] = State::Away;
        if exit == Exit::Stall {
            self.signal(server, scope, Signal::STOP);
            self.after(for_ms, Action::Thaw(server, scope));
            return Ok(());
        }
        if outage.unplugs_its_host() {
            self.site
                .hosts
                .set_plugged(self.site.servers[server].host, false)?;
        }
        self.signal(
            server,
            scope,
            if exit == Exit::Stop {
                Signal::TERM
            } else {
                Signal::KILL
            },
        );
        self.history.exits.push((self.now_ms(), server));
        let mut start_ms = for_ms;
        if let Scope::Host { boot_ms, is_replaced } = scope {
            start_ms += boot_ms;
            self.after(for_ms, Action::Boot(server, exit));
            if is_replaced {
                self.after(REPLACED_AFTER_MS, Action::ReplaceSentinel(server));
            }
        }
        let is_empty = outage.returns_empty;
        self.after(start_ms, Action::Start { server, is_empty });
        Ok(())
    }

    /// The first attempt waits for a master, so that it strikes under both implementations. A retry that finds none is used up.
    fn send_crashing_request(&mut self, retry_ms: u64) {
        let [mut first, second, third] = [(); 3].map(|()| self.site.connector());
        let crash = |mut master: Client| {
            // On a busy machine the memory test delays the exit until all retries are over.
            let _ = master.command(&["CONFIG", "SET", "crash-memcheck-enabled", "no"]);
            master.command(&["DEBUG", "SEGFAULT"]).is_err()
        };
        self.requests.push(std::thread::spawn(move || {
            let Ok(master) = wait_for("a master", REQUEST_TIMEOUT, &mut first) else {
                return 0;
            };
            std::thread::scope(|scope| {
                let mut attempts = vec![scope.spawn(|| crash(master))];
                for mut connect in [second, third] {
                    pause_ms(retry_ms);
                    attempts
                        .push(scope.spawn(move || (0..3).find_map(|_| connect().ok()).is_some_and(crash)));
                }
                let results = attempts.into_iter().flat_map(ScopedJoinHandle::join);
                results.filter(|has_struck| *has_struck).count()
            })
        }));
    }

    /// An operator sends it once, to a sentinel that accepts the connection. It may be refused.
    fn request_failover(&self) {
        let sentinels = self.site.roster.sentinels.iter().rev();
        let sentinels: Vec<_> = sentinels
            .map(|sentinel| self.site.sentinels[*sentinel].clone())
            .collect();
        std::thread::spawn(move || {
            let mut sentinel = sentinels
                .iter()
                .find_map(|sentinel| sentinel.connect(Duration::from_millis(500)).ok())?;
            sentinel.command(&["SENTINEL", "FAILOVER", GROUP]).ok()
        });
    }

    /// The new sentinel's file lists all servers, because the master may be down.
    fn replace_sentinel(&mut self, slot: usize) -> Result<()> {
        let site = &mut *self.site;
        let (host, master) = (site.hosts.add()?, site.master());
        let new = site.add_sentinel(host)?;
        site.roster.sentinels[slot] = new;
        site.write_sentinel_file(new, &site.roster, master, None)?;
        for replica in (0..site.servers.len()).filter(|server| *server != master) {
            let address = site.address_of(&site.servers[replica]);
            site.add_line(
                new,
                &format!("sentinel known-replica {GROUP} {address} {SERVER_PORT}"),
            )?;
        }
        site.publish_names()?;
        site.start_sentinel(new)
    }

    fn start(&mut self, server: usize, is_empty: bool) -> Result<()> {
        let daemon = &mut self.site.deployment.servers[server];
        let dir = daemon.dir().to_owned();
        if is_empty {
            daemon.wipe()?;
            for file in ["dump.rdb", "appendonly.aof"] {
                let _ = std::fs::remove_file(dir.join(file));
            }
        }
        if !(self.plan.has_boot_role && self.site.program.is_ours()) {
            return self.launch(server, &[]);
        }
        let (placement, log) = (&self.site.servers[server], dir.join("boot-role.log"));
        let script = format!(
            "exec '{}' boot-role {}:{SERVER_PORT} --master {GROUP} --wait --dir '{dir}' >'{dir}/role'",
            self.site.program.path()?.display(),
            self.site.address_of(placement),
            dir = dir.display(),
        );
        let args = self
            .site
            .hosts
            .wrap(placement.host, Path::new("sh"), &["-c".to_owned(), script]);
        self.servers[server] = State::Booting(Process::spawn(
            "boot-role",
            Path::new("nsenter"),
            &args,
            &dir,
            &log,
        )?);
        Ok(())
    }

    fn launch(&mut self, server: usize, options: &[String]) -> Result<()> {
        self.servers[server] = State::Up;
        self.history.starts.push((self.now_ms(), server));
        self.site.launch_server(server, options)
    }
}
