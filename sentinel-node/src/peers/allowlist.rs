//! Maps peers' public keys to Raft IDs. Raft requests and opinions about masters are accepted only from these keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use sentinel_proto::{HostPort, NodeId, PublicKey, SentinelId};

/// The sentinels of this node's cluster, according to the membership rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Allowlist {
    /// The cluster ID. Zero means that this node has not joined, and then no peer is allowed.
    pub cluster_id: u64,
    /// This node's Raft ID.
    pub me: NodeId,
    /// The members, which may or may not include this node.
    pub members: BTreeMap<NodeId, AllowlistEntry>,
    /// Other peers that proved their key and whose claim to be in this cluster is trusted, with the Raft IDs that they claim.
    pub extra: BTreeMap<PublicKey, NodeId>,
}

impl Default for Allowlist {
    fn default() -> Self {
        Self {
            cluster_id: 0,
            me: NodeId(0),
            members: BTreeMap::new(),
            extra: BTreeMap::new(),
        }
    }
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowlistEntry {
    /// The member's public key.
    pub key: PublicKey,
    /// Identity shown to clients.
    pub myid: SentinelId,
    /// The member's committed address.
    pub address: HostPort,
}

/// The allowlist as a one-to-one mapping between keys and Raft IDs. No other peer can claim the ID or key of a member or of
/// this node.
#[derive(Debug, Default)]
pub(super) struct AllowlistIndex {
    allowlist: Arc<Allowlist>,
    nodes: BTreeMap<PublicKey, NodeId>,
    keys: BTreeMap<NodeId, PublicKey>,
}

impl AllowlistIndex {
    /// `own`: this node's key.
    pub(super) fn new(allowlist: Arc<Allowlist>, own: PublicKey) -> Self {
        let mut allowed = Self::default();
        let members = allowlist.members.iter().map(|(node, entry)| (entry.key, *node));
        let extra = allowlist.extra.iter().map(|(key, node)| (*key, *node));
        // While a sentinel rejoins, two members have its key. The Raft ID that it claims takes precedence.
        let claimed = members
            .clone()
            .filter(|(key, node)| allowlist.extra.get(key) == Some(node));
        for (key, node) in claimed.chain(members).chain(extra) {
            let taken = allowlist
                .members
                .get(&node)
                .is_some_and(|member| member.key != key);
            if key.is_none() || key == own || node == allowlist.me || taken {
                continue;
            }
            if !allowed.nodes.contains_key(&key) && !allowed.keys.contains_key(&node) {
                allowed.nodes.insert(key, node);
                allowed.keys.insert(node, key);
            }
        }
        allowed.allowlist = allowlist;
        allowed
    }

    pub(super) fn allowlist(&self) -> &Allowlist {
        &self.allowlist
    }

    /// The Raft ID of a peer that claims to be in `cluster_id`, or `None` if it is not in this node's cluster.
    pub(super) fn raft_id_of(&self, key: &PublicKey, cluster_id: u64) -> Option<NodeId> {
        if cluster_id == 0 || cluster_id != self.allowlist.cluster_id {
            return None;
        }
        self.nodes.get(key).copied()
    }

    /// Whether the key is on the allowlist, whichever cluster the peer now claims.
    pub(super) fn has(&self, key: &PublicKey) -> bool {
        self.nodes.contains_key(key)
    }

    pub(super) fn key(&self, node: NodeId) -> Option<&PublicKey> {
        self.keys.get(&node)
    }

    /// All keys but our own.
    pub(super) fn all_keys(&self) -> impl Iterator<Item = &PublicKey> {
        self.nodes.keys()
    }

    /// The members other than this node.
    pub(super) fn other_members(&self) -> impl Iterator<Item = (NodeId, &AllowlistEntry)> {
        let me = self.allowlist.me;
        let members = self.allowlist.members.iter().map(|(node, entry)| (*node, entry));
        members.filter(move |(node, _)| *node != me)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: u8) -> PublicKey {
        PublicKey([n; 32])
    }

    fn member(node: u64, n: u8) -> (NodeId, AllowlistEntry) {
        let entry = AllowlistEntry {
            key: key(n),
            myid: SentinelId::from_bytes([n; 20]),
            address: HostPort::new("127.0.0.1", n.into()),
        };
        (NodeId(node), entry)
    }

    fn allowed(members: &[(u64, u8)], extra: &[(u8, u64)]) -> AllowlistIndex {
        let allowlist = Allowlist {
            cluster_id: 7,
            me: NodeId(1),
            members: members.iter().map(|(node, n)| member(*node, *n)).collect(),
            extra: extra.iter().map(|(n, node)| (key(*n), NodeId(*node))).collect(),
        };
        AllowlistIndex::new(Arc::new(allowlist), key(1))
    }

    #[test]
    fn listed_keys_are_allowed_only_in_the_same_cluster() {
        let allowed = allowed(&[(1, 1), (2, 2)], &[(3, 3)]);
        assert_eq!(allowed.raft_id_of(&key(2), 7), Some(NodeId(2)));
        assert_eq!(allowed.raft_id_of(&key(3), 7), Some(NodeId(3)));
        assert_eq!(allowed.raft_id_of(&key(4), 7), None, "a stranger");
        assert_eq!(allowed.raft_id_of(&key(1), 7), None, "this node itself");
        assert_eq!(allowed.raft_id_of(&key(2), 8), None, "it left for another group");
        assert_eq!(allowed.raft_id_of(&key(2), 0), None, "it is lone");
        assert_eq!(allowed.key(NodeId(3)), Some(&key(3)));
        assert_eq!(
            allowed.other_members().map(|(node, _)| node).collect::<Vec<_>>(),
            [NodeId(2)]
        );
    }

    #[test]
    fn no_peer_can_impersonate_a_member_or_this_node() {
        let allowed = allowed(
            &[(1, 1), (2, 2)],
            &[(3, 2), (4, 1), (2, 9), (1, 8), (5, 6), (6, 6)],
        );
        assert_eq!(allowed.raft_id_of(&key(3), 7), None, "the id of a member");
        assert_eq!(allowed.raft_id_of(&key(4), 7), None, "our id");
        assert_eq!(
            allowed.raft_id_of(&key(2), 7),
            Some(NodeId(2)),
            "a member is no other node"
        );
        assert_eq!(allowed.raft_id_of(&key(1), 7), None, "our key");
        assert_eq!(allowed.key(NodeId(6)), Some(&key(5)), "one of two");
        assert_eq!(allowed.raft_id_of(&key(6), 7), None);
    }

    #[test]
    fn an_empty_key_or_cluster_id_allows_no_peer() {
        assert_eq!(allowed(&[(2, 0)], &[]).raft_id_of(&PublicKey::default(), 7), None);
        assert_eq!(
            allowed(&[(2, 0)], &[(3, 2)]).raft_id_of(&key(3), 7),
            None,
            "nor somebody else's"
        );
        let unjoined = Allowlist {
            members: [member(2, 2)].into(),
            ..Allowlist::default()
        };
        assert_eq!(
            AllowlistIndex::new(Arc::new(unjoined), key(1)).raft_id_of(&key(2), 0),
            None
        );
    }
}
