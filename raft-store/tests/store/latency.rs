//! Measures the latency of proposals, confirmations and elections, and idle CPU use. Run it manually:
//! `cargo test -p raft-store --release --test store latency -- --ignored --nocapture`.

#![allow(clippy::disallowed_methods, reason = "real time is what is measured here")]

use std::time::Duration;

use crate::common::{Cluster, SECOND, wait};
use raft_store::{Authority, Proposal, RaftSettings};
use tokio::time::Instant;

const PROPOSALS: usize = 500;

fn report(label: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let at = |part: usize| times[(times.len() - 1) * part / 100];
    println!(
        "{label:<44} p50 {:>9.2?}  p90 {:>9.2?}  p99 {:>9.2?}  max {:>9.2?}",
        at(50),
        at(90),
        at(99),
        at(100)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "a measurement"]
async fn proposals() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    let follower = cluster.followers(leader)[0].id;
    for (role, at) in [("raft_leader", leader), ("follower", follower)] {
        let (mut answered, mut everywhere) = (Vec::new(), Vec::new());
        for n in 0..PROPOSALS {
            let began = Instant::now();
            let answer = cluster.get(at).propose_monitor(&format!("{role}-{n}")).await;
            assert!(matches!(answer, Proposal::Applied { .. }), "{answer:?}");
            answered.push(began.elapsed());
            let Proposal::Applied { index } = answer else {
                unreachable!()
            };
            for node in &cluster.nodes {
                while node.handle.state().last_applied < index {
                    tokio::task::yield_now().await;
                }
            }
            everywhere.push(began.elapsed());
        }
        report(&format!("answer at the {role}"), answered);
        report(&format!("applied on all nodes, from the {role}"), everywhere);
    }
    let began = Instant::now();
    let many = (0..1000).map(|n| {
        let node = &cluster.nodes[n % 3];
        async move { node.propose_monitor(&format!("many-{n}")).await }
    });
    let answers = futures::future::join_all(many).await;
    assert!(answers.iter().all(|a| matches!(a, Proposal::Applied { .. })));
    println!("1000 proposals at once, from all nodes: {:.2?}", began.elapsed());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "a measurement"]
async fn confirmations() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    let follower = cluster.followers(leader)[0].id;
    for (role, at) in [("raft_leader", leader), ("follower", follower)] {
        let handle = &cluster.get(at).handle;
        let (mut authority, mut reads) = (Vec::new(), Vec::new());
        for _ in 0..PROPOSALS {
            let began = Instant::now();
            let granted = handle.confirm_authority(SECOND).await;
            assert!(matches!(granted, Authority::Granted { .. }), "{granted:?}");
            authority.push(began.elapsed());
        }
        for _ in 0..PROPOSALS / 10 {
            let began = Instant::now();
            handle.confirm_reads(SECOND).await.unwrap();
            reads.push(began.elapsed());
        }
        report(&format!("authority at the {role}"), authority);
        report(&format!("confirmation of reads at the {role}"), reads);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "a measurement"]
async fn elections() {
    let mut times = Vec::new();
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    for _ in 0..20 {
        let old = cluster.leader().await;
        wait("a lease", || async { cluster.get(old).handle.is_leader() }).await;
        cluster.net.isolate(old, &cluster.ids()).await;
        let began = Instant::now();
        wait("a new lease", || async {
            cluster.followers(old).iter().any(|n| n.handle.is_leader())
        })
        .await;
        times.push(began.elapsed());
        cluster.net.heal().await;
        wait("everybody follows", || async {
            cluster.nodes.iter().all(|n| n.handle.status().has_majority)
        })
        .await;
    }
    report("raft_leader cut off to lease of the next", times);
    cluster.stop().await;
}

/// Processor time used by this process, in clock ticks of 10 ms.
fn cpu_ticks() -> u64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
    fields.skip(11).take(2).map(|f| f.parse::<u64>().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "a measurement"]
async fn idle() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    cluster.leader().await;
    let before = cpu_ticks();
    tokio::time::sleep(10 * SECOND).await;
    println!(
        "three idle nodes in one process: {:.1} % of one processor",
        (cpu_ticks() - before) as f64 / 10.0
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "a measurement"]
async fn many_groups() {
    let cluster = Cluster::bootstrapped(3, RaftSettings::default()).await;
    let leader = cluster.leader().await;
    for block in 0..4 {
        let mut answered = Vec::new();
        for n in 0..500 {
            let began = Instant::now();
            cluster
                .get(leader)
                .must_monitor(&format!("master-{block}-{n}"))
                .await;
            answered.push(began.elapsed());
        }
        report(
            &format!("{} to {} groups", block * 500, (block + 1) * 500),
            answered,
        );
    }
    cluster.stop().await;
}
