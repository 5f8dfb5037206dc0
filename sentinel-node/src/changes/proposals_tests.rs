use std::collections::BTreeSet;

use futures::future::BoxFuture;
use raft_store::{Applied, DataDir, DirOptions, RaftRole, RaftSettings, Transport, TransportError};
use sentinel_core::commit::bootstrap::bootstrapped;
use sentinel_core::commit::{
    Attribution, Author, GroupOptions, Member, OptionChange, Outcome, PlanCause, apply,
};
use sentinel_core::time::WallTime;
use sentinel_proto::SentinelId;
use tokio::sync::{Notify, mpsc};

use super::*;
use crate::clock::{Clock as _, SystemClock};

impl Proposals {
    async fn change(&self, by: Attribution, write: Write) -> Result<(), ControlError> {
        self.write(by, write).await.map(drop)
    }
}

/// No peer can be reached.
struct Partitioned;

impl Transport for Partitioned {
    fn call(
        &self,
        _: NodeId,
        _: Vec<u8>,
        _: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, TransportError>> {
        Box::pin(async { Err(TransportError::Unreachable) })
    }
}

fn name() -> MasterName {
    MasterName::new("m").unwrap()
}

fn at(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

/// Bootstraps a node, and adds `others` as unreachable members.
async fn node(others: &[u64]) -> (Proposals, RaftHandle, NodeId, tempfile::TempDir) {
    let root = tempfile::tempdir().unwrap();
    let dir = DataDir::open(&root.path().join("raft"), &DirOptions::default()).unwrap();
    let me = dir.raft_id();
    let (tx, mut applied) = mpsc::channel::<Applied>(16);
    tokio::spawn(async move { while applied.recv().await.is_some() {} });
    let settings = RaftSettings::default();
    let opened = RaftHandle::open(dir, settings, Arc::new(Partitioned), tx, State::default()).await;
    let (raft, _) = opened.unwrap();
    let member = Member::without_key(SentinelId::from_bytes([9; 20]), at(26_379));
    let bootstrapping = raft.bootstrap(7, 7, move |node, settings| {
        bootstrapped(&settings, 7, node, &member)
    });
    bootstrapping.await.unwrap();
    let mut config = raft.status().config.index;
    for other in others.iter().map(|n| NodeId(*n)) {
        let within = Duration::from_secs(2);
        config = raft.add_learner(other, config, within).await.unwrap().index;
        // The promotion cannot commit, because the new voter does not answer.
        let promoted = raft
            .promote(other, BTreeSet::new(), config, Duration::from_millis(100))
            .await;
        assert!(promoted.is_err());
    }
    let handle = Proposals {
        raft: raft.clone(),
        main: runtime::Handle::current(),
        clock: Arc::new(SystemClock::start()),
        published_index: watch::channel(u64::MAX).1,
        forced_choice: choosing(me, None),
        simulate: Arc::new(drop),
        hellos: Arc::new(drop),
        vote: Arc::new(|_| Box::pin(async { None })),
        survey: Arc::new(|_| Box::pin(async { Vec::new() })),
        gone_replicas: Arc::new(|_| Box::pin(async { Vec::new() })),
        unfence: Arc::new(|_| Box::pin(async { Vec::new() })),
        members: Arc::new(|_, _| Box::pin(async { Err(ControlError::InProgress) })),
    };
    (handle, raft, me, root)
}

fn choosing(failover_leader: NodeId, target: Option<HostPort>) -> ForcedChoicePort {
    Arc::new(move |mut requested| {
        requested.target.clone_from(&target);
        let target = target.clone();
        Box::pin(async move {
            Ok(ForcedChoice {
                failover_leader,
                requested,
                target,
            })
        })
    })
}

fn monitor(port: u16) -> Write {
    Write::Monitor(name(), at(port), Box::new(GroupOptions::with_quorum(1)))
}

fn remove() -> Write {
    Command::Remove { master: name() }.into()
}

fn failover(master: MasterName) -> Write {
    Write::Failover(master, FailoverKind::Plain, None)
}

async fn as_actor(raft: &RaftHandle, command: Command) -> Option<u64> {
    propose_port(raft.clone(), MajorityCheck::new(raft.clone()))(command).await
}

async fn wait_for_leader(raft: &RaftHandle) {
    let mut status = raft.watch();
    let led = status.wait_for(|s| s.raft_leader.is_some() && s.has_majority);
    tokio::time::timeout(Duration::from_secs(10), led)
        .await
        .expect("a raft_leader in time")
        .unwrap();
}

async fn enable_failover(handle: &Proposals) {
    let enable_failover = Command::EnableFailover { master: name() };
    assert_eq!(handle.change(by(), enable_failover.into()).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_go_through_the_log_and_refusals_come_back_by_name() {
    let (handle, raft, me, _root) = node(&[]).await;
    wait_for_leader(&raft).await;
    assert_eq!(handle.change(by(), monitor(6379)).await, Ok(()));
    assert_eq!(
        handle.change(by(), monitor(7000)).await,
        Err(ControlError::Rejected(Rejection::DuplicateMaster))
    );
    let (master, changes) = (name(), vec![OptionChange::DownAfterMs(500)]);
    let set = Command::SetOptions { master, changes };
    assert_eq!(handle.change(by(), set.into()).await, Ok(()));
    assert_eq!(raft.state().groups[&name()].options.down_after_ms, 500);

    assert_eq!(
        handle.change(by(), failover(name())).await,
        Err(ControlError::NoGoodReplica)
    );
    let unknown = MasterName::new("x").unwrap();
    assert_eq!(
        handle.change(by(), failover(unknown)).await,
        Err(ControlError::Rejected(Rejection::NoSuchMaster))
    );
    let member = Command::SetMember {
        node: me,
        myid: SentinelId::from_bytes([1; 20]),
        address: at(26379),
    };
    assert_eq!(handle.change(by(), member.into()).await, Ok(()));
    let (replicas, now) = (vec![at(6380)], SystemClock::start().wall());
    let add = Command::AddReplicas {
        master: name(),
        listed_by: at(6379),
        replicas,
        at: now,
    };
    assert!(as_actor(&raft, add).await.is_some());
    // Failover is not enabled for this master yet.
    assert!(matches!(
        handle.change(by(), failover(name())).await,
        Err(ControlError::Disabled(_))
    ));
    enable_failover(&handle).await;
    assert_eq!(handle.change(by(), failover(name())).await, Ok(()));
    let plan = raft.state().groups[&name()].plan.clone().expect("open");
    assert_eq!(
        (plan.failover_leader, plan.cause, plan.failover_epoch),
        (me, PlanCause::Forced, 1)
    );
    assert_eq!(
        handle.change(by(), failover(name())).await,
        Err(ControlError::InProgress)
    );

    assert_eq!(handle.change(by(), remove()).await, Ok(()));
    assert_eq!(
        handle.change(by(), remove()).await,
        Err(ControlError::Rejected(Rejection::NoSuchMaster))
    );
    raft.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_are_attributed_to_their_author() {
    let (handle, raft, _, _root) = node(&[]).await;
    wait_for_leader(&raft).await;
    assert_eq!(handle.change(by(), monitor(6379)).await, Ok(()));
    assert_eq!(handle.change(by(), remove()).await, Ok(()));
    let state = raft.state();
    let last = state.audit.entries().next_back().expect("an entry");
    assert_eq!((&last.by, state.audit.entries().count()), (&by(), 2));
    raft.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_without_a_majority_fails_within_two_seconds() {
    let (handle, raft, _, _root) = node(&[8]).await;
    let asked = tokio::time::timeout(Duration::from_millis(2_000), handle.change(by(), monitor(6379)));
    let answer = asked.await.expect("within 2 s");
    assert!(matches!(answer, Err(ControlError::NoMajority(_))), "{answer:?}");
    raft.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_choice_of_a_forced_failover_comes_from_its_port() {
    let (handle, raft, me, _root) = node(&[]).await;
    wait_for_leader(&raft).await;
    let member = Command::SetMember {
        node: me,
        myid: SentinelId::from_bytes([1; 20]),
        address: at(26379),
    };
    assert_eq!(handle.change(by(), member.into()).await, Ok(()));
    assert_eq!(handle.change(by(), monitor(6379)).await, Ok(()));
    let add = Command::AddReplicas {
        master: name(),
        listed_by: at(6379),
        replicas: vec![at(6380), at(6381)],
        at: WallTime(1),
    };
    assert_eq!(handle.change(by(), add.into()).await, Ok(()));
    enable_failover(&handle).await;
    let handle = Proposals {
        forced_choice: choosing(me, Some(at(6381))),
        ..handle
    };
    assert_eq!(handle.change(by(), failover(name())).await, Ok(()));
    let plan = raft.state().groups[&name()].plan.clone().expect("open");
    assert_eq!(plan.phase.replica(), Some(&at(6381)));
    raft.shutdown().await;
}

#[test]
fn missing_sentinels_are_named_by_address() {
    let mut state = State::default();
    let (node, myid) = (
        NodeId(11_692_315_155_689_942_098),
        SentinelId::from_bytes([1; 20]),
    );
    let address = at(26379);
    apply(&mut state, 1, &Command::SetMember { node, myid, address });
    let text = "2 of 3 sentinels do not answer: 11692315155689942098 13298511337589454079".to_owned();
    assert_eq!(
        with_addresses(text, &state),
        "2 of 3 sentinels do not answer: 127.0.0.1:26379 13298511337589454079"
    );
}

#[test]
fn status_has_the_fields_of_raft_status_in_order() {
    let mut state = State::default();
    let member = Command::SetMember {
        node: NodeId(1),
        myid: SentinelId::from_bytes([1; 20]),
        address: at(1),
    };
    assert_eq!(apply(&mut state, 1, &member).0, Outcome::Done);
    let status = RaftStatus {
        generation: 4,
        cluster_id: 7,
        rank: 8,
        role: RaftRole::Follower,
        node: NodeId(2),
        raft_leader: Some(NodeId(1)),
        voters: BTreeSet::from([NodeId(1), NodeId(2)]),
        ..RaftStatus::default()
    };
    let fields = status_fields(&status, &state);
    let names: Vec<&str> = fields.iter().map(|(name, _)| *name).collect();
    assert_eq!(
        names.join(" "),
        "role node-id gid rank generation leader term last-log committed applied snapshot voters learners quorum-ack-age-ms"
    );
    let text = fields
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect::<Vec<_>>()
        .join(" ");
    assert!(text.contains(&format!("leader={}", "01".repeat(20))), "{text}");
    assert!(text.contains(&format!("voters={},2 ", "01".repeat(20))), "{text}");
}

fn by() -> Attribution {
    Attribution {
        author: Author {
            name: "anna".to_owned(),
            ..Author::default()
        },
        sentinel: SentinelId::from_bytes([1; 20]),
        at: WallTime(5),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_writes_are_forwarded_and_continue_after_a_timeout() {
    let (mut handle, _raft, _, _root) = node(&[]).await;
    let (sender, mut forwarded) = mpsc::unbounded_channel();
    let go_on = Arc::new(Notify::new());
    let awaited = Arc::clone(&go_on);
    handle.members = Arc::new(move |_, write| {
        let (sender, awaited) = (sender.clone(), Arc::clone(&awaited));
        Box::pin(async move {
            awaited.notified().await;
            let _ = sender.send(write);
            Ok("after this, ...".to_owned())
        })
    });
    let remove = MembersWrite::Remove {
        myid: SentinelId::from_bytes([2; 20]),
        dry_run: true,
    };
    go_on.notify_one();
    let removed = handle.write(by(), Write::Members(remove.clone())).await;
    assert_eq!(removed, Ok("after this, ...".to_owned()));
    assert_eq!(forwarded.recv().await, Some(remove));
    let late = handle.write(by(), Write::Members(MembersWrite::Bootstrap)).await;
    assert!(matches!(late, Err(ControlError::Unknown(_))), "{late:?}");
    go_on.notify_one();
    let goes_on = tokio::time::timeout(Duration::from_secs(20), forwarded.recv()).await;
    assert_eq!(goes_on.unwrap(), Some(MembersWrite::Bootstrap));
}
