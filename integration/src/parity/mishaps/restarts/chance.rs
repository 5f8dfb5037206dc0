//! Finds what a fault took away before any sentinel could keep it. Chance decides how much that is, so no verdict counts it.

use std::ops::RangeInclusive;
use std::time::Instant;

use serde_json::Value;

use super::confirmed::{Confirmed, FIRST_SAMPLED};
use super::logs;
use super::plan::{Event, Exit, Outage, Plan, Replica};
use super::timeline::History;
use crate::harness::sentinel::GROUP;
use crate::harness::time::from_unix_ms;
use crate::harness::writer::Write;
use crate::parity::mishaps::site::Site;

/// The servers that ended between being chosen and the switch to them, each with the time of its exit.
pub(super) fn ended_while_chosen(site: &Site, history: &History) -> Vec<(usize, Instant)> {
    let master = site.admin(site.roster.sentinels[0], &format!("/v1/masters/{GROUP}"));
    let master = master.unwrap_or_default();
    let exit_of_chosen = |failover: &Value| {
        let time_of = |name: &str| {
            let mut steps = failover["timeline"].as_array()?.iter();
            let offset_ms = steps.rfind(|step| step["step"] == name)?["offset_ms"].as_u64()?;
            from_unix_ms(failover["started_at"].as_u64()? + offset_ms).map(|at| history.ms(at))
        };
        let span = time_of("chosen")?..=time_of("switched").or(time_of("closed"))?;
        let (host, _) = failover["to"].as_str()?.rsplit_once(':')?;
        let is_chosen = |server: usize| site.address_of(&site.servers[server]) == host;
        let (at, server) =
            (history.exits.iter()).find(|(at, server)| span.contains(at) && is_chosen(*server))?;
        Some((*server, history.instant(*at)))
    };
    let failovers = master["history"].as_array().into_iter().flatten();
    failovers.filter_map(exit_of_chosen).collect()
}

/// If the plan begins with a power cut of the master: the time from the last sampled write that some server had afterwards, until
/// the cut. The master's last `fsync` decides how long that is.
pub(super) fn discarded_by_first_cut(
    plan: &Plan,
    history: &History,
    samples: &Confirmed,
    writes: &[Write],
) -> Option<RangeInclusive<i64>> {
    let (_, Event::Outage(outage)) = plan.events.first()? else {
        return None;
    };
    let (cut_ms, _) = *history.exits.iter().find(|(_, server)| *server == 0)?;
    let cut = history.instant(cut_ms);
    let mut sampled = writes.iter().step_by(FIRST_SAMPLED);
    let survivor = sampled.rfind(|write| write.at < cut && samples.was_seen(write.number, cut))?;
    (outage.server == 0 && outage.exit == Exit::PowerCut).then(|| history.ms(survivor.at)..=cut_ms)
}

/// If the plan begins with the master's end: the time up to which each throttled replica had its writes. The machine's load decides that.
/// A replica counts only if no sentinel can have cut its stream short.
pub(super) fn reached_over_slow_links(plan: &Plan, history: &History, logs: &[String]) -> Vec<Option<i64>> {
    let Some((_, Event::Outage(outage @ Outage { server: 0, .. }))) = plan.events.first() else {
        return Vec::new();
    };
    let reached = |(replica, log): (&Replica, &String)| {
        let (offset, has_broken) = logs::end_of_first_stream(log)?;
        (*replica == Replica::Behind && (has_broken || outage.unplugs_its_host()))
            .then(|| history.time_of_offset(offset))
    };
    plan.replicas.iter().zip(&logs[1..]).map(reached).collect()
}
