use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::*;
use crate::TransportError;
use crate::codec;
use crate::identity::{self, DirOptions};
use crate::log::tests::{Failing, on_failing_disk};
use crate::rpc::{Envelope, Reply, Request};
use crate::snapshot::SnapshotStore;
use crate::types::Vote;

/// A transport on which every peer is unreachable.
pub(crate) struct NoPeers;

impl Transport for NoPeers {
    fn call(
        &self,
        _: NodeId,
        _: Vec<u8>,
        _: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, TransportError>> {
        async { Err(TransportError::Unreachable) }.boxed()
    }
}

fn no_op() -> Command {
    Command::Reset { masters: Vec::new() }
}

/// The answer to a request for a vote in a term that no node has reached.
async fn ask_for_vote(node: &RaftHandle) -> Reply {
    let rpc = openraft::raft::VoteRequest::new(Vote::new(99, 7), None);
    let envelope = Envelope {
        cluster_id: 5 ^ node.status().node.0,
        from: 7,
        body: Request::Vote(rpc.into()),
    };
    ask(node, 7, &envelope).await
}

async fn ask(node: &RaftHandle, from: u64, envelope: &Envelope) -> Reply {
    let request = codec::encode(envelope).unwrap();
    codec::decode(&node.serve(NodeId(from), request).await).unwrap()
}

async fn open(path: &std::path::Path) -> RaftHandle {
    let dir = DataDir::open(path, &DirOptions::default()).unwrap();
    let (sender, _receiver) = mpsc::channel(64);
    let settings = RaftSettings::default();
    let opened = RaftHandle::open(dir, settings, Arc::new(NoPeers), sender, State::default());
    opened.await.unwrap().0
}

#[tokio::test]
async fn a_failed_sync_stops_the_node_from_voting_and_is_not_repeated() {
    let root = tempfile::tempdir().unwrap();
    let mut dir = DataDir::open(&root.path().join("raft-1"), &DirOptions::default()).unwrap();
    let generation = dir.generation().joined(5, 5);
    let content = exchange::tests::bootstrapped_by(&generation);
    dir.prepare(&generation, &content).unwrap();
    dir.activate(generation.clone()).unwrap();
    let disk = Arc::new(Failing::default());
    let generation_dir = generation.path(dir.path());
    std::fs::remove_file(generation_dir.join(identity::LOG)).unwrap();
    let (log, recovered) = on_failing_disk(&generation_dir, generation.raft_id.0, Arc::clone(&disk));
    let (snapshots, _) = SnapshotStore::open(generation_dir.join(identity::SNAPSHOT)).unwrap();
    let stores = Stores {
        log,
        recovered,
        snapshots,
        replay_until: None,
    };
    let (sender, _receiver) = mpsc::channel(64);
    let context = Context {
        settings: RaftSettings::default(),
        transport: Arc::new(NoPeers),
        applied: sender,
        status: Arc::new(watch::Sender::new(RaftStatus::without_engine(&generation, None))),
    };
    let engine = ClusterEngine::start(&context, &generation, stores, Arc::default(), Announce::Changes)
        .await
        .unwrap();
    assert!(engine.elect_sole_voter().await);
    let engine = Engine::Cluster(engine);
    let (node, _) = RaftHandle::running(dir, context, Arc::default(), Running { generation, engine });
    let first = node.propose(no_op(), Duration::from_secs(5)).await;
    assert!(matches!(first, Proposal::Applied { .. }), "{first:?}");

    disk.fail.store(true, Ordering::SeqCst);
    let answer = node.propose(no_op(), Duration::from_secs(5)).await;
    assert!(
        matches!(answer, Proposal::Unknown(_)),
        "nobody knows what is on the disk: {answer:?}"
    );
    let mut statuses = node.watch();
    let failed = statuses.wait_for(|s| s.failed.is_some());
    let status = tokio::time::timeout(Duration::from_secs(5), failed)
        .await
        .unwrap()
        .unwrap()
        .clone();
    assert!(
        status.failed.as_deref().unwrap().contains("the disk is gone"),
        "{status:?}"
    );
    assert!(!status.has_majority && status.raft_leader.is_none());
    assert!(!node.is_leader());

    disk.fail.store(false, Ordering::SeqCst);
    let writes = disk.writes.load(Ordering::SeqCst);
    let answer = node.propose(no_op(), Duration::from_secs(1)).await;
    let Proposal::NoMajority(why) = answer else {
        panic!("{answer:?}")
    };
    assert!(why.contains("this node has stopped"), "{why}");
    assert!(
        matches!(ask_for_vote(&node).await, Reply::Refused(_)),
        "it still votes"
    );
    assert_eq!(disk.writes.load(Ordering::SeqCst), writes, "it still writes");
    node.shutdown().await;
}

#[tokio::test]
async fn a_node_that_voted_before_does_not_vote_within_a_lease_of_its_start() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("raft-1");
    let node = open(&path).await;
    assert!(
        matches!(ask_for_vote(&node).await, Reply::Refused(_)),
        "not joined"
    );
    node.join(5, 5).await.unwrap();
    let Reply::Vote(vote) = ask_for_vote(&node).await else {
        panic!("a new node votes at once")
    };
    assert!(openraft::raft::VoteResponse::from(vote).vote_granted);
    node.shutdown().await;
    drop(node);
    let node = open(&path).await;
    let Reply::Refused(why) = ask_for_vote(&node).await else {
        panic!("it may have confirmed a lease")
    };
    assert!(why.contains("just started"), "{why}");
    let running = node.shared.running.load_full();
    let Engine::Cluster(engine) = &running.engine else {
        panic!("no group")
    };
    tokio::time::sleep_until(engine.no_votes_until.unwrap()).await;
    assert!(matches!(ask_for_vote(&node).await, Reply::Vote(_)));
    node.shutdown().await;
}

#[tokio::test]
async fn garbage_from_a_peer_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let node = open(&root.path().join("raft-1")).await;
    node.join(5, 5).await.unwrap();
    let whole = codec::encode(&Envelope {
        cluster_id: 5 ^ node.status().node.0,
        from: 7,
        body: Request::Propose {
            command: no_op(),
            deadline_ms: 1,
        },
    })
    .unwrap();
    let served = AtomicUsize::new(0);
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x80;
        for request in [flipped, whole[..at].to_vec()] {
            let reply = node.serve(NodeId(7), request).await;
            let _reply: Reply = codec::decode(&reply).unwrap();
            served.fetch_add(1, Ordering::Relaxed);
        }
    }
    assert_eq!(served.into_inner(), 2 * whole.len());
    let own = Envelope {
        cluster_id: 5 ^ node.status().node.0,
        from: node.status().node.0,
        body: Request::ReadIndex { deadline_ms: 1 },
    };
    let Reply::Refused(why) = ask(&node, own.from, &own).await else {
        panic!("served itself")
    };
    assert!(why.contains("copy"), "{why}");
    let Reply::Refused(why) = ask(&node, 8, &own).await else {
        panic!("served somebody who speaks for another")
    };
    assert!(why.contains("sender does not match"), "{why}");
    node.shutdown().await;
}
