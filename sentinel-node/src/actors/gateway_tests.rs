use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use sentinel_core::commit::payload::OpenFailover;
use sentinel_core::commit::{Command, GroupOptions, Membership, Outcome, PlanCause, apply};
use sentinel_proto::{HostPort, MasterName, SentinelId, WallTime};

use super::*;

const ME: NodeId = NodeId(1);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Recorded {
    /// An event, and the index that the view showed when it was published.
    Event(String, u64),
    /// A call of the client-reconfig script.
    Script(String),
    Supervisor(u64),
    Quorum(u64),
    /// The Raft leader, and whether this node has a majority.
    Raft(Option<NodeId>, bool),
    /// A new Raft ID, sent to the quorum actor.
    Identity(NodeId),
}

type Log = mpsc::UnboundedSender<Recorded>;

/// Stands in for the supervisor and the quorum actor.
struct Fake(Log);

impl Actor for Fake {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(1);
    }
}

impl Handler<StateApplied> for Fake {
    type Result = ();
    fn handle(&mut self, message: StateApplied, _: &mut Self::Context) {
        let _ = self.0.send(Recorded::Supervisor(message.index));
    }
}

impl Handler<ToQuorum> for Fake {
    type Result = ();
    fn handle(&mut self, ToQuorum(input): ToQuorum, _: &mut Self::Context) {
        let _ = self.0.send(match input {
            GroupsInput::State(state) => Recorded::Quorum(state.last_applied),
            GroupsInput::Raft {
                raft_leader,
                has_majority,
            } => Recorded::Raft(raft_leader, has_majority),
            GroupsInput::Identity(node) => Recorded::Identity(node),
            other => panic!("{other:?}"),
        });
    }
}

fn at(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

fn name() -> MasterName {
    MasterName::new("m").unwrap()
}

fn open_failover() -> Command {
    Command::OpenFailover(OpenFailover {
        master: name(),
        config_epoch: 0,
        failover_epoch: 1,
        failover_leader: ME,
        cause: PlanCause::Forced,
        evidence: Vec::new(),
        earlier_steps: Vec::new(),
        choice: Some((at(6380), Vec::new())),
        at: WallTime(2),
    })
}

/// A log of entries as raft-store hands them out.
struct Entries {
    state: State,
    all: Vec<Applied>,
}

/// The state of a cluster with failover enabled.
fn bootstrapped(cluster_id: u64) -> State {
    let membership = Membership {
        cluster_id,
        enabled: std::iter::once(name()).collect(),
        ..Membership::default()
    };
    State {
        membership: Arc::new(membership),
        ..State::default()
    }
}

impl Entries {
    fn of(state: State) -> Self {
        let all = Vec::new();
        Self { state, all }
    }

    /// Appends the current state as a Raft snapshot.
    fn snapshot(&mut self) -> &mut Self {
        self.all.push(Applied {
            generation: 1,
            index: self.state.last_applied,
            state: Arc::new(self.state.clone()),
            changes: Vec::new(),
            replayed: false,
        });
        self
    }

    fn add(&mut self, command: &Command) -> &mut Self {
        let index = self.state.last_applied + 1;
        let (outcome, changes) = apply(&mut self.state, index, command);
        assert_eq!(outcome, Outcome::Done);
        self.all.push(Applied {
            generation: 1,
            index,
            state: Arc::new(self.state.clone()),
            changes,
            replayed: false,
        });
        self
    }

    fn through_switch() -> Self {
        let mut entries = Self::of(bootstrapped(1));
        let myid = SentinelId::from_bytes([1; 20]);
        entries.add(&Command::SetMember {
            node: ME,
            myid,
            address: at(26379),
        });
        entries.add(&Command::Monitor {
            master: name(),
            address: at(6379),
            options: GroupOptions::with_quorum(1),
            at: WallTime(1),
        });
        entries.add(&Command::AddReplicas {
            master: name(),
            listed_by: at(6379),
            replicas: vec![at(6380)],
            at: WallTime(1),
        });
        entries.add(&open_failover());
        entries.add(&Command::Switch {
            master: name(),
            failover_epoch: 1,
            address: at(6380),
            steps: Vec::new(),
            at: WallTime(3),
        });
        entries
    }
}

/// Runs a gateway over these entries and returns all that was seen.
fn run(recovered: State, entries: Vec<Applied>) -> Vec<Recorded> {
    let entries = entries.into_iter().map(|entry| (Some(ME), entry));
    run_as(recovered, ME, entries.collect(), 1)
}

/// Like `run`, with this node's Raft ID given for each entry. Up to `batch_size` entries arrive together.
fn run_as(
    recovered: State,
    me: NodeId,
    entries: Vec<(Option<NodeId>, Applied)>,
    batch_size: usize,
) -> Vec<Recorded> {
    actix::System::new().block_on(async move {
        let (log, mut recorded) = mpsc::unbounded_channel();
        let myid = SentinelId::from_bytes([1; 20]);
        let view = Arc::new(NodeView::new(me, myid, Arc::default()));
        let fake = || Fake(log.clone()).start();
        let (event_view, events, calls) = (Arc::clone(&view), log.clone(), log.clone());
        let ports = GatewayPorts {
            supervisor: fake().recipient(),
            quorum_actor: fake().recipient(),
            events: Arc::new(move |event| {
                let _ = events.send(Recorded::Event(
                    event.to_string(),
                    event_view.state.load().last_applied,
                ));
            }),
            reconfigured: Arc::new(move |call| {
                let _ = calls.send(Recorded::Script(call.argv("/s".to_owned()).join(" ")));
            }),
        };
        let gateway = Gateway {
            view: Arc::clone(&view),
            ports,
            published: Arc::new(recovered),
            published_as: me,
        }
        .start();
        let (tx, rx) = mpsc::channel(batch_size);
        let (nodes, entries): (Vec<Option<NodeId>>, Vec<Applied>) = entries.into_iter().unzip();
        let taken = AtomicUsize::new(0);
        let source = move |_| nodes[taken.fetch_add(1, Ordering::Relaxed)];
        let forwarder = tokio::spawn(forward_entries(rx, source, gateway.recipient()));
        for entry in entries {
            tx.send(entry).await.unwrap();
        }
        drop(tx);
        forwarder.await.unwrap();
        let mut all = Vec::new();
        while let Ok(one) = recorded.try_recv() {
            all.push(one);
        }
        all
    })
}

fn events(recorded: &[Recorded]) -> Vec<&str> {
    let text = |s: &'_ Recorded| matches!(s, Recorded::Event(..));
    let all = recorded.iter().filter(|s| text(s));
    all.map(|s| {
        if let Recorded::Event(text, _) = s {
            text.as_str()
        } else {
            ""
        }
    })
    .collect()
}

#[test]
fn the_view_is_swapped_before_the_events_and_the_actors_come_last() {
    let entries = Entries::through_switch().all;
    let recorded = run(bootstrapped(1), entries);
    let switched = recorded
        .iter()
        .position(|s| matches!(s, Recorded::Event(e, _) if e.starts_with("+switch-master")))
        .unwrap();
    assert_eq!(
        recorded[switched],
        Recorded::Event("+switch-master m 127.0.0.1 6379 127.0.0.1 6380".to_owned(), 5)
    );
    let scripts: Vec<&Recorded> = recorded
        .iter()
        .filter(|s| matches!(s, Recorded::Script(_)))
        .collect();
    let call = "/s m leader start 127.0.0.1 6379 127.0.0.1 6380";
    assert_eq!(scripts, [&Recorded::Script(call.to_owned())]);
    for (i, one) in recorded.iter().enumerate() {
        if let Recorded::Supervisor(5) | Recorded::Quorum(5) = one {
            assert!(i > switched, "{one:?} before the event");
        }
    }
}

#[test]
fn no_entry_is_lost_or_reordered_with_the_smallest_mailboxes() {
    let mut entries = Entries::of(bootstrapped(1));
    for i in 0..500u16 {
        let myid = SentinelId::from_bytes([2; 20]);
        entries.add(&Command::SetMember {
            node: NodeId(2),
            myid,
            address: at(i + 1),
        });
    }
    let mut notified: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for one in run(bootstrapped(1), entries.all) {
        match one {
            Recorded::Supervisor(i) => notified.entry("supervisor").or_default().push(i),
            Recorded::Quorum(i) => notified.entry("quorum").or_default().push(i),
            _ => {}
        }
    }
    for (source, indexes) in notified {
        assert!(indexes.iter().copied().eq(1..=500), "{source}: {indexes:?}");
    }
}

#[test]
fn entries_are_batched_without_skipping_a_group_transition() {
    let mut members = Entries::of(bootstrapped(1));
    members.add(&Command::SetMember {
        node: ME,
        myid: SentinelId::from_bytes([1; 20]),
        address: at(26379),
    });
    let before = members.state;
    let mut entries = Entries::of(before.clone());
    let monitor = |name: &str| Command::Monitor {
        master: MasterName::new(name).unwrap(),
        address: at(6379),
        options: GroupOptions::with_quorum(1),
        at: WallTime(1),
    };
    let replica = |name: &str| Command::AddReplicas {
        master: MasterName::new(name).unwrap(),
        listed_by: at(6379),
        replicas: vec![at(6380)],
        at: WallTime(1),
    };
    entries.add(&monitor("m")).add(&monitor("b")).add(&monitor("c"));
    entries.add(&replica("b")).add(&replica("m"));
    entries.add(&open_failover());
    let all = entries.all.into_iter().map(|entry| (Some(ME), entry));
    let recorded = run_as(before, ME, all.collect(), 16);
    let notified: Vec<&Recorded> = recorded
        .iter()
        .filter(|s| matches!(s, Recorded::Quorum(_)))
        .collect();
    assert_eq!(notified, [&Recorded::Quorum(6), &Recorded::Quorum(7)]);
    let indexes = recorded.iter().filter_map(|s| match s {
        Recorded::Event(event, index) if event.starts_with('+') => Some(*index),
        _ => None,
    });
    let mut indexes: Vec<u64> = indexes.collect();
    indexes.dedup();
    assert_eq!(indexes, [2, 3, 4, 5, 6, 7], "each with its own state");
}

#[test]
fn a_replay_publishes_nothing_but_the_masters_of_the_recovered_state() {
    let mut entries = Entries::through_switch().all;
    let after = entries.split_off(4);
    for entry in &mut entries {
        entry.replayed = true;
    }
    assert!(events(&run(bootstrapped(1), entries.clone())).is_empty());
    let recovered = State::clone(&entries[3].state);
    let recorded = run(recovered, after);
    let events = events(&recorded);
    assert_eq!(events[0], "+monitor master m 127.0.0.1 6379 quorum 1");
    assert_eq!(
        events.iter().filter(|e| e.starts_with("+switch-master")).count(),
        1
    );
}

#[test]
fn a_snapshot_that_skips_a_switch_still_tells_the_clients() {
    let entries = Entries::through_switch();
    let (before, last) = (entries.all[3].state.clone(), entries.all[4].clone());
    let snapshot = Applied {
        changes: Vec::new(),
        replayed: true,
        ..last
    };
    let recorded = run(State::clone(&before), vec![snapshot]);
    assert_eq!(
        events(&recorded)[1..],
        [
            "+switch-master m 127.0.0.1 6379 127.0.0.1 6380",
            "+slave slave 127.0.0.1:6379 127.0.0.1 6379 @ m 127.0.0.1 6380"
        ]
    );
}

#[test]
fn the_raft_role_reaches_the_view_and_the_actors() {
    let recorded = actix::System::new().block_on(async {
        let (log, mut recorded) = mpsc::unbounded_channel();
        let view = Arc::new(NodeView::new(ME, SentinelId::from_bytes([1; 20]), Arc::default()));
        let fake = || Fake(log.clone()).start();
        let ports = GatewayPorts {
            supervisor: fake().recipient(),
            quorum_actor: fake().recipient(),
            events: Arc::new(|_| {}),
            reconfigured: Arc::new(|_| {}),
        };
        let gateway = Gateway {
            view: Arc::clone(&view),
            ports,
            published: Arc::default(),
            published_as: ME,
        }
        .start();
        let status = RaftStatus {
            role: RaftRole::Leader,
            node: ME,
            raft_leader: Some(ME),
            cluster_id: 1,
            has_majority: true,
            ..RaftStatus::default()
        };
        let unjoined = RaftStatus {
            role: RaftRole::Unjoined,
            node: ME,
            ..RaftStatus::default()
        };
        gateway.send(Status(status)).await.unwrap();
        gateway.send(Status(unjoined)).await.unwrap();
        [recorded.recv().await, recorded.recv().await]
    });
    // A node that has not joined still records what it discovers, so its actors treat it as its own Raft leader.
    assert_eq!(
        recorded,
        [
            Some(Recorded::Raft(Some(ME), true)),
            Some(Recorded::Raft(Some(ME), true))
        ]
    );
}

/// Joining also publishes no event twice.
#[test]
fn a_new_cluster_is_published_once_this_node_is_a_member() {
    let (unjoined_me, cluster_me) = (NodeId(70), NodeId(71));
    let mut unjoined = Entries::of(State::default());
    let monitor = Command::Monitor {
        master: name(),
        address: at(6379),
        options: GroupOptions::with_quorum(1),
        at: WallTime(1),
    };
    let replicas = |ports: &[u16]| Command::AddReplicas {
        master: name(),
        listed_by: at(6379),
        replicas: ports.iter().map(|port| at(*port)).collect(),
        at: WallTime(1),
    };
    let admit = |node: NodeId, id: u8| Command::SetMember {
        node,
        myid: SentinelId::from_bytes([id; 20]),
        address: at(u16::from(id)),
    };
    unjoined.add(&monitor).add(&replicas(&[6380]));
    let mut cluster = Entries::of(bootstrapped(5));
    cluster.add(&monitor).add(&admit(ME, 2)).all.clear();
    cluster
        .snapshot()
        .add(&replicas(&[6380, 6381]))
        .add(&admit(cluster_me, 1))
        .add(&replicas(&[6382]));
    let mut entries: Vec<(Option<NodeId>, Applied)> = Vec::new();
    // The node already has its new Raft ID when the last entries of the old generation arrive.
    entries.extend(unjoined.all.drain(1..).map(|entry| (None, entry)));
    entries.extend(cluster.all.drain(..).map(|entry| (Some(cluster_me), entry)));
    let settings = Entries::of(State::default()).add(&monitor).state.clone();
    let recorded = run_as(settings, unjoined_me, entries, 1);
    let events = events(&recorded);
    let golden = [
        "+monitor master m 127.0.0.1 6379 quorum 1",
        "+slave slave 127.0.0.1:6380 127.0.0.1 6380 @ m 127.0.0.1 6379",
        "+slave slave 127.0.0.1:6381 127.0.0.1 6381 @ m 127.0.0.1 6379",
        "+sentinel sentinel 0202020202020202020202020202020202020202 127.0.0.1 2 @ m 127.0.0.1 6379",
        "+slave slave 127.0.0.1:6382 127.0.0.1 6382 @ m 127.0.0.1 6379",
    ];
    assert_eq!(events, golden);
    let notified: Vec<&Recorded> = recorded
        .iter()
        .filter(|s| matches!(s, Recorded::Identity(_) | Recorded::Quorum(_)))
        .collect();
    let expected = [
        Recorded::Quorum(2),
        Recorded::Identity(cluster_me),
        Recorded::Quorum(4),
        Recorded::Quorum(5),
    ];
    assert_eq!(notified, expected.iter().collect::<Vec<_>>());
}
