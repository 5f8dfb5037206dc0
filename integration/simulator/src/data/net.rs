//! Models the network of the failover simulation: delays, and one-way cuts among nodes and between nodes and servers.

use super::super::rng::Rng;
use super::schedule::{NODES, NetworkConditions};

#[derive(Debug)]
pub(crate) struct Net {
    /// For each sender, a bit set of the nodes that it cannot reach.
    nodes: [u32; NODES],
    /// For each node, a bit set of the servers that it cannot reach. `replies_cut` is the opposite direction.
    there: [u32; NODES],
    back: [u32; NODES],
    travel: NetworkConditions,
}

impl Net {
    pub(crate) fn new(travel: NetworkConditions) -> Self {
        Self {
            nodes: [0; NODES],
            there: [0; NODES],
            back: [0; NODES],
            travel,
        }
    }

    pub(crate) fn travel(&self) -> &NetworkConditions {
        &self.travel
    }

    pub(crate) fn steady(&self) -> crate::steady::BaseLatency {
        self.travel.steady
    }

    pub(crate) fn node_reaches(&self, from: usize, to: usize) -> bool {
        from == to || self.nodes[from] & (1 << to) == 0
    }

    pub(crate) fn both_ways(&self, one: usize, other: usize) -> bool {
        self.node_reaches(one, other) && self.node_reaches(other, one)
    }

    /// Whether the node's requests reach the server.
    pub(crate) fn there(&self, node: usize, server: usize) -> bool {
        self.there[node] & (1 << server) == 0
    }

    /// Whether the server's replies reach the node.
    pub(crate) fn back(&self, node: usize, server: usize) -> bool {
        self.back[node] & (1 << server) == 0
    }

    pub(crate) fn reaches(&self, node: usize, server: usize) -> bool {
        self.there(node, server) && self.back(node, server)
    }

    pub(crate) fn set_node(&mut self, from: usize, to: usize, cut: bool) {
        set(&mut self.nodes[from], to, cut);
    }

    pub(crate) fn set_there(&mut self, node: usize, server: usize, cut: bool) {
        set(&mut self.there[node], server, cut);
    }

    pub(crate) fn set_back(&mut self, node: usize, server: usize, cut: bool) {
        set(&mut self.back[node], server, cut);
    }

    pub(crate) fn heal(&mut self) {
        let travel = NetworkConditions {
            slow: 0,
            log_trouble: 0,
            twice: 0,
            ..self.travel
        };
        *self = Self::new(travel);
    }

    /// How long a message takes.
    pub(crate) fn delay(&self, rng: &mut Rng) -> u64 {
        let varying = if self.travel.slow > 0 && rng.chance(self.travel.slow) {
            rng.range(2, self.travel.slow_ms)
        } else {
            rng.range(0, 2)
        };
        varying + self.travel.steady.round_trip / 2
    }
}

fn set(bits: &mut u32, at: usize, on: bool) {
    if on {
        *bits |= 1 << at;
    } else {
        *bits &= !(1 << at);
    }
}
