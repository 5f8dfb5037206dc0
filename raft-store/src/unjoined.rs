//! The engine of a node that has not joined a cluster. It runs no Raft, and stores its settings in the file `lone`.
//!
//! ```text
//! propose ──> queue ──> batch ──> apply to a copy of the state ──> write the file ──> publish the state, reply
//! ```
//!
//! Invariants:
//! * An accepted proposal is durable. A copy that cannot be stored is discarded.
//! * Only changes of settings are accepted. No other node has agreed to them, so they never lead to a failover.
//! * The file belongs to no generation, so the settings survive joining and leaving a cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use sentinel_core::commit::{Change, Command, Membership, Outcome, Rejection, State, apply};
use sentinel_proto::types::{NodeId, SentinelId};
use tokio::sync::{mpsc, oneshot, watch};

use crate::deadlines::DRAIN_DEADLINE;
use crate::error::OpenError;
use crate::generation::Generation;
use crate::handle::Proposal;
use crate::layout;
use crate::outlet::Outlet;
use crate::sealed::Kind;
use crate::status::RaftStatus;

/// The capacity of the proposal queue. Further proposals are refused.
const QUEUE: usize = 1024;
/// The maximum number of proposals in one write.
const MAX_BATCH: usize = 256;

/// The error for an operation that needs a cluster.
pub(crate) const NOT_IN_A_CLUSTER: &str = "this sentinel has not joined a cluster yet";

type Answer = oneshot::Sender<Proposal>;

enum Request {
    Propose(Box<Command>, Answer),
    Stop(oneshot::Sender<()>),
}

/// The state that the worker shares with readers.
#[derive(Debug, Clone)]
struct Published {
    state: Arc<State>,
    /// The error of the last write, if it failed.
    failed: Option<String>,
}

/// A handle to the task that applies and stores an unjoined node's settings.
pub(crate) struct UnjoinedEngine {
    generation: Arc<Generation>,
    queue: mpsc::Sender<Request>,
    published: watch::Receiver<Published>,
    outlet: Outlet,
}

impl UnjoinedEngine {
    /// Starts the engine with a state from [`settings`]. If `announce` is set, that state is first sent as a change.
    pub(crate) async fn start(
        generation: &Generation,
        file: PathBuf,
        state: Arc<State>,
        outlet: Outlet,
        status: Arc<watch::Sender<RaftStatus>>,
        announce: bool,
    ) -> Self {
        let generation = Arc::new(generation.clone());
        if announce {
            let state = Arc::clone(&state);
            // `false`: not marked as replayed, so the node treats the state as new.
            outlet.send(state.last_applied, state, Vec::new(), false).await;
        }
        let (snapshot_sender, published) = watch::channel(Published { state, failed: None });
        let (queue, requests) = mpsc::channel(QUEUE);
        let worker = Worker {
            generation: Arc::clone(&generation),
            file,
            outlet: outlet.clone(),
            published: snapshot_sender,
            status,
        };
        tokio::spawn(worker.run(requests));
        Self {
            generation,
            queue,
            published,
            outlet,
        }
    }

    pub(crate) fn state(&self) -> Arc<State> {
        Arc::clone(&self.published.borrow().state)
    }

    pub(crate) fn status(&self) -> RaftStatus {
        status(&self.generation, &self.published.borrow())
    }

    pub(crate) async fn propose(&self, command: Command, deadline: Duration) -> Proposal {
        if !is_setting(&command, self.generation.raft_id) {
            return Proposal::NoMajority(NOT_IN_A_CLUSTER.to_owned());
        }
        let (answer, answered) = oneshot::channel();
        match self.queue.try_send(Request::Propose(Box::new(command), answer)) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(_)) => {
                return Proposal::NoMajority("too many changes are waiting for the disk".to_owned());
            }
            Err(mpsc::error::TrySendError::Closed(_)) => return not_accepted(),
        }
        match tokio::time::timeout(deadline, answered).await {
            Ok(Ok(proposal)) => proposal,
            // The worker stopped before it read the proposal.
            Ok(Err(_)) => not_accepted(),
            Err(_) => Proposal::Unknown("not stored in time".to_owned()),
        }
    }

    /// Finishes the queued proposals and stops. Nothing is written or sent afterwards.
    pub(crate) async fn stop(&self) -> Arc<State> {
        let ended = async {
            let (done, stopped) = oneshot::channel();
            if self.queue.send(Request::Stop(done)).await.is_ok() {
                // An error means that the worker has already ended.
                let _ = stopped.await;
            }
        };
        tokio::pin!(ended);
        if tokio::time::timeout(DRAIN_DEADLINE, &mut ended).await.is_err() {
            tracing::warn!("raft: applied entries are no longer consumed; stopping");
            self.outlet.cut();
            ended.await;
        }
        self.state()
    }
}

fn not_accepted() -> Proposal {
    Proposal::NoMajority("this sentinel is joining a cluster or shutting down".to_owned())
}

fn status(generation: &Generation, published: &Published) -> RaftStatus {
    let index = published.state.last_applied;
    RaftStatus {
        last_log: index,
        committed: index,
        applied: index,
        ..RaftStatus::without_engine(generation, published.failed.clone())
    }
}

/// Commands that change settings.
fn is_setting(command: &Command, me: NodeId) -> bool {
    match command {
        Command::Monitor { .. }
        | Command::Remove { .. }
        | Command::SetOptions { .. }
        | Command::SetAddress { .. }
        | Command::Reset { .. }
        | Command::AddReplicas { .. }
        | Command::ForgetAliases { .. }
        | Command::RecordLineage { .. }
        | Command::Import(_)
        | Command::CorrectAddress { .. }
        | Command::MonitorByAll { .. } => true,
        // This records a sentinel. Without a cluster, a node may record only itself.
        Command::Admit { node, .. } => *node == me,
        Command::Attributed { command, .. } => is_setting(command, me),
        _ => false,
    }
}

/// Loads the stored settings, or else `base`, without any cluster's membership. Blocks on the disk.
pub(crate) fn settings(file: &Path, base: &State, me: NodeId, myid: &SentinelId) -> Result<State, OpenError> {
    let stored = layout::read(file, Kind::Unjoined)?;
    Ok(as_sole_member(stored.unwrap_or_else(|| base.clone()), me, myid))
}

/// Makes this node the only member, under its current Raft ID. The stored list of expected sentinels is kept, because
/// `SENTINEL RESET` may have removed some that the configuration file names.
fn as_sole_member(mut state: State, me: NodeId, myid: &SentinelId) -> State {
    let known = state.members.get(&me).cloned();
    let known = known.or_else(|| state.members.values().find(|m| m.myid == *myid).cloned());
    state.members = known.into_iter().map(|member| (me, member)).collect();
    state.membership = Arc::new(Membership {
        monitored_by_all: state.membership.monitored_by_all.clone(),
        expected: state.membership.expected.clone(),
        ..Membership::default()
    });
    state
}

/// A proposal that has been applied to the copy but is not stored yet.
struct Staged {
    answer: Answer,
    result: Result<(Arc<State>, Vec<Change>), Rejection>,
}

struct Worker {
    generation: Arc<Generation>,
    file: PathBuf,
    outlet: Outlet,
    published: watch::Sender<Published>,
    status: Arc<watch::Sender<RaftStatus>>,
}

impl Worker {
    async fn run(self, mut requests: mpsc::Receiver<Request>) {
        self.publish_status();
        let mut stopped = None;
        while stopped.is_none() {
            let Some(first) = requests.recv().await else {
                return;
            };
            let (mut batch, mut next) = (Vec::new(), Some(first));
            while let Some(request) = next {
                match request {
                    Request::Propose(command, answer) => batch.push((command, answer)),
                    Request::Stop(done) => {
                        stopped = Some(done);
                        break;
                    }
                }
                next = if batch.len() < MAX_BATCH {
                    requests.try_recv().ok()
                } else {
                    None
                };
            }
            self.perform(batch).await;
        }
        if let Some(done) = stopped {
            // The caller may have stopped waiting.
            let _ = done.send(());
        }
    }

    async fn perform(&self, batch: Vec<(Box<Command>, Answer)>) {
        let before = Arc::clone(&self.published.borrow().state);
        let mut state = Arc::clone(&before);
        let mut staged = Vec::with_capacity(batch.len());
        for (command, answer) in batch {
            let mut next = State::clone(&state);
            let index = next.last_applied.saturating_add(1);
            let result = match apply(&mut next, index, &command) {
                (Outcome::Done, changes) => {
                    state = Arc::new(next);
                    Ok((Arc::clone(&state), changes))
                }
                (Outcome::Rejected(why), _) => Err(why),
            };
            staged.push(Staged { answer, result });
        }
        if !Arc::ptr_eq(&state, &before) {
            if let Err(why) = self.store(state).await {
                self.fail_batch(&why, staged);
                return;
            }
        }
        for Staged { answer, result } in staged {
            let proposal = match result {
                Ok((state, changes)) => Proposal::Applied {
                    index: self.publish(state, changes).await,
                },
                Err(why) => Proposal::Rejected(why),
            };
            // The proposer may have stopped waiting.
            drop(answer.send(proposal));
        }
    }

    async fn publish(&self, state: Arc<State>, changes: Vec<Change>) -> u64 {
        let index = state.last_applied;
        self.published.send_replace(Published {
            state: Arc::clone(&state),
            failed: None,
        });
        self.publish_status();
        self.outlet.send(index, state, changes, false).await;
        index
    }

    fn fail_batch(&self, why: &str, staged: Vec<Staged>) {
        tracing::error!(error = %why, "raft: cannot store the settings");
        self.published
            .send_modify(|published| published.failed = Some(why.to_owned()));
        self.publish_status();
        for entry in staged {
            // After a failed sync, the file may hold either the old or the new state.
            let proposal = Proposal::Unknown(format!("not stored: {why}"));
            drop(entry.answer.send(proposal));
        }
    }

    async fn store(&self, state: Arc<State>) -> Result<(), String> {
        let file = self.file.clone();
        let write = move || layout::write(&file, Kind::Unjoined, &state);
        match tokio::task::spawn_blocking(write).await {
            Ok(written) => written.map_err(|e| e.to_string()),
            Err(e) => Err(e.to_string()),
        }
    }

    fn publish_status(&self) {
        let status = status(&self.generation, &self.published.borrow());
        self.status.send_replace(status);
    }
}
