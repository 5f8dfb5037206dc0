//! Whether an id that a promoted server shows may be that of somebody else's server, which it had copied.

use sentinel_proto::evidence::EvidenceClass;
use sentinel_proto::types::{HostPort, WallTime};

use super::lineage::is_sound;
use crate::data::Standing;
use crate::groups::GroupSoft;
use crate::instance::InstanceFacts;
use crate::lineage::Kinship;
use crate::replicated::{Group, Plan};
use crate::time::MonoTime;

/// Whether somebody else's server is at an address of the group's, or was when it was replaced.
pub(crate) fn has_stranger(group: &Group, soft: &GroupSoft, now: MonoTime, wall: WallTime) -> bool {
    let room = soft.room(group, now, wall);
    let facts = |address: &HostPort| soft.instances.get(address);
    let is_foreign = |address: &HostPort| {
        let looks_foreign = |f: &InstanceFacts| matches!(f.kinship, Kinship::Foreign(_));
        room.server(address).standing == Standing::Foreign || facts(address).is_some_and(looks_foreign)
    };
    // Nobody here knows who answers there: it is cut off, or the switch has just closed its connections.
    let is_unread = |address: &HostPort| {
        let may_answer = facts(address).is_some_and(|f| f.class != EvidenceClass::Refused);
        may_answer && room.server(address).standing == Standing::Unread
    };
    // The master has its data from whom it followed before.
    let promoted = facts(&group.address).and_then(|f| f.shown.as_ref());
    let source = promoted.and_then(|shown| shown.followed());
    // The same evidence speaks of a master that came back with less than its replicas have. That one can be seen to be ours.
    let is_cleared = |plan: &Plan| {
        let facts = soft.instances.get(&plan.old_address);
        let shown = facts.filter(|f| is_sound(f)).and_then(|f| f.shown.as_ref());
        shown
            .filter(|shown| shown.at >= soft.config_since)
            .is_some_and(|shown| {
                let asked_ms = now.ms_since(shown.all_at);
                // Whole seconds, rounded down: a master is replaced a moment after it came back.
                let up_ms = shown
                    .uptime_s
                    .map(|s| s.saturating_add(1).saturating_mul(1_000).saturating_add(asked_ms));
                up_ms.is_some_and(|up_ms| up_ms > plan.age_ms(wall)) && !is_foreign(&plan.old_address)
            })
    };
    let was_foreign = |plan: &&Plan| plan.evidence.iter().any(|n| n.class == EvidenceClass::Foreign);
    let replaced = room.last_switch().filter(was_foreign);
    replaced.is_some_and(|plan| !is_cleared(plan))
        || room
            .last_switch()
            .is_some_and(|plan| is_unread(&plan.old_address))
        || source.is_some_and(is_unread)
        || soft.instances.values().any(|facts| is_foreign(&facts.address))
}
