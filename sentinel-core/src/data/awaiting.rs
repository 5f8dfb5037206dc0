//! Who is away, and whether a candidate has what it had.

use sentinel_proto::EvidenceClass;
use sentinel_proto::types::HostPort;

use super::line::Position;
use super::record::Record;
use super::relation::{FEW_BYTES, are_pings};
use super::room::{RECORD_AGE_S, Room};
use super::server::{Blankness, Server, Standing};
use crate::instance::InstanceFacts;
use crate::lineage::Kinship;
use crate::time::MonoTime;

/// Redis tells in whole seconds of its clock since when a link is down: it may be this much less.
const LINK_DOWN_ERROR_MS: u64 = 1_000;
/// Two replicas that lost the master within this time saw the same end of it.
const SAME_END_MS: u64 = 2_000;
/// What a master said so long before its last sign of life is what it had in the end.
const LAST_WORD_MS: u64 = 2_000;
/// What a server says was so a moment before it is heard.
const ON_ITS_WAY_MS: u64 = 250;
/// Writes come in bursts: that much may come at once.
const BURST_BYTES: u64 = 1_024;
/// Bytes a second that a master whose rate was not seen may have been written to with.
const LEAST_RATE: u64 = 1_024;

impl<'a> Room<'a> {
    /// Candidates have been held for so much longer than the log says.
    #[must_use]
    pub fn held_also(mut self, ms: u64) -> Self {
        self.held_ms = self.held_ms.saturating_add(ms);
        self
    }

    /// The master is read-only and copies nobody: parked, or left so.
    #[must_use]
    pub fn follows_itself(&self) -> bool {
        let master = &self.group.address;
        self.shown(master)
            .is_some_and(|shown| shown.follows.as_ref() == Some(master) && !shown.is_linked)
    }

    /// Members of the in-sync set that cannot be read.
    pub(super) fn missing(&self, but: &HostPort) -> impl Iterator<Item = (&'a HostPort, &'a Record)> {
        let records = self.group.lineage.servers.iter();
        // Who is no server of the group any more (SENTINEL RESET) is not waited for.
        let known = records.filter(|(address, _)| self.group.has_server(address));
        let members = known.filter(|(address, r)| r.in_sync || **address == self.group.address);
        members.filter(move |(address, record)| *address != but && self.is_missing(address, record))
    }

    fn is_missing(&self, address: &HostPort, record: &Record) -> bool {
        match self.shown(address) {
            None => true,
            // What it loads in the same process replaces what it held.
            Some(shown) => shown.is_loading && shown.run_id != record.run_id,
        }
    }

    /// Whether one of them would come back with keys. The log may be 30 s behind, and the count of keys 10 s: what it was last
    /// seen with counts, and what it received since.
    pub(super) fn missing_persists(&self, but: &HostPort) -> bool {
        let seen = |address: &HostPort, record: &Record| {
            let facts = self.instances.get(address);
            let shown = facts.and_then(|f| f.shown.as_ref());
            let place = facts.and_then(|facts| self.last_place(facts, record));
            let before = record.position.as_ref().map_or(0, |p| p.offset);
            let received = place.map_or(0, |p| p.offset.saturating_sub(before));
            shown.is_some_and(|s| s.run_id == record.run_id && s.keys > Some(0))
                || !are_pings(received, RECORD_AGE_S)
        };
        self.missing(but)
            .any(|(address, record)| record.persists && (record.keys > 0 || seen(address, record)))
    }

    /// Whether a master that may be parked came back from a snapshot, and nobody runs who saw its stream end. That it has the recorded
    /// positions says little then: they are up to 30 s old, and who is away may have saved later, even its first keys.
    pub(super) fn may_lack_the_end(&self, m: &HostPort) -> bool {
        // Parked, a stranger that replicas have copied would pass for one of the group's.
        let is_ours = |facts: &InstanceFacts| facts.kinship == Kinship::Ours;
        self.group.options.data_park
            && self.instances.get(m).is_some_and(is_ours)
            && self.shown(m).is_some_and(|shown| !shown.has_aof)
            && self.missing(m).any(|(_, record)| record.persists)
            && !self.has_survivor(m)
    }

    /// Whether the master is parked, or about to be, and nobody runs who saw its stream end. The log's word goes first: the order that
    /// parks it changes what it shows.
    fn is_parked_without_a_witness(&self) -> bool {
        let master = &self.group.address;
        match self.group.lineage.parked.is_some() && self.group.options.data_park {
            true => !self.has_survivor(master),
            false => self.is_from_disk(master) && self.may_lack_the_end(master),
        }
    }

    /// Whether a process that was in sync with the master still runs: it shows where the stream ended.
    pub(super) fn has_survivor(&self, m: &HostPort) -> bool {
        let was_in_sync = |y: &HostPort| self.record(y).is_some_and(|record| record.in_sync);
        self.others(m)
            .any(|y| was_in_sync(y) && self.is_recorded_process(y))
    }

    /// For whom a held candidate is held.
    #[must_use]
    pub fn awaited(&self, x: &HostPort) -> Vec<HostPort> {
        let (persisting, others) = self.missing_with_more(x);
        // Who would come back with nothing may not be gone at all; and who is not to be promoted may be by then.
        match (persisting.is_empty(), others.is_empty()) {
            (false, _) => persisting,
            (true, false) => others,
            (true, true) => self.excluded_with_more(x).cloned().collect(),
        }
    }

    /// Who is away and may hold more: those that would come back with it, and the others.
    fn missing_with_more(&self, x: &HostPort) -> (Vec<HostPort>, Vec<HostPort>) {
        let server = self.server(x);
        let mut of = (Vec::new(), Vec::new());
        for (address, record) in self.missing(x) {
            if self.contains_record(x, server, address, record) {
                continue;
            }
            let side = if record.persists { &mut of.0 } else { &mut of.1 };
            side.push(address.clone());
        }
        of
    }

    /// Servers with priority 0 that hold more than a second of writes beyond a candidate, or nobody can say how much.
    pub(super) fn excluded_with_more<'b>(
        &'b self,
        x: &'b HostPort,
    ) -> impl Iterator<Item = &'a HostPort> + use<'a, 'b> {
        let excluded = |other: &HostPort| self.priority(other) == 0 && *other != self.group.address;
        let more = move |other: &HostPort| match self.lack(x, other) {
            Some(lack) => lack > self.window(),
            None => self.server(other).holds_keys(),
        };
        self.others(x).filter(move |other| excluded(other) && more(other))
    }

    /// Whose data a candidate is promoted without. The log is up to 30 s behind in how far a server was, and in whether it saves: so that is
    /// everybody who is away, unless the candidate saw the end.
    #[must_use]
    pub fn unawaited(&self, x: &HostPort) -> Vec<HostPort> {
        let server = self.server(x);
        let has_all = !self.is_from_disk(x) && self.contains_missing(x, server);
        let saw_the_end = has_all || self.is_witness(x, server);
        // Who went on under an id that the log never knew is taken to have what the replicas had (docs/DATA.md, "Prices").
        let known = &self.group.lineage.line;
        let went_on = matches!(&server.standing, Standing::Sound(own) if !known.knows(&own.id));
        let (with_more, _) = self.missing_with_more(x);
        let counts = |away: &&HostPort| {
            with_more.contains(away) || !saw_the_end && (!went_on || **away == self.group.address)
        };
        let away = self.missing(x).map(|(address, _)| address);
        let mut without: Vec<HostPort> = away.filter(counts).cloned().collect();
        without.extend(self.excluded_with_more(x).cloned());
        without
    }

    /// Whether it was started since the log last knew it, and has received from nobody since.
    pub(super) fn is_from_disk(&self, x: &HostPort) -> bool {
        let report = self.instances.get(x).and_then(|facts| facts.report.as_ref());
        let was_linked = report.is_some_and(|r| r.follows.is_some() && r.link_down_ms.is_some());
        let was_in_sync = self.shown(x).is_none_or(|shown| shown.memory.in_sync.is_some());
        !self.is_recorded_process(x) && !was_linked && !was_in_sync
    }

    /// Whether a server that was not known to save came back with nothing: what was not waited for is gone.
    pub(super) fn is_cache_again(&self, y: &HostPort) -> bool {
        self.server(y).standing == Standing::Blank(Blankness::Reborn)
            && self.record(y).is_some_and(|record| !record.persists)
    }

    /// Same process as recorded, all that it was recorded to have, and its link to the judged master held until that was last
    /// seen: or two lost it together.
    pub(super) fn is_witness(&self, x: &HostPort, server: &Server<'_>) -> bool {
        let master = &self.group.address;
        let Some(end) = self.end_of_link(x) else {
            return false;
        };
        let own = self.record(x).and_then(|r| r.position.as_ref());
        let is_sound = matches!(server.standing, Standing::Sound(_));
        let has_own =
            is_sound && own.is_none_or(|own| self.has(server, own) || self.copied_since(server, own));
        if !has_own && !self.copied_the_master(server) {
            return false;
        }
        // A node that did not see the master itself cannot say when it was last alive.
        let last_sign = self
            .instances
            .get(master)
            .filter(|m| m.report.is_some())
            .map(|m| m.last_ok);
        let until = end.map_or(self.now, |(at, down_ms)| {
            MonoTime(at.0.saturating_sub(down_ms).saturating_add(LINK_DOWN_ERROR_MS))
        });
        if last_sign.is_some_and(|last| until >= last) && !self.missed_a_restart(server) {
            return true;
        }
        let lost = |end: (MonoTime, u64)| end.0.0.saturating_sub(end.1);
        let Some(mine) = end.map(lost) else {
            return false;
        };
        let together = |other: &HostPort| {
            let theirs = self.end_of_link(other).flatten().map(lost);
            theirs.is_some_and(|theirs| theirs.abs_diff(mine) <= SAME_END_MS)
        };
        self.others(x).any(|other| other != master && together(other))
    }

    /// Whether the judged master writes an id that a server has nothing of. One that hung notices the end of its link when it wakes, which may
    /// be in the last second of a later process.
    fn missed_a_restart(&self, server: &Server<'_>) -> bool {
        let judged = self.record(&self.group.address).and_then(|r| r.position.as_ref());
        let places = server.position().zip(judged);
        places.is_some_and(|(own, judged)| self.line.reach(own, &judged.id).is_none())
    }

    /// Whether a server has copied the judged master, which came back from an append-only file after the server was `recorded`. Nobody
    /// can see that such a file contains a position.
    fn copied_since(&self, server: &Server<'_>, recorded: &Position) -> bool {
        let master = self.record(&self.group.address).filter(|master| master.has_aof);
        let judged = master.and_then(|master| master.position.as_ref());
        judged.is_some_and(|judged| self.line.reach(recorded, &judged.id).is_none())
            && !self.missed_a_restart(server)
    }

    /// Whether a server shows an id that is not recorded yet, of the recorded process of the master: Redis gives one without a backlog another
    /// one with its first replica. Beside one that had a backlog, it is the id of whoever came in its place.
    fn copied_the_master(&self, server: &Server<'_>) -> bool {
        let master = &self.group.address;
        let last = self.instances.get(master).and_then(|m| m.shown.as_ref());
        let run_id = self.record(master).map(|record| &record.run_id);
        let is_judged =
            last.is_some_and(|last| Some(&last.run_id) == run_id && last.has_backlog != Some(true));
        let in_sync = server.shown.and_then(|shown| shown.memory.in_sync.as_ref());
        server.standing == Standing::Kin { at_least: None }
            && is_judged
            && in_sync.is_some_and(|(of, _)| of == master)
    }

    /// Whether a server has what the master was last seen to hold, but for a second of writes. Nobody can say that of a master that this
    /// node has not seen, or not for a while before its end.
    pub(super) fn has_last_of_master(&self, x: &HostPort) -> bool {
        let master = self.instances.get(&self.group.address);
        let last = master.and_then(|master| {
            let shown = master.shown.as_ref()?;
            let is_last = master.last_ok.ms_since(shown.at) <= LAST_WORD_MS
                && self
                    .record(&master.address)
                    .is_none_or(|record| record.run_id == shown.run_id);
            shown.place().filter(|_| is_last)
        });
        let server = self.server(x);
        let excess = last
            .zip(server.position())
            .and_then(|(last, own)| self.line.excess(&last, own, false));
        excess.is_some_and(|excess| excess.bytes <= self.window())
    }

    /// Of a recorded process that follows the master that was judged: `Some(None)` = the link is up, else when that was said
    /// and for how many milliseconds it had been down. `None` = no such process, or it does not know.
    fn end_of_link(&self, address: &HostPort) -> Option<Option<(MonoTime, u64)>> {
        let master = &self.group.address;
        let record = self.record(address).filter(|r| r.in_sync)?;
        let shown = self.shown(address)?;
        let facts = self.instances.get(address)?;
        let report = facts.report.as_ref()?;
        let same = shown.run_id == record.run_id && shown.follows.as_ref() == Some(master);
        let judged = self.record(master).map(|r| &r.run_id);
        let replaced = self
            .shown(master)
            .is_some_and(|m| judged.is_some_and(|run| *run != m.run_id));
        match (same, shown.is_linked) {
            (false, _) => None,
            (true, true) => (!replaced).then_some(None),
            (true, false) => report.link_down_ms.map(|down| Some((report.last_io_at, down))),
        }
    }

    pub(super) fn contains_missing(&self, x: &HostPort, server: &Server<'_>) -> bool {
        self.missing(x)
            .all(|(address, record)| self.contains_record(x, server, address, record))
    }

    pub(super) fn contains_record(
        &self,
        x: &HostPort,
        server: &Server<'_>,
        address: &HostPort,
        record: &Record,
    ) -> bool {
        let is_master = *address == self.group.address;
        let facts = self.instances.get(address);
        // What a later process shows, while it loads, says nothing of how far this one got.
        let is_later = |f: &InstanceFacts| f.shown.as_ref().is_some_and(|s| s.run_id != record.run_id);
        let was_seen = facts.is_some_and(|f| f.report.is_some() && !is_later(f));
        if is_master && !was_seen && !self.is_only_heir(x, server) {
            // What the log remembers of it is not its last word.
            return false;
        }
        if is_master && self.is_from_disk(x) && facts.is_some_and(was_in_use) {
            // It went on after the last probe, and who comes from a disk has not seen for how long, nor whether it saved in the end.
            return false;
        }
        if record.persists && self.is_from_disk(x) && self.is_parked_without_a_witness() {
            // The master is parked for this one, and another snapshot proves no more than the master's.
            return false;
        }
        let last = facts.and_then(|facts| self.last_place(facts, record));
        let places = [record.position.clone(), last];
        let known = places.iter().flatten().count() > 0;
        let sound = matches!(server.standing, Standing::Sound(_));
        known && sound && places.iter().flatten().all(|place| self.has(server, place))
    }

    /// Where the recorded process was last seen. Probes ask for the offset more often than for all of INFO.
    fn last_place(&self, facts: &InstanceFacts, record: &Record) -> Option<Position> {
        let shown = facts.shown.as_ref().filter(|s| s.run_id == record.run_id)?;
        let mut place = shown.position(&self.line)?;
        let report = facts
            .report
            .as_ref()
            .filter(|r| r.offset_at >= shown.at && r.role == shown.role);
        let probed = report.map_or(0, |r| r.offset);
        place.offset = place.offset.max(probed);
        Some(place)
    }

    /// The one process that was in sync beside the master.
    fn is_only_heir(&self, x: &HostPort, server: &Server<'_>) -> bool {
        let records = self.group.lineage.servers.iter();
        let in_sync = |(address, r): &(&HostPort, &Record)| r.in_sync && **address != self.group.address;
        let mut members = records.filter(in_sync);
        let same = |r: &Record| server.shown.is_some_and(|s| s.run_id == r.run_id);
        let only = members.next().is_some_and(|(address, r)| address == x && same(r));
        only && members.next().is_none()
    }

    /// What the new master lacks of the old one's data at most, in bytes. `None` = nobody can say: who is not known to be gone
    /// may still be written to, and of two that show no common place nothing can be counted.
    #[must_use]
    pub fn loss_bound(&self, old: &HostPort, new: &HostPort) -> Option<u64> {
        let facts = self.instances.get(old)?;
        let shown = facts
            .shown
            .as_ref()
            .filter(|_| facts.class == EvidenceClass::Refused)?;
        let mut last = shown.position(&self.line).filter(|_| !shown.is_frozen())?;
        let probed = facts.report.as_ref().filter(|r| r.offset_at >= shown.at);
        last.offset = last.offset.max(probed.map_or(0, |r| r.offset));
        let own = self.instances.get(new)?.shown.as_ref()?.position(&self.line)?;
        let lacks = self.line.excess(&last, &own, false).filter(|e| e.is_exact)?;
        // Since its last word it may have gone on until the first connection was refused: at twice the rate of late, for what
        // was seen is an average.
        let seen = probed.map_or(shown.at, |r| r.offset_at);
        let unseen_ms = facts.class_since.ms_since(seen).saturating_add(ON_ITS_WAY_MS);
        let rate = shown.memory.rate.max(LEAST_RATE).saturating_mul(2);
        let unseen = rate.saturating_mul(unseen_ms).div_ceil(1_000);
        Some(lacks.bytes.saturating_add(unseen).saturating_add(BURST_BYTES))
    }
}

/// Whether more than PINGs went into its stream when it was last seen.
fn was_in_use(facts: &InstanceFacts) -> bool {
    let last = facts.shown.as_ref().zip(facts.report.as_ref());
    last.is_some_and(|(shown, probed)| {
        let since = probed.offset.saturating_sub(shown.offset.unwrap_or(0));
        shown.memory.rate.max(since) > FEW_BYTES
    })
}
