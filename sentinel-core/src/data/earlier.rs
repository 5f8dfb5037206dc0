//! What a server was before: its earlier processes, whom it followed, and when its keys were counted.

use std::sync::Arc;

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;
use smol_str::SmolStr;

use super::line::{Branch, Fork, Line, Position};
use super::relation::{are_pings, hello_bytes};
use super::server::{ChangeMark, Memory, Shown};

/// A server is looked at this soon after it has a new id.
const FIRST_LOOK_S: u64 = 60;

/// So many restarts without a majority are remembered.
const MAX_EARLIER: usize = 4;
/// A new key takes at least this much of a stream, also as one of many in an MSET. A PING takes less.
const LEAST_KEY_BYTES: u64 = 15;

/// What is remembered of an address, whichever process is there.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Past {
    /// Ids of earlier processes, and where they forked off: the log may not know them yet.
    earlier: Vec<Branch>,
    /// How far a replica had got when its connection ended. Not once it is in sync again.
    left_at: Option<LeftAt>,
    /// The id of an earlier process that was made a master, and may have been written to until its end. Not once it is in sync again.
    turned: Option<SmolStr>,
    /// The last ids that servers of others showed there.
    strange: Vec<SmolStr>,
}

/// Where a replica was last seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LeftAt {
    pub(super) place: Position,
    /// It still received, so it got somewhat further.
    pub(super) was_linked: bool,
}

impl Memory {
    pub(super) fn left_at(&self) -> Option<&LeftAt> {
        self.past.as_ref()?.left_at.as_ref()
    }

    /// Whether a master at this address wrote that id, before the one that is shown there now.
    pub(super) fn had_id(&self, id: &str) -> bool {
        self.past
            .iter()
            .flat_map(|past| &past.earlier)
            .any(|branch| branch.id == id)
    }

    pub(super) fn turned(&self) -> Option<&SmolStr> {
        self.past.as_ref()?.turned.as_ref()
    }

    /// Whether somebody else's server showed that id there.
    pub(super) fn was_strange(&self, id: &str) -> bool {
        self.past
            .iter()
            .flat_map(|past| &past.strange)
            .any(|strange| strange == id)
    }

    /// It is in sync: what it had before does not matter any more.
    pub(super) fn forget_data(&mut self) {
        if let Some(past) = &mut self.past {
            (past.left_at, past.turned) = (None, None);
        }
    }

    fn set_left_at(&mut self, place: Option<LeftAt>) {
        if place.as_ref() != self.left_at() {
            self.past.get_or_insert_default().left_at = place;
        }
    }

    /// What is remembered of the processes before.
    pub(super) fn after(before: Option<&Shown>) -> Self {
        let Some(before) = before else {
            return Self::default();
        };
        let mut memory = Self {
            past: before.memory.past.clone(),
            ..Self::default()
        };
        memory.keep_id_of(before);
        if before.role == ReportedRole::Master && before.memory.followed.is_some() {
            memory.past.get_or_insert_default().turned = Some(before.id.clone());
        }
        memory
    }

    /// Remembers where the id of a master forked off, which goes on without it.
    fn keep_id_of(&mut self, before: &Shown) {
        let parent = before.former.as_ref().or(before.memory.former.as_deref());
        // One that is parked says that it is a replica, and has received from nobody.
        let has_written = before.role == ReportedRole::Master || before.memory.in_sync.is_none();
        let Some(parent) = parent.filter(|_| has_written) else {
            return;
        };
        let earlier = &mut self.past.get_or_insert_default().earlier;
        earlier.push(Branch {
            id: before.id.clone(),
            fork: Some(Fork {
                parent: parent.clone(),
                start: parent.offset,
                is_fuzzy: false,
            }),
        });
        let surplus = earlier.len().saturating_sub(MAX_EARLIER);
        earlier.drain(..surplus);
    }
}

impl Shown {
    /// Its connection has ended. `probed`: its offset at the last probe, if it received from its master then.
    pub(crate) fn leave(&mut self, probed: Option<u64>) {
        let has_read = self.role == ReportedRole::Replica && self.replica_offset != Some(1);
        let is_known = has_read && self.is_linked == probed.is_some();
        let left_at = |place: Position| LeftAt {
            place: Position {
                offset: probed.unwrap_or(place.offset),
                ..place
            },
            was_linked: self.is_linked,
        };
        self.memory
            .set_left_at(self.place().filter(|_| is_known).map(left_at));
    }

    /// Remembers whether its id is a stranger's: replicas that copied it still show that when it is gone.
    pub(crate) fn note_stranger(shown: &mut Arc<Self>, is_strange: bool) {
        if is_strange != shown.memory.was_strange(&shown.id) {
            let id = shown.id.clone();
            let strange = &mut Arc::make_mut(shown).memory.past.get_or_insert_default().strange;
            strange.retain(|other| *other != id);
            strange.extend(is_strange.then_some(id));
            strange.drain(..strange.len().saturating_sub(MAX_EARLIER));
        }
    }

    /// It shows another id than before. A replica does so because it copied somebody: only a master goes on with what it had.
    pub(super) fn take_new_id(&mut self, before: Option<&Self>) {
        let is_master = |s: &Self| s.role == ReportedRole::Master;
        let goes_on = is_master(self) && self.former.is_none();
        let was_another = |b: &&Self| goes_on && is_master(b) && !b.id.is_empty() && b.id != self.id;
        // No process goes back in its stream: that is the `INFO replication` of another one, which does not say who it is.
        let earlier = before.filter(was_another).filter(|b| b.offset <= self.offset);
        // Its stream went on until then, and nobody has got more of it.
        let until = self.offset.unwrap_or(0);
        let former = earlier.and_then(Self::place).map(|place| Position {
            offset: place.offset.max(until),
            ..place
        });
        if let Some(earlier) = earlier {
            self.memory.keep_id_of(earlier);
        }
        self.memory.former = former.map(Box::new);
    }

    /// The first look at a new id with the change mark: what is beyond the fork by now are PINGs and a hello, or may be expiry, or writes.
    pub(super) fn look_at_fork(&mut self, before: Option<&Self>) {
        let mark = self.mark_now(before);
        let since_s = before.map_or(FIRST_LOOK_S, |b| self.at.ms_since(b.at).div_ceil(1_000));
        let start = self.former.as_ref().map(|former| former.offset);
        let beyond = self
            .offset
            .zip(start)
            .map_or(0, |(offset, start)| offset.saturating_sub(start));
        let are_pings = |bytes| are_pings(bytes, since_s.min(FIRST_LOOK_S));
        // A sentinel that had not seen its new role yet took it for a replica.
        let but_hello = hello_bytes(self.memory.hello_length).and_then(|bytes| beyond.checked_sub(bytes));
        let is_unchanged = self.role == ReportedRole::Master && before.is_some_and(|b| b.change == mark);
        let is_clean = are_pings(beyond)
            || but_hello.is_some_and(are_pings)
            || is_unchanged
            || self.expired_keys > Some(0);
        self.memory.is_written = mark.is_some() && !is_clean;
        self.memory.forked = Some((self.id.clone(), mark.filter(|_| is_clean)));
    }

    /// The mark, if it was reported together with the replication state.
    fn mark_now(&self, before: Option<&Self>) -> Option<ChangeMark> {
        let is_new = before.is_none_or(|b| b.all_at < self.all_at);
        self.change.filter(|_| is_new)
    }

    /// Whether a replica was in sync between two looks: only a whole copy moves it on, and leaves no former id.
    pub(super) fn has_copied_since(&self, before: &Self) -> bool {
        before.role == ReportedRole::Replica
            && match self.role {
                ReportedRole::Replica => {
                    self.replica_offset > Some(1) && self.former.is_none() && self.place() != before.place()
                }
                // It was made a master at another place than where it was seen.
                ReportedRole::Master => self.former.is_some() && self.former != before.place(),
            }
    }

    /// The branch of an earlier process at its address, if that is new.
    pub(super) fn earlier_branch(&self, line: &Line) -> Option<Branch> {
        let belongs = |branch: &&Branch| {
            let fork = branch.fork.as_ref();
            !line.knows(&branch.id) && fork.is_some_and(|fork| line.knows(&fork.parent.id))
        };
        self.memory.past.as_ref()?.earlier.iter().find(belongs).cloned()
    }

    /// Its keys, as far as they were counted since it shows this id.
    pub(super) fn counted(&self) -> Option<u64> {
        self.keys.filter(|_| !self.memory.has_old_count)
    }

    /// Whether it has neither loaded nor received anything: its keys were written to it after it had started empty.
    pub(super) fn has_only_its_own(&self) -> bool {
        self.loaded_keys == Some(0)
            && self.offset == Some(0)
            && !self.memory.has_old_count
            && self.memory.in_sync.is_none()
    }

    /// Whether something came since its keys were counted.
    pub(crate) fn has_grown(&self) -> bool {
        self.memory.has_old_count || self.offset > self.all_offset
    }

    /// The keys that it may have by now; `None` = nobody can say.
    pub(super) fn most_keys(&self) -> Option<u64> {
        let since = self
            .offset
            .unwrap_or(0)
            .saturating_sub(self.all_offset.unwrap_or(0));
        // Only a replica gets another id by copying somebody.
        let counted = self
            .counted()
            .or(self.keys.filter(|_| self.followed().is_none()))?;
        Some(counted.saturating_add(since / LEAST_KEY_BYTES))
    }

    /// Whom it follows, or followed in this process.
    pub(crate) fn followed(&self) -> Option<&HostPort> {
        self.follows.as_ref().or(self.memory.followed.as_ref())
    }

    /// Whether somebody made it a master in this process, and clients wrote to it.
    pub(crate) fn was_made_master(&self) -> bool {
        self.role == ReportedRole::Master && self.memory.followed.is_some() && !self.is_unwritten()
    }

    /// Whether somebody is known to have written to it since its id was first seen.
    pub(super) fn has_writes(&self) -> bool {
        let forked = self.memory.forked.as_ref().and_then(|(_, mark)| *mark);
        self.memory.is_written || forked.is_some_and(|mark| Some(mark) != self.change)
    }

    /// Whether nobody wrote to it since its id was first seen: what moved its offset is expiry. What came after the last count may be
    /// anything.
    #[must_use]
    pub fn is_unwritten(&self) -> bool {
        let forked = self.memory.forked.as_ref().and_then(|(_, mark)| *mark);
        !self.memory.is_written && forked.is_some() && forked == self.change && self.offset == self.all_offset
    }
}
