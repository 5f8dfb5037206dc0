//! Implements openraft's state machine with `sentinel_core::commit`: `apply` for commands, `apply_raft_config` for memberships.
//!
//! The state lives in memory; on disk it is the last snapshot plus the log after it. What is applied goes to
//! the node in log order over a bounded channel; when that is full, applying waits.
//!
//! While the log is recovered at start nothing is sent: `RaftHandle::open` returns the recovered state.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{Stream, StreamExt as _};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use sentinel_core::commit::{Change, Outcome, State, apply, apply_raft_config};
use tokio::sync::watch;

use crate::layout;
use crate::outlet::Outlet;
use crate::snapshot::{SnapshotStore, StagedSnapshot};
use crate::types::{
    LogId, Membership, Snapshot, SnapshotBytes, SnapshotMeta, StoredMembership, TypeConfig, nodes,
};

/// The latest applied state. Before the first entry, `index` is `None` and `state` is the previous engine's.
#[derive(Debug, Clone, Default)]
pub(crate) struct View {
    pub(crate) index: Option<u64>,
    pub(crate) state: Arc<State>,
}

/// Applies a Raft membership entry to the state.
pub(crate) fn apply_membership(state: &mut State, membership: &Membership) -> Vec<Change> {
    apply_raft_config(
        state,
        &nodes(membership.voter_ids()),
        &nodes(membership.non_write_voter_ids()),
    )
}

/// The state machine of one node.
#[derive(Debug)]
pub(crate) struct Machine {
    state: Arc<State>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    snapshots: SnapshotStore,
    view: watch::Sender<View>,
    out: Outlet,
    /// Entries up to this index count as published before this start. They are marked as replayed, so their events do not repeat.
    replay_until: Option<u64>,
    recovering: Arc<AtomicBool>,
}

impl Machine {
    /// A machine without state; openraft installs the stored snapshot and re-applies the log.
    pub(crate) fn new(
        snapshots: SnapshotStore,
        view: watch::Sender<View>,
        out: Outlet,
        replay_until: Option<u64>,
        recovering: Arc<AtomicBool>,
    ) -> Self {
        Self {
            state: Arc::default(),
            last_applied: None,
            membership: StoredMembership::default(),
            snapshots,
            view,
            out,
            replay_until,
            recovering,
        }
    }

    async fn publish(&self, index: u64, changes: Vec<Change>, from_snapshot: bool) {
        if self.recovering.load(Ordering::Acquire) {
            return;
        }
        self.update_view();
        let replayed = from_snapshot || self.replay_until.is_some_and(|until| index <= until);
        self.out
            .send(index, Arc::clone(&self.state), changes, replayed)
            .await;
    }

    /// Publishes the current state to `RaftHandle`.
    fn update_view(&self) {
        let index = self.last_applied.map(|id| id.index);
        self.view.send_replace(View {
            index,
            state: Arc::clone(&self.state),
        });
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.last_applied,
            last_membership: self.membership.clone(),
        }
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let id = entry.log_id;
            let state = Arc::make_mut(&mut self.state);
            let (outcome, changes) = match entry.payload {
                EntryPayload::Normal(logged) => apply(state, id.index, &logged.0),
                EntryPayload::Blank => (Outcome::Done, Vec::new()),
                EntryPayload::Membership(membership) => {
                    let changes = apply_membership(state, &membership);
                    self.membership = StoredMembership::new(Some(id), membership);
                    (Outcome::Done, changes)
                }
            };
            state.last_applied = id.index;
            self.last_applied = Some(id);
            self.publish(id.index, changes, false).await;
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        // During recovery, publish only once per batch: sharing the `Arc` makes the next entry clone the state.
        self.update_view();
        Ok(())
    }

    /// An error of a builder stops openraft, so a snapshot gets its space on the disk first, and is postponed if there is none.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        match self.get_snapshot_builder().await {
            Builder(Some(Err(error))) if !force => {
                tracing::warn!(%error, "raft: the snapshot is postponed, and the log grows meanwhile");
                None
            }
            builder => Some(builder),
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder(Some(
            stage(self.meta(), Arc::clone(&self.state), &self.snapshots).await,
        ))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotBytes,
    ) -> Result<(), io::Error> {
        let state = layout::decode(&snapshot).map_err(io::Error::other)?;
        self.snapshots.save(meta, &snapshot).await?;
        self.state = Arc::new(state);
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        if let Some(id) = meta.last_log_id {
            self.publish(id.index, Vec::new(), true).await;
        }
        self.update_view();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.snapshots.current().await
    }
}

async fn stage(
    meta: SnapshotMeta,
    state: Arc<State>,
    snapshots: &SnapshotStore,
) -> io::Result<(Snapshot, StagedSnapshot)> {
    let snapshot = tokio::task::spawn_blocking(move || layout::encode(&state))
        .await
        .map_err(io::Error::other)?
        .map_err(io::Error::other)?;
    let staged = snapshots.stage(&meta, &snapshot).await?;
    Ok((Snapshot { meta, snapshot }, staged))
}

/// Makes a staged snapshot durable, while the state machine goes on. It is used once.
pub(crate) struct Builder(Option<io::Result<(Snapshot, StagedSnapshot)>>);

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotBytes;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let (snapshot, staged) = self
            .0
            .take()
            .ok_or_else(|| io::Error::other("the snapshot is built already"))??;
        staged.commit().await?;
        Ok(snapshot)
    }
}
