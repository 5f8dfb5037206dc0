//! Converts current types back to layout version 2, so that tests can write old data directories.

use openraft::EntryPayload;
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

fn lineage(now: &Lineage) -> OldLineage {
    OldLineage {
        ids: now.line.ids().map(ToString::to_string).collect(),
        files: vec!["/etc/redis.conf".to_owned()],
    }
}

impl From<GroupOptions> for OldOptions {
    fn from(now: GroupOptions) -> Self {
        Self {
            odown_quorum: now.odown_quorum,
            down_after_ms: now.down_after_ms,
            failover_timeout_ms: now.failover_timeout_ms,
            parallel_syncs: now.parallel_syncs,
            auth_user: now.auth_user,
            auth_pass: now.auth_pass,
            crash_down_after_ms: now.crash_down_after_ms,
            replica_witness: now.replica_witness,
            notification_script: now.notification_script,
            client_reconfig_script: now.client_reconfig_script,
            master_reboot_down_after_ms: now.master_reboot_down_after_ms,
            rename_commands: now.rename_commands,
        }
    }
}

fn change(now: OptionChange) -> OldOptionChange {
    match now {
        OptionChange::DownAfterMs(n) => OldOptionChange::DownAfterMs(n),
        OptionChange::NotificationScript(v) => OldOptionChange::NotificationScript(v),
        other => panic!("no test writes {other:?}"),
    }
}

impl From<Command> for OldCommand {
    fn from(now: Command) -> Self {
        match now {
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
            Command::Import {
                master,
                address,
                options,
                config_epoch,
                current_epoch,
                replicas,
                at,
            } => {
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

fn unchanged(now: Command) -> OldCommand {
    let bytes = bincode::serde::encode_to_vec(now, bincode::config::standard()).unwrap();
    // These commands have the same variant index and fields in both layouts.
    bincode::serde::decode_from_slice(&bytes, bincode::config::standard())
        .unwrap()
        .0
}
