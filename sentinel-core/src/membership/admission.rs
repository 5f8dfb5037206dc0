//! Decides which sentinels may join this cluster, and which may send it Raft messages (R3 in docs/dev/MEMBERSHIP.md).
//!
//! Both decisions use the peer's statement: the description of itself and its masters that it sends on every connection.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::peer::{JoinAnswer, JoinRefusal, MasterStatement, Statement};
use sentinel_proto::types::{HostPort, NodeId, PublicKey};

use super::knowledge::Knowledge;
use super::output::Output;
use super::peers::{Peer, Peers};
use super::types::{Effect, RaftFacts};
use super::{HELLO_TTL_MS, REPLACE_MS};
use crate::commit::Group;
use crate::time::MonoTime;

/// A cluster that has refused this node is assumed to refuse it again for this long.
const REFUSED_MS: u64 = 60_000;
/// The maximum number of refusals that are remembered in each direction.
const MAX_REFUSALS: usize = 64;

/// A refused request to join.
#[derive(Debug, Clone)]
pub(super) struct Refusal {
    /// The other side's address.
    pub(super) peer: HostPort,
    pub(super) why: JoinRefusal,
    pub(super) at: MonoTime,
}

/// The refusals that this node has received and given.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    pub(super) received: Option<Refusal>,
    /// When each cluster last refused this node for a lasting reason.
    by_cluster: BTreeMap<u64, MonoTime>,
    /// The clusters not to dissolve for, unless they share a server: this node has tried that, or has refused one of their members
    /// for monitoring other data. Their own refusal may never arrive, as when they distrust this node.
    pub(super) ruled_out: BTreeSet<u64>,
    pub(super) given: BTreeMap<PublicKey, Refusal>,
}

impl Refusals {
    pub(super) fn record(&mut self, cluster_id: u64, refusal: Refusal) {
        if !is_transient(&refusal.why) {
            self.by_cluster
                .retain(|_, at| refusal.at.ms_since(*at) < REFUSED_MS);
            if self.by_cluster.len() < MAX_REFUSALS {
                self.by_cluster.insert(cluster_id, refusal.at);
            }
        }
        self.received = Some(refusal);
    }

    pub(super) fn admitted_to(&mut self, cluster_id: u64) {
        self.received = None;
        self.by_cluster.remove(&cluster_id);
    }

    pub(super) fn is_refused_by(&self, cluster_id: u64, now: MonoTime) -> bool {
        self.by_cluster
            .get(&cluster_id)
            .is_some_and(|at| now.ms_since(*at) < REFUSED_MS)
    }

    /// Adds to `ruled_out` the clusters of peers refused for monitoring other data, and the cluster that this one dissolved for.
    pub(super) fn rule_out_clusters(&mut self, raft: &RaftFacts, peers: &Peers) {
        let refused = (self.given.iter())
            .filter(|(_, refusal)| matches!(refusal.why, JoinRefusal::UnrelatedMaster { .. }))
            .filter_map(|(key, _)| Some(peers.get(key)?.statement.cluster_id));
        self.ruled_out
            .extend(refused.chain(raft.state.membership.dissolved));
        while self.ruled_out.len() > MAX_REFUSALS {
            self.ruled_out.pop_first();
        }
    }

    /// A new connection may change a peer's answer, except to a banned node.
    pub(super) fn reconnected(&mut self, address: &HostPort) {
        self.received
            .take_if(|refusal| refusal.peer == *address && refusal.why != JoinRefusal::Removed);
    }

    pub(super) fn expire(&mut self, now: MonoTime) {
        self.given
            .retain(|_, refusal| now.ms_since(refusal.at) < HELLO_TTL_MS);
    }
}

fn is_transient(why: &JoinRefusal) -> bool {
    matches!(why, JoinRefusal::NoRaftLeader | JoinRefusal::Dissolving)
}

/// An untrusted peer's hello may be on its way, so that refusal is not logged either.
pub(super) fn is_worth_logging(why: &JoinRefusal, previous: Option<&Refusal>) -> bool {
    !is_transient(why)
        && *why != JoinRefusal::Untrusted
        && previous.is_none_or(|previous| previous.why != *why)
}

/// Answers a peer's request to join the cluster `cluster_id`.
pub(super) fn answer(known: &mut Knowledge, key: PublicKey, cluster_id: u64, out: &mut Output<'_>) {
    let Some(peer) = known
        .peers
        .get(&key)
        .filter(|_| cluster_id != 0 && cluster_id == known.raft.cluster_id)
    else {
        return;
    };
    let (answer, address) = (decide(known, key, peer, out.now), peer.address.clone());
    let given = &mut known.refusals.given;
    match &answer {
        JoinAnswer::Refused(why)
            if !is_transient(why) && (given.len() < MAX_REFUSALS || given.contains_key(&key)) =>
        {
            if is_worth_logging(why, given.get(&key)) {
                out.log(format!("the sentinel at {address} may not join: {why}"));
            }
            given.insert(
                key,
                Refusal {
                    peer: address,
                    why: why.clone(),
                    at: out.now,
                },
            );
        }
        JoinAnswer::Refused(_) => {}
        JoinAnswer::Accepted { .. } | JoinAnswer::Redirect { .. } => drop(given.remove(&key)),
    }
    out.push(Effect::AnswerJoin(key, cluster_id, answer));
}

fn decide(known: &Knowledge, key: PublicKey, peer: &Peer, now: MonoTime) -> JoinAnswer {
    if let Some(why) = objection(known, key, peer, now) {
        return JoinAnswer::Refused(why);
    }
    // A node that has just left a cluster may ask before its new statement arrives.
    let statement = &peer.statement;
    if ![0, known.raft.cluster_id].contains(&statement.cluster_id)
        && unrelated_master(known, statement).is_some()
    {
        return JoinAnswer::Refused(JoinRefusal::Dissolving);
    }
    match known.raft_leader() {
        _ if known.raft.leads => JoinAnswer::Accepted {
            rank: known.raft.rank,
        },
        Some((address, key)) => JoinAnswer::Redirect {
            address,
            key: key.fingerprint(),
        },
        None => JoinAnswer::Refused(JoinRefusal::NoRaftLeader),
    }
}

/// Why a peer may not join, regardless of which member is the Raft leader.
pub(super) fn objection(
    known: &Knowledge,
    key: PublicKey,
    peer: &Peer,
    now: MonoTime,
) -> Option<JoinRefusal> {
    let (raft, statement) = (&known.raft, &peer.statement);
    let is_recorded = raft.state.members.values().any(|member| member.key == key);
    let duplicate = raft.state.members.iter().find(|(node, member)| {
        let answers = || member.key == known.local.key || known.silent_ms(member.key, now) < REPLACE_MS;
        // Two newcomers can be recorded at once, and must not block each other.
        let precedes = !is_recorded || raft.config.has(**node) || member.key < key;
        member.myid == statement.myid && member.key != key && precedes && answers()
    });
    if raft.state.membership.banned_keys.contains(&key) {
        Some(JoinRefusal::Removed)
    } else if !known.is_trusted(key, peer, now) {
        Some(JoinRefusal::Untrusted)
    } else if raft.dissolve_in_log {
        Some(JoinRefusal::Dissolving)
    } else if let Some((_, member)) = duplicate {
        Some(JoinRefusal::SameId(member.address.clone()))
    } else if statement.cluster_id != 0 {
        // The masters are compared only while the peer is in no cluster (ID 0).
        None
    } else if !known.is_related(key, peer) {
        Some(JoinRefusal::NothingInCommon)
    } else {
        unrelated_master(known, statement)
    }
}

/// Finds a master name under which the peer monitors different servers.
fn unrelated_master(known: &Knowledge, statement: &Statement) -> Option<JoinRefusal> {
    statement.masters.iter().find_map(|(name, theirs)| {
        let ours = known.raft.state.groups.get(name)?;
        (!shares_servers(known, ours, theirs)).then(|| JoinRefusal::UnrelatedMaster {
            name: name.clone(),
            theirs: theirs.address.clone(),
            ours: ours.address.clone(),
        })
    })
}

fn shares_servers(known: &Knowledge, ours: &Group, theirs: &MasterStatement) -> bool {
    let is_our_master = |replica: &HostPort| known.hostnames.same(replica, &ours.address) == Some(true);
    known.has_server(ours, &theirs.address)
        || theirs.replicas.iter().any(is_our_master) && known.has_server(ours, &ours.address)
}

/// The Raft ID under which `key` may send Raft messages to a node with status `own`, if any.
///
/// A member may use the ID that the log records for it. A trusted node of the same cluster may use any other ID if its
/// configuration is at least as new, because a lagging voter must accept a Raft leader that was added later. A node without a
/// log knows no members, so it accepts every trusted peer.
#[must_use]
pub fn raft_sender_id(
    own: &RaftFacts,
    key: PublicKey,
    statement: &Statement,
    is_trusted: bool,
) -> Option<NodeId> {
    let node = statement.raft_id;
    if own.cluster_id == 0
        || statement.cluster_id != own.cluster_id
        || node == own.raft_id
        || own.state.membership.banned_keys.contains(&key)
    {
        return None;
    }
    match own.state.members.get(&node) {
        Some(member) => (member.key == key).then_some(node),
        None => {
            let is_current = statement
                .cluster
                .as_ref()
                .is_some_and(|cluster| cluster.config_index >= own.config.index);
            (is_trusted && (is_current || !own.has_log)).then_some(node)
        }
    }
}
