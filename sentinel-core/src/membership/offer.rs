//! Sends the state of this sentinel's former cluster to the cluster that it is about to join, to be merged there. This is the sending
//! side of R20 in docs/dev/MEMBERSHIP.md.
//!
//! Until then the sentinel keeps reporting its own masters, so no client sees an older address or a lower epoch from it.

use std::sync::Arc;

use sentinel_proto::peer::Statement;
use sentinel_proto::types::PublicKey;

use super::MERGE_MS;
use super::knowledge::Knowledge;
use super::mutants::Mutant;
use super::output::Output;
use super::types::Effect;
use crate::commit::{Group, State};
use crate::time::MonoTime;

/// An offer is repeated this often.
pub(super) const REPEAT_MS: u64 = 1_000;
/// The masters in one part, which must fit into a frame from a sentinel that is not a member.
const MASTERS_PER_PART: usize = 64;

/// Part of a departed sentinel's settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// Its number, from 0.
    pub part: u32,
    /// No part follows.
    pub is_last: bool,
    /// The settings, with some of their masters.
    pub state: Arc<State>,
}

/// The progress of the hand-over to one cluster.
#[derive(Debug, Default)]
pub(super) struct Offering {
    cluster_id: u64,
    /// Since when that cluster has had a Raft leader, or when it last acknowledged a part.
    since: Option<MonoTime>,
    /// The Raft leader to which the current part was last sent, and when.
    sent: Option<(PublicKey, MonoTime)>,
    /// The first part that is not acknowledged, or `u32::MAX` once the hand-over is given up.
    part: u32,
}

impl Offering {
    /// Returns whether this node may ask to join the cluster of `target`.
    pub(super) fn step(&mut self, known: &Knowledge, target: &Statement, out: &mut Output<'_>) -> bool {
        let (settings, now) = (&known.local.settings, out.now);
        if settings.provenance.departure.is_none() || known.mutants.has(Mutant::NoMerge) {
            return true;
        }
        if self.cluster_id != target.cluster_id {
            *self = Self {
                cluster_id: target.cluster_id,
                ..Self::default()
            };
        }
        let Some(offer) = part_of(settings, self.part) else {
            return true;
        };
        let raft_leader = known.trusted(now).find(|(_, peer)| {
            peer.statement.cluster_id == target.cluster_id
                && peer
                    .statement
                    .cluster
                    .as_ref()
                    .is_some_and(|cluster| cluster.is_leader)
        });
        let is_led = raft_leader.is_some() || super::succession::has_leader(target);
        let since = *self.since.insert(self.since.filter(|_| is_led).unwrap_or(now));
        if now.ms_since(since) >= MERGE_MS {
            out.log(format!(
                "Cluster {:016x} has not merged the state of this sentinel's former cluster. Check its masters and their options, \
                 because changes since the two parted are lost",
                target.cluster_id
            ));
            self.part = u32::MAX;
            return true;
        }
        if let Some((key, _)) =
            raft_leader.filter(|_| self.sent.is_none_or(|(_, at)| now.ms_since(at) >= REPEAT_MS))
        {
            self.sent = Some((key, now));
            out.push(Effect::Offer(key, offer));
        }
        false
    }

    pub(super) fn acknowledge(&mut self, by: PublicKey, part: u32) {
        if part == self.part && self.sent.take_if(|(to, _)| *to == by).is_some() {
            (self.part, self.since) = (part.saturating_add(1), None);
        }
    }
}

/// A state without masters still has one part.
fn part_of(settings: &State, part: u32) -> Option<Offer> {
    let first = usize::try_from(part).ok()?.checked_mul(MASTERS_PER_PART)?;
    let without_history = |group: &Arc<Group>| Group {
        history: Default::default(),
        ..Group::clone(group)
    };
    let groups = settings.groups.values().skip(first).take(MASTERS_PER_PART);
    (part == 0 || first < settings.groups.len()).then(|| Offer {
        part,
        is_last: first.saturating_add(MASTERS_PER_PART) >= settings.groups.len(),
        state: Arc::new(State {
            groups: groups
                .map(|group| (group.name.clone(), Arc::new(without_history(group))))
                .collect(),
            audit: Arc::default(),
            ..State::clone(settings)
        }),
    })
}
