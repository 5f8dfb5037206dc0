//! Reports, in `why`, `check` and an event, whether an option that depends on the servers is in force. Each option has a module.

mod trusted_aof;
pub(crate) mod write_fence;

use sentinel_proto::WallTime;
use sentinel_proto::event::{Event, InstanceRef};

use crate::commit::{Fence, Group, State};
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::observe::preflight::Finding;
use crate::observe::preflight::write_fence::FENCE_UNSUITABLE;

const IN_FORCE: &str = "in-force";
const PAUSING: &str = "pausing";
const CANNOT_PAUSE: &str = "cannot-pause";
const NO_MASTER: &str = "no-master";
const OFF: &str = "off";

/// The state of one of these options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Safeguard {
    /// The option's name.
    pub option: &'static str,
    /// `in-force`, `pausing`, or a stable code for why it is not in force.
    pub state: &'static str,
    /// What it does now, or why it does nothing.
    pub text: String,
    /// What to do; empty if it is in force.
    pub remedy: String,
}

impl Safeguard {
    fn new(option: &'static str, (state, text, remedy): Cause) -> Self {
        Self {
            option,
            state,
            text,
            remedy,
        }
    }

    /// Whether the option protects the group now.
    #[must_use]
    pub fn is_in_force(&self) -> bool {
        self.state == IN_FORCE || self.is_pausing()
    }

    /// Whether it is not in force, for a reason that no other part of `why` reports. `RedisSafeguardNotInForce` has the same list.
    pub(crate) fn needs_repair(&self) -> bool {
        !self.is_in_force()
            && !["not-enabled", "downtime", "manual", NO_MASTER, "no-replica"].contains(&self.state)
    }

    /// Whether this sentinel is pausing the master's writes.
    #[must_use]
    pub fn is_pausing(&self) -> bool {
        self.state == PAUSING
    }

    /// Whether the master refuses the command that it needs.
    #[must_use]
    pub fn cannot_pause(&self) -> bool {
        self.state == CANNOT_PAUSE
    }

    /// What `check` says about it, unless it is in force.
    #[must_use]
    pub fn finding(&self, group: &Group) -> Option<Finding> {
        if self.is_pausing() {
            let remedy = "repair the network. If the other hosts are really down, restart this sentinel";
            return Some(Finding::new(
                "isolated-master",
                &group.name,
                &self.text,
                "its clients wait",
                remedy,
            ));
        }
        // The other states of the default follow from what an operator has asked for.
        let is_default = self.option == write_fence::OPTION && group.options.fence == Fence::Auto;
        if is_default && ![CANNOT_PAUSE, "ending"].contains(&self.state) {
            return None;
        }
        let code = if self.state == "unsuitable" {
            FENCE_UNSUITABLE
        } else {
            "not-in-force"
        };
        let what = format!("{} is not in force: {}", self.option, self.text);
        (!self.is_in_force()).then(|| {
            Finding::new(
                code,
                &group.name,
                what,
                "the servers do not behave as the option says",
                &self.remedy,
            )
        })
    }
}

/// A state's code, description and remedy.
pub(crate) type Cause = (&'static str, String, String);

fn cause(code: &'static str, text: impl ToString, remedy: impl ToString) -> Cause {
    (code, text.to_string(), remedy.to_string())
}

fn not_enabled(state: &State, group: &Group) -> Option<Cause> {
    (!state.may_act(&group.name)).then(|| {
        cause(
            "not-enabled",
            "failover is paused or not enabled",
            format!(
                "run 'sentinelctl resume {}' if it is paused, and otherwise 'sentinelctl members'",
                group.name
            ),
        )
    })
}

/// The options that are on, or whose end is incomplete.
pub(crate) fn safeguards(
    state: &State,
    group: &Group,
    observations: &GroupObservations,
    wall: WallTime,
) -> Vec<Safeguard> {
    [
        (
            write_fence::OPTION,
            write_fence::state(state, group, observations, wall),
        ),
        (
            trusted_aof::OPTION,
            trusted_aof::state(state, group, observations),
        ),
    ]
    .into_iter()
    .filter_map(|(option, cause)| Some(Safeguard::new(option, cause?)))
    .collect()
}

/// Publishes `+safeguard` when the state of an option changes.
pub(crate) fn announce(
    state: &State,
    group: &Group,
    observations: &mut GroupObservations,
    wall: WallTime,
    effects: &mut Vec<GroupsEffect>,
) {
    let code = |cause: &Option<Cause>| cause.as_ref().map(|(code, ..)| *code);
    let mut publish = |option, cause: Option<Cause>| {
        let text = cause.map_or_else(|| OFF.to_owned(), |(code, text, _)| format!("{code}; {text}"));
        let master = InstanceRef::master(&group.name, &group.address);
        effects.push(GroupsEffect::Event(Event::safeguard(&master, option, &text)));
    };
    let is_followed =
        observations.published.has_write_fence() || write_fence::is_notable(group, observations);
    let fence = is_followed
        .then(|| write_fence::state(state, group, observations, wall))
        .flatten();
    // `+sdown` reports a missing master, which is also the state before the first probe.
    if code(&fence) != Some(NO_MASTER) && observations.published.note_write_fence(code(&fence)) {
        publish(write_fence::OPTION, fence);
    }
    let aof = trusted_aof::state(state, group, observations);
    if observations.published.note_trusted_aof(code(&aof)) {
        publish(trusted_aof::OPTION, aof);
    }
}
