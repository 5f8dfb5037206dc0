//! Applies what the log records for the options `fence-isolated-master` and `trust-aof`.
//!
//! The write fence is `min-replicas-to-write 1` on the master. When its option ends, every server is listed in
//! [`Group::left_fenced`] until a sentinel has reset it. The trust in the master's AOF is one bit beside the ledger.

use sentinel_proto::types::{HostPort, MasterName};

use super::apply::group_mut;
use super::change::Change;
use super::command::{Command, Rejection};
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
    if let Some(ledger) = &mut group.ledger {
        ledger.is_aof_trusted &= options.trusts_aof;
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

pub(super) fn apply(state: &mut State, index: u64, command: &Command) -> Result<Vec<Change>, Rejection> {
    match command {
        Command::Unfenced(master, servers) => unfenced(state, master, servers)?,
        Command::TrustAof {
            master,
            version,
            is_trusted,
        } => trust_aof(state, index, master, (*version, *is_trusted))?,
        _ => return Err(Rejection::WrongPhase),
    }
    Ok(Vec::new())
}

fn unfenced(state: &mut State, master: &MasterName, servers: &[HostPort]) -> Result<(), Rejection> {
    let group = group_mut(state, master)?;
    let left = group
        .servers_to_unfence()
        .filter(|server| !servers.contains(server));
    *group.left_fenced = left.map(|server| (server.clone(), ())).collect();
    Ok(())
}

/// `version` is the ledger's when the master was asked. Trust is refused if the master may have changed since.
fn trust_aof(
    state: &mut State,
    index: u64,
    master: &MasterName,
    (version, is_trusted): (u64, bool),
) -> Result<(), Rejection> {
    let group = group_mut(state, master)?;
    let may_trust = group.options.trusts_aof && !group.is_replacing_master();
    match group.ledger.as_deref_mut() {
        Some(ledger) if is_trusted && may_trust && ledger.version == version => ledger.is_aof_trusted = true,
        // The new version voids a choice that relied on the trust, and a late entry that would restore it.
        Some(ledger) if !is_trusted && ledger.is_aof_trusted => {
            (ledger.is_aof_trusted, ledger.version) = (false, index)
        }
        _ => {
            return Err(Rejection::Stale(
                "the master or its options are different now".to_owned(),
            ));
        }
    }
    Ok(())
}
