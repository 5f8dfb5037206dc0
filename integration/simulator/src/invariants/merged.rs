//! Invariant: no newer change is lost when a sentinel moves to another branch, that is, a cluster with the same origin.
//!
//! Source: docs/dev/MEMBERSHIP.md, R20.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_core::commit::{Group, State};
use sentinel_proto::types::{HostPort, MasterName, PublicKey};

/// Two clusters have met once they have been able to talk for this long, which covers a period of hellos.
const MEETING_MS: u64 = 7_000;

/// Two cluster IDs and an address: the first cluster can know that the second one has its master there.
pub(crate) type Claim = (u64, u64, HostPort);

/// What one sentinel has told its clients.
#[derive(Debug)]
struct Published {
    state: Arc<State>,
    /// Every value that it has published for the options that histories change. Each change uses a unique value.
    values: BTreeSet<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Merged {
    published: BTreeMap<PublicKey, Published>,
    in_reach_ms: BTreeMap<Claim, u64>,
    /// The claims of sentinels that have joined the first cluster.
    pub(crate) joined_claims: BTreeSet<Claim>,
    /// An operator has asked to remove a master.
    pub(crate) has_removal: bool,
}

fn values(group: &Group) -> [u64; 2] {
    [group.options.down_after_ms, group.options.failover_timeout_ms]
}

impl Merged {
    /// Checks and records the state that a member publishes. `is_branch` says whether a cluster has the same origin. Returns the
    /// member's previous state, if that belonged to another branch.
    pub(crate) fn check_published(
        &mut self,
        key: PublicKey,
        state: &Arc<State>,
        is_branch: impl Fn(u64) -> bool,
    ) -> Result<Option<Arc<State>>, String> {
        let before = self
            .published
            .remove(&key)
            .filter(|before| is_branch(before.state.membership.cluster_id));
        let other = before
            .as_ref()
            .filter(|before| before.state.membership.cluster_id != state.membership.cluster_id);
        if let Some(before) = other {
            before
                .state
                .groups
                .keys()
                .try_for_each(|name| self.compare(name, before, state))?;
        }
        let other = other.map(|before| Arc::clone(&before.state));
        let mut seen = before.map(|before| before.values).unwrap_or_default();
        seen.extend(state.groups.values().flat_map(|group| values(group)));
        let state = Arc::clone(state);
        self.published.insert(key, Published { state, values: seen });
        Ok(other)
    }

    fn compare(&self, name: &MasterName, before: &Published, state: &State) -> Result<(), String> {
        let (Some(old), Some(new)) = (before.state.groups.get(name), state.groups.get(name)) else {
            return match self.has_removal {
                true => Ok(()),
                false => Err(format!("the master {name} vanished in a merge")),
            };
        };
        if new.config_epoch < old.config_epoch
            || new.config_epoch == old.config_epoch && new.address != old.address
        {
            let (from, to) = (old.config_epoch, new.config_epoch);
            return Err(format!(
                "the config epoch of {name} went from {from} to {to} in a merge"
            ));
        }
        for (old, new) in values(old)
            .into_iter()
            .zip(values(new))
            .filter(|(old, new)| new < old)
        {
            let has_lost = |state: &State, value: u64| {
                state
                    .audit
                    .entries()
                    .any(|entry| entry.summary.ends_with(&format!(" {value}")))
            };
            // Of two concurrent changes, either may win.
            let is_revert = before.values.contains(&new) && !has_lost(&before.state, new);
            if is_revert || !has_lost(state, old) {
                return Err(format!(
                    "an option of {name} went from {old} back to {new} in a merge"
                ));
            }
        }
        Ok(())
    }

    /// These claims, and no others, have been in reach for another `ms`.
    pub(crate) fn reach(&mut self, claims: &BTreeSet<Claim>, ms: u64) {
        self.in_reach_ms.retain(|claim, _| claims.contains(claim));
        for claim in claims {
            *self.in_reach_ms.entry(claim.clone()).or_default() += ms;
        }
    }

    /// The first cluster has overwritten a master that accepted writes under the second.
    pub(crate) fn overwrites(&self, claim: &Claim) -> Result<(), String> {
        match self.joined_claims.contains(claim)
            || self.in_reach_ms.get(claim).is_some_and(|ms| *ms >= MEETING_MS)
        {
            true => Err(format!(
                "group {:x} overwrote the unprotected master of {:x}",
                claim.0 >> 48,
                claim.1 >> 48
            )),
            false => Ok(()),
        }
    }
}
