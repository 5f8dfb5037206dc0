//! Who of several candidates is as good as the best.

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::line::Fork;
use super::promote::Promotion;
use super::relation::{FEW_BYTES, Relation, are_more_keys};
use super::room::Room;
use super::server::{Shown, Standing};
use crate::lineage::Kinship;

/// What lies between two replicas of one stream at any moment, however little is written.
const LEAST_WINDOW_BYTES: u64 = 1_024;

/// ... and between two that do not receive any more.
const LEAST_STILL_BYTES: u64 = 100;

impl Room<'_> {
    /// How much a candidate lacks of what any of the candidates has, and whether that is less than half a second of writes.
    #[must_use]
    pub fn rank(&self, candidate: &HostPort, candidates: &[&HostPort]) -> (bool, u64) {
        if self.is_classic() {
            return (true, 0);
        }
        let others = || candidates.iter().filter(|other| **other != candidate);
        let lack = |other: &&HostPort| match (
            self.hides_more(other, candidate) || self.has_copied_less(candidate, other),
            self.has_more_keys_than(candidate, other)
                || self.has_copied_less(other, candidate)
                || self.has_passed(candidate, other)
                || self.has_outgrown(candidate, other)
                || self.has_succeeded(candidate, other),
        ) {
            (true, _) => u64::MAX,
            (_, true) => 0,
            _ => self
                .lack(candidate, other)
                .or_else(|| self.lacks_of_idle(candidate, other))
                .or_else(|| self.lacks_at_least(candidate, other))
                .unwrap_or(u64::MAX),
        };
        let lacks = others().map(lack).max().unwrap_or(0);
        // Writes come in bursts: what is half a second of the mean took less than one. Of two that do not receive any more it is known how
        // far each got, and nothing of it is on its way.
        let receives = |x: &HostPort| self.shown(x).is_none_or(|shown| shown.is_linked);
        let is_still = !receives(candidate) && !others().any(|other| receives(other));
        let window = match is_still {
            true => (self.mean_rate() / 4).max(LEAST_STILL_BYTES),
            false => (self.mean_rate() / 2).max(LEAST_WINDOW_BYTES),
        };
        (lacks <= window, lacks)
    }

    /// Whether a replica has copied a master that came back with less than another server: it is no better than that master.
    fn has_copied_less(&self, x: &HostPort, other: &HostPort) -> bool {
        let master = &self.group.address;
        let came_back = |shown: &&Shown| {
            (shown.role == ReportedRole::Master || self.follows_itself()) && !self.is_recorded_process(master)
        };
        let ids = self.shown(x).zip(self.shown(master).filter(came_back));
        let keys = self.shown(other).and_then(Shown::counted);
        ids.is_some_and(|(own, master)| own.id == master.id && keys > master.keys)
            && self.holds_more(self.server(master), master, other)
    }

    /// Whether the group went on from an append-only file of the stream in which another server stopped. Where the file ended is not known,
    /// and was recorded too early; that keys were deleted since makes the older copy no better.
    fn has_outgrown(&self, x: &HostPort, other: &HostPort) -> bool {
        let (Standing::Sound(own), Standing::Sound(place)) =
            (&self.server(x).standing, &self.server(other).standing)
        else {
            return false;
        };
        self.line.fork_off(own, &place.id).is_some_and(Fork::is_of_a_file)
    }

    /// Whether another candidate has all that this one has, and more than a second of writes beside. That is certain, and goes before
    /// whatever is guessed about third ones.
    #[must_use]
    pub fn is_outdone(&self, candidate: &HostPort, candidates: &[&HostPort]) -> bool {
        let is_ahead = |other: &&HostPort| matches!(self.relation(candidate, other), Relation::Ahead { bytes: Some(bytes) } if bytes > self.window());
        !self.is_classic()
            && matches!(self.server(candidate).standing, Standing::Sound(_))
            && candidates
                .iter()
                .any(|other| is_ahead(other) && self.contains(other, candidate))
    }

    /// Whether a server goes on from the very place at which a master was replaced, and nobody can say what that one has beyond it:
    /// whatever it is, the failover has lost it.
    fn has_succeeded(&self, x: &HostPort, old: &HostPort) -> bool {
        let is_counted =
            || self.is_deposed(old) && !self.was_not_awaited(old) && !self.holds_what_was_lost(x, old);
        let successor = self
            .record(&self.group.address)
            .and_then(|record| record.position.as_ref());
        successor.is_some_and(|place| self.has(self.server(x), place))
            && self.lack(x, old).is_none()
            && is_counted()
    }

    /// A master that lost its backlog, and that nobody has written to since, has what it had then.
    fn lacks_of_idle(&self, x: &HostPort, y: &HostPort) -> Option<u64> {
        let is_idle = |shown: &&Shown| shown.has_backlog == Some(false) && !shown.is_frozen();
        let until = self.shown(y).filter(is_idle)?.memory.former.as_deref()?;
        let excess = self.line.excess(until, self.server(x).position()?, false)?;
        excess.is_exact.then_some(excess.bytes)
    }

    /// Where nobody saw how one of them forked off, who has as many keys lacks less.
    fn lacks_at_least(&self, x: &HostPort, y: &HostPort) -> Option<u64> {
        let keys = |address: &HostPort| self.shown(address).and_then(Shown::counted);
        let has_as_many = keys(x).zip(keys(y)).is_some_and(|(x, y)| x >= y);
        has_as_many.then(|| self.window().saturating_add(1))
    }

    /// An append-only file does not tell how far it goes. Of two that do not receive any more the one with more keys is taken for the
    /// later one, if nothing else is known of it.
    fn hides_more(&self, other: &HostPort, candidate: &HostPort) -> bool {
        let (kin, own) = (self.keys_of_kin(other), self.shown(candidate));
        let has_fewer =
            own.is_some_and(|own| !self.receives(own) && own.most_keys().is_some_and(|keys| kin > keys));
        let hides = |shown: &Shown| shown.has_aof && !shown.is_linked;
        let is_later = || {
            !self.is_left_behind(other, candidate)
                && !self.missed_a_failover(other, candidate)
                && self.shown(other).is_some_and(hides)
        };
        has_fewer && is_later() || self.has_more_keys_than(other, candidate)
    }

    /// Both were lost together, and the master came back from a snapshot. That this has the replica's recorded position says little:
    /// an append-only file goes on from there until the end.
    pub(super) fn appended_beyond_snapshot(&self, y: &HostPort, m: &HostPort) -> bool {
        let was_in_sync = |x: &HostPort| self.record(x).is_some_and(|record| record.in_sync);
        // A replica keeps what has expired.
        let had = |s: &Shown| {
            [s.keys, s.expired_at_load, s.expired_keys]
                .into_iter()
                .flatten()
                .fold(0, u64::saturating_add)
        };
        let is_smaller = self
            .shown(m)
            .is_some_and(|s| !s.has_aof && had(s) < self.keys_of_kin(y));
        was_in_sync(y) && is_smaller && !self.has_survivor(m) && self.hides_more(y, m)
    }

    /// Whether it is a master by hand that nobody wrote to, or a replica that was gone, and the other one received for longer: it has no
    /// more than that one, whatever was emptied there since.
    fn is_left_behind(&self, x: &HostPort, other: &HostPort) -> bool {
        let is_idle = |shown: &Shown| shown.role == ReportedRole::Master && shown.is_unwritten();
        let in_sync = self.record(other).filter(|record| record.in_sync);
        let goes_on = in_sync
            .zip(self.shown(other))
            .is_some_and(|(r, s)| r.run_id == s.run_id);
        // What an append-only file brought back may be of any time.
        let is_hidden = |shown: &Shown| shown.has_aof && !self.is_recorded_process(x);
        // Its last probe may have been up to two seconds before its end.
        let left_before = |shown: &Shown| {
            let places = self.server(other).position().zip(shown.memory.left_at());
            shown.role == ReportedRole::Replica
                && places.is_some_and(|(place, left_at)| {
                    let unseen = if left_at.was_linked {
                        self.window().saturating_mul(2)
                    } else {
                        0
                    };
                    self.line
                        .excess(place, &left_at.place, false)
                        .is_some_and(|beyond| beyond.bytes > unseen)
                })
        };
        goes_on
            && self
                .shown(x)
                .is_some_and(|shown| is_idle(shown) && !is_hidden(shown) || left_before(shown))
    }

    /// Whether a replica was gone before a failover, and the other one has writes of the master that came of it. What the replica has
    /// beside those that failover has lost.
    fn missed_a_failover(&self, x: &HostPort, other: &HostPort) -> bool {
        let follows_another = |shown: &&Shown| shown.follows.as_ref() != Some(&self.group.address);
        let left_at = self
            .shown(x)
            .filter(follows_another)
            .and_then(|shown| shown.memory.left_at());
        let (Some(left_at), Standing::Sound(place)) = (left_at, &self.server(other).standing) else {
            return false;
        };
        let fork = self
            .line
            .fork_off(place, &left_at.place.id)
            .filter(|fork| !fork.is_fuzzy);
        let is_lost = |fork: &Fork| left_at.place.offset > fork.parent.offset;
        fork.is_some_and(|fork| is_lost(fork) && place.offset > fork.start.saturating_add(FEW_BYTES))
    }

    /// Whether a server went on where a master by hand stands still since: also where that has got another id for want of replicas.
    fn has_passed(&self, x: &HostPort, by_hand: &HostPort) -> bool {
        let (own, place) = (self.server(x).position(), self.server(by_hand).position());
        let beyond = |a: Option<_>, b: Option<_>| Some(self.line.excess(a?, b?, false)?.bytes);
        // Keys that expire there move its offset, too.
        let is_less = beyond(place, own).is_some_and(|bytes| bytes == 0 || Some(bytes) < beyond(own, place));
        is_less && self.is_left_behind(by_hand, x)
    }

    /// Whether a server that goes on with data of an id which nobody could record has more keys than one that was away meanwhile: the
    /// group's master came back with less while there was no majority, and was written to since.
    pub(super) fn has_more_keys_than(&self, x: &HostPort, other: &HostPort) -> bool {
        let (server, own) = (self.server(x), self.shown(other));
        let goes_on = |shown: &&Shown| {
            matches!(server.standing, Standing::Kin { .. })
                && !self.line.knows(&shown.id)
                && !shown.has_aof
                && !shown.has_only_its_own()
        };
        let Some(shown) = server.shown.filter(goes_on) else {
            return false;
        };
        // Who copied the master has what that had.
        let master = self
            .instances
            .get(&self.group.address)
            .and_then(|m| m.shown.as_ref());
        let of_master = master.filter(|m| m.id == shown.id).and_then(|m| m.counted());
        let keys = shown.counted().max(of_master);
        let is_other = own.filter(|own| !self.receives(own) && own.id != shown.id && !own.has_grown());
        let fewer = is_other.and_then(|own| own.keys);
        keys.zip(fewer)
            .is_some_and(|(keys, fewer)| are_more_keys(keys, fewer))
            && !self.is_left_behind(x, other)
            && !self.is_strange(&shown.id)
    }

    /// Whether somebody else's server shows this id, or did until it went away: a copy of its data is none of the group's.
    fn is_strange(&self, id: &str) -> bool {
        self.instances.iter().any(|(address, facts)| {
            let is_foreign = match self.server(address).standing {
                Standing::Unread => matches!(facts.kinship, Kinship::Foreign(_)),
                ref standing => *standing == Standing::Foreign,
            };
            facts.shown.as_ref().is_some_and(|shown| match shown.id == id {
                true => is_foreign,
                false => shown.memory.was_strange(id),
            })
        })
    }

    /// Whether it still gets what the master is given. One that is linked to a master that hangs does not know that yet.
    fn receives(&self, shown: &Shown) -> bool {
        shown.is_linked && self.shown(&self.group.address).is_some()
    }

    /// What clients write in a second.
    pub(super) fn window(&self) -> u64 {
        self.mean_rate().max(LEAST_WINDOW_BYTES)
    }

    /// A master that came back as another process has no past: then its replicas tell. One that has just caught up received faster
    /// than anybody wrote.
    fn mean_rate(&self) -> u64 {
        let rate = |address: &HostPort| {
            let shown = self.instances.get(address).and_then(|facts| facts.shown.as_ref());
            shown.map_or(0, |shown| shown.memory.mean_rate)
        };
        match rate(&self.group.address) {
            0 => {
                let rates = self.group.replicas.keys().map(rate);
                rates.filter(|rate| *rate > 0).min().unwrap_or(0)
            }
            rate => rate,
        }
    }

    /// Whether a server has all that another one has, or more that is its own than it lacks.
    #[must_use]
    pub fn is_as_good(&self, x: &HostPort, other: &HostPort) -> bool {
        let has_more = || {
            let (lacks, beyond) = (self.lack(x, other), self.lack(other, x));
            let beyond = beyond.or_else(|| self.written_by_hand(x, other));
            lacks.zip(beyond).is_some_and(|(lacks, beyond)| {
                beyond > self.window() && (lacks <= self.window() || lacks < beyond)
            })
        };
        // The log may not know yet of one that has just been attached.
        let was_in_sync = || self.record(x).is_none_or(|record| record.in_sync);
        let hides_more = || {
            self.has_more_keys_than(x, other)
                || self.has_more_of_before(x, other)
                || self.went_further(x, other)
                || was_in_sync() && !self.has_last_of_master(other) && self.hides_more(x, other)
        };
        self.contains(x, other) || self.server(x).holds_keys() && (hides_more() || has_more())
    }

    /// Whether a candidate has more than a second of writes beyond a replica that was promoted, and to which nobody has written.
    pub(crate) fn has_overtaken(&self, x: &HostPort, promoted: &HostPort) -> bool {
        let is_candidate = || matches!(self.promote(x, false).0, Promotion::Do { .. } | Promotion::Hold);
        x != promoted
            && self.shown(promoted).is_some_and(Shown::is_unwritten)
            && self.rank(promoted, &[x]).1 > self.window()
            && self.is_as_good(x, promoted)
            && is_candidate()
    }

    /// Whether a server comes from a disk with data that went another way than a witness: what that one saw of the end does not speak for it.
    pub(crate) fn is_from_elsewhere(&self, x: &HostPort, witness: &HostPort) -> bool {
        self.is_from_disk(x)
            && (self.is_traced(x) || self.has_more_of_before(x, witness))
            && self.is_behind(x, witness)
    }

    /// Whether a server went on where nobody saw it, and got further than another one: offsets go on over a promotion.
    fn went_further(&self, x: &HostPort, other: &HostPort) -> bool {
        let places = self.server(x).position().zip(self.server(other).position());
        places.is_some_and(|(own, place)| own.offset > place.offset.saturating_add(self.window()))
            && self.went_on_unseen(x)
    }

    /// Whether two servers have nothing in common, for the group began anew in between, and this one has more keys.
    fn has_more_of_before(&self, x: &HostPort, other: &HostPort) -> bool {
        let (own, other) = (self.server(x), self.server(other));
        let (Some(own_place), Standing::Sound(place)) = (own.position(), &other.standing) else {
            return false;
        };
        let keys = own
            .shown
            .and_then(Shown::counted)
            .zip(other.shown.and_then(Shown::counted));
        self.line.excess(own_place, place, false).is_none()
            && keys.is_some_and(|(own, other)| are_more_keys(own, other))
    }

    /// Bytes that a master by hand has beyond another server at least: without a replica its offset stops after a while.
    fn written_by_hand(&self, x: &HostPort, other: &HostPort) -> Option<u64> {
        let (own, place) = (self.server(x).position()?, self.server(other).position()?);
        let is_written = self.was_by_hand(x) && self.shown(x)?.was_made_master();
        self.line
            .excess(own, place, false)
            .filter(|_| is_written)
            .map(|excess| excess.bytes)
    }

    /// Whether a server does not show all that another one does, whatever that one says of its link to it.
    pub(crate) fn is_behind(&self, x: &HostPort, y: &HostPort) -> bool {
        self.server(y).position().is_some() && !self.contains(x, y)
    }

    /// Whether a server has all that another one has.
    fn contains(&self, x: &HostPort, y: &HostPort) -> bool {
        let own = self.server(x);
        let place = self.server(y).position();
        place.is_some_and(|place| self.has(own, place))
    }
}
