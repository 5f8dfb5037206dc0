//! Cuts links, stalls connections and restarts nodes at random while every node proposes, and then heals the network.
//!
//! Accepted proposals must be in the final state, and rejected ones must not. All nodes must apply the same entries in the
//! same order, and two nodes must never hold a valid lease at once.
//!
//! `RAFT_STORE_CHAOS_SEED` and `RAFT_STORE_CHAOS_STEPS` repeat or lengthen a run. The seed fixes the order of
//! faults, not the interleaving of tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::common::{Cluster, master, monitor, open, rejected_command};
use raft_store::{Proposal, RaftHandle, RaftSettings};
use sentinel_core::commit::Change;
use sentinel_core::commit::limits::MAX_GROUPS;
use sentinel_proto::types::NodeId;
use tokio::sync::{RwLock, Semaphore, mpsc};

/// How many masters are reserved for the attempts at the final proposal.
const LAST_ATTEMPTS: usize = 20;

/// xorshift64*: enough to choose faults.
struct Rng(u64);

impl Rng {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) % limit
    }
}

fn env_number(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .and_then(|v| v.parse().ok())
        .unwrap_or(default)
}

type Handles = Arc<RwLock<Vec<RaftHandle>>>;

/// Proposes new masters until it is aborted, and reports each name and result. The state holds at most [`MAX_GROUPS`]
/// masters, so while the semaphore is empty, this proposes entries that change nothing.
async fn propose(
    handles: Handles,
    master_slots: Arc<Semaphore>,
    proposer: usize,
    out: mpsc::UnboundedSender<(String, Proposal)>,
) {
    for n in 0u64.. {
        let name = format!("p{proposer}-{n}");
        let handle = handles.read().await.get(proposer).cloned().unwrap();
        let adds_master = master_slots.forget_permits(1) == 1;
        let command = if adds_master {
            monitor(&name)
        } else {
            rejected_command()
        };
        let answer = handle.propose(command, Duration::from_millis(300)).await;
        if adds_master && out.send((name, answer)).is_err() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
}

/// Panics when a Raft leader is established while an earlier one may still answer reads from its lease.
#[allow(clippy::disallowed_methods, reason = "compares leases in real time")]
async fn watch_leases(handles: Handles) {
    loop {
        let nodes = handles.read().await.clone();
        let leases = nodes.iter().filter(|node| node.is_leader()).map(|old| async {
            let (until, term) = (tokio::time::Instant::now() + old.lease(), old.status().raft_term);
            let confirmed = tokio::time::timeout_at(until, old.confirm_reads(old.lease())).await;
            if !matches!(confirmed, Ok(Ok(_))) || old.status().raft_term != term {
                return;
            }
            loop {
                let new = nodes
                    .iter()
                    .find(|new| new.status().raft_term > term && new.is_leader());
                if tokio::time::Instant::now() >= until {
                    return;
                }
                assert!(
                    new.is_none(),
                    "{new:?} was elected within the lease of {:?}",
                    old.status().node
                );
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        futures::future::join_all(leases).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

async fn fault(cluster: &mut Cluster, handles: &Handles, rng: &mut Rng) -> String {
    let ids = cluster.ids();
    let pick = |rng: &mut Rng| ids[rng.below(3) as usize];
    // Half of the faults target the Raft leader.
    let chosen = pick(rng);
    let one = if rng.below(2) == 0 {
        cluster.leader_now().unwrap_or(chosen)
    } else {
        chosen
    };
    let other = pick(rng);
    match rng.below(6) {
        0 => {
            cluster.net.isolate(one, &ids).await;
            format!("isolate {one}")
        }
        1 if one != other => {
            cluster.net.cut(one, other).await;
            format!("cut {one} -> {other}")
        }
        2 if one != other => {
            cluster.net.silence(one, other).await;
            format!("silence {one} {other}")
        }
        3 => {
            let at = ids.iter().position(|id| *id == one).unwrap();
            let path = cluster.nodes.remove(at).stop(&cluster.net).await;
            let node = open(&cluster.net, path, cluster.settings.clone()).await.unwrap();
            handles.write().await[at] = node.handle.clone();
            cluster.nodes.insert(at, node);
            format!("restart {one}")
        }
        _ => {
            cluster.net.heal().await;
            "heal".to_owned()
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn faults_lose_nothing_and_never_give_two_leases() {
    let seed = env_number("RAFT_STORE_CHAOS_SEED", 0x5eed);
    let steps = env_number("RAFT_STORE_CHAOS_STEPS", 20);
    println!(
        "RAFT_STORE_CHAOS_SEED={seed} RAFT_STORE_CHAOS_STEPS={steps} cargo test -p raft-store --test store chaos"
    );
    let mut rng = Rng(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
    // Small enough for snapshots and their installation to happen.
    let settings = RaftSettings {
        snapshot_every: 150,
        keep_entries: 20,
        ..RaftSettings::default()
    };
    let mut cluster = Cluster::bootstrapped(3, settings).await;
    cluster.leader().await;
    let handles: Handles = Arc::new(RwLock::new(
        cluster.nodes.iter().map(|n| n.handle.clone()).collect(),
    ));
    let (out, mut answers) = mpsc::unbounded_channel();
    // The masters that may be added per step, so that the state's limit lasts for the whole run.
    let share = (MAX_GROUPS - LAST_ATTEMPTS) / (steps as usize + 1);
    let master_slots = Arc::new(Semaphore::new(share));
    let proposer = |p| propose(Arc::clone(&handles), Arc::clone(&master_slots), p, out.clone());
    let mut tasks: Vec<_> = (0..3).map(proposer).map(tokio::spawn).collect();
    drop(out);
    let leases = tokio::spawn(watch_leases(Arc::clone(&handles)));
    for step in 0..steps {
        let description = fault(&mut cluster, &handles, &mut rng).await;
        println!("step {step}: {description}");
        tokio::time::sleep(Duration::from_millis(rng.below(900))).await;
        // Writes around the next fault are the most likely to be lost.
        master_slots.add_permits(share);
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert!(!leases.is_finished(), "two leases at step {step}, see above");
        for status in cluster.nodes.iter().map(|node| node.handle.status()) {
            assert!(
                status.failed.is_none() && !status.is_reverted,
                "step {step}: {status:?}"
            );
        }
    }
    cluster.net.heal().await;
    cluster.leader().await;
    tasks.drain(..).for_each(|task| task.abort());
    let mut results: BTreeMap<String, Proposal> = BTreeMap::new();
    while let Some((name, answer)) = answers.recv().await {
        results.insert(name, answer);
    }
    // The first attempts may reach a Raft leader that is being replaced.
    let mut last = String::new();
    for n in 0..LAST_ATTEMPTS {
        last = format!("last-{n}");
        let leader = cluster.leader().await;
        if matches!(
            cluster.get(leader).propose_monitor(&last).await,
            Proposal::Applied { .. }
        ) {
            break;
        }
    }
    let caught_up = || cluster.nodes.iter().all(|n| n.monitors(&last));
    cluster.wait("all caught up", caught_up).await;
    leases.abort();
    check(&cluster, &results).await;
    cluster.stop().await;
}

async fn check(cluster: &Cluster, results: &BTreeMap<String, Proposal>) {
    let state = cluster.nodes[0].handle.state();
    let mut counts = [0; 3];
    for (name, answer) in results {
        let is_present = state.groups.contains_key(&master(name));
        match answer {
            Proposal::Applied { .. } => {
                counts[0] += 1;
                assert!(is_present, "{name} was accepted and is lost");
            }
            Proposal::NoMajority(_) => {
                counts[1] += 1;
                assert!(!is_present, "{name} was said not to be accepted and is there");
            }
            Proposal::Unknown(_) => counts[2] += 1,
            Proposal::Rejected(why) => panic!("{name}: {why}"),
        }
    }
    println!(
        "{} accepted, {} not accepted, {} unknown",
        counts[0], counts[1], counts[2]
    );
    assert!(counts[0] > 50, "hardly anything was accepted");
    let last = cluster
        .nodes
        .iter()
        .map(|n| n.handle.state().last_applied)
        .min()
        .unwrap();
    let mut history: BTreeMap<u64, (NodeId, Vec<Change>)> = BTreeMap::new();
    for node in &cluster.nodes {
        let applied = node.applied.read().await;
        let mut before: Option<u64> = None;
        for item in applied.iter() {
            let (id, at) = (node.id, item.index);
            assert!(before.is_none_or(|b| at > b), "{id}: {at} after {before:?}");
            let follows = before.is_none_or(|b| at == b + 1);
            assert!(item.replayed || follows, "{id}: {at} after {before:?}");
            before = Some(item.index);
            // An installed snapshot says nothing about its entries.
            if item.changes.is_empty() {
                continue;
            }
            let (first, changes) = history
                .entry(item.index)
                .or_insert((node.id, item.changes.clone()));
            assert_eq!(
                *changes, item.changes,
                "entry {} at {first} and {}",
                item.index, node.id
            );
        }
    }
    let names: Vec<BTreeSet<String>> = cluster
        .nodes
        .iter()
        .map(|n| n.handle.state().groups.keys().map(ToString::to_string).collect())
        .collect();
    assert!(
        names.iter().all(|n| *n == names[0]),
        "states differ at entry {last}"
    );
}
