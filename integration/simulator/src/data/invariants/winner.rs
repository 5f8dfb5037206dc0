//! Invariant: in a scenario with a `winner` line, that server is the master at the end, and has never been overwritten.
//!
//! Source: the table in docs/DATA.md.

use super::Kind;
use crate::data::schedule::Target;
use crate::data::world::World;

impl World {
    pub(super) fn check_winner(&mut self) -> Option<()> {
        let Target::Server(winner) = self.schedule.winner? else {
            return None;
        };
        (self.now + 500 > self.schedule.ends_at?).then_some(())?;
        let (master, data) = (self.committed_master(), self.servers.process(winner)?.data);
        let history = &self.servers.history;
        // What the first master had ten seconds before its end has reached every replica.
        let mut exits = self.servers.list[0].data_at_exits.iter();
        let has_history =
            exits.all(|end| history.step(history.common(data, *end)).at + 10_000 > history.step(*end).at);
        if master != winner || !has_history {
            self.invariants.fail(
                Kind::Winner,
                format!("R{master} is the master, and R{winner} has its data: {has_history}"),
            );
        }
        Some(())
    }
}
