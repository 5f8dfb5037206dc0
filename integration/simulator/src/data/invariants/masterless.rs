//! Never without a master for longer than 30 s, down-after and a second, by the slowest of the sentinels' clocks, while a majority of sentinels reaches a candidate with
//! data, or with none where nobody has any. Each raft_leader that goes takes up to a second of what it counted with it.
//!
//! Source: docs/DATA.md, "What is promised".

use super::super::redis::Process;
use super::super::world::World;
use super::Kind;

const GRACE_MS: u64 = 30_000;
const SLACK_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Masterless {
    /// With the term of the log then.
    since: Option<(u64, u64)>,
}

impl World {
    fn in_reach(&self, server: usize) -> bool {
        let reached = (0..self.nodes.len())
            .filter(|n| self.nodes[*n].runs(self.now) && self.net.reaches(*n, server))
            .count();
        reached * 2 > self.nodes.len()
    }

    pub(super) fn answers(&self, server: usize) -> Option<&Process> {
        let (now, of) = (self.now, &self.servers.list[server]);
        let able = |p: &&Process| !p.is_hung(now) && !p.is_busy(now) && !p.is_loading(now);
        of.process
            .as_ref()
            .filter(able)
            .filter(|_| self.in_reach(server) && !of.is_foreign())
    }

    pub(crate) fn has_master(&self) -> bool {
        self.answers(self.committed_master())
            .is_some_and(Process::is_master)
    }

    pub(crate) fn watch_masterless(&mut self) {
        let majority = self.log.leader.is_some_and(|leader| self.has_contact(leader));
        let has_keys = |server: usize| self.servers.history.keys(self.data_of(server)) > 0;
        let is_empty = !(0..self.servers.list.len()).any(has_keys);
        // Who has copied somebody else's server has nothing of the group's.
        let has_ours =
            |p: &Process| self.servers.history.keys(p.data) > 0 && !self.is_copied_from_a_stranger(p.data);
        let candidate = (0..self.servers.list.len()).find(|server| {
            let may = self.servers.list[*server].settings.priority > 0 || *server == self.committed_master();
            may && self
                .answers(*server)
                .is_some_and(|p| !p.is_hollow() && (is_empty || has_ours(p)))
        });
        let Some(candidate) = candidate.filter(|_| majority && !self.has_master()) else {
            self.invariants.masterless.since = None;
            return;
        };
        let start = (self.now, self.log.term);
        let (since, term) = *self.invariants.masterless.since.get_or_insert(start);
        let slowest = self.nodes.iter().map(|node| node.rate).min().unwrap_or(1_000);
        let counted = (GRACE_MS + self.schedule.down_after) * 1_000 / slowest;
        let limit = counted + SLACK_MS * (1 + self.log.term - term);
        if self.now - since > limit {
            let (master, why) = (self.committed_master(), self.why_not_converged());
            let what = format!("for {limit} ms R{master} is no master, and R{candidate} could be one; {why}");
            self.invariants.fail(Kind::Masterless, what);
        }
    }
}
