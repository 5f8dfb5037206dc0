//! The actor that drives [`Engine`]. There is one per node, and it makes all decisions about the monitored groups, including
//! the execution of failovers.
//!
//! It publishes each group's observations for readers. Monitors coalesce their reports when its mailbox is full. Operations on
//! Redis servers run in the links' tasks. Just before sending, the link confirms a majority and checks the operation's guard (the
//! conditions under which it was decided) against the latest applied state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::{Actor, AsyncContext, Context, Handler, Message, MessageResult, Recipient, ResponseFuture};
use arc_swap::ArcSwap;
use futures::future::BoxFuture;
use sentinel_core::commit::Command;
use sentinel_core::decide::groups::{GroupsEffect, GroupsInput};
use sentinel_core::engine::Engine;
use sentinel_core::observe::monitor::{Conditions, Periods, ProbeLevel};
use sentinel_core::observe::overload::Load;
use sentinel_core::operation::{
    Crash, DISK_TEST_MS, FailoverPreview, FailoverRequest, Guard, NoChoice, Operation, OperationResult,
};
use sentinel_core::time::MonoTime;
use sentinel_proto::{Event, HostPort, MasterName};
use tokio::sync::oneshot;

use super::messages::{EventSink, LinkChanged, ToQuorum, ToSupervisor, Tuned};
use super::timer::Timer;
use super::why::AskWhy;
use crate::clock::SharedClock;
use crate::peers::Peers;
use crate::redis::host_limit::{Hosts, takes_turns};
use crate::redis::link::LinkHandle;
use crate::views::counters::{self, Mailbox};
use crate::views::holds::HoldStatus;
use crate::views::view::{GroupView, InstanceKey, NodeView};

/// Mailbox capacity.
pub const MAILBOX: usize = 8192;

/// Proposes a command. Returns its log index if it was applied.
pub type ProposePort = Arc<dyn Fn(Command) -> BoxFuture<'static, Option<u64>> + Send + Sync>;

/// Checks a guard, then runs the operation.
pub type ExecutePort =
    Arc<dyn Fn(LinkHandle, Operation, Guard) -> BoxFuture<'static, OperationResult> + Send + Sync>;

/// Where the quorum actor reports.
#[derive(Clone)]
pub struct QuorumPorts {
    /// Broadcasts this node's opinions about masters, and their digests.
    pub peers: Peers,
    /// Proposes log entries.
    pub propose: ProposePort,
    /// Operations on Redis servers.
    pub execute: ExecutePort,
    /// Forwards probe levels and replica flags to the monitors.
    pub supervisor: Recipient<ToSupervisor>,
    /// Publishes events.
    pub events: EventSink,
    /// A simulated crash; does not return.
    pub crash: Arc<dyn Fn(Crash) + Send + Sync>,
}

/// Asks which sentinel would lead a requested failover, and which replica it would promote.
#[derive(Debug, Message)]
#[rtype(result = "Result<FailoverPreview, NoChoice>")]
pub struct AskFailover(pub FailoverRequest);

/// The actor that owns the decision engine.
pub struct Quorum {
    core: Engine,
    clock: SharedClock,
    ports: QuorumPorts,
    view: Arc<NodeView>,
    links: BTreeMap<InstanceKey, LinkHandle>,
    hosts: Hosts,
    timer: Timer,
    periods: Periods,
    /// The conditions last sent to the monitors.
    told: Conditions,
    /// Probe levels that have not been delivered to the supervisor yet.
    untold: BTreeMap<MasterName, ProbeLevel>,
    load: Load,
    /// Pending `AskFailover` requests.
    asked: BTreeMap<u64, oneshot::Sender<Result<FailoverPreview, NoChoice>>>,
    questions: u64,
    /// The number of groups in the published view.
    published_groups: usize,
}

impl Quorum {
    /// Creates the actor for `core`.
    #[must_use]
    pub fn new(core: Engine, clock: SharedClock, ports: QuorumPorts, view: Arc<NodeView>) -> Self {
        Self {
            core,
            timer: Timer::new(&clock),
            clock,
            ports,
            view,
            links: BTreeMap::new(),
            hosts: Hosts::default(),
            periods: Periods::default(),
            told: Conditions::default(),
            untold: BTreeMap::new(),
            load: Load::default(),
            asked: BTreeMap::new(),
            questions: 0,
            published_groups: 0,
        }
    }

    fn input(&mut self, input: GroupsInput, ctx: &mut Context<Self>) {
        let (now, wall) = (self.clock.mono(), self.clock.wall());
        let mut effects = Vec::new();
        self.core.step(now, wall, input, &mut effects);
        let mut changed = BTreeSet::new();
        for effect in effects {
            self.run(effect, &mut changed, ctx);
        }
        self.tell_monitors();
        if !changed.is_empty() || self.core.groups().len() != self.published_groups {
            self.publish(&changed);
        }
        self.timer
            .arm(ctx, now, Some(self.core.poll_timeout(now)), Self::wake);
    }

    /// Retries on the next input if the mailbox is full, because the core reports each change only once.
    fn tell_monitors(&mut self) {
        let conditions = self.core.conditions(self.periods, self.load.is_over());
        if self.told != conditions && self.tell_supervisor(ToSupervisor::Conditions(conditions)) {
            self.told = conditions;
        }
        while let Some((master, probe_level)) = self.untold.pop_first() {
            if !self.tell_supervisor(ToSupervisor::ProbeLevel(master.clone(), probe_level)) {
                self.untold.insert(master, probe_level);
                return;
            }
        }
    }

    fn wake(&mut self, ctx: &mut Context<Self>) {
        if let Some(due) = self.timer.fired() {
            self.watch_load(due);
        }
        self.input(GroupsInput::Timer, ctx);
    }

    /// Detects overload from timer lag. This actor suits that, because it wakes often and shares its thread with the monitors.
    fn watch_load(&mut self, due: MonoTime) {
        let changed = self.load.woken(due, self.clock.mono());
        self.view.lag_ms.store(self.load.lag_ms(), Ordering::Relaxed);
        if changed {
            let is_over = self.load.is_over();
            self.view.is_overloaded.store(is_over, Ordering::Relaxed);
            (self.ports.events)(match is_over {
                true => Event::overloaded(self.load.lag_ms()),
                false => Event::overload_ended(),
            });
        }
    }

    fn run(&mut self, effect: GroupsEffect, changed: &mut BTreeSet<MasterName>, ctx: &mut Context<Self>) {
        match effect {
            GroupsEffect::Broadcast(opinions) => self.ports.peers.broadcast(&opinions),
            GroupsEffect::Digest(digest) => self.ports.peers.broadcast_digest(&digest),
            GroupsEffect::Confirmed(node, at) => {
                let mut confirmed = BTreeMap::clone(&self.view.confirmed.load());
                confirmed.insert(node, at);
                self.view.confirmed.store(Arc::new(confirmed));
            }
            GroupsEffect::ProbeLevel(master, probe_level) => {
                self.untold.insert(master, probe_level);
            }
            GroupsEffect::ReplicaFlag(master, replica, flag) => {
                self.tell_supervisor(ToSupervisor::ReplicaFlag(master, replica, flag));
            }
            GroupsEffect::Event(event) => (self.ports.events)(event),
            GroupsEffect::Changed(master) => {
                changed.insert(master);
            }
            GroupsEffect::Tilt(since) => {
                self.view
                    .tilt_since
                    .store(since.map_or(0, |t| t.0), Ordering::Release);
                if since.is_some() {
                    self.view.total_tilt.fetch_add(1, Ordering::Relaxed);
                }
            }
            // The config file may name another master, so no failover begins until it is applied.
            GroupsEffect::Propose(master, proposer, Command::OpenFailover { .. })
                if self.view.is_config_pending.load(Ordering::Acquire) =>
            {
                later(ctx, async move { GroupsInput::Proposed(master, proposer, None) });
            }
            GroupsEffect::Propose(master, proposer, command) => {
                let answer = (self.ports.propose)(command);
                later(ctx, async move {
                    GroupsInput::Proposed(master, proposer, answer.await)
                });
            }
            GroupsEffect::Note(command) => drop(actix::spawn((self.ports.propose)(command))),
            GroupsEffect::Execute {
                operation,
                instance,
                what,
                guard,
            } => self.execute(operation, instance, what, guard, ctx),
            GroupsEffect::Answer { number, answer } => {
                if let Some(asker) = self.asked.remove(&number) {
                    // The caller may have given up.
                    let _ = asker.send(answer);
                }
            }
            GroupsEffect::ProxyHold {
                master,
                failover_epoch,
                config_epoch,
            } => self.hold(master, failover_epoch, config_epoch, ctx),
            GroupsEffect::Resume(master, config_epoch) => self.view.holds.set(
                master,
                HoldStatus {
                    number: 0,
                    config_epoch,
                },
            ),
            GroupsEffect::Crash(crash) => (self.ports.crash)(crash),
        }
    }

    fn hold(&self, master: MasterName, number: u64, config_epoch: u64, ctx: &Context<Self>) {
        let view = Arc::clone(&self.view);
        view.holds
            .set(master.clone(), HoldStatus { number, config_epoch });
        later(ctx, async move {
            // The core has stopped waiting long before this ends.
            let _ = tokio::time::timeout(crate::deadlines::STEP, view.holds.drained(&master, number)).await;
            GroupsInput::Drained(master, number)
        });
    }

    /// Returns false if the message could not be queued.
    fn tell_supervisor(&self, message: ToSupervisor) -> bool {
        let sent = self.ports.supervisor.try_send(message);
        sent.inspect_err(|_| Mailbox::Supervisor.was_full()).is_ok()
    }

    fn execute(
        &mut self,
        operation: u64,
        instance: HostPort,
        what: Operation,
        guard: Guard,
        ctx: &mut Context<Self>,
    ) {
        // Before writes are paused, CONFIG REWRITE on the replica tests its disk.
        let disk_test = match &what {
            Operation::PauseWrites { disk_test, .. } => disk_test.as_ref(),
            _ => None,
        };
        let disk_test = disk_test.map(|replica| self.order(replica, Operation::RewriteFile, &guard));
        let work = self.order(&instance, what, &guard);
        later(ctx, async move {
            if let Some(disk_test) = disk_test {
                // The result is ignored: a replica that does not reply cannot count as caught up later.
                let _ = tokio::time::timeout(Duration::from_millis(DISK_TEST_MS), disk_test).await;
            }
            GroupsInput::Operated {
                operation,
                instance,
                guard,
                result: work.await,
            }
        });
    }

    /// Prepares a command to a server. Nothing is sent until the future is polled.
    fn order(
        &mut self,
        instance: &HostPort,
        what: Operation,
        guard: &Guard,
    ) -> BoxFuture<'static, OperationResult> {
        let Some(link) = self.links.get(&(guard.master.clone(), instance.clone())) else {
            return Box::pin(async { OperationResult::Unreachable("not monitored here yet".to_owned()) });
        };
        let takes_turns = takes_turns(&what);
        let order = (self.ports.execute)(link.clone(), what, guard.clone());
        match takes_turns {
            true => self.hosts.in_turn(&instance.host, order),
            false => order,
        }
    }

    /// Publishes the groups named, and forgets those that are gone.
    fn publish(&mut self, changed: &BTreeSet<MasterName>) {
        let known = self.view.groups.load_full();
        let mut new = Vec::new();
        for name in changed {
            let Some(observations) = self.core.groups().get(name) else {
                continue;
            };
            let view = Arc::new(GroupView {
                odown_since: observations.odown.since(),
                // Why the failover is delayed. This is unrelated to the proxy's `view.holds`.
                hold: observations.hold.as_ref().map(ToString::to_string),
                executing: observations.executing(),
                opinions: observations.opinions.clone(),
                timeline: observations.timeline.clone(),
                unrelated: observations.unrelated().cloned().collect(),
            });
            let is_new = || known.get(name).is_none_or(|cell| cell.load().hold != view.hold);
            if let Some(hold) = observations.hold.as_ref().filter(|_| is_new()) {
                counters::held(name, hold);
            }
            match known.get(name) {
                Some(cell) => cell.store(view),
                None => new.push((name.clone(), Arc::new(ArcSwap::new(view)))),
            }
        }
        self.published_groups = self.core.groups().len();
        if new.is_empty() && known.len() == self.published_groups {
            return;
        }
        let mut groups = BTreeMap::clone(&known);
        groups.extend(new);
        groups.retain(|name, _| self.core.groups().contains_key(name));
        self.view.groups.store(Arc::new(groups));
    }
}

/// Feeds a future's result to the actor. It uses a separate task, because an actor polls all of its futures on every wake-up,
/// and thousands are pending when many masters fail.
fn later(ctx: &Context<Quorum>, input: impl Future<Output = GroupsInput> + 'static) {
    let actor = ctx.address();
    actix::spawn(async move {
        // The actor may have stopped.
        let _ = actor.send(ToQuorum(input.await)).await;
    });
}

impl Actor for Quorum {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(MAILBOX);
        self.input(GroupsInput::Timer, ctx);
        self.publish(&self.core.groups().keys().cloned().collect());
    }
}

impl Handler<ToQuorum> for Quorum {
    type Result = ();

    fn handle(&mut self, message: ToQuorum, ctx: &mut Context<Self>) {
        self.input(message.0, ctx);
    }
}

impl Handler<Tuned> for Quorum {
    type Result = ();

    fn handle(&mut self, Tuned(times, periods): Tuned, ctx: &mut Context<Self>) {
        self.periods = periods;
        self.input(GroupsInput::Times(times), ctx);
    }
}

impl Handler<AskWhy> for Quorum {
    type Result = MessageResult<AskWhy>;

    fn handle(&mut self, message: AskWhy, _: &mut Context<Self>) -> Self::Result {
        let (now, wall) = (self.clock.mono(), self.clock.wall());
        let explain = |name: &MasterName| self.core.explain(name, now, wall);
        MessageResult(message.0.iter().filter_map(explain).collect())
    }
}

impl Handler<AskFailover> for Quorum {
    type Result = ResponseFuture<Result<FailoverPreview, NoChoice>>;

    fn handle(&mut self, message: AskFailover, ctx: &mut Context<Self>) -> Self::Result {
        let (asker, answer) = oneshot::channel();
        self.asked.retain(|_, asker| !asker.is_closed());
        self.questions = self.questions.saturating_add(1);
        let (number, requested) = (self.questions, message.0);
        self.asked.insert(number, asker);
        self.input(GroupsInput::Ask { number, requested }, ctx);
        Box::pin(async move { answer.await.unwrap_or(Err(NoChoice::Busy)) })
    }
}

impl Handler<LinkChanged> for Quorum {
    type Result = ();

    fn handle(&mut self, message: LinkChanged, _: &mut Context<Self>) {
        let key = (message.master, message.address);
        match message.link {
            Some(link) => self.links.insert(key, link),
            None => self.links.remove(&key),
        };
    }
}
