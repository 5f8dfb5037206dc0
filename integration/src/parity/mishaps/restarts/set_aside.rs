//! The third verdict: of the acknowledged writes that the last master lacks, which are in a copy that a sentinel has set aside.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::plan::{Event, Exit, Persistence, Plan, Replica};
use crate::harness::sentinel::GROUP;
use crate::parity::mishaps::site::Site;

/// How many lost writes had each outcome.
pub type Outcomes = BTreeMap<String, usize>;

/// Sorts the lost writes by what became of them.
pub(super) fn outcomes(site: &Site, plan: &Plan, lost: &BTreeSet<u64>) -> Result<Outcomes> {
    if lost.is_empty() || !site.program.is_ours() {
        return Ok(Outcomes::new());
    }
    let saved = site.set_aside_numbers()?;
    // The previous release has no such list.
    let attempts = site.admin(
        site.roster.sentinels[0],
        &format!("/v1/masters/{GROUP}/set-aside"),
    );
    let attempts = attempts.unwrap_or_default();
    let failure = (attempts.as_array().into_iter().flatten()).find_map(|attempt| attempt["reason"].as_str());
    let rest = match failure {
        Some(reason) => format!("Not saved: {reason}"),
        None if keeps_every_write_on_disk(plan) => "Not saved, although an AOF had it".to_owned(),
        None => "Not saved, in a run that erases memory or files".to_owned(),
    };
    let count = lost.intersection(&saved).count();
    let outcomes = [("In a copy".to_owned(), count), (rest, lost.len() - count)];
    Ok(outcomes.into_iter().filter(|(_, count)| *count > 0).collect())
}

/// Whether each acknowledged write stays on its server's disk until that server is overwritten.
fn keeps_every_write_on_disk(plan: &Plan) -> bool {
    let is_erasing = |(_, event): &(i64, Event)| {
        matches!(event, Event::Outage(outage) if outage.returns_empty
            || outage.exit == Exit::PowerCut && plan.persistence == Persistence::AofEverysec)
    };
    matches!(
        plan.persistence,
        Persistence::AofEverysec | Persistence::AofAlways
    ) && !plan.events.iter().any(is_erasing)
        && !plan
            .replicas
            .iter()
            .any(|replica| matches!(replica, Replica::Rewriting))
}
