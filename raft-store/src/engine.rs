//! Defines the engines that can run behind a `RaftHandle`, and starts and stops the one that runs openraft.
//! Each engine belongs to one generation: a Raft ID and its log (see `crate::generation`).
//!
//! After a restart, a node neither votes nor campaigns for one lease. A Raft leader may still rely on an acknowledgement from
//! before the restart, and openraft does not store its time. A new generation has never voted, so it need not wait.
//!
//! Once an engine has stopped, its state machine has ended, its files are closed, and it publishes no status.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use openraft::async_runtime::watch::WatchReceiver as _;
use sentinel_core::commit::State;
use sentinel_proto::types::NodeId;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinHandle;

use crate::clock::{Instant, now, time_left};
use crate::deadlines::{DRAIN_DEADLINE, QUORUM_ACK_TIMEOUT, REQUEST_TIMEOUT};
use crate::election;
use crate::error::OpenError;
use crate::generation::{self, Generation};
use crate::identity;
use crate::log::{LogStore, Recovered};
use crate::machine::{Machine, View};
use crate::network::{Links, Peers};
use crate::observe::Observer;
use crate::outlet::{Applied, Outlet};
use crate::settings::RaftSettings;
use crate::snapshot::SnapshotStore;
use crate::status::RaftStatus;
use crate::transport::Transport;
use crate::types::{Raft, index_of};
use crate::unjoined::UnjoinedEngine;

/// The settings and channels that the engines of all generations share.
pub(crate) struct Context {
    pub(crate) settings: RaftSettings,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) applied: mpsc::Sender<Applied>,
    pub(crate) status: Arc<watch::Sender<RaftStatus>>,
}

/// The active generation and its engine.
pub(crate) struct Running {
    pub(crate) generation: Generation,
    pub(crate) engine: Engine,
}

pub(crate) enum Engine {
    /// The node has not joined a cluster, and stores its settings without Raft.
    Unjoined(UnjoinedEngine),
    /// The node is in a cluster, and runs openraft.
    Cluster(Box<ClusterEngine>),
    /// No engine runs. Holds the last state and the error.
    Stopped(Arc<State>, String),
}

impl Running {
    pub(crate) fn status(&self) -> RaftStatus {
        match &self.engine {
            Engine::Unjoined(unjoined) => unjoined.status(),
            Engine::Cluster(cluster) => cluster.observer.status(),
            Engine::Stopped(_, why) => RaftStatus::without_engine(&self.generation, Some(why.clone())),
        }
    }

    pub(crate) fn state(&self) -> Arc<State> {
        match &self.engine {
            Engine::Unjoined(unjoined) => unjoined.state(),
            Engine::Cluster(cluster) => cluster.state(),
            Engine::Stopped(state, _) => Arc::clone(state),
        }
    }
}

/// The openraft instance of one generation, with its storage and network.
pub(crate) struct ClusterEngine {
    pub(crate) me: NodeId,
    pub(crate) cluster_id: u64,
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) observer: Observer,
    /// The latest applied state and its index.
    pub(crate) view: watch::Receiver<View>,
    /// This channel closes when the engine stops.
    pub(crate) status: watch::Receiver<RaftStatus>,
    /// The node refuses to vote until this time, because it has just restarted.
    pub(crate) no_votes_until: Option<Instant>,
    /// The Raft leader from which this node last accepted an append or a snapshot, and when.
    pub(crate) heard_leader: watch::Sender<Option<(u64, Instant)>>,
    /// The term in which this node last began a leadership transfer, or 0.
    pub(crate) transferred_term: AtomicU64,
    pub(crate) log: LogStore,
    snapshots: SnapshotStore,
    /// This engine's sending end of the `applied` channel.
    outlet: Outlet,
    /// The task that publishes the status, runs the election timer and tests the disk.
    observing: Mutex<Option<JoinHandle<()>>>,
}

/// Whether a starting engine sends its initial state on the `applied` channel, before any entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Announce {
    /// It does not: the caller obtains the state in another way, or there is none.
    Nothing,
    /// It sends the state as a new change.
    Changes,
    /// It sends the state marked as replayed.
    Replayed,
}

impl ClusterEngine {
    /// Recovers the state and starts openraft. Readers see `published` until the first entry is applied.
    pub(crate) async fn start(
        context: &Context,
        generation: &Generation,
        stores: Stores,
        published: Arc<State>,
        announce: Announce,
    ) -> Result<Box<Self>, OpenError> {
        let log = stores.log.clone();
        let started = Self::start_inner(context, generation, stores, published, announce).await;
        if started.is_err() {
            log.close().await;
        }
        started.map(Box::new)
    }

    async fn start_inner(
        context: &Context,
        generation: &Generation,
        stores: Stores,
        published: Arc<State>,
        announce: Announce,
    ) -> Result<Self, OpenError> {
        let me = generation.raft_id;
        let may_vote = !stores.recovered.has_voted;
        let config = context.settings.config()?;
        let peers = Arc::new(Peers::new(
            me.0,
            Arc::clone(&context.transport),
            generation.cluster_id,
        ));
        let recovering = Arc::new(AtomicBool::new(true));
        let (view_sender, view) = watch::channel(View {
            index: None,
            state: published,
        });
        let outlet = Outlet::new(generation.number, context.applied.clone());
        let machine = Machine::new(
            stores.snapshots.clone(),
            view_sender,
            outlet.clone(),
            stores.replay_until,
            Arc::clone(&recovering),
        );
        let log = stores.log;
        let raft = Raft::build(me.0, config, Links(Arc::clone(&peers)), log.clone(), machine)
            .await
            .map_err(|e| OpenError::Raft(e.to_string()))?;
        recovering.store(false, Ordering::Release);
        let (heard_leader, heard) = watch::channel(None);
        let observer = Observer {
            generation: Arc::new(generation.clone()),
            metrics: raft.metrics(),
            peers: Arc::clone(&peers),
            heard_leader: heard,
            log_failed: log.failed(),
            tail: log.tail(),
            stopping: Arc::default(),
            view: view.clone(),
            settings: context.settings.clone(),
            disk: log.disk.clone(),
        };
        let (status_sender, status) = watch::channel(observer.status());
        let engine = Self {
            me,
            cluster_id: generation.cluster_id,
            raft,
            peers,
            observer,
            view,
            status,
            no_votes_until: (!may_vote).then(|| now() + context.settings.lease()),
            heard_leader,
            transferred_term: AtomicU64::new(0),
            log,
            snapshots: stores.snapshots,
            outlet,
            observing: Mutex::new(None),
        };
        engine.run(context, announce, status_sender).await?;
        Ok(engine)
    }

    /// Announces the initial state, then starts openraft and the background tasks.
    async fn run(
        &self,
        context: &Context,
        announce: Announce,
        status: watch::Sender<RaftStatus>,
    ) -> Result<(), OpenError> {
        let initial = self.view.borrow().clone();
        if let (Some(index), true) = (initial.index, announce != Announce::Nothing) {
            let replayed = announce == Announce::Replayed;
            self.outlet.send(index, initial.state, Vec::new(), replayed).await;
        }
        self.raft.run();
        if let Err(e) = engine_started(&self.raft).await {
            // No request has been submitted yet, so a shutdown error does not matter.
            let _ = self.raft.shutdown().await;
            return Err(e);
        }
        let observer = self.observer.clone();
        let timers = futures::future::join(
            election::campaign(
                self.raft.clone(),
                observer.clone(),
                self.log.saving_vote.subscribe(),
            ),
            self.log.probe_disk(),
        );
        let observing = observer.run(self.raft.clone(), status, Arc::clone(&context.status));
        *self.observing.lock().await = Some(tokio::spawn(async move {
            tokio::select! {
                () = observing => {}
                _ = timers => {}
            }
        }));
        Ok(())
    }

    /// The latest applied state or, before the first entry, the previous engine's state.
    pub(crate) fn state(&self) -> Arc<State> {
        Arc::clone(&self.view.borrow().state)
    }

    /// Elects this node in a single-node cluster. Returns whether its first entry was applied in time.
    pub(crate) async fn elect_sole_voter(&self) -> bool {
        // `false` skips the Pre-Vote.
        if let Err(e) = self.raft.trigger().elect(false).await {
            tracing::warn!(error = %e, "raft: first election of a new cluster");
            return false;
        }
        let led = self.raft.wait(Some(REQUEST_TIMEOUT));
        let applied = led.metrics(
            |m| {
                let term_of = m.last_applied.as_ref().map(|id| id.leader_id.term);
                term_of.is_some_and(|term| term > 0 && term == m.current_term)
            },
            "the first entry",
        );
        applied.await.is_ok()
    }

    /// Transfers leadership to another voter. Fails unless this node is the Raft leader.
    pub(crate) async fn transfer_leadership(&self, to: NodeId) -> Result<(), String> {
        let status = self.observer.status();
        if status.raft_leader != Some(self.me) {
            return Err("this node is not the Raft leader".to_owned());
        }
        if !status.voters.contains(&to) || to == self.me {
            return Err(format!("{to} is not another voter"));
        }
        // Record this before sending, because the target may be elected within this node's lease.
        self.transferred_term.store(status.raft_term, Ordering::SeqCst);
        self.raft
            .trigger()
            .transfer_leader(to.0)
            .await
            .map_err(|e| e.to_string())?;
        let until = now() + QUORUM_ACK_TIMEOUT;
        let mut statuses = self.status.clone();
        let moved = statuses.wait_for(|s| s.raft_leader == Some(to));
        match tokio::time::timeout(time_left(until), moved).await {
            Ok(Ok(_)) => Ok(()),
            _ => {
                // A Raft leader accepts nothing after a transfer, and only openraft's own timer can make it campaign again.
                self.raft.runtime_config().elect(self.observer.is_leading());
                Err(format!("{to} did not take over in time"))
            }
        }
    }

    /// Stops the engine. Nothing is sent or written after this returns.
    pub(crate) async fn stop(&self) {
        // From here on, the engine neither relies on its lease nor accepts proposals.
        self.observer.stopping.store(true, Ordering::Release);
        let ended = async {
            if let Err(e) = self.raft.shutdown().await {
                tracing::warn!(error = %e, "raft: shutdown");
            }
            // The state machine applies its queued entries and then drops the view's sender.
            let mut view = self.view.clone();
            while view.changed().await.is_ok() {}
        };
        tokio::pin!(ended);
        if tokio::time::timeout(DRAIN_DEADLINE, &mut ended).await.is_err() {
            tracing::warn!("raft: applied entries are no longer consumed; stopping");
            self.outlet.cut();
            if tokio::time::timeout(DRAIN_DEADLINE, &mut ended).await.is_err() {
                tracing::error!("raft: the state machine did not stop");
            }
        }
        self.outlet.cut();
        self.snapshots.close().await;
        self.log.close().await;
        if let Some(observing) = self.observing.lock().await.take() {
            // The task ends when openraft does.
            let _ = observing.await;
        }
    }
}

/// The open log and snapshot files of a cluster member.
pub(crate) struct Stores {
    pub(crate) log: LogStore,
    pub(crate) recovered: Recovered,
    pub(crate) snapshots: SnapshotStore,
    /// Entries up to this index count as published before this start, and are marked as replayed.
    pub(crate) replay_until: Option<u64>,
}

impl Stores {
    /// Opens the files of the active generation. Blocks on the disk.
    pub(crate) fn open(dir: &std::path::Path, generation: &Generation) -> Result<Self, OpenError> {
        let path = generation::path(dir, generation.number);
        let (snapshots, snapshot) = SnapshotStore::open(path.join(identity::SNAPSHOT))?;
        let (log, recovered) = LogStore::open(
            &path.join(identity::LOG),
            &path.join(identity::COMMITTED),
            generation.raft_id.0,
        )?;
        let in_snapshot = snapshot.and_then(|s| s.meta.last_log_id);
        if recovered.purged > in_snapshot {
            return Err(OpenError::Corrupt {
                path: path.join(identity::SNAPSHOT),
                reason: format!(
                    "reaches entry {}, but the log starts after entry {}",
                    index_of(in_snapshot.as_ref()),
                    index_of(recovered.purged.as_ref())
                ),
            });
        }
        let replay_until = recovered.replay_until.max(in_snapshot.map(|id| id.index));
        Ok(Self {
            log,
            recovered,
            snapshots,
            replay_until,
        })
    }
}

/// Waits for openraft's first metrics, which describe the recovered log. Until then they describe an empty node.
async fn engine_started(raft: &Raft) -> Result<(), OpenError> {
    let mut metrics = raft.metrics();
    match tokio::time::timeout(REQUEST_TIMEOUT, metrics.changed()).await {
        Ok(_) => Ok(()),
        Err(_) => Err(OpenError::Raft("the engine did not start in time".to_owned())),
    }
}
