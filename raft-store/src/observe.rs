//! Computes [`RaftStatus`] from openraft's metrics, and pauses the sending of a Raft leader that no majority acknowledges.
//!
//! Such a leader alternates between silence and sending, each for a few seconds, so that followers that still hear it can
//! elect another. openraft's own rule would begin when the lease expires, which on a slow disk is before the first
//! acknowledgement can arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::Instant as _;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::metrics::RaftMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use sentinel_core::commit::Membership;
use sentinel_proto::types::NodeId;
use tokio::sync::watch;

use crate::clock::{Instant, now};

use crate::disk::Disk;
use crate::generation::Generation;
use crate::machine::View;
use crate::network::Peers;
use crate::settings::RaftSettings;
use crate::status::{Config, RaftRole, RaftStatus};
use crate::tail::{Notable, Tail};
use crate::types::{LogId, Raft, TypeConfig, Vote, index_of, nodes};

type Metrics = RaftMetrics<TypeConfig>;
type Ack = openraft::type_config::alias::SerdeInstantOf<TypeConfig>;

/// The log's progress is published no more often than this.
const PROGRESS_EVERY: Duration = Duration::from_millis(50);
/// Silence changes the status too, so it is computed at least this often.
const POLL_EVERY: Duration = Duration::from_millis(200);

/// Computes the status of a node. Clones observe the same node.
#[derive(Clone)]
pub(crate) struct Observer {
    pub(crate) generation: Arc<Generation>,
    pub(crate) metrics: WatchReceiverOf<TypeConfig, Metrics>,
    pub(crate) peers: Arc<Peers>,
    /// The Raft leader this node last accepted an append from, and when.
    pub(crate) heard_leader: watch::Receiver<Option<(u64, Instant)>>,
    /// The first error of the log.
    pub(crate) log_failed: watch::Receiver<Option<String>>,
    /// The end of the log.
    pub(crate) tail: watch::Receiver<Tail>,
    /// Set when the engine is told to stop, because openraft's metrics may keep their last values.
    pub(crate) stopping: Arc<AtomicBool>,
    /// The applied state.
    pub(crate) view: watch::Receiver<View>,
    pub(crate) settings: RaftSettings,
    pub(crate) disk: Disk,
}

impl Observer {
    pub(crate) fn status(&self) -> RaftStatus {
        let metrics = self.metrics.borrow_watched();
        let failed = self.failure(&metrics);
        let running = self.is_running(&metrics) && failed.is_none();
        let leading = running && metrics.state == ServerState::Leader;
        let config = config(&metrics);
        let voters = config.voters();
        let ack_age = metrics
            .last_quorum_acked
            .filter(|_| leading)
            .map(|at| millis(at.elapsed()));
        let has_majority = running && self.has_majority(&metrics, leading, ack_age);
        let tail = self.tail.borrow();
        let (applied, membership) = {
            let view = self.view.borrow();
            (view.index, Arc::clone(&view.state.membership))
        };
        let has_applied = applied.is_some();
        RaftStatus {
            generation: self.generation.number,
            cluster_id: self.generation.cluster_id,
            rank: self.generation.rank,
            role: if running {
                role(metrics.state)
            } else {
                RaftRole::Learner
            },
            node: self.generation.raft_id,
            raft_leader: self
                .raft_leader(&metrics, leading)
                .filter(|_| running)
                .map(NodeId),
            raft_term: metrics.current_term,
            last_log: index_of(tail.last.as_ref()),
            last_log_term: tail.last.map_or(0, |id| id.leader_id.term),
            committed: index_of(metrics.local_committed.as_ref()),
            applied: index_of(metrics.last_applied.as_ref()),
            snapshot: index_of(metrics.snapshot.as_ref()),
            purged: index_of(metrics.purged.as_ref()),
            unreachable: self.unreachable(&voters, leading, has_majority),
            learners: config.learners.clone(),
            voters,
            config,
            matched: matched(&metrics, leading),
            quorum_ack_age_ms: ack_age,
            leader_heard_ms: if leading && has_majority {
                Some(0)
            } else {
                self.heard_age_ms()
            },
            enable_in_log: (has_applied && !membership.enabled.is_empty())
                || tail.after(applied).any(|n| *n == Notable::EnableFailover),
            dissolve_in_log: (has_applied && membership.dissolved.is_some())
                || tail.after(applied).any(|n| *n == Notable::Dissolve),
            has_unapplied_sync: tail.after(applied).any(|n| *n == Notable::Sync),
            unapplied_voters: tail.after(applied).filter_map(Notable::voters).collect(),
            is_disk_stalled: self.disk.is_stalled() || failed.is_some(),
            failed,
            fsync_us: u64::try_from(self.disk.fsync_time().as_micros()).unwrap_or(u64::MAX),
            has_majority,
            is_reverted: self.peers.is_reverted.load(Ordering::Acquire),
        }
    }

    /// The membership in use.
    pub(crate) fn config(&self) -> Config {
        config(&self.metrics.borrow_watched())
    }

    /// Log id of the membership in use.
    pub(crate) fn config_id(&self) -> Option<LogId> {
        *self.metrics.borrow_watched().membership_config.log_id()
    }

    /// How long ago this node last accepted something from a Raft leader.
    fn heard_age_ms(&self) -> Option<u64> {
        let (_, at) = (*self.heard_leader.borrow())?;
        Some(millis(now().saturating_duration_since(at)))
    }

    /// Whether an entry has been stored or a snapshot installed.
    pub(crate) fn is_initialised(&self) -> bool {
        self.metrics.borrow_watched().last_log_index.is_some()
    }

    pub(crate) fn vote(&self) -> Vote {
        self.metrics.borrow_watched().vote
    }

    pub(crate) fn is_leading(&self) -> bool {
        self.metrics.borrow_watched().state == ServerState::Leader
    }

    /// The term in which this node leads a majority and has applied an entry of its own, and so all earlier ones.
    pub(crate) fn established_term(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        let leading = self.failure(&metrics).is_none()
            && self.is_running(&metrics)
            && metrics.state == ServerState::Leader;
        let caught_up = metrics
            .last_applied
            .is_some_and(|id| id.leader_id.term == metrics.current_term);
        let ack_age = metrics.last_quorum_acked.map(|at| millis(at.elapsed()));
        (leading && caught_up && self.has_majority(&metrics, true, ack_age)).then_some(metrics.current_term)
    }

    /// Whether waiting may still succeed: this node has a majority, or hears enough voters to elect a Raft leader.
    pub(crate) fn hears_a_majority(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let is_heard = |node: u64| self.hears(NodeId(node), self.settings.contact_timeout());
        self.is_running(&metrics)
            && (self.recent_leader(&metrics).is_some() || self.is_majority(&metrics, is_heard))
    }

    /// Whether this node and the others for which `counts` is true are a majority of each voter set.
    fn is_majority(&self, metrics: &Metrics, counts: impl Fn(u64) -> bool) -> bool {
        let voter_sets = metrics.membership_config.membership().get_joint_config();
        let counted = |voters: &BTreeSet<u64>| {
            voters
                .iter()
                .filter(|node| **node == self.me() || counts(**node))
                .count()
        };
        !voter_sets.is_empty() && voter_sets.iter().all(|voters| counted(voters) > voters.len() / 2)
    }

    fn is_running(&self, metrics: &Metrics) -> bool {
        metrics.running_state.is_ok() && !self.stopping.load(Ordering::Acquire)
    }

    fn me(&self) -> u64 {
        self.generation.raft_id.0
    }

    fn failure(&self, metrics: &Metrics) -> Option<String> {
        if let Some(error) = &*self.log_failed.borrow() {
            return Some(format!("raft log: {error}"));
        }
        match &metrics.running_state {
            Ok(()) | Err(Fatal::Stopped) => None,
            Err(fatal) => Some(fatal.to_string()),
        }
    }

    /// Whether a proposal made here could be committed. A Raft leader whose connections have closed would append an entry whose
    /// outcome stays unknown. openraft itself rejects proposals on a follower, and once the lease has expired.
    pub(crate) fn may_commit(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        self.is_running(&metrics)
            && (metrics.state != ServerState::Leader
                || self.is_majority(&metrics, |node| self.peers.is_connected(node)))
    }

    /// Whether this node is the only voter, and so a majority.
    fn is_alone(&self, metrics: &Metrics) -> bool {
        metrics.membership_config.membership().voter_ids().eq([self.me()])
    }

    fn has_majority(&self, metrics: &Metrics, leading: bool, ack_age_ms: Option<u64>) -> bool {
        if leading {
            return self.is_alone(metrics)
                || ack_age_ms.is_some_and(|age| age < millis(self.settings.contact_timeout()));
        }
        self.recent_leader(metrics).is_some()
    }

    fn raft_leader(&self, metrics: &Metrics, leading: bool) -> Option<u64> {
        if leading {
            Some(self.me())
        } else {
            self.recent_leader(metrics)
        }
    }

    /// The Raft leader, if this node heard from it recently.
    fn recent_leader(&self, metrics: &Metrics) -> Option<u64> {
        let (raft_leader, at) = (*self.heard_leader.borrow())?;
        let fresh = now() < at + self.settings.contact_timeout();
        (fresh && metrics.current_leader == Some(raft_leader)).then_some(raft_leader)
    }

    fn unreachable(&self, voters: &BTreeSet<NodeId>, leading: bool, has_majority: bool) -> BTreeSet<NodeId> {
        // A follower that hears its Raft leader does not contact the other voters, so their silence means nothing.
        if !leading && has_majority {
            return BTreeSet::new();
        }
        let max_age = self.settings.contact_timeout();
        let silent = |node: &&NodeId| node.0 != self.me() && !self.hears(**node, max_age);
        voters.iter().filter(silent).copied().collect()
    }

    fn hears(&self, node: NodeId, max_age: Duration) -> bool {
        let last = self.peers.last_heard(node.0);
        last.is_some_and(|at| at + max_age >= now())
    }

    /// Returns those of `nodes` that were heard within one lease. On the Raft leader, these are the running ones.
    pub(crate) fn recently_heard(&self, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let heard = nodes
            .iter()
            .filter(|node| self.hears(**node, self.settings.lease()));
        heard.copied().collect()
    }

    /// Pauses or resumes sending. `acknowledged` is a majority's last acknowledgement, and when it arrived or this node was elected.
    fn pace_sending(&self, acknowledged: &mut (Option<Ack>, Instant)) {
        let metrics = self.metrics.borrow_watched();
        let ack = metrics.last_quorum_acked;
        if metrics.state != ServerState::Leader || self.is_alone(&metrics) || ack != acknowledged.0 {
            *acknowledged = (ack, now());
        }
        let turn = millis(now() - acknowledged.1) / millis(self.settings.sending_turn());
        self.peers.set_appends_paused(turn % 2 == 1);
    }

    /// The part of the status whose changes are published immediately. The rest is throttled, because it changes several times
    /// per entry on every node, just when a failover is waiting for that entry.
    fn urgent_status(&self) -> UrgentStatus {
        let metrics = self.metrics.borrow_watched();
        let running = self.is_running(&metrics);
        let leading = running && metrics.state == ServerState::Leader;
        let ack_age = metrics.last_quorum_acked.map(|at| millis(at.elapsed()));
        UrgentStatus {
            running,
            failed: self.log_failed.borrow().is_some(),
            role: metrics.state,
            term: metrics.current_term,
            raft_leader: self.raft_leader(&metrics, leading),
            has_majority: self.has_majority(&metrics, leading, ack_age),
            config: *metrics.membership_config.log_id(),
            committed_config: *metrics.committed_membership_config.log_id(),
            membership: Arc::clone(&self.view.borrow().state.membership),
        }
    }

    /// Publishes the status until the engine stops. `own` closes with the engine, while `node` outlives it.
    pub(crate) async fn run(
        mut self,
        raft: Raft,
        own: watch::Sender<RaftStatus>,
        node: Arc<watch::Sender<RaftStatus>>,
    ) {
        let mut acknowledged = (None, now());
        own.send_replace(self.status());
        node.send_replace(self.status());
        let mut last_urgent = self.urgent_status();
        let (mut published, mut checked_at) = (self.progress(), now());
        let next_check =
            |checked_at, has_moved| checked_at + if has_moved { PROGRESS_EVERY } else { POLL_EVERY };
        loop {
            let check_at = next_check(checked_at, self.progress() != published);
            let has_ended = tokio::select! {
                biased;
                changed = self.metrics.changed() => changed.is_err(),
                Ok(()) = self.heard_leader.changed() => false,
                () = tokio::time::sleep_until(check_at) => false,
            };
            self.pace_sending(&mut acknowledged);
            let ended = has_ended || own.is_closed();
            let (urgent, progress) = (self.urgent_status(), self.progress());
            if now() < next_check(checked_at, progress != published) && !has_ended && urgent == last_urgent {
                continue;
            }
            if urgent.role != ServerState::Leader {
                // openraft's election timer is on only after a failed transfer: see `ClusterEngine::transfer_leadership`.
                raft.runtime_config().elect(false);
            }
            (last_urgent, published, checked_at) = (urgent, progress, now());
            let next = self.status();
            // Report a failure to the node, but not a requested stop.
            if (ended || self.is_stopped()) && next.failed.is_none() {
                own.send_replace(next);
                if ended {
                    return;
                }
                continue;
            }
            for status in [&own, &*node] {
                status.send_if_modified(|last| {
                    let has_changed = next.differs_from(last);
                    last.clone_from(&next);
                    has_changed
                });
            }
            if ended {
                return;
            }
        }
    }

    /// The last stored, committed, applied, snapshotted and published indexes.
    fn progress(&self) -> [u64; 5] {
        let metrics = self.metrics.borrow_watched();
        [
            index_of(self.tail.borrow().last.as_ref()),
            index_of(metrics.local_committed.as_ref()),
            index_of(metrics.last_applied.as_ref()),
            index_of(metrics.snapshot.as_ref()),
            self.view.borrow().index.unwrap_or(0),
        ]
    }

    fn is_stopped(&self) -> bool {
        !self.is_running(&self.metrics.borrow_watched())
    }
}

/// The part of the status whose changes are published immediately.
struct UrgentStatus {
    running: bool,
    failed: bool,
    role: ServerState,
    term: u64,
    raft_leader: Option<u64>,
    has_majority: bool,
    config: Option<LogId>,
    committed_config: Option<LogId>,
    /// From the applied state. Compared by pointer, which changes only when an entry affects the membership.
    membership: Arc<Membership>,
}

impl PartialEq for UrgentStatus {
    fn eq(&self, other: &Self) -> bool {
        let of_raft = |p: &Self| (p.running, p.failed, p.role, p.term, p.raft_leader, p.has_majority);
        let configs = |p: &Self| (p.config, p.committed_config);
        of_raft(self) == of_raft(other)
            && configs(self) == configs(other)
            && Arc::ptr_eq(&self.membership, &other.membership)
    }
}

/// The membership that openraft uses.
fn config(metrics: &Metrics) -> Config {
    let stored = &metrics.membership_config;
    let voter_sets = stored.membership().get_joint_config();
    let voter_set = |at: usize| {
        voter_sets
            .get(at)
            .map(|voter_set| nodes(voter_set.iter().copied()))
    };
    let (old, new) = match voter_sets.len() {
        0 => (None, BTreeSet::new()),
        1 => (None, voter_set(0).unwrap_or_default()),
        count => (voter_set(0), voter_set(count - 1).unwrap_or_default()),
    };
    Config {
        old,
        new,
        learners: nodes(stored.membership().non_write_voter_ids()),
        index: index_of(stored.log_id().as_ref()),
        committed: stored.log_id() == metrics.committed_membership_config.log_id(),
    }
}

fn matched(metrics: &Metrics, leading: bool) -> BTreeMap<NodeId, u64> {
    let progress = metrics.replication.iter().filter(|_| leading).flatten();
    progress
        .map(|(node, id)| (NodeId(*node), index_of(id.as_ref())))
        .collect()
}

fn role(state: ServerState) -> RaftRole {
    match state {
        ServerState::Leader => RaftRole::Leader,
        ServerState::Follower => RaftRole::Follower,
        ServerState::Candidate => RaftRole::Candidate,
        ServerState::Learner | ServerState::Shutdown => RaftRole::Learner,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
