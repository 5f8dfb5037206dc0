//! Converts the snapshots in `crate::views` to the JSON types of the admin API.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use sentinel_core::commit::options::{OPTIONS, OptionRow, ValueKind};
use sentinel_core::commit::{Group, GroupOptions};
use sentinel_core::membership::{ClusterSnapshot, MasterSnapshot};
use sentinel_core::time::{MonoTime, WallTime};
use sentinel_proto::reply::info::MasterLine;
use sentinel_proto::{EvidenceClass, HostPort};

use crate::clients::Context;
use crate::clients::info;
use crate::views::instances::Reader;
use crate::views::view::{InstanceView, ReportedRole};

use super::{members, model, plan};

/// The response to `/v1/status`. `role` is that of the caller's token.
pub(super) fn status(context: &Context, role: Option<String>) -> model::Status {
    let reader = reader(context);
    model::Status {
        role,
        node: node(context, &reader),
        raft: raft(context),
        sentinels: sentinels(&reader),
        masters: masters(&reader, context.clock.wall()),
    }
}

pub(super) fn reader(context: &Context) -> Reader<'_> {
    Reader::new(&context.view, context.clock.mono(), context.settings.stale_reads)
}

fn node(context: &Context, reader: &Reader<'_>) -> model::Node {
    let tilt_since = context.view.tilt_since.load(Ordering::Relaxed);
    model::Node {
        myid: context.view.myid.to_string(),
        node_id: context.view.node().to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_ms: reader.now.ms_since(context.started),
        has_majority: reader.has_majority(),
        tilt_ms: (tilt_since != 0).then(|| reader.now.ms_since(MonoTime(tilt_since))),
        not_acting: reader.view.members.load().reason.clone(),
        last_applied: reader.state.last_applied,
        current_epoch: reader.state.current_epoch,
    }
}

/// The response to `/v1/raft`.
pub(super) fn raft(context: &Context) -> serde_json::Map<String, serde_json::Value> {
    let pairs = context.control.raft_status().into_iter();
    pairs
        .map(|(name, value)| (name.to_owned(), value.into()))
        .collect()
}

fn sentinels(reader: &Reader<'_>) -> Vec<model::Sentinel> {
    let mut all: Vec<model::Sentinel> = reader
        .state
        .members
        .iter()
        .map(|(node, member)| {
            let this = *node == reader.me;
            let peer = reader.peer(*node);
            model::Sentinel {
                myid: member.myid.to_string(),
                node_id: node.to_string(),
                address: member.address.to_string(),
                this,
                connected: this || peer.is_some_and(|peer| peer.connected),
                s_down: peer.is_some_and(|peer| peer.sdown_since.is_some()),
                last_seen_ms: peer.map(|peer| reader.now.ms_since(peer.last_ok)),
            }
        })
        .collect();
    all.sort_by_key(|sentinel| !sentinel.this);
    all
}

/// The response to `/v1/masters`.
pub(super) fn masters(reader: &Reader<'_>, now: WallTime) -> Vec<model::MasterSummary> {
    let snapshot = reader.view.cluster();
    let groups = reader.state.groups.values();
    groups
        .map(|group| {
            summary(
                reader,
                group,
                &info::line(reader, group),
                snapshot.master(&group.name),
                now,
            )
        })
        .collect()
}

fn summary(
    reader: &Reader<'_>,
    group: &Group,
    line: &MasterLine,
    name: Option<&MasterSnapshot>,
    now: WallTime,
) -> model::MasterSummary {
    let attached = |address: &&HostPort| {
        reader.instance(group, address).is_some_and(|view| {
            let follows = view.follows.as_ref();
            let attached = follows.is_some_and(|master| reader.view.resolver.same(master, &group.address));
            view.master_link_up && view.sdown_since.is_none() && attached
        })
    };
    let agreeing = reader.group_view(group).map_or(0, |observations| {
        let opinions = observations.opinions.values();
        opinions
            .filter(|(opinion, _)| opinion.down && opinion.address == group.address)
            .count()
    });
    model::MasterSummary {
        name: group.name.to_string(),
        status: line.status.to_string(),
        address: group.address.to_string(),
        config_epoch: group.config_epoch,
        replicas: group.replicas.len(),
        replicas_attached: group.replicas.keys().filter(attached).count(),
        sentinels: line.sentinels,
        odown_quorum: group.options.odown_quorum,
        agreeing,
        plan_phase: group
            .plan
            .as_deref()
            .map(|open| plan::phase(&open.phase).to_owned()),
        enabled: name.is_some_and(|name| name.enabled),
        suspended_for: name.and_then(members::other_cluster),
        paused: name.is_some_and(members::is_paused),
        not_acting: members::why_disabled(name),
        downtimes: downtimes(group, now),
        draining: draining(reader, group, now),
    }
}

fn draining(reader: &Reader<'_>, group: &Group, now: WallTime) -> Vec<String> {
    let Some(draining) = &group.draining else {
        return Vec::new();
    };
    let is_marked = |server: &&HostPort| {
        let view = reader.instance(group, server);
        view.is_some_and(|view| draining.mark(server, &view.run_id, now).is_some())
    };
    draining
        .marks
        .keys()
        .filter(is_marked)
        .map(ToString::to_string)
        .collect()
}

fn downtimes(group: &Group, now: WallTime) -> Vec<model::Downtime> {
    let downtimes = group.in_downtime(now).map(|(server, downtime)| model::Downtime {
        server: server.to_string(),
        until: downtime.until.0,
        reason: downtime.reason.clone(),
        by: downtime.by.clone(),
    });
    downtimes.collect()
}

fn all_options(options: &GroupOptions) -> BTreeMap<String, String> {
    let entry = |row: &OptionRow| {
        let value = row.value_in(options).value();
        let is_secret = matches!(row.kind, ValueKind::Secret(_)) && !value.is_empty();
        let displayed = if is_secret { "******".to_owned() } else { value };
        (row.name.to_owned(), displayed)
    };
    OPTIONS.iter().map(entry).collect()
}

/// The response to `/v1/masters/{name}`.
pub(super) fn master(
    reader: &Reader<'_>,
    cluster: &ClusterSnapshot,
    group: &Group,
    now: WallTime,
) -> model::Master {
    let line = info::line(reader, group);
    let options = &group.options;
    let observations = reader.group_view(group).unwrap_or_default();
    model::Master {
        summary: summary(reader, group, &line, cluster.master(&group.name), now),
        hold: observations.delay_reason.clone(),
        options: model::Options {
            odown_quorum: options.odown_quorum,
            down_after_ms: options.down_after_ms,
            crash_down_after_ms: options.crash_down_after_ms,
            failover_timeout_ms: options.failover_timeout_ms,
            parallel_syncs: options.parallel_syncs,
            replica_witness: options.replica_witness,
            auth_user: options.auth_user.clone(),
            auth_pass_set: options.auth_pass.is_some(),
            all: all_options(options),
        },
        instances: instances(reader, group, observations.master_priority),
        opinions: opinions(reader, group),
        set_aside: super::set_aside::attempts(&reader.state, group),
        lineage: model::Lineage {
            replication_ids: group.lineage.chain.ids().map(ToString::to_string).collect(),
            config_files: config_files(group),
            servers: recorded_servers(group),
            held_ms: group.lineage.held_ms,
            parked: group.lineage.parked.as_deref().map(str::to_owned),
        },
        plan: group.plan.as_deref().map(|open| plan::plan(open, &reader.state)),
        history: group
            .history
            .iter()
            .rev()
            .map(|closed| plan::closed(closed, &reader.state))
            .collect(),
    }
}

fn recorded_servers(group: &Group) -> Vec<model::RecordedServer> {
    let servers = group.lineage.servers.iter();
    let recorded = servers.map(|(address, record)| model::RecordedServer {
        address: address.to_string(),
        in_sync: record.in_sync,
        run_id: record.run_id.to_string(),
        position: record.position.as_ref().map(|p| (p.id.to_string(), p.offset)),
        keys: record.keys,
        persists: record.persists,
        seen_ms: record.seen.0,
    });
    recorded.collect()
}

fn config_files(group: &Group) -> Vec<String> {
    let files = group
        .lineage
        .servers
        .values()
        .map(|record| record.config_file.clone());
    let files: std::collections::BTreeSet<String> = files.map(String::from).collect();
    files.into_iter().collect()
}

fn instances(reader: &Reader<'_>, group: &Group, priority: Option<u32>) -> Vec<model::Instance> {
    let master = reader.instance(group, &group.address);

    let flags = reader.master(group).summary.flags.to_string();
    let mut all = vec![model::Instance {
        priority,
        ..instance(reader, "master", &group.address, flags, master.as_deref())
    }];
    for address in group.replicas.keys() {
        let view = reader.instance(group, address);
        let flags = reader.replica(group, address).summary.flags.to_string();
        let mut replica = instance(reader, "slave", address, flags, view.as_deref());
        if let Some(view) = &view {
            replica.link_up = Some(view.master_link_up);
            // A replica also waits for a master that hangs.
            replica.syncing = view.is_syncing
                && master
                    .as_ref()
                    .is_some_and(|master| master.class == EvidenceClass::Alive);
            replica.follows = view.follows.as_ref().map(ToString::to_string);
            replica.priority = Some(view.priority);
            replica.lag_bytes = master.as_ref().map(|master| view.lag_behind(master));
        }
        all.push(replica);
    }
    all
}

fn instance(
    reader: &Reader<'_>,
    role: &str,
    address: &HostPort,
    flags: String,
    view: Option<&InstanceView>,
) -> model::Instance {
    let age = |since: MonoTime| reader.now.ms_since(since);
    let reported = view.map(|view| match view.role {
        ReportedRole::Master => "master",
        ReportedRole::Replica => "slave",
    });
    model::Instance {
        role: role.to_owned(),
        address: address.to_string(),
        flags,
        evidence: view
            .map_or(EvidenceClass::Unknown, |view| view.class)
            .name()
            .to_owned(),
        evidence_ms: view.map_or(0, |view| age(view.class_since)),
        last_ok_ms: view.map(|view| age(view.last_ok())),
        s_down_ms: view.and_then(|view| view.sdown_since).map(age),
        role_reported: reported.unwrap_or(role).to_owned(),
        info_ms: view.and_then(|view| view.info_at).map(age),
        run_id: view.map_or_else(String::new, |view| view.run_id.to_string()),
        offset: view.map_or(0, |view| view.offset()),
        lag_bytes: None,
        link_up: None,
        syncing: false,
        follows: None,
        priority: None,
    }
}

pub(super) fn opinions(reader: &Reader<'_>, group: &Group) -> Vec<model::Opinion> {
    let Some(observations) = reader.group_view(group) else {
        return Vec::new();
    };
    // Unchanged opinions of a healthy master are only confirmed by a digest, so their age counts from the last confirmation.
    let confirmed = reader.view.opinions_confirmed.load();
    let opinions = observations.opinions.iter().map(|(node, (opinion, at))| {
        let confirmed_at = confirmed.get(node).filter(|_| opinion.is_healthy());
        (
            node,
            opinion,
            at,
            confirmed_at.map_or(0, |confirmed_at| confirmed_at.ms_since(*at)),
        )
    });
    opinions
        .map(|(node, opinion, at, unchanged_ms)| model::Opinion {
            sentinel: reader
                .state
                .members
                .get(node)
                .map_or_else(|| node.to_string(), |member| member.myid.to_string()),
            down: opinion.down,
            address: opinion.address.to_string(),
            evidence: opinion.class.name().to_owned(),
            evidence_ms: opinion.class_age_ms.saturating_add(unchanged_ms),
            silent_ms: opinion.silent_ms,
            refused_count: opinion.refused_count,
            promotable_replicas: opinion.promotable_replicas,
            age_ms: reader.now.ms_since(at.plus(unchanged_ms)),
        })
        .collect()
}
