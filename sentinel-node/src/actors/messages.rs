//! The messages that the actors exchange. Each message owns its data.

use std::sync::Arc;

use actix::Message;
use sentinel_core::commit::State;
use sentinel_core::decide::groups::Reconf;
use sentinel_core::decide::groups::{GroupsInput, Times};
use sentinel_core::observe::monitor::{Assignment, Conditions, MonitorInput, Periods, ProbeLevel};
use sentinel_proto::event::Event;
use sentinel_proto::{HostPort, MasterName};

use crate::redis::link::{LinkHandle, LinkSettings};

/// To a monitor: an observation made while sending a command to its server.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Observed(pub MonitorInput);

/// From the supervisor: what the committed state says about the instance now.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Assign {
    /// The monitor core's assignment.
    pub assignment: Assignment,
    /// The connection settings.
    pub settings: Arc<LinkSettings>,
}

/// From the quorum actor, through the supervisor: sets or clears the replica's `reconf_*` flag.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub struct SetReconfFlag(pub Option<Reconf>);

/// From the quorum actor, through the supervisor: sends `CLIENT PAUSE WRITE` for this many milliseconds.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub struct PauseWrites(pub u64);

/// From the supervisor: pause for this long. See [`sentinel_core::observe::monitor::probe_pause_ms`].
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub struct PauseProbes(pub std::time::Duration);

/// From the supervisor: publish this hello on the instance.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct PublishHello(pub Arc<str>);

/// From the supervisor: stop the monitor.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub struct Stop;

/// An input for the quorum actor.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct ToQuorum(pub GroupsInput);

/// To the quorum actor: what `SENTINEL DEBUG` has set.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct SetTimers(pub Times, pub Periods);

/// To the quorum actor: a server's link was created or removed.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LinkChanged {
    /// The server's group.
    pub master: MasterName,
    /// The server's address.
    pub address: HostPort,
    /// The new link, or `None` if it was removed.
    pub link: Option<LinkHandle>,
}

/// A request to the supervisor.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub enum ToSupervisor {
    /// Sets how closely a group's servers are probed.
    ProbeLevel(MasterName, ProbeLevel),
    /// Updates the node-wide conditions in all monitors.
    Conditions(Conditions),
    /// One of the group's links started or stopped receiving hellos.
    ReceptionChanged(MasterName),
    /// Publishes a hello on the group's connected replicas.
    Publish {
        /// The group.
        master: MasterName,
        /// The text.
        payload: Arc<str>,
        /// Fall back to the master if no replica is connected.
        master_as_fallback: bool,
        /// Publish on every replica, instead of one in round-robin order.
        everywhere: bool,
        /// Publish on the master as well.
        on_master: bool,
    },
    /// Pauses the writes of a server.
    PauseWrites(MasterName, HostPort, PauseWrites),
    /// Sets or clears a replica's `reconf_*` flag.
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
