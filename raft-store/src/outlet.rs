//! Delivers applied entries to the node. All engines share one bounded channel, and each sends through its own `Outlet`.
//!
//! Sending waits while the channel is full. A stopping engine must not wait forever for a stuck receiver, so its outlet can
//! be *cut*, after which it discards everything.

use std::sync::Arc;

use sentinel_core::commit::{Change, State};
use tokio::sync::{mpsc, watch};

/// One applied entry, or one installed snapshot; in log order.
#[derive(Debug, Clone)]
pub struct Applied {
    /// The number of the entry's generation. Bootstrapping and joining keep the number: see [`Generation`].
    ///
    /// [`Generation`]: crate::Generation
    pub generation: u64,
    /// The index of the entry, or of a snapshot's last entry. Indexes of different generations or clusters are not comparable.
    pub index: u64,
    /// The state after the entry. `state.membership.cluster_id` is 0 if the node has not joined.
    pub state: Arc<State>,
    /// What it changed; empty for a snapshot, for the first state of a generation, and for entries that change nothing.
    pub changes: Vec<Change>,
    /// Applied before this process started, or contained in a snapshot: its changes are not published again.
    pub replayed: bool,
}

/// One engine's sending end of the channel. Cutting it also cuts its clones.
#[derive(Debug, Clone)]
pub(crate) struct Outlet {
    generation: u64,
    sender: mpsc::Sender<Applied>,
    cut: Arc<watch::Sender<bool>>,
}

impl Outlet {
    pub(crate) fn new(generation: u64, sender: mpsc::Sender<Applied>) -> Self {
        Self {
            generation,
            sender,
            cut: Arc::default(),
        }
    }

    /// Waits for space in the channel and sends. A closed channel is ignored, because it means that the node is shutting down.
    pub(crate) async fn send(&self, index: u64, state: Arc<State>, changes: Vec<Change>, replayed: bool) {
        let applied = Applied {
            generation: self.generation,
            index,
            state,
            changes,
            replayed,
        };
        let mut cut = self.cut.subscribe();
        tokio::select! {
            biased;
            _ = cut.wait_for(|cut| *cut) => {}
            _ = self.sender.send(applied) => {}
        }
    }

    /// Cancels pending sends and discards all later ones.
    pub(crate) fn cut(&self) {
        self.cut.send_replace(true);
    }
}
