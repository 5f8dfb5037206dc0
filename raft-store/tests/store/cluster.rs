//! Tests elections, proposals, restarts, lost majorities and snapshots on clusters that run in one process.

#![allow(clippy::disallowed_methods, reason = "real time is what is measured here")]

use std::time::Duration;

use crate::common::{Cluster, DEADLINE, SECOND, monitor, rejected_command, wait};
use raft_store::{Authority, ExchangeError, Proposal, RaftRole, RaftSettings};
use sentinel_core::commit::{Change, Rejection};

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn any_node_proposes_and_every_node_applies_in_the_same_order() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    for (n, node) in cluster.nodes.iter().enumerate() {
        let name = format!("m{n}");
        node.must_monitor(&name).await;
        assert!(node.monitors(&name), "read your writes on node {n}");
        let refused = node.handle.propose(rejected_command(), SECOND).await;
        assert_eq!(refused, Proposal::Rejected(Rejection::NoSuchMaster));
    }
    cluster
        .wait("all applied everywhere", || {
            cluster.nodes.iter().all(|n| n.monitors("m2"))
        })
        .await;
    let last = cluster.get(leader).handle.status().last_log;
    let mut histories = Vec::new();
    for node in &cluster.nodes {
        wait("all published", || async {
            node.applied.read().await.last().is_some_and(|a| a.index == last)
        })
        .await;
        let applied = node.applied.read().await;
        let after_formation = |a: &&raft_store::Applied| a.index > cluster.formed_index;
        let applied: Vec<_> = applied.iter().filter(after_formation).cloned().collect();
        assert!(
            applied
                .iter()
                .all(|a| !a.replayed && a.state.last_applied == a.index)
        );
        assert!(applied.windows(2).all(|w| w[0].index + 1 == w[1].index));
        histories.push(
            applied
                .iter()
                .map(|a| (a.index, a.changes.clone()))
                .collect::<Vec<_>>(),
        );
    }
    assert_eq!(histories[0], histories[1]);
    assert_eq!(histories[0], histories[2]);
    let changes: Vec<&Change> = histories[0].iter().flat_map(|(_, c)| c).collect();
    assert_eq!(
        changes
            .iter()
            .filter(|c| matches!(c, Change::Monitored(_)))
            .count(),
        3
    );
    let status = cluster.get(leader).handle.status();
    assert_eq!(
        (status.role, status.raft_leader),
        (RaftRole::Leader, Some(leader))
    );
    assert_eq!(status.voters.len(), 3);
    assert!(status.has_majority && status.failed.is_none() && status.unreachable.is_empty());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_lost_raft_leader_is_replaced_and_its_lease_ends_first() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let old = cluster.leader().await;
    cluster.get(old).must_monitor("before").await;
    cluster
        .wait("a fresh lease", || cluster.get(old).handle.is_leader())
        .await;
    cluster.net.isolate(old, &cluster.ids()).await;
    let cut = tokio::time::Instant::now();
    cluster
        .wait("another raft_leader", || {
            let new = cluster
                .followers(old)
                .into_iter()
                .find(|n| n.handle.status().role == RaftRole::Leader);
            new.is_some_and(|n| n.handle.is_leader())
        })
        .await;
    let took = cut.elapsed();
    assert!(
        took > cluster.get(old).handle.lease(),
        "elected within the old lease, after {took:?}"
    );
    let new = cluster.followers(old)[0];
    new.must_monitor("after").await;
    cluster.net.heal().await;
    cluster
        .wait("the old one follows", || cluster.get(old).monitors("after"))
        .await;
    let status = cluster.get(old).handle.status();
    assert_eq!(status.role, RaftRole::Follower);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn without_a_majority_proposals_fail_and_name_the_unreachable_nodes() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    for node in cluster.ids() {
        cluster.net.isolate(node, &cluster.ids()).await;
    }
    let gone = || cluster.nodes.iter().all(|n| !n.handle.status().has_majority);
    cluster.wait("everybody notices", gone).await;
    for node in &cluster.nodes {
        let answer = node.handle.propose(monitor("lost"), 2 * SECOND);
        let answer = tokio::time::timeout(DEADLINE, answer).await.unwrap();
        let Proposal::NoMajority(missing) = answer else {
            panic!("{answer:?}")
        };
        for other in cluster.ids().iter().filter(|id| **id != node.id) {
            assert!(
                missing.contains(&other.to_string()),
                "{missing} does not name {other}"
            );
        }
        assert!(!node.handle.is_leader());
        let authority = node.handle.confirm_authority(Duration::from_millis(50)).await;
        assert!(matches!(authority, Authority::Denied(_)), "{authority:?}");
    }
    let terms: Vec<u64> = cluster
        .nodes
        .iter()
        .map(|n| n.handle.status().raft_term)
        .collect();
    assert!(
        terms.iter().all(|t| *t == terms[0]),
        "Pre-Vote keeps terms from climbing: {terms:?}"
    );
    cluster.net.heal().await;
    cluster.get(leader).must_monitor("found").await;
    assert!(
        cluster.nodes.iter().all(|n| !n.monitors("lost")),
        "a refused proposal came back"
    );
    cluster.stop().await;
}

/// The lease is still valid, so without the check of its connections, the leader would append an entry with an unknown outcome.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_disconnected_raft_leader_appends_nothing() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    cluster.get(leader).must_monitor("before").await;
    for other in cluster.followers(leader) {
        cluster.net.close(leader, other.id).await;
    }
    let last = cluster.get(leader).handle.status().last_log;
    let answer = cluster
        .get(leader)
        .handle
        .propose(monitor("lost"), SECOND / 2)
        .await;
    assert!(matches!(answer, Proposal::NoMajority(_)), "{answer:?}");
    assert_eq!(cluster.get(leader).handle.status().last_log, last);
    cluster.net.heal().await;
    cluster.get(leader).must_monitor("after").await;
    assert!(cluster.nodes.iter().all(|n| !n.monitors("lost")));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_restart_of_all_nodes_forgets_nothing_and_repeats_no_change() {
    let mut cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    cluster.leader().await;
    for n in 0..10 {
        cluster.nodes[n % 3].must_monitor(&format!("m{n}")).await;
    }
    cluster
        .wait("all applied", || cluster.nodes.iter().all(|n| n.monitors("m9")))
        .await;
    let ids = cluster.ids();
    let before = cluster.nodes[0].handle.status().applied;
    cluster = cluster.restart().await;
    assert_eq!(cluster.ids(), ids);
    for node in &cluster.nodes {
        assert!(node.handle.is_initialised());
        assert!(
            node.recovered.last_applied >= before,
            "node {} recovered too little",
            node.id
        );
        assert!(node.monitors("m9"));
    }
    cluster.leader().await;
    cluster.nodes[1].must_monitor("new").await;
    for node in &cluster.nodes {
        cluster.wait("the new one", || node.monitors("new")).await;
        wait("published", || async {
            let applied = node.applied.read().await;
            applied.last().is_some_and(|a| a.state.groups.len() == 11)
        })
        .await;
        let applied = node.applied.read().await;
        let fresh: Vec<&Change> = applied
            .iter()
            .filter(|a| !a.replayed)
            .flat_map(|a| &a.changes)
            .collect();
        assert_eq!(fresh.len(), 1, "only the new group is news: {fresh:?}");
        assert!(applied.iter().all(|a| a.index > before));
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn without_the_committed_file_all_entries_at_boot_count_as_replayed() {
    let mut cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    cluster.leader().await;
    cluster.nodes[0].must_monitor("old").await;
    cluster
        .wait("applied", || cluster.nodes.iter().all(|n| n.monitors("old")))
        .await;
    let mut paths = Vec::new();
    for node in std::mem::take(&mut cluster.nodes) {
        let path = node.stop(&cluster.net).await;
        std::fs::write(path.join("gen-1/committed"), b"torn").unwrap();
        paths.push(path);
    }
    for path in paths {
        cluster.nodes.push(
            crate::common::open(&cluster.net, path, cluster.settings.clone())
                .await
                .unwrap(),
        );
    }
    cluster.leader().await;
    cluster.nodes[0].must_monitor("new").await;
    for node in &cluster.nodes {
        cluster
            .wait("both", || node.monitors("old") && node.monitors("new"))
            .await;
        wait("published", || async {
            node.applied
                .read()
                .await
                .iter()
                .any(|a| a.state.groups.len() == 2)
        })
        .await;
        let applied = node.applied.read().await;
        let groups = |replayed: bool| {
            let of = applied
                .iter()
                .filter(|a| a.replayed == replayed)
                .flat_map(|a| &a.changes);
            of.filter(|c| matches!(c, Change::Monitored(_))).count()
        };
        assert_eq!((groups(true), groups(false)), (1, 1));
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_that_lags_behind_the_log_gets_a_snapshot() {
    let settings = RaftSettings {
        snapshot_every: 50,
        keep_entries: 10,
        ..RaftSettings::default()
    };
    let mut cluster = Cluster::bootstrapped(3, settings).await;
    let leader = cluster.leader().await;
    let isolated = cluster.followers(leader)[0].id;
    cluster.get(leader).must_monitor("first").await;
    cluster
        .wait("applied", || cluster.get(isolated).monitors("first"))
        .await;
    cluster.net.isolate(isolated, &cluster.ids()).await;
    for n in 0..200 {
        cluster.get(leader).must_monitor(&format!("m{n}")).await;
    }
    let snapshot = || cluster.get(leader).handle.status().snapshot;
    cluster
        .wait("a snapshot far ahead", || {
            snapshot() > 150
                && cluster.get(leader).handle.status().purged > cluster.get(isolated).handle.status().last_log
        })
        .await;
    cluster.net.heal().await;
    cluster
        .wait("caught up", || cluster.get(isolated).monitors("m199"))
        .await;
    {
        let node = cluster.get(isolated);
        wait("published", || async {
            node.applied
                .read()
                .await
                .last()
                .is_some_and(|a| a.state.groups.len() == 201)
        })
        .await;
        let applied = node.applied.read().await;
        let installed = applied
            .iter()
            .find(|a| a.replayed && a.index > cluster.formed_index)
            .expect("a snapshot was installed");
        assert!(installed.changes.is_empty() && installed.index > 150);
        assert!(node.handle.status().snapshot > 150);
    }
    // A restart recovers from the snapshot and the entries after it.
    cluster = cluster.restart().await;
    assert!(cluster.nodes.iter().all(|n| n.recovered.groups.len() == 201));
    cluster.leader().await;
    cluster.nodes[0].must_monitor("after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_hung_peer_does_not_delay_commits() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    let [hung, other] = [cluster.followers(leader)[0].id, cluster.followers(leader)[1].id];
    cluster.net.silence(hung, leader).await;
    cluster.net.silence(hung, other).await;
    let began = tokio::time::Instant::now();
    for n in 0..50 {
        cluster.get(other).must_monitor(&format!("m{n}")).await;
    }
    assert!(
        began.elapsed() < DEADLINE,
        "50 proposals took {:?}",
        began.elapsed()
    );
    let statuses = || cluster.get(leader).handle.status();
    cluster
        .wait("noticed", || statuses().unreachable.contains(&hung))
        .await;
    assert_eq!(statuses().role, RaftRole::Leader);
    cluster.net.heal().await;
    cluster
        .wait("caught up", || cluster.get(hung).monitors("m49"))
        .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_that_returns_is_contacted_again() {
    let mut cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    let at = cluster.nodes.iter().position(|n| n.id != leader).unwrap();
    let path = cluster.nodes.remove(at).stop(&cluster.net).await;
    for n in 0..20 {
        cluster.get(leader).must_monitor(&format!("m{n}")).await;
    }
    let settings = cluster.settings.clone();
    // Long enough for the backoff to reach its cap.
    cluster
        .wait("given up", || {
            !cluster.get(leader).handle.status().unreachable.is_empty()
        })
        .await;
    let node = crate::common::open(&cluster.net, path, settings).await.unwrap();

    cluster.wait("caught up", || node.monitors("m19")).await;

    assert_eq!(
        cluster.leader_now(),
        Some(leader),
        "a returning node disturbs nobody"
    );
    cluster.nodes.push(node);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn authority_is_granted_on_every_node_until_it_is_isolated() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    let Proposal::Applied { index } = cluster.get(leader).propose_monitor("m").await else {
        panic!("not accepted")
    };
    for node in &cluster.nodes {
        let authority = node.handle.confirm_authority(SECOND).await;
        let Authority::Granted { applied_index } = authority else {
            panic!("{authority:?}")
        };
        assert!(applied_index >= index && node.monitors("m"));
        assert_eq!(node.handle.is_leader(), node.id == leader);
    }
    let isolated = cluster.followers(leader)[0];
    cluster.net.isolate(isolated.id, &cluster.ids()).await;
    let authority = isolated
        .handle
        .confirm_authority(Duration::from_millis(100))
        .await;
    assert!(matches!(authority, Authority::Denied(_)), "{authority:?}");
    cluster.stop().await;
}

/// Clocks may run at different rates, and a machine may have been suspended within its lease.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn authority_needs_a_fresh_majority_even_within_the_lease() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    cluster
        .wait("a lease", || cluster.get(leader).handle.is_leader())
        .await;
    let leading = &cluster.get(leader).handle;
    for node in &cluster.nodes {
        assert!(node.handle.confirm_reads(SECOND).await.is_ok(), "{}", node.id);
    }
    cluster.net.isolate(leader, &cluster.ids()).await;
    let authority = leading.confirm_authority(Duration::from_millis(50)).await;
    assert!(matches!(authority, Authority::Denied(_)), "{authority:?}");
    let reads = leading.confirm_reads(Duration::from_millis(50)).await;
    assert!(reads.is_err(), "{reads:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leadership_transfer_ends_the_old_lease() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    cluster
        .wait("a lease", || cluster.get(leader).handle.is_leader())
        .await;
    let to = cluster.followers(leader)[0].id;
    let refused = cluster.get(to).handle.transfer_leadership(leader).await;
    assert!(refused.is_err(), "only the raft_leader can hand over");
    cluster.get(leader).handle.transfer_leadership(to).await.unwrap();
    assert!(!cluster.get(leader).handle.is_leader());
    cluster.get(leader).must_monitor("m").await;
    assert_eq!(cluster.leader().await, to);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_raft_leader_that_can_send_but_not_receive_is_replaced() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let deaf = cluster.leader().await;
    for other in cluster.followers(deaf) {
        cluster.net.cut(other.id, deaf).await;
    }
    let replaced = || {
        let mut others = cluster.followers(deaf).into_iter().map(|n| n.handle.status());
        others.any(|s| s.role == RaftRole::Leader && s.has_majority)
    };
    // The pause and the lease take 3.8 s, and a contested election is repeated.
    cluster.wait("another raft_leader", replaced).await;
    let other = cluster.followers(deaf)[0];
    other.must_monitor("m").await;
    cluster.net.heal().await;
    cluster
        .wait("it follows", || cluster.get(deaf).monitors("m"))
        .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_single_node_bootstraps_and_survives_a_restart() {
    let mut cluster = Cluster::bootstrapped(1, RaftSettings::default()).await;
    cluster.nodes[0].must_monitor("m").await;
    cluster = cluster.restart().await;
    cluster.nodes[0].must_monitor("n").await;
    let leased = || cluster.nodes[0].handle.is_leader();
    cluster.wait("a lease", leased).await;
    assert!(cluster.nodes[0].handle.status().has_majority);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_of_another_cluster_refuses_replication() {
    let cluster = Cluster::bootstrapped(2, RaftSettings::default()).await;
    cluster.leader().await;
    let net = &cluster.net;
    let outsider = crate::common::open(net, cluster.root.path().join("raft-x"), RaftSettings::default())
        .await
        .unwrap();
    assert_eq!(outsider.handle.cluster_id(), 0);
    outsider.handle.join(0xbad, 0xbad).await.unwrap();
    let answer = outsider.handle.propose(monitor("m"), SECOND / 20).await;
    assert_eq!(
        answer,
        Proposal::NoMajority("no log entry has arrived from the cluster yet".to_owned())
    );
    let again = outsider
        .handle
        .join(crate::common::CLUSTER, crate::common::CLUSTER)
        .await;
    assert!(matches!(again, Err(ExchangeError::InCluster(0xbad))), "{again:?}");
    let bootstrapped = outsider.handle.bootstrap(1, 1, crate::common::first_state).await;
    assert!(
        matches!(bootstrapped, Err(ExchangeError::InCluster(0xbad))),
        "{bootstrapped:?}"
    );
    // Even when added as a learner, the node refuses entries, because it belongs to another cluster.
    let leader = &cluster.nodes[0].handle;
    let index = leader.status().config.index;
    leader
        .add_learner(outsider.id, index, SECOND)
        .await
        .expect("its consent is not asked for");
    cluster.nodes[0].must_monitor("ours").await;
    assert!(!outsider.handle.is_initialised());
    assert_eq!(outsider.handle.status().cluster_id, 0xbad);
    outsider.stop(net).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_log_file_does_not_grow_with_the_number_of_entries() {
    let settings = RaftSettings {
        snapshot_every: 200,
        keep_entries: 50,
        ..RaftSettings::default()
    };
    let cluster = Cluster::bootstrapped(1, settings).await;
    cluster.leader().await;
    let node = &cluster.nodes[0];
    let file = node.generation_dir().join("log.redb");
    let mut sizes = Vec::new();
    for _ in 0..10 {
        for _ in 0..10 {
            let many = (0..50).map(|_| node.handle.propose(rejected_command(), SECOND));
            for answer in futures::future::join_all(many).await {
                assert!(matches!(answer, Proposal::Rejected(_)), "{answer:?}");
            }
        }
        sizes.push(std::fs::metadata(&file).unwrap().len());
    }
    assert!(node.handle.status().last_log > 5000);
    // Snapshots are built in the background.
    wait("a snapshot", || async {
        let status = node.handle.status();
        status.last_log - status.snapshot < 400
    })
    .await;
    // The first rounds grow the file to its working size.
    assert!(sizes[9] <= sizes[1].max(2 << 20), "{sizes:?}");
    cluster.stop().await;
}
