//! Tracks the connected sentinels with their latest statements (self-descriptions), when each key was last heard, and which key
//! answers at each address.

use std::collections::BTreeMap;
use std::sync::Arc;

use sentinel_proto::peer::{Statement, Support};
use sentinel_proto::types::{HostPort, KeyHash, PublicKey};

use super::offer::{Offer, REPEAT_MS};
use super::types::{Dialled, PeerConnected};
use super::{GONE_MS, HELLO_TTL_MS};
use crate::time::MonoTime;

/// The maximum number of keys, and of addresses, that are remembered.
const MAX_REMEMBERED: usize = 1024;

/// A connected sentinel.
#[derive(Debug, Clone)]
pub(super) struct Peer {
    /// A random number that identifies its process.
    boot_id: u64,
    pub(super) address: HostPort,
    /// See [`PeerConnected::has_credentials`].
    pub(super) has_credentials: bool,
    /// See [`PeerConnected::needs_credentials`].
    pub(super) needs_credentials: bool,
    /// Since when it has been connected with its current Raft ID and cluster.
    pub(super) since: MonoTime,
    pub(super) statement: Arc<Statement>,
    /// Its last message of support for an automatic recovery by this node, and when that arrived.
    pub(super) support: Option<(Support, MonoTime)>,
    /// Its hello was received while it was connected.
    pub(super) was_heard: bool,
    pub(super) offer: Option<ReceivedOffer>,
}

/// State that a peer has offered from its former cluster, and that is not merged yet.
#[derive(Debug, Clone)]
pub(super) struct ReceivedOffer {
    pub(super) offer: Offer,
    /// When this part of the offer first arrived.
    pub(super) since: MonoTime,
    repeated_at: MonoTime,
}

#[derive(Debug, Default)]
pub(super) struct Peers {
    connected: BTreeMap<PublicKey, Peer>,
    /// When each key was last heard, in a hello or on a connection.
    heard_at: BTreeMap<KeyHash, MonoTime>,
    dialled: BTreeMap<HostPort, Dialled>,
    /// The keys that a trusted member named as the Raft leader's, and when.
    referred_at: BTreeMap<KeyHash, MonoTime>,
}

impl Peers {
    pub(super) fn get(&self, key: &PublicKey) -> Option<&Peer> {
        self.connected.get(key)
    }

    pub(super) fn contains(&self, key: &PublicKey) -> bool {
        self.connected.contains_key(key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (PublicKey, &Peer)> + Clone {
        self.connected.iter().map(|(key, peer)| (*key, peer))
    }

    pub(super) fn statements(&self) -> impl Iterator<Item = &Statement> + Clone {
        self.connected.values().map(|peer| &*peer.statement)
    }

    /// The connected peer whose key has this fingerprint.
    pub(super) fn find(&self, hash: KeyHash) -> Option<(PublicKey, &Peer)> {
        self.iter().find(|(key, _)| key.fingerprint() == hash)
    }

    pub(super) fn connect(&mut self, connection: PeerConnected, now: MonoTime) {
        self.record_contact(connection.key.fingerprint(), now);
        match self.connected.get_mut(&connection.key) {
            // A further connection to the same process.
            Some(known) if known.boot_id == connection.boot_id => {
                known.address = connection.address;
                known.has_credentials |= connection.has_credentials;
                self.update(connection.key, connection.statement, now);
            }
            _ => {
                let peer = Peer {
                    boot_id: connection.boot_id,
                    address: connection.address,
                    has_credentials: connection.has_credentials,
                    needs_credentials: connection.needs_credentials,
                    since: now,
                    statement: connection.statement,
                    support: None,
                    was_heard: false,
                    offer: None,
                };
                self.connected.insert(connection.key, peer);
            }
        }
    }

    pub(super) fn record_support(&mut self, key: &PublicKey, support: Support, now: MonoTime) {
        if let Some(peer) = self.connected.get_mut(key) {
            peer.support = Some((support, now));
        }
    }

    pub(super) fn mark_heard(&mut self, key: &PublicKey) {
        if let Some(peer) = self.connected.get_mut(key) {
            peer.was_heard = true;
        }
    }

    /// `None` forgets the peer's offer.
    pub(super) fn record_offer(&mut self, key: &PublicKey, offer: Option<Offer>, now: MonoTime) {
        if let Some(peer) = self.connected.get_mut(key) {
            let before = peer.offer.take();
            peer.offer = offer.map(|offer| ReceivedOffer {
                since: before
                    .filter(|before| before.offer.part == offer.part)
                    .map_or(now, |before| before.since),
                offer,
                repeated_at: now,
            });
        }
    }

    pub(super) fn has_offer(&self) -> bool {
        self.connected.values().any(|peer| peer.offer.is_some())
    }

    pub(super) fn disconnect(&mut self, key: &PublicKey) {
        self.connected.remove(key);
    }

    pub(super) fn update(&mut self, key: PublicKey, statement: Arc<Statement>, now: MonoTime) {
        self.record_contact(key.fingerprint(), now);
        if let Some(peer) = self.connected.get_mut(&key) {
            if (peer.statement.raft_id, peer.statement.cluster_id)
                != (statement.raft_id, statement.cluster_id)
            {
                peer.since = now;
            }
            peer.statement = statement;
        }
    }

    pub(super) fn record_contact(&mut self, key: KeyHash, now: MonoTime) {
        if self.heard_at.len() < MAX_REMEMBERED || self.heard_at.contains_key(&key) {
            self.heard_at.insert(key, now);
        }
    }

    pub(super) fn heard_at(&self, key: KeyHash, now: MonoTime) -> Option<MonoTime> {
        self.find(key)
            .map(|_| now)
            .or_else(|| self.heard_at.get(&key).copied())
    }

    pub(super) fn dialled(&self, address: &HostPort) -> Option<&Dialled> {
        self.dialled.get(address)
    }

    pub(super) fn record_dial(&mut self, address: HostPort, result: Dialled) {
        if self.dialled.len() < MAX_REMEMBERED || self.dialled.contains_key(&address) {
            self.dialled.insert(address, result);
        }
    }

    pub(super) fn refer_to(&mut self, key: KeyHash, now: MonoTime) {
        self.referred_at.insert(key, now);
    }

    pub(super) fn was_referred_to(&self, key: KeyHash, now: MonoTime) -> bool {
        self.referred_at
            .get(&key)
            .is_some_and(|at| now.ms_since(*at) < HELLO_TTL_MS)
    }

    pub(super) fn expire(&mut self, now: MonoTime) {
        self.referred_at.retain(|_, at| now.ms_since(*at) < HELLO_TTL_MS);
        self.heard_at.retain(|_, at| now.ms_since(*at) < 10 * GONE_MS);
        for peer in self.connected.values_mut() {
            peer.offer
                .take_if(|received| now.ms_since(received.repeated_at) >= 3 * REPEAT_MS);
        }
        let connected: Vec<KeyHash> = self.connected.keys().map(PublicKey::fingerprint).collect();
        connected
            .into_iter()
            .for_each(|key| self.record_contact(key, now));
    }
}
