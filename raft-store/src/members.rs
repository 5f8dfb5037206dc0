//! Adds, promotes, demotes and removes Raft members. The Raft leader carries out each change.
//!
//! ```text
//! voters {a}  ── promote b ──>  joint {a}{a b} ── committed ──>  {a b}     (the second step is automatic)
//!                                     └─ if the Raft leader fails here, `Config::old` stays set until `finish_joint`
//! ```
//!
//! * Every change of voters passes through a joint configuration, although openraft would skip it for a single voter. The rules for
//!   leaving and rebuilding a cluster rely on this: with two voters, no change can be committed without both of them knowing.
//! * Each change carries the index of the membership that it is based on, and is refused if the membership has changed since.
//! * A change does not wait for new nodes to catch up. If it is not committed in time, it returns `Unknown` and continues in the
//!   background until it commits or this node loses leadership. Meanwhile, other changes fail with `InProgress`.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::EntryPayload;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use sentinel_proto::types::NodeId;

use crate::deadlines::METRICS_TIMEOUT;
use crate::engine::{ClusterEngine, Engine};
use crate::handle::RaftHandle;
use crate::network::CallError;
use crate::rpc::{Reply, Request};
use crate::status::Config;
use crate::transport::TransportError;
use crate::types::{LogId, Membership, Raft, TypeConfig, index_of};
use crate::unjoined::NOT_IN_A_CLUSTER;

/// Why the membership was not changed, or may not have been.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// This node has not joined a cluster, or its engine has stopped.
    #[error("{0}")]
    NotInCluster(String),
    /// Only the Raft leader changes the membership. Nothing was changed.
    #[error("this sentinel is not the Raft leader")]
    NotLeader {
        /// The Raft leader, if known.
        raft_leader: Option<NodeId>,
    },
    /// The membership has changed since the caller read it. The request had no effect.
    #[error("the membership has changed: it is entry {found}, not {expected}")]
    Stale {
        /// The membership index that the caller expected.
        expected: u64,
        /// The current membership index.
        found: u64,
    },
    /// The last change is not committed, or only its first half is. Nothing was changed.
    #[error("the previous membership change is still in progress: {0}")]
    InProgress(String),
    /// The requested change is invalid. Nothing was changed.
    #[error("{0}")]
    Impossible(String),
    /// A majority does not answer. Nothing was changed.
    #[error("no majority: {0}")]
    NoMajority(String),
    /// The request was forwarded to the Raft leader, which returned this error.
    #[error("the Raft leader answers: {0}")]
    Refused(String),
    /// Not committed in time. It may still be.
    #[error("not known to be committed: {0}")]
    Unknown(String),
}

/// The voters and learners after a change.
type Target = (BTreeSet<NodeId>, BTreeSet<NodeId>);
type WriteError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

impl RaftHandle {
    /// Adds a learner: it gets the log, and does not vote. It need not be reachable.
    ///
    /// # Errors
    /// [`ChangeError`]. Adding an existing member is not an error.
    pub async fn add_learner(
        &self,
        node: NodeId,
        expected_config_index: u64,
        deadline: Duration,
    ) -> Result<Config, ChangeError> {
        self.change(expected_config_index, deadline, |config| {
            Ok((config.new.clone(), &config.learners | &[node].into()))
        })
        .await
    }

    /// Promotes a learner to voter and removes the voters in `replaced`, in a single change.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn promote(
        &self,
        add: NodeId,
        replaced: BTreeSet<NodeId>,
        expected_config_index: u64,
        deadline: Duration,
    ) -> Result<Config, ChangeError> {
        self.change(expected_config_index, deadline, |config| {
            if !config.learners.contains(&add) {
                return Err(ChangeError::Impossible(format!("{add} is not a learner")));
            }
            let mut voters = &config.new - &replaced;
            voters.insert(add);
            Ok((voters, config.learners.clone()))
        })
        .await
    }

    /// Removes voters and learners from the cluster, forwarding the request to the Raft leader if necessary.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn remove(
        &self,
        nodes: BTreeSet<NodeId>,
        expected_config_index: u64,
        deadline: Duration,
    ) -> Result<(), ChangeError> {
        let running = self.shared.running.load_full();
        let cluster = cluster(&running.engine)?;
        match cluster.observer.status().raft_leader {
            Some(raft_leader) if raft_leader != cluster.me => {
                cluster
                    .forward_removal(raft_leader, nodes, expected_config_index, deadline)
                    .await
            }
            _ => cluster
                .remove_as_leader(&nodes, expected_config_index, deadline)
                .await
                .map(|_| ()),
        }
    }

    /// Asks the Raft leader which of these nodes it has heard recently, so that a running node is not removed merely because
    /// this one cannot reach it. Returns an empty set unless another node is the Raft leader.
    ///
    /// # Errors
    /// [`ChangeError`] if the Raft leader does not reply.
    pub async fn heard_by_leader(
        &self,
        nodes: BTreeSet<NodeId>,
        deadline: Duration,
    ) -> Result<BTreeSet<NodeId>, ChangeError> {
        let running = self.shared.running.load_full();
        let cluster = cluster(&running.engine)?;
        let raft_leader = cluster.observer.status().raft_leader;
        let Some(raft_leader) = raft_leader.filter(|raft_leader| *raft_leader != cluster.me) else {
            return Ok(BTreeSet::new());
        };
        match cluster
            .ask(raft_leader, Request::RecentlyHeard(nodes), deadline)
            .await?
        {
            Reply::RecentlyHeard(heard) => Ok(heard),
            _ => Err(unexpected_reply()),
        }
    }

    /// Makes a voter a learner.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn demote(
        &self,
        node: NodeId,
        expected_config_index: u64,
        deadline: Duration,
    ) -> Result<Config, ChangeError> {
        self.change(expected_config_index, deadline, |config| {
            if !config.new.contains(&node) {
                return Err(ChangeError::Impossible(format!("{node} is not a voter")));
            }
            Ok((&config.new - &[node].into(), &config.learners | &[node].into()))
        })
        .await
    }

    /// Completes a change whose Raft leader failed after the first step, by moving from the joint configuration to its new
    /// voter set. Voters that are only in the old set are removed.
    ///
    /// # Errors
    /// [`ChangeError`]. It is not an error if the configuration is not joint.
    pub async fn finish_joint(
        &self,
        expected_config_index: u64,
        deadline: Duration,
    ) -> Result<Config, ChangeError> {
        let running = self.shared.running.load_full();
        let cluster = cluster(&running.engine)?;
        let config = cluster.observer.config();
        if !config.is_joint() && config.index == expected_config_index {
            return Ok(config);
        }
        cluster
            .change((config.new, config.learners), expected_config_index, deadline)
            .await
    }

    /// `target_of` derives the target from the configuration in use.
    async fn change(
        &self,
        expected: u64,
        deadline: Duration,
        target_of: impl FnOnce(&Config) -> Result<Target, ChangeError>,
    ) -> Result<Config, ChangeError> {
        let running = self.shared.running.load_full();
        let cluster = cluster(&running.engine)?;
        cluster.change_with(expected, deadline, target_of).await
    }
}

fn cluster(engine: &Engine) -> Result<&ClusterEngine, ChangeError> {
    match engine {
        Engine::Cluster(cluster) => Ok(cluster.as_ref()),
        Engine::Unjoined(_) => Err(ChangeError::NotInCluster(NOT_IN_A_CLUSTER.to_owned())),
        Engine::Stopped(_, why) => Err(ChangeError::NotInCluster(format!("this node has stopped: {why}"))),
    }
}

fn unexpected_reply() -> ChangeError {
    ChangeError::Unknown("the answer is to another request".to_owned())
}

/// The memberships to commit in turn.
fn steps(config: &Config, (voters, learners): &Target) -> Vec<Membership> {
    let ids = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|node| node.0).collect::<BTreeSet<u64>>();
    let joint = (config.new != *voters).then(|| vec![ids(&config.new), ids(voters)]);
    let voter_sets = joint.into_iter().chain([vec![ids(voters)]]);
    voter_sets
        .map(|voter_sets| Membership::new_with_defaults(voter_sets, ids(learners)))
        .collect()
}

/// Commits each membership if the one before it is still in use, and returns the index of the last.
async fn commit(
    raft: Raft,
    steps: Vec<Membership>,
    mut last_membership_log_id: Option<LogId>,
) -> Result<u64, WriteError> {
    for membership in steps {
        let same = Precondition::LastMembershipLogId {
            last_membership_log_id,
        };
        let written = raft
            .append_membership(membership, EntryPayload::Blank, [same])
            .await?;
        last_membership_log_id = Some(written.log_id);
    }
    Ok(index_of(last_membership_log_id.as_ref()))
}

impl ClusterEngine {
    async fn change_with(
        &self,
        expected: u64,
        deadline: Duration,
        target_of: impl FnOnce(&Config) -> Result<Target, ChangeError>,
    ) -> Result<Config, ChangeError> {
        let config = self.observer.config();
        if config.index != expected {
            let found = config.index;
            return Err(ChangeError::Stale { expected, found });
        }
        if config.is_joint() {
            return Err(ChangeError::InProgress("its second step is missing".to_owned()));
        }
        let target = target_of(&config)?;
        if target.0.is_empty() {
            return Err(ChangeError::Impossible("no voter would be left".to_owned()));
        }
        self.change(target, expected, deadline).await
    }

    /// Removes members. This node must be the Raft leader.
    pub(crate) async fn remove_as_leader(
        &self,
        nodes: &BTreeSet<NodeId>,
        expected: u64,
        deadline: Duration,
    ) -> Result<Config, ChangeError> {
        let removed = self.change_with(expected, deadline, |config| {
            if config.new.is_disjoint(nodes) && config.learners.is_disjoint(nodes) {
                return Err(ChangeError::Impossible("none of them is a member".to_owned()));
            }
            Ok((&config.new - nodes, &config.learners - nodes))
        });
        match removed.await {
            // Another caller completed the second step.
            Err(ChangeError::Stale { .. } | ChangeError::Unknown(_)) if self.has_removed(nodes) => {
                Ok(self.observer.config())
            }
            removed => removed,
        }
    }

    async fn forward_removal(
        &self,
        raft_leader: NodeId,
        nodes: BTreeSet<NodeId>,
        config_index: u64,
        deadline: Duration,
    ) -> Result<(), ChangeError> {
        // Leave a tenth of the deadline for the reply to arrive.
        let deadline_ms = u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX) / 10 * 9;
        let request = Request::Remove {
            nodes,
            config_index,
            deadline_ms,
        };
        match self.ask(raft_leader, request, deadline).await? {
            Reply::Removed(removed) => removed.map_err(ChangeError::Refused),
            _ => Err(unexpected_reply()),
        }
    }

    async fn ask(
        &self,
        raft_leader: NodeId,
        request: Request,
        deadline: Duration,
    ) -> Result<Reply, ChangeError> {
        let answer = self.peers.call(raft_leader.0, request, deadline).await;
        answer.map_err(|error| match error {
            CallError::Refused(why) => ChangeError::Refused(why),
            CallError::Transport(TransportError::Unreachable) => {
                ChangeError::NoMajority("the Raft leader cannot be reached".to_owned())
            }
            CallError::Transport(e) => ChangeError::Unknown(e.to_string()),
            CallError::Garbled(why) => ChangeError::Unknown(why),
        })
    }

    /// Whether the current configuration is committed and contains none of `nodes`.
    fn has_removed(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let config = self.observer.config();
        let is_out = |node: &NodeId| !config.new.contains(node) && !config.learners.contains(node);
        config.committed && !config.is_joint() && nodes.iter().all(is_out)
    }

    async fn change(&self, target: Target, expected: u64, deadline: Duration) -> Result<Config, ChangeError> {
        let status = self.observer.status();
        if status.raft_leader != Some(self.me) {
            return Err(ChangeError::NotLeader {
                raft_leader: status.raft_leader,
            });
        }
        if !self.observer.may_commit() {
            return Err(ChangeError::NoMajority(self.no_majority_reason()));
        }
        let last_membership_log_id = self.observer.config_id();
        let found = index_of(last_membership_log_id.as_ref());
        if found != expected || status.config.index != expected {
            return Err(ChangeError::Stale { expected, found });
        }
        // Spawned so that the deadline cannot cancel it between the two steps.
        let changing = tokio::spawn(commit(
            self.raft.clone(),
            steps(&status.config, &target),
            last_membership_log_id,
        ));
        match tokio::time::timeout(deadline, changing).await {
            Ok(Ok(Ok(index))) => Ok(self.config_from(index).await),
            Ok(Ok(Err(e))) => Err(self.change_error(e, expected)),
            Ok(Err(e)) => Err(ChangeError::Unknown(e.to_string())),
            Err(_) => Err(ChangeError::Unknown(self.no_majority_reason())),
        }
    }

    /// Returns the configuration once openraft's metrics have reached `index`. They lag slightly behind its reply.
    async fn config_from(&self, index: u64) -> Config {
        let published = |m: &openraft::RaftMetrics<TypeConfig>| {
            index_of(m.membership_config.log_id().as_ref()) >= index
                && index_of(m.committed_membership_config.log_id().as_ref()) >= index
        };
        let wait = self.raft.wait(Some(METRICS_TIMEOUT));
        // On a timeout, the older configuration is good enough.
        let _ = wait.metrics(published, "the membership").await;
        self.observer.config()
    }

    fn change_error(&self, error: WriteError, expected: u64) -> ChangeError {
        let RaftError::APIError(error) = error else {
            return ChangeError::Unknown(error.to_string());
        };
        // If the first step was appended, the error concerns the second.
        let found = self.observer.config().index;
        let untouched = found == expected;
        match error {
            ClientWriteError::ForwardToLeader(to) if untouched => ChangeError::NotLeader {
                raft_leader: to.leader_id.map(NodeId),
            },
            ClientWriteError::PreconditionFailed(_) if !untouched => ChangeError::Stale { expected, found },
            ClientWriteError::ChangeMembershipError(error) if untouched => match error {
                ChangeMembershipError::InProgress(e) => ChangeError::InProgress(e.to_string()),
                ChangeMembershipError::UncommittedLeaderLog(e) => ChangeError::InProgress(e.to_string()),
                other => ChangeError::Impossible(other.to_string()),
            },
            other => ChangeError::Unknown(other.to_string()),
        }
    }
}
