//! Handles hellos from Redis Sentinels, which are outside this cluster but monitor the same master.
//!
//! A hello alone changes nothing. But a Redis Sentinel may run its own failover, as a Helm chart's stop script makes the last one
//! do during a migration. The cluster adopts that failover once the promoted replica confirms it. Every node warns of each such
//! sentinel once.
//!
//! Our own hellos have different fields, so a hello in this format is foreign even if it has a member's `myid`. It then comes from
//! a Redis Sentinel that was left running when its configuration file was taken over.

use sentinel_proto::event::{Event, InstanceRef};
use sentinel_proto::hello::Hello;
use sentinel_proto::peer::Opinion;
use sentinel_proto::types::{MasterName, WallTime};

use crate::commit::Group;
use crate::decide::data::protection::promoted_by_redis_sentinel;
use crate::decide::groups::GroupsCore;
use crate::decide::groups::GroupsEffect;
use crate::time::MonoTime;

/// Whether this node must neither report the master down nor open a failover. Adopting a Redis Sentinel's promotion stays allowed.
pub(super) fn abstains(core: &GroupsCore, group: &Group, now: MonoTime, wall: WallTime) -> bool {
    core.abstains.contains(&group.name) && !has_promoted(core, group, now, wall)
}

/// Whether this node or another member abstains. The other's missing opinion is not enough with a quorum of 1.
pub(crate) fn is_left_to_them(core: &GroupsCore, group: &Group, now: MonoTime, wall: WallTime) -> bool {
    let is_abstention = |(opinion, _): &(Opinion, MonoTime)| {
        !opinion.down && opinion.flags.delays_promotion && opinion.config_epoch == group.config_epoch
    };
    let observations = core.groups.get(&group.name);
    let other_abstains =
        observations.is_some_and(|o| o.redis_sentinel.is_some() && o.opinions.values().any(is_abstention));
    (other_abstains || core.abstains.contains(&group.name)) && !has_promoted(core, group, now, wall)
}

fn has_promoted(core: &GroupsCore, group: &Group, now: MonoTime, wall: WallTime) -> bool {
    let observations = core.groups.get(&group.name);
    observations.is_some_and(|o| promoted_by_redis_sentinel(&o.view(group, now, wall)).is_some())
}

/// Takes a hello about this group. Returns whether it announces a new master, which must be judged at once:
/// writes to the old one are lost until the switch.
pub(crate) fn take_hello(
    core: &mut GroupsCore,
    name: &MasterName,
    hello: &Hello,
    now: MonoTime,
    effects: &mut Vec<GroupsEffect>,
) -> bool {
    let group = core.state.groups.get(name);
    let Some((group, observations)) = group.zip(core.groups.get_mut(name)) else {
        return false;
    };
    let sentinel = observations.redis_sentinel.get_or_insert_default();
    sentinel.heard_at = now;
    let is_switch = hello.config_epoch > group.config_epoch
        && group.replicas.contains_key(&hello.master)
        && sentinel.announced.as_ref() != Some(&hello.master);
    if is_switch {
        sentinel.announced = Some(hello.master.clone());
        observations.evaluation.invalidate();
    }
    // The text of an event is split at spaces.
    let clean = hello.address.host.bytes().all(|b| b.is_ascii_graphic());
    if clean && observations.published.note_foreign_sentinel(&hello.id) {
        let sentinel = InstanceRef::sentinel(&hello.id, &hello.address, name, &group.address);
        effects.push(GroupsEffect::Event(Event::foreign_sentinel(&sentinel)));
    }
    is_switch
}
