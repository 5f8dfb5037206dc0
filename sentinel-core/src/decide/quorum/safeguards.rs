//! Reports whether the options `fence-isolated-master` and `trust-aof` are in force, and why not.

use sentinel_proto::event::{Event, InstanceRef};

use crate::commit::{Group, State};
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::observe::preflight::Finding;
use crate::observe::preflight::safeguards::{AofDoubt, FENCE_UNSUITABLE};

const FENCE: &str = "fence-isolated-master";
const TRUST_AOF: &str = "trust-aof";
const IN_FORCE: &str = "in-force";
const NO_MASTER: &str = "no-master";
const OFF: &str = "off";

/// The state of one of these options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Safeguard {
    /// The option's name.
    pub option: &'static str,
    /// `in-force`, or a stable code for why it is not.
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
        self.state == IN_FORCE
    }

    /// What `check` says about it, unless it is in force.
    #[must_use]
    pub fn finding(&self, group: &Group) -> Option<Finding> {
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
type Cause = (&'static str, String, String);

fn cause(code: &'static str, text: impl ToString, remedy: impl ToString) -> Cause {
    (code, text.to_string(), remedy.to_string())
}

/// The options that are on, or whose end is incomplete.
pub(crate) fn safeguards(state: &State, group: &Group, observations: &GroupObservations) -> Vec<Safeguard> {
    let general = || match state.supports_safeguards() {
        false => Some(cause(
            "old-member",
            "a sentinel runs an earlier version",
            "upgrade it",
        )),
        true => (!state.may_act(&group.name)).then(|| {
            cause(
                "not-enabled",
                "failover is paused or not enabled",
                format!(
                    "run 'sentinel-node resume {}' if it is paused, and otherwise 'sentinel-node members'",
                    group.name
                ),
            )
        }),
    };
    let fence = match group.options.fences_master {
        true => Some(general().unwrap_or_else(|| fence(group, observations))),
        false => group.servers_to_unfence().next().map(|server| {
            cause(
                "ending",
                format!("it is off, but {server} may still have min-replicas-to-write 1"),
                "make that server reachable, and allow config|set and config|rewrite",
            )
        }),
    };
    let aof = group
        .options
        .trusts_aof
        .then(|| general().unwrap_or_else(|| aof(group, observations)));
    [(FENCE, fence), (TRUST_AOF, aof)]
        .into_iter()
        .filter_map(|(option, cause)| Some(Safeguard::new(option, cause?)))
        .collect()
}

fn fence(group: &Group, observations: &GroupObservations) -> Cause {
    let master = observations
        .instances
        .get(&group.address)
        .filter(|facts| facts.sdown_since.is_none());
    let fault = observations
        .surveyed
        .findings
        .iter()
        .find(|finding| finding.code == FENCE_UNSUITABLE);
    let answers = |replica| {
        observations
            .instances
            .get(replica)
            .is_none_or(|facts| facts.sdown_since.is_none())
    };
    match (fault, master.and_then(|facts| facts.snapshot.as_deref())) {
        (Some(fault), _) => cause(
            "unsuitable",
            format!("{}: {}", fault.about, fault.what),
            &fault.remedy,
        ),
        (None, None) => cause(
            NO_MASTER,
            "the master does not answer",
            "wait for the failover, or start it",
        ),
        (None, Some(master)) if master.has_write_fence && !group.replicas.keys().any(answers) => cause(
            IN_FORCE,
            "no replica answers, so the master refuses writes until one returns, or most sentinels lower the fence",
            "",
        ),
        (None, Some(master)) if master.has_write_fence => {
            cause(IN_FORCE, "the master stops taking writes if it is cut off", "")
        }
        (None, Some(_)) => cause(
            "no-replica",
            "the master has no current replica, so it takes writes alone",
            "attach a replica, or end its downtime",
        ),
    }
}

fn aof(group: &Group, observations: &GroupObservations) -> Cause {
    match (
        &group.ledger,
        observations.surveyed.aof_doubt.unwrap_or(AofDoubt::Unchecked),
    ) {
        (None, _) => cause("not-sync", "durability sync is not in force", "enable it"),
        (Some(ledger), _) if ledger.is_aof_trusted => cause(
            IN_FORCE,
            "the group resumes from the master's AOF after a power cut",
            "",
        ),
        (_, doubt @ AofDoubt::Settings) => cause("weak-persistence", doubt, "set these on every server"),
        (_, doubt @ AofDoubt::Rewrite) => cause(
            "rewriting",
            doubt,
            "wait, or repair its disk and run BGREWRITEAOF",
        ),
        (_, doubt @ AofDoubt::Unchecked) => cause("unchecked", doubt, "wait a few seconds"),
    }
}

/// Publishes `+safeguard` when the state of an option changes.
pub(crate) fn announce(
    state: &State,
    group: &Group,
    observations: &mut GroupObservations,
    effects: &mut Vec<GroupsEffect>,
) {
    let all = safeguards(state, group, observations);
    for (index, option) in [FENCE, TRUST_AOF].into_iter().enumerate() {
        let safeguard = all.iter().find(|safeguard| safeguard.option == option);
        let state = safeguard.map(|safeguard| safeguard.state);
        // `+sdown` reports that, and it is also the state before the first probe.
        if state != Some(NO_MASTER) && observations.published.note_safeguard(index, state) {
            let text = safeguard.map_or_else(
                || OFF.to_owned(),
                |safeguard| format!("{}; {}", safeguard.state, safeguard.text),
            );
            effects.push(GroupsEffect::Event(Event::safeguard(
                &InstanceRef::master(&group.name, &group.address),
                option,
                &text,
            )));
        }
    }
}
