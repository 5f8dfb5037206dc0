//! Starts all actors on their own thread, in an order in which each finds the recipients that it needs.

use std::sync::Arc;
use std::thread::JoinHandle;

use actix::{Actor, AsyncContext, Context, Recipient, System};
use anyhow::Context as _;
use raft_store::{Applied, RaftHandle};
use sentinel_core::commit::State;
use sentinel_core::engine::Engine;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use crate::actors::gateway::{Gateway, GatewayPorts};
use crate::actors::messages::{EventSink, SetTimers, StateApplied, ToQuorum, ToSupervisor};
use crate::actors::monitor::{KillScriptPort, MonitorPorts};
use crate::actors::peers::{PeerReceivers, PeersActor, PeersPorts};
use crate::actors::quorum::{AskFailover, CopyPort, ExecutePort, ProposePort, Quorum, QuorumPorts};
use crate::actors::supervisor::{Supervisor, SupervisorParts};
use crate::actors::why::{self, AskWhy, WhyPort};
use crate::clock::SharedClock;
use crate::net::outgoing::Outgoing;
use crate::peers::Peers;
use crate::scripts::ReconfigSink;
use crate::service::supervise::LivenessCheck;
use crate::views::tuning::Tuning;
use crate::views::view::NodeView;

/// The actors' dependencies.
pub(super) struct ActorParts {
    pub(super) clock: SharedClock,
    /// The main runtime.
    pub(super) runtime: Handle,
    pub(super) view: Arc<NodeView>,
    pub(super) raft: RaftHandle,
    /// The state at startup.
    pub(super) recovered: Arc<State>,
    /// The entries applied since then.
    pub(super) applied: mpsc::Receiver<Applied>,
    /// Notifications from the peer connections.
    pub(super) peer_events: PeerReceivers,
    pub(super) peers: Peers,
    pub(super) events: EventSink,
    /// Client-reconfig scripts.
    pub(super) reconfigured: ReconfigSink,
    pub(super) propose: ProposePort,
    /// Operations on Redis servers.
    pub(super) execute: ExecutePort,
    /// Copies a server's writes to a file.
    pub(super) copy: CopyPort,
    /// Source address and TLS of links to Redis servers.
    pub(super) outgoing: Outgoing,
    pub(super) kill_script: KillScriptPort,
    /// Receives the hellos from the monitored servers.
    pub(super) members: crate::membership::Inputs,
}

/// The running actors.
pub(super) struct Actors {
    pub(super) quorum_actor: Recipient<ToQuorum>,
    /// The quorum actor's recipient for failover requests.
    pub(super) ask_failover: Recipient<AskFailover>,
    ask_why: Recipient<AskWhy>,
    pub(super) supervisor: Recipient<ToSupervisor>,
    system: System,
    thread: JoinHandle<()>,
}

impl Actors {
    /// Starts the thread; returns once all actors exist.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub(super) async fn start(parts: ActorParts) -> anyhow::Result<Self> {
        let (ready, started) = oneshot::channel();
        let body = move || {
            let system = System::new();
            system.block_on(async move {
                // Dropping `ready` tells the starter that there are no actors.
                if let Some(ports) = start_all(parts) {
                    let _ = ready.send((ports, System::current()));
                }
            });
            if let Err(error) = system.run() {
                tracing::error!("the actors ended: {error}");
            }
        };
        let thread = std::thread::Builder::new().name("actors".to_owned()).spawn(body);
        let thread = thread.context("cannot start the actor thread")?;
        let (ports, system) = started.await.context("the actors did not start")?;
        let (quorum_actor, (ask_failover, ask_why), supervisor) = ports;
        Ok(Self {
            quorum_actor,
            ask_failover,
            ask_why,
            supervisor,
            system,
            thread,
        })
    }

    /// Answers why masters are not failed over.
    #[must_use]
    pub(super) fn why_port(&self, view: &Arc<NodeView>) -> WhyPort {
        why::port(self.ask_why.clone(), Arc::clone(view))
    }

    /// Returns a liveness check for the actors' thread.
    #[must_use]
    pub(super) fn liveness_check(&self) -> LivenessCheck {
        let arbiter = self.system.arbiter().clone();
        Box::new(move || {
            let (sender, receiver) = oneshot::channel();
            // If the thread has ended, `sender` is dropped and the check fails.
            arbiter.spawn(async move {
                let _ = sender.send(());
            });
            receiver
        })
    }

    /// Stops the actors and waits for their thread.
    pub(super) async fn stop(self) {
        self.system.stop();
        let joined = tokio::task::spawn_blocking(move || self.thread.join()).await;
        if !matches!(joined, Ok(Ok(()))) {
            tracing::error!("the actor thread panicked");
        }
    }
}

/// The supervisor starts its monitors from what was recovered, before the first entry is applied.
fn send_initial_state(supervisor: &Recipient<StateApplied>, recovered: &Arc<State>) {
    let initial = StateApplied {
        index: recovered.last_applied,
        state: Arc::clone(recovered),
    };
    let first = supervisor.send(initial);
    actix::spawn(async move {
        let _ = first.await;
    });
}

async fn forward_tuning(tuning: Arc<Tuning>, actor: Recipient<SetTimers>) {
    let mut changes = tuning.changes();
    while changes.changed().await.is_ok() {
        // The actor may have stopped.
        let _ = actor.send(SetTimers(tuning.groups(), tuning.periods())).await;
    }
}

type Inboxes = (
    Recipient<ToQuorum>,
    (Recipient<AskFailover>, Recipient<AskWhy>),
    Recipient<ToSupervisor>,
);

/// `None` when the supervisor's closure did not run; actix runs it before `create` returns.
fn start_all(parts: ActorParts) -> Option<Inboxes> {
    let now = parts.clock.mono();
    let (view, clock) = (Arc::clone(&parts.view), Arc::clone(&parts.clock));
    let recovered = Arc::clone(&parts.recovered);
    let mut inner = None;
    let supervisor = Supervisor::create(|ctx: &mut Context<Supervisor>| {
        let supervisor = ctx.address();
        let quorum_ports = QuorumPorts {
            peers: parts.peers.clone(),
            propose: Arc::clone(&parts.propose),
            execute: Arc::clone(&parts.execute),
            copy: Arc::clone(&parts.copy),
            supervisor: supervisor.recipient(),
            events: Arc::clone(&parts.events),
            crash: Arc::new(super::ports::crash),
        };
        let core = Engine::new(view.node(), Arc::clone(&recovered), now)
            .setting_aside(view.copies.limits.max_bytes > 0);
        let quorum_actor = Quorum::new(core, Arc::clone(&clock), quorum_ports, Arc::clone(&view)).start();
        let ports = Arc::new(MonitorPorts {
            quorum_actor: quorum_actor.clone().recipient(),
            events: Arc::clone(&parts.events),
            kill_script: Arc::clone(&parts.kill_script),
            resolver: view.resolver.clone(),
        });
        actix::spawn(forward_tuning(
            Arc::clone(&view.tuning),
            quorum_actor.clone().recipient(),
        ));
        let questions = (quorum_actor.clone().recipient(), quorum_actor.clone().recipient());
        inner = Some((ports.quorum_actor.clone(), questions));
        let links = quorum_actor.recipient();
        Supervisor::new(SupervisorParts {
            clock,
            runtime: parts.runtime.clone(),
            view: Arc::clone(&view),
            hellos: super::ports::server_hellos(ports.quorum_actor.clone(), parts.members.clone()),
            ports,
            links,
            outgoing: parts.outgoing.clone(),
        })
    });
    let (quorum_actor, questions) = inner?;
    send_initial_state(&supervisor.clone().recipient(), &recovered);
    let ports = GatewayPorts {
        supervisor: supervisor.clone().recipient(),
        quorum_actor: quorum_actor.clone(),
        events: Arc::clone(&parts.events),
        reconfigured: parts.reconfigured,
    };
    Gateway::start_with(
        &parts.runtime,
        Arc::clone(&view),
        ports,
        &parts.raft,
        recovered,
        parts.applied,
    );
    let ports = PeersPorts {
        quorum_actor: quorum_actor.clone(),
        events: parts.events,
    };
    PeersActor::start_with(&parts.runtime, view, ports, parts.peer_events);
    Some((quorum_actor, questions, supervisor.recipient()))
}
