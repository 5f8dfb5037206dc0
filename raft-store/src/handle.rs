//! `RaftHandle`: the only door to the log, and to the settings of a lone node.
//!
//! ```text
//! RaftHandle ──> Running { generation, engine } ── exchanged as one by crate::exchange
//!                             ├─ Lone:  crate::unjoined
//!                             └─ Group: crate::engine (openraft), crate::propose, crate::serve, crate::members
//! ```
//!
//! Whatever is under way while the engine is exchanged ends with the old engine: a proposal is answered "not accepted"
//! when that is certain, else "unknown".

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
use crate::exchange::{self, Held};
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
    /// Committed and applied with `Outcome::Done`; on a lone node: stored.
    Yes {
        /// Index of the entry.
        index: u64,
    },
    /// Committed, and refused by `apply`: nothing changed.
    No(Rejection),
    /// Certainly not accepted: what is missing. Trying again is safe.
    NoMajority(String),
    /// It may have been committed, or may still be.
    Unknown(String),
}

/// Whether this node may act in the name of the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Authority {
    /// A majority stood behind the Raft leader a moment ago, and everything committed until then is applied here.
    Granted {
        /// Applied index at that moment, or later.
        applied_index: u64,
    },
    /// Not now, and why.
    Denied(String),
}

/// The only door to the log. Cheap to clone.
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
    /// What the configuration file says: the settings of a lone node that nobody changed. Encoded, for most nodes never are lone again.
    pub(crate) unjoined_base: Arc<[u8]>,
    /// Held while the engine is exchanged; `None` once shut down.
    pub(crate) dir: Mutex<Option<DataDir>>,
    /// Where engines run, whoever asks for them.
    pub(crate) runtime: runtime::Handle,
}

impl RaftHandle {
    /// Opens the present generation in `dir`, recovers the state and starts the engine. Call it on the runtime that is
    /// to run the engines.
    ///
    /// The returned state contains everything known to be committed when the process ended (of a lone node: its stored
    /// settings, else `unjoined_base`; also of a node that entered a group and has no entry yet); nothing of that is sent over
    /// `applied`. What comes after is, in order; the engine waits when the channel is full. Entries that were possibly
    /// applied before are marked [`Applied::replayed`].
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

    /// A handle over an engine that runs already, and the state that it recovered.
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

    /// What this node is to Raft at present.
    #[must_use]
    pub fn identity(&self) -> Generation {
        self.shared.running.load().generation.clone()
    }

    /// The group this node belongs to; 0 = none.
    #[must_use]
    pub fn cluster_id(&self) -> u64 {
        self.shared.running.load().generation.cluster_id
    }

    /// The same, once an exchange that is under way has ended.
    pub async fn cluster_id_after_exchange(&self) -> u64 {
        drop(self.shared.dir.lock().await);
        self.cluster_id()
    }

    /// Whether this node holds a group's log: it founded one, or a Raft leader sent it entries.
    #[must_use]
    pub fn is_initialised(&self) -> bool {
        match &self.shared.running.load().engine {
            Engine::Cluster(cluster) => cluster.observer.is_initialised(),
            Engine::Unjoined(_) | Engine::Stopped(..) => false,
        }
    }

    /// Answers a request that the transport delivered from the peer that proved to be `from`. Never fails: errors are
    /// part of the answer.
    pub async fn serve(&self, from: NodeId, request: Vec<u8>) -> Vec<u8> {
        let running = self.shared.running.load_full();
        serve::serve(&running.engine, from, &request).await
    }

    /// Proposes a command; forwarded to the Raft leader when that is another node. A lone node takes changes of settings
    /// only, and stores them.
    ///
    /// Not to be awaited by the task that drains the `applied` channel: applying waits when that is full.
    ///
    /// Like the confirmations below, it waits until `deadline`, and beyond that while a majority is heard but slow.
    ///
    /// It is tried again only while it is certain that nobody accepted it. After [`Proposal::Yes`] and
    /// [`Proposal::No`] the entry is applied on this node as well, if that happens before the deadline.
    pub async fn propose(&self, command: Command, deadline: Duration) -> Proposal {
        let running = self.shared.running.load_full();
        match &running.engine {
            Engine::Unjoined(unjoined) => unjoined.propose(command, deadline).await,
            Engine::Cluster(cluster) => cluster.propose(command, deadline).await,
            Engine::Stopped(_, why) => Proposal::NoMajority(format!("this node has stopped: {why}")),
        }
    }

    /// Asks whether a majority stands behind what this node has applied: the Raft leader is asked, and asks a majority. No
    /// clock is relied on, so it holds for machines that were suspended, too.
    pub async fn confirm_authority(&self, deadline: Duration) -> Authority {
        let running = self.shared.running.load_full();
        match &running.engine {
            Engine::Unjoined(_) => Authority::Denied(NOT_IN_A_CLUSTER.to_owned()),
            Engine::Cluster(cluster) => cluster.confirm_authority(deadline).await,
            Engine::Stopped(_, why) => Authority::Denied(format!("this node has stopped: {why}")),
        }
    }

    /// The index up to which everything was committed when this was called, or later, once it is applied here; as
    /// [`Self::confirm_authority`], but by messages that are sent anyway: to be called all the time, for reads.
    ///
    /// # Errors
    /// Text that says what is missing.
    pub async fn confirm_reads(&self, deadline: Duration) -> Result<u64, String> {
        let running = self.shared.running.load_full();
        match &running.engine {
            Engine::Unjoined(_) => Err(NOT_IN_A_CLUSTER.to_owned()),
            Engine::Cluster(cluster) => cluster.confirmed(Confirm::Soon, deadline).await,
            Engine::Stopped(_, why) => Err(format!("this node has stopped: {why}")),
        }
    }

    /// How long after it was asked for a confirmation may count: nobody else is elected before.
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.shared.context.settings.read_lease()
    }

    /// Whether this node is the Raft leader, has a majority, and has applied all that was committed before its election. Another
    /// node may have been elected a moment ago: [`Self::confirm_authority`] gives certainty.
    #[must_use]
    pub fn leads(&self) -> bool {
        match &self.shared.running.load().engine {
            Engine::Cluster(cluster) => cluster.leads(),
            Engine::Unjoined(_) | Engine::Stopped(..) => false,
        }
    }

    /// The newest applied state. The same as in [`Applied`], but possibly ahead of what was received there.
    #[must_use]
    pub fn state(&self) -> Arc<State> {
        self.shared.running.load().state()
    }

    /// The applied state with everything applied that the log holds behind it, committed or not: what a group that is
    /// made anew begins with.
    ///
    /// # Errors
    /// When an entry cannot be decoded.
    pub async fn held_state(&self) -> std::io::Result<Held> {
        let running = self.shared.running.load_full();
        match &running.engine {
            Engine::Cluster(cluster) => exchange::held(cluster).await,
            Engine::Unjoined(_) | Engine::Stopped(..) => {
                Ok(Held::without_log(State::clone(&running.state())))
            }
        }
    }

    /// The present status, with ages as of now.
    #[must_use]
    pub fn status(&self) -> RaftStatus {
        self.shared.running.load().status()
    }

    /// Every change of the status (ages alone are no change), across generations.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<RaftStatus> {
        self.shared.context.status.subscribe()
    }

    /// Hands the role of Raft leader to `to` (a voter), if this node has it.
    ///
    /// # Errors
    /// Text that says why it did not happen.
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), String> {
        match &self.shared.running.load_full().engine {
            Engine::Cluster(cluster) => cluster.transfer_leadership(to).await,
            Engine::Unjoined(_) => Err(NOT_IN_A_CLUSTER.to_owned()),
            Engine::Stopped(_, why) => Err(format!("this node has stopped: {why}")),
        }
    }

    /// Stops the engine; what is durable stays so. Returns once the files are closed and the directory is free.
    pub async fn shutdown(&self) {
        let mut dir = self.shared.dir.lock().await;
        stop(&self.shared.running.load_full().engine).await;
        dir.take();
    }
}

/// The state of the lone time, and the files of the group if there is one. Blocks on the disk.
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
