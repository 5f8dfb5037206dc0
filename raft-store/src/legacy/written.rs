//! Converts current types back to layout version 2, so that tests can write old data directories.

use openraft::EntryPayload;
use sentinel_core::commit::payload::Import;
use sentinel_core::commit::{Command, Group, GroupOptions, OptionChange, State};
use sentinel_core::model::history::Lineage;

use super::layout::{
    OldCommand, OldEntry, OldGroup, OldLineage, OldMember, OldOptionChange, OldOptions, OldPayload, OldState,
};
use crate::types::Entry;

impl From<Entry> for OldEntry {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => OldPayload::Blank,
            EntryPayload::Normal(logged) => OldPayload::Normal(logged.0.into()),
            EntryPayload::Membership(membership) => OldPayload::Membership((&membership).into()),
        };
        Self {
            log_id: entry.log_id.into(),
            payload,
        }
    }
}

impl From<&State> for OldState {
    fn from(state: &State) -> Self {
        let members = state.members.iter().map(|(node, m)| {
            let (myid, address) = (m.myid.clone(), m.address.clone());
            (*node, OldMember { myid, address })
        });
        let group = |group: &Group| OldGroup {
            name: group.name.clone(),
            incarnation: group.incarnation,
            options: group.options.clone().into(),
            address: group.address.clone(),
            config_epoch: group.config_epoch,
            replicas: group.replicas.clone().into_iter().collect(),
            plan: group.plan.as_deref().cloned(),
            history: group.history.clone(),
            lineage: lineage(&group.lineage),
        };
        Self {
            last_applied: state.last_applied,
            current_epoch: state.current_epoch,
            members: members.collect(),
            groups: state
                .groups
                .iter()
                .map(|(name, g)| (name.clone(), group(g)))
                .collect(),
        }
    }
}

fn lineage(current: &Lineage) -> OldLineage {
    OldLineage {
        ids: current.chain.ids().map(ToString::to_string).collect(),
        files: vec!["/etc/redis.conf".to_owned()],
    }
}

impl From<GroupOptions> for OldOptions {
    fn from(current: GroupOptions) -> Self {
        Self {
            odown_quorum: current.odown_quorum,
            down_after_ms: current.down_after_ms,
            failover_timeout_ms: current.failover_timeout_ms,
            parallel_syncs: current.parallel_syncs,
            auth_user: current.auth_user,
            auth_pass: current.auth_pass,
            crash_down_after_ms: current.crash_down_after_ms,
            replica_witness: current.replica_witness,
            notification_script: current.notification_script,
            client_reconfig_script: current.client_reconfig_script,
            master_reboot_down_after_ms: current.master_reboot_down_after_ms,
            rename_commands: current.rename_commands,
        }
    }
}

fn change(current: OptionChange) -> OldOptionChange {
    match current {
        OptionChange::DownAfterMs(n) => OldOptionChange::DownAfterMs(n),
        OptionChange::NotificationScript(v) => OldOptionChange::NotificationScript(v),
        other => panic!("no test writes {other:?}"),
    }
}

impl From<Command> for OldCommand {
    fn from(current: Command) -> Self {
        match current {
            Command::Monitor {
                master,
                address,
                options,
                at,
            } => {
                let options = options.into();
                Self::Monitor {
                    master,
                    address,
                    options,
                    at,
                }
            }
            Command::SetOptions { master, changes } => {
                let changes = changes.into_iter().map(change).collect();
                Self::SetOptions { master, changes }
            }
            Command::Import(Import {
                master,
                address,
                options,
                config_epoch,
                current_epoch,
                replicas,
                at,
            }) => {
                let options = Box::new((*options).into());
                Self::Import {
                    master,
                    address,
                    options,
                    config_epoch,
                    current_epoch,
                    replicas,
                    at,
                }
            }
            other => unchanged(other),
        }
    }
}

fn unchanged(current: Command) -> OldCommand {
    let bytes = bincode::serde::encode_to_vec(current, bincode::config::standard()).unwrap();
    // These commands have the same variant index and fields in both layouts.
    bincode::serde::decode_from_slice(&bytes, bincode::config::standard())
        .unwrap()
        .0
}
