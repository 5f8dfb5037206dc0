//! Bootstraps, joins, leaves and rebuilds a cluster while the process runs.
//!
//! Each of these operations is an *exchange*: it replaces the running engine and the active generation, which is the node's
//! Raft ID and log (see `crate::generation`). Writing the file `CURRENT` is the commit point.
//!
//! ```text
//! bootstrap  unjoined -> sole member  stop the engine, write snapshot and log     │ CURRENT │ elect, commit the first entry
//! join       unjoined -> member       stop the engine, create an empty log        │ CURRENT │ wait for the Raft leader
//! leave      member   -> unjoined     create the directory, stop openraft         │ CURRENT │ load the local settings
//! rebuild    member   -> sole member  stop openraft, snapshot all of its entries  │ CURRENT │ as for bootstrap
//! ```
//!
//! A cluster's *rank* is its precedence when two clusters meet: the smaller rank wins.
//!
//! Invariants:
//! * Only one exchange runs at a time, and it completes even if its caller is cancelled.
//! * The old engine stops before the new one sends or serves anything.
//! * The old generation is not modified until `CURRENT` is written. If that write fails, either generation may be active,
//!   so the node has no engine until the `restart` module has read the file again.

use std::io;
use std::sync::Arc;

use openraft::EntryPayload;
use sentinel_core::commit::{Command, State, apply, apply_raft_config};
use sentinel_proto::peer::{FormerMembership, LeaveReason};
use sentinel_proto::types::{HostPort, NodeId};

use crate::engine::{Announce, ClusterEngine, Engine, Running, Stores};
use crate::error::{ExchangeError, OpenError};
use crate::generation::Generation;
use crate::handle::{RaftHandle, Shared, start_unjoined};
use crate::identity::{Content, DataDir};
use crate::layout;
use crate::machine::apply_membership;
use crate::status::{Config, RaftStatus};
use crate::types::{Entry, LogId, Membership, SnapshotMeta, StoredMembership};
use sentinel_core::commit::bootstrap::{carried_over, departed};

/// Everything that a node has stored of its cluster's state, committed or not.
#[derive(Debug, Clone)]
pub struct LogContents {
    /// The state that results from applying every entry in the log.
    pub state: State,
    /// The last applied index. Entries up to it are known to be committed.
    pub applied: u64,
    /// The commands after `applied`, with their indexes.
    pub unapplied: Vec<(u64, Command)>,
    /// The membership in use.
    pub config: Config,
}

impl LogContents {
    pub(crate) fn without_log(state: State) -> Self {
        Self {
            applied: state.last_applied,
            state,
            unapplied: Vec::new(),
            config: Config::default(),
        }
    }
}

impl RaftHandle {
    /// Bootstraps a cluster with this unjoined node as its only member. `base` builds the initial state from the node's Raft ID
    /// and local settings, and must include this node as a member. Returns once the first entry is committed and applied, so
    /// that members can be added immediately.
    ///
    /// The initial state is the new generation's first message on the `applied` channel, and is not marked as replayed.
    /// The task that drains that channel must not await this call.
    ///
    /// # Errors
    /// [`ExchangeError`].
    pub async fn bootstrap<F>(&self, cluster_id: u64, rank: u64, base: F) -> Result<Generation, ExchangeError>
    where
        F: FnOnce(NodeId, State) -> State + Send + 'static,
    {
        self.perform(move |shared| async move { shared.bootstrap(cluster_id, rank, base).await })
            .await
    }

    /// Replaces this node's cluster with a new one of the same rank, in which it is the only member and has a new Raft ID.
    /// `others` lists the addresses of the former members.
    ///
    /// `base` builds the initial state from the new Raft ID and everything that the node has stored. It runs after the engine
    /// has stopped, so its input is final. If it refuses, the old engine restarts and sends its state again, marked as replayed.
    ///
    /// # Errors
    /// [`ExchangeError`].
    pub async fn rebuild<F>(
        &self,
        cluster_id: u64,
        others: Vec<HostPort>,
        base: F,
    ) -> Result<Generation, ExchangeError>
    where
        F: FnOnce(NodeId, LogContents) -> Result<State, String> + Send + 'static,
    {
        self.perform(move |shared| async move { shared.rebuild(cluster_id, false, others, base).await })
            .await
    }

    /// As [`RaftHandle::rebuild`], for an automatic recovery. The new cluster takes the next rank, and this node does not notify
    /// the former members that their cluster has ended.
    ///
    /// # Errors
    /// [`ExchangeError`].
    pub async fn start_successor<F>(
        &self,
        cluster_id: u64,
        others: Vec<HostPort>,
        base: F,
    ) -> Result<Generation, ExchangeError>
    where
        F: FnOnce(NodeId, LogContents) -> Result<State, String> + Send + 'static,
    {
        self.perform(move |shared| async move { shared.rebuild(cluster_id, true, others, base).await })
            .await
    }

    /// Joins a cluster. On return, the change is durable and the node serves that cluster's requests. Nothing is sent on
    /// `applied` until the Raft leader adds this node and replicates to it. Repeating the call for the same cluster has no effect.
    ///
    /// # Errors
    /// [`ExchangeError`]. A member of another cluster must leave it first.
    pub async fn join(&self, cluster_id: u64, rank: u64) -> Result<Generation, ExchangeError> {
        self.perform(move |shared| async move { shared.join(cluster_id, rank).await })
            .await
    }

    /// Leaves the cluster without asking it. A new, unjoined generation starts from the local settings, and sends them on
    /// `applied` as a change. `others` lists the addresses of the other members.
    ///
    /// # Errors
    /// [`ExchangeError`].
    pub async fn leave(&self, why: LeaveReason, others: Vec<HostPort>) -> Result<Generation, ExchangeError> {
        self.leave_if(why, others, |_| Ok(())).await
    }

    /// Like [`RaftHandle::leave`], but only if `guard` agrees. It runs after the engine has stopped, so its input is final.
    /// If it refuses, the old engine restarts and sends its state again, marked as replayed.
    ///
    /// # Errors
    /// [`ExchangeError`].
    pub async fn leave_if<F>(
        &self,
        why: LeaveReason,
        others: Vec<HostPort>,
        guard: F,
    ) -> Result<Generation, ExchangeError>
    where
        F: FnOnce(&LogContents) -> Result<(), String> + Send + 'static,
    {
        self.perform(move |shared| async move { shared.leave(why, others, guard).await })
            .await
    }

    /// Runs an exchange to completion on the engines' runtime, even if the caller is cancelled.
    async fn perform<W, R>(&self, work: W) -> Result<Generation, ExchangeError>
    where
        W: FnOnce(Arc<Shared>) -> R,
        R: Future<Output = Result<Generation, ExchangeError>> + Send + 'static,
    {
        let running = self.shared.runtime.spawn(work(Arc::clone(&self.shared)));
        running
            .await
            .unwrap_or_else(|e| Err(ExchangeError::Stopped(e.to_string())))
    }
}

impl Shared {
    async fn bootstrap<F>(&self, cluster_id: u64, rank: u64, base: F) -> Result<Generation, ExchangeError>
    where
        F: FnOnce(NodeId, State) -> State,
    {
        let mut slot = self.dir.lock().await;
        let unjoined = self.require_unjoined(&slot, cluster_id)?;
        let Engine::Unjoined(engine) = &unjoined.engine else {
            return Err(ExchangeError::InCluster(unjoined.generation.cluster_id));
        };
        let next = unjoined.generation.joined(cluster_id, rank);
        let settings = engine.stop().await;
        let state = base(next.raft_id, State::clone(&settings));
        let prepared = match initial_snapshot(&next, state) {
            Ok(content) => with_dir(&mut slot, move |dir| dir.prepare(&next, &content).map(|()| next)).await,
            Err(e) => Err(e),
        };
        let next = match prepared {
            Ok(next) => next,
            Err(e) => return Err(self.resume_unjoined(&slot, settings, e).await),
        };
        let cluster = self
            .switch_to_cluster(&mut slot, next, settings, Announce::Changes)
            .await?;
        self.await_first_entry(&cluster).await
    }

    async fn join(&self, cluster_id: u64, rank: u64) -> Result<Generation, ExchangeError> {
        let mut slot = self.dir.lock().await;
        let current = self.running.load_full();
        if cluster_id != 0
            && current.generation.cluster_id == cluster_id
            && matches!(current.engine, Engine::Cluster(_))
        {
            return Ok(current.generation.clone());
        }
        let unjoined = self.require_unjoined(&slot, cluster_id)?;
        let Engine::Unjoined(engine) = &unjoined.engine else {
            return Err(ExchangeError::InCluster(unjoined.generation.cluster_id));
        };
        let next = unjoined.generation.joined(cluster_id, rank);
        let settings = engine.stop().await;
        let prepared = with_dir(&mut slot, move |dir| {
            dir.prepare(&next, &Content::EmptyLog).map(|()| next)
        });
        let next = match prepared.await {
            Ok(next) => next,
            Err(e) => return Err(self.resume_unjoined(&slot, settings, e).await),
        };
        let joined = self
            .switch_to_cluster(&mut slot, next, settings, Announce::Nothing)
            .await?;
        Ok(joined.generation.clone())
    }

    /// `why` decides what the local settings inherit from the cluster. After a dissolved or half-formed one, that is the masters'
    /// options and the masters added by `SENTINEL MONITOR`. If a successor has replaced it, that is its masters, to hand over later.
    async fn leave<F>(
        &self,
        why: LeaveReason,
        others: Vec<HostPort>,
        guard: F,
    ) -> Result<Generation, ExchangeError>
    where
        F: FnOnce(&LogContents) -> Result<(), String>,
    {
        let mut slot = self.dir.lock().await;
        let member = self.require_member(&slot)?;
        let Engine::Cluster(engine) = &member.engine else {
            return Err(ExchangeError::NotInCluster);
        };
        let left = former_membership(&member.generation, why, others);
        let next = member.generation.successor(0, 0, left);
        // Prepare while the engine still runs, so that a disk error here changes nothing.
        let next = with_dir(&mut slot, move |dir| {
            dir.prepare(&next, &Content::Nothing).map(|()| next)
        })
        .await?;
        engine.stop().await;
        let contents = log_contents(engine).await.map_err(|e| e.to_string());
        let contents = match contents.and_then(|contents| guard(&contents).map(|()| contents)) {
            Ok(contents) => contents,
            Err(refusal) => return Err(self.resume_cluster(&mut slot, &member, refusal).await),
        };
        let base = Arc::clone(&self.unjoined_base);
        let switched = with_dir(&mut slot, move |dir| {
            let base = layout::decode(&base).map_err(|e| OpenError::undecodable(&dir.unjoined_file(), &e))?;
            let settings = match why {
                LeaveReason::Dissolved | LeaveReason::HalfFormed => {
                    Some(carried_over(dir.unjoined_settings(&base)?, &contents.state))
                }
                LeaveReason::SuccessorSeen => Some(departed(
                    dir.unjoined_settings(&base)?,
                    (&contents.state, contents.applied),
                )),
                LeaveReason::Rebuilt | LeaveReason::Removed | LeaveReason::Upgraded => None,
            };
            if let Some(settings) = settings {
                layout::write(&dir.unjoined_file(), crate::sealed::Kind::Unjoined, &settings)?;
            }
            dir.activate(next)?;
            dir.unjoined_settings(&base)
        });
        let settings = match switched.await {
            Ok(settings) => Arc::new(settings),
            Err(e) => return Err(self.mark_stopped(&slot, &member, &e)),
        };
        let Some(dir) = slot.as_ref() else {
            return Err(ExchangeError::ShutDown);
        };
        // `true` sends the settings on `applied`.
        let unjoined = start_unjoined(&self.context, dir, settings, true).await;
        let running = self.put_running(dir.generation().clone(), Engine::Unjoined(unjoined));
        Ok(running.generation.clone())
    }

    async fn rebuild<F>(
        &self,
        cluster_id: u64,
        is_automatic: bool,
        others: Vec<HostPort>,
        base: F,
    ) -> Result<Generation, ExchangeError>
    where
        F: FnOnce(NodeId, LogContents) -> Result<State, String>,
    {
        let mut slot = self.dir.lock().await;
        let member = self.require_member(&slot)?;
        let Engine::Cluster(engine) = &member.engine else {
            return Err(ExchangeError::NotInCluster);
        };
        if cluster_id == 0 || cluster_id == member.generation.cluster_id {
            return Err(ExchangeError::Refused(format!(
                "{cluster_id} is not a new cluster"
            )));
        }
        let (rank, why) = match is_automatic {
            true => (
                member.generation.rank.saturating_add(1),
                LeaveReason::SuccessorSeen,
            ),
            false => (member.generation.rank, LeaveReason::Rebuilt),
        };
        let next = member.generation.successor(
            cluster_id,
            rank,
            former_membership(&member.generation, why, others),
        );
        engine.stop().await;
        let content = match log_contents(engine).await {
            Err(e) => Err(e.to_string()),
            Ok(contents) if contents.state.membership.dissolved.is_some() => {
                Err("the cluster was dissolved".to_owned())
            }
            Ok(contents) => base(next.raft_id, contents)
                .and_then(|state| initial_snapshot(&next, state).map_err(|e| e.to_string())),
        };
        let content = match content {
            Ok(content) => content,
            Err(refusal) => return Err(self.resume_cluster(&mut slot, &member, refusal).await),
        };
        let prepared = with_dir(&mut slot, move |dir| dir.prepare(&next, &content).map(|()| next));
        let next = match prepared.await {
            Ok(next) => next,
            Err(e) => return Err(self.mark_stopped(&slot, &member, &e)),
        };
        let published = engine.state();
        let cluster = self
            .switch_to_cluster(&mut slot, next, published, Announce::Changes)
            .await?;
        self.await_first_entry(&cluster).await
    }

    /// Returns the active generation, if it is unjoined and `cluster_id` is valid.
    fn require_unjoined(
        &self,
        slot: &Option<DataDir>,
        cluster_id: u64,
    ) -> Result<Arc<Running>, ExchangeError> {
        let current = self.require_running(slot)?;
        if cluster_id == 0 {
            return Err(ExchangeError::Refused("0 is not a cluster ID".to_owned()));
        }
        if current.generation.is_unjoined() {
            Ok(current)
        } else {
            Err(ExchangeError::InCluster(current.generation.cluster_id))
        }
    }

    fn require_member(&self, slot: &Option<DataDir>) -> Result<Arc<Running>, ExchangeError> {
        let current = self.require_running(slot)?;
        if current.generation.is_unjoined() {
            Err(ExchangeError::NotInCluster)
        } else {
            Ok(current)
        }
    }

    fn require_running(&self, slot: &Option<DataDir>) -> Result<Arc<Running>, ExchangeError> {
        if slot.is_none() {
            return Err(ExchangeError::ShutDown);
        }
        let current = self.running.load_full();
        match &current.engine {
            Engine::Stopped(_, why) => Err(ExchangeError::Stopped(why.clone())),
            Engine::Unjoined(_) | Engine::Cluster(_) => Ok(current),
        }
    }

    /// Activates a prepared generation and starts openraft in it.
    async fn switch_to_cluster(
        &self,
        slot: &mut Option<DataDir>,
        next: Generation,
        published: Arc<State>,
        announce: Announce,
    ) -> Result<Arc<Running>, ExchangeError> {
        let before = self.running.load_full();
        let generation = next.clone();
        let switched = with_dir(slot, move |dir| {
            dir.activate(next)?;
            Stores::open(dir.path(), dir.generation())
        });
        let stores = match switched.await {
            Ok(stores) => stores,
            Err(e) => return Err(self.mark_stopped(slot, &before, &e)),
        };
        match ClusterEngine::start(&self.context, &generation, stores, published, announce).await {
            Ok(engine) => Ok(self.put_running(generation, Engine::Cluster(engine))),
            Err(e) => Err(self.mark_stopped(slot, &before, &e.into())),
        }
    }

    /// Waits for the first entry of a single-node cluster.
    async fn await_first_entry(&self, cluster: &Running) -> Result<Generation, ExchangeError> {
        match &cluster.engine {
            Engine::Cluster(engine) if engine.elect_sole_voter().await => Ok(cluster.generation.clone()),
            _ => Err(ExchangeError::NotCommitted),
        }
    }

    /// Restarts the unjoined engine after an exchange has failed before its commit point.
    async fn resume_unjoined(
        &self,
        slot: &Option<DataDir>,
        settings: Arc<State>,
        error: ExchangeError,
    ) -> ExchangeError {
        let Some(dir) = slot.as_ref() else {
            return self.mark_stopped(slot, &self.running.load_full(), &error);
        };
        // `false` sends nothing on `applied`, because the settings have not changed.
        let unjoined = start_unjoined(&self.context, dir, settings, false).await;
        self.put_running(dir.generation().clone(), Engine::Unjoined(unjoined));
        error
    }

    /// Restarts openraft in the generation of `before` after an exchange was refused.
    async fn resume_cluster(
        &self,
        slot: &mut Option<DataDir>,
        before: &Arc<Running>,
        refusal: String,
    ) -> ExchangeError {
        let generation = before.generation.clone();
        let opened = with_dir(slot, move |dir| Stores::open(dir.path(), dir.generation()));
        let stores = match opened.await {
            Ok(stores) => stores,
            Err(e) => return self.mark_stopped(slot, before, &e),
        };
        let (context, published) = (&self.context, before.state());
        match ClusterEngine::start(context, &generation, stores, published, Announce::Replayed).await {
            Ok(engine) => {
                self.put_running(generation, Engine::Cluster(engine));
                ExchangeError::Refused(refusal)
            }
            Err(e) => self.mark_stopped(slot, before, &e.into()),
        }
    }

    /// Leaves the node without an engine until its disk works again.
    fn mark_stopped(
        &self,
        slot: &Option<DataDir>,
        before: &Arc<Running>,
        error: &ExchangeError,
    ) -> ExchangeError {
        let why = error.to_string();
        tracing::error!(error = %why, "raft: the engine has stopped");
        // The directory may already have switched to the new generation.
        let generation = slot
            .as_ref()
            .map_or(&before.generation, DataDir::generation)
            .clone();
        self.put_running(generation, Engine::Stopped(before.state(), why.clone()));
        ExchangeError::Stopped(why)
    }

    pub(crate) fn put_running(&self, generation: Generation, engine: Engine) -> Arc<Running> {
        let running = Arc::new(Running { generation, engine });
        self.running.store(Arc::clone(&running));
        let status: RaftStatus = running.status();
        self.context.status.send_replace(status);
        running
    }
}

/// Collects an engine's applied state and unapplied entries. Also works after it has stopped.
pub(crate) async fn log_contents(engine: &ClusterEngine) -> io::Result<LogContents> {
    let view = engine.view.borrow().clone();
    let mut state = match view.index {
        Some(_) => State::clone(&view.state),
        // The view still holds the previous engine's state, which is not this cluster's.
        None => State::default(),
    };
    let entries = engine.log.entries_after(view.index).await?;
    entries.iter().for_each(|entry| replay(&mut state, entry));
    Ok(LogContents {
        state,
        applied: view.index.unwrap_or(0),
        unapplied: commands(entries),
        config: engine.observer.status().config,
    })
}

/// Applies an entry outside the engine.
pub(crate) fn replay(state: &mut State, entry: &Entry) {
    let index = entry.log_id.index;
    match &entry.payload {
        EntryPayload::Normal(logged) => drop(apply(state, index, &logged.0)),
        EntryPayload::Membership(membership) => drop(apply_membership(state, membership)),
        EntryPayload::Blank => {}
    }
    state.last_applied = index;
}

fn commands(entries: Vec<Entry>) -> Vec<(u64, Command)> {
    let command = |entry: Entry| match entry.payload {
        EntryPayload::Normal(logged) => Some((entry.log_id.index, logged.0)),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    };
    entries.into_iter().filter_map(command).collect()
}

fn former_membership(generation: &Generation, why: LeaveReason, others: Vec<HostPort>) -> FormerMembership {
    FormerMembership {
        raft_id: generation.raft_id,
        cluster_id: generation.cluster_id,
        why,
        others,
    }
}

/// Builds the initial snapshot of a single-node cluster, with this node as the only voter. Its term is 0, because no Raft
/// leader wrote it. Starting from a snapshot lets one rename create the whole cluster atomically.
fn initial_snapshot(next: &Generation, mut state: State) -> Result<Content, ExchangeError> {
    let me = next.raft_id;
    if !state.members.contains_key(&me) {
        return Err(ExchangeError::Refused(
            "the cluster's initial state does not include this sentinel".to_owned(),
        ));
    }
    Arc::make_mut(&mut state.membership).cluster_id = next.cluster_id;
    // 0 means "none" elsewhere.
    state.last_applied = state.last_applied.max(1);
    apply_raft_config(&mut state, &[me].into(), &[].into());
    let id = LogId {
        leader_id: openraft::impls::leader_id_adv::LeaderId {
            term: 0,
            node_id: me.0,
        },
        index: state.last_applied,
    };
    let membership = Membership::new_with_defaults(vec![[me.0].into()], []);
    let meta = SnapshotMeta {
        last_log_id: Some(id),
        last_membership: StoredMembership::new(Some(id), membership),
    };
    Ok(Content::Bootstrapped(meta, Arc::new(state)))
}

/// Runs `work` on the data directory, on a blocking thread. `slot` is `None` once the store has shut down.
pub(crate) async fn with_dir<T, W>(slot: &mut Option<DataDir>, work: W) -> Result<T, ExchangeError>
where
    T: Send + 'static,
    W: FnOnce(&mut DataDir) -> Result<T, OpenError> + Send + 'static,
{
    let Some(mut dir) = slot.take() else {
        return Err(ExchangeError::ShutDown);
    };
    let worked = tokio::task::spawn_blocking(move || {
        let result = work(&mut dir);
        (dir, result)
    });
    match worked.await {
        Ok((dir, result)) => {
            *slot = Some(dir);
            Ok(result?)
        }
        Err(e) => Err(ExchangeError::Stopped(e.to_string())),
    }
}

#[cfg(test)]
pub(crate) mod tests;
