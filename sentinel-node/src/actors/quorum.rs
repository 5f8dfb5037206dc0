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
use sentinel_core::commit::{Command, Group};
use sentinel_core::decide::groups::{CopyProgress, GroupsEffect, GroupsInput};
use sentinel_core::engine::Engine;
use sentinel_core::model::set_aside::Reading;
use sentinel_core::observe::monitor::{Conditions, Periods, ProbeLevel};
use sentinel_core::observe::overload::Load;
use sentinel_core::operation::{
    Crash, DISK_TEST_MS, FailoverPreview, FailoverRequest, Guard, NoChoice, Operation, OperationResult,
};
use sentinel_core::time::MonoTime;
use sentinel_proto::{Event, HostPort, MasterName};
use tokio::sync::{mpsc, oneshot};

use super::messages::{EventSink, LinkChanged, PauseWrites, SetTimers, ToQuorum, ToSupervisor};
use super::timer::Timer;
use super::why::AskWhy;
use crate::clock::SharedClock;
use crate::peers::Peers;
use crate::redis::host_limit::{HostLimits, is_host_limited};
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

/// Begins the copy with this number of a group, and reports its progress.
pub type CopyPort = Arc<dyn Fn(&Group, u64, Reading) -> mpsc::Receiver<CopyProgress> + Send + Sync>;

/// Where the quorum actor reports.
#[derive(Clone)]
pub struct QuorumPorts {
    /// Broadcasts this node's opinions about masters, and their digests.
    pub peers: Peers,
    /// Proposes log entries.
    pub propose: ProposePort,
    /// Operations on Redis servers.
    pub execute: ExecutePort,
    /// Copies a server's writes to a file.
    pub copy: CopyPort,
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
    host_limits: HostLimits,
    timer: Timer,
    periods: Periods,
    /// The conditions last sent to the monitors.
    sent_conditions: Conditions,
    /// Probe levels that have not been delivered to the supervisor yet.
    unsent_levels: BTreeMap<MasterName, ProbeLevel>,
    load: Load,
    /// Pending `AskFailover` requests.
    pending_previews: BTreeMap<u64, oneshot::Sender<Result<FailoverPreview, NoChoice>>>,
    last_preview_id: u64,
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
            host_limits: HostLimits::default(),
            periods: Periods::default(),
            sent_conditions: Conditions::default(),
            unsent_levels: BTreeMap::new(),
            load: Load::default(),
            pending_previews: BTreeMap::new(),
            last_preview_id: 0,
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
        self.update_monitors();
        if !changed.is_empty() || self.core.groups().len() != self.published_groups {
            self.publish(&changed);
        }
        self.timer
            .arm(ctx, now, Some(self.core.poll_timeout(now)), Self::wake);
    }

    /// Retries on the next input if the mailbox is full, because the core reports each change only once.
    fn update_monitors(&mut self) {
        let conditions = self.core.conditions(self.periods, self.load.is_overloaded());
        if self.sent_conditions != conditions && self.notify_supervisor(ToSupervisor::Conditions(conditions))
        {
            self.sent_conditions = conditions;
        }
        while let Some((master, probe_level)) = self.unsent_levels.pop_first() {
            if !self.notify_supervisor(ToSupervisor::ProbeLevel(master.clone(), probe_level)) {
                self.unsent_levels.insert(master, probe_level);
                return;
            }
        }
    }

    fn wake(&mut self, ctx: &mut Context<Self>) {
        if let Some(due) = self.timer.take_deadline() {
            self.check_load(due);
        }
        self.input(GroupsInput::Timer, ctx);
    }

    /// Detects overload from timer lag. This actor suits that, because it wakes often and shares its thread with the monitors.
    fn check_load(&mut self, due: MonoTime) {
        let changed = self.load.record_wake(due, self.clock.mono());
        self.view.lag_ms.store(self.load.lag_ms(), Ordering::Relaxed);
        if changed {
            let is_over = self.load.is_overloaded();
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
                let mut confirmed = BTreeMap::clone(&self.view.opinions_confirmed.load());
                confirmed.insert(node, at);
                self.view.opinions_confirmed.store(Arc::new(confirmed));
            }
            GroupsEffect::ProbeLevel(master, probe_level) => {
                self.unsent_levels.insert(master, probe_level);
            }
            GroupsEffect::ReplicaFlag(master, replica, flag) => {
                self.notify_supervisor(ToSupervisor::ReplicaFlag(master, replica, flag));
            }
            // One that is dropped is renewed.
            GroupsEffect::PauseWrites(master, server, ms) => {
                self.notify_supervisor(ToSupervisor::PauseWrites(master, server, PauseWrites(ms)));
            }
            GroupsEffect::Event(event) if self.view.is_outdated(&event) => {}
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
            GroupsEffect::Propose(master, proposer, Command::OpenFailover(_))
                if self.view.is_config_pending.load(Ordering::Acquire) =>
            {
                spawn_input(ctx, async move { GroupsInput::Proposed(master, proposer, None) });
            }
            GroupsEffect::Propose(master, proposer, command) => {
                let answer = (self.ports.propose)(command);
                spawn_input(ctx, async move {
                    GroupsInput::Proposed(master, proposer, answer.await)
                });
            }
            GroupsEffect::ProposeUntracked(command) => drop(actix::spawn((self.ports.propose)(command))),
            GroupsEffect::Execute {
                operation,
                instance,
                what,
                guard,
            } => self.execute(operation, instance, what, guard, ctx),
            GroupsEffect::Answer { number, answer } => {
                if let Some(asker) = self.pending_previews.remove(&number) {
                    // The caller may have given up.
                    let _ = asker.send(answer);
                }
            }
            GroupsEffect::ProxyHold {
                master,
                failover_epoch,
                config_epoch,
            } => self.hold_proxies(master, failover_epoch, config_epoch, ctx),
            GroupsEffect::Resume(master, config_epoch) => self.view.holds.set(
                master,
                HoldStatus {
                    failover_epoch: 0,
                    config_epoch,
                },
            ),
            GroupsEffect::Copy(group, number, reading) => self.copy(&group, number, *reading, ctx),
            GroupsEffect::Crash(crash) => (self.ports.crash)(crash),
        }
    }

    fn copy(&self, group: &Group, number: u64, reading: Reading, ctx: &Context<Self>) {
        let (mut reports, master, actor) = (
            (self.ports.copy)(group, number, reading),
            group.name.clone(),
            ctx.address(),
        );
        actix::spawn(async move {
            while let Some(progress) = reports.recv().await {
                // The actor may have stopped.
                let _ = actor
                    .send(ToQuorum(GroupsInput::Copied(master.clone(), number, progress)))
                    .await;
            }
        });
    }

    fn hold_proxies(&self, master: MasterName, failover_epoch: u64, config_epoch: u64, ctx: &Context<Self>) {
        let view = Arc::clone(&self.view);
        view.holds.set(
            master.clone(),
            HoldStatus {
                failover_epoch,
                config_epoch,
            },
        );
        spawn_input(ctx, async move {
            // The core has stopped waiting long before this ends.
            let _ = tokio::time::timeout(
                crate::deadlines::STEP,
                view.holds.wait_drained(&master, failover_epoch),
            )
            .await;
            GroupsInput::Drained(master, failover_epoch)
        });
    }

    /// Returns false if the message could not be queued.
    fn notify_supervisor(&self, message: ToSupervisor) -> bool {
        let sent = self.ports.supervisor.try_send(message);
        sent.inspect_err(|_| Mailbox::Supervisor.count_overflow()).is_ok()
    }

    fn execute(
        &mut self,
        operation_id: u64,
        instance: HostPort,
        command: Operation,
        guard: Guard,
        ctx: &mut Context<Self>,
    ) {
        // Before writes are paused, CONFIG REWRITE on the replica tests its disk.
        let disk_test = match &command {
            Operation::PauseWrites { disk_test, .. } => disk_test.as_ref(),
            _ => None,
        };
        let disk_test =
            disk_test.map(|replica| self.prepare_command(replica, Operation::RewriteFile, &guard));
        let work = self.prepare_command(&instance, command, &guard);
        spawn_input(ctx, async move {
            if let Some(disk_test) = disk_test {
                // The result is ignored: a replica that does not reply cannot count as caught up later.
                let _ = tokio::time::timeout(Duration::from_millis(DISK_TEST_MS), disk_test).await;
            }
            GroupsInput::Operated {
                operation: operation_id,
                instance,
                guard,
                result: work.await,
            }
        });
    }

    /// Prepares a command to a server. Nothing is sent until the future is polled.
    fn prepare_command(
        &mut self,
        instance: &HostPort,
        command: Operation,
        guard: &Guard,
    ) -> BoxFuture<'static, OperationResult> {
        let Some(link) = self.links.get(&(guard.master.clone(), instance.clone())) else {
            return Box::pin(async { OperationResult::Unreachable("not monitored here yet".to_owned()) });
        };
        let is_limited = is_host_limited(&command);
        let sending = (self.ports.execute)(link.clone(), command, guard.clone());
        match is_limited {
            true => self.host_limits.limit(&instance.host, sending),
            false => sending,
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
                delay_reason: observations.delay.as_ref().map(ToString::to_string),
                executing: observations.executing(),
                opinions: observations.opinions.clone(),
                master_priority: (self.view.state.load().groups.get(name))
                    .and_then(|group| observations.master_priority(group)),
                unrelated: observations.unrelated().cloned().collect(),
                unrecorded_replicas: observations.unrecorded_replicas().cloned().collect(),
            });
            let is_new = || {
                known
                    .get(name)
                    .is_none_or(|cell| cell.load().delay_reason != view.delay_reason)
            };
            if let Some(hold) = observations.delay.as_ref().filter(|_| is_new()) {
                counters::count_delay(name, hold);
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
fn spawn_input(ctx: &Context<Quorum>, input: impl Future<Output = GroupsInput> + 'static) {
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

impl Handler<SetTimers> for Quorum {
    type Result = ();

    fn handle(&mut self, SetTimers(times, periods): SetTimers, ctx: &mut Context<Self>) {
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
        self.pending_previews.retain(|_, asker| !asker.is_closed());
        self.last_preview_id = self.last_preview_id.saturating_add(1);
        let (number, requested) = (self.last_preview_id, message.0);
        self.pending_previews.insert(number, asker);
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
