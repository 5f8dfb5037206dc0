//! Saying which servers are left alone for what they hold: `+data-held`, and `-data-held` when that is over.

use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::types::HostPort;

use super::need::Need;
use crate::groups::execution::{Held, Scene, wake_at};
use crate::groups::{GroupSoft, GroupsEffect};
use crate::time::MonoTime;

/// What is held for this long is said.
const SAID_AFTER_MS: u64 = 1_000;

/// Says of each server that begins or ceases to be left alone for what it holds.
pub(super) fn announce_held(
    soft: &mut GroupSoft,
    scene: &Scene<'_>,
    needs: &[(HostPort, Need)],
    effects: &mut Vec<GroupsEffect>,
) {
    for (replica, need) in needs {
        let instance = InstanceRef::replica(replica, scene.name, &scene.group.address);
        match need {
            Need::Held(why) => {
                if is_to_be_said(soft, replica, scene.now) {
                    let event = Event::data_held(&instance, why);
                    effects.push(GroupsEffect::Event(event));
                }
            }
            // Whether it is over is not known.
            Need::Unknown | Need::Loading => {}
            _ => {
                if soft.work.held.remove(replica).is_some_and(|held| held.is_said) {
                    let event = Event::about(EventName::DataHeldEnd, &instance);
                    effects.push(GroupsEffect::Event(event));
                }
            }
        }
    }
}

/// Right after a switch, or a start, the next report may say otherwise: only what lasts is said, once.
fn is_to_be_said(soft: &mut GroupSoft, replica: &HostPort, now: MonoTime) -> bool {
    let new = Held {
        since: now,
        is_said: false,
    };
    let held = soft.work.held.entry(replica.clone()).or_insert(new);

    let at = held.since.plus(SAID_AFTER_MS);
    let is_due = !held.is_said && now >= at;
    held.is_said |= is_due;
    if now < at {
        wake_at(soft, at);
    }
    is_due
}
