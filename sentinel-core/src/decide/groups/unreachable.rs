//! Counts the servers that accept no connections, to detect a mass outage. Each is normally retried ten times a second, which is
//! too expensive for hundreds.

use std::collections::BTreeMap;

use sentinel_proto::EvidenceClass;
use sentinel_proto::types::MasterName;

use super::GroupObservations;
use crate::model::instance::InstanceFacts;

/// A mass outage begins above this many servers, and ends at half as many.
const OUTAGE_SERVERS: usize = 32;

/// A server that becomes unreachable is counted at once. One that returns is noticed at the next full count.
#[derive(Debug, Default)]
pub(crate) struct Unreachable {
    servers: usize,
    are_many: bool,
}

impl Unreachable {
    pub(crate) fn are_many(&self) -> bool {
        self.are_many
    }

    pub(crate) fn note(&mut self, before: Option<&InstanceFacts>, now: &InstanceFacts) {
        if is_unreachable(now) && !before.is_some_and(is_unreachable) {
            self.servers = self.servers.saturating_add(1);
            self.are_many |= self.servers > OUTAGE_SERVERS;
        }
    }

    pub(crate) fn count(&mut self, groups: &BTreeMap<MasterName, Box<GroupObservations>>) {
        if self.servers > 0 {
            let all = groups
                .values()
                .flat_map(|observations| observations.instances.values());
            self.servers = all.filter(|facts| is_unreachable(facts)).count();
            self.are_many &= self.servers > OUTAGE_SERVERS / 2;
        }
    }
}

fn is_unreachable(facts: &InstanceFacts) -> bool {
    !facts.connected && matches!(facts.class, EvidenceClass::Refused | EvidenceClass::Unreachable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{at, name};
    use crate::time::MonoTime;

    fn refusing(port: u16) -> InstanceFacts {
        InstanceFacts {
            class: EvidenceClass::Refused,
            ..InstanceFacts::new(at(port), MonoTime(1))
        }
    }

    #[test]
    fn a_mass_outage_begins_at_once_and_ends_at_half_the_threshold() {
        let mut unreachable = Unreachable::default();
        for port in 0..32 {
            unreachable.note(None, &refusing(port));
            unreachable.note(Some(&refusing(port)), &refusing(port));
        }
        unreachable.note(None, &InstanceFacts::new(at(99), MonoTime(1)));
        assert!(!unreachable.are_many(), "not yet asked, as at a start");
        unreachable.note(None, &refusing(32));
        for (left, are_many) in [(17, true), (16, false)] {
            let observations = GroupObservations {
                instances: (0..left).map(refusing).collect(),
                ..GroupObservations::default()
            };
            unreachable.count(&[(name(), Box::new(observations))].into());
            assert_eq!(unreachable.are_many(), are_many);
        }
    }
}
