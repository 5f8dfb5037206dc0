//! The gateway between the log and the node: applied entries in, proposals out.
//!
//! ```text
//! raft-store --Applied (bounded)--> forwarder --all that wait--> Gateway
//!     for each entry: 1. NodeView::state is swapped    2. events of the changes are published, scripts called
//!     then:           3. supervisor, quorum, failover are told
//! RaftStatus --watch (latest wins)--> forwarder --> Gateway --> quorum, failover
//! anybody --Proposals--> RaftHandle (proposals do not pass the mailbox, see [`crate::changes::proposals`])
//! ```
//!
//! * A client that hears `+switch-master` and asks finds the new address: the swap comes before the event.
//! * Nothing is lost or reordered: the forwarder sends what has come meanwhile when all three took the last, and
//!   raft-store waits when the channel is full.
//! * With many masters many entries come at once. All of them are published, but the actors are told the state after several,
//!   as long as no group takes two steps in them (another master, a plan, options): each turn of this thread, which has thousands of
//!   monitors, lasts long at a start, and whoever is told takes one.
//! * Entries of an earlier run of the process publish nothing, except what a snapshot changed that nobody was told.
//! * When this node is another one to Raft, the cores are told before they get the first state of that.
//! * A state of another group of sentinels is shown once this node is a member in it: until then, while it catches up, the
//!   node goes on with what it showed. Then only the difference is published.
//! * A lone node is told that it leads and has a majority: what its servers tell goes to its own settings. It acts on nothing,
//!   because nothing may be done in a state without a group.
//!
//! Mailbox: [`MAILBOX`], fed by two forwarders with one message each under way. Overflow policy: never; producers wait.
//!
//! Replaced: handlers that call the log directly; cost: one hop to this thread per entry, some tens of microseconds.

use std::collections::BTreeSet;
use std::sync::Arc;

use actix::{Actor, Context, Handler, Message, Recipient, ResponseFuture};
use futures::join;
use raft_store::{Applied, RaftHandle, RaftRole, RaftStatus};
use sentinel_core::clients::events::{Seen, of_entry, startup_events};
use sentinel_core::commit::{Change, State};
use sentinel_core::decide::groups::GroupsInput;
use sentinel_proto::{Event, MasterName, NodeId};
use tokio::runtime;
use tokio::sync::mpsc;

use super::messages::{EventSink, StateApplied, ToQuorum};
use crate::scripts::{ReconfigSink, client_reconfigs};
use crate::views::counters;
use crate::views::view::NodeView;

/// Messages waiting.
pub const MAILBOX: usize = 16;
/// Entries taken at once.
const BATCH: usize = 1_024;

/// Who is told.
#[derive(Clone)]
pub struct GatewayPorts {
    /// Each applied entry; starts and stops monitors.
    pub supervisor: Recipient<StateApplied>,
    /// Each applied state, each change of the Raft role.
    pub quorum_actor: Recipient<ToQuorum>,
    /// Events.
    pub events: EventSink,
    /// Client-reconfig scripts.
    pub reconfigured: ReconfigSink,
}

/// Applied entries on their way from the forwarder, each with who this node is to Raft in it; `None` = as before (it is one of
/// the last of a generation that was left meanwhile).
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Entries(Vec<(Applied, Option<NodeId>)>);

/// What the actors are told at once.
#[derive(Debug, Default)]
struct Notice {
    identity: Option<NodeId>,
    applied: Option<StateApplied>,
    /// Groups that changed since what they were told before.
    changed: BTreeSet<MasterName>,
}

/// A Raft status on its way from the forwarder.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Status(RaftStatus);

/// See the module's documentation.
pub struct Gateway {
    view: Arc<NodeView>,
    ports: GatewayPorts,
    /// State after the last entry that was published.
    published: Arc<State>,
    /// Who this node was in it.
    published_as: NodeId,
}

impl Gateway {
    /// Starts the actor on the present actix System, and its forwarders on `main`.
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
        let gateway = Self {
            published_as: view.node(),
            view,
            ports,
            published: recovered,
        };
        let address = gateway.start();
        let who = {
            let raft = raft.clone();
            move |generation: u64| {
                let present = raft.identity();
                (present.number == generation).then_some(present.raft_id)
            }
        };
        main.spawn(forward_entries(applied, who, address.clone().recipient()));
        main.spawn(forward_status(raft.clone(), address.recipient()));
    }
}

impl Actor for Gateway {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(MAILBOX);
        self.view.show(Arc::clone(&self.published));
        startup_events(self.seen())
            .into_iter()
            .for_each(|event| (self.ports.events)(event));
    }
}

impl Handler<Entries> for Gateway {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Entries(entries): Entries, _: &mut Self::Context) -> Self::Result {
        let mut all: Vec<Notice> = Vec::new();
        for (entry, me) in entries {
            let notice = self.publish(entry, me);
            match all.last_mut() {
                Some(last) if last.may_be_followed_by(&notice) => last.go_on(notice),
                _ => all.push(notice),
            }
        }
        self.tell(all)
    }
}

impl Notice {
    /// Whether nobody misses anything who is told both as one.
    fn may_be_followed_by(&self, next: &Self) -> bool {
        let state = |notice: &Self| notice.applied.as_ref().map(|applied| Arc::clone(&applied.state));
        let (earlier, later) = match (state(self), state(next)) {
            (Some(earlier), Some(later)) => (earlier, later),
            (earlier, later) => return next.identity.is_none() && earlier.is_none() && later.is_none(),
        };
        let is_no_step = |name: &MasterName| {
            let groups = earlier.groups.get(name).zip(later.groups.get(name));
            groups.is_some_and(|(earlier, later)| later.only_adds_to(earlier))
        };
        let mut both = self.changed.intersection(&next.changed);
        next.identity.is_none()
            && earlier.membership.cluster_id == later.membership.cluster_id
            && both.all(is_no_step)
    }

    fn go_on(&mut self, next: Self) {
        self.applied = next.applied;
        self.changed.extend(next.changed);
    }
}

impl Handler<Status> for Gateway {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Status(status): Status, _: &mut Self::Context) -> Self::Result {
        match status.role {
            RaftRole::Unjoined => self.tell_role(Some(status.node), true),
            _ => self.tell_role(status.raft_leader, status.has_majority),
        }
    }
}

impl Gateway {
    /// Shows an entry and says what it changed; returns what the actors are to know.
    fn publish(&mut self, entry: Applied, me: Option<NodeId>) -> Notice {
        let identity = me.filter(|me| *me != self.view.node());
        let me = identity.unwrap_or(self.view.node());
        self.view.set_node(me);
        if !self.is_to_be_shown(&entry.state) {
            return Notice {
                identity,
                ..Notice::default()
            };
        }
        self.view.show(Arc::clone(&entry.state));
        let after = Seen {
            state: &entry.state,
            me,
        };
        for event in events_of(&entry, self.seen(), after) {
            (self.ports.events)(event);
        }
        self.call_scripts(&entry, me);
        say_dissolved(&entry.changes);
        if !entry.replayed {
            counters::applied(&entry.changes);
        }
        let changed = entry.state.groups_changed_since(&self.published);
        let changed = changed.map(|group| group.name.clone()).collect();
        self.published = Arc::clone(&entry.state);
        self.published_as = me;
        Notice {
            identity,
            applied: Some(StateApplied {
                index: entry.index,
                state: entry.state,
            }),
            changed,
        }
    }

    fn seen(&self) -> Seen<'_> {
        Seen {
            state: &self.published,
            me: self.published_as,
        }
    }

    fn is_to_be_shown(&self, state: &State) -> bool {
        let same = state.membership.cluster_id == self.published.membership.cluster_id;
        same || state.is_unjoined() || state.members.contains_key(&self.view.node())
    }

    fn call_scripts(&self, entry: &Applied, me: NodeId) {
        let same = entry.state.membership.cluster_id == self.published.membership.cluster_id;
        let changes: &[Change] = if same { &entry.changes } else { &[] };
        if !entry.replayed || changes.is_empty() {
            client_reconfigs(changes, &self.published, &entry.state, me)
                .into_iter()
                .for_each(|call| (self.ports.reconfigured)(call));
        }
    }

    /// Resolves when all have handled it, in order, the identity first. One that is gone is skipped: then the process is about to
    /// end.
    fn tell(&self, all: Vec<Notice>) -> ResponseFuture<()> {
        let GatewayPorts {
            supervisor,
            quorum_actor,
            ..
        } = self.ports.clone();
        Box::pin(async move {
            for Notice {
                identity, applied, ..
            } in all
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

    fn tell_role(&self, raft_leader: Option<NodeId>, has_majority: bool) -> ResponseFuture<()> {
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

/// What an entry publishes. Pure.
fn events_of(entry: &Applied, before: Seen<'_>, after: Seen<'_>) -> Vec<Event> {
    let other_cluster = before.state.membership.cluster_id != after.state.membership.cluster_id;
    if entry.replayed && !entry.changes.is_empty() && !other_cluster {
        return Vec::new();
    }
    of_entry(&entry.changes, before, after)
}

/// No event of a master, so it is only logged.
fn say_dissolved(changes: &[Change]) {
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
    who: impl Fn(u64) -> Option<NodeId>,
    gateway: Recipient<Entries>,
) {
    let mut waiting = Vec::new();
    while applied.recv_many(&mut waiting, BATCH).await > 0 {
        let entries = waiting.drain(..).map(|entry| {
            let me = who(entry.generation);
            (entry, me)
        });
        if gateway.send(Entries(entries.collect())).await.is_err() {
            return;
        }
    }
}

async fn forward_status(raft: RaftHandle, gateway: Recipient<Status>) {
    let mut status = raft.watch();
    let mut told = None;
    loop {
        let latest = status.borrow_and_update().clone();
        // Every entry changes the status; the actors only need the role.
        let unjoined = matches!(latest.role, RaftRole::Unjoined).then_some(latest.node);
        let role = (unjoined, latest.raft_leader, latest.has_majority);
        if told != Some(role) && gateway.send(Status(latest)).await.is_err() {
            return;
        }
        told = Some(role);
        if status.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
#[path = "gateway_tests.rs"]
mod tests;
