//! Models the network of the failover simulation: delays, and one-way cuts among nodes and between nodes and servers.

use super::super::rng::Rng;
use super::schedule::{NODES, NetworkConditions};

#[derive(Debug)]
pub(crate) struct Net {
    /// For each sender, a bit set of the nodes that it cannot reach.
    nodes: [u32; NODES],
    /// For each node, a bit set of the servers that it cannot reach. `replies_cut` is the opposite direction.
    requests_cut: [u32; NODES],
    replies_cut: [u32; NODES],
    conditions: NetworkConditions,
}

impl Net {
    pub(crate) fn new(conditions: NetworkConditions) -> Self {
        Self {
            nodes: [0; NODES],
            requests_cut: [0; NODES],
            replies_cut: [0; NODES],
            conditions,
        }
    }

    pub(crate) fn conditions(&self) -> &NetworkConditions {
        &self.conditions
    }

    pub(crate) fn latency(&self) -> crate::steady::BaseLatency {
        self.conditions.latency
    }

    pub(crate) fn node_reaches(&self, from: usize, to: usize) -> bool {
        from == to || self.nodes[from] & (1 << to) == 0
    }

    pub(crate) fn both_ways(&self, one: usize, other: usize) -> bool {
        self.node_reaches(one, other) && self.node_reaches(other, one)
    }

    /// Whether the node's requests reach the server.
    pub(crate) fn request_arrives(&self, node: usize, server: usize) -> bool {
        self.requests_cut[node] & (1 << server) == 0
    }

    /// Whether the server's replies reach the node.
    pub(crate) fn reply_arrives(&self, node: usize, server: usize) -> bool {
        self.replies_cut[node] & (1 << server) == 0
    }

    pub(crate) fn reaches(&self, node: usize, server: usize) -> bool {
        self.request_arrives(node, server) && self.reply_arrives(node, server)
    }

    pub(crate) fn set_peer_cut(&mut self, from: usize, to: usize, cut: bool) {
        set(&mut self.nodes[from], to, cut);
    }

    pub(crate) fn set_request_cut(&mut self, node: usize, server: usize, cut: bool) {
        set(&mut self.requests_cut[node], server, cut);
    }

    pub(crate) fn set_reply_cut(&mut self, node: usize, server: usize, cut: bool) {
        set(&mut self.replies_cut[node], server, cut);
    }

    pub(crate) fn heal(&mut self) {
        let conditions = NetworkConditions {
            slow: 0,
            log_faults: 0,
            duplicates: 0,
            ..self.conditions
        };
        *self = Self::new(conditions);
    }

    /// How long a message takes.
    pub(crate) fn delay(&self, rng: &mut Rng) -> u64 {
        let varying = if self.conditions.slow > 0 && rng.chance(self.conditions.slow) {
            rng.range(2, self.conditions.slow_ms)
        } else {
            rng.range(0, 2)
        };
        varying + self.conditions.latency.round_trip / 2
    }
}

fn set(bits: &mut u32, at: usize, on: bool) {
    if on {
        *bits |= 1 << at;
    } else {
        *bits &= !(1 << at);
    }
}
