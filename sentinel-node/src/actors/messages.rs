//! Messages between the actors of this process. Owned, and each carries what it is about.

use std::sync::Arc;

use actix::Message;
use sentinel_core::commit::State;
use sentinel_core::decide::groups::Reconf;
use sentinel_core::decide::groups::{GroupsInput, Times};
use sentinel_core::observe::monitor::{Assignment, Conditions, MonitorInput, Periods, ProbeLevel};
use sentinel_proto::event::Event;
use sentinel_proto::{HostPort, MasterName};

use crate::redis::link::{LinkHandle, LinkSettings};

/// From a command that was done to the instance.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Observed(pub MonitorInput);

/// From the supervisor: what the committed state says about the instance now.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Assign {
    /// For the core.
    pub assignment: Assignment,
    /// For the links.
    pub settings: Arc<LinkSettings>,
}

/// From the quorum actor by way of the supervisor: a reconf flag to show, `None` = none.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub struct ShowFlag(pub Option<Reconf>);

/// From the supervisor: do nothing for so long, see [`sentinel_core::observe::monitor::probe_pause_ms`].
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub struct PauseProbes(pub std::time::Duration);

/// From the supervisor: publish this hello on the instance.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct SayHello(pub Arc<str>);

/// From the supervisor: end, for good.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub struct Stop;

/// To the quorum actor.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct ToQuorum(pub GroupsInput);

/// To the quorum actor: what `SENTINEL DEBUG` has set.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Tuned(pub Times, pub Periods);

/// To the quorum actor: the link to an instance; `None` = it is gone.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LinkChanged {
    /// Group.
    pub master: MasterName,
    /// Instance.
    pub address: HostPort,
    /// Its link.
    pub link: Option<LinkHandle>,
}

/// To the supervisor.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub enum ToSupervisor {
    /// Look so closely at all instances of a group.
    ProbeLevel(MasterName, ProbeLevel),
    /// For all monitors.
    Conditions(Conditions),
    /// A link to a server of a group began or ceased to hear hellos.
    Hearing(MasterName),
    /// Publish a hello on all replicas of a group that are connected.
    Publish {
        /// The group.
        master: MasterName,
        /// The text.
        payload: Arc<str>,
        /// On the master, if there is no such replica.
        allow_master: bool,
        /// On all of them, else on one in turn.
        everywhere: bool,
        /// On the master as well.
        on_master: bool,
    },
    /// Show a reconf flag at a replica.
    ReplicaFlag(MasterName, HostPort, Option<Reconf>),
}

/// Where events go: published to subscribers and logged, in order. Never blocks.
pub type EventSink = Arc<dyn Fn(Event) + Send + Sync>;

/// From the gateway, in log order, after the view shows the state. Never dropped.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct StateApplied {
    /// Index of the entry.
    pub index: u64,
    /// State after it.
    pub state: Arc<State>,
}
