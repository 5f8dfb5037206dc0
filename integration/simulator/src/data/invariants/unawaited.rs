//! A replica that comes from its disk has seen the end of nothing. What the servers that are down when it is promoted have on
//! theirs is no loss that the failover counted: `destruction` has no excuse for it.
//!
//! Source: docs/DATA.md, "Who is made a replica".

use super::super::history::Point;
use super::super::redis::Process;
use super::super::world::World;

/// Servers that were down at such a promotion, and what they would come back with.
#[derive(Debug, Default)]
pub(crate) struct Unawaited {
    with_more: Vec<(usize, Point)>,
    /// Old masters that came back with no more than who was promoted. No sentinel can know that of an append-only file, or of a master that
    /// was written to since: an operator is asked, and to wait would have saved nothing.
    with_less: Vec<usize>,
}

impl Unawaited {
    /// It has followed somebody since.
    pub(super) fn forget(&mut self, server: usize) {
        self.with_more.retain(|(away, _)| *away != server);
        self.with_less.retain(|away| *away != server);
    }

    /// Whether a replica was promoted from its disk without a look at this server, and was right.
    pub(crate) fn had_no_more(&self, server: usize) -> bool {
        self.with_less.contains(&server)
    }
}

impl World {
    /// A server is about to be promoted.
    pub(super) fn note_who_is_away(&mut self, promoted: usize) {
        let never_linked = |p: &Process| !p.is_linked() && p.upstream.is_some_and(|u| u.down_since.is_none());
        let is_from_disk = |p: &&Process| never_linked(p) && !self.is_recorded(promoted, p);
        let Some(process) = self.servers.process(promoted).filter(is_from_disk) else {
            return;
        };
        // To have all that a witness has is as good as being one.
        let is_lesser_witness = |server: usize| {
            self.servers.process(server).is_some_and(|p| {
                let saw_the_end = p.upstream.is_some_and(|u| u.down_since.is_some());
                saw_the_end
                    && self.is_recorded(server, p)
                    && self.servers.history.excess(p.data, process.data).0 == 0
            })
        };
        if (0..self.servers.list.len()).any(is_lesser_witness) {
            return;
        }
        let group = self.log.last().groups.get(&self.master);
        let is_awaited = |server: &usize| {
            let record = group.and_then(|g| g.lineage.servers.get(&self.servers.list[*server].address));
            record.is_some_and(|record| record.in_sync) && self.servers.process(*server).is_none()
        };
        let has_more = |(_, data): &(usize, Point)| self.servers.history.excess(*data, process.data).0 > 0;
        let away = (0..self.servers.list.len()).filter(is_awaited);
        let away: Vec<_> = away
            .map(|server| (server, self.data_of(server)))
            .filter(has_more)
            .collect();
        let (old, history) = (self.committed_master(), &self.servers.history);
        let came_back_with = match self.servers.process(old) {
            Some(back) => history.as_of(back.data, back.started),
            None => self.data_of(old),
        };
        let has_less = history.excess(came_back_with, process.data).0 == 0;
        for (server, _) in &away {
            self.judge_patience(promoted, *server);
        }
        let unawaited = &mut self.invariants.unawaited;
        unawaited.with_more.extend(away);
        unawaited.with_less.extend(has_less.then_some(old));
    }

    /// Whether a server has all that it had on its disk then.
    pub(super) fn was_not_awaited(&self, server: usize, data: Point) -> bool {
        let mut away = self.invariants.unawaited.with_more.iter();
        away.any(|(away, had)| *away == server && self.servers.history.excess(*had, data).0 == 0)
    }
}
