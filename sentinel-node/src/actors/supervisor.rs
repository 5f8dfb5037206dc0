//! Starts and stops one monitor per Redis server as the committed topology changes, and routes messages to the monitors.
//!
//! * This node monitors only the masters in its configuration file, and those that every member monitors.
//! * When the node changes cluster, a master with the same name keeps its monitors.
//!
//! Applied states are never dropped, because the gateway awaits delivery. A panic anywhere aborts the process
//! (see `main.rs`), so there is nothing to restart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::SendError;
use actix::{Actor, Addr, AsyncContext as _, Context, Handler, Recipient};
use arc_swap::ArcSwap;
use futures::FutureExt;
use sentinel_core::commit::{Group, Plan, State};
use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::observe::delegation::{changed_groups, monitors_here};
use sentinel_core::observe::monitor::{
    Assignment, Conditions, MonitorCore, MonitorInput, ProbeLevel, probe_pause_ms,
};
use sentinel_proto::event::{Event, InstanceRef};
use sentinel_proto::info::ReportedRole;
use sentinel_proto::{EvidenceClass, HostPort, MasterName};
use tokio::runtime::Handle;

use super::hellos::{HelloServer, publish_targets, subscription_target};
use super::messages::{
    Assign, LinkChanged, Observed, PauseProbes, PublishHello, SetReconfFlag, StateApplied, Stop, ToQuorum,
    ToSupervisor,
};
use super::monitor::{Monitor, MonitorPorts, instance_view};
use crate::clock::SharedClock;
use crate::net::outgoing::Outgoing;
use crate::redis::hello::{HelloPort, HelloSink};
use crate::redis::hello_link::{HelloLink, OnFailure, publish_once};
use crate::redis::link::{Deliver, LinkHandle, LinkPorts, LinkSettings};
use crate::views::counters::Mailbox;
use crate::views::view::{InstanceKey, InstanceView, NodeView};

/// Mailbox capacity.
pub const MAILBOX: usize = 8192;
/// The time allowed to connect to a master's replicas. Until it has passed, hellos do not fall back to the master.
const REPLICA_CONNECT_MS: u64 = 2_000;
/// While no replica has been tried, the time allowed is at least this much per master, because startup slows with their number.
const STARTUP_MS_PER_MASTER: u64 = 15;

/// What the supervisor needs to start monitors.
pub struct SupervisorParts {
    /// Clock of the process.
    pub clock: SharedClock,
    /// Runtime of the links' tasks.
    pub runtime: Handle,
    /// Snapshots.
    pub view: Arc<NodeView>,
    /// Where monitors report.
    pub ports: Arc<MonitorPorts>,
    /// Receives each server's link, over which operations are sent.
    pub links: Recipient<LinkChanged>,
    /// Source address and TLS of the links.
    pub outgoing: Outgoing,
    /// Receives incoming hellos, and the results of publishing this node's own.
    pub hellos: HelloSink,
}

struct Child {
    monitor: Addr<Monitor>,
    link: LinkHandle,
    assignment: Assignment,
    settings: Arc<LinkSettings>,
    /// Distinguishes the group from an earlier one with the same name that was removed.
    incarnation: u64,
    /// Where the monitor publishes its snapshot.
    snapshot: Arc<ArcSwap<InstanceView>>,
}

impl Child {
    fn assign(&self) {
        let (assignment, settings) = (self.assignment.clone(), Arc::clone(&self.settings));
        deliver(&self.monitor, Assign { assignment, settings });
    }
}

/// The actor that owns the monitors.
pub struct Supervisor {
    parts: SupervisorParts,
    state: Arc<State>,
    /// Boxed, because the map also allocates its unused slots.
    children: BTreeMap<InstanceKey, Box<Child>>,
    probe_level: BTreeMap<MasterName, ProbeLevel>,
    conditions: Conditions,
    /// The sequence number of the most recently added group.
    last_group_number: u32,
    /// Hellos published per group, which selects the next replica in round-robin order.
    hello_counts: BTreeMap<MasterName, usize>,
    /// Dedicated hello subscriptions, for groups whose probe connections cannot receive hellos.
    hello_links: BTreeMap<MasterName, HelloLink>,
    /// Subscriptions at the addresses of [`Self::unmonitored_servers`].
    unmonitored_links: BTreeMap<MasterName, BTreeMap<HostPort, HelloLink>>,
    /// This actor's address, for its links. Set when the actor starts.
    me: Option<Recipient<ToSupervisor>>,
}

impl Supervisor {
    /// A supervisor without children; they come with the first applied state.
    #[must_use]
    pub fn new(parts: SupervisorParts) -> Self {
        Self {
            parts,
            state: Arc::default(),
            children: BTreeMap::new(),
            probe_level: BTreeMap::new(),
            conditions: Conditions::default(),
            last_group_number: 0,
            hello_counts: BTreeMap::new(),
            hello_links: BTreeMap::new(),
            unmonitored_links: BTreeMap::new(),
            me: None,
        }
    }

    fn apply_state(&mut self, state: Arc<State>) {
        let before = std::mem::replace(&mut self.state, Arc::clone(&state));
        if before.membership.cluster_id != state.membership.cluster_id {
            self.adopt_incarnations(&state);
        }
        let changed = changed_groups(&before, &state);
        let edited = self.parts.view.edited_addresses.load();
        self.unmonitored_links.retain(|name, _| edited.contains_key(name));
        let mut any_started = false;
        for group in &changed {
            self.pause_probes(group, &before);
            any_started |= self.reconcile(group);
        }
        let (was, is) = (&before.membership.enabled, &state.membership.enabled);
        for group in is
            .symmetric_difference(was)
            .filter_map(|name| state.groups.get(name))
        {
            any_started |= self.reconcile(group);
        }
        let added = changed
            .iter()
            .filter(|group| !before.groups.contains_key(&group.name));
        let removed: Vec<&MasterName> = match before.groups.len().saturating_add(added.count()) {
            count if count == state.groups.len() => Vec::new(),
            _ => {
                let names = before.groups.keys();
                names.filter(|name| !state.groups.contains_key(name)).collect()
            }
        };
        let me = self.parts.view.node();
        let mut gone = Vec::new();
        for name in changed.iter().map(|group| &group.name).chain(removed) {
            let stays = |(name, address): &InstanceKey, child: &Child| {
                monitors_here(&state, me, name) && belongs(&state, name, address, child.incarnation)
            };
            gone.extend(
                self.children_of(name)
                    .filter(|(key, child)| !stays(key, child))
                    .map(|(key, _)| key.clone()),
            );
            if !state.groups.contains_key(name) {
                self.probe_level.remove(name);
                self.hello_counts.remove(name);
                self.hello_links.remove(name);
            }
        }
        for key in &gone {
            self.stop(key);
        }
        if any_started || !gone.is_empty() {
            let children = self.children.iter();
            let cells = children.map(|(key, child)| (key.clone(), Arc::clone(&child.snapshot)));
            self.parts.view.instances.store(Arc::new(cells.collect()));
        }
    }

    fn children_of<'a>(
        &'a self,
        name: &'a MasterName,
    ) -> impl Iterator<Item = (&'a InstanceKey, &'a Box<Child>)> {
        let first = (name.clone(), HostPort::new("", 0));
        self.children
            .range(first..)
            .take_while(move |((of, _), _)| of == name)
    }

    /// Pauses the group's probes once, when a planned failover starts.
    fn pause_probes(&self, group: &Group, before: &State) {
        let pauses_writes = |group: &Group| group.plan.as_deref().is_some_and(Plan::pauses_writes);
        if pauses_writes(group)
            && !before
                .groups
                .get(&group.name)
                .is_some_and(|group| pauses_writes(group))
        {
            let time = Duration::from_millis(probe_pause_ms(group.options.down_after_ms));
            self.children_of(&group.name)
                .for_each(|(_, child)| deliver(&child.monitor, PauseProbes(time)));
        }
    }

    /// Keeps the monitors across a change of cluster: the incarnation numbers differ, but the servers are the same.
    fn adopt_incarnations(&mut self, state: &State) {
        for ((name, _), child) in &mut self.children {
            if let Some(group) = state.groups.get(name) {
                child.incarnation = group.incarnation;
            }
        }
    }

    /// Starts or updates the monitors of a group, if this node monitors it. Returns whether any was started.
    fn reconcile(&mut self, group: &Group) -> bool {
        let mut started = false;
        if !monitors_here(&self.state, self.parts.view.node(), &group.name) {
            return false;
        }
        let members = Arc::new(group.addresses());
        let number = self.number_of(&group.name);
        for address in members.iter() {
            let key = (group.name.clone(), address.clone());
            let assignment = self.assignment((group, number), &members, address);
            let settings = self.settings(group, address.clone());
            match self.children.get_mut(&key) {
                Some(child) if child.incarnation == group.incarnation => {
                    if child.assignment != assignment || *child.settings != settings {
                        child.assignment = assignment;
                        if *child.settings != settings {
                            child.settings = Arc::new(settings);
                        }
                        child.assign();
                    }
                }
                _ => {
                    self.stop(&key);
                    self.start(key, group.incarnation, assignment, settings);
                    started = true;
                }
            }
        }
        self.update_hello_link(group);
        started
    }

    fn number_of(&mut self, name: &MasterName) -> u32 {
        let known = self.children_of(name).next();
        known
            .map(|(_, child)| child.assignment.number)
            .unwrap_or_else(|| {
                self.last_group_number = self.last_group_number.wrapping_add(1);
                self.last_group_number
            })
    }

    /// Keeps a dedicated subscription while none of the group's probe connections receives hellos.
    fn update_hello_link(&mut self, group: &Group) {
        let name = &group.name;
        let current = self.hello_links.get(name);
        let servers = self.hello_servers(group);
        let Some(server) = subscription_target(&servers, current.map(HelloLink::address)) else {
            self.hello_links.remove(name);
            return;
        };
        let settings = self.settings(group, server.address.clone());
        if current.is_some_and(|listener| listener.uses(&settings)) {
            return;
        }
        let instance = if server.is_master {
            InstanceRef::master(name, &server.address)
        } else {
            InstanceRef::replica(&server.address, name, &group.address)
        };
        let events = Arc::clone(&self.parts.ports.events);
        let failed: OnFailure = Arc::new(move |why| events(Event::link_failed(&instance, true, why)));
        let sink = Arc::clone(&self.parts.hellos);
        let listener = HelloLink::start(settings, name.clone(), &self.parts.runtime, sink, failed);
        self.hello_links.insert(name.clone(), listener);
    }

    /// Publishes on one connected replica in rotation, or on all if `everywhere`. Sentinels use all while they look
    /// for each other. They then add isolated servers, and also the master (`on_master`) once that search has stalled.
    ///
    /// `master_as_fallback` allows the master when no replica is connected. It is false during a failover, which also rules out
    /// those additions: a `PUBLISH` on a master would advance its replication offset.
    fn publish_hello(
        &mut self,
        group: &Group,
        payload: &Arc<str>,
        master_as_fallback: bool,
        (everywhere, on_master): (bool, bool),
    ) {
        let everywhere = everywhere && self.conditions.sends_hellos_everywhere();
        let mut servers = self.hello_servers(group);
        // Skip the servers of another deployment, whose sentinels would take the hello for a claim to them. A new sentinel is
        // exempt: its file may be wrong, and those sentinels can report that only after receiving its hello.
        let is_new = group.lineage.chain.is_empty() && self.parts.view.state.load().is_unjoined();
        servers.retain(|server| is_new || !self.parts.view.is_foreign(&group.name, &server.address));
        let is_added = |server: &&HelloServer| server.is_isolated || on_master && server.is_master;
        let mut all: Vec<&HelloServer> = publish_targets(&servers, master_as_fallback).collect();
        for server in servers
            .iter()
            .filter(|server| everywhere && master_as_fallback && server.connected)
            .filter(is_added)
        {
            if all.iter().all(|other| other.address != server.address) {
                all.push(server);
            }
        }
        let turn = self.hello_counts.entry(group.name.clone()).or_default();
        *turn = turn.wrapping_add(1);
        let one = turn.checked_rem(all.len()).unwrap_or(0);
        let chosen = all.into_iter().enumerate();
        for (_, server) in chosen.filter(|(at, _)| everywhere || *at == one) {
            let key = (group.name.clone(), server.address.clone());
            let Some(child) = self.children.get(&key) else {
                continue;
            };
            if server.is_master {
                child.link.publish(Arc::clone(payload));
            } else {
                // Dropped if the mailbox is full, because the next hello repeats it.
                let _ = child.monitor.try_send(PublishHello(Arc::clone(payload)));
            }
        }
    }

    /// The addresses without a monitor at which hellos are exchanged too, because the sentinels may meet nowhere else.
    ///
    /// One is the file's edited address, for when all hosts have moved. The others are the new replicas that a member cannot record
    /// without a majority, while its pause holds every `PUBLISH` on the master.
    fn unmonitored_servers(&self, group: &Group) -> Vec<HostPort> {
        let view = &self.parts.view;
        let mut servers = Vec::from_iter(view.edited_addresses.load().get(&group.name).cloned());
        if self.state.may_act(&group.name)
            && !view.has_majority()
            && let Some(observed) = view.groups.load().get(&group.name)
        {
            servers.extend(observed.load().unrecorded_replicas.iter().cloned());
        }
        servers.retain(|server| !group.has_server(server));
        servers
    }

    fn exchange_hellos_unmonitored(&mut self, group: &Group, payload: &Arc<str>) {
        let mut before = self.unmonitored_links.remove(&group.name).unwrap_or_default();
        let SupervisorParts { runtime, hellos, .. } = &self.parts;
        let links = self.unmonitored_servers(group).into_iter().map(|address| {
            let settings = self.settings(group, address.clone());
            let link = before.remove(&address).unwrap_or_else(|| {
                let (name, on_failure) = (group.name.clone(), Arc::new(|_: &str| ()));
                HelloLink::start(settings.clone(), name, runtime, Arc::clone(hellos), on_failure)
            });
            runtime.spawn(publish_once(settings, Arc::clone(payload)));
            (address, link)
        });
        let links: BTreeMap<HostPort, HelloLink> = links.collect();
        if !links.is_empty() {
            self.unmonitored_links.insert(group.name.clone(), links);
        }
    }

    /// The servers of a group, the master first.
    fn hello_servers(&self, group: &Group) -> Vec<HelloServer> {
        let addresses = group.servers();
        let now = self.parts.clock.mono();
        let was_tried = |replica: &HostPort| {
            let child = self.children.get(&(group.name.clone(), replica.clone()));
            child.is_some_and(|child| child.snapshot.load().class != EvidenceClass::Unknown)
        };
        let masters = u64::try_from(self.state.groups.len()).unwrap_or(u64::MAX);
        let grace_ms = match group.replicas.keys().any(was_tried) {
            true => REPLICA_CONNECT_MS,
            false => REPLICA_CONNECT_MS.max(masters.saturating_mul(STARTUP_MS_PER_MASTER)),
        };
        let server = |address: &HostPort| {
            let key = (group.name.clone(), address.clone());
            let child = self.children.get(&key)?;
            let view = child.snapshot.load();
            Some(HelloServer {
                address: address.clone(),
                is_master: *address == group.address,
                // A suspect master gets no hello, because the link would have to wait for its reply.
                connected: view.connected
                    && (*address != group.address || view.class == EvidenceClass::Alive),
                reports_replica: view.role == ReportedRole::Replica && view.follows.is_some(),
                replicas_known: view
                    .info_text
                    .as_ref()
                    .is_some_and(|info| now.ms_since(view.role_since) >= grace_ms || info.has_no_replicas()),
                is_isolated: match view.role {
                    ReportedRole::Master => {
                        view.info_text.as_ref().is_some_and(|info| info.has_no_replicas())
                    }
                    ReportedRole::Replica => !view.master_link_up,
                },
                reception: child.link.reception(),
            })
        };
        addresses.filter_map(server).collect()
    }

    /// Where the group's links report hellos. A notification lost to a full mailbox is made up for by the next one.
    fn hello_port(&self, master: &MasterName) -> Arc<HelloPort> {
        if let Some((_, sibling)) = self.children_of(master).next() {
            return sibling.link.hello_port();
        }
        let (me, name) = (self.me.clone(), master.clone());
        Arc::new(HelloPort {
            master: master.clone(),
            sink: Arc::clone(&self.parts.hellos),
            reception_changed: Arc::new(move || {
                let sent = me
                    .as_ref()
                    .map(|me| me.try_send(ToSupervisor::ReceptionChanged(name.clone())));
                if matches!(sent, Some(Err(_))) {
                    Mailbox::Supervisor.count_overflow();
                }
            }),
        })
    }

    fn settings(&self, group: &Group, address: HostPort) -> LinkSettings {
        let SupervisorParts { view, outgoing, .. } = &self.parts;
        LinkSettings::of(group, address, &view.myid, outgoing)
    }

    fn assignment(
        &self,
        (group, number): (&Group, u32),
        members: &Arc<Vec<HostPort>>,
        address: &HostPort,
    ) -> Assignment {
        let role = if *address == group.address {
            ReportedRole::Master
        } else {
            ReportedRole::Replica
        };
        Assignment {
            master: group.name.clone(),
            number,
            master_address: group.address.clone(),
            role,
            config_epoch: group.config_epoch,
            down_after_ms: group.options.down_after_ms,
            crash_down_after_ms: group.options.crash_down_after_ms,
            reboot_down_after_ms: group.options.master_reboot_down_after_ms,
            group: Arc::clone(members),
            lineage: Arc::clone(&group.lineage),
            is_enabled: self.state.membership.enabled.contains(&group.name),
            probe_level: self.probe_level.get(&group.name).copied().unwrap_or_default(),
            conditions: self.conditions,
        }
    }

    fn start(&mut self, key: InstanceKey, incarnation: u64, assignment: Assignment, settings: LinkSettings) {
        let now = self.parts.clock.mono();
        let core = MonitorCore::new(key.1.clone(), assignment.clone(), now);
        let snapshot = Arc::new(ArcSwap::from_pointee(instance_view(&core, None, &Arc::default())));

        let (clock, ports) = (Arc::clone(&self.parts.clock), Arc::clone(&self.parts.ports));
        let links = self.parts.links.clone();
        let settings = Arc::new(settings);
        let (initial, target) = (Arc::clone(&settings), key.clone());
        let hellos = self.hello_port(&key.0);
        let mut started = None;
        let monitor = Monitor::create(|ctx| {
            let address = ctx.address();
            let sink: Deliver = Arc::new(move |input: MonitorInput| {
                match address.try_send(Observed(input)) {
                    Err(SendError::Full(notice)) => address.send(notice).map(|_| ()).boxed(),
                    // The monitor may have stopped.
                    Ok(()) | Err(SendError::Closed(_)) => std::future::ready(()).boxed(),
                }
            });
            // The link runs on the monitor's thread, so a stall delays a reply and its timeout equally.
            let reports = LinkPorts {
                deliver: sink,
                hellos,
            };
            let (link, probe) = LinkHandle::start(initial, &Handle::current(), reports);
            started = Some(link.clone());
            let change = LinkChanged {
                master: target.0,
                address: target.1,
                link: Some(link.clone()),
            };
            if links.try_send(change).is_err() {
                Mailbox::Quorum.count_overflow();
            }
            Monitor::new(core, clock, (link, probe), ports, Arc::clone(&snapshot))
        });
        // actix runs the closure before `create` returns.
        let Some(link) = started else {
            return;
        };
        self.children.insert(
            key,
            Box::new(Child {
                monitor,
                link,
                assignment,
                settings,
                incarnation,
                snapshot,
            }),
        );
    }

    fn stop(&mut self, key: &InstanceKey) {
        let Some(child) = self.children.remove(key) else {
            return;
        };
        deliver(&child.monitor, Stop);
        let (name, address) = key.clone();
        let gone = GroupsInput::InstanceGone(name.clone(), address.clone());
        let change = LinkChanged {
            master: name,
            address,
            link: None,
        };
        let sent = [
            self.parts.ports.quorum_actor.try_send(ToQuorum(gone)).is_ok(),
            self.parts.links.try_send(change).is_ok(),
        ];
        if sent.contains(&false) {
            Mailbox::Quorum.count_overflow();
        }
    }
}

fn belongs(state: &State, name: &MasterName, address: &HostPort, incarnation: u64) -> bool {
    state.groups.get(name).is_some_and(|group| {
        group.incarnation == incarnation
            && (group.address == *address || group.replicas.contains_key(address))
    })
}

/// Sends a message that must not be lost. A monitor's mailbox is full only when it is far behind with its probes.
fn deliver<M>(monitor: &Addr<Monitor>, message: M)
where
    M: actix::Message + Send + 'static,
    M::Result: Send,
    Monitor: Handler<M>,
{
    // Spawning a task for each of thousands of messages would fragment the heap.
    let Err(SendError::Full(message)) = monitor.try_send(message) else {
        return;
    };
    let sending = monitor.send(message);
    actix::spawn(async move {
        // The monitor may have stopped.
        let _ = sending.await;
    });
}

impl Actor for Supervisor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(MAILBOX);
        self.me = Some(ctx.address().recipient());
    }
}

impl Handler<StateApplied> for Supervisor {
    type Result = ();

    fn handle(&mut self, message: StateApplied, _: &mut Context<Self>) {
        self.apply_state(message.state);
    }
}

impl Handler<ToSupervisor> for Supervisor {
    type Result = ();

    fn handle(&mut self, message: ToSupervisor, _: &mut Context<Self>) {
        match message {
            ToSupervisor::ProbeLevel(name, probe_level) => {
                self.probe_level.insert(name.clone(), probe_level);
                if let Some(group) = self.state.groups.get(&name).cloned() {
                    self.reconcile(&group);
                }
            }
            ToSupervisor::Conditions(conditions) => {
                self.conditions = conditions;
                for child in self.children.values_mut() {
                    child.assignment.conditions = conditions;
                    child.assign();
                }
            }
            ToSupervisor::ReceptionChanged(name) => {
                if let Some(group) = self.state.groups.get(&name).cloned() {
                    self.update_hello_link(&group);
                }
            }
            ToSupervisor::Publish {
                master,
                payload,
                master_as_fallback,
                everywhere,
                on_master,
            } => {
                if let Some(group) = self.state.groups.get(&master).cloned() {
                    self.publish_hello(&group, &payload, master_as_fallback, (everywhere, on_master));
                    self.exchange_hellos_unmonitored(&group, &payload);
                }
            }
            ToSupervisor::PauseWrites(name, address, pause) => {
                if let Some(child) = self.children.get(&(name, address)) {
                    deliver(&child.monitor, pause);
                }
            }
            ToSupervisor::ReplicaFlag(name, address, flag) => {
                if let Some(child) = self.children.get(&(name, address)) {
                    deliver(&child.monitor, SetReconfFlag(flag));
                }
            }
        }
    }
}

#[cfg(test)]
#[path = "supervisor_tests.rs"]
mod tests;
