//! Implements `sentinel replay-switch yes`: a new `+switch-master` subscriber first receives each master's last switch.
//!
//! Otherwise a client would miss a switch between its address query and its subscription. Replayed events come from the
//! applied state, so they survive a restart. A switch committed during the subscription may be delivered twice, but is
//! never lost.

use sentinel_core::commit::{Group, Phase, Plan, State};
use sentinel_core::time::WallTime;
use sentinel_proto::{Event, HostPort, glob};

use super::hub::{Published, Subscription};

const CHANNEL: &[u8] = b"+switch-master";

/// The events to replay for a new subscription, ordered by master name.
#[must_use]
pub fn replayed(subscription: &Subscription, state: &State, at: WallTime) -> Vec<Published> {
    let matches = match subscription {
        Subscription::Channel(name) => name == CHANNEL,
        Subscription::Pattern(pattern) => glob::matches(pattern, CHANNEL),
        Subscription::RemoveChannel(_) | Subscription::RemovePattern(_) => false,
    };
    let groups = state.groups.values().filter(|_| matches);
    groups
        .filter_map(|group| {
            let (from, to) = last_switch(group)?;
            Some(Published::new(Event::switch_master(&group.name, from, to), at))
        })
        .collect()
}

/// The old and new address of the last switch, if the new one is still the master's.
fn last_switch(group: &Group) -> Option<(&HostPort, &HostPort)> {
    let closed = group.history.iter().map(|closed| &closed.plan);
    let switch = |plan: &'_ Plan| matches!(plan.phase, Phase::Switched { .. });
    let plan = closed.chain(group.plan.as_deref()).rfind(|plan| switch(plan))?;
    let to = plan
        .phase
        .replica()
        .filter(|replica| **replica == group.address)?;
    Some((&plan.old_address, to))
}
