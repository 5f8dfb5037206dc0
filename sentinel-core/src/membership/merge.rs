//! Decides what this cluster adopts from another branch of it whose members are joining (R20 in docs/dev/MEMBERSHIP.md).
//! Two clusters are branches if an automatic recovery has left both running.
//!
//! | The other cluster has | This one |
//! |---|---|
//! | a master that it added | adds it |
//! | an option or a pause that only it changed | takes it |
//! | another address | prefers the side with `durability sync`, then the roles of the servers that have not restarted, then the higher config epoch |
//! | anything else that is newer | keeps its own, and logs what is lost |
//!
//! The master that loses is protected from being overwritten if it may have writes of its own.

use std::collections::BTreeMap;

use sentinel_proto::types::{HostPort, MasterName};

use super::mutants::{Mutant, Mutants};
use super::recovery::{Processes, Roles, real_master};
use crate::commit::merge::{Adopted, MergedMaster};
use crate::commit::options::OPTIONS;
use crate::commit::provenance::{Setting, Stamps};
use crate::commit::{Attribution, Group, OptionChange, State, Suspension};
use crate::model::history::{Lineage, Protection};

/// A Redis Sentinel that returns, too, directs clients to its old master for up to one hello period.
const JUST_STARTED_MS: u64 = 2_000;

/// One master as both clusters know it. `theirs` is the state offered by a sentinel that has left the other cluster.
pub(super) struct MasterMerge<'a> {
    pub(super) ours: &'a State,
    pub(super) theirs: &'a State,
    pub(super) their_group: &'a Group,
    /// The departed sentinel sees its master in the master role, and has been directing clients to it.
    pub(super) is_serving: bool,
    pub(super) processes: &'a Processes,
    pub(super) mutants: Mutants,
}

impl MasterMerge<'_> {
    fn our_group(&self) -> Option<&Group> {
        self.ours.groups.get(&self.their_group.name).map(|group| &**group)
    }

    /// Whether the other cluster has changed a setting since the two diverged.
    fn they_changed(&self, setting: &Setting) -> bool {
        self.their_group
            .stamps
            .get(setting)
            .is_some_and(|stamp| !self.ours.has_seen(*stamp))
    }

    /// Removing a master and monitoring it again counts as changing all its settings.
    fn we_changed(&self, setting: &Setting) -> bool {
        let stamps = [setting, &Setting::Monitor].map(|setting| self.our_group()?.stamps.get(setting));
        let is_unseen = |stamp| !self.theirs.has_seen(stamp);
        stamps.into_iter().flatten().copied().any(is_unseen)
    }

    /// Whether the other cluster has changed a setting, and this one has not since the value that the other replaced.
    fn only_they_changed(&self, setting: &Setting) -> bool {
        let name = &self.their_group.name;
        let our_stamp = |setting| self.our_group()?.stamps.get(setting);
        let is_passed =
            |setting| our_stamp(setting).is_none_or(|stamp| self.theirs.has_passed(*stamp, name, setting));
        // Their copy of our entry differs only if this cluster replaced it.
        let is_copy = our_stamp(setting).is_some_and(|stamp| {
            self.their_group.stamps.get(setting) == Some(&stamp.inherited(name, setting))
        });
        (self.they_changed(setting) || self.they_changed(&Setting::Monitor))
            && !is_copy
            && is_passed(setting)
            && is_passed(&Setting::Monitor)
    }

    fn is_paused_there(&self) -> bool {
        let departure = self.theirs.provenance.departure.as_ref();
        departure.is_some_and(|departure| departure.paused.contains(&self.their_group.name))
    }

    /// The other cluster's values of the options that differ.
    fn differing_options(&self, own: &Group) -> Vec<OptionChange> {
        let (ours, theirs) = (&own.options, &self.their_group.options);
        let renamed = ours
            .rename_commands
            .keys()
            .filter(|old| !theirs.rename_commands.contains_key(*old));
        let renamed = renamed.chain(theirs.rename_commands.keys());
        let renamed =
            renamed.map(|old| OptionChange::RenameCommand(old.clone(), old.clone()).value_in(theirs));
        let all = OPTIONS.iter().map(|row| row.value_in(theirs)).chain(renamed);
        all.filter(|change| change.value_in(ours) != *change).collect()
    }

    /// Whether the address is in question, so that the servers must be asked.
    pub(super) fn is_disputed(&self) -> bool {
        self.our_group().is_some_and(|own| {
            own.address != self.their_group.address && shares_servers(own, self.their_group)
        })
    }

    fn unchanged(&self, by: &Attribution) -> MergedMaster {
        MergedMaster {
            by: by.clone(),
            master: self.their_group.name.clone(),
            adopted: None,
            above_epoch: None,
            options: Vec::new(),
            is_paused: None,
            stamps: Stamps::default(),
            protected: BTreeMap::new(),
        }
    }

    /// Protects the master of a sentinel that arrives after the merge. The sentinels that merged may have been unable to reach it.
    pub(super) fn late_protection(&self, by: &Attribution) -> Option<MergedMaster> {
        let (own, rival) = (self.our_group()?, &self.their_group.address);
        let is_exposed = own.replicas.contains_key(rival) && !own.lineage.protected.contains_key(rival);
        (self.is_serving && is_exposed && !self.mutants.has(Mutant::MergeUnprotected)).then(|| MergedMaster {
            protected: BTreeMap::from([(rival.clone(), Protection::ManualWrites)]),
            ..self.unchanged(by)
        })
    }

    /// What is still to be taken over; `None` once that has been applied.
    pub(super) fn changes(&self, roles: &Roles, by: &Attribution) -> Option<MergedMaster> {
        let (other, stamp) = (self.their_group, |setting: Setting| {
            Some((setting.clone(), *self.their_group.stamps.get(&setting)?))
        });
        let mut merged = self.unchanged(by);
        let Some(own) = self.our_group() else {
            return self.they_changed(&Setting::Monitor).then(|| MergedMaster {
                adopted: Some(self.adopted(None)),
                above_epoch: Some(other.config_epoch),
                is_paused: self.is_paused_there().then_some(true),
                stamps: other.stamps.clone(),
                protected: other.lineage.protected.clone(),
                ..merged
            });
        };
        let unchanged = merged.clone();
        merged.options = self.differing_options(own);
        merged
            .options
            .retain(|change| self.only_they_changed(&Setting::of(change)));
        let mut combined = own.options.clone();
        merged
            .options
            .iter()
            .for_each(|change| change.apply_to(&mut combined));
        let is_conflicting = |change: &OptionChange| {
            matches!(change, OptionChange::Durability(_) | OptionChange::FenceMaster(_))
        };
        merged
            .options
            .retain(|change| !(combined.has_conflict() && is_conflicting(change)));
        merged.stamps.extend(
            merged
                .options
                .iter()
                .filter_map(|change| stamp(Setting::of(change))),
        );
        let is_paused_here = self.ours.membership.suspended.get(&own.name) == Some(&Suspension::Paused);
        if self.only_they_changed(&Setting::Pause) && is_paused_here != self.is_paused_there() {
            merged.is_paused = Some(!is_paused_here);
            merged.stamps.extend(stamp(Setting::Pause));
        }
        let is_adopted = own.address != other.address && self.theirs_wins(own, roles);
        if is_adopted {
            merged.adopted = Some(self.adopted(Some(own)));
            merged.stamps.extend(stamp(Setting::Address));
        }
        let is_above = own.config_epoch > other.config_epoch
            || own.config_epoch == other.config_epoch && own.address == other.address;
        let must_rise = is_adopted || !is_above && !self.mutants.has(Mutant::MergeKeepsEpoch);
        merged.above_epoch = must_rise.then_some(self.theirs.current_epoch.max(other.config_epoch));
        if shares_servers(own, other) {
            merged.protected = self.to_protect(own, is_adopted, roles);
        }
        (merged != unchanged).then_some(merged)
    }

    /// Whether a server runs as another process than either side has recorded.
    fn has_restarted(&self, own: &Group, server: &HostPort) -> bool {
        let run_id = self.processes.run_ids.get(server);
        let mut records = [own, self.their_group]
            .into_iter()
            .filter_map(|group| group.lineage.servers.get(server));
        records
            .any(|record| !record.run_id.is_empty() && run_id.is_some_and(|run_id| *run_id != record.run_id))
    }

    /// Whether the other cluster's master replaces ours.
    fn theirs_wins(&self, own: &Group, roles: &Roles) -> bool {
        let other = self.their_group;
        if !shares_servers(own, other) {
            return self.only_they_changed(&Setting::Address);
        }
        let departure = self.theirs.provenance.departure.as_ref();
        // `durability sync` counts only if it was enabled after the recovery, which invalidated any earlier ledger.
        let has_ledger = departure.is_some_and(|departure| departure.sync_masters.contains(&other.name))
            && self.they_changed(&Setting::of(&OptionChange::Durability(true)));
        if has_ledger != own.ledger.is_some() {
            return has_ledger;
        }
        // A restarted server has the role of its old file, which says nothing about who has served since.
        let mut roles = roles.clone();
        roles.retain(|server, _| !self.has_restarted(own, server));
        let is_confirmed = |group: &Group| real_master(group, &roles) == Some(&group.address);
        match (is_confirmed(own), is_confirmed(other)) {
            (false, false) => other.config_epoch > own.config_epoch,
            (is_ours, _) => !is_ours,
        }
    }

    fn adopted(&self, own: Option<&Group>) -> Adopted {
        let (other, own) = (
            self.their_group,
            own.filter(|own| shares_servers(own, self.their_group)),
        );
        let mut replicas: Vec<HostPort> = other.replicas.keys().cloned().collect();
        replicas.extend(
            own.into_iter()
                .flat_map(Group::servers)
                .filter(|server| !other.has_server(server))
                .cloned(),
        );
        Adopted {
            address: other.address.clone(),
            replicas,
            lineage: Lineage {
                protected: BTreeMap::new(),
                ..Lineage::clone(&other.lineage)
            },
            options: other.options.clone(),
            is_monitored_by_all: self.theirs.membership.monitored_by_all.contains(&other.name),
        }
    }

    /// The servers that either side protects, and the master that is not chosen. It may have writes of its own if it still runs as a
    /// master, or if the side that prevails knows less of it than the other. Repairs release it if it turns out to have none.
    fn to_protect(&self, own: &Group, is_adopted: bool, roles: &Roles) -> BTreeMap<HostPort, Protection> {
        let (chosen, rival, was_changed) = match is_adopted {
            true => (
                &self.their_group.address,
                &own.address,
                self.we_changed(&Setting::Address),
            ),
            false => (
                &own.address,
                &self.their_group.address,
                self.they_changed(&Setting::Address),
            ),
        };
        let recorded_at = |group: &Group| group.lineage.servers.get(rival).map(|record| record.seen);
        // Whether the losing side has the newer record of its own master.
        let has_served = (recorded_at(self.their_group) > recorded_at(own)) != is_adopted
            && recorded_at(self.their_group) != recorded_at(own);
        let uptime_ms = self.processes.uptimes_ms.get(rival);
        let has_just_started =
            self.has_restarted(own, rival) && uptime_ms.is_some_and(|ms| *ms < JUST_STARTED_MS);
        let may_have_writes = match roles.get(rival) {
            Some(Some(_)) => false,
            // It runs as a master. If it has just started, that is only the role of its file.
            Some(None) => !has_just_started || was_changed || has_served,
            None => was_changed || has_served || !is_adopted && self.is_serving,
        };
        let mut protected = self.their_group.lineage.protected.clone();
        // This cluster may have released a server that the other has not seen since.
        protected.retain(|server, _| {
            roles
                .get(server)
                .is_none_or(|follows| follows.as_ref().is_none_or(|source| source == server))
        });
        if may_have_writes && !self.mutants.has(Mutant::MergeUnprotected) {
            protected.insert(rival.clone(), Protection::ManualWrites);
        }
        match is_adopted {
            true => protected.extend(own.lineage.protected.clone()),
            false => protected.retain(|server, _| !own.lineage.protected.contains_key(server)),
        }
        protected.remove(chosen);
        protected
    }

    /// What the other cluster had that is not taken over, once [`Self::changes`] has been applied.
    pub(super) fn lost(&self) -> Vec<String> {
        let (other, name) = (self.their_group, &self.their_group.name);
        let Some(own) = self.our_group() else {
            let is_changed = other.stamps.keys().any(|setting| self.they_changed(setting));
            let text = format!("lost in a merge: the changes to {name}, because this cluster has removed it");
            return Vec::from_iter(is_changed.then_some(text));
        };
        let is_lost = |setting: &Setting| {
            self.they_changed(setting) || self.they_changed(&Setting::Monitor) || !self.we_changed(setting)
        };
        let options = self
            .differing_options(own)
            .into_iter()
            .filter(|change| is_lost(&Setting::of(change)));
        let mut lost: Vec<String> = options
            .map(|change| change.without_secret().event_text())
            .collect();
        if own.address != other.address && is_lost(&Setting::Address) {
            lost.push(format!("the master {}", other.address));
        }
        let is_paused_here = self.ours.membership.suspended.get(name) == Some(&Suspension::Paused);
        if is_paused_here != self.is_paused_there() && self.they_changed(&Setting::Pause) {
            lost.push(
                if is_paused_here {
                    "the end of the pause"
                } else {
                    "the pause"
                }
                .to_owned(),
            );
        }
        let downtimes = other
            .downtimes
            .iter()
            .filter(|(server, downtime)| own.downtimes.get(*server) != Some(*downtime));
        lost.extend(downtimes.map(|(server, _)| format!("the downtime of {server}")));
        lost.into_iter()
            .map(|what| format!("lost in a merge, for {name}: {what}"))
            .collect()
    }
}

fn shares_servers(one: &Group, other: &Group) -> bool {
    one.servers().any(|server| other.has_server(server))
}

/// The masters of ours that the other cluster has removed. They stay, because monitoring one too many does no harm.
pub(super) fn removed_there<'a>(
    ours: &'a State,
    theirs: &'a State,
    has: impl Fn(&MasterName) -> bool + 'a,
) -> impl Iterator<Item = &'a MasterName> {
    let was_known = |group: &&std::sync::Arc<Group>| {
        group
            .stamps
            .get(&Setting::Monitor)
            .is_none_or(|stamp| theirs.has_seen(*stamp))
    };
    ours.groups
        .values()
        .filter(was_known)
        .map(|group| &group.name)
        .filter(move |name| !has(name))
}

#[cfg(test)]
#[path = "merge_tests.rs"]
mod tests;
