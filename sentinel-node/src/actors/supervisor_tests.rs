//! Tests which monitors run for a given applied state. No Redis server is involved.

use futures::FutureExt as _;
use sentinel_core::commit::{Command, GroupOptions, Member, Membership, Outcome, apply};
use sentinel_proto::{NodeId, SentinelId, WallTime};

use super::super::messages::EventSink;
use super::*;
use crate::clock::SystemClock;

const ME: NodeId = NodeId(1);

/// Stands in for the quorum actor.
struct Sink;

impl Actor for Sink {
    type Context = Context<Self>;
}

macro_rules! ignores {
    ($($message:ty),*) => {
        $(impl Handler<$message> for Sink {
            type Result = ();
            fn handle(&mut self, _: $message, _: &mut Self::Context) {}
        })*
    };
}

ignores!(ToQuorum, LinkChanged);

fn supervisor() -> Supervisor {
    let sink = Sink.start();
    let view = Arc::new(NodeView::new(ME, SentinelId::from_bytes([1; 20]), Arc::default()));
    let events: EventSink = Arc::new(|_| {});
    Supervisor::new(SupervisorParts {
        clock: Arc::new(SystemClock::start()),
        runtime: Handle::current(),
        view: Arc::clone(&view),
        ports: Arc::new(MonitorPorts {
            quorum_actor: sink.clone().recipient(),
            events,
            kill_script: Arc::new(|_, _| {
                use sentinel_core::observe::monitor::{MonitorInput, ScriptKill};
                std::future::ready(MonitorInput::ScriptKill(ScriptKill::NoAnswer)).boxed()
            }),
            resolver: view.resolver.clone(),
        }),
        links: sink.recipient(),
        hellos: Arc::new(|_| {}),
        outgoing: Outgoing::new(None, None),
    })
}

fn name(text: &str) -> MasterName {
    MasterName::new(text).unwrap()
}

/// A cluster with the masters `a` and `b`, of which this node monitors `monitors`.
fn state(cluster_id: u64, first_index: u64, monitors: &[&str]) -> State {
    let mut state = State::default();
    for (index, text) in (first_index..).zip(["a", "b"]) {
        let monitor = Command::Monitor {
            master: name(text),
            address: HostPort::new("127.0.0.1", 1),
            options: GroupOptions::with_quorum(1),
            at: WallTime(1),
        };
        assert_eq!(apply(&mut state, index, &monitor).0, Outcome::Done);
    }
    let mut me = Member::without_key(SentinelId::from_bytes([1; 20]), HostPort::new("127.0.0.1", 2));
    me.monitors_all = false;
    me.monitors = Arc::new(monitors.iter().map(|text| name(text)).collect());
    state.members.insert(ME, me);
    state.membership = Arc::new(Membership {
        cluster_id,
        ..Membership::default()
    });
    state
}

fn monitored(supervisor: &Supervisor) -> Vec<String> {
    let instances = supervisor.parts.view.instances.load();
    instances.keys().map(|(name, _)| name.to_string()).collect()
}

#[test]
fn only_masters_assigned_to_this_node_get_monitors() {
    actix::System::new().block_on(async {
        let mut supervisor = supervisor();
        let mut own = state(7, 1, &["a"]);
        supervisor.apply_state(Arc::new(own.clone()));
        assert_eq!(monitored(&supervisor), ["a"]);
        let all = Command::MonitorByAll { master: name("b") };
        assert_eq!(apply(&mut own, 3, &all).0, Outcome::Done);
        supervisor.apply_state(Arc::new(own.clone()));
        assert_eq!(monitored(&supervisor), ["a", "b"]);
        own.members.clear();
        supervisor.apply_state(Arc::new(own));
        assert_eq!(monitored(&supervisor), Vec::<String>::new());
        supervisor.apply_state(Arc::new(state(0, 1, &[])));
        assert_eq!(monitored(&supervisor), ["a", "b"], "a lone node, all of its own");
    });
}

#[test]
fn monitors_survive_a_cluster_change_but_not_a_new_incarnation() {
    actix::System::new().block_on(async {
        let mut supervisor = supervisor();
        let key = (name("a"), HostPort::new("127.0.0.1", 1));
        let cell = |supervisor: &Supervisor| Arc::clone(&supervisor.parts.view.instances.load()[&key]);
        supervisor.apply_state(Arc::new(state(0, 1, &[])));
        let unjoined = cell(&supervisor);
        supervisor.apply_state(Arc::new(state(7, 50, &["a", "b"])));
        assert!(Arc::ptr_eq(&unjoined, &cell(&supervisor)), "the same monitor");
        supervisor.apply_state(Arc::new(state(7, 60, &["a", "b"])));
        assert!(
            !Arc::ptr_eq(&unjoined, &cell(&supervisor)),
            "removed and added again"
        );
    });
}

/// `ctx.wait` changes the order in which actix polls an actor's futures. If a timer's request were then delayed until the next
/// timer, a server that is down would never be retried.
#[test]
fn a_monitor_keeps_reconnecting_after_a_probe_pause() {
    actix::System::new().block_on(async {
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut own = state(7, 1, &["a"]);
        let group = Arc::make_mut(own.groups.get_mut(&name("a")).unwrap());
        group.address.port = server.local_addr().unwrap().port();
        let mut supervisor = supervisor();
        supervisor.apply_state(Arc::new(own));
        let next = || tokio::time::timeout(Duration::from_secs(10), server.accept());
        assert!(next().await.is_ok());
        for child in supervisor.children.values() {
            deliver(&child.monitor, PauseProbes(Duration::from_millis(1)));
        }
        for round in 1..4 {
            assert!(next().await.is_ok(), "not tried again after {round} connections");
        }
    });
}
