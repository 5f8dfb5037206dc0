//! How closely this node's monitors look at a group.
//!
//! A suspect group costs ten times what a healthy one does. Many are suspect at once when this node itself is late, as at a start
//! with hundreds of names, and then closer looks would make it later still: so only so many suspicions get them. What sentinels
//! agree on, and what a server itself says, always does: replicas of a master that came back empty copy that within milliseconds.

use std::collections::BTreeMap;

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::MasterName;

use super::types::{GroupSoft, GroupsEffect};
use crate::lineage::Kinship;
use crate::monitor::Attention;
use crate::replicated::Group;

/// Groups that are looked at closely on mere suspicion.
const AT_ONCE: usize = 16;

/// What the monitors were told of each group that is not calm.
#[derive(Debug, Default)]
pub(crate) struct Attended(BTreeMap<MasterName, Attention>);

impl Attended {
    /// What to tell the monitors of a group; `None` = nothing new.
    fn turn(&mut self, name: &MasterName, attention: Attention, is_certain: bool) -> Option<Attention> {
        if attention == Attention::Calm {
            return self.0.remove(name).map(|_| attention);
        }
        let told = self.0.get(name);
        let is_refused = told.is_none() && !is_certain && self.0.len() >= AT_ONCE;
        if is_refused || told == Some(&attention) {
            return None;
        }
        self.0.insert(name.clone(), attention);
        Some(attention)
    }

    /// These groups are all that there are.
    pub(crate) fn keep(&mut self, is_known: impl Fn(&MasterName) -> bool) {
        self.0.retain(|name, _| is_known(name));
    }
}

/// Judges how closely the group is to be looked at.
pub(crate) fn attend(
    name: &MasterName,
    group: &Group,
    soft: &mut GroupSoft,
    attended: &mut Attended,
    effects: &mut Vec<GroupsEffect>,
) {
    let own = soft.instances.get(&group.address);
    let is_replaced = own.is_some_and(|f| {
        let is_other = f.emptied_since.is_some() || matches!(f.kinship, Kinship::Foreign(_));
        // Somebody may have given its place to a replica, which says so when it is asked.
        is_other || f.role() == Some(ReportedRole::Replica)
    });
    let is_silent = own.is_some_and(|f| f.silent_since.is_some() || f.sdown_since.is_some());
    let others = soft.opinions.values().any(|(o, _)| o.down);
    // Only who has not judged yet is told: in these milliseconds a failover is waited for.
    let is_late = own.is_some_and(|f| f.sdown_since.is_none()) || soft.attention == Attention::Agreed;
    soft.attention = match is_silent || is_replaced || others || group.plan.is_some() {
        false => Attention::Calm,
        true if is_late && soft.reached_since.is_some() => Attention::Agreed,
        true => Attention::Suspect,
    };
    let is_agreed = group.plan.is_some() || soft.reached_since.is_some() || soft.odown_since.is_some();
    let told = attended.turn(name, soft.attention, is_agreed || is_replaced);
    effects.extend(told.map(|told| GroupsEffect::Attention(name.clone(), told)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{options, three_nodes};
    use crate::instance::InstanceFacts;
    use crate::time::MonoTime;

    fn name(n: usize) -> MasterName {
        MasterName::new(format!("m{n}")).unwrap()
    }

    #[test]
    fn a_few_suspicions_and_all_agreements_are_looked_into() {
        let mut attended = Attended::default();
        for n in 0..AT_ONCE {
            let told = attended.turn(&name(n), Attention::Suspect, false);
            assert_eq!(told, Some(Attention::Suspect));
        }
        let late = name(AT_ONCE);
        assert_eq!(attended.turn(&late, Attention::Suspect, false), None);
        let agreed = attended.turn(&late, Attention::Agreed, true);
        assert_eq!(agreed, Some(Attention::Agreed));
        assert_eq!(attended.turn(&late, Attention::Agreed, true), None, "told once");
    }

    #[test]
    fn a_master_that_came_back_empty_is_looked_into_whatever_else_is_suspect() {
        let mut attended = Attended::default();
        for n in 0..AT_ONCE {
            attended.turn(&name(n), Attention::Suspect, false);
        }
        let state = three_nodes(options());
        let group = state.groups.values().next().unwrap();
        let mut tells = |change: fn(&mut InstanceFacts)| {
            let mut facts = InstanceFacts::new(group.address.clone(), MonoTime(1));
            change(&mut facts);
            let instances = std::iter::once(facts).collect();
            let mut soft = GroupSoft {
                instances,
                ..GroupSoft::default()
            };
            let mut effects = Vec::new();
            attend(&group.name, group, &mut soft, &mut attended, &mut effects);
            effects.len()
        };
        assert_eq!(tells(|facts| facts.silent_since = Some(MonoTime(1))), 0);
        assert_eq!(tells(|facts| facts.emptied_since = Some(MonoTime(1))), 1);
    }

    #[test]
    fn who_is_calm_again_makes_room() {
        let mut attended = Attended::default();
        for n in 0..=AT_ONCE {
            attended.turn(&name(n), Attention::Suspect, false);
        }
        let last = name(AT_ONCE);
        assert_eq!(attended.turn(&last, Attention::Calm, false), None, "never told");
        let calm = attended.turn(&name(0), Attention::Calm, false);
        assert_eq!(calm, Some(Attention::Calm));
        let told = attended.turn(&last, Attention::Suspect, false);
        assert_eq!(told, Some(Attention::Suspect));
    }
}
