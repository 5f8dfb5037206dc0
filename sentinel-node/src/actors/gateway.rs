//! Passes applied log entries and Raft status changes to the rest of the node.
//!
//! ```text
//! raft-store --Applied (bounded)--> forwarder --batch--> Gateway
//!     for each entry: 1. swap NodeView::state    2. publish events, call scripts
//!     then:           3. notify the supervisor and the quorum actor
//! RaftStatus --watch (latest wins)--> forwarder --> Gateway --> quorum actor
//! ```
//!
//! * The swap precedes the event, so a client that queries after `+switch-master` gets the new address.
//! * Without a majority, clients may be served a late address, which the log does not have yet. Each change of the served address
//!   is published once, whichever source it comes from.
//! * No entry is lost or reordered. The forwarder sends a batch after both actors have handled the previous one, and
//!   raft-store waits when the channel is full.
//! * Every entry is published, but notifications to the actors are merged, unless a group would skip a transition (a new master,
//!   failover plan or options). Each notification costs a scheduler turn, which is slow while thousands of monitors start.
//! * Entries replayed from an earlier run publish no events, except for changes in a snapshot that were never announced.
//! * When this node's Raft ID changes, the core receives the new ID before the first state that uses it.
//! * A new cluster's state is published once it lists this node as a member. The old state stays visible while the node catches
//!   up, and then only the differences produce events.
//! * A node that has not joined is reported as a Raft leader with a majority, so that it records discoveries in its local
//!   settings. It cannot act, because failover is disabled without a cluster.
//!
//! The mailbox cannot overflow: each forwarder has at most one message in flight. The hop to this thread costs some
//! tens of microseconds per entry. Proposals bypass this actor; see `crate::changes::proposals`.

use std::collections::BTreeSet;
use std::sync::Arc;

use actix::{Actor, Context, Handler, Message, Recipient, ResponseFuture};
use futures::join;
use raft_store::{Applied, RaftHandle, RaftRole, RaftStatus};
use sentinel_core::clients::events::{NodeState, of_entry, startup_events};
use sentinel_core::commit::{Change, State};
use sentinel_core::decide::groups::GroupsInput;
use sentinel_proto::event::EventName;
use sentinel_proto::{Event, MasterName, NodeId};
use tokio::runtime;
use tokio::sync::{mpsc, watch};

use super::messages::{EventSink, StateApplied, ToQuorum};
use crate::scripts::{ClientReconfig, ReconfigSink, client_reconfigs};
use crate::views::counters;
use crate::views::view::{LateAddresses, NodeView};

/// Mailbox capacity.
pub const MAILBOX: usize = 16;
/// The maximum number of entries in a batch.
const BATCH: usize = 1_024;

/// The recipients of the gateway's notifications.
#[derive(Clone)]
pub struct GatewayPorts {
    /// Receives applied states, and starts and stops monitors.
    pub supervisor: Recipient<StateApplied>,
    /// Receives applied states and changes of the Raft role.
    pub quorum_actor: Recipient<ToQuorum>,
    /// Publishes events.
    pub events: EventSink,
    /// Client-reconfig scripts.
    pub reconfigured: ReconfigSink,
}

/// A batch of applied entries, each with this node's Raft ID. `None` keeps the previous ID: the entry comes from the log of a
/// cluster that the node has since left. Each cluster joined has its own log, called a generation.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Entries(Vec<(Applied, Option<NodeId>)>);

/// One notification to the actors, which may cover several entries.
#[derive(Debug, Default)]
struct Notice {
    /// This node's new Raft ID, if it has changed.
    identity: Option<NodeId>,
    applied: Option<StateApplied>,
    /// Groups that changed since the previous notification.
    changed: BTreeSet<MasterName>,
}

/// A Raft status on its way from the forwarder.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Status(RaftStatus);

/// The late addresses that the membership task has found.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Found(LateAddresses);

/// The actor that publishes applied entries.
pub struct Gateway {
    view: Arc<NodeView>,
    ports: GatewayPorts,
    /// State after the last entry that was published.
    published: Arc<State>,
    /// This node's Raft ID in that state.
    published_as: NodeId,
}

impl Gateway {
    /// Starts the actor on the current actix System, and its forwarders on `main`.
    ///
    /// `recovered`: the state that [`RaftHandle::open`] returned together with `applied`; its masters are announced with
    /// `+monitor`, as Sentinel does at start.
    pub fn start_with(
        main: &runtime::Handle,
        view: Arc<NodeView>,
        ports: GatewayPorts,
        raft: &RaftHandle,
        recovered: Arc<State>,
        applied: mpsc::Receiver<Applied>,
    ) {
        let found = view.found_addresses.subscribe();
        let gateway = Self {
            published_as: view.node(),
            view,
            ports,
            published: recovered,
        };
        let address = gateway.start();
        let raft_id_in = {
            let raft = raft.clone();
            move |generation: u64| {
                let current = raft.identity();
                (current.number == generation).then_some(current.raft_id)
            }
        };
        main.spawn(forward_entries(applied, raft_id_in, address.clone().recipient()));
        main.spawn(forward_found(found, address.clone().recipient()));
        main.spawn(forward_status(raft.clone(), address.recipient()));
    }
}

impl Actor for Gateway {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(MAILBOX);
        self.view.publish(Arc::clone(&self.published));
        startup_events(self.published_view())
            .into_iter()
            .for_each(|event| (self.ports.events)(event));
    }
}

impl Handler<Entries> for Gateway {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Entries(entries): Entries, _: &mut Self::Context) -> Self::Result {
        let mut notices: Vec<Notice> = Vec::new();
        for (entry, me) in entries {
            let notice = self.publish(entry, me);
            match notices.last_mut() {
                Some(last) if last.can_merge(&notice) => last.merge(notice),
                _ => notices.push(notice),
            }
        }
        self.notify(notices)
    }
}

impl Notice {
    /// Whether the two can be merged without hiding a transition.
    fn can_merge(&self, next: &Self) -> bool {
        let state = |notice: &Self| notice.applied.as_ref().map(|applied| Arc::clone(&applied.state));
        let (earlier, later) = match (state(self), state(next)) {
            (Some(earlier), Some(later)) => (earlier, later),
            (earlier, later) => return next.identity.is_none() && earlier.is_none() && later.is_none(),
        };
        let only_adds = |name: &MasterName| {
            let groups = earlier.groups.get(name).zip(later.groups.get(name));
            groups.is_some_and(|(earlier, later)| later.only_adds_to(earlier))
        };
        let mut both = self.changed.intersection(&next.changed);
        next.identity.is_none()
            && earlier.membership.cluster_id == later.membership.cluster_id
            && both.all(only_adds)
    }

    fn merge(&mut self, next: Self) {
        self.applied = next.applied;
        self.changed.extend(next.changed);
    }
}

impl Handler<Status> for Gateway {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Status(status): Status, _: &mut Self::Context) -> Self::Result {
        match status.role {
            RaftRole::Unjoined => self.notify_role(Some(status.node), true),
            _ => self.notify_role(status.raft_leader, status.has_majority),
        }
    }
}

impl Handler<Found> for Gateway {
    type Result = ();

    fn handle(&mut self, Found(found): Found, _: &mut Self::Context) {
        self.serve_late(found);
    }
}

impl Gateway {
    /// Serves those of `addresses` that the published state has not reached, and announces each change.
    fn serve_late(&self, mut addresses: LateAddresses) {
        let groups = &self.published.groups;
        addresses.retain(|name, late| groups.get(name).is_some_and(|group| late.is_ahead_of(group)));
        let before = self.view.late_addresses.swap(Arc::new(addresses.clone()));
        let names: BTreeSet<&MasterName> = before.keys().chain(addresses.keys()).collect();
        for group in names.into_iter().filter_map(|name| groups.get(name)) {
            let [from, to] = [&*before, &addresses]
                .map(|late| late.get(&group.name).map_or(&group.address, |late| &late.address));
            if from != to {
                (self.ports.events)(Event::switch_master(&group.name, from, to));
                (self.ports.reconfigured)(ClientReconfig {
                    master: group.name.clone(),
                    as_failover_leader: false,
                    from: from.clone(),
                    to: to.clone(),
                });
            }
        }
    }

    /// Publishes an entry's state and events. Returns the notification for the actors.
    fn publish(&mut self, entry: Applied, me: Option<NodeId>) -> Notice {
        let identity = me.filter(|me| *me != self.view.node());
        let me = identity.unwrap_or(self.view.node());
        self.view.set_node(me);
        if !self.should_publish(&entry.state) {
            return Notice {
                identity,
                ..Notice::default()
            };
        }
        self.view.publish(Arc::clone(&entry.state));
        let after = NodeState {
            state: &entry.state,
            me,
        };
        // `serve_late` announces the switches of a master whose clients already have a late address.
        let late = self.view.late_addresses.load_full();
        let is_announced = |event: &Event| {
            event.name == EventName::SwitchMaster
                && event.master.as_ref().is_some_and(|name| late.contains_key(name))
        };
        for event in events_of(&entry, self.published_view(), after) {
            if !is_announced(&event) {
                (self.ports.events)(event);
            }
        }
        self.call_scripts(&entry, me, &late);
        log_dissolved(&entry.changes);
        if !entry.replayed {
            counters::count_failovers(&entry.changes);
        }
        let changed = entry.state.groups_changed_since(&self.published);
        let changed = changed.map(|group| group.name.clone()).collect();
        self.published = Arc::clone(&entry.state);
        self.published_as = me;
        if !late.is_empty() {
            self.serve_late(LateAddresses::clone(&late));
        }
        Notice {
            identity,
            applied: Some(StateApplied {
                index: entry.index,
                state: entry.state,
            }),
            changed,
        }
    }

    fn published_view(&self) -> NodeState<'_> {
        NodeState {
            state: &self.published,
            me: self.published_as,
        }
    }

    fn should_publish(&self, state: &State) -> bool {
        let same_cluster = state.membership.cluster_id == self.published.membership.cluster_id;
        same_cluster || state.is_unjoined() || state.members.contains_key(&self.view.node())
    }

    fn call_scripts(&self, entry: &Applied, me: NodeId, late: &LateAddresses) {
        let same_cluster = entry.state.membership.cluster_id == self.published.membership.cluster_id;
        let changes: &[Change] = if same_cluster { &entry.changes } else { &[] };
        if !entry.replayed || changes.is_empty() {
            client_reconfigs(changes, &self.published, &entry.state, me)
                .into_iter()
                .filter(|call| !late.contains_key(&call.master))
                .for_each(|call| (self.ports.reconfigured)(call));
        }
    }

    /// Resolves when the actors have handled all notifications in order, each with its Raft ID first. A stopped actor is
    /// skipped, because the process is then exiting.
    fn notify(&self, notices: Vec<Notice>) -> ResponseFuture<()> {
        let GatewayPorts {
            supervisor,
            quorum_actor,
            ..
        } = self.ports.clone();
        Box::pin(async move {
            for Notice {
                identity, applied, ..
            } in notices
            {
                if let Some(me) = identity {
                    let _ = quorum_actor.send(ToQuorum(GroupsInput::Identity(me))).await;
                }
                if let Some(applied) = applied {
                    let state = Arc::clone(&applied.state);
                    let quorum_actor = quorum_actor.send(ToQuorum(GroupsInput::State(state)));
                    let _ = join!(supervisor.send(applied), quorum_actor);
                }
            }
        })
    }

    fn notify_role(&self, raft_leader: Option<NodeId>, has_majority: bool) -> ResponseFuture<()> {
        let role = GroupsInput::Raft {
            raft_leader,
            has_majority,
        };
        let quorum_actor = self.ports.quorum_actor.send(ToQuorum(role));
        Box::pin(async move {
            let _ = quorum_actor.await;
        })
    }
}

fn events_of(entry: &Applied, before: NodeState<'_>, after: NodeState<'_>) -> Vec<Event> {
    let other_cluster = before.state.membership.cluster_id != after.state.membership.cluster_id;
    if entry.replayed && !entry.changes.is_empty() && !other_cluster {
        return Vec::new();
    }
    of_entry(&entry.changes, before, after)
}

/// A dissolution concerns no particular master, so it is logged instead of published as an event.
fn log_dissolved(changes: &[Change]) {
    for change in changes {
        if let Change::Dissolved(into) = change {
            tracing::warn!(
                "This cluster was dissolved before it enabled failover. Its members are joining cluster {into:016x}."
            );
        }
    }
}

async fn forward_entries(
    mut applied: mpsc::Receiver<Applied>,
    raft_id_in: impl Fn(u64) -> Option<NodeId>,
    gateway: Recipient<Entries>,
) {
    let mut waiting = Vec::new();
    while applied.recv_many(&mut waiting, BATCH).await > 0 {
        let entries = waiting.drain(..).map(|entry| {
            let me = raft_id_in(entry.generation);
            (entry, me)
        });
        if gateway.send(Entries(entries.collect())).await.is_err() {
            return;
        }
    }
}

async fn forward_found(mut found: watch::Receiver<LateAddresses>, gateway: Recipient<Found>) {
    loop {
        let latest = found.borrow_and_update().clone();
        if gateway.send(Found(latest)).await.is_err() || found.changed().await.is_err() {
            return;
        }
    }
}

async fn forward_status(raft: RaftHandle, gateway: Recipient<Status>) {
    let mut status = raft.watch();
    let mut last_sent = None;
    loop {
        let latest = status.borrow_and_update().clone();
        // Every entry changes the status; the actors only need the role.
        let unjoined = matches!(latest.role, RaftRole::Unjoined).then_some(latest.node);
        let role = (unjoined, latest.raft_leader, latest.has_majority);
        if last_sent != Some(role) && gateway.send(Status(latest)).await.is_err() {
            return;
        }
        last_sent = Some(role);
        if status.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
#[path = "gateway_tests.rs"]
mod tests;
