//! The network between hosts: who reaches whom in which direction, how late, and who reaches the servers.

use super::rng::Rng;
use super::schedule::{Bits, NAMES, SLOTS, Schedule};

/// A TCP segment that did not arrive is sent again after this.
pub(crate) const RESEND_MS: u64 = 300;
/// Without a sign of life for so long a connection is given up.
pub(crate) const BREAKS_MS: u64 = 2_000;

#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) steady: crate::steady::Steady,
    /// By sender: receivers that are not reached.
    cut: [Bits; SLOTS],
    /// By name: places that do not reach its servers.
    pub(crate) cut_off: [Bits; NAMES],
    /// Places on different sides are not on the same servers.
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
            cut_off: [0; NAMES],
            split: None,
            split_servers: 0,
            loss: schedule.loss,
            duplicates: schedule.duplicates,
            slow: schedule.slow,
            steady: schedule.steady,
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

    /// Whether a place reaches one server of the first master.
    pub(crate) fn reaches_server(&self, slot: usize, server: u8) -> bool {
        let is_near = |sides: Bits| sides >> slot & 1 == Bits::from(self.split_servers >> server & 1);
        self.reaches_servers(slot, 0) && self.split.is_none_or(is_near)
    }

    /// Both are on the same servers, where they reach any.
    pub(crate) fn same_servers(&self, a: usize, b: usize) -> bool {
        self.split.is_none_or(|sides| sides >> a & 1 == sides >> b & 1)
    }

    pub(crate) fn join_servers(&mut self) {
        self.split = None;
        self.cut_off = [0; NAMES];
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
            steady: self.steady,
            cut: [0; SLOTS],
            cut_off: [0; NAMES],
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

    /// Hellos go through two connections that send again; some are lost while those are made anew.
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
        varying + self.steady.round_trip / 2
    }
}
