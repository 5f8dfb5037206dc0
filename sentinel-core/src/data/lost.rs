//! What a master of the group had, and the present one has no longer: it came back from an older snapshot, or empty.

use sentinel_proto::types::HostPort;

use super::line::{Fork, Position};
use super::room::Room;
use super::server::{Blankness, Server, Shown, Standing, same_id};

impl Room<'_> {
    /// Whether a master that was replaced holds something that its successor had got from it, and has lost since. The failover
    /// counted as its loss what lies beyond that, and not this.
    pub(super) fn holds_what_was_lost(&self, m: &HostPort, y: &HostPort) -> bool {
        if self.is_given_up(y) {
            return false;
        }
        let (master, other) = (self.server(m), self.server(y));
        // Each fork is a place that a master of the group had; who came back from an older file has a part of it.
        let forks = self.group.lineage.line.forks().filter(|fork| !fork.is_fuzzy);
        // What both have nobody has lost, and after many failovers that is nearly all.
        let beyond = other
            .position()
            .map(|own| self.line.ids_beyond(own, master.position()));
        let is_beyond = |id: &str| beyond.as_ref().is_some_and(|ids| ids.contains(&id));
        let mut forks = forks.filter(|fork| has_all(other) || is_beyond(&fork.parent.id));
        forks.any(|fork| {
            let had = self.part_of(other, fork);
            had.is_some_and(|had| self.has_lost(master, &had))
        }) || self.is_of_before(master, other)
            || self.is_of_between(master, y)
            || self.is_of_ended(master, other)
    }

    /// Whether it holds keys of a master that was started again without any of that id. Offsets need not tell: those of a master
    /// without a backlog stand still.
    fn is_of_ended(&self, master: &Server<'_>, other: &Server<'_>) -> bool {
        let (Some(own), Standing::Sound(place)) = (master.position(), &other.standing) else {
            return false;
        };
        let was_unrecorded = |id| master.shown.is_some_and(|shown| shown.memory.had_id(id));
        let is_lost =
            |id| (self.line.has_ended(id) || was_unrecorded(id)) && self.line.reach(own, id).is_none();
        other.holds_keys()
            && self.line.ids_beyond(place, Some(own)).into_iter().any(is_lost)
            && master.shown.is_some_and(|shown| !shown.has_aof)
    }

    /// Whether it is the one that keeps what it holds: of several that have it, always the same.
    pub(super) fn keeps_it(&self, m: &HostPort, y: &HostPort) -> bool {
        let own = self.server(y);
        let place = own.position().filter(|place| place.offset > 0);
        if place.is_none() && !self.is_of_between(self.server(m), y) {
            return false;
        }
        let has_all = |server: &HostPort| {
            let other = self.server(server);
            place.map_or_else(|| same_id(other, own), |place| self.has(other, place))
        };
        // Who follows a master without it, also through others, is about to lose it.
        let wipes = |above: &HostPort| {
            above == m || self.shown(above).is_some_and(|s| s.follows.is_none()) && !has_all(above)
        };
        let is_safe = |server: &HostPort| {
            let followed = |by: &HostPort| self.shown(by)?.follows.as_ref();
            let chain = std::iter::successors(followed(server), |by| followed(by));
            !chain.take(self.servers.len()).any(wipes)
        };
        let has_it = |server: &HostPort| server != m && server < y && is_safe(server) && has_all(server);
        !self.others(y).any(has_it)
    }

    /// Whether the master began anew, with nothing, after what the other one holds.
    fn is_of_before(&self, master: &Server<'_>, other: &Server<'_>) -> bool {
        let Some(own) = other.position().filter(|own| own.offset > 0) else {
            return false;
        };
        let place = match &master.standing {
            Standing::Sound(place)
            | Standing::Kin {
                at_least: Some(place),
            } => place,
            _ => return false,
        };
        let is_related = self.line.excess(own, place, master.owns_its_id()).is_some();
        !is_related && self.line.began_before(own, place) && self.has_lost(master, own)
    }

    /// Whether a replica holds keys that it copied from a master which came back with less, and did so once more before anybody could
    /// record it. It shows no place for them; that they are not the present master's is known from its id.
    fn is_of_between(&self, master: &Server<'_>, y: &HostPort) -> bool {
        let other = self.server(y);
        let recorded = self.record(y).and_then(|record| record.position.as_ref());
        let began_anew = master.position().zip(recorded).is_some_and(|(place, recorded)| {
            match self.line.excess(recorded, place, false) {
                None => self.line.began_before(recorded, place),
                Some(_) => self.line.has_any_end() && self.has_lost(master, recorded),
            }
        });
        let has_copied = |shown: &Shown| shown.follows.is_some() && !shown.is_linked && !shown.has_aof;
        let is_placeless = other.position().is_none_or(|place| place.offset == 0);
        is_placeless
            && other.holds_keys()
            && other.shown.is_some_and(has_copied)
            && master.shown.is_some_and(|shown| !shown.has_aof)
            && !same_id(master, other)
            && began_anew
    }

    /// As much of what was there before a fork as a server has.
    fn part_of(&self, server: &Server<'_>, fork: &Fork) -> Option<Position> {
        let parent = &fork.parent;
        let reach = self.line.reach(server.position()?, &parent.id)?;
        let offset = if has_all(server) && !fork.is_end() {
            parent.offset
        } else {
            reach.min(parent.offset)
        };
        (offset > 0).then(|| Position {
            id: parent.id.clone(),
            offset,
        })
    }

    fn has_lost(&self, master: &Server<'_>, place: &Position) -> bool {
        // One without a backlog has gone on from where it is, as nobody can see: whether on this line that tells all the same.
        let (own, is_sound) = match &master.standing {
            Standing::Sound(own) => (own, true),
            Standing::Kin { at_least: Some(own) } => (own, false),
            // It has lost all that there was.
            Standing::Blank(Blankness::Empty) => return true,
            _ => return false,
        };
        let Some(shown) = master.shown else {
            return false;
        };
        // It goes on under the id that it shows, so what went another way than that it never had.
        let is_elsewhere = own.id == shown.id && own.id != place.id && !shown.has_aof;
        match self.line.excess(place, own, master.owns_its_id()) {
            Some(excess) => (is_sound || is_elsewhere) && excess.is_exact && !self.has(master, place),
            // An append-only file brings the keys back, and nothing that tells where they come from.
            None => !shown.has_aof,
        }
    }

    /// An append-only file has the last known position *or more*: a server that is beyond that position, and has fewer keys, has
    /// not more for that. Nor has it more than a master that shows no place at all, and that others have copied by now.
    pub(super) fn may_have_more(&self, address: &HostPort, m: &Server<'_>, y: &Server<'_>) -> bool {
        let appends = || m.shown.is_some_and(|shown| shown.has_aof);
        let is_open = match &m.standing {
            Standing::Kin { at_least: Some(_) } => appends(),
            Standing::Kin { at_least: None } => self.is_copied(address),
            _ => false,
        };
        let keys = |server: &Server<'_>| server.shown.and_then(|shown| shown.keys);
        is_open && keys(m).zip(keys(y)).is_some_and(|(m, y)| m >= y)
    }

    fn is_copied(&self, m: &HostPort) -> bool {
        let streams = |other: &HostPort| {
            let shown = self.shown(other);
            shown.is_some_and(|shown| shown.is_linked && shown.follows.as_ref() == Some(m))
        };
        self.others(m).any(streams)
    }
}

/// An append-only file brings back all that its server had, and it was the master.
fn has_all(server: &Server<'_>) -> bool {
    let is_kin = matches!(server.standing, Standing::Kin { at_least: Some(_) });
    is_kin && server.shown.is_some_and(|shown| shown.has_aof)
}
