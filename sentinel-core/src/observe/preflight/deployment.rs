//! Checks a deployment as a whole: the number and placement of servers and sentinels, and the master's options.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::types::HostPort;

use super::sync::Fsync;
use super::{Finding, Surveyed};
use crate::commit::{Group, State};

/// A normal failover finishes within this time.
const MIN_FAILOVER_TIMEOUT_MS: u64 = 3_000;

pub(super) fn findings(state: &State, group: &Group, servers: &[Surveyed]) -> Vec<Finding> {
    let found = [
        no_replica(group),
        no_candidate(group, servers),
        quorum_out_of_reach(state, group),
        no_failure_tolerated(state, group),
        majority_on_one_host(state, group),
        sentinels_on_master_host(state, group),
        data_on_one_host(group),
        loopback_address(group),
        mixed_versions(group, servers),
        two_names(state, group),
        short_failover_timeout(group),
        early_failover(group, servers),
    ];
    found.into_iter().flatten().collect()
}

fn early_failover(group: &Group, servers: &[Surveyed]) -> Option<Finding> {
    let is_early = group.options.crash_down_after_ms > 0 && !group.options.is_sync;
    (is_early && Fsync::of_master(group, servers) == Some(Fsync::Always)).then(|| {
        Finding::new(
            "early-failover",
            &group.name,
            "the master has appendfsync always, and crash-down-after-milliseconds is set",
            "a failover after a crash can discard the last 1.3 s of writes, although the master would restart with them",
            format!("run 'sentinelctl set {} crash-down-after-milliseconds=0', or use durability sync", group.name),
        )
    })
}

fn no_replica(group: &Group) -> Option<Finding> {
    group.replicas.is_empty().then(|| {
        Finding::new(
            "no-replica",
            &group.name,
            "the master has no replica",
            "no failover is possible",
            format!(
                "start a server with 'replicaof {} {}'",
                group.address.host, group.address.port
            ),
        )
    })
}

fn no_candidate(group: &Group, servers: &[Surveyed]) -> Option<Finding> {
    let priority = |server: &&Surveyed| server.config.get("replica-priority").cloned();
    let mut replicas = servers
        .iter()
        .filter(|server| server.address != group.address)
        .peekable();
    replicas.peek()?;
    let none = replicas.all(|server| priority(&server).as_deref() == Some("0"));
    none.then(|| {
        Finding::new(
            "no-candidate",
            &group.name,
            "all replicas have replica-priority 0",
            "a replica with priority 0 is never promoted, so no failover is possible",
            "CONFIG SET replica-priority 100 on at least one of them",
        )
    })
}

fn quorum_out_of_reach(state: &State, group: &Group) -> Option<Finding> {
    let watchers = state.monitoring_members(&group.name).count();
    let odown_quorum = group.options.odown_quorum;
    let is_reachable = usize::try_from(odown_quorum).is_ok_and(|odown_quorum| odown_quorum <= watchers);
    (!is_reachable).then(|| {
        Finding::new(
            "quorum",
            &group.name,
            format!("the quorum is {odown_quorum}, but only {watchers} sentinels monitor the master"),
            "the quorum can never be reached, so no automatic failover is possible",
            format!(
                "run 'sentinelctl set {} quorum={}', or start more sentinels",
                group.name,
                (watchers / 2).saturating_add(1)
            ),
        )
    })
}

fn no_failure_tolerated(state: &State, group: &Group) -> Option<Finding> {
    let count = state.members.len();
    (count < 3).then(|| {
        Finding::new(
            "few-sentinels",
            &group.name,
            if count < 2 {
                "there is no other sentinel"
            } else {
                "there are two sentinels"
            },
            "losing one sentinel loses the majority, which stops all failovers",
            "run at least three, on different machines",
        )
    })
}

/// The finding for a sentinel without an admin token, if losing one of two sites would need `recover`.
#[must_use]
pub fn no_recovery_token(state: &State, group: &Group) -> Option<Finding> {
    (state.members.len() == 2 || majority_on_one_host(state, group).is_some()).then(|| {
        Finding::new(
            "no-admin-token",
            &group.name,
            "this sentinel has no admin token",
            "after losing one host there is no majority, and 'sentinelctl recover' needs a token",
            "run 'sentinelctl token admin NAME', add its line to each sentinel's file, and restart them one at a time",
        )
    })
}

/// For a server or sentinel that has no entry, although there is an outside port.
#[must_use]
pub fn no_outside_address(inside: &HostPort) -> Finding {
    Finding::new(
        "no-outside-address",
        inside,
        "it has no outside address",
        "outside clients are not told of it, even if it is the master",
        format!(
            "add 'sentinel outside-address {inside} HOST:PORT' to every sentinel's file, and restart them"
        ),
    )
}

/// Counts the addresses on each host. Loopback addresses are skipped, because they indicate a trial setup.
fn by_host<'a>(addresses: impl Iterator<Item = &'a HostPort>) -> BTreeMap<&'a str, usize> {
    let mut hosts: BTreeMap<&str, usize> = BTreeMap::new();
    for address in addresses.filter(|address| !address.is_loopback()) {
        let count = hosts.entry(address.host.as_str()).or_default();
        *count = count.saturating_add(1);
    }
    hosts
}

fn majority_on_one_host(state: &State, group: &Group) -> Option<Finding> {
    let count = state.members.len();
    let hosts = by_host(state.members.values().map(|member| &member.address));
    let (host, on_it) = hosts.into_iter().max_by_key(|(_, count)| *count)?;
    (on_it > 1 && count.saturating_sub(on_it) <= count / 2).then(|| {
        Finding::new(
            "sentinels-on-one-host",
            &group.name,
            format!("{on_it} of {count} sentinels run on {host}"),
            "losing that machine loses the majority, which stops all failovers",
            "spread them over three machines, or zones",
        )
    })
}

/// Running a sentinel on the master's host is common, and is a fault only if the others lack the ODOWN quorum or the majority.
#[must_use]
pub fn sentinels_on_master_host(state: &State, group: &Group) -> Option<Finding> {
    let host = &group.address.host;
    let elsewhere = state
        .members
        .iter()
        .filter(|(_, member)| member.address.host != *host);
    let (all, left) = (state.members.len(), elsewhere.clone().count());
    let watching = elsewhere
        .filter(|(node, _)| state.monitors(**node, &group.name))
        .count();
    let needed = usize::try_from(group.options.odown_quorum).ok()?;
    let is_trial = left == 0 && group.address.is_loopback();
    let (what, remedy) = match left {
        _ if left == all || is_trial => return None,
        _ if left <= all / 2 => (
            format!("{left} of {all} sentinels are left, which is no majority"),
            "run most sentinels on other machines than the master",
        ),
        _ if watching < needed => (
            format!("{watching} sentinels are left, but {needed} must agree"),
            "run more sentinels on other machines, or set a smaller quorum",
        ),
        _ => return None,
    };
    Some(Finding::new(
        "sentinels-beside-master",
        &group.name,
        format!("without {host}, where the master runs, {what}"),
        "when that machine fails, these sentinels cannot replace the master",
        remedy,
    ))
}

fn data_on_one_host(group: &Group) -> Option<Finding> {
    let servers = group.servers();
    let hosts = by_host(servers);
    let (host, on_it) = hosts.first_key_value()?;
    let all = group.replicas.len().saturating_add(1);
    (all > 1 && *on_it == all).then(|| {
        Finding::new(
            "data-on-one-host",
            &group.name,
            format!("the master and all replicas run on {host}"),
            "if that machine fails, no replica is left to promote",
            "run a replica on another machine",
        )
    })
}

fn loopback_address(group: &Group) -> Option<Finding> {
    let servers: Vec<&HostPort> = group.servers().collect();
    let (here, elsewhere): (Vec<&HostPort>, Vec<&HostPort>) =
        servers.into_iter().partition(|address| address.is_loopback());
    let first = here.first().filter(|_| !elsewhere.is_empty())?;
    Some(Finding::new(
        "loopback-address",
        first,
        "it is known by a loopback address",
        "clients and sentinels on other machines would connect to themselves",
        "set replica-announce-ip there, or name the master by its address in 'sentinel monitor'",
    ))
}

fn mixed_versions(group: &Group, servers: &[Surveyed]) -> Option<Finding> {
    let major = |server: &Surveyed| {
        let mut parts = server.version.split('.');
        Some(format!("{}.{}", parts.next()?, parts.next()?))
    };
    let versions: BTreeSet<String> = servers.iter().filter_map(major).collect();
    (versions.len() > 1).then(|| {
        let versions: Vec<String> = versions.into_iter().collect();
        Finding::new(
            "versions",
            &group.name,
            format!("its servers run different versions: {}", versions.join(" and ")),
            "an older server may be unable to replicate from a newer one after a failover",
            "finish the upgrade: first the replicas, then run 'sentinelctl drain' on the master and upgrade it",
        )
    })
}

fn two_names(state: &State, group: &Group) -> Option<Finding> {
    let mut others = state.groups.values().filter(|other| other.name != group.name);
    let other = others.find(|other| other.has_server(&group.address))?;
    Some(Finding::new(
        "two-names",
        &group.name,
        format!("its master also belongs to {}", other.name),
        "a master that was renamed in the file stays monitored under its old name, so both names fail \
         over the same servers",
        format!(
            "run SENTINEL REMOVE for the outdated name, {} or {}",
            group.name, other.name
        ),
    ))
}

fn short_failover_timeout(group: &Group) -> Option<Finding> {
    let timeout = group.options.failover_timeout_ms;
    (timeout < MIN_FAILOVER_TIMEOUT_MS).then(|| {
        Finding::new(
            "failover-timeout",
            &group.name,
            format!("failover-timeout is only {timeout} ms"),
            "a slightly slow promotion is aborted",
            format!("run 'sentinelctl set {} failover-timeout=60000'", group.name),
        )
    })
}
