//! Measures a history's data loss and downtime from the model's ground truth, without exemptions and without using product code.

use std::fmt;

use super::history::Point;
use super::world::World;

/// The four data outcomes of one history, or their sums over many.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// Writes that clients saw acknowledged.
    pub acknowledged: u64,
    /// Those of them that the final master lacks.
    pub lost: u64,
    /// Time in which the committed master took no writes.
    pub masterless_ms: u64,
    /// Time in which two or more of the group's servers took writes.
    pub two_masters_ms: u64,
    /// Commands that the operator had to give.
    pub interventions: u64,
}

impl Outcomes {
    pub(crate) fn add(&mut self, other: Self) {
        self.acknowledged += other.acknowledged;
        self.lost += other.lost;
        self.masterless_ms += other.masterless_ms;
        self.two_masters_ms += other.two_masters_ms;
        self.interventions += other.interventions;
    }
}

impl fmt::Display for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of {} writes lost, {} s without a master, {} s with two masters, {} interventions",
            self.lost,
            self.acknowledged,
            self.masterless_ms / 1_000,
            self.two_masters_ms / 1_000,
            self.interventions
        )
    }
}

/// The measurement of a history in progress.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    pub(crate) writes: Vec<Point>,
    pub(crate) sums: Outcomes,
    sampled_at: u64,
}

impl World {
    pub(crate) fn sample_outcomes(&mut self) {
        let serves = |server: &usize| {
            self.servers.is_writable(*server)
                && !self.servers.list[*server].is_foreign()
                && !self.is_standalone(*server)
        };
        let has_master = serves(&self.committed_master());
        let masters = (0..self.servers.list.len()).filter(serves).count();
        let elapsed = self.now - std::mem::replace(&mut self.meter.sampled_at, self.now);
        self.meter.sums.masterless_ms += elapsed * u64::from(!has_master);
        self.meter.sums.two_masters_ms += elapsed * u64::from(masters > 1);
    }

    pub(crate) fn outcomes(&self) -> Outcomes {
        let master = &self.servers.list[self.committed_master()];
        let data = master
            .process
            .as_ref()
            .map_or_else(|| master.loaded(0).data, |process| process.data);
        let lost = self
            .meter
            .writes
            .iter()
            .filter(|write| self.servers.history.excess(**write, data).0 > 0);
        Outcomes {
            acknowledged: self.meter.writes.len() as u64,
            lost: lost.count() as u64,
            ..self.meter.sums
        }
    }
}
