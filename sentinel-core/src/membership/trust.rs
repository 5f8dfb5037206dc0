//! Who is believed, and whom to be connected with.

use std::collections::BTreeSet;

use sentinel_proto::peer::{JoinAnswer, JoinRefusal};
use sentinel_proto::types::{HostPort, KeyHash, MasterName, PublicKey};

use super::HEARD_MS;
use super::core::{MembershipCore, Peer};
use super::types::{Effect, LineIs};
use crate::replicated::Expected;
use crate::time::MonoTime;

/// Somebody who is not trusted may be connected for so long: its hello may be on its way.
const UNTRUSTED_MS: u64 = 10_000;

impl MembershipCore {
    /// The group's secret, or a member's key, or a key that was heard on a server of a name that both have, or that somebody
    /// vouches for who is trusted by one of these.
    pub(super) fn is_trusted(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        if self.raft.state.membership.removed.contains(&key) {
            return false;
        }
        peer.secret || self.is_known(key, peer, now) || self.is_vouched(key, peer, now)
    }

    /// Trusted by its own key.
    fn is_known(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        let hash = key.fingerprint();
        let member = self.raft.state.members.values().any(|m| m.key == key);
        let heard = |name: &MasterName| self.hearing.has_heard(hash, name, now) && self.watches(name);
        let watched = peer.statement.names.iter().filter(|(_, n)| n.watched);
        member
            || watched.map(|(name, _)| name).any(heard)
            || self
                .named
                .get(&hash)
                .is_some_and(|at| now.ms_since(*at) < HEARD_MS)
            || self.is_listed_where_hellos_are_refused(key, peer)
    }

    /// Where the servers refuse hellos, nothing can be heard there: a key that answers at an address of our own file, which
    /// we dialled, stands for that. It is no trust by source address: nobody gets it by connecting to us.
    fn is_listed_where_hellos_are_refused(&self, key: PublicKey, peer: &Peer) -> bool {
        if !self.lists(key) {
            return false;
        }
        let mut shared = peer
            .statement
            .names
            .keys()
            .filter(|name| self.watches(name))
            .peekable();
        shared.peek().is_some() && shared.all(|name| self.hearing.refusal(name).is_some())
    }

    fn is_vouched(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        let hash = key.fingerprint();
        let (gid, of) = (self.raft.gid, &peer.statement);
        self.peers.iter().any(|(by, voucher)| {
            let said = &voucher.statement;
            let of_a_group = said.gid != 0 && (said.gid == gid || said.gid == of.gid);
            let vouches = said.vouches.get(&hash);
            let common = |names: &BTreeSet<MasterName>| {
                names.is_empty() || names.iter().any(|n| of.names.contains_key(n))
            };
            *by != key && of_a_group && vouches.is_some_and(common) && self.is_known(*by, voucher, now)
        })
    }

    /// Whether a connected key is trusted.
    #[must_use]
    pub fn trusts(&self, key: PublicKey, now: MonoTime) -> bool {
        self.peers
            .get(&key)
            .is_some_and(|peer| self.is_trusted(key, peer, now))
    }

    /// Trusted ones, with their keys.
    pub(super) fn trusted(&self, now: MonoTime) -> impl Iterator<Item = (PublicKey, &Peer)> {
        let trusted = self
            .peers
            .iter()
            .filter(move |(key, peer)| self.is_trusted(**key, peer, now));
        trusted.map(|(key, peer)| (*key, peer))
    }

    /// A `sentinel peer` line of ours led to that key.
    pub(super) fn lists(&self, key: PublicKey) -> bool {
        let mut lines = self.peer_lines.iter();
        lines.any(|line| self.lines.get(line) == Some(&LineIs::Key(key)))
    }

    /// A name in common; or, where there is none yet on either side, a peer line.
    pub(super) fn is_related(&self, key: PublicKey, peer: &Peer) -> bool {
        let names = &peer.statement.names;
        // A member speaks for its group: also of names that it does not watch itself.
        let ours = |name: &MasterName| self.raft.state.groups.contains_key(name) || self.watches(name);
        if names.keys().any(ours) {
            return true;
        }
        let nameless = names.is_empty() || self.watched().is_empty();
        nameless && self.is_listed(key, peer)
    }

    /// The same for this node as it would be without its group.
    pub(super) fn is_related_alone(&self, key: PublicKey, peer: &Peer) -> bool {
        let (theirs, own) = (&peer.statement.names, &self.own.settings.groups);
        let nameless = theirs.is_empty() || own.is_empty();
        theirs.keys().any(|name| own.contains_key(name)) || nameless && self.is_listed(key, peer)
    }

    /// A peer line, here or there.
    fn is_listed(&self, key: PublicKey, peer: &Peer) -> bool {
        self.lists(key) || peer.statement.watches_all && !self.own.peers.is_empty()
    }

    /// The keys of everybody whom the file names, and our own; `None` = it names nobody, or somebody did not answer.
    pub(super) fn expected_keys(&self) -> Option<BTreeSet<KeyHash>> {
        let mut keys = BTreeSet::from([self.own.key.fingerprint()]);
        let known = addresses(&self.own.settings.membership.expected);
        let known = known.into_iter().flat_map(|address| self.resolved(address));
        for line in self.peer_lines.iter().cloned().chain(known) {
            match self.lines.get(&line) {
                Some(LineIs::Key(key)) if self.peers.contains_key(key) => {
                    keys.insert(key.fingerprint());
                }
                Some(LineIs::Myself) => {}
                _ if line == self.address => {}
                _ => return None,
            }
        }
        (keys.len() > 1).then_some(keys)
    }

    /// The addresses that a line stands for: several for the name of a headless service, else itself.
    pub(super) fn resolved(&self, line: &HostPort) -> Vec<HostPort> {
        let ips = if line.ip().is_some() {
            None
        } else {
            self.names.ips(&line.host)
        };
        match ips.filter(|ips| ips.len() > 1) {
            Some(ips) => ips
                .iter()
                .map(|ip| HostPort::new(ip.to_string(), line.port))
                .collect(),
            None => vec![line.clone()],
        }
    }

    /// Where sentinels are said to be that did not come yet: by the file of a lone node, or those of a group.
    pub(super) fn expected_addresses(&self) -> impl Iterator<Item = HostPort> {
        let expected = addresses(&self.raft.state.membership.expected);
        expected.into_iter().flat_map(|address| self.resolved(address))
    }

    /// R13: everybody expected is connected, trusted, of no other group, and expects the same.
    pub(super) fn is_complete(&self, now: MonoTime) -> bool {
        let Some(expected) = self.expected_keys() else {
            return false;
        };
        let me = self.own.key.fingerprint();
        expected.iter().filter(|hash| **hash != me).all(|hash| {
            let peer = self.peers.iter().find(|(key, _)| key.fingerprint() == *hash);
            peer.is_some_and(|(key, peer)| {
                let said = &peer.statement;
                let ours = said.gid == 0 || said.gid == self.raft.gid;
                ours && said.expects.as_ref() == Some(&expected) && self.is_trusted(*key, peer, now)
            })
        })
    }

    /// Whom to keep a connection to.
    pub(super) fn targets(&self, now: MonoTime) -> BTreeSet<HostPort> {
        let heard = self.hearing.speakers().map(|(_, _, s)| &s.address);
        let members = self
            .raft
            .state
            .members
            .iter()
            .filter(|(node, _)| **node != self.raft.raft_id);
        let members = members.map(|(_, m)| &m.address);
        let left = self.raft.left.iter().flat_map(|left| &left.others);
        let led = self
            .peers
            .values()
            .filter_map(|p| p.statement.group.as_ref()?.raft_leader.as_ref());
        let fresh = |at: &MonoTime| now.ms_since(*at) < HEARD_MS;
        let see = self
            .see
            .iter()
            .filter(|(_, _, _, at)| fresh(at))
            .map(|(_, address, _, _)| address);
        let by = self
            .let_in_by
            .iter()
            .filter(|(_, at)| fresh(at) || !self.raft.has_log)
            .map(|(by, _)| by);
        let mut targets = self.peer_lines.clone();
        // Whoever reached us and is trusted is dialled back: only who dials shows that it knows the secret.
        targets.extend(self.trusted(now).map(|(_, peer)| peer.address.clone()));
        targets.extend(
            heard
                .chain(members)
                .chain(left)
                .chain(led)
                .chain(see)
                .chain(by)
                .cloned(),
        );
        targets.extend(self.expected_addresses());
        targets.retain(|address| *address != self.address);
        targets
    }

    /// Ends connections with strangers, once they had the time to become known.
    pub(super) fn close_untrusted(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        let old = |peer: &Peer| now.ms_since(peer.since) >= UNTRUSTED_MS;
        let strangers: Vec<PublicKey> = self
            .peers
            .iter()
            .filter(|(key, peer)| old(peer) && !self.is_trusted(**key, peer, now))
            .map(|(key, _)| *key)
            .collect();
        self.closing.retain(|key, _| strangers.contains(key));
        for key in strangers {
            if self.closing.insert(key, now).is_some() {
                continue;
            }
            let refusal = if self.raft.state.membership.removed.contains(&key) {
                // It may be waiting for us as one of its group.
                let answer = JoinAnswer::No(JoinRefusal::Removed);
                effects.push(Effect::AnswerJoin(key, self.raft.gid, answer));
                JoinRefusal::Removed
            } else {
                JoinRefusal::Untrusted
            };
            effects.push(Effect::Close(key, refusal.to_string()));
        }
    }
}

/// The same few sentinels are expected for each name.
fn addresses(expected: &BTreeSet<Expected>) -> BTreeSet<&HostPort> {
    expected.iter().map(|expected| &expected.address).collect()
}
