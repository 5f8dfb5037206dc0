//! Compares `sentinel-node` with Redis Sentinel while servers and hosts restart under a writing client. Redis Sentinel often keeps
//! data by doing nothing, so this searches for writes that only our faster failover loses. A second verdict needs no comparison: see
//! `confirmed.rs`.

mod chance;
mod confirmed;
mod logs;
pub mod plan;
mod set_aside;
mod timeline;
mod verdict;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::site::{Profile, Site};
use super::working_since;
use crate::harness::sentinel::{GROUP, Program};
use crate::harness::time::now;
use crate::harness::wait::wait_for_every;
use crate::harness::writer::{Write, Written};
use crate::harness::{redis, sample};
use crate::parity::MAX_EXTRA_OUTAGE;
use plan::Persistence;
pub use plan::Plan;
pub use set_aside::Outcomes;
pub use verdict::RunResult;
pub use verdict::{Comparison, Limit, compare};
use verdict::{Fate, LostWrite};

const POLL: Duration = Duration::from_millis(200);
const FORMING: Duration = Duration::from_secs(60);
/// How long Redis Sentinel gets to find a master after everything has returned.
const TIMEOUT: Duration = Duration::from_secs(45);
/// The step of `clock_step.c`.
const CLOCK_STEP_MS: u64 = 10_000;

fn profile(plan: &Plan) -> Result<Profile> {
    let persistence = match plan.persistence {
        Persistence::None => "save \"\"\n",
        Persistence::Snapshots => "",
        Persistence::AofEverysec => "appendonly yes\n",
        Persistence::AofAlways => "appendonly yes\nappendfsync always\n",
    };
    let sync_delay = if plan.syncs_at_once {
        "repl-diskless-sync-delay 0\n"
    } else {
        ""
    };
    let program = if plan.has_redis_6 {
        redis::installed("redis-6.2")?
    } else {
        redis::program()?
    };
    let debug = redis::debug_line(&program)?;
    let libraries = [
        (plan.has_power_cut(), "synced_sizes"),
        (plan.steps_clocks, "clock_step"),
    ];
    Ok(Profile {
        priorities: plan.priorities[..=plan.replicas.len()].into(),
        server_program: Some(program),
        server_libraries: libraries
            .into_iter()
            .filter_map(|(is_needed, name)| is_needed.then_some(name))
            .collect(),
        server_lines: format!("{persistence}{sync_delay}{debug}"),
        down_after_ms: plan
            .down_after_ms
            .map_or_else(|| sample::value(sample::DOWN_AFTER), Ok)?,
        failover_timeout_ms: None,
        write_every: Duration::from_millis(10),
    })
}

/// Plays a plan, and waits for the group to recover. Fails only if the steps cannot be carried out.
pub fn run(plan: &Plan, program: &Program) -> Result<RunResult> {
    let profile = profile(plan)?;
    let down_after_ms = profile.down_after_ms;
    let mut site = Site::with_profile(plan.setup, profile, program)?;
    site.start()?;
    wait_for_every(POLL, "the sentinels are ready", FORMING, || is_ready(&site))
        .and_then(|()| site.client.wait_more(200, FORMING))
        .with_context(|| site.deployment.tails(20))?;
    let (history, confirmer) = timeline::play(&mut site, plan, down_after_ms)?;

    let recovery = await_recovery(&site);
    let (confirmed, written, master) = (confirmer.finish()?, site.client.finish()?, site.master());
    let lacking =
        |server| BTreeSet::from_iter(lost(&site, &written, server).iter().map(|write| write.number));
    let lacking: Vec<_> = (0..site.servers.len()).map(lacking).collect();
    let fate = |number: &u64| match lacking[master].contains(number) {
        false => Fate::Kept,
        true if lacking.iter().all(|lost| lost.contains(number)) => Fate::Destroyed,
        true => Fate::Held,
    };
    let writes = written.acknowledged.iter();
    let lost_confirmed = lost(&site, &confirmed.written, master);
    let ended = chance::ended_while_chosen(&site, &history);
    let wrongly_lost = lost_confirmed.iter().filter_map(|write| {
        let decided = writes
            .clone()
            .find(|later| later.at > write.at && fate(&later.number) == Fate::Kept)?
            .at;
        let mut holders = confirmed.holders(write, decided);
        let has_ended = |holder: usize| {
            (ended.iter()).any(|(server, at)| *server == holder && confirmed.had_until(holder, write, *at))
        };
        holders.retain(|server| plan.priorities[*server] > 0 && !has_ended(*server));
        let lacked = |server: &usize| confirmed.lacked_an_earlier(*server, write, decided, &lost_confirmed);
        let is_on_a_fork = holders.iter().all(lacked);
        let (at, decided) = (history.ms(write.at), history.ms(decided));
        (!holders.is_empty()).then_some(LostWrite {
            at,
            decided,
            holders,
            is_on_a_fork,
        })
    });
    let logs = Vec::from_iter(site.deployment.servers.iter().map(|server| server.log()));
    let behind_ms = if plan.steps_clocks { CLOCK_STEP_MS } else { 0 };
    Ok(RunResult {
        confirmed: confirmed.written.acknowledged.len(),
        wrongly_lost: wrongly_lost.collect(),
        master,
        unsynced: chance::discarded_by_first_cut(plan, &history, &confirmed, &written.acknowledged),
        pauses: site.pauses(),
        set_aside: set_aside::outcomes(&site, &confirmed, &written.acknowledged, fate)?,
        writes: writes
            .map(|write| (history.ms(write.at), fate(&write.number)))
            .collect(),
        trouble: recovery.err().map(|error| describe(&site, &error)),
        has_outwaited_a_server: has_outwaited_a_server(&site),
        has_copied_a_restarted_master: logs.iter().any(|log| logs::was_copied_at_once(log, behind_ms)),
        has_lost_a_lone_successor: logs.iter().any(|log| logs::has_died_uncopied(log)),
        first_syncs: logs::syncs_as_first_master(&logs[0]),
        slow_progress: chance::reached_over_slow_links(plan, &history, &logs),
        history,
        folder: site.deployment.base().to_owned(),
    })
}

fn has_outwaited_a_server(site: &Site) -> bool {
    site.roster.sentinels.iter().any(|sentinel| {
        let failovers = site.admin(*sentinel, &format!("/v1/masters/{GROUP}"));
        failovers.is_ok_and(|failovers| failovers.to_string().contains("not-awaited"))
    })
}

fn await_recovery(site: &Site) -> Result<()> {
    let (returned, is_ours) = (now(), site.program.is_ours());
    let timeout = if is_ours {
        TIMEOUT + MAX_EXTRA_OUTAGE
    } else {
        TIMEOUT
    };
    wait_for_every(POLL, "the group works", timeout, || {
        working_since(site, returned)?;
        // Redis Sentinel attaches a stray replica after `failover-timeout`, which is too long to wait for.
        if is_ours { is_attached(site) } else { Ok(()) }
    })
}

/// The acknowledged writes that a server lacks; all of them if it cannot be asked.
fn lost(site: &Site, written: &Written, server: usize) -> Vec<Write> {
    let lost = (site.deployment.servers[server].client()).and_then(|mut client| written.lost(&mut client));
    lost.unwrap_or_else(|_| written.acknowledged.clone())
}

fn is_ready(site: &Site) -> Result<()> {
    let counts = format!(
        "slaves={},sentinels={}",
        site.servers.len() - 1,
        site.sentinels.len()
    );
    for (sentinel, node) in site.deployment.nodes.iter().enumerate() {
        node.check_info(GROUP, &counts)?;
        if site.program.is_ours() {
            let why = site.why(sentinel)?;
            ensure!(
                why["can_fail_over"] == true && node.members()?.count("learner") == 0,
                "{why}"
            );
        }
    }
    Ok(())
}

/// Checks that every other server replicates from the client's master.
fn is_attached(site: &Site) -> Result<()> {
    let info = site.deployment.servers[site.master()].info("replication")?;
    let online = info.values().filter(|value| value.contains("state=online"));
    ensure!(
        online.count() + 1 == site.servers.len(),
        "a server is not attached"
    );
    Ok(())
}

fn describe(site: &Site, error: &anyhow::Error) -> String {
    let why = site.why(site.roster.sentinels[0]).unwrap_or_default();
    format!("{error:#}; why: {} {}", why["summary"], why["remarks"])
}
