//! The actor that drives [`MonitorCore`]. There is one per Redis server, and it polls that server's probe connection itself.
//!
//! The command task awaits delivery to this actor, so no observation is lost. Reports to the quorum actor are coalesced: if its
//! mailbox is full, the latest facts are sent again a moment later.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use actix::fut::ActorFuture;
use actix::{Actor, ActorContext, ActorFutureExt, AsyncContext, Context, Handler, Recipient, WrapFuture};
use arc_swap::ArcSwap;
use futures::future::BoxFuture;
use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::decide::groups::Reconf;
use sentinel_core::model::instance::ReplicationLink;
use sentinel_core::observe::monitor::{Listing, MonitorCore, MonitorEffect, MonitorInput};
use sentinel_core::time::MonoTime;
use sentinel_proto::{EvidenceClass, MasterName};

use super::messages::{
    Assign, EventSink, Observed, PauseProbes, PauseWrites, PublishHello, SetReconfFlag, Stop, ToQuorum,
};
use super::timer::Timer;
use crate::clock::SharedClock;
use crate::dns::Resolver;
use crate::redis::link::LinkHandle;
use crate::redis::probe::{Probe, ProbeRequest};
use crate::views::counters::Mailbox;
use crate::views::view::{InstanceView, LastAnswer, ReportedRole};

/// Mailbox capacity.
pub const MAILBOX: usize = 256;
/// The retry delay after the quorum actor's mailbox was full.
const RESEND_MS: u64 = 10;

/// Where a monitor reports.
pub struct MonitorPorts {
    /// Receives the facts about the server, and the replicas that it lists.
    pub quorum_actor: Recipient<ToQuorum>,
    /// Publishes events.
    pub events: EventSink,
    /// `SCRIPT KILL`.
    pub kill_script: KillScriptPort,
    /// Host names.
    pub resolver: Resolver,
}

/// Sends SCRIPT KILL to a server of the master's group, provided that this node has a majority and failover is enabled.
/// Returns the outcome as an input for the monitor.
pub type KillScriptPort =
    Arc<dyn Fn(MasterName, LinkHandle) -> BoxFuture<'static, MonitorInput> + Send + Sync>;

/// The actor that monitors one server. Rarely used fields are boxed, because thousands of monitors dominate memory use.
pub struct Monitor {
    core: MonitorCore,
    clock: SharedClock,
    link: LinkHandle,
    probe: Probe,
    ports: Arc<MonitorPorts>,
    snapshot: Arc<ArcSwap<InstanceView>>,
    timer: Timer,
    reconf_flag: Option<Reconf>,
    /// The replicas that the server listed, until the quorum actor has been sent them.
    unsent_listing: Option<Box<Listing>>,
    needs_report: bool,
    /// A hello that waits until the server confirms its role. On a manually promoted replica, PUBLISH would count as a write. On a
    /// replaced master that is paused, it would hold up the probes and the renewals of the pause.
    pending_hello: Option<Arc<str>>,
    /// The published snapshot is out of date.
    is_snapshot_stale: bool,
    last_answer: Arc<LastAnswer>,
}

impl Monitor {
    /// Creates a monitor that uses this link and probe, and publishes its view of the server in `snapshot`.
    #[must_use]
    pub(super) fn new(
        core: MonitorCore,
        clock: SharedClock,
        (link, probe): (LinkHandle, Probe),
        ports: Arc<MonitorPorts>,
        snapshot: Arc<ArcSwap<InstanceView>>,
    ) -> Self {
        let timer = Timer::new(&clock);
        let last_answer = Arc::clone(&snapshot.load().last_answer);
        Self {
            core,
            clock,
            link,
            probe,
            ports,
            snapshot,
            timer,
            reconf_flag: None,
            unsent_listing: None,
            needs_report: true,
            pending_hello: None,
            is_snapshot_stale: true,
            last_answer,
        }
    }

    fn input(&mut self, input: MonitorInput, ctx: &mut Context<Self>) {
        let now = self.clock.mono();
        let effects = self.step(input, now);
        self.finish_step(effects, ctx);
        self.arm(now);
    }

    fn step(&mut self, input: MonitorInput, now: MonoTime) -> Vec<MonitorEffect> {
        // The buffer is not reused: most steps have no effects, and every monitor would keep one.
        let mut effects = Vec::new();
        // Host names are passed lazily: at startup, thousands change one by one, and each would wake every monitor.
        let names = self.ports.resolver.names();
        if !Arc::ptr_eq(&names, self.core.hostnames()) {
            self.core.step(now, MonitorInput::Hostnames(names), &mut effects);
        }

        // Probe replies and timers invalidate the snapshot only if the core reports a change.
        self.is_snapshot_stale |= !matches!(input, MonitorInput::Probed { .. } | MonitorInput::Timer);

        self.core.step(now, input, &mut effects);
        if let Some(report) = self
            .core
            .facts()
            .report
            .as_ref()
            .filter(|report| report.at == now)
            && let Some(hello) = self
                .pending_hello
                .take()
                .filter(|_| report.role == ReportedRole::Replica)
        {
            self.probe.request(ProbeRequest::Publish(hello));
        }
        effects
    }

    fn finish_step(&mut self, effects: Vec<MonitorEffect>, ctx: &mut Context<Self>) {
        for effect in effects {
            self.run(effect, ctx);
        }
        self.report();
        self.publish_snapshot();
    }

    fn arm(&mut self, now: MonoTime) {
        let resend = self.needs_report.then(|| now.plus(RESEND_MS));
        let next = [self.core.next_wake(), resend].into_iter().flatten().min();
        self.timer.set(now, next);
    }

    /// For input from a future that is polled after the probe. Spawning makes actix poll again, which sends new requests.
    fn input_and_repoll(&mut self, input: MonitorInput, ctx: &mut Context<Self>) {
        self.input(input, ctx);
        ctx.spawn(std::future::ready(()).into_actor(self));
    }

    fn publish_snapshot(&mut self) {
        let facts = self.core.facts();
        let is_healthy =
            facts.connected && facts.class == EvidenceClass::Alive && facts.silent_since.is_none();
        let sent = self.core.answered_probe().filter(|_| is_healthy);
        if self.is_snapshot_stale || sent.is_none() {
            let view = InstanceView {
                info_text: self.probe.info().cloned(),
                ..instance_view(&self.core, self.reconf_flag, &self.last_answer)
            };
            self.snapshot.store(Arc::new(view));
            self.is_snapshot_stale = false;
        }
        let offset = facts
            .report
            .as_ref()
            .map(|report| (report.offset, report.offset_at))
            .unwrap_or_default();
        self.last_answer
            .set(sent.map(|sent| (sent, facts.last_ok)), offset);
    }

    fn wake(&mut self, ctx: &mut Context<Self>) {
        self.timer.take_deadline();
        if self.core.is_answer_overdue(self.clock.mono()) {
            let read = read_what_arrived().into_actor(self);
            ctx.spawn(read.map(|(), actor: &mut Self, ctx: &mut Context<Self>| {
                actor.input_and_repoll(MonitorInput::Timer, ctx);
            }));
        } else {
            self.input(MonitorInput::Timer, ctx);
        }
    }

    fn run(&mut self, effect: MonitorEffect, ctx: &mut Context<Self>) {
        match effect {
            MonitorEffect::Connect {
                generation,
                timeout_ms,
            } => self.probe.request(ProbeRequest::Connect {
                generation,
                timeout_ms,
            }),
            MonitorEffect::Disconnect => self.probe.request(ProbeRequest::Disconnect),
            MonitorEffect::SendProbe {
                generation,
                with_role,
            } => self.probe.request(ProbeRequest::Probe {
                generation,
                with_role,
            }),
            MonitorEffect::SendInfo { full } => self.probe.request(ProbeRequest::Info { full }),
            MonitorEffect::KillScript => {
                let master = self.core.assignment().master.clone();
                let sent = (self.ports.kill_script)(master, self.link.clone()).into_actor(self);
                ctx.spawn(sent.map(|sent, actor: &mut Self, ctx: &mut Context<Self>| {
                    actor.input_and_repoll(sent, ctx);
                }));
            }
            MonitorEffect::Event(event) => (self.ports.events)(event),
            MonitorEffect::Changed => {
                self.needs_report = true;
                self.is_snapshot_stale |= !self.core.is_routine_update();
            }
            MonitorEffect::Progressed => self.report_progress(),
            MonitorEffect::ReplicasListed(replicas) => {
                self.unsent_listing = Some(Box::new(replicas));
                self.needs_report = true;
            }
            MonitorEffect::LookUp(host) => self.ports.resolver.prefetch_reported(&host),
        }
    }

    /// Falls back to a full report if the mailbox is full.
    fn report_progress(&mut self) {
        let (name, facts) = (self.core.assignment().master.clone(), self.core.facts());
        let notice = ToQuorum(GroupsInput::Progressed(
            name,
            facts.address.clone(),
            facts.progress(),
        ));
        self.needs_report = self.needs_report || self.ports.quorum_actor.try_send(notice).is_err();
    }

    /// Sends the latest facts to the quorum actor.
    fn report(&mut self) {
        if !self.needs_report {
            return;
        }
        let name = self.core.assignment().master.clone();
        let facts = Arc::new(self.core.facts().clone());
        let reported = self
            .ports
            .quorum_actor
            .try_send(ToQuorum(GroupsInput::Instance(name.clone(), facts)));
        let listed = match &self.unsent_listing {
            None => Ok(()),
            Some(replicas) => {
                let by = self.core.facts().address.clone();
                self.ports.quorum_actor.try_send(ToQuorum(GroupsInput::Listed(
                    name,
                    by,
                    Listing::clone(replicas),
                )))
            }
        };
        if listed.is_ok() {
            self.unsent_listing = None;
        }
        self.needs_report = reported.is_err() || listed.is_err();
        if self.needs_report {
            Mailbox::Quorum.count_overflow();
        }
    }
}

/// Yields so that this thread's probes can read replies that have already arrived. One scheduler turn handles at most
/// a thousand sockets, and after a stall all of them may be readable.
async fn read_what_arrived() {
    for _ in 0..4 {
        tokio::task::yield_now().await;
    }
}

/// Polls the timer before the probe, so that a request caused by the timer is sent in the same turn.
struct PollLoop;

impl ActorFuture<Monitor> for PollLoop {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        actor: &mut Monitor,
        ctx: &mut Context<Monitor>,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        if actor.timer.poll_fired(task) {
            actor.wake(ctx);
        }
        while let Poll::Ready(input) = actor.probe.poll(task) {
            actor.input(input, ctx);
        }
        Poll::Pending
    }
}

impl Actor for Monitor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(MAILBOX);
        self.input(MonitorInput::Timer, ctx);
        ctx.spawn(PollLoop);
    }
}

impl Handler<Observed> for Monitor {
    type Result = ();

    fn handle(&mut self, message: Observed, ctx: &mut Context<Self>) {
        self.input(message.0, ctx);
    }
}

impl Handler<Assign> for Monitor {
    type Result = ();

    fn handle(&mut self, message: Assign, ctx: &mut Context<Self>) {
        if let Some(old) = self.link.change_settings(&message.settings) {
            if !old.connects_like(&message.settings) {
                self.probe.request(ProbeRequest::Disconnect);
                self.input(MonitorInput::Disconnected, ctx);
            } else if old.renamed != message.settings.renamed {
                self.input(MonitorInput::Renamed, ctx);
            }
        }
        if message.assignment.expects_commands() {
            self.link.preconnect();
        }
        self.input(MonitorInput::Assigned(message.assignment), ctx);
    }
}

impl Handler<PauseProbes> for Monitor {
    type Result = ();

    fn handle(&mut self, PauseProbes(time): PauseProbes, ctx: &mut Context<Self>) {
        ctx.wait(tokio::time::sleep(time).into_actor(self));
    }
}

impl Handler<PauseWrites> for Monitor {
    type Result = ();

    fn handle(&mut self, PauseWrites(ms): PauseWrites, _: &mut Context<Self>) {
        self.probe.request(ProbeRequest::PauseWrites(ms));
    }
}

impl Handler<PublishHello> for Monitor {
    type Result = ();

    fn handle(&mut self, message: PublishHello, _: &mut Context<Self>) {
        match self.core.assignment().is_enabled {
            true => self.pending_hello = Some(message.0),
            false => self.probe.request(ProbeRequest::Publish(message.0)),
        }
    }
}

impl Handler<SetReconfFlag> for Monitor {
    type Result = ();

    fn handle(&mut self, message: SetReconfFlag, _: &mut Context<Self>) {
        self.reconf_flag = message.0;
        self.is_snapshot_stale = true;
        self.publish_snapshot();
    }
}

impl Handler<Stop> for Monitor {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

/// What clients see of the instance.
#[must_use]
pub fn instance_view(
    core: &MonitorCore,
    reconf_flag: Option<Reconf>,
    last_answer: &Arc<LastAnswer>,
) -> InstanceView {
    let facts = core.facts();
    let report = facts.report.as_ref();
    let link_up = report.is_some_and(|r| r.link == ReplicationLink::Up);
    InstanceView {
        last_answer: Arc::clone(last_answer),
        connected: facts.connected,
        pending: core.unanswered_count(),
        ping_pending_since: core.ping_sent_at(),
        last_ok: facts.last_ok,
        answered_probe: core.answered_probe(),
        last_reply: core.last_reply(),
        sdown_since: facts.sdown_since,
        class: facts.class,
        class_since: facts.class_since,
        role: report.map_or(core.assignment().role, |r| r.role),
        role_since: report.map_or(facts.class_since, |r| r.role_since),
        has_current_snapshot: facts.has_current_snapshot,
        info_at: core.info_at(),
        info_text: None,
        run_id: facts.run_id.clone(),
        master_link_up: report.is_some_and(|r| r.role == ReportedRole::Replica) && link_up,
        is_syncing: report.is_some_and(|r| r.awaits_sync || r.link == ReplicationLink::Syncing),
        master_link_down_ms: report.and_then(|r| r.link_down_ms).unwrap_or(0),
        follows: core.followed_raw().cloned(),
        priority: facts.priority,
        offset: report.map_or(0, |r| r.offset),
        counts_updates: facts
            .snapshot
            .as_ref()
            .is_some_and(|snapshot| snapshot.is_kvrocks),
        rate: facts.snapshot.as_ref().map_or(0, |snapshot| snapshot.memory.rate),
        announced: core.announced(),
        rebooting: facts.rebooting_since.is_some(),
        script_kill_sent: facts.script_kill_sent,
        reconf_flag,
    }
}

#[cfg(all(test, target_pointer_width = "64"))]
mod tests {
    use actix::dev::ContextFut;
    use sentinel_core::commit::Group;
    use sentinel_core::model::instance::ServerSnapshot;

    use super::*;

    /// Allocator size classes are up to 25% apart, so one more field can cost a megabyte with a thousand masters.
    #[test]
    fn per_server_types_stay_within_their_size_classes() {
        let (task, counts) = (104, 16);
        let actor = size_of::<ContextFut<Monitor, Context<Monitor>>>();
        assert!(actor + task <= 1_792, "{actor}");
        assert!(size_of::<ServerSnapshot>() + counts <= 640);
        assert!(size_of::<InstanceView>() + counts <= 320);
        assert!(size_of::<Group>() + counts <= 384);
    }
}
