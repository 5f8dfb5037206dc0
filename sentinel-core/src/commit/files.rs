//! Records the per-master options in each sentinel's configuration file. These records are the only way in which an edited option
//! reaches a cluster, whether or not the sentinel has kept its data directory.
//!
//! A new record is compared with its predecessor's, and each line that differs is marked as changed. Setting an option clears its
//! marks. The option then changes again only if
//!
//! * a majority of the master's voters have changed to the same value, or
//! * all their files agree, and one has changed to that value.
//!
//! A record without a predecessor has no marks, so an unchanged template never undoes `SENTINEL SET`. Nor is a login marked for a
//! master that a client has added, unless [`GroupOptions::follows_login_of`] allows it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::types::{MasterName, NodeId, SentinelId};
use serde::{Deserialize, Serialize};

use super::change::Change;
use super::command::Rejection;
use super::limits::{MAX_STATE_BYTES, check_count};
use super::options::{GroupOptions, OptionChange, ValueKind};
use super::state::{Group, State};

/// The estimated size of a line, without its value.
const LINE_BYTES: usize = 16;

/// The option lines of a file, by master. They include the quorum.
pub type FileLines = BTreeMap<MasterName, Vec<OptionChange>>;

/// Each member's record, by its `myid`.
pub type Files = BTreeMap<SentinelId, Arc<BTreeMap<MasterName, Vec<Line>>>>;

/// One option of a recorded file. An option without one has its default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    value: OptionChange,
    /// The file has changed to this value since the option was last set.
    is_changed: bool,
}

/// The entry that records a member's file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordFile {
    /// The member.
    pub myid: SentinelId,
    /// The members with whose records the file is compared.
    pub predecessors: Vec<SentinelId>,
    /// The lines that the operator wrote.
    pub masters: FileLines,
}

impl RecordFile {
    /// The entry that the member `me` must propose, unless the log has its `lines`.
    ///
    /// Its predecessor has its `myid`, or is the voter at its address. Without either, it may be replacing any voter.
    #[must_use]
    pub fn if_needed(
        state: &State,
        me: NodeId,
        voters: &BTreeSet<NodeId>,
        lines: &FileLines,
    ) -> Option<Self> {
        let own = state.members.get(&me)?;
        let predecessors = match state.files.get(&own.myid) {
            Some(record) if is_record_of(record, lines) => return None,
            Some(_) => vec![own.myid.clone()],
            None => {
                let voters = voters.iter().filter_map(|node| state.members.get(node));
                let recorded = voters.filter(|voter| state.files.contains_key(&voter.myid));
                let (here, elsewhere): (Vec<_>, Vec<_>) =
                    recorded.partition(|voter| voter.address == own.address);
                // While the cluster forms, a sentinel at a new address replaces nobody, so its file has not changed.
                let is_forming = state.membership.enabled.is_empty();
                let replaced = if here.is_empty() && !is_forming {
                    elsewhere
                } else {
                    here
                };
                replaced.iter().map(|voter| voter.myid.clone()).collect()
            }
        };
        Some(Self {
            myid: own.myid.clone(),
            predecessors,
            masters: lines.clone(),
        })
    }

    /// The entries for a file whose previous version is known: it had the `replaced` values instead of those in `lines`.
    ///
    /// The log's record may differ from that version, for example because the sentinel rewrote the file. The previous version is
    /// then recorded first, so that every edit is marked. `is_own` is false if the record is of a file that no longer exists.
    #[must_use]
    pub fn of_edit(
        state: &State,
        myid: &SentinelId,
        lines: &FileLines,
        replaced: &FileLines,
        is_own: bool,
    ) -> Vec<Self> {
        let mut previous = lines.clone();
        for (master, values) in replaced {
            let lines = previous.entry(master.clone()).or_default();
            lines.retain(|line| !values.iter().any(|value| is_same_option(line, value)));
            lines.extend(values.iter().cloned());
        }
        let entry = |masters, is_compared: bool| Self {
            myid: myid.clone(),
            predecessors: Vec::from_iter(is_compared.then(|| myid.clone())),
            masters,
        };
        let is_known = state
            .files
            .get(myid)
            .is_some_and(|record| is_record_of(record, &previous));
        let baseline = (!is_known).then(|| entry(previous, is_own));
        baseline.into_iter().chain([entry(lines.clone(), true)]).collect()
    }
}

/// Scripts are not recorded, because each sentinel may have its own.
#[must_use]
pub fn is_recorded(line: &OptionChange) -> bool {
    !line
        .row()
        .is_some_and(|row| matches!(row.kind, ValueKind::Script(_)))
}

/// The lines of a master that are recorded.
#[must_use]
pub fn recorded_lines(options: &GroupOptions, explicit: &[OptionChange]) -> Vec<OptionChange> {
    let mut lines = vec![OptionChange::OdownQuorum(options.odown_quorum)];
    // Of repeated lines, the last one counts.
    for line in explicit
        .iter()
        .filter(|line| is_recorded(line))
        .map(|line| line.value_in(options))
    {
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines
}

fn default_of(option: &OptionChange) -> OptionChange {
    option.value_in(&GroupOptions::with_quorum(0))
}

fn is_same_option(one: &OptionChange, other: &OptionChange) -> bool {
    match (one, other) {
        (OptionChange::RenameCommand(one, _), OptionChange::RenameCommand(other, _)) => {
            one.eq_ignore_ascii_case(other)
        }
        _ => std::mem::discriminant(one) == std::mem::discriminant(other),
    }
}

/// What a record says about the option that `like` sets.
fn line_in(record: &[Line], like: &OptionChange) -> Line {
    let found = record.iter().find(|line| is_same_option(&line.value, like));
    found.cloned().unwrap_or_else(|| Line {
        value: default_of(like),
        is_changed: false,
    })
}

fn is_record_of(record: &BTreeMap<MasterName, Vec<Line>>, file: &FileLines) -> bool {
    record.keys().eq(file.keys())
        && record.values().zip(file.values()).all(|(recorded, written)| {
            let is_current =
                |line: &Line| written.contains(&line.value) || line.value == default_of(&line.value);
            recorded.iter().all(is_current)
                && written
                    .iter()
                    .all(|value| line_in(recorded, value).value == *value)
        })
}

/// A master's new record. A line is unchanged if most predecessors have it unmarked, and none has another value that is in force.
fn compared(
    written: &[OptionChange],
    predecessors: &[&Vec<Line>],
    options: Option<&GroupOptions>,
) -> Vec<Line> {
    let mut values = written.to_vec();
    for line in predecessors.iter().copied().flatten() {
        // An omitted line returns to its default, but never ends `durability sync`.
        let is_omitted = !values.iter().any(|value| is_same_option(value, &line.value));
        if is_omitted && !matches!(line.value, OptionChange::Durability(_)) {
            values.push(default_of(&line.value));
        }
    }
    let follows_login = options.is_none_or(|options| {
        predecessors.iter().any(|record| {
            let previous = line_in(record, &OptionChange::AuthPass(None));
            let is_followed = matches!(&previous.value, OptionChange::AuthPass(password) if options.follows_login_of(password.as_deref()));
            is_followed || previous.is_changed
        })
    });
    let lines = values.into_iter().map(|value| {
        let unchanged = Line {
            value,
            is_changed: false,
        };
        let same = predecessors
            .iter()
            .filter(|record| line_in(record, &unchanged.value) == unchanged);
        let in_force = options
            .map(|options| unchanged.value.value_in(options))
            .filter(|value| *value != unchanged.value);
        let corrects_one = in_force.is_some_and(|value| {
            predecessors
                .iter()
                .any(|record| line_in(record, &value).value == value)
        });
        let is_changed = corrects_one || !predecessors.is_empty() && same.count() <= predecessors.len() / 2;
        Line {
            is_changed: is_changed && (follows_login || !unchanged.value.is_login()),
            ..unchanged
        }
    });
    lines
        .filter(|line| line.is_changed || written.contains(&line.value))
        .collect()
}

/// Applies the entry, and drops the records of former members.
pub(super) fn record(state: &mut State, entry: &RecordFile) -> Result<Vec<Change>, Rejection> {
    let masters = entry.masters.iter().map(|(name, written)| {
        let predecessors = entry
            .predecessors
            .iter()
            .filter_map(|myid| state.files.get(myid)?.get(name));
        let options = state.groups.get(name).map(|group| &group.options);
        (
            name.clone(),
            compared(written, &Vec::from_iter(predecessors), options),
        )
    });
    let mut files = Files::clone(&state.files);
    files.retain(|myid, _| state.members.values().any(|member| member.myid == *myid));
    files.insert(entry.myid.clone(), Arc::new(masters.collect()));
    let bytes = files
        .values()
        .flat_map(|record| record.iter())
        .flat_map(|(name, lines)| {
            let lines = lines
                .iter()
                .map(|line| line.value.value().len().saturating_add(LINE_BYTES));
            lines.chain([name.as_str().len()])
        });
    check_count(
        "The size of all sentinels' option lines, in bytes",
        bytes.sum(),
        MAX_STATE_BYTES,
    )?;
    state.files = Arc::new(files);
    Ok(Vec::new())
}

/// Clears the marks of the options that an entry has set.
pub(super) fn clear_marks(state: &mut State, changes: &[Change]) {
    for change in changes {
        let (master, option) = match change {
            Change::OptionSet(master, option) => (master, Some(option)),
            Change::Monitored(group) => (&group.name, None),
            _ => continue,
        };
        let is_cleared =
            |line: &Line| line.is_changed && option.is_none_or(|option| is_same_option(option, &line.value));
        // The records are shared between states, and most entries leave them alone.
        if !state
            .files
            .values()
            .filter_map(|record| record.get(master))
            .flatten()
            .any(is_cleared)
        {
            continue;
        }
        let records = Arc::make_mut(&mut state.files).values_mut();
        for line in records
            .filter_map(|record| Arc::make_mut(record).get_mut(master))
            .flatten()
        {
            line.is_changed &= !is_cleared(line);
        }
    }
}

/// Replaces a line in every record. Returns the masters that had it.
pub(super) fn replace_lines(
    state: &mut State,
    old: &OptionChange,
    new: &OptionChange,
) -> BTreeSet<MasterName> {
    let mut masters = BTreeSet::new();
    let records = Arc::make_mut(&mut state.files).values_mut();
    for (master, lines) in records.flat_map(|record| Arc::make_mut(record).iter_mut()) {
        for line in lines
            .iter_mut()
            .filter(|line| line.value == *old && !line.is_changed)
        {
            line.value = new.clone();
            masters.insert(master.clone());
        }
    }
    masters
}

/// Whether a member's record has this line.
#[must_use]
pub fn has_line(state: &State, myid: &SentinelId, master: &MasterName, line: &OptionChange) -> bool {
    let lines = state.files.get(myid).and_then(|record| record.get(master));
    lines.is_some_and(|lines| line_in(lines, line).value == *line)
}

/// The lines to which a member's file has changed, and which are not in force.
pub fn pending<'a>(
    state: &'a State,
    myid: &SentinelId,
    group: &'a Group,
) -> impl Iterator<Item = &'a OptionChange> + use<'a> {
    let lines = state.files.get(myid).and_then(|record| record.get(&group.name));
    let changed = lines.into_iter().flatten().filter(|line| line.is_changed);
    changed
        .map(|line| &line.value)
        .filter(|value| value.value_in(&group.options) != **value)
}

/// The options of a master that the voters' files now change.
#[must_use]
pub fn due(state: &State, voters: &BTreeSet<NodeId>, group: &Group) -> Vec<OptionChange> {
    let voters = voters.iter().filter(|node| state.monitors(**node, &group.name));
    // A sentinel has two Raft IDs while it rejoins.
    let voters: BTreeSet<&SentinelId> = voters
        .filter_map(|node| Some(&state.members.get(node)?.myid))
        .collect();
    let mut due = Vec::new();
    for value in voters.iter().flat_map(|myid| pending(state, myid, group)) {
        let records = voters
            .iter()
            .filter_map(|myid| state.files.get(*myid)?.get(&group.name));
        let agreeing: Vec<Line> = records
            .map(|record| line_in(record, value))
            .filter(|line| line.value == *value)
            .collect();
        let changed = agreeing.iter().filter(|line| line.is_changed).count();
        if (changed > voters.len() / 2 || agreeing.len() == voters.len()) && !due.contains(value) {
            due.push(value.clone());
        }
    }
    due
}

#[cfg(test)]
#[path = "files_tests.rs"]
mod tests;
