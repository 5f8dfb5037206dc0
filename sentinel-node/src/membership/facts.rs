//! Converts the Raft status and the monitors' observations to inputs for the membership core.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_store::{Generation, RaftRole, RaftStatus};
use sentinel_core::commit::State;
use sentinel_core::membership::RaftFacts;
use sentinel_proto::{HostPort, MasterName};

use crate::views::view::NodeView;
use crate::views::view::{InstanceView, ReportedRole};
use sentinel_core::membership::Input;
use sentinel_core::membership::recovery::{Processes, Roles};

/// Returns `None` if the store changed cluster while the arguments were being read. The caller should read them again.
pub(super) fn raft_facts(
    status: &RaftStatus,
    generation: &Generation,
    state: &Arc<State>,
    leads: bool,
) -> Option<RaftFacts> {
    // Until the cluster's log arrives, the store returns this node's local settings instead of the cluster's state.
    let is_cluster_state = state.membership.cluster_id == generation.cluster_id;
    if status.generation != generation.number
        || status.cluster_id != generation.cluster_id
        || (generation.is_unjoined() && !is_cluster_state)
    {
        return None;
    }
    let has_log = !generation.is_unjoined() && status.last_log != 0;
    Some(RaftFacts {
        raft_id: generation.raft_id,
        cluster_id: generation.cluster_id,
        rank: generation.rank,
        left: generation.former_memberships.clone(),
        has_log: has_log && is_cluster_state,
        is_reverted: status.is_reverted,
        term: status.raft_term,
        last_entry: status.last_log_id(),
        committed: status.committed,
        config: status.config.clone(),
        unapplied_voters: status.unapplied_voters.clone(),
        enable_in_log: status.enable_in_log,
        dissolve_in_log: status.dissolve_in_log,
        has_unapplied_sync: status.has_unapplied_sync,
        leads,
        raft_leader: match status.role {
            RaftRole::Unjoined => None,
            _ => status.raft_leader.filter(|_| status.has_majority),
        },
        matched: status.matched.clone(),
        state: if is_cluster_state {
            Arc::clone(state)
        } else {
            Arc::default()
        },
    })
}

/// The connected servers that report the master role.
pub(super) fn masters(view: &NodeView) -> BTreeMap<MasterName, Vec<HostPort>> {
    let mut masters: BTreeMap<MasterName, Vec<HostPort>> = BTreeMap::new();
    for ((name, address), cell) in view.instances.load().iter() {
        if is_master(&cell.load()) {
            let addresses = masters.entry(name.clone()).or_default();
            addresses.reserve_exact(1);
            addresses.push(address.clone());
        }
    }
    masters
}

/// Those of one group.
pub(super) fn masters_of(view: &NodeView, name: &MasterName) -> Vec<HostPort> {
    let state = view.state.load();
    let servers = state
        .groups
        .get(name)
        .into_iter()
        .flat_map(|group| group.servers());
    servers
        .filter(|server| {
            view.instance(name, server)
                .is_some_and(|instance| is_master(&instance))
        })
        .cloned()
        .collect()
}

fn is_master(instance: &InstanceView) -> bool {
    instance.connected && instance.info_at.is_some() && instance.role == ReportedRole::Master
}

/// The servers that belong to another deployment.
pub(super) fn foreign(view: &NodeView) -> BTreeSet<(MasterName, HostPort)> {
    let instances = view.instances.load();
    instances
        .keys()
        .filter(|(name, server)| view.is_foreign(name, server))
        .cloned()
        .collect()
}

/// The roles of all reachable servers.
pub(super) fn roles(view: &NodeView) -> BTreeMap<MasterName, Roles> {
    let mut roles: BTreeMap<MasterName, Roles> = BTreeMap::new();
    for ((name, address), cell) in view.instances.load().iter() {
        let instance = cell.load();
        if instance.connected && instance.has_current_snapshot {
            let follows = instance
                .follows
                .clone()
                .filter(|_| instance.role == ReportedRole::Replica);
            roles
                .entry(name.clone())
                .or_default()
                .insert(address.clone(), follows);
        }
    }
    roles
}

/// The processes of all servers.
pub(super) fn processes(view: &NodeView, now: sentinel_core::time::MonoTime) -> Processes {
    let mut processes = Processes::default();
    for ((_, address), cell) in view.instances.load().iter() {
        let instance = cell.load();
        if instance.connected && instance.has_current_snapshot {
            processes.run_ids.insert(address.clone(), instance.run_id.clone());
            let uptime_s = instance
                .info_text
                .as_ref()
                .and_then(|info| info.report().uptime_s);
            let uptime_ms = uptime_s
                .zip(instance.info_at)
                .map(|(s, at)| s.saturating_mul(1_000).saturating_add(now.ms_since(at)));
            processes
                .uptimes_ms
                .extend(uptime_ms.map(|ms| (address.clone(), ms)));
        } else if instance.class == sentinel_proto::evidence::EvidenceClass::Refused {
            processes.stopped.insert(address.clone());
        }
    }
    processes
}

/// The last `INFO` of the reachable servers that report the master role.
pub(super) fn reports(view: &NodeView) -> sentinel_core::membership::recovery::Reports {
    let instances = view.instances.load();
    let masters = instances.iter().filter_map(|(key, cell)| {
        let instance = cell.load();
        let info = instance
            .info_text
            .as_ref()
            .filter(|_| instance.connected && instance.role == ReportedRole::Master)?;
        Some((key.clone(), info.report()))
    });
    masters.collect()
}

/// Recorded masters that replicate from another server, while failover is not enabled for them.
pub(super) fn replicating(view: &NodeView) -> Vec<Input> {
    let state = view.state.load();
    let not_enabled = state
        .groups
        .values()
        .filter(|group| !state.membership.enabled.contains(&group.name));
    let replicating = not_enabled.filter_map(|group| {
        let master = view.instance(&group.name, &group.address).filter(|master| {
            master.connected && master.role == ReportedRole::Replica && master.master_link_up
        })?;
        Some(Input::Replicates(
            group.name.clone(),
            group.address.clone(),
            master.follows.clone()?,
        ))
    });
    replicating.collect()
}
