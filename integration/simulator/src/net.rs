//! Models the network of the membership simulation: one-way cuts, delays, losses and access to the Redis servers.
//! A slot is a host that a sentinel can run on. `name` is a master's index. Rates are per 10,000 messages.

use super::rng::Rng;
use super::schedule::{Bits, MASTERS, SLOTS, Schedule};

/// The delay before a lost TCP segment is retransmitted.
pub(crate) const RESEND_MS: u64 = 300;
/// A connection that is silent for this long is closed.
pub(crate) const PEER_TIMEOUT_MS: u64 = 2_000;

#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) latency: crate::steady::BaseLatency,
    /// For each sender, the slots that it cannot reach.
    cut: [Bits; SLOTS],
    /// For each master, the slots that cannot reach its servers.
    pub(crate) cut_off: [Bits; MASTERS],
    /// The side of each slot, during a partition that also divides the servers.
    split: Option<Bits>,
    /// The first master's servers that are on the side whose bits are set, during a split.
    pub(crate) split_servers: u8,
    loss: u32,
    duplicates: u32,
    slow: u32,
}

impl Net {
    pub(crate) fn new(schedule: &Schedule) -> Self {
        Self {
            cut: [0; SLOTS],
            cut_off: [0; MASTERS],
            split: None,
            split_servers: 0,
            loss: schedule.loss,
            duplicates: schedule.duplicates,
            slow: schedule.slow,
            latency: schedule.latency,
        }
    }

    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        self.cut[from] & (1 << to) == 0
    }

    pub(crate) fn both_ways(&self, a: usize, b: usize) -> bool {
        self.reaches(a, b) && self.reaches(b, a)
    }

    pub(crate) fn reaches_servers(&self, slot: usize, name: usize) -> bool {
        self.cut_off[name] & (1 << slot) == 0
    }

    /// Whether a slot reaches one server of the first master.
    pub(crate) fn reaches_server(&self, slot: usize, server: u8) -> bool {
        let is_near = |sides: Bits| sides >> slot & 1 == Bits::from(self.split_servers >> server & 1);
        self.reaches_servers(slot, 0) && self.split.is_none_or(is_near)
    }

    /// Whether no split puts the two slots on different servers.
    pub(crate) fn same_servers(&self, a: usize, b: usize) -> bool {
        self.split.is_none_or(|sides| sides >> a & 1 == sides >> b & 1)
    }

    pub(crate) fn join_servers(&mut self) {
        self.split = None;
        self.cut_off = [0; MASTERS];
    }

    pub(crate) fn partition(&mut self, sides: Bits, split: bool) {
        self.split = split.then_some(sides);
        for from in 0..SLOTS {
            let side = sides >> from & 1;
            let same = (0..SLOTS).filter(|to| sides >> to & 1 == side);
            let same = same.fold(0, |bits: Bits, to| bits | 1 << to);
            self.cut[from] = !same;
        }
    }

    pub(crate) fn cut(&mut self, from: usize, to: usize) {
        self.cut[from] |= 1 << to;
    }

    pub(crate) fn connect_all(&mut self) {
        self.split = None;
        self.cut = [0; SLOTS];
    }

    pub(crate) fn heal(&mut self) {
        *self = Self {
            latency: self.latency,
            cut: [0; SLOTS],
            cut_off: [0; MASTERS],
            split: None,
            split_servers: 0,
            loss: 0,
            duplicates: 0,
            slow: 0,
        };
    }

    pub(crate) fn is_lost(&self, rng: &mut Rng) -> bool {
        self.loss > 0 && rng.chance(self.loss)
    }

    /// Hellos cross two TCP connections that retransmit, so they are lost only during reconnects.
    pub(crate) fn is_hello_lost(&self, rng: &mut Rng) -> bool {
        self.loss > 0 && rng.chance(self.loss / 3)
    }

    pub(crate) fn copies(&self, rng: &mut Rng) -> usize {
        if self.duplicates > 0 && rng.chance(self.duplicates) {
            2
        } else {
            1
        }
    }

    pub(crate) fn delay(&self, rng: &mut Rng) -> u64 {
        let varying = if self.slow > 0 && rng.chance(self.slow) {
            rng.range(1, 1_500)
        } else {
            rng.range(1, 25)
        };
        varying + self.latency.round_trip / 2
    }
}
