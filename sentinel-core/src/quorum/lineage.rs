//! What is recorded of the group's data and servers, see [`crate::lineage`]: the ids of the line, and the in-sync set, that is
//! the master and who streams from it, each with its process and how far it was.
//!
//! A server leaves the set once the master has served without it for [`LEAVE_MS`]. Positions follow at most every
//! [`REFRESH_MS`], and only where clients wrote: an idle group costs no entry, and busy ones share theirs.

use std::borrow::Cow;
use std::collections::BTreeMap;

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::peer::POSITIONS_SINCE;
use sentinel_proto::types::{HostPort, MasterName, WallTime};
use smol_str::SmolStr;

use super::has_stranger;
use crate::data::{
    Branch, CLOCKS_APART_MS, Fork, Line, Position, Record, Return, ReturnRow, Shown, Standing, are_pings,
};
use crate::groups::GroupsCore;
use crate::groups::{GroupSoft, GroupsEffect};
use crate::instance::InstanceFacts;
use crate::lineage::{Kinship, Sign};
use crate::replicated::{Command, Group, Phase, Plan, Positions};
use crate::time::MonoTime;

/// News are gathered for this long: at a start the servers are heard of one after the other.
const GATHER_MS: u64 = 1_000;
/// A server without which the master has served for this long is not waited for in a failover.
const LEAVE_MS: u64 = 10_000;
/// Who answers again says within this time what it holds.
const TOLD_WITHIN_MS: u64 = 2_500;
/// How often positions are recorded where clients write.
const REFRESH_MS: u64 = 30_000;

/// Proposes what the log does not know yet, unless the master is suspected or being replaced. A new process of the master, and
/// an id of the master's that is not known (a promotion, a master that came back empty), are recorded at once: after another
/// restart without it, nobody could tell that the servers with that id are of this group.
pub(super) fn record(
    core: &mut GroupsCore,
    name: &MasterName,
    group: &Group,
    (now, wall): (MonoTime, WallTime),
    effects: &mut Vec<GroupsEffect>,
) {
    let records = core.records(name);
    let may_tell = core.has_majority && group.plan.is_none();
    let Some(soft) = core.groups.get_mut(name) else {
        return;
    };
    let switched = |plan: &Plan| matches!(plan.phase, Phase::Switched { .. });
    let is_switched = group.plan.as_deref().is_some_and(switched);
    // A master that came back empty is watched closely for a while; if it stays, the log has to know it before it fails again.
    let is_heard = |f: &InstanceFacts| f.silent_since.is_none() && f.sdown_since.is_none();
    let serves = soft.instances.get(&group.address).is_some_and(is_heard);
    let is_doubted = soft.is_suspect() && (!serves || soft.opinions.values().any(|(o, _)| o.down));
    let is_split = is_doubted && serves && soft.odown_since.is_none();
    soft.split_since = is_split.then(|| soft.split_since.unwrap_or(now));
    let is_settled = !is_doubted || is_left_as_it_is(group, soft, now);
    let calm = records && (is_switched || group.plan.is_none() && is_settled);
    if !calm {
        soft.lineage_since = None;
        soft.away.clear();
        // Only who ran while the master restarted may know that it is no stranger, and the others are about to replace it.
        let may_tell = may_tell && soft.proposing.busy(now).is_none();
        let news = may_tell.then(|| traced(group, soft, now, wall)).flatten();
        let news = news.filter(|_| soft.room(group, now, wall).is_traced(&group.address));
        let is_idle = may_tell && records && soft.odown_since.is_none();
        if let Some(news) = news.or_else(|| is_idle.then(|| turned(group, soft)).flatten()) {
            soft.propose(name, news.command(group), now, effects);
        }
        return;
    }
    note_away(group, soft, now);
    let Some(news) = news(group, soft, now, wall) else {
        soft.lineage_since = None;
        return;
    };
    let is_understood = core.state.understood >= POSITIONS_SINCE;
    if let Some(positions) = news.positions(group, wall).filter(|_| is_understood) {
        soft.lineage_since = None;
        return core.gathered.add(positions, effects);
    }
    let since = *soft.lineage_since.get_or_insert(now);
    let waiting = soft.proposing.busy(now).is_some();
    if waiting || !news.is_urgent && now.ms_since(since) < GATHER_MS {
        return;
    }
    soft.lineage_since = Some(now);
    soft.propose(name, news.command(group), now, effects);
}

/// Whether too few sentinels want another process in the master's place replaced, for as long as anybody is waited for: one may know of
/// a priority, or reach a server, that the others do not. The group goes on with what it has.
fn is_left_as_it_is(group: &Group, soft: &GroupSoft, now: MonoTime) -> bool {
    let since = soft.split_since;
    since.is_some_and(|since| now.ms_since(since) >= group.options.data_grace_ms)
}

/// When time alone makes something of the lineage due.
pub(super) fn next_due(soft: &GroupSoft) -> Option<MonoTime> {
    let gathered = soft.lineage_since.map(|since| since.plus(GATHER_MS));
    let left = soft.away.values().map(|since| since.plus(LEAVE_MS));
    gathered.into_iter().chain(left).min()
}

/// What the log does not know.
struct News {
    branches: Vec<Branch>,
    servers: Vec<(HostPort, Record)>,
    /// Not to be gathered.
    is_urgent: bool,
}

impl News {
    fn urgent(branches: Vec<Branch>) -> Self {
        Self {
            branches,
            servers: Vec::new(),
            is_urgent: true,
        }
    }

    /// `None` = there is more to it than how far the servers have got.
    fn positions(&self, group: &Group, wall: WallTime) -> Option<Positions> {
        let can_wait = |(address, record): &(HostPort, Record)| {
            let before = group.lineage.servers.get(address);
            before.is_some_and(|before| !differs(before, record))
        };
        let is_all = self.branches.is_empty() && self.servers.iter().all(can_wait);
        Positions::of(group, &self.servers, wall).filter(|_| is_all)
    }

    fn command(self, group: &Group) -> Command {
        Command::RecordLineage {
            master: group.name.clone(),
            address: group.address.clone(),
            branches: self.branches,
            servers: self.servers,
        }
    }
}

/// Since when each member of the set has been without a link to the master.
fn note_away(group: &Group, soft: &mut GroupSoft, now: MonoTime) {
    let members = group.lineage.servers.iter().filter(|(_, record)| record.in_sync);
    let mut away = BTreeMap::new();
    for (address, _) in members.filter(|(address, _)| **address != group.address) {
        let facts = soft.instances.get(address);
        if !facts.is_some_and(|facts| streams(facts, group)) {
            let since = soft.away.get(address).copied().unwrap_or(now);
            away.insert(address.clone(), since);
        }
    }
    soft.away = away;
}

/// `None` = nothing is new.
fn news(group: &Group, soft: &GroupSoft, now: MonoTime, wall: WallTime) -> Option<News> {
    let lineage = &group.lineage;
    let facts = soft.instances.get(&group.address)?;
    if !is_sound(facts) {
        return traced(group, soft, now, wall);
    }
    let master = facts.shown.as_ref().filter(|m| m.role == ReportedRole::Master)?;
    let recorded = lineage.servers.get(&group.address);
    if facts.is_taken_on_trust && recorded.is_some_and(|record| record.run_id != master.run_id) {
        // Its monitor has not heard of that record yet.
        return None;
    }
    let mut branches = branches(group, master, recorded, || has_stranger(group, soft, now, wall));
    branches.extend(lost_end(master, &lineage.line, recorded));
    let by_hand = masters_by_hand(group, soft, now, wall);
    for (_, shown) in &by_hand {
        let mark = Some(Branch::by_hand(&shown.id)).filter(|mark| !lineage.line.knows(&mark.id));
        branches.extend(shown.branch(&lineage.line).into_iter().chain(mark));
    }
    let is_refresh_due = recorded.is_some_and(|record| {
        let age_ms = wall.0.saturating_sub(record.seen.0);
        // A clock that was set back would keep them as they are until it has caught up.
        let is_set_back = record.seen.0.saturating_sub(wall.0) > CLOCKS_APART_MS;
        (age_ms >= REFRESH_MS || is_set_back) && was_written(master, record, age_ms)
    });
    let servers = records(group, soft, &branches, by_hand, is_refresh_due, (now, wall));
    if branches.is_empty() && servers.is_empty() {
        return None;
    }
    // Asked last: mostly there is nothing new, and this is the longest question.
    let room = soft.room(group, now, wall);
    let returned = room.returned();
    let is_empty = matches!(room.server(&group.address).standing, Standing::Blank(_));
    if returned.is_some() && is_empty && soft.instances.values().any(|f| is_about_to_tell(f, now)) {
        // Once it is recorded, nobody asks any more whether another one holds what it has lost.
        return None;
    }
    let new_process = recorded.is_none_or(|record| record.run_id != master.run_id);
    let is_known = !lineage.line.is_empty();
    // What it holds from now on is no loss of the failover that replaced it.
    let follows_again = |(address, record): &(HostPort, Record)| {
        let before = lineage.servers.get(address);
        record.in_sync && before.is_some_and(|before| before.was_master && !before.in_sync)
    };
    // After a restart nothing else may tell that it was a master by hand.
    let was_by_hand = |(_, record): &(HostPort, Record)| record.was_master && !record.in_sync;
    let is_fleeting = |news: &(HostPort, Record)| follows_again(news) || was_by_hand(news);
    let news = News {
        is_urgent: is_known && (!branches.is_empty() || new_process || servers.iter().any(is_fleeting)),
        branches,
        servers,
    };
    let is_kept = matches!(returned, None | Some((Return::Keep, _)));
    let is_outvoted = matches!(returned, Some((_, ReturnRow::OtherHoldsMore)));
    (is_kept || is_outvoted && is_left_as_it_is(group, soft, now)).then_some(news)
}

/// A master that its own history shows to be somebody else's, and that of another server to be the group's: that one knows the id
/// between. Once the log knows it, too, the master is no stranger.
fn traced(group: &Group, soft: &GroupSoft, now: MonoTime, wall: WallTime) -> Option<News> {
    let facts = soft.instances.get(&group.address)?;
    let answers = facts.connected && facts.class == EvidenceClass::Alive && facts.is_shown;
    let shows_others = facts.kinship == Kinship::Foreign(Sign::OtherHistory);
    if !answers || !shows_others {
        return None;
    }
    let room = soft.room(group, now, wall);
    let is_sound = matches!(room.server(&group.address).standing, Standing::Sound(_));
    let branches = room.line().beyond(&group.lineage.line);
    let is_kept = matches!(room.returned(), None | Some((Return::Keep, _)));
    (is_sound && is_kept && !branches.is_empty()).then(|| News::urgent(branches))
}

/// Ids of replicas that were made masters while the master is in doubt: unrecorded, their snapshots would look like anybody's.
fn turned(group: &Group, soft: &GroupSoft) -> Option<News> {
    let replicas = group
        .replicas
        .keys()
        .filter_map(|r| soft.instances.get(r)?.shown.as_ref());
    let turned = replicas.filter(|shown| shown.was_made_master());
    let branches: Vec<Branch> = turned.filter_map(|s| s.branch(&group.lineage.line)).collect();
    (!branches.is_empty()).then(|| News::urgent(branches))
}

/// What is new of the servers: those in place, those that left, and masters that were made by hand.
fn records(
    group: &Group,
    soft: &GroupSoft,
    branches: &[Branch],
    by_hand: Vec<(&HostPort, &Shown)>,
    is_refresh_due: bool,
    (now, wall): (MonoTime, WallTime),
) -> Vec<(HostPort, Record)> {
    let lineage = &group.lineage;
    let mut known = Cow::Borrowed(&lineage.line);
    for branch in branches {
        known.to_mut().enter(branch.clone());
    }
    let record_of = |shown: &Shown, is_master: bool| shown.record(&known, is_master, wall);
    let mut servers = Vec::new();
    let in_place = |address: &HostPort, facts: &InstanceFacts| {
        *address == group.address || is_sound(facts) && streams(facts, group)
    };
    for address in group.servers() {
        let facts = soft
            .instances
            .get(address)
            .filter(|facts| in_place(address, facts));
        let shown = facts.and_then(|facts| facts.shown.as_ref());
        let before = lineage.servers.get(address);
        let record = match (shown, before) {
            (Some(shown), before) => {
                let record = record_of(shown, *address == group.address);
                let is_new = before.is_none_or(|before| differs(before, &record));
                (is_new || is_refresh_due).then_some(record)
            }
            (None, Some(before)) if before.in_sync => {
                let gone = soft
                    .away
                    .get(address)
                    .is_some_and(|since| now.ms_since(*since) >= LEAVE_MS);
                gone.then(|| Record {
                    in_sync: false,
                    ..before.clone()
                })
            }
            (None, _) => None,
        };
        servers.extend(record.map(|record| (address.clone(), record)));
    }
    // By whichever clock: it came after all failovers, and each may have had another executor.
    let closed = group.history.iter().map(|closed| &closed.plan);
    let plans = closed.chain(group.plan.as_deref());
    let steps = plans.flat_map(|plan| &plan.timeline);
    let last = steps.map(|(_, at)| at.0).max().unwrap_or(0);
    for (address, shown) in by_hand {
        let record = record_of(shown, true);
        let record = Record {
            in_sync: false,
            seen: WallTime(record.seen.0.max(last.saturating_add(1))),
            ..record
        };
        // A master that was replaced is recorded alike, but for its id.
        let id = |record: &Record| record.position.as_ref().map(|place| place.id.clone());
        let same = |before: &Record| !differs(before, &record) && id(before) == id(&record);
        if !lineage.servers.get(address).is_some_and(same) {
            servers.retain(|(other, _)| other != address);
            servers.push((address.clone(), record));
        }
    }
    servers
}

/// Replicas that somebody made masters, and that were written to.
fn masters_by_hand<'a>(
    group: &'a Group,
    soft: &'a GroupSoft,
    now: MonoTime,
    wall: WallTime,
) -> Vec<(&'a HostPort, &'a Shown)> {
    let is_master = |(address, facts): (&'a HostPort, &'a InstanceFacts)| {
        let shown = facts
            .shown
            .as_deref()
            .filter(|s| s.role == ReportedRole::Master)?;
        let is_replica = group.replicas.contains_key(address) && is_sound(facts);
        is_replica.then_some((address, shown))
    };
    let masters: Vec<_> = soft.instances.iter().filter_map(is_master).collect();
    // Mostly there is none, and the tables are a long question.
    if masters.is_empty() {
        return masters;
    }
    let room = soft.room(group, now, wall);
    masters
        .into_iter()
        .filter(|(address, _)| room.is_master_by_hand(address))
        .collect()
}

/// By which ids the master's belongs to the line.
pub(super) fn branches(
    group: &Group,
    master: &Shown,
    recorded: Option<&Record>,
    has_stranger: impl Fn() -> bool,
) -> Vec<Branch> {
    let line = &group.lineage.line;
    if master.id.is_empty() {
        return Vec::new();
    }
    if line.knows(&master.id) {
        return past(master, line, recorded, has_stranger).into_iter().collect();
    }
    let root = |id: &SmolStr| Branch {
        id: id.clone(),
        fork: None,
    };
    let is_recorded = recorded.is_some_and(|record| record.run_id == master.run_id);
    if line.is_empty() || is_recorded && master.branch(line).is_none() && master.former.is_some() {
        // The id before counts where there is no other history, and of a process that is the group's: a replica that copied a
        // master which nobody had recorded yet, and was promoted. Else it is known, or somebody else's.
        // Nor does it if that master may have been a stranger: its data would become the group's.
        let former = master
            .former
            .as_ref()
            .filter(|_| line.is_empty() || !has_stranger());
        let Some(former) = former else {
            return vec![root(&master.id)];
        };
        let heir = Branch {
            id: master.id.clone(),
            fork: Some(Fork {
                parent: former.clone(),
                start: former.offset,
                is_fuzzy: false,
            }),
        };
        return vec![root(&former.id), heir];
    }
    if let Some(branch) = master.branch(line) {
        return vec![branch];
    }
    // It shows no past: what it is known to have had is where it goes on from, as far as anybody can tell.
    let stands = recorded.filter(|r| master.has_aof && r.has_aof || r.run_id == master.run_id);
    let parent = stands.and_then(|record| record.position.clone());
    vec![Branch {
        id: master.id.clone(),
        fork: parent.zip(master.offset).map(|(parent, start)| Fork {
            parent,
            start,
            is_fuzzy: true,
        }),
    }]
}

/// The id that the master had before, where the log knows only the present one: it was not clear then whose data that had been.
/// It is entered as one that forked off the present id, at the place up to which both are the same.
fn past(
    master: &Shown,
    line: &Line,
    recorded: Option<&Record>,
    has_stranger: impl Fn() -> bool,
) -> Option<Branch> {
    let former = master.former.as_ref().filter(|former| !line.knows(&former.id))?;
    let is_recorded = recorded.is_some_and(|record| record.run_id == master.run_id);
    (is_recorded && !has_stranger()).then(|| Branch {
        id: former.id.clone(),
        fork: Some(Fork {
            parent: Position {
                id: master.id.clone(),
                offset: former.offset,
            },
            start: former.offset,
            is_fuzzy: false,
        }),
    })
}

/// The master was started again, from a snapshot: what it had written since then under its former id somebody else may still have. An
/// append-only file has that.
fn lost_end(master: &Shown, line: &Line, recorded: Option<&Record>) -> Option<Branch> {
    let restarted = |record: &&Record| record.was_master && record.run_id != master.run_id && !master.has_aof;
    let place = recorded.filter(restarted)?.position.as_ref()?;
    let end = Branch::end_of(&place.id);
    (line.knows(&place.id) && !line.knows(&end.id)).then_some(end)
}

/// Positions and keys alone can wait, but for the first ones: who holds anything at all decides who may be the master.
fn differs(before: &Record, now: &Record) -> bool {
    fn key(r: &Record) -> (bool, &str, bool, bool, bool, &str, &str, bool) {
        (
            r.in_sync,
            &r.run_id,
            r.persists,
            r.has_aof,
            r.was_master,
            &r.config_file,
            &r.executable,
            r.position.is_some(),
        )
    }
    key(before) != key(now) || before.keys == 0 && now.keys > 0
}

/// Whether more than PINGs came since it was recorded.
fn was_written(master: &Shown, record: &Record, age_ms: u64) -> bool {
    let recorded = record.position.as_ref().filter(|place| place.id == master.id);
    match (recorded, master.offset) {
        (Some(place), Some(offset)) => !are_pings(offset.saturating_sub(place.offset), age_ms / 1_000),
        _ => true,
    }
}

/// It answers again since a moment ago, and has not told yet what it holds.
fn is_about_to_tell(facts: &InstanceFacts, now: MonoTime) -> bool {
    let is_back = now.ms_since(facts.class_since) < TOLD_WITHIN_MS;
    facts.sdown_since.is_none() && !facts.is_shown && is_back
}

pub(super) fn is_sound(facts: &InstanceFacts) -> bool {
    let answers = facts.connected && facts.class == EvidenceClass::Alive;
    answers && facts.kinship == Kinship::Ours && facts.is_shown
}

/// It receives the master's stream, also through another replica.
fn streams(facts: &InstanceFacts, group: &Group) -> bool {
    let shown = facts.shown.as_ref().filter(|_| facts.connected && facts.is_shown);
    shown.is_some_and(|s| s.is_linked && s.follows.as_ref().is_some_and(|f| group.has_server(f)))
}
