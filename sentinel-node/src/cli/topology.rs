//! `sentinelctl topology` prints each master's replication tree. A server that is down keeps its last known position.

use std::collections::BTreeSet;
use std::process::ExitCode;

use sentinel_proto::EvidenceClass;
use sentinel_proto::MasterName;
use sentinel_proto::reply::info::MasterStatus;

use crate::admin::model::{Downtime, Instance, Master};

use super::downtime::line;
use super::failover::path_of;
use super::http::Client;
use super::output::{failed, json, print};
use super::render::{bytes, duration, is_parked};

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct TopologyArgs {
    /// Name of the master (default: all)
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: Option<MasterName>,
}

/// Exits with 0 if every server and replication link is up, 2 if one is not, and 1 if the request fails.
pub(super) fn topology(client: &Client, args: &TopologyArgs) -> ExitCode {
    let masters: Result<Vec<Master>, String> = match &args.master {
        Some(name) => client.get(&path_of(name.as_str())).map(|master| vec![master]),
        None => client.get("/v1/topology"),
    };
    match masters {
        Ok(masters) => {
            print(&match client.json {
                true => json(&masters),
                false => masters.iter().map(tree).collect::<Vec<_>>().join("\n"),
            });
            ExitCode::from(if masters.iter().all(is_healthy) { 0 } else { 2 })
        }
        Err(text) => failed(&text),
    }
}

/// Whether every server and replication link is up, ignoring servers in downtime.
pub(super) fn is_healthy(master: &Master) -> bool {
    let in_downtime = |server: &Instance| downtime(master, server).is_some();
    let up = master
        .instances
        .iter()
        .all(|server| state(server).0 || in_downtime(server));
    // The first instance is the master, which may be down during its downtime.
    let is_expected = master.instances.first().is_some_and(in_downtime);
    up && (master.summary.status == MasterStatus::Ok.to_string() || is_expected)
}

/// Renders the replication tree of one master.
pub(super) fn tree(master: &Master) -> String {
    let mut out = format!(
        "{} (config epoch {})\n",
        master.summary.name, master.summary.config_epoch
    );
    let Some((root, replicas)) = master.instances.split_first() else {
        return out;
    };
    out.push_str(&format!("  {}  master   {}\n", root.address, describe(root)));
    let mut unprinted: BTreeSet<&str> = replicas.iter().map(|server| server.address.as_str()).collect();
    let direct = |server: &&Instance| !follows_a_replica(server, replicas);
    let direct: Vec<&Instance> = replicas.iter().filter(direct).collect();
    branches(&mut out, &direct, replicas, "  ", &mut unprinted);
    // Replicas in a replication cycle cannot be reached from the root.
    let rest = replicas
        .iter()
        .filter(|server| unprinted.contains(server.address.as_str()));
    let rest: Vec<&Instance> = rest.collect();
    branches(&mut out, &rest, &[], "  ", &mut unprinted);
    for downtime in &master.summary.downtimes {
        out.push_str(&format!("  {}", line(downtime)));
    }
    for server in &master.summary.draining {
        out.push_str(&format!("  {server} is draining\n"));
    }
    out
}

fn downtime<'a>(master: &'a Master, server: &Instance) -> Option<&'a Downtime> {
    let mut all = master.summary.downtimes.iter();
    all.find(|downtime| downtime.server == server.address)
}

fn follows_a_replica(server: &Instance, replicas: &[Instance]) -> bool {
    let follows = server.follows.as_ref();
    follows.is_some_and(|follows| replicas.iter().any(|other| other.address == *follows))
}

fn branches<'a>(
    out: &mut String,
    servers: &[&'a Instance],
    all: &'a [Instance],
    indent: &str,
    unprinted: &mut BTreeSet<&'a str>,
) {
    for (at, server) in servers.iter().enumerate() {
        if !unprinted.remove(server.address.as_str()) {
            continue;
        }
        let is_last = at.saturating_add(1) == servers.len();
        let (fork, below) = if is_last {
            ("└─", "   ")
        } else {
            ("├─", "│  ")
        };
        let (address, text) = (&server.address, describe(server));
        out.push_str(&format!("{indent}{fork} {address}  replica  {text}\n"));
        let followers = all.iter().filter(|other| other.follows.as_ref() == Some(address));
        let followers: Vec<&Instance> = followers.collect();
        branches(out, &followers, all, &format!("{indent}{below}"), unprinted);
    }
}

fn describe(server: &Instance) -> String {
    let priority = server.priority.map(|priority| format!(", priority {priority}"));
    state(server).1 + &priority.unwrap_or_default()
}

/// Whether the server is healthy, and a description of its state.
fn state(server: &Instance) -> (bool, String) {
    if let Some(ms) = server.s_down_ms {
        return (
            false,
            format!(
                "DOWN for {} ({})",
                duration(ms),
                super::descriptions::condition(&server.evidence)
            ),
        );
    }
    if server.evidence != EvidenceClass::Alive.name() {
        return (false, super::descriptions::condition(&server.evidence).to_owned());
    }
    let behind = server.lag_bytes.map(|lag| format!("{} behind", bytes(lag)));
    match (server.link_up, behind) {
        (Some(false), _) if is_parked(server) => (false, "up, PARKED: read-only and detached".to_owned()),
        (Some(false), _) if server.syncing => (false, "up, synchronising with its master".to_owned()),
        (Some(false), _) => (false, "up, NO LINK to its master".to_owned()),
        (_, Some(behind)) => (true, format!("up, {behind}")),
        (_, None) => (true, "up".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(port: u16, follows: Option<u16>) -> Instance {
        let address = |port: u16| format!("h:{port}");
        Instance {
            role: follows.map_or("master", |_| "slave").to_owned(),
            address: address(port),
            flags: String::new(),
            evidence: "alive".to_owned(),
            evidence_ms: 1,
            last_ok_ms: Some(1),
            s_down_ms: None,
            role_reported: String::new(),
            info_ms: None,
            run_id: String::new(),
            offset: 0,
            lag_bytes: follows.map(|_| 0),
            link_up: follows.map(|_| true),
            syncing: false,
            follows: follows.map(address),
            priority: None,
        }
    }

    fn of(instances: Vec<Instance>) -> Master {
        let json = serde_json::json!({
            "name": "m", "status": "ok", "address": "h:1", "config_epoch": 3, "replicas": 1, "replicas_attached": 1,
            "sentinels": 3, "odown_quorum": 2, "agreeing": 0, "plan_phase": null, "settled": true,
            "paused": false, "downtimes": [], "suspended_for": null, "not_acting": null, "hold": null, "opinions": [], "plan": null, "history": [],
            "options": {"odown_quorum": 2, "down_after_ms": 1, "crash_down_after_ms": 0, "failover_timeout_ms": 1,
                "parallel_syncs": 1, "replica_witness": true, "auth_user": null, "auth_pass_set": false, "all": {}},
            "lineage": {"replication_ids": [], "config_files": [], "servers": [], "held_ms": 0, "parked": null},
            "instances": instances,
        });
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn down_servers_stay_in_the_tree() {
        let mut dead = server(2, Some(1));
        (dead.s_down_ms, dead.evidence) = (Some(5_000), "refused".to_owned());
        let master = of(vec![
            server(1, None),
            dead,
            server(3, Some(2)),
            server(4, Some(1)),
        ]);
        assert_eq!(
            tree(&master),
            "m (config epoch 3)\n  h:1  master   up\n  ├─ h:2  replica  DOWN for 5 s (refusing connections)\n  \
             │  └─ h:3  replica  up, 0 B behind\n  └─ h:4  replica  up, 0 B behind\n"
        );
        assert!(!is_healthy(&master));
        assert!(is_healthy(&of(vec![server(1, None), server(2, Some(1))])));
    }

    #[test]
    fn replicas_in_a_cycle_are_shown_once() {
        let master = of(vec![server(1, None), server(2, Some(3)), server(3, Some(2))]);
        let text = tree(&master);
        assert_eq!(text.matches("replica").count(), 2, "{text}");
    }
}
