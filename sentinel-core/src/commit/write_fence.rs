//! Applies what the log records for `fence-isolated-master`.
//!
//! The write fence is `min-replicas-to-write 1` on the master. When its option ends, every server is listed in
//! [`Group::left_fenced`] until a sentinel has reset it.

use sentinel_proto::types::{HostPort, MasterName};

use super::apply::group_mut;
use super::change::Change;
use super::command::Rejection;
use super::options::{GroupOptions, OptionChange};
use super::provenance::Setting;
use super::state::{Group, State};

impl Group {
    /// The servers that may still have the write fence, although its option has ended.
    pub fn servers_to_unfence(&self) -> impl Iterator<Item = &HostPort> {
        self.left_fenced.keys().filter(|server| self.has_server(server))
    }

    fn list_as_fenced(&mut self) {
        *self.left_fenced = self.servers().map(|server| (server.clone(), ())).collect();
    }
}

/// Called before `options` replace the group's.
pub(super) fn follow_options(group: &mut Group, options: &GroupOptions) {
    if options.fences_master {
        group.left_fenced = Default::default();
    } else if group.options.fences_master {
        group.list_as_fenced();
    }
}

/// The merged cluster may have kept raising a fence whose option had ended here.
pub(super) fn follow_merge(state: &mut State) {
    let setting = Setting::of(&OptionChange::FenceMaster(false));
    let has_ended = |group: &Group| !group.options.fences_master && group.stamps.contains_key(&setting);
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
