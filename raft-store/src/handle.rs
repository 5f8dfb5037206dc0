//! `RaftHandle` is the node's interface to the Raft log or, until it joins a cluster, to its local settings.
//!
//! ```text
//! RaftHandle ──> Running { generation, engine } ── replaced atomically by crate::exchange
//!                             ├─ Unjoined: crate::unjoined
//!                             └─ Cluster:  crate::engine (openraft), crate::propose, crate::serve, crate::members
//! ```
//!
//! Joining or leaving a cluster replaces the engine and the generation (the node's Raft ID and log). Pending requests end with
//! the old engine: a proposal returns `NoMajority` if it was certainly not accepted, and `Unknown` otherwise.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use sentinel_core::commit::{Command, Rejection, State};
use sentinel_proto::types::NodeId;
use tokio::runtime;
use tokio::sync::{Mutex, mpsc, watch};

use crate::engine::{Announce, ClusterEngine, Context, Engine, Running, Stores};
use crate::error::OpenError;
use crate::exchange::{self, LogContents};
use crate::generation::Generation;
use crate::identity::DataDir;
use crate::layout;
use crate::outlet::{Applied, Outlet};
use crate::propose::Confirm;
use crate::serve;
use crate::settings::RaftSettings;
use crate::status::RaftStatus;
use crate::transport::Transport;
use crate::unjoined::{self, NOT_IN_A_CLUSTER, UnjoinedEngine};

/// The answer to a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proposal {
    /// Committed and applied with `Outcome::Done`, or stored locally on an unjoined node.
    Applied {
        /// Index of the entry.
        index: u64,
    },
    /// Committed, and refused by `apply`: nothing changed.
    Rejected(Rejection),
    /// Certainly not accepted, for the given reason. A retry is safe.
    NoMajority(String),
    /// It may have been committed, or may still be.
    Unknown(String),
}

/// Whether this node may act on behalf of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Authority {
    /// A majority has just confirmed the Raft leader, and this node has applied everything committed until then.
    Granted {
        /// Applied index at that moment, or later.
        applied_index: u64,
    },
    /// Authority could not be confirmed, for the given reason.
    Denied(String),
}

/// The node's interface to the Raft log. Cheap to clone.
#[derive(Clone)]
pub struct RaftHandle {
    pub(crate) shared: Arc<Shared>,
}

impl fmt::Debug for RaftHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let running = self.shared.running.load();
        f.debug_struct("RaftHandle")
            .field("generation", &running.generation.number)
            .field("node", &running.generation.raft_id)
            .finish_non_exhaustive()
    }
}

/// What the clones of a handle share.
pub(crate) struct Shared {
    pub(crate) running: ArcSwap<Running>,
    pub(crate) context: Context,
    /// An unjoined node's initial settings, from the configuration file. Kept encoded, because most nodes never need them again.
    pub(crate) unjoined_base: Arc<[u8]>,
    /// Locked while the engine is being replaced; `None` once shut down.
    pub(crate) dir: Mutex<Option<DataDir>>,
    /// Engines always run on this runtime, regardless of the caller's.
    pub(crate) runtime: runtime::Handle,
}

impl RaftHandle {
    /// Opens the active generation in `dir`, recovers the state and starts the engine. Call it on the runtime that should
    /// run the engines.
    ///
    /// The returned state contains everything that was known to be committed when the process ended. A node that has not
    /// joined, or has received no entry yet, returns its stored settings, or `unjoined_base` if it has none.
    ///
    /// Only later entries are sent on `applied`, in order. The engine waits while the channel is full. Entries that may have
    /// been applied before are marked [`Applied::replayed`].
    ///
    /// # Errors
    /// Each cause has its variant of [`OpenError`]; nothing is overwritten.
    pub async fn open(
        dir: DataDir,
        settings: RaftSettings,
        transport: Arc<dyn Transport>,
        applied: mpsc::Sender<Applied>,
        unjoined_base: State,
    ) -> Result<(Self, Arc<State>), OpenError> {
        let base = unjoined_base;
        let unjoined_base = layout::encode(&base)
            .map_err(|e| OpenError::Settings(e.to_string()))?
            .into();
        let opened = tokio::task::spawn_blocking(move || open_files(&dir, &base).map(|files| (dir, files)));
        let (dir, (unjoined, stores)) = opened.await.map_err(|e| OpenError::Raft(e.to_string()))??;
        let generation = dir.generation().clone();
        let status = RaftStatus::without_engine(&generation, None);
        let context = Context {
            settings,
            transport,
            applied,
            status: Arc::new(watch::Sender::new(status)),
        };
        let engine = match stores {
            None => Engine::Unjoined(start_unjoined(&context, &dir, unjoined, false).await),
            Some(stores) => Engine::Cluster(
                ClusterEngine::start(&context, &generation, stores, unjoined, Announce::Nothing).await?,
            ),
        };
        Ok(Self::running(
            dir,
            context,
            unjoined_base,
            Running { generation, engine },
        ))
    }

    /// Wraps a running engine. Also returns the state that it recovered.
    pub(crate) fn running(
        dir: DataDir,
        context: Context,
        unjoined_base: Arc<[u8]>,
        running: Running,
    ) -> (Self, Arc<State>) {
        let state = running.state();
        context.status.send_replace(running.status());
        let shared = Shared {
            running: ArcSwap::from_pointee(running),
            context,
            unjoined_base,
            dir: Mutex::new(Some(dir)),
            runtime: runtime::Handle::current(),
        };
        let shared = Arc::new(shared);
        let status = shared.context.status.subscribe();
        tokio::spawn(crate::restart::after_failures(Arc::downgrade(&shared), status));
        (Self { shared }, state)
    }

    /// The active generation: this node's Raft ID and cluster.
    #[must_use]
    pub fn identity(&self) -> Generation {
        self.shared.running.load().generation.clone()
    }

    /// The ID of this node's cluster, or 0 if it has not joined one.
    #[must_use]
    pub fn cluster_id(&self) -> u64 {
        self.shared.running.load().generation.cluster_id
    }

    /// Returns the cluster ID after any change of cluster in progress has finished.
    pub async fn cluster_id_after_exchange(&self) -> u64 {
        drop(self.shared.dir.lock().await);
        self.cluster_id()
    }

    /// Whether this node has a cluster's log, because it bootstrapped the cluster or received entries from a Raft leader.
    #[must_use]
    pub fn is_initialised(&self) -> bool {
        match &self.shared.running.load().engine {
            Engine::Cluster(cluster) => cluster.observer.is_initialised(),
            Engine::Unjoined(_) | Engine::Stopped(..) => false,
        }
    }

    /// Answers a request from the authenticated peer `from`. Errors are encoded in the reply.
    pub async fn serve(&self, from: NodeId, request: Vec<u8>) -> Vec<u8> {
        let running = self.shared.running.load_full();
        serve::serve(&running.engine, from, &request).await
    }

    /// Proposes a command, forwarding it to the Raft leader if necessary. An unjoined node accepts only changes of settings,
    /// and stores them locally.
    ///
    /// The task that drains the `applied` channel must not await this call, because applying blocks while the channel is full.
    ///
    /// Like the confirmations below, it waits until `deadline`, and beyond that while a majority is heard but slow.
    ///
    /// The proposal is retried only if it was certainly not accepted. After `Proposal::Applied` and
    /// `Proposal::Rejected` the entry is applied on this node as well, if that happens before the deadline.
    pub async fn propose(&self, command: Command, deadline: Duration) -> Proposal {
        let running = self.shared.running.load_full();
        match &running.engine {
            Engine::Unjoined(unjoined) => unjoined.propose(command, deadline).await,
            Engine::Cluster(cluster) => cluster.propose(command, deadline).await,
            Engine::Stopped(_, why) => Proposal::NoMajority(format!("this node has stopped: {why}")),
        }
    }

    /// Confirms with a majority, through the Raft leader (ReadIndex), that this node's applied state is current. This relies
    /// on no clock, so it is also safe on a machine that was suspended.
    pub async fn confirm_authority(&self, deadline: Duration) -> Authority {
        let running = self.shared.running.load_full();
        match &running.engine {
            Engine::Unjoined(_) => Authority::Denied(NOT_IN_A_CLUSTER.to_owned()),
            Engine::Cluster(cluster) => cluster.confirm_authority(deadline).await,
            Engine::Stopped(_, why) => Authority::Denied(format!("this node has stopped: {why}")),
        }
    }

    /// Like [`Self::confirm_authority`], but uses the regular heartbeats, so it is cheap enough to call continuously for reads.
    /// Returns an index that covers everything committed before the call, once this node has applied it.
    ///
    /// # Errors
    /// The reason why no majority confirmed the index in time.
    pub async fn confirm_reads(&self, deadline: Duration) -> Result<u64, String> {
        let running = self.shared.running.load_full();
        match &running.engine {
            Engine::Unjoined(_) => Err(NOT_IN_A_CLUSTER.to_owned()),
            Engine::Cluster(cluster) => cluster.confirm_index(Confirm::NextHeartbeat, deadline).await,
            Engine::Stopped(_, why) => Err(format!("this node has stopped: {why}")),
        }
    }

    /// How long a confirmation stays valid, counted from its request. No other Raft leader can be elected in that time.
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.shared.context.settings.read_lease()
    }

    /// Whether this node is the Raft leader, has a majority, and has applied all that was committed before its election. Another
    /// node may have been elected a moment ago: [`Self::confirm_authority`] gives certainty.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        match &self.shared.running.load().engine {
            Engine::Cluster(cluster) => cluster.is_leader(),
            Engine::Unjoined(_) | Engine::Stopped(..) => false,
        }
    }

    /// The latest applied state. It may be ahead of the last [`Applied`] that the node has received.
    #[must_use]
    pub fn state(&self) -> Arc<State> {
        self.shared.running.load().state()
    }

    /// The result of applying every entry in the log, committed or not. A rebuilt cluster starts from this state.
    ///
    /// # Errors
    /// When an entry cannot be decoded.
    pub async fn log_contents(&self) -> std::io::Result<LogContents> {
        let running = self.shared.running.load_full();
        match &running.engine {
            Engine::Cluster(cluster) => exchange::log_contents(cluster).await,
            Engine::Unjoined(_) | Engine::Stopped(..) => {
                Ok(LogContents::without_log(State::clone(&running.state())))
            }
        }
    }

    /// Computes the current status.
    #[must_use]
    pub fn status(&self) -> RaftStatus {
        self.shared.running.load().status()
    }

    /// Subscribes to status changes, across generations. A change in the ages alone sends no notification.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<RaftStatus> {
        self.shared.context.status.subscribe()
    }

    /// Transfers Raft leadership from this node to the voter `to`.
    ///
    /// # Errors
    /// The reason why the transfer failed.
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), String> {
        match &self.shared.running.load_full().engine {
            Engine::Cluster(cluster) => cluster.transfer_leadership(to).await,
            Engine::Unjoined(_) => Err(NOT_IN_A_CLUSTER.to_owned()),
            Engine::Stopped(_, why) => Err(format!("this node has stopped: {why}")),
        }
    }

    /// Stops the engine. Returns once the files are closed and the directory is released.
    pub async fn shutdown(&self) {
        let mut dir = self.shared.dir.lock().await;
        stop(&self.shared.running.load_full().engine).await;
        dir.take();
    }
}

/// Reads the local settings and, on a cluster member, opens the log and snapshot. Blocks on the disk.
pub(crate) fn open_files(dir: &DataDir, base: &State) -> Result<(Arc<State>, Option<Stores>), OpenError> {
    let generation = dir.generation();
    let unjoined = unjoined::settings(&dir.unjoined_file(), base, generation.raft_id, dir.myid())?;
    let stores = if generation.is_unjoined() {
        None
    } else {
        Some(Stores::open(dir.path(), generation)?)
    };
    Ok((Arc::new(unjoined), stores))
}

/// Starts the engine of a node without a cluster. If `announce` is set, `state` is first sent on `applied` as a change.
pub(crate) async fn start_unjoined(
    context: &Context,
    dir: &DataDir,
    state: Arc<State>,
    announce: bool,
) -> UnjoinedEngine {
    let generation = dir.generation();
    let outlet = Outlet::new(generation.number, context.applied.clone());
    let status = Arc::clone(&context.status);
    UnjoinedEngine::start(generation, dir.unjoined_file(), state, outlet, status, announce).await
}

/// Stops an engine; nothing is written or sent by it afterwards.
pub(crate) async fn stop(engine: &Engine) {
    match engine {
        Engine::Unjoined(unjoined) => drop(unjoined.stop().await),
        Engine::Cluster(cluster) => cluster.stop().await,
        Engine::Stopped(..) => {}
    }
}

#[cfg(test)]
pub(crate) mod tests;
