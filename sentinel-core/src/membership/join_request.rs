//! Chooses a cluster to join, requests admission and handles the answer. This is the newcomer's side of R3 in docs/dev/MEMBERSHIP.md.

use sentinel_proto::peer::{JoinAnswer, JoinRefusal, Statement};
use sentinel_proto::types::{HostPort, KeyHash, PublicKey};

use super::HELLO_TTL_MS;
use super::admission::{Refusal, is_worth_logging};
use super::knowledge::Knowledge;
use super::output::Output;
use super::phase::Transition;
use super::types::Effect;
use crate::time::MonoTime;

/// An unjoined node asks this often.
const ASK_MS: u64 = 700;
/// An admitted node asks this often until the log arrives, because the Raft leader may have changed.
const ASK_AGAIN_MS: u64 = 1_500;

/// A member's answer that another node is the Raft leader.
#[derive(Debug)]
struct Referral {
    cluster_id: u64,
    address: HostPort,
    key: KeyHash,
    at: MonoTime,
}

/// The progress of this node's request to join. Each phase hands it to the next, until the node leaves the cluster.
#[derive(Debug, Default)]
pub(super) struct JoinRequest {
    pub(super) asked_at: Option<MonoTime>,
    referral: Option<Referral>,
    pub(super) admitted_by: Option<(HostPort, MonoTime)>,
}

impl JoinRequest {
    /// Asks a member of the cluster that [`best_cluster`] has chosen.
    pub(super) fn ask(
        &mut self,
        known: &Knowledge,
        (key, cluster_id): (PublicKey, u64),
        out: &mut Output<'_>,
    ) {
        if self.is_due(ASK_MS, out.now) {
            self.send(known, cluster_id, Some(key), out);
        }
    }

    /// Asks the cluster that this node has entered.
    pub(super) fn ask_again(&mut self, known: &Knowledge, out: &mut Output<'_>) {
        if self.is_due(ASK_AGAIN_MS, out.now) {
            let members = known
                .trusted(out.now)
                .filter(|(_, peer)| peer.statement.cluster_id == known.raft.cluster_id);
            let best = members.max_by_key(|(_, peer)| leads(&peer.statement));
            self.send(known, known.raft.cluster_id, best.map(|(key, _)| key), out);
        }
    }

    fn is_due(&self, interval_ms: u64, now: MonoTime) -> bool {
        self.asked_at.is_none_or(|at| now.ms_since(at) >= interval_ms)
    }

    /// Asks the node that we were referred to, or else `member`.
    fn send(&mut self, known: &Knowledge, cluster_id: u64, member: Option<PublicKey>, out: &mut Output<'_>) {
        let referral = self
            .referral
            .take()
            .filter(|referral| referral.cluster_id == cluster_id);
        let referred = referral.and_then(|referral| known.peers.find(referral.key));
        if let Some(key) = referred.map(|(key, _)| key).or(member) {
            self.asked_at = Some(out.now);
            out.push(Effect::AskJoin(key, cluster_id));
        }
    }

    pub(super) fn handle_answer(
        &mut self,
        known: &mut Knowledge,
        (key, cluster_id): (PublicKey, u64),
        answer: JoinAnswer,
        out: &mut Output<'_>,
    ) -> Option<Transition> {
        let (now, raft) = (out.now, &known.raft);
        let sender = known
            .peers
            .get(&key)
            .filter(|peer| known.is_trusted(key, peer, now))?;
        let peer = sender.address.clone();
        // An operator removed this node while it was unreachable.
        if answer == JoinAnswer::Refused(JoinRefusal::Removed)
            && cluster_id == raft.cluster_id
            && raft.raft_leader.is_none()
        {
            known.refusals.received = Some(Refusal {
                peer,
                why: JoinRefusal::Removed,
                at: now,
            });
            return None;
        }
        let is_unjoined = raft.cluster_id == 0;
        // An answer matters only to an unjoined node, or to one that has entered this cluster and still waits for its log.
        if cluster_id == 0 || !(is_unjoined || cluster_id == raft.cluster_id && !raft.has_log) {
            return None;
        }
        match answer {
            JoinAnswer::Accepted { rank } => {
                known.refusals.admitted_to(cluster_id);
                self.admitted_by = Some((peer, now));
                return is_unjoined.then_some(Transition::Enter { cluster_id, rank });
            }
            JoinAnswer::Redirect { address, key } => {
                known.peers.refer_to(key, now);
                self.referral = Some(Referral {
                    cluster_id,
                    address,
                    key,
                    at: now,
                });
                self.asked_at = None;
            }
            JoinAnswer::Refused(why) => {
                if is_worth_logging(&why, known.refusals.received.as_ref()) {
                    out.log(format!(
                        "the sentinel at {peer} refuses to let this one join: {why}"
                    ));
                }
                // An election is probably under way.
                self.asked_at.take_if(|_| why == JoinRefusal::NoRaftLeader);
                known.refusals.record(cluster_id, Refusal { peer, why, at: now });
            }
        }
        None
    }

    /// The addresses that this request needs a connection to.
    pub(super) fn contacts(&self, has_log: bool, now: MonoTime) -> impl Iterator<Item = &HostPort> {
        let referred = self
            .referral
            .iter()
            .filter(move |referral| now.ms_since(referral.at) < HELLO_TTL_MS);
        let admitted = self
            .admitted_by
            .iter()
            .filter(move |(_, at)| now.ms_since(*at) < HELLO_TTL_MS || !has_log);
        referred
            .map(|referral| &referral.address)
            .chain(admitted.map(|(address, _)| address))
    }
}

/// Picks a member of the cluster to join, preferring one that has enabled failover, then the smallest rank (a number drawn at
/// bootstrap). A cluster that has refused this node comes last, unless it manages this node's servers.
pub(super) fn best_cluster(known: &Knowledge, now: MonoTime) -> Option<(PublicKey, &Statement)> {
    let members = known.trusted(now).filter(|(key, peer)| {
        let is_dissolved = peer
            .statement
            .cluster
            .as_ref()
            .is_some_and(|cluster| cluster.dissolved);
        peer.statement.cluster_id != 0 && !is_dissolved && known.is_related(*key, peer)
    });
    let members = members.map(|(key, peer)| (key, &*peer.statement));
    members.min_by_key(|(_, statement)| {
        let is_enabled = statement.masters.values().any(|about| about.enabled);
        let would_refuse =
            known.refusals.is_refused_by(statement.cluster_id, now) && !manages_our_servers(known, statement);
        (
            would_refuse,
            !is_enabled,
            statement.rank,
            statement.cluster_id,
            !leads(statement),
        )
    })
}

/// Whether a peer's cluster has enabled failover for servers that this node monitors.
pub(super) fn manages_our_servers(known: &Knowledge, statement: &Statement) -> bool {
    let mut masters = statement.masters.iter();
    masters
        .any(|(name, about)| about.enabled && known.monitors(name) && known.shares_servers(name, statement))
}

fn leads(statement: &Statement) -> bool {
    statement
        .cluster
        .as_ref()
        .is_some_and(|cluster| cluster.is_leader)
}
