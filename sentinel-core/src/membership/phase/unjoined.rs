//! R1 and R2: a node that is in no cluster asks to join one, or bootstraps one with other unjoined nodes.

use std::collections::BTreeSet;

use sentinel_proto::peer::{Left, LeftBecause, Statement};
use sentinel_proto::types::{MasterName, PublicKey};

use super::Transition;
use crate::membership::join_request::JoinRequest;
use crate::membership::knowledge::Knowledge;
use crate::membership::mutants::Mutant;
use crate::membership::output::Output;
use crate::membership::types::{BootstrapCause, Request};
use crate::membership::{ECHO_GAP_MS, HEARD_MS, explain};
use crate::time::MonoTime;

/// The set of unjoined peers must be stable for this long before one of them bootstraps.
const STABLE_MS: u64 = 1_000;
/// A node with quorum 1 listens for this long before it bootstraps alone.
const SILENCE_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(in crate::membership) struct Unjoined {
    pub(super) request: JoinRequest,
    /// The other unjoined nodes.
    peers: BTreeSet<PublicKey>,
    peers_since: MonoTime,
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
        self.request.ask(known, out);
        let peers: BTreeSet<PublicKey> = known.unjoined_peers(out.now).map(|(key, _)| key).collect();
        if peers != self.peers {
            (self.peers, self.peers_since) = (peers, out.now);
        }
        if known
            .peers
            .statements()
            .any(|statement| manages_our_master(known, statement))
        {
            self.survivor_seen_at = Some(out.now);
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
            .is_some_and(|at| now.ms_since(at) < HEARD_MS);
        if may_only_join(&known.raft.left)
            || (has_survivor || hears_of_a_cluster(known, now))
                && !known.mutants.has(Mutant::FoundBesideGroup)
        {
            return None;
        }
        // An existing cluster goes first. Otherwise a wrong `alone` line would bootstrap and dissolve forever.
        if known.local.alone {
            return Some(BootstrapCause::Operator);
        }
        if self.peers.is_empty() {
            return is_sole_sentinel(known, now).then_some(BootstrapCause::Silence);
        }
        let mut rivals = known
            .unjoined_peers(now)
            .filter(|(_, peer)| !may_only_join(&peer.statement.left));
        // The key decides between copied files with the same `myid`.
        if !rivals.all(|(key, peer)| (&peer.statement.myid, key) > (&known.local.myid, known.local.key)) {
            None
        } else if now.ms_since(self.peers_since) >= STABLE_MS {
            Some(BootstrapCause::Meeting)
        } else {
            known.is_complete(now).then_some(BootstrapCause::Complete)
        }
    }
}

/// A survivor can find this node before this node has received its hello. Like a hello, its statement only delays the bootstrap.
fn manages_our_master(known: &Knowledge, statement: &Statement) -> bool {
    statement
        .names
        .iter()
        .any(|(name, about)| about.settled && known.watches(name))
}

fn hears_of_a_cluster(known: &Knowledge, now: MonoTime) -> bool {
    known.hellos.senders().any(|(_, _, sender)| sender.gid != 0)
        || known
            .trusted(now)
            .any(|(key, peer)| peer.statement.gid != 0 && known.is_related(key, peer))
}

/// Whether a master has quorum 1, and no other sentinel is heard or expected.
fn is_sole_sentinel(known: &Knowledge, now: MonoTime) -> bool {
    // A quorum that was lowered at run time does not show that no other sentinel will start.
    let file_agrees =
        |name: &MasterName| !known.local.watches.contains(name) || known.local.enough.contains(name);
    let is_silent = |name: &MasterName| {
        known.hellos.echoed_within(name, ECHO_GAP_MS, now)
            && !known.hellos.hears_anybody(name, SILENCE_MS, now)
    };
    let mut groups = known.raft.state.groups.values();
    groups.any(|group| group.options.odown_quorum == 1 && file_agrees(&group.name) && is_silent(&group.name))
        && known.expected_addresses().all(|address| known.is_own(&address))
        && now.ms_since(known.started) >= SILENCE_MS
}

/// R16: a sentinel that lost its place in a cluster never starts a second one by itself.
pub(in crate::membership) fn may_only_join(left: &[Left]) -> bool {
    left.last().is_some_and(|left| left.why == LeftBecause::Removed)
}
