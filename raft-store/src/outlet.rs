//! The way of applied entries to the node: one channel for all generations, one outlet for each.
//!
//! An outlet waits when the channel is full, as long as its engine runs. An engine that is stopped must not wait for ever
//! for a receiver that has gone away: then its outlet is cut, and sends nothing any more.

use std::sync::Arc;

use sentinel_core::commit::{Change, State};
use tokio::sync::{mpsc, watch};

/// One applied entry, or one installed snapshot; in log order.
#[derive(Debug, Clone)]
pub struct Applied {
    /// Number of the generation that it belongs to. Founding and entering keep the number: see [`Generation`].
    ///
    /// [`Generation`]: crate::Generation
    pub generation: u64,
    /// Index of the entry (of the snapshot's last one). Counts anew with each generation and each group.
    pub index: u64,
    /// State after it; `state.membership.gid` tells the group, 0 = the node is lone.
    pub state: Arc<State>,
    /// What it changed; empty for a snapshot, for the first state of a generation, and for entries that change nothing.
    pub changes: Vec<Change>,
    /// Applied before this process started, or contained in a snapshot: its changes are not published again.
    pub replayed: bool,
}

/// Where one generation sends what it applied. Clones are the same outlet.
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

    /// Sends, waiting for room. A receiver that is gone is a node that shuts down; the log goes on.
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

    /// From now on nothing is sent, and nobody waits.
    pub(crate) fn cut(&self) {
        self.cut.send_replace(true);
    }
}
