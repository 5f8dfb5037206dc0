//! The third verdict: of the acknowledged writes that the last master lacks, and that a server still had when the surviving history
//! took its next write, which are in a copy that a sentinel has set aside.

use std::collections::BTreeMap;

use anyhow::Result;

use super::confirmed::{Confirmed, FIRST_SAMPLED};
use super::verdict::Fate;
use crate::harness::sentinel::GROUP;
use crate::harness::writer::Write;
use crate::parity::mishaps::site::Site;

/// How many lost writes had each outcome.
pub type Outcomes = BTreeMap<String, usize>;

/// Sorts the first client's lost writes by what became of them.
pub(super) fn outcomes(
    site: &Site,
    samples: &Confirmed,
    writes: &[Write],
    fate: impl Fn(&u64) -> Fate,
) -> Result<Outcomes> {
    let mut outcomes = Outcomes::new();
    let is_lost = |write: &Write| fate(&write.number) != Fate::Kept;
    if !writes.iter().any(is_lost) || !site.program.is_ours() {
        return Ok(outcomes);
    }
    let saved = site.set_aside_numbers()?;
    // The previous release has no such list.
    let attempts = site.admin(
        site.roster.sentinels[0],
        &format!("/v1/masters/{GROUP}/set-aside"),
    );
    let attempts = attempts.unwrap_or_default();
    let failure = (attempts.as_array().into_iter().flatten()).find_map(|attempt| attempt["reason"].as_str());
    for (index, write) in writes.iter().enumerate().filter(|(_, write)| is_lost(write)) {
        // The nearest sampled write stands for this one.
        let sampled = writes.get((index + FIRST_SAMPLED / 2) / FIRST_SAMPLED * FIRST_SAMPLED);
        let next_kept = writes[index..].iter().find(|later| !is_lost(later));
        let both = sampled.filter(|sampled| is_lost(sampled)).zip(next_kept);
        let outcome = if saved.contains(&write.number) {
            "In a copy".to_owned()
        } else if fate(&write.number) == Fate::Held {
            "On a server that was not overwritten".to_owned()
        } else if both.is_some_and(|(sampled, kept)| samples.was_seen(sampled.number, kept.at)) {
            format!(
                "Overwritten without a copy ({})",
                failure.unwrap_or("no attempt failed")
            )
        } else {
            "Already gone".to_owned()
        };
        *outcomes.entry(outcome).or_default() += 1;
    }
    Ok(outcomes)
}
