//! Which peers are trusted, and which of them belong in the same cluster as this node.

use std::collections::BTreeSet;

use sentinel_proto::types::{MasterName, PublicKey};

use super::knowledge::Knowledge;
use super::peers::Peer;
use super::types::Dialled;
use crate::time::MonoTime;

impl Knowledge {
    /// A peer is trusted if it has the password, is known by its key, or a known peer vouches for it.
    pub(super) fn is_trusted(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        !self.raft.state.membership.removed.contains(&key)
            && (peer.secret || self.is_known(key, peer, now) || self.is_vouched_for(key, peer, now))
    }

    pub(super) fn trusted(&self, now: MonoTime) -> impl Iterator<Item = (PublicKey, &Peer)> {
        self.peers
            .iter()
            .filter(move |(key, peer)| self.is_trusted(*key, peer, now))
    }

    /// The trusted, related peers that are in no cluster.
    pub(super) fn unjoined_peers(&self, now: MonoTime) -> impl Iterator<Item = (PublicKey, &Peer)> {
        self.trusted(now)
            .filter(|(key, peer)| peer.statement.gid == 0 && self.is_related(*key, peer))
    }

    /// The key is a member's, or was in a hello about a master that both monitor, or a member referred us to it.
    fn is_known(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        let hash = key.fingerprint();
        let is_heard = |name: &MasterName| self.hellos.has_heard(hash, name, now) && self.watches(name);
        let watched = peer.statement.names.iter().filter(|(_, about)| about.watched);
        self.raft.state.members.values().any(|member| member.key == key)
            || watched.map(|(name, _)| name).any(is_heard)
            || self.peers.was_referred_to(hash, now)
            || self.is_listed_where_hellos_are_refused(key, peer)
    }

    /// Without hellos, a key is known if it answers at an address in our file. Connecting to us never earns this trust.
    fn is_listed_where_hellos_are_refused(&self, key: PublicKey, peer: &Peer) -> bool {
        let mut shared = peer
            .statement
            .names
            .keys()
            .filter(|name| self.watches(name))
            .peekable();
        self.lists(key) && shared.peek().is_some() && shared.all(|name| self.hellos.refusal(name).is_some())
    }

    fn is_vouched_for(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        let (hash, subject) = (key.fingerprint(), &peer.statement);
        let covers = |names: &BTreeSet<MasterName>| {
            names.is_empty() || names.iter().any(|name| subject.names.contains_key(name))
        };
        self.peers.iter().any(|(by, voucher)| {
            let gid = voucher.statement.gid;
            by != key
                && gid != 0
                && (gid == self.raft.gid || gid == subject.gid)
                && voucher.statement.vouches.get(&hash).is_some_and(covers)
                && self.is_known(by, voucher, now)
        })
    }

    /// Whether the key answered at one of our `sentinel peer` lines.
    fn lists(&self, key: PublicKey) -> bool {
        self.listed
            .iter()
            .any(|address| self.peers.dialled(address) == Some(&Dialled::Key(key)))
    }

    /// Whether a peer shares a master with this node's cluster. If either side has none, `peer` lines decide.
    pub(super) fn is_related(&self, key: PublicKey, peer: &Peer) -> bool {
        let names = &peer.statement.names;
        names
            .keys()
            .any(|name| self.raft.state.groups.contains_key(name) || self.watches(name))
            || (names.is_empty() || self.watched().is_empty()) && self.is_listed(key, peer)
    }

    /// Whether the peer would still be related if this node left its cluster.
    pub(super) fn is_related_by_file(&self, key: PublicKey, peer: &Peer) -> bool {
        let (theirs, own) = (&peer.statement.names, &self.local.settings.groups);
        theirs.keys().any(|name| own.contains_key(name))
            || (theirs.is_empty() || own.is_empty()) && self.is_listed(key, peer)
    }

    fn is_listed(&self, key: PublicKey, peer: &Peer) -> bool {
        self.lists(key) || peer.statement.watches_all && !self.local.peers.is_empty()
    }
}
