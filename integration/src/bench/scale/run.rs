//! Runs the scale benchmark for one implementation and one size. It measures startup, idle cost and simultaneous failovers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use super::models::SimulatedServers;
use super::query_latency::LatencyProbe;
use super::sentinels::{SentinelConfig, Sentinels, name};
use crate::bench::stats::percentile;
use crate::harness::Daemon;
use crate::harness::events::Events;
use crate::harness::sentinel::Program;
use crate::harness::time::{ms_between, ms_since, now, pause, pause_ms};
use crate::harness::wait::wait_for;

/// The parameters of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Masters, with two replicas each.
    pub masters: usize,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// How long idle cost is measured.
    pub idle_time: Duration,
    /// The timeout for startup, and for failing over all killed masters.
    pub timeout: Duration,
    /// Redis Sentinel's files list all replicas and sentinels from the start.
    pub skips_discovery: bool,
    /// From this many masters on, three Redis Sentinels would overload the machine. One then runs idle, and two are simulated.
    pub alone_from: usize,
    /// How many masters to kill at once: any of `one`, `tenth` and `all`.
    pub deaths: BTreeSet<String>,
}

/// The idle cost. CPU, memory and descriptors are means per sentinel, and command rates are totals.
#[derive(Debug, Clone, Default, Serialize)]
pub struct IdleCost {
    /// Per cent of a core.
    pub cpu_percent: f64,
    /// Resident memory, MiB.
    pub memory_mib: f64,
    /// Open descriptors.
    pub descriptors: f64,
    /// Commands a second to all servers.
    pub commands_per_s: f64,
    /// PINGs a second to all servers.
    pub pings_per_s: f64,
    /// CPU time for each PING answered, microseconds.
    pub us_per_ping: f64,
}

/// The results of killing masters simultaneously. A switch counts once two of three sentinels have announced it.
#[derive(Debug, Clone, Serialize)]
pub struct Deaths {
    /// The number of masters killed.
    pub masters: usize,
    /// The number not replaced in time. If none was replaced, the switch times are NaN.
    pub left: usize,
    /// The median time from the kill to a switch.
    pub median_ms: f64,
    /// The time from the kill to the last switch.
    pub last_ms: f64,
    /// The longest time from a master's first ODOWN to its switch.
    pub after_odown_ms: f64,
    /// The longest that a client waited for an address meanwhile.
    pub query_ms: f64,
    /// Switches of healthy masters and repeated switches, counted per sentinel.
    pub needless: usize,
    /// `-odown` events, each of which claims that a dead master is back.
    pub false_recoveries: usize,
}

/// The results for one implementation and one size.
#[derive(Debug, Clone, Serialize)]
pub struct Figures {
    /// The program's name, with `*` if two of the three sentinels were simulated.
    pub program: String,
    /// The number of masters.
    pub masters: usize,
    /// From the start until a failover would be allowed for every group, seconds.
    pub ready_s: f64,
    /// The idle cost.
    pub rest: IdleCost,
    /// The failover results, keyed by `one`, `tenth` or `all`.
    pub deaths: BTreeMap<String, Deaths>,
}

/// Measures one program. The simulated servers listen in `127.<net>.0.0/16`.
pub fn measure(label: &str, program: &Program, net: u8, plan: &Plan) -> Result<Figures> {
    let own = std::env::current_exe().context("own path")?;
    let is_alone = !program.is_ours() && plan.masters >= plan.alone_from;
    let plan = &Plan {
        deaths: plan.deaths.iter().filter(|_| !is_alone).cloned().collect(),
        ..plan.clone()
    };
    // The replicas of one extra group act as the two simulated sentinels.
    let mut servers = SimulatedServers::start(&own, net, plan.masters + usize::from(is_alone))?;
    let config = SentinelConfig {
        groups: plan.masters,
        down_after_ms: plan.down_after_ms,
        timeout: plan.timeout,
        skips_discovery: plan.skips_discovery,
        is_alone,
    };
    let started = now();
    let mut sentinels = Sentinels::start(program, &mut servers, &config)?;
    let outcome = measure_in(&mut sentinels, &mut servers, started, plan);
    let outcome = outcome.with_context(|| sentinels.tails());
    if std::env::var_os("SENTINEL_TEST_KEEP").is_some() {
        eprintln!("kept: {}", sentinels.keep().display());
    }
    let (ready_s, rest, deaths) = outcome?;
    Ok(Figures {
        program: format!("{label}{}", if is_alone { "*" } else { "" }),
        masters: plan.masters,
        ready_s,
        rest,
        deaths,
    })
}

/// The fields `ready_s`, `rest` and `deaths` of `Figures`.
type Measured = (f64, IdleCost, BTreeMap<String, Deaths>);

fn measure_in(
    sentinels: &mut Sentinels,
    servers: &mut SimulatedServers,
    started: Instant,
    plan: &Plan,
) -> Result<Measured> {
    sentinels.wait_ready(plan.timeout)?;
    let ready_s = ms_since(started) / 1_000.0;
    eprintln!("  ready after {ready_s:.1} s");
    // Leftover startup work must not count as idle cost.
    sentinels.wait_not_overloaded(plan.timeout)?;
    pause(plan.idle_time.min(Duration::from_secs(10)));
    eprintln!("  at rest after {:.1} s", ms_since(started) / 1_000.0);
    let rest = measure_idle(sentinels, servers, plan)?;
    let mut deaths = BTreeMap::new();
    let tenth = (plan.masters / 10).max(1);
    let doomed = [
        ("one", (0..1).collect::<Vec<_>>()),
        ("tenth", (plan.masters - tenth..plan.masters).collect()),
        ("all", (0..plan.masters).collect()),
    ];
    for (share, doomed) in doomed {
        if plan.deaths.contains(share) {
            if !deaths.is_empty() {
                match recover(sentinels, servers, plan) {
                    // If Redis Sentinel does not recover, keep its results so far.
                    Err(why) if !sentinels.is_ours => {
                        eprintln!("  no more deaths: {why:#}");
                        break;
                    }
                    outcome => outcome?,
                }
            }
            let figures = kill_masters(sentinels, servers, &doomed, plan.timeout)?;
            eprintln!("  {share}: {figures:?}");
            let is_stuck = figures.left > 0;
            deaths.insert(share.to_owned(), figures);
            if is_stuck {
                // Unfinished failovers would distort the next round.
                break;
            }
        }
    }
    Ok((ready_s, rest, deaths))
}

fn recover(sentinels: &Sentinels, servers: &mut SimulatedServers, plan: &Plan) -> Result<()> {
    servers.revive()?;
    // Until the old master is demoted, a group has two masters, which would change its next failover.
    wait_for("the old masters follow", plan.timeout, || {
        let masters = servers.count_masters()?;
        ensure!(masters == plan.masters, "{masters} masters");
        Ok(())
    })?;
    sentinels.wait_ready(plan.timeout).context("after a failover")
}

fn measure_idle(sentinels: &mut Sentinels, servers: &mut SimulatedServers, plan: &Plan) -> Result<IdleCost> {
    let (since, before, counted) = (now(), sentinels.usage()?, servers.counts()?);
    pause(plan.idle_time);
    let (after, counts) = (sentinels.usage()?, servers.counts()?);
    let seconds = ms_since(since) / 1_000.0;
    let nodes = after.len() as f64;
    let spent: u64 = after
        .iter()
        .zip(&before)
        .map(|(a, b)| a.cpu_ns.saturating_sub(b.cpu_ns))
        .sum();
    let pings = (counts.ping - counted.ping) as f64;
    let rest = IdleCost {
        cpu_percent: spent as f64 / 1e7 / seconds / nodes,
        memory_mib: after.iter().map(|u| u.memory as f64).sum::<f64>() / nodes / 1_048_576.0,
        descriptors: after.iter().map(|u| u.descriptors as f64).sum::<f64>() / nodes,
        commands_per_s: (counts.all - counted.all) as f64 / seconds,
        pings_per_s: pings / seconds,
        us_per_ping: spent as f64 / 1_000.0 / pings,
    };
    eprintln!("  {rest:?}");
    Ok(rest)
}

/// Kills the masters of these groups at once, and measures their failovers.
pub(crate) fn kill_masters(
    sentinels: &Sentinels,
    servers: &mut SimulatedServers,
    doomed: &[usize],
    timeout: Duration,
) -> Result<Deaths> {
    let mut events = sentinels.events()?;
    let names: BTreeSet<String> = doomed.iter().map(|group| name(*group)).collect();
    let ports: Vec<u16> = sentinels.nodes.iter().map(Daemon::port).collect();
    let probe = LatencyProbe::start(&ports, &(0..sentinels.groups).map(name).collect::<Vec<_>>());
    let died = now();
    servers.kill_masters(doomed)?;
    let mut observed = EventTimes::default();
    while observed.switched(&names).count() < names.len() && ms_since(died) < timeout.as_secs_f64() * 1e3 {
        pause_ms(20);
        observed.read(&mut events);
    }
    let query_ms = probe.worst_ms();
    let times: Vec<(f64, f64)> = observed
        .switched(&names)
        .map(|(name, at)| {
            let odown = observed.odown.get(name).copied().unwrap_or(at);
            (ms_between(died, at), ms_between(odown, at))
        })
        .collect();
    let (from_death, from_odown): (Vec<f64>, Vec<f64>) = times.iter().copied().unzip();
    let needless = observed
        .switches
        .iter()
        .filter(|((_, name), count)| !names.contains(name) || count.len() > 1);
    Ok(Deaths {
        masters: doomed.len(),
        left: doomed.len() - times.len(),
        median_ms: percentile(&from_death, 50),
        last_ms: percentile(&from_death, 100),
        after_odown_ms: percentile(&from_odown, 100),
        query_ms,
        needless: needless.count(),
        false_recoveries: observed.recoveries,
    })
}

/// The times of the sentinels' ODOWN and switch events.
#[derive(Default)]
pub(super) struct EventTimes {
    /// First ODOWN by group.
    pub(super) odown: BTreeMap<String, Instant>,
    /// Switches by sentinel and group.
    pub(super) switches: BTreeMap<(usize, String), Vec<Instant>>,
    recoveries: usize,
}

impl EventTimes {
    pub(super) fn read(&mut self, events: &mut Events) {
        for event in events.take() {
            let mut words = event.payload.split(' ');
            match event.name.as_str() {
                "+odown" => {
                    let name = words.nth(1).unwrap_or_default().to_owned();
                    self.odown.entry(name).or_insert(event.at);
                }
                "-odown" => self.recoveries += 1,
                "+switch-master" => {
                    let name = words.next().unwrap_or_default().to_owned();
                    self.switches
                        .entry((event.node, name))
                        .or_default()
                        .push(event.at);
                }
                _ => {}
            }
        }
    }

    /// For each replaced master in `names`, when the second sentinel announced the switch.
    pub(super) fn switched<'a>(
        &'a self,
        names: &'a BTreeSet<String>,
    ) -> impl Iterator<Item = (&'a String, Instant)> {
        names.iter().filter_map(|name| {
            let at = |node: usize| self.switches.get(&(node, name.clone()))?.first().copied();
            let mut announced: Vec<Instant> = (0..3).filter_map(at).collect();
            announced.sort();
            Some((name, *announced.get(1)?))
        })
    }
}
