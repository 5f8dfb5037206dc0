//! Models a node's durable state, and records the order of writes so that a crash can fall between any two.

use std::rc::Rc;
use std::sync::Arc;

use sentinel_core::commit::State;
use sentinel_proto::peer::FormerMembership;
use sentinel_proto::types::{NodeId, PublicKey, SentinelId};

use super::raft_log::Entry;

/// The content of a data directory.
#[derive(Debug, Clone)]
pub(crate) struct Disk {
    pub(crate) key: PublicKey,
    pub(crate) myid: SentinelId,
    pub(crate) raft_id: NodeId,
    /// 0 while the node has not joined a cluster.
    pub(crate) cluster_id: u64,
    /// The cluster's precedence when two clusters meet. The smaller rank wins.
    pub(crate) rank: u64,
    /// The clusters that the node has left.
    pub(crate) left: Vec<FormerMembership>,
    /// The state that the node uses while it has not joined a cluster.
    pub(crate) settings: Arc<State>,
    /// The ID of the cluster that has imported this node's config file.
    pub(crate) imported_by: u64,
    pub(crate) term: u64,
    pub(crate) vote: Option<NodeId>,
    pub(crate) log: Vec<Rc<Entry>>,
    pub(crate) committed: u64,
}

/// One durable write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Write {
    Vote,
    Log,
    Committed,
    /// The switch to a new Raft store, when the node changes its cluster.
    Generation,
    Settings,
    FileImported,
}

impl Write {
    /// The coverage label for a crash just before or after this write.
    pub(crate) fn crash(self, after: bool) -> &'static str {
        match (self, after) {
            (Self::Vote, false) => "crash before vote",
            (Self::Log, false) => "crash before log",
            (Self::Committed, false) => "crash before committed",
            (Self::Generation, false) => "crash before generation",
            (Self::Settings, false) => "crash before settings",
            (Self::FileImported, false) => "crash before lines",
            (Self::Vote, true) => "crash after vote",
            (Self::Log, true) => "crash after log",
            (Self::Committed, true) => "crash after committed",
            (Self::Generation, true) => "crash after generation",
            (Self::Settings, true) => "crash after settings",
            (Self::FileImported, true) => "crash after lines",
        }
    }
}

/// A disk. During a step in which the node will crash, the journal records its content after each write.
#[derive(Debug)]
pub(crate) struct Storage {
    pub(crate) disk: Disk,
    /// The Raft ID whose log the leader found rolled back.
    pub(crate) reverted: Option<NodeId>,
    journal: Option<Vec<(Write, Disk)>>,
}

impl Storage {
    pub(crate) fn new(disk: Disk) -> Self {
        Self {
            disk,
            reverted: None,
            journal: None,
        }
    }

    /// Marks the changes so far as durable.
    pub(crate) fn wrote(&mut self, write: Write) {
        if let Some(journal) = &mut self.journal {
            journal.push((write, self.disk.clone()));
        }
    }

    pub(crate) fn keep_journal(&mut self) {
        self.journal = Some(Vec::new());
    }

    pub(crate) fn take_journal(&mut self) -> Vec<(Write, Disk)> {
        self.journal.take().unwrap_or_default()
    }

    /// The number of writes in this step's journal.
    pub(crate) fn writes(&self) -> usize {
        self.journal.as_ref().map_or(0, Vec::len)
    }
}
