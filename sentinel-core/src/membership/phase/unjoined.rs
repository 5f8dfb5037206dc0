//! The phase of a node that is in no cluster. It asks to join one, or bootstraps one with other unjoined nodes (R1 and R2 in
//! docs/dev/MEMBERSHIP.md).

use std::collections::BTreeSet;

use sentinel_proto::peer::{FormerMembership, LeaveReason, Statement};
use sentinel_proto::types::{MasterName, PublicKey};

use super::Transition;
use crate::membership::join_request::{JoinRequest, best_cluster, manages_our_servers};
use crate::membership::knowledge::Knowledge;
use crate::membership::mutants::Mutant;
use crate::membership::offer::Offering;
use crate::membership::output::Output;
use crate::membership::types::{BootstrapCause, Request};
use crate::membership::{ECHO_GAP_MS, HELLO_TTL_MS, OUTSIDER_WAIT_MS, explain};
use crate::time::MonoTime;

/// The set of unjoined peers must be stable for this long before one of them bootstraps.
const STABLE_MS: u64 = 1_000;
/// A node with quorum 1 listens for this long before it bootstraps alone.
const SILENCE_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(in crate::membership) struct Unjoined {
    pub(super) request: JoinRequest,
    /// Sends the state of this node's former cluster to be merged, before the node asks to join.
    pub(in crate::membership) offering: Offering,
    /// The other unjoined nodes.
    peers: BTreeSet<PublicKey>,
    peers_since: MonoTime,
    /// Since when `peers` has been non-empty.
    waiting_since: Option<MonoTime>,
    /// When a peer, trusted or not, last said that its cluster manages one of this node's masters.
    survivor_seen_at: Option<MonoTime>,
}

impl Unjoined {
    pub(super) fn step(
        &mut self,
        known: &Knowledge,
        operator: &mut Option<Request>,
        out: &mut Output<'_>,
    ) -> Option<Transition> {
        let now = out.now;
        if let Some((key, target)) = best_cluster(known, now)
            && self.offering.step(known, target, out)
        {
            self.request.ask(known, (key, target.cluster_id), out);
        }
        let peers: BTreeSet<PublicKey> = known.unjoined_peers(now).map(|(key, _)| key).collect();
        self.waiting_since = (!peers.is_empty()).then(|| self.waiting_since.unwrap_or(now));
        if peers != self.peers {
            (self.peers, self.peers_since) = (peers, now);
        }
        if known
            .peers
            .statements()
            .any(|statement| manages_our_servers(known, statement))
        {
            self.survivor_seen_at = Some(now);
        }
        let cause = match operator.take() {
            Some(Request::Bootstrap) => Some(BootstrapCause::Operator),
            Some(Request::Recover) | None => self.bootstrap_cause(known, out.now),
        };
        if cause.is_none() {
            explain::unjoined(known, out);
        }
        cause.map(Transition::Bootstrap)
    }

    fn bootstrap_cause(&self, known: &Knowledge, now: MonoTime) -> Option<BootstrapCause> {
        // An untrusted peer is disconnected from time to time, and dials again.
        let has_survivor = self
            .survivor_seen_at
            .is_some_and(|at| now.ms_since(at) < HELLO_TTL_MS);
        let heeds_clusters = !known.mutants.has(Mutant::BootstrapBesideCluster);
        if may_only_join(&known.raft.left)
            || heeds_clusters && (has_survivor || hears_of_an_enabled_cluster(known, now))
        {
            return None;
        }
        let hears_of_a_cluster = heeds_clusters && hears_of_a_cluster(known, now);
        // An existing cluster goes first. Otherwise a wrong `alone` line would bootstrap and dissolve forever.
        if known.local.alone {
            return (!hears_of_a_cluster).then_some(BootstrapCause::Operator);
        }
        let Some(waiting_since) = self.waiting_since else {
            return (!hears_of_a_cluster && is_sole_sentinel(known, now)).then_some(BootstrapCause::Silence);
        };
        // The key decides between copied files with the same `myid`.
        let rivals = known.unjoined_peers(now).filter(|(key, peer)| {
            !may_only_join(&peer.statement.former_memberships)
                && (&peer.statement.myid, *key) < (&known.local.myid, known.local.key)
        });
        // A cluster that does not admit this node, and each node that should have bootstrapped, is waited for once.
        let turns = rivals.count() as u64 + u64::from(hears_of_a_cluster);
        if turns > 0 {
            let has_waited = now.ms_since(waiting_since) >= turns * OUTSIDER_WAIT_MS;
            has_waited.then_some(BootstrapCause::Meeting)
        } else if now.ms_since(self.peers_since) >= STABLE_MS
            || now.ms_since(waiting_since) >= OUTSIDER_WAIT_MS
        {
            Some(BootstrapCause::Meeting)
        } else {
            known
                .all_expected_connected(now)
                .then_some(BootstrapCause::Complete)
        }
    }
}

/// A cluster that may have enabled failover is waited for as long as it is there, unless it has turned out to be another deployment.
fn hears_of_an_enabled_cluster(known: &Knowledge, now: MonoTime) -> bool {
    let may_act = |statement: &Statement| {
        statement
            .cluster
            .as_ref()
            .is_some_and(|cluster| cluster.enable_in_log)
            && !known.refusals.is_refused_by(statement.cluster_id, now)
            || statement.cluster_id == 0
                && statement
                    .masters
                    .iter()
                    .any(|(name, about)| about.hears_other_cluster && known.monitors(name))
    };
    known
        .hellos
        .senders()
        .any(|(_, _, sender)| sender.is_enabled && sender.is_shared)
        || known
            .trusted(now)
            .any(|(key, peer)| may_act(&peer.statement) && known.is_related(key, peer))
}

/// A surviving member can connect before its hello arrives here, so an untrusted peer's statement about itself counts as a hello.
fn hears_of_a_cluster(known: &Knowledge, now: MonoTime) -> bool {
    let is_survivor = |statement: &Statement| {
        statement
            .masters
            .iter()
            .any(|(name, about)| about.enabled && known.monitors(name))
    };
    known
        .hellos
        .senders()
        .any(|(_, _, sender)| sender.cluster_id != 0)
        || known.peers.statements().any(is_survivor)
        || known
            .trusted(now)
            .any(|(key, peer)| peer.statement.cluster_id != 0 && known.is_related(key, peer))
}

/// Whether a master has quorum 1, and no other sentinel is heard or expected.
fn is_sole_sentinel(known: &Knowledge, now: MonoTime) -> bool {
    // A quorum that was lowered at run time does not show that no other sentinel will start.
    let file_agrees = |name: &MasterName| {
        !known.local.monitors.contains(name) || known.local.quorum_one_masters.contains(name)
    };
    let is_silent = |name: &MasterName| {
        known.hellos.echoed_within(name, ECHO_GAP_MS, now)
            && !known.hellos.hears_anybody(name, SILENCE_MS, now)
    };
    let mut groups = known.raft.state.groups.values();
    groups.any(|group| group.options.odown_quorum == 1 && file_agrees(&group.name) && is_silent(&group.name))
        && known
            .expected_addresses()
            .all(|address| known.is_own_address(&address))
        && now.ms_since(known.started) >= SILENCE_MS
}

/// R16: a sentinel that was removed from a cluster, or lost log entries, never bootstraps a second one by itself.
pub(in crate::membership) fn may_only_join(left: &[FormerMembership]) -> bool {
    left.last().is_some_and(|left| left.why == LeaveReason::Removed)
}
