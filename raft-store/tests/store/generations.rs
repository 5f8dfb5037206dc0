//! Tests bootstrapping, joining, leaving and rebuilding a cluster, and changing its members, while the process runs.
//!
//! A *generation* is one Raft ID and its log. `bootstrap` and `join` take a cluster ID and then a rank, which is the cluster's
//! precedence when two clusters meet. `voter_history` lists the voter sets that a cluster has had.

#![allow(clippy::disallowed_methods, reason = "real time is what is measured here")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::common::{
    CLUSTER, Cluster, DEADLINE, Net, Node, SECOND, bootstrap, first_state, join, master, monitor, open,
    rejected_command, wait,
};
use raft_store::{
    Applied, Authority, ChangeError, ExchangeError, LogContents, Proposal, RaftRole, RaftSettings,
};
use sentinel_core::commit::{Change, Command, Membership, Rejection, State};
use sentinel_proto::peer::LeaveReason;
use sentinel_proto::types::{HostPort, NodeId};
use tokio::sync::watch;

async fn two_nodes(settings: RaftSettings) -> (Arc<Net>, tempfile::TempDir, Node, Node) {
    let (net, root) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let a = open(&net, root.path().join("raft-a"), settings.clone())
        .await
        .unwrap();
    let b = open(&net, root.path().join("raft-b"), settings).await.unwrap();
    (net, root, a, b)
}

async fn one_node() -> (Arc<Net>, tempfile::TempDir, Node) {
    let (net, root) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let node = open(&net, root.path().join("raft-a"), RaftSettings::default())
        .await
        .unwrap();
    (net, root, node)
}

async fn reopen(net: &Arc<Net>, node: Node) -> Node {
    let path = node.stop(net).await;
    open(net, path, RaftSettings::default()).await.unwrap()
}

async fn published(node: &Node, what: &str, condition: impl Fn(&[Applied]) -> bool) -> Vec<Applied> {
    wait(what, || async { condition(&node.applied.read().await) }).await;
    node.applied.read().await.clone()
}

/// Waits until the Raft leader knows that `node` has its whole log, so that no snapshot is still in flight.
async fn wait_caught_up(leader: &Node, node: NodeId) {
    wait("it has all", || async {
        let status = leader.handle.status();
        status.matched.get(&node) == Some(&status.last_log)
    })
    .await;
}

fn peers() -> Vec<HostPort> {
    vec![HostPort::new("127.0.0.1", 26_380)]
}

/// Builds the initial state of a rebuilt cluster.
fn rebuilt_state(
    cluster_id: u64,
) -> impl FnOnce(NodeId, LogContents) -> Result<State, String> + Send + 'static {
    move |node, contents| {
        let mut state = first_state(node, contents.state);
        let membership = Arc::make_mut(&mut state.membership);
        membership.predecessors.push(membership.cluster_id);
        membership.cluster_id = cluster_id;
        Ok(state)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unjoined_node_accepts_only_settings() {
    let (net, _root, node) = one_node().await;
    let status = node.handle.status();
    assert_eq!((status.role, status.node), (RaftRole::Unjoined, node.id));
    assert_eq!((status.cluster_id, status.generation), (0, 1));
    assert!(!status.has_majority && status.voters.is_empty() && status.raft_majority() == 0);
    node.must_monitor("m").await;
    assert_eq!(
        node.handle.propose(rejected_command(), SECOND).await,
        Proposal::Rejected(Rejection::NoSuchMaster)
    );
    let enable_failover = Command::EnableFailover { master: master("m") };
    let admit_other = Command::Admit {
        node: NodeId(7),
        member: Box::new(first_state(NodeId(7), State::default()).members[&NodeId(7)].clone()),
    };
    for command in [enable_failover, admit_other, Command::Dissolve { into: 9 }] {
        let answer = node.handle.propose(command, SECOND).await;
        let Proposal::NoMajority(why) = answer else {
            panic!("{answer:?}")
        };
        assert_eq!(why, "this sentinel has not joined a cluster yet");
    }
    let authority = node.handle.confirm_authority(SECOND).await;
    assert!(matches!(authority, Authority::Denied(_)), "{authority:?}");
    assert!(!node.handle.is_leader() && !node.handle.is_initialised());
    let change = node.handle.add_learner(NodeId(7), 0, SECOND).await;
    assert!(matches!(change, Err(ChangeError::NotInCluster(_))), "{change:?}");
    let left = node.handle.leave(LeaveReason::HalfFormed, Vec::new()).await;
    assert!(matches!(left, Err(ExchangeError::NotInCluster)), "{left:?}");
    let admit = Command::Admit {
        node: node.id,
        member: Box::new(first_state(node.id, State::default()).members[&node.id].clone()),
    };
    assert!(matches!(
        node.handle.propose(admit, SECOND).await,
        Proposal::Applied { .. }
    ));
    let applied = published(&node, "both", |a| a.len() == 2).await;
    assert!(matches!(applied[0].changes.as_slice(), [Change::Monitored(_)]));
    assert!(applied.iter().all(|a| !a.replayed && a.state.is_unjoined()));
    let node = reopen(&net, node).await;
    assert!(node.recovered.groups.contains_key(&master("m")));
    assert!(node.recovered.members.contains_key(&node.id));
    node.stop(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bootstrap_is_committed_and_survives_a_restart() {
    let (net, _root, node) = one_node().await;
    node.must_monitor("lone").await;
    let mut statuses = node.handle.watch();
    bootstrap(&node).await;
    let status = node.handle.status();
    assert_eq!(
        (status.role, status.cluster_id, status.rank),
        (RaftRole::Leader, CLUSTER, CLUSTER)
    );
    assert_eq!(status.node, node.id, "it never had a log under this raft id");
    assert!(status.config.committed && !status.config.is_joint() && status.applied > status.config.index);
    assert_eq!(status.config.new, BTreeSet::from([node.id]));
    assert!(status.has_majority && status.leader_heard_ms == Some(0));
    let seen = tokio::time::timeout(SECOND, statuses.wait_for(|s| s.role == RaftRole::Leader));
    assert_eq!(
        seen.await.unwrap().unwrap().cluster_id,
        CLUSTER,
        "one channel for all generations"
    );
    let again = node.handle.bootstrap(9, 9, first_state).await;
    assert!(
        matches!(again, Err(ExchangeError::InCluster(CLUSTER))),
        "{again:?}"
    );
    node.must_monitor("grouped").await;
    let applied = published(&node, "all", |a| {
        a.last().is_some_and(|a| a.state.groups.len() == 2)
    })
    .await;
    let cluster_ids: Vec<u64> = applied.iter().map(|a| a.state.membership.cluster_id).collect();
    assert_eq!(cluster_ids[..2], [0, CLUSTER], "{cluster_ids:?}");
    assert!(
        applied[1].changes.is_empty() && !applied[1].replayed,
        "{:?}",
        applied[1]
    );
    assert!(applied[1].state.groups.contains_key(&master("lone")));
    assert_eq!(
        applied[1].state.membership.voter_history,
        [BTreeSet::from([node.id])]
    );
    let (state, id) = (node.handle.state(), node.id);
    let node = reopen(&net, node).await;
    assert_eq!(node.id, id);
    assert_eq!(node.recovered, state);
    wait("a lease", || async { node.handle.is_leader() }).await;
    node.must_monitor("after").await;
    node.stop(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_node_serves_its_local_settings_until_it_receives_the_log() {
    let (net, _root, a, b) = two_nodes(RaftSettings::default()).await;
    a.must_monitor("of-the-group").await;
    b.must_monitor("of-the-lone").await;
    bootstrap(&a).await;
    b.handle.join(CLUSTER, CLUSTER).await.unwrap();
    b.handle.join(CLUSTER, CLUSTER).await.expect("again");
    let status = b.handle.status();
    assert_eq!((status.role, status.cluster_id), (RaftRole::Learner, CLUSTER));
    assert!(!b.handle.is_initialised());
    assert!(b.monitors("of-the-lone"), "nothing else is known");
    // The join is durable before the node has served any request.
    let b = reopen(&net, b).await;
    assert_eq!((b.handle.cluster_id(), b.handle.status().node), (CLUSTER, b.id));
    assert!(b.recovered.groups.contains_key(&master("of-the-lone")));
    join(&a, &b).await;
    wait("its log", || async { b.monitors("of-the-group") }).await;
    let applied = published(&b, "its log", |a| !a.is_empty()).await;
    assert!(applied.iter().all(|a| a.state.membership.cluster_id == CLUSTER));
    assert!(!b.monitors("of-the-lone"));
    let status = a.handle.status();
    assert_eq!(status.voters, BTreeSet::from([a.id, b.id]));
    wait_caught_up(&a, b.id).await;
    let alone = BTreeSet::from([a.id]);
    assert_eq!(a.handle.state().membership.voter_history, [alone, status.voters]);
    assert!(b.handle.status().matched.is_empty() && b.handle.status().leader_heard_ms.is_some());
    b.must_monitor("by-the-second").await;
    assert!(a.monitors("by-the-second"));
    a.stop(&net).await;
    b.stop(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaving_restores_the_local_settings_under_a_new_raft_id() {
    let (net, _root, a, b) = two_nodes(RaftSettings::default()).await;
    b.must_monitor("of-the-lone").await;
    bootstrap(&a).await;
    join(&a, &b).await;
    a.must_monitor("of-the-group").await;
    wait("applied", || async { b.monitors("of-the-group") }).await;
    let refused = b
        .handle
        .leave_if(LeaveReason::HalfFormed, peers(), |contents| {
            assert!(contents.state.groups.contains_key(&master("of-the-group")));
            Err("not now".to_owned())
        })
        .await;
    assert!(
        matches!(&refused, Err(ExchangeError::Refused(why)) if why == "not now"),
        "{refused:?}"
    );
    assert_eq!(b.handle.cluster_id(), CLUSTER);
    wait("in progress", || async { b.handle.status().has_majority }).await;
    let generation = b.handle.leave(LeaveReason::HalfFormed, peers()).await.unwrap();
    assert_eq!((generation.number, generation.cluster_id), (2, 0));
    assert_ne!(generation.raft_id, b.id);
    let left = generation.former_memberships.last().unwrap();
    assert_eq!((left.raft_id, left.cluster_id), (b.id, CLUSTER));
    assert_eq!((left.why, &left.others), (LeaveReason::HalfFormed, &peers()));
    assert!(b.monitors("of-the-lone") && !b.monitors("of-the-group"));
    assert_eq!(b.handle.status().role, RaftRole::Unjoined);
    let last = published(&b, "the lone state", |a| {
        a.last().is_some_and(|a| a.generation == 2)
    })
    .await;
    let last = last.last().unwrap();
    assert!(last.state.is_unjoined() && last.changes.is_empty() && !last.replayed);
    b.must_monitor("lone-again").await;
    let b = reopen(&net, b).await;
    assert_eq!(b.handle.identity(), generation);
    assert!(b.recovered.groups.contains_key(&master("lone-again")));
    // A node can join again under its new Raft ID. The old cluster has lost its majority, so form a new one.
    let gone = a.handle.leave(LeaveReason::HalfFormed, Vec::new()).await.unwrap();
    assert_eq!(gone.former_memberships.len(), 1);
    bootstrap(&b).await;
    wait("known under the new id", || async {
        a.handle.status().node == gone.raft_id
    })
    .await;
    a.handle.join(CLUSTER, CLUSTER).await.unwrap();
    let index = b.handle.status().config.index;
    b.handle
        .add_learner(gone.raft_id, index, 5 * SECOND)
        .await
        .unwrap();
    wait("its log", || async { a.monitors("lone-again") }).await;
    a.stop(&net).await;
    b.stop(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuild_keeps_uncommitted_entries() {
    let (net, _root, a, b) = two_nodes(RaftSettings::default()).await;
    bootstrap(&a).await;
    join(&a, &b).await;
    a.must_monitor("committed").await;
    let enable_failover = Command::EnableFailover {
        master: master("committed"),
    };
    assert!(matches!(
        a.handle.propose(enable_failover, SECOND).await,
        Proposal::Applied { .. }
    ));
    wait("applied", || async { b.monitors("committed") }).await;
    // The follower stops replying, but the Raft leader still appends while its lease is valid.
    wait("a lease", || async { a.handle.is_leader() }).await;
    net.silence(a.id, b.id).await;
    let answer = a.handle.propose(monitor("tail"), SECOND / 2).await;
    assert!(matches!(answer, Proposal::Unknown(_)), "{answer:?}");
    let unapplied = a.handle.log_contents().await.unwrap().unapplied;
    assert!(
        matches!(unapplied.as_slice(), [(_, Command::Monitor { .. })]),
        "{unapplied:?}"
    );
    let contents = a.handle.log_contents().await.unwrap();
    assert!(contents.state.groups.contains_key(&master("tail")) && !a.monitors("tail"));
    assert!(contents.state.last_applied > contents.applied);
    let refused = a
        .handle
        .rebuild(2, peers(), |_, _| Err("not sure".to_owned()))
        .await;
    assert!(matches!(refused, Err(ExchangeError::Refused(_))), "{refused:?}");
    assert_eq!((a.handle.cluster_id(), a.handle.status().node), (CLUSTER, a.id));
    let generation = a.handle.rebuild(2, peers(), rebuilt_state(2)).await.unwrap();
    assert_eq!(
        (generation.number, generation.cluster_id, generation.rank),
        (2, 2, CLUSTER)
    );
    assert_ne!(generation.raft_id, a.id);
    assert_eq!(
        generation.former_memberships.last().unwrap().why,
        LeaveReason::Rebuilt
    );
    let state = a.handle.state();
    assert!(a.monitors("committed") && a.monitors("tail"));
    let Membership {
        enabled,
        predecessors,
        voter_history,
        ..
    } = &*state.membership;
    assert!(enabled.contains(&master("committed")));
    assert_eq!(predecessors, &[CLUSTER]);
    let expected = [
        BTreeSet::from([a.id]),
        BTreeSet::from([a.id, b.id]),
        BTreeSet::from([generation.raft_id]),
    ];
    assert_eq!(voter_history, &expected, "the history stays");
    let status = a.handle.status();
    assert!(status.enable_in_log && !status.dissolve_in_log);
    a.must_monitor("acts-alone").await;
    let applied = published(&a, "news", |a| a.iter().any(|a| a.generation == 2)).await;
    let first = applied.iter().find(|a| a.generation == 2).unwrap();
    assert!(first.state.groups.contains_key(&master("tail")) && !first.replayed);
    check_order(&applied);
    let a = reopen(&net, a).await;
    assert!(a.recovered.groups.contains_key(&master("acts-alone")));
    a.stop(&net).await;
    b.stop(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promoting_an_unreachable_node_times_out_and_allows_a_rebuild() {
    let (net, _root, a, b) = two_nodes(RaftSettings::default()).await;
    bootstrap(&a).await;
    b.handle.join(CLUSTER, CLUSTER).await.unwrap();
    let index = a.handle.status().config.index;
    let config = a.handle.add_learner(b.id, index, SECOND).await.unwrap();
    assert_eq!(config.learners, BTreeSet::from([b.id]));
    wait_caught_up(&a, b.id).await;
    let stale = a.handle.promote(b.id, BTreeSet::new(), index, SECOND).await;
    assert_eq!(
        stale,
        Err(ChangeError::Stale {
            expected: index,
            found: config.index
        })
    );
    net.silence(a.id, b.id).await;
    let began = tokio::time::Instant::now();
    let change = a
        .handle
        .promote(b.id, BTreeSet::new(), config.index, SECOND / 2)
        .await;
    assert!(matches!(change, Err(ChangeError::Unknown(_))), "{change:?}");
    assert!(began.elapsed() < DEADLINE, "{:?}", began.elapsed());
    let status = a.handle.status();
    assert!(status.config.is_joint() && !status.config.committed, "{status:?}");
    assert_eq!(status.unapplied_voters, [BTreeSet::from([a.id, b.id])]);
    let index = status.config.index;
    let other = a.handle.add_learner(NodeId(7), index, SECOND / 10).await;
    assert!(matches!(other, Err(ChangeError::InProgress(_))), "{other:?}");
    let finish = a.handle.finish_joint(index, SECOND / 10).await;
    assert!(finish.is_err(), "nobody answers: {finish:?}");
    // The survivor of two nodes can still rebuild the cluster.
    a.handle.rebuild(2, peers(), rebuilt_state(2)).await.unwrap();
    a.must_monitor("m").await;
    a.stop(&net).await;
    b.stop(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timed_out_promotion_completes_when_the_node_returns() {
    let (net, _root, a, b) = two_nodes(RaftSettings::default()).await;
    bootstrap(&a).await;
    b.handle.join(CLUSTER, CLUSTER).await.unwrap();
    let index = a.handle.status().config.index;
    let config = a.handle.add_learner(b.id, index, SECOND).await.unwrap();
    wait_caught_up(&a, b.id).await;
    net.silence(a.id, b.id).await;
    let change = a
        .handle
        .promote(b.id, BTreeSet::new(), config.index, SECOND / 5)
        .await;
    assert!(matches!(change, Err(ChangeError::Unknown(_))), "{change:?}");
    net.heal().await;
    wait("a raft_leader", || async {
        [&a, &b].iter().any(|n| n.handle.is_leader())
    })
    .await;
    // The Raft leader finishes the change if it is still incomplete.
    wait("no joint configuration", || async {
        for node in [&a, &b] {
            let status = node.handle.status();
            if status.role == RaftRole::Leader && status.config.is_joint() {
                let _ = node.handle.finish_joint(status.config.index, SECOND).await;
            }
        }
        [&a, &b].iter().all(|n| {
            let config = n.handle.status().config;
            config.committed && !config.is_joint() && config.new.len() == 2
        })
    })
    .await;
    a.stop(&net).await;
    b.stop(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn voters_are_replaced_demoted_and_removed_by_one_change_each() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    let (out, other) = (cluster.followers(leader)[0].id, cluster.followers(leader)[1].id);
    let handle = &cluster.get(leader).handle;
    let new = open(
        &cluster.net,
        cluster.root.path().join("raft-n"),
        RaftSettings::default(),
    )
    .await
    .unwrap();
    new.handle.join(CLUSTER, CLUSTER).await.unwrap();
    let unknown = handle
        .promote(new.id, BTreeSet::new(), handle.status().config.index, SECOND)
        .await;
    assert!(matches!(unknown, Err(ChangeError::Impossible(_))), "{unknown:?}");
    let config = handle
        .add_learner(new.id, handle.status().config.index, SECOND)
        .await
        .unwrap();
    let again = handle.add_learner(new.id, config.index, SECOND).await.unwrap();
    let config = handle
        .promote(new.id, [out].into(), again.index, 5 * SECOND)
        .await
        .unwrap();
    assert_eq!(config.new, BTreeSet::from([leader, other, new.id]));
    assert!(config.learners.is_empty() && config.committed);
    let config = handle.demote(new.id, config.index, SECOND).await.unwrap();
    assert_eq!(config.learners, BTreeSet::from([new.id]));
    // A follower forwards these requests to the Raft leader.
    let follower = &cluster.get(other).handle;
    let heard = follower.heard_by_leader([new.id, NodeId(1)].into(), SECOND).await;
    assert_eq!(heard, Ok(BTreeSet::from([new.id])), "it runs");
    let refused = follower.remove([new.id].into(), config.index - 1, SECOND).await;
    assert!(matches!(refused, Err(ChangeError::Refused(_))), "{refused:?}");
    follower
        .remove([new.id].into(), config.index, SECOND)
        .await
        .unwrap();
    let config = handle.status().config;
    assert_eq!(config.voters(), BTreeSet::from([leader, other]));
    handle.remove([other].into(), config.index, SECOND).await.unwrap();
    let config = handle.status().config;
    assert_eq!(config.voters(), BTreeSet::from([leader]));
    assert!(config.learners.is_empty());
    let nobody = handle.remove([new.id].into(), config.index, SECOND).await;
    assert!(matches!(nobody, Err(ChangeError::Impossible(_))), "{nobody:?}");
    let last = handle.remove([leader].into(), config.index, SECOND).await;
    assert!(matches!(last, Err(ChangeError::Impossible(_))), "{last:?}");
    cluster.get(leader).must_monitor("alone").await;
    let history = handle.state().membership.voter_history.clone();
    assert_eq!(history.first(), Some(&BTreeSet::from([cluster.nodes[0].id])));
    assert!(
        history.contains(&BTreeSet::from([leader, out, other, new.id])),
        "the joint one: {history:?}"
    );
    new.stop(&cluster.net).await;
    cluster.stop().await;
}

/// A proposed master's name, whether the node was unjoined throughout, and the result.
type Attempt = (String, bool, Proposal);

/// Proposes until it is told to stop; counts what is accepted.
async fn propose_all(handle: raft_store::RaftHandle, accepted: watch::Sender<usize>) -> Vec<Attempt> {
    let (mut attempts, mut statuses) = (Vec::new(), handle.watch());
    for n in 0u64.. {
        // The test stops this task by dropping the receiver.
        if accepted.is_closed() {
            break;
        }
        let (name, before) = (format!("p{n}"), handle.cluster_id());
        let asked = handle.propose(monitor(&name), 2 * SECOND);
        let answer = tokio::time::timeout(5 * SECOND, asked).await.expect("it hangs");
        if matches!(answer, Proposal::Applied { .. }) {
            accepted.send_modify(|count| *count += 1);
        } else {
            let _ = tokio::time::timeout(SECOND / 100, statuses.changed()).await;
        }
        attempts.push((name, before == 0 && handle.cluster_id() == 0, answer));
    }
    attempts
}

/// Waits until three more proposals are accepted.
async fn wait_for_progress(accepted: &mut watch::Receiver<usize>) {
    let goal = *accepted.borrow() + 3;
    let reached = accepted.wait_for(|count| *count >= goal);
    let _ = tokio::time::timeout(5 * SECOND, reached).await.unwrap().unwrap();
}

/// Asserts that generations are not interleaved and have no index gaps. An engine that restarts after a refused leave or
/// rebuild may repeat its last state.
fn check_order(applied: &[Applied]) {
    let of = |a: &Applied| (a.generation, a.state.membership.cluster_id);
    let mut runs: Vec<(u64, u64)> = applied.iter().map(of).collect();
    runs.dedup();
    let distinct: BTreeSet<_> = runs.iter().copied().collect();
    assert_eq!(
        runs.len(),
        distinct.len(),
        "generations are interleaved: {runs:?}"
    );
    for pair in applied.windows(2) {
        let again = pair[1].replayed && pair[1].changes.is_empty() && pair[0].index == pair[1].index;
        let follows = again || pair[0].index + 1 == pair[1].index;
        assert!(of(&pair[0]) != of(&pair[1]) || follows, "{pair:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_and_statuses_survive_generation_changes() {
    let (net, _root, node) = one_node().await;
    let (counter, mut accepted) = watch::channel(0);
    let proposing = tokio::spawn(propose_all(node.handle.clone(), counter));
    let mut statuses = node.handle.watch();
    let mut seen_ids = BTreeSet::new();
    for cluster_id in 1..=6 {
        let bootstrapped = node
            .handle
            .bootstrap(cluster_id, cluster_id, first_state)
            .await
            .unwrap();
        assert!(seen_ids.insert(bootstrapped.raft_id), "a raft id came back");
        wait_for_progress(&mut accepted).await;
        let rebuilt_id = cluster_id + 100;
        let rebuilt = node
            .handle
            .rebuild(rebuilt_id, Vec::new(), rebuilt_state(rebuilt_id))
            .await
            .unwrap();
        assert!(seen_ids.insert(rebuilt.raft_id), "a raft id came back");
        let shown = statuses.wait_for(|s| s.cluster_id == rebuilt_id && s.role == RaftRole::Leader);
        tokio::time::timeout(SECOND, shown).await.unwrap().unwrap();
        wait_for_progress(&mut accepted).await;
        node.handle
            .leave(LeaveReason::SuccessorSeen, Vec::new())
            .await
            .unwrap();
        let shown = statuses.wait_for(|s| s.role == RaftRole::Unjoined);
        tokio::time::timeout(SECOND, shown).await.unwrap().unwrap();
        wait_for_progress(&mut accepted).await;
    }
    drop(accepted);
    let attempts = proposing.await.unwrap();
    for (name, unjoined, answer) in &attempts {
        match answer {
            Proposal::Applied { .. } => {
                assert!(!unjoined || node.monitors(name), "{name} was stored and is lost")
            }
            Proposal::NoMajority(_) => assert!(!node.monitors(name), "{name} was not accepted and is there"),
            Proposal::Unknown(_) => {}
            Proposal::Rejected(why) => panic!("{name}: {why}"),
        }
    }
    let identity = node.handle.identity();
    assert_eq!((identity.number, identity.former_memberships.len()), (13, 12));
    check_order(&node.applied.read().await);
    let dirs = std::fs::read_dir(&node.path).unwrap();
    let dirs = dirs.filter(|e| {
        e.as_ref()
            .unwrap()
            .file_name()
            .to_string_lossy()
            .starts_with("gen-")
    });
    assert_eq!(dirs.count(), 4, "the present one and three before");
    node.stop(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_bootstrap_completes_and_requests_fail_after_shutdown() {
    let (net, _root, node) = one_node().await;
    let handle = node.handle.clone();
    let asked = tokio::time::timeout(
        Duration::from_millis(1),
        handle.bootstrap(CLUSTER, CLUSTER, first_state),
    );
    let _ = asked.await;
    wait("it is founded all the same", || async { node.handle.is_leader() }).await;
    node.stop(&net).await;
    let left = handle.leave(LeaveReason::Removed, Vec::new()).await;
    assert!(matches!(left, Err(ExchangeError::ShutDown)), "{left:?}");
    let answer = handle.propose(monitor("m"), SECOND).await;
    assert!(matches!(answer, Proposal::NoMajority(_)), "{answer:?}");
}

/// How long each step takes: `cargo test -p raft-store --release --test store generations -- --ignored --nocapture`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn times() {
    let (net, _root, a, b) = two_nodes(RaftSettings::default()).await;
    for round in 1..=5u64 {
        let mut at = tokio::time::Instant::now();
        let mut lap = |what: &str| {
            println!("{round} {what:<12} {:>9.2?}", at.elapsed());
            at = tokio::time::Instant::now();
        };
        for n in 0..20 {
            a.must_monitor(&format!("{round}-{n}")).await;
        }
        lap("20 settings");
        a.handle.bootstrap(round, round, first_state).await.unwrap();
        lap("found");
        b.handle.join(round, round).await.unwrap();
        lap("enter");
        let id = b.handle.status().node;
        wait("known", || async { b.handle.status().node == id }).await;
        let index = a.handle.status().config.index;
        let config = a.handle.add_learner(id, index, SECOND).await.unwrap();
        lap("add_learner");
        wait("its log", || async { b.handle.is_initialised() }).await;
        lap("its log");
        a.handle
            .promote(id, BTreeSet::new(), config.index, SECOND)
            .await
            .unwrap();
        lap("promote");
        b.handle.leave(LeaveReason::Removed, Vec::new()).await.unwrap();
        lap("leave");
        let cluster_id = round + 100;
        a.handle
            .rebuild(cluster_id, Vec::new(), rebuilt_state(cluster_id))
            .await
            .unwrap();
        lap("refound");
        a.handle.leave(LeaveReason::Removed, Vec::new()).await.unwrap();
        // The test network has to learn the new Raft IDs.
        wait("settled", || async {
            a.handle.status().role == RaftRole::Unjoined
        })
        .await;
    }
    a.stop(&net).await;
    b.stop(&net).await;
}
