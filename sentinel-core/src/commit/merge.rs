//! Defines and applies the log entries that merge another cluster's state into this one.
//!
//! An automatic recovery can leave two branches of one cluster running. When they meet, [`crate::membership`] decides what to merge
//! (R20 in docs/dev/MEMBERSHIP.md).

use std::collections::BTreeMap;
use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName};
use serde::{Deserialize, Serialize};

use super::apply::{apply_command, close, group_mut};
use super::apply_members::{resume, suspend};
use super::audit::{Attribution, Entry};
use super::change::Change;
use super::command::{Command, Rejection};
use super::options::{GroupOptions, OptionChange};
use super::payload::Import;
use super::plan::{Phase, PlanOutcome};
use super::provenance::Stamps;
use super::state::{KnownReplica, State, Suspension};
use crate::model::history::{Lineage, Protection};

/// One entry of a merge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MergeStep {
    /// Suspends failovers and repairs of these masters until `Resume`.
    Suspend(Vec<MasterName>),
    /// Takes over changes of one master.
    Master(Box<MergedMaster>),
    /// Records in the audit log what was not taken over.
    Lost(Attribution, MasterName, String),
    /// The state now contains the other cluster's, up to these indices.
    Done {
        /// The Raft leader.
        by: Attribution,
        /// The other cluster.
        cluster_id: u64,
        /// For each cluster, the last log index that the merged state contained. This includes the merged cluster's own log.
        included: BTreeMap<u64, u64>,
        /// Its current epoch.
        current_epoch: u64,
    },
    /// Ends the suspensions that `Suspend` began.
    Resume,
}

/// What changes about one master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergedMaster {
    /// The Raft leader.
    pub by: Attribution,
    /// The master's name.
    pub master: MasterName,
    /// The other cluster's master, if it replaces this one's or this cluster has none.
    pub adopted: Option<Adopted>,
    /// The other cluster's config epoch, if this one's must rise above it.
    pub above_epoch: Option<u64>,
    /// The options that only the other cluster has changed.
    pub options: Vec<OptionChange>,
    /// Whether the master is paused, if only the other cluster has changed that.
    pub is_paused: Option<bool>,
    /// For each merged setting, the log entry that last changed it.
    pub stamps: Stamps,
    /// The servers that must not be overwritten.
    pub protected: BTreeMap<HostPort, Protection>,
}

/// The other cluster's master, with what that cluster knew of its servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adopted {
    /// Its address.
    pub address: HostPort,
    /// All replicas from now on.
    pub replicas: Vec<HostPort>,
    /// The replication history.
    pub lineage: Lineage,
    /// The options, for a master that is new here.
    pub options: GroupOptions,
    /// It was added with `SENTINEL MONITOR`.
    pub is_monitored_by_all: bool,
}

pub(super) fn apply_merge(state: &mut State, index: u64, step: &MergeStep) -> Result<Vec<Change>, Rejection> {
    match step {
        MergeStep::Suspend(masters) => {
            // This suspension lasts a second or two and needs no operator, so it publishes no event.
            masters
                .iter()
                .for_each(|master| drop(suspend(state, master, Suspension::Merging)));
        }
        MergeStep::Resume => Arc::make_mut(&mut state.membership)
            .suspended
            .retain(|_, suspended_for| *suspended_for != Suspension::Merging),
        MergeStep::Master(merged) => {
            // The steps can be rejected one by one, and a rejected entry must change nothing.
            let mut next = state.clone();
            let changes = merge_master(&mut next, index, merged)?;
            audit(
                &mut next,
                index,
                &merged.by,
                Some(&merged.master),
                merged.to_string(),
            );
            *state = next;
            return Ok(changes);
        }
        MergeStep::Lost(by, master, summary) => audit(state, index, by, Some(master), summary.clone()),
        MergeStep::Done {
            by,
            cluster_id,
            included,
            current_epoch,
        } => {
            super::write_fence::follow_merge(state);
            let own = state.membership.cluster_id;
            for (cluster_id, last) in included.iter().filter(|(cluster_id, _)| **cluster_id != own) {
                let known = Arc::make_mut(&mut state.provenance)
                    .included
                    .entry(*cluster_id)
                    .or_default();
                *known = (*known).max(*last);
            }
            audit(
                state,
                index,
                by,
                None,
                format!("merged the state of cluster {cluster_id:016x}"),
            );
            if *current_epoch > state.current_epoch {
                state.current_epoch = *current_epoch;
                return Ok(vec![Change::EpochRaised(*current_epoch)]);
            }
        }
    }
    Ok(Vec::new())
}

fn merge_master(state: &mut State, index: u64, merged: &MergedMaster) -> Result<Vec<Change>, Rejection> {
    let (master, at) = (&merged.master, merged.by.at);
    let mut changes = Vec::new();
    match &merged.adopted {
        Some(adopted) if !state.groups.contains_key(master) => {
            let config_epoch = merged.above_epoch.unwrap_or(0);
            let import = Command::Import(Import {
                master: master.clone(),
                address: adopted.address.clone(),
                options: Box::new(adopted.options.clone()),
                config_epoch,
                current_epoch: config_epoch,
                replicas: adopted.replicas.clone(),
                at,
            });
            changes = apply_command(state, index, &import)?;
        }
        _ => {
            if let Some(above) = merged.above_epoch {
                changes = reconfigure(state, merged, above)?;
            }
        }
    }
    if let Some(adopted) = &merged.adopted {
        group_mut(state, master)?.lineage = Arc::new(adopted.lineage.clone());
        if adopted.is_monitored_by_all {
            let master = master.clone();
            apply_command(state, index, &Command::MonitorByAll { master })?;
        }
    }
    let set_options = Command::SetOptions {
        master: master.clone(),
        changes: merged.options.clone(),
    };
    changes.extend(apply_command(state, index, &set_options)?);
    let is_paused = state.membership.suspended.get(master) == Some(&Suspension::Paused);
    match merged.is_paused {
        Some(true) => {
            Arc::make_mut(&mut state.membership)
                .suspended
                .insert(master.clone(), Suspension::Paused);
            changes.extend((!is_paused).then(|| Change::Suspended(master.clone(), Suspension::Paused)));
        }
        Some(false) if is_paused => changes.extend(resume(state, master)?),
        Some(false) | None => {}
    }
    let group = group_mut(state, master)?;
    group.stamps.extend(BTreeMap::clone(&merged.stamps));
    for (server, protection) in merged
        .protected
        .iter()
        .filter(|(server, _)| **server != group.address)
    {
        // Protecting a server discards the ledger of `durability sync`, which an open failover still needs.
        if group.ledger.take().is_some() && group.plan.is_some() {
            return Err(Rejection::PlanOpen);
        }
        group
            .replicas
            .try_insert(server.clone(), KnownReplica { since: at });
        Arc::make_mut(&mut group.lineage)
            .protected
            .insert(server.clone(), *protection);
    }
    Ok(changes)
}

/// Starts a config epoch above both clusters'. An open plan would end in a lower one, so it is closed.
fn reconfigure(state: &mut State, merged: &MergedMaster, above: u64) -> Result<Vec<Change>, Rejection> {
    let (master, at) = (&merged.master, merged.by.at);
    let group = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    let mut changes = match group.plan.as_deref() {
        None => Vec::new(),
        Some(_) if group.ledger.is_some() => return Err(Rejection::PlanOpen),
        Some(plan) => {
            let outcome = match plan.phase {
                Phase::Switched { .. } => PlanOutcome::Done,
                Phase::Opened | Phase::Chosen { .. } => PlanOutcome::MasterReturned,
            };
            close(state, master, plan.failover_epoch, &outcome, None, at)?
        }
    };
    let config_epoch = state.current_epoch.max(above).saturating_add(1);
    state.current_epoch = config_epoch;
    changes.push(Change::EpochRaised(config_epoch));
    let group = group_mut(state, master)?;
    group.config_epoch = config_epoch;
    if let Some(adopted) = &merged.adopted {
        let known = |replica: &HostPort| {
            group
                .replicas
                .get(replica)
                .cloned()
                .unwrap_or(KnownReplica { since: at })
        };
        let replicas = adopted
            .replicas
            .iter()
            .filter(|replica| **replica != adopted.address);
        group.replicas = replicas
            .map(|replica| (replica.clone(), known(replica)))
            .collect();
        group.ledger = None;
        changes.push(Change::AddressSet {
            master: master.clone(),
            from: std::mem::replace(&mut group.address, adopted.address.clone()),
            to: adopted.address.clone(),
        });
    }
    Ok(changes)
}

fn audit(state: &mut State, index: u64, by: &Attribution, master: Option<&MasterName>, summary: String) {
    Arc::make_mut(&mut state.audit).push(Entry {
        index,
        by: by.clone(),
        master: master.cloned(),
        summary,
        options: Vec::new(),
    });
}

/// For the log and the audit log, without passwords.
impl std::fmt::Display for MergedMaster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let adopted = self
            .adopted
            .iter()
            .map(|adopted| format!("the master is {}", adopted.address));
        let raised = self.above_epoch.filter(|_| self.adopted.is_none());
        let raised = raised.map(|above| format!("the config epoch rises above {above}"));
        let options = self
            .options
            .iter()
            .map(|change| change.without_secret().event_text());
        let pause = self
            .is_paused
            .map(|is_paused| if is_paused { "paused" } else { "resumed" }.to_owned());
        let protected = self
            .protected
            .keys()
            .map(|server| format!("{server} is protected"));
        let parts: Vec<String> = adopted
            .chain(raised)
            .chain(options)
            .chain(pause)
            .chain(protected)
            .collect();
        write!(f, "merged {}: {}", self.master, parts.join("; "))
    }
}
