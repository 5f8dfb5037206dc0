use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::raft::Precondition;
use sentinel_core::commit::{GroupOptions, Member};
use sentinel_proto::types::{MasterName, SentinelId, WallTime};
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::*;
use crate::generation;
use crate::handle::tests::NoPeers;
use crate::identity::{DirOptions, StepHook};
use crate::members::ChangeError;
use crate::status::RaftRole;
use crate::{Applied, Proposal, RaftSettings};

const SECOND: Duration = Duration::from_secs(1);

fn first_state(node: NodeId, state: State) -> State {
    let member = Member::without_key(
        SentinelId::from_bytes([1; 20]),
        HostPort::new("127.0.0.1", 26_379),
    );
    State {
        members: [(node, member)].into(),
        ..state
    }
}

/// The initial snapshot of a single-node cluster.
pub(crate) fn bootstrapped_by(generation: &Generation) -> Content {
    initial_snapshot(generation, first_state(generation.raft_id, State::default())).unwrap()
}

fn monitor(name: &str) -> Command {
    Command::Monitor {
        master: MasterName::new(name).unwrap(),
        address: HostPort::new("127.0.0.1", 6379),
        options: GroupOptions::with_quorum(2),
        at: WallTime(1),
    }
}

fn has(state: &State, name: &str) -> bool {
    state.groups.contains_key(&MasterName::new(name).unwrap())
}

async fn must_monitor(node: &RaftHandle, name: &str) {
    let answer = node.propose(monitor(name), 5 * SECOND).await;
    assert!(matches!(answer, Proposal::Applied { .. }), "{name}: {answer:?}");
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(|e| e.unwrap().path()) {
        let target = to.join(entry.file_name().unwrap());
        if entry.is_dir() {
            copy(&entry, &target);
        } else {
            fs::copy(&entry, &target).unwrap();
        }
    }
}

async fn open(path: &Path, hook: StepHook) -> (RaftHandle, mpsc::Receiver<Applied>) {
    let options = DirOptions {
        accept_moved: true,
        ..DirOptions::default()
    };
    let mut dir = DataDir::open(path, &options).unwrap();
    dir.after_step = hook;
    let (sender, applied) = mpsc::channel(1024);
    let settings = RaftSettings::default();
    let opened = RaftHandle::open(dir, settings, Arc::new(NoPeers), sender, State::default());
    (opened.await.unwrap().0, applied)
}

/// Opens a node with the master `lone`. If `in_cluster`, it has also bootstrapped a cluster and added the master `grouped`.
async fn node(root: &TempDir, in_cluster: bool, hook: StepHook) -> (RaftHandle, mpsc::Receiver<Applied>) {
    let path = root.path().join("raft-1");
    let (node, _applied) = open(&path, StepHook::default()).await;
    must_monitor(&node, "lone").await;
    if in_cluster {
        node.bootstrap(1, 1, first_state).await.unwrap();
        must_monitor(&node, "grouped").await;
    }
    node.shutdown().await;
    let opened = open(&path, hook).await;
    if in_cluster {
        wait(&opened.0, |s| s.role == RaftRole::Leader).await;
    }
    opened
}

async fn wait(node: &RaftHandle, condition: impl FnMut(&RaftStatus) -> bool) {
    let mut statuses = node.watch();
    let met = statuses.wait_for(condition);
    tokio::time::timeout(10 * SECOND, met).await.unwrap().unwrap();
}

/// An operation that replaces the node's engine and generation (its Raft ID and log).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exchange {
    Bootstrap,
    Join,
    Leave,
    Rebuild,
}

impl Exchange {
    const ALL: [Self; 4] = [Self::Bootstrap, Self::Join, Self::Leave, Self::Rebuild];

    fn starts_in_cluster(self) -> bool {
        matches!(self, Self::Leave | Self::Rebuild)
    }

    /// The names of its durable steps, in order. Writing `CURRENT` is the commit point.
    fn steps(self) -> &'static [&'static str] {
        match self {
            Self::Bootstrap | Self::Rebuild => &["directory", "snapshot", "log", "CURRENT"],
            Self::Join => &["directory", "log", "CURRENT"],
            Self::Leave => &["directory", "CURRENT"],
        }
    }

    async fn perform(self, node: &RaftHandle) -> Result<Generation, ExchangeError> {
        match self {
            Self::Bootstrap => node.bootstrap(7, 7, first_state).await,
            Self::Join => node.join(7, 7).await,
            Self::Leave => node.leave(LeaveReason::HalfFormed, Vec::new()).await,
            Self::Rebuild => {
                let base = |id, contents: LogContents| Ok(first_state(id, contents.state));
                node.rebuild(7, Vec::new(), base).await
            }
        }
    }

    /// Asserts that the old generation is active and works.
    async fn check_old(self, node: &RaftHandle) {
        assert_eq!(node.cluster_id(), u64::from(self.starts_in_cluster()));
        assert!(has(&node.state(), "lone"));
        assert_eq!(has(&node.state(), "grouped"), self.starts_in_cluster());
        if self.starts_in_cluster() {
            wait(node, |s| s.role == RaftRole::Leader).await;
        }
        must_monitor(node, "works").await;
    }

    /// Asserts that the new generation is active and works.
    async fn check_new(self, node: &RaftHandle) {
        let status = node.status();
        assert!(has(&node.state(), "lone"));
        match self {
            Self::Leave => assert_eq!((node.cluster_id(), status.role), (0, RaftRole::Unjoined)),
            Self::Join => assert_eq!((node.cluster_id(), status.role), (7, RaftRole::Learner)),
            Self::Bootstrap | Self::Rebuild => {
                assert_eq!(node.cluster_id(), 7);
                assert_eq!(has(&node.state(), "grouped"), self.starts_in_cluster());
                wait(node, |s| s.role == RaftRole::Leader).await;
            }
        }
        if self != Self::Join {
            must_monitor(node, "works").await;
        }
    }
}

/// Copies the directory after each durable step, and starts a node from each copy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_at_any_step_leaves_the_old_generation_or_the_new_one() {
    for exchange in Exchange::ALL {
        let root = tempfile::tempdir().unwrap();
        let (from, to) = (root.path().join("raft-1"), root.path().to_path_buf());
        let hook = StepHook(Box::new(move |step| {
            copy(&from, &to.join(format!("raft-{step}")));
            Ok(())
        }));
        let (live, _applied) = node(&root, exchange.starts_in_cluster(), hook).await;
        let before = live.identity();
        let after = exchange.perform(&live).await.unwrap();
        live.shutdown().await;
        let kept_id = before.raft_id == after.raft_id;
        assert_eq!(
            kept_id,
            !exchange.starts_in_cluster(),
            "a raft id never has two logs"
        );
        for step in exchange.steps() {
            println!("{exchange:?} after {step}");
            let path = root.path().join(format!("raft-{step}"));
            let (reopened, _applied) = open(&path, StepHook::default()).await;
            if *step == "CURRENT" {
                assert_eq!(reopened.identity(), after);
                exchange.check_new(&reopened).await;
            } else {
                assert_eq!(reopened.identity(), before);
                exchange.check_old(&reopened).await;
                if exchange == Exchange::Bootstrap {
                    joins_with_an_empty_log(&path).await;
                }
                // Leftovers of the interrupted attempt must not block a retry.
                exchange.perform(&reopened).await.unwrap();
                exchange.check_new(&reopened).await;
            }
            reopened.shutdown().await;
        }
    }
}

/// The files of an interrupted bootstrap must not leak into a cluster that the node joins later.
async fn joins_with_an_empty_log(crashed: &Path) {
    let path = crashed.with_extension("enters");
    copy(crashed, &path);
    let (node, _applied) = open(&path, StepHook::default()).await;
    node.join(8, 8).await.unwrap();
    assert!(!node.is_initialised(), "{:?}", node.status());
    node.shutdown().await;
    let (node, _applied) = open(&path, StepHook::default()).await;
    assert!(
        node.cluster_id() == 8 && !node.is_initialised(),
        "{:?}",
        node.status()
    );
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_error_at_any_step_is_reported_and_loses_nothing() {
    for exchange in Exchange::ALL {
        for step in exchange.steps() {
            println!("{exchange:?} fails at {step}");
            let root = tempfile::tempdir().unwrap();
            let failing = Arc::new(AtomicBool::new(true));
            let (switch, at) = (Arc::clone(&failing), *step);
            let hook = StepHook(Box::new(move |step| {
                if step == at && switch.load(Ordering::SeqCst) {
                    return Err(io::Error::other("the disk is gone"));
                }
                Ok(())
            }));
            let (live, _applied) = node(&root, exchange.starts_in_cluster(), hook).await;
            let error = exchange.perform(&live).await.unwrap_err();
            assert!(error.to_string().contains("the disk is gone"), "{error}");
            failing.store(false, Ordering::SeqCst);
            // A rebuild stops its engine before it writes. After a failed write of `CURRENT`, either generation may be active.
            let keeps_running = match exchange {
                Exchange::Bootstrap | Exchange::Join => *step != "CURRENT",
                Exchange::Leave => *step == "directory",
                Exchange::Rebuild => false,
            };
            if keeps_running {
                assert!(matches!(error, ExchangeError::Store(_)), "{error:?}");
                exchange.check_old(&live).await;
                exchange.perform(&live).await.unwrap();
                exchange.check_new(&live).await;
                live.shutdown().await;
                continue;
            }
            assert!(matches!(error, ExchangeError::Stopped(_)), "{error:?}");
            assert_stopped(&live).await;
            live.shutdown().await;
            let path: PathBuf = root.path().join("raft-1");
            let (reopened, _applied) = open(&path, StepHook::default()).await;
            if *step == "CURRENT" {
                exchange.check_new(&reopened).await;
            } else {
                exchange.check_old(&reopened).await;
            }
            reopened.shutdown().await;
        }
    }
}

async fn assert_stopped(node: &RaftHandle) {
    let status = node.status();
    assert!(
        status.failed.as_deref().unwrap().contains("the disk is gone"),
        "{status:?}"
    );
    assert_eq!(node.watch().borrow().failed, status.failed);
    assert!(!status.has_majority && !node.is_leader());
    let answer = node.propose(monitor("refused"), SECOND).await;
    assert!(matches!(answer, Proposal::NoMajority(_)), "{answer:?}");
    let left = node.leave(LeaveReason::HalfFormed, Vec::new()).await;
    assert!(matches!(left, Err(ExchangeError::Stopped(_))), "{left:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_bootstraps_and_rebuilding_a_dissolved_cluster_are_refused() {
    let root = tempfile::tempdir().unwrap();
    let (live, _applied) = node(&root, false, StepHook::default()).await;
    let refused = live.bootstrap(7, 7, |_, state| state).await;
    assert!(matches!(refused, Err(ExchangeError::Refused(_))), "{refused:?}");
    must_monitor(&live, "goes-on").await;
    assert!(
        live.bootstrap(0, 0, first_state).await.is_err(),
        "0 is not a cluster ID"
    );
    live.bootstrap(7, 7, first_state).await.unwrap();
    let dissolve = Command::Dissolve { into: 3 };
    let answer = live.propose(dissolve, SECOND).await;
    assert!(matches!(answer, Proposal::Applied { .. }), "{answer:?}");
    assert!(live.status().dissolve_in_log);
    let refused = live
        .rebuild(8, Vec::new(), |id, contents| Ok(first_state(id, contents.state)))
        .await;
    assert!(matches!(refused, Err(ExchangeError::Refused(_))), "{refused:?}");
    live.leave(LeaveReason::Dissolved, Vec::new()).await.unwrap();
    assert!(has(&live.state(), "goes-on"));
    live.shutdown().await;
}

/// If the `applied` channel is not drained, the engine must still stop, and send nothing afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_receiver_does_not_prevent_the_engine_from_stopping() {
    let root = tempfile::tempdir().unwrap();
    let (live, mut applied) = {
        let dir = DataDir::open(&root.path().join("raft-1"), &DirOptions::default()).unwrap();
        let (sender, applied) = mpsc::channel(4);
        let settings = RaftSettings::default();
        let opened = RaftHandle::open(dir, settings, Arc::new(NoPeers), sender, State::default());
        (opened.await.unwrap().0, applied)
    };
    live.bootstrap(7, 7, first_state).await.unwrap();
    // The first entries fill the channel. The others are committed and wait to be applied, so their timeouts overlap.
    let proposals = (0..6).map(|n| {
        let live = &live;
        async move {
            tokio::time::sleep(SECOND / 2 * n).await;
            live.propose(monitor(&format!("m{n}")), SECOND / 5).await
        }
    });
    for answer in futures::future::join_all(proposals).await {
        assert!(
            matches!(answer, Proposal::Applied { .. } | Proposal::Unknown(_)),
            "{answer:?}"
        );
    }
    let leaving = live.clone();
    let leaving = tokio::spawn(async move { leaving.leave(LeaveReason::HalfFormed, Vec::new()).await });
    // Once `CURRENT` changes, the old engine has stopped. The new engine's state waits for space in the channel.
    let path = root.path().join("raft-1");
    let switched = async {
        while generation::read(&path).unwrap().unwrap().number == 1 {
            tokio::time::sleep(SECOND / 100).await;
        }
    };
    tokio::time::timeout(20 * SECOND, switched).await.unwrap();
    let mut generations = Vec::new();
    let last = async {
        while generations.last() != Some(&2) {
            generations.push(applied.recv().await.unwrap().generation);
        }
    };
    tokio::time::timeout(5 * SECOND, last).await.unwrap();
    leaving.await.unwrap().unwrap();
    assert!(generations.is_sorted(), "{generations:?}");
    live.shutdown().await;
}

/// A Raft leader that was lost between the two steps leaves a joint configuration behind.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joint_configuration_is_reported_and_can_be_finished() {
    let root = tempfile::tempdir().unwrap();
    let (live, _applied) = node(&root, true, StepHook::default()).await;
    wait(&live, |_| live.is_leader()).await;
    let running = live.shared.running.load_full();
    let Engine::Cluster(engine) = &running.engine else {
        panic!("no group")
    };
    let me = engine.me;
    // Both voter sets contain only this node, so that the entry can be committed.
    let joint = Membership::new_with_defaults(vec![[me.0].into(), [me.0].into()], []);
    let same = Precondition::LastMembershipLogId {
        last_membership_log_id: engine.observer.config_id(),
    };
    engine
        .raft
        .append_membership(joint, EntryPayload::Blank, [same])
        .await
        .unwrap();
    wait(&live, |s| s.config.is_joint() && s.config.committed).await;
    let index = live.status().config.index;
    let change = live.add_learner(NodeId(9), index, SECOND).await;
    assert!(matches!(change, Err(ChangeError::InProgress(_))), "{change:?}");
    let stale = live.finish_joint(index - 1, SECOND).await;
    assert!(matches!(stale, Err(ChangeError::Stale { .. })), "{stale:?}");
    let config = live.finish_joint(index, SECOND).await.unwrap();
    assert!(!config.is_joint() && config.committed);
    assert_eq!(live.finish_joint(config.index, SECOND).await.unwrap(), config);
    let config = live.add_learner(NodeId(9), config.index, SECOND).await.unwrap();
    assert_eq!(config.learners, [NodeId(9)].into());
    live.shutdown().await;
}
