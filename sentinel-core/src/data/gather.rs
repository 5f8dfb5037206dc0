//! How the room is made: the line first, then what each server is on it.

use std::borrow::Cow;

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{HostPort, WallTime};

use super::line::{Branch, Line};
use super::record::Record;
use super::room::Room;
use super::server::{Server, Shown, Standing, Surroundings, standing};
use crate::instance::{InstanceFacts, Instances, ReplicationLink};
use crate::lineage::{Kinship, Sign};
use crate::replicated::Group;
use crate::time::MonoTime;

/// What is pending for longer than this is not known.
const PATIENCE_MS: u64 = 1_000;

impl<'a> Room<'a> {
    /// Gathers what is known.
    #[must_use]
    pub fn new(group: &'a Group, instances: &'a Instances, now: MonoTime, wall: WallTime) -> Self {
        let unjudged = |(address, facts): (&'a HostPort, &'a InstanceFacts)| {
            let server = Server {
                shown: fresh(facts, group.options.down_after_ms, now),
                standing: Standing::Unread,
            };
            (address, server)
        };
        let mut room = Self {
            group,
            instances,
            line: shown_line(group, instances),
            servers: instances.iter().map(unjudged).collect(),
            held_ms: group.lineage.held_ms,
            now,
            wall,
        };
        let later: Vec<Branch> = room
            .members()
            .filter_map(|address| room.later_branch(address))
            .collect();
        for branch in later {
            room.line.to_mut().enter(branch);
            enter_shown(&mut room.line, group, instances);
        }
        let judged = |(address, server): &(&HostPort, Server<'_>)| {
            let mut standing = standing(server.shown, room.surroundings(address, server.shown));
            if let (Standing::Sound(place), Some(shown)) = (&mut standing, server.shown) {
                place.offset = place.offset.max(room.probed(address, shown).unwrap_or(0));
            }
            if let (Standing::Kin { at_least }, Some(source)) = (&mut standing, room.stray_source(server)) {
                at_least.clone_from(&source.position);
            }
            standing
        };
        let standings: Vec<Standing> = room.servers.iter().map(judged).collect();
        for ((_, server), standing) in room.servers.iter_mut().zip(standings) {
            server.standing = standing;
        }
        room
    }

    /// Whether the servers show by themselves how the data of this one belongs to the line. What a replica has that copied it tells
    /// nothing: replicas copy strangers, too.
    pub(crate) fn is_traced(&self, address: &HostPort) -> bool {
        let shown = self.shown(address);
        shown.is_some_and(|shown| shown_line(self.group, self.instances).knows(&shown.id))
    }

    pub(super) fn surroundings(&self, address: &HostPort, shown: Option<&Shown>) -> Surroundings<'_> {
        let record = self.record(address);
        let kinship = self
            .instances
            .get(address)
            .map_or(Kinship::Unknown, |f| f.kinship);
        Surroundings {
            line: &self.line,
            record,
            is_attached: self.is_attached(address),
            is_alone: self.group.lineage.is_alone(record),
            is_stranger: matches!(kinship, Kinship::Foreign(sign) if sign != Sign::NoHistory),
            ages_ms: shown.zip(record).map(|(shown, record)| {
                let asked = self.now.ms_since(shown.all_at);
                (asked, self.wall.0.saturating_sub(record.seen.0))
            }),
        }
    }

    fn is_attached(&self, address: &HostPort) -> bool {
        let Some(shown) = self.shown(address) else {
            return false;
        };
        // A replica that follows itself does so because sentinels of the group had it wait.
        let is_ours = |f: &HostPort| {
            let is_itself = f == address && *address == self.group.address;
            self.group.has_server(f) && !is_itself
        };
        let streams = |other: &HostPort| {
            let other = self.shown(other);
            other.is_some_and(|o| o.is_linked && o.follows.as_ref() == Some(address) && o.id == shown.id)
        };
        // Replicas copy whoever answers at their master's address, also somebody else's server.
        let was_strange = || {
            let replaced = self.last_switch().filter(|plan| plan.old_address == *address);
            replaced.is_some_and(|plan| plan.evidence.iter().any(|n| n.class == EvidenceClass::Foreign))
        };
        // It was judged before it was parked, whatever ids it has had since.
        let is_parked = self.group.lineage.parked.as_ref() == Some(&shown.run_id);
        is_parked || shown.followed().is_some_and(is_ours) || self.members().any(streams) && !was_strange()
    }

    /// The record of a master that was replaced, if a server has copied that one: what it was known to have itself is gone.
    fn stray_source(&self, server: &Server<'_>) -> Option<&'a Record> {
        let shown = server.shown.filter(|shown| shown.follows.is_some())?;
        let (source, _) = shown.memory.in_sync.as_ref()?;
        let is_copy = self
            .shown(source)
            .is_some_and(|s| s.has_aof && s.id == shown.id && s.follows.is_none());
        self.record(source)
            .filter(|record| is_copy && record.was_master && !record.in_sync)
    }

    /// The offset of a later probe: INFO is asked for less often, and late at times. It is one of the same stream as long as the replica
    /// is linked to the same process.
    fn probed(&self, address: &HostPort, shown: &Shown) -> Option<u64> {
        let report = self.instances.get(address)?.report.as_ref()?;
        let master = shown.follows.as_ref().filter(|_| shown.is_linked)?;
        let process = self.instances.get(master)?.shown.as_ref()?;
        let is_same =
            self.record(master)?.run_id == process.run_id && report.follows.as_ref() == Some(master);
        let is_later = report.link == ReplicationLink::Up && report.offset_at >= shown.at;
        (is_same && is_later).then_some(report.offset)
    }
}

/// What it shows on its present connection.
fn fresh(facts: &InstanceFacts, down_after_ms: u64, now: MonoTime) -> Option<&Shown> {
    let is_fresh = facts.is_shown && facts.answers(now, PATIENCE_MS.min(down_after_ms));
    facts.shown.as_deref().filter(|_| is_fresh)
}

/// The log's line, and what the servers themselves show of it, or showed last.
pub(crate) fn shown_line<'a>(group: &'a Group, instances: &Instances) -> Cow<'a, Line> {
    let mut line = Cow::Borrowed(&group.lineage.line);
    if let Some(first) = instances.get(&group.address).and_then(|m| m.shown.as_ref()) {
        // Nothing was recorded yet: the master's word counts.
        if line.is_empty() && first.role == ReportedRole::Master && !first.is_loading {
            line.to_mut().enter(Branch {
                id: first.id.clone(),
                fork: None,
            });
        }
    }
    enter_shown(&mut line, group, instances);
    line
}

/// Adds the ids that go back to the line by what the servers show.
fn enter_shown(line: &mut Cow<'_, Line>, group: &Group, instances: &Instances) {
    let shown = || {
        let known = instances.iter().filter(|(address, _)| group.has_server(address));
        known.filter_map(|(_, facts)| facts.shown.as_deref())
    };
    // One may show the id that another one's goes back to.
    while let Some(branch) =
        shown().find_map(|shown| shown.branch(line).or_else(|| shown.earlier_branch(line)))
    {
        line.to_mut().enter(branch);
    }
}
