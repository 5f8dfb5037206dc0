//! Applies what the log records for `fence-isolated-master`.
//!
//! The write fence is `min-replicas-to-write 1` on the master. When its option ends, every server is listed in
//! [`Group::left_fenced`] until a sentinel has reset it.

use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName};
use serde::{Deserialize, Serialize};

use super::apply::group_mut;
use super::change::Change;
use super::command::{Command, Rejection};
use super::merge::MergeStep;
use super::options::{GroupOptions, OptionChange};
use super::provenance::Setting;
use super::state::{Group, State};

/// From this log version on, every member knows [`Fence::No`]. No master is paused before it.
pub(crate) const PAUSE_SINCE: u32 = 14;

/// The value of `fence-isolated-master`. Log version 13 has a flag in its place, whose values are the first two.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "u8", try_from = "u8")]
pub enum Fence {
    /// The sentinels pause the writes of an isolated or replaced master.
    Auto = 0,
    /// They also manage `min-replicas-to-write`.
    Yes = 1,
    /// They do neither.
    No = 2,
}

impl Fence {
    const ALL: [Self; 3] = [Self::Auto, Self::Yes, Self::No];

    /// The value as users write it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Yes => "yes",
            Self::No => "no",
        }
    }

    /// Reads a value in any case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|fence| fence.name().eq_ignore_ascii_case(name))
    }
}

impl From<Fence> for u8 {
    fn from(fence: Fence) -> Self {
        fence as Self
    }
}

impl TryFrom<u8> for Fence {
    type Error = &'static str;

    fn try_from(code: u8) -> Result<Self, Self::Error> {
        let fence = Self::ALL.get(usize::from(code)).copied();
        fence.ok_or("unknown value of fence-isolated-master")
    }
}

impl Command {
    /// Rewrites `fence-isolated-master no` for members that cannot read it. The upgrade of the log restores it.
    pub fn adapt_to(&mut self, state: &State) {
        let changes: Vec<&mut OptionChange> = match self {
            _ if state.supports(PAUSE_SINCE) => return,
            Self::Attributed { command, .. } => return command.adapt_to(state),
            Self::SetOptions { changes, .. } => changes.iter_mut().collect(),
            Self::RecordFile(record) => record.masters.values_mut().flatten().collect(),
            Self::Merge(step) => match &mut **step {
                MergeStep::Master(merged) => merged.options.iter_mut().collect(),
                _ => return,
            },
            _ => return,
        };
        for change in changes {
            if *change == OptionChange::FenceMaster(Fence::No) {
                *change = OptionChange::FenceMaster(Fence::Auto);
            }
        }
    }
}

/// Called when the log reaches [`PAUSE_SINCE`]. Until then, `no` was stored like the default. It stays in force where an operator
/// or a file has set it.
pub(super) fn follow_upgrade(state: &mut State) {
    let (unset, off) = (
        OptionChange::FenceMaster(Fence::Auto),
        OptionChange::FenceMaster(Fence::No),
    );
    let in_files = super::files::replace_lines(state, &unset, &off);
    let is_set = |group: &&Arc<Group>| {
        group.options.fence == Fence::Auto
            && (in_files.contains(&group.name) || group.stamps.contains_key(&Setting::of(&off)))
    };
    let names: Vec<MasterName> = state
        .groups
        .values()
        .filter(is_set)
        .map(|group| group.name.clone())
        .collect();
    for name in &names {
        if let Ok(group) = group_mut(state, name) {
            group.options.fence = Fence::No;
        }
    }
}

impl Group {
    /// The servers that may still have the write fence, although its option has ended.
    pub fn servers_to_unfence(&self) -> impl Iterator<Item = &HostPort> {
        self.left_fenced.keys().filter(|server| self.has_server(server))
    }

    /// Whether any server may have the write fence.
    pub(crate) fn may_have_fence(&self) -> bool {
        self.options.fences_master() || self.servers_to_unfence().next().is_some()
    }

    fn list_as_fenced(&mut self) {
        *self.left_fenced = self.servers().map(|server| (server.clone(), ())).collect();
    }
}

/// Called before `options` replace the group's.
pub(super) fn follow_options(group: &mut Group, options: &GroupOptions) {
    if options.fences_master() {
        group.left_fenced = Default::default();
    } else if group.options.fences_master() {
        group.list_as_fenced();
    }
}

/// The merged cluster may have kept raising a fence whose option had ended here.
pub(super) fn follow_merge(state: &mut State) {
    let setting = Setting::of(&OptionChange::FenceMaster(Fence::No));
    let has_ended = |group: &Group| !group.options.fences_master() && group.stamps.contains_key(&setting);
    let names: Vec<MasterName> = state
        .groups
        .values()
        .filter(|group| has_ended(group))
        .map(|group| group.name.clone())
        .collect();
    for name in &names {
        group_mut(state, name).into_iter().for_each(Group::list_as_fenced);
    }
}

pub(super) fn unfenced(
    state: &mut State,
    master: &MasterName,
    servers: &[HostPort],
) -> Result<Vec<Change>, Rejection> {
    let group = group_mut(state, master)?;
    let left = group
        .servers_to_unfence()
        .filter(|server| !servers.contains(server));
    *group.left_fenced = left.map(|server| (server.clone(), ())).collect();
    Ok(Vec::new())
}
