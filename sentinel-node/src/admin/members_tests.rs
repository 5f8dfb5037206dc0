use std::collections::BTreeSet;

use sentinel_core::membership::Role;
use sentinel_proto::peer::PEER_VERSION;
use sentinel_proto::{HostPort, NodeId, SentinelId};
use serde_json::json;

use super::*;

fn master(name: &str) -> MasterName {
    MasterName::new(name).unwrap()
}

fn master_snapshot(name: &str) -> MasterSnapshot {
    MasterSnapshot {
        name: master(name),
        enabled: true,
        suspended_for: None,
        redis_sentinels: 0,
        reason: None,
    }
}

fn own_member(role: Role) -> MemberSnapshot {
    MemberSnapshot {
        measured: Default::default(),
        node: Some(NodeId(1)),
        myid: Some(SentinelId::from_bytes([1; 20])),
        address: HostPort::new("::1", 26379),
        role,
        is_self: true,
        leads: true,
        monitors: BTreeSet::from([master("m")]).into(),
        shared_masters: 1,
        healthy: true,
        last_contact_ms: Some(0),
        last_index: Some(17),
        stable_ms: None,
        version: Some(PEER_VERSION),
    }
}

fn enabled_cluster() -> ClusterSnapshot {
    ClusterSnapshot {
        is_forming: false,
        is_needed_for_change: false,
        warnings: Vec::new(),
        cluster_id: 255,
        members: vec![own_member(Role::Voter)],
        masters: vec![master_snapshot("m"), master_snapshot("n")],
        failures_tolerated: 1,
        membership: Default::default(),
        has_lost_majority: false,
        reason: None,
    }
}

#[test]
fn members_json_round_trips() {
    let mut snapshot = enabled_cluster();
    snapshot.members.push(MemberSnapshot {
        measured: Default::default(),
        node: None,
        myid: None,
        address: HostPort::new("s2.example", 26380),
        role: Role::Expected,
        is_self: false,
        leads: false,
        monitors: BTreeSet::new().into(),
        shared_masters: 0,
        healthy: false,
        last_contact_ms: None,
        last_index: None,
        stable_ms: None,
        version: None,
    });
    snapshot.masters[1].suspended_for = Some(0xaa.into());
    snapshot.masters[1].redis_sentinels = 2;
    let written = members(&snapshot);
    let value = serde_json::to_value(&written).unwrap();
    let read: model::Members = serde_json::from_value(value.clone()).unwrap();
    assert_eq!(read, written);
    let expected = json!({
        "gid": "00000000000000ff",
        "names": [
            {"name": "m", "settled": true, "suspended_for": null, "paused": false, "classic_sentinels": 0, "reason": null},
            {"name": "n", "settled": true, "suspended_for": "00000000000000aa", "paused": false, "classic_sentinels": 2,
             "reason": "suspended: cluster 00000000000000aa manages it"},
        ],
        "failures_tolerated": 1,
        "reason": null,
        "members": [
            {"myid": "01".repeat(20), "address": "[::1]:26379", "role": "voter", "this": true, "raft_leader": true,
             "watches": ["m"], "healthy": true, "round_trip_us": null, "fsync_us": null, "disk_stalled": false, "last_contact_ms": 0, "last_index": 17, "stable_since_ms": null,
             "version": PEER_VERSION},
            {"myid": null, "address": "s2.example:26380", "role": "expected", "this": false, "raft_leader": false,
             "watches": [], "healthy": false, "round_trip_us": null, "fsync_us": null, "disk_stalled": false, "last_contact_ms": null, "last_index": null, "stable_since_ms": null,
             "version": null},
        ],
    });
    assert_eq!(value, expected);
    let unjoined = members(&ClusterSnapshot::default());
    assert_eq!(serde_json::to_value(unjoined).unwrap()["gid"], json!(null));
}

#[test]
fn disabled_failover_always_has_a_reason() {
    assert_eq!(why_disabled(Some(&master_snapshot("m"))), None);
    let not_enabled = MasterSnapshot {
        enabled: false,
        ..master_snapshot("m")
    };
    assert_eq!(
        why_disabled(Some(&not_enabled)).as_deref(),
        Some("failover is not enabled yet")
    );
    let explained = MasterSnapshot {
        reason: Some("start the others".to_owned()),
        ..not_enabled
    };
    assert_eq!(
        why_disabled(Some(&explained)).as_deref(),
        Some("start the others")
    );
    assert!(why_disabled(None).is_some());
}

#[test]
fn node_is_ready_if_failover_is_enabled_for_any_master() {
    let none: Vec<String> = Vec::new();
    assert_eq!(why_all_disabled(&enabled_cluster(), true), none);

    let mut one_suspended = enabled_cluster();
    one_suspended.masters[1].suspended_for = Some(1.into());
    one_suspended.reason = Some("the sentinel at a:1 does not let this one in".to_owned());
    assert_eq!(
        why_all_disabled(&one_suspended, true),
        none,
        "the other name is acted on"
    );

    let mut lost = enabled_cluster();
    lost.reason = Some("no majority: not connected are a:1".to_owned());
    assert_eq!(
        why_all_disabled(&lost, false),
        ["no majority: not connected are a:1"]
    );

    let mut unhealthy = enabled_cluster();
    unhealthy.members[0].healthy = false;
    unhealthy.reason = Some("its data directory is a copy".to_owned());
    assert_eq!(
        why_all_disabled(&unhealthy, true),
        ["its data directory is a copy"]
    );

    let mut not_enabled = enabled_cluster();
    for snapshot in &mut not_enabled.masters {
        snapshot.enabled = false;
    }
    not_enabled.masters[0].reason = Some("1 voter(s), the quorum is 2".to_owned());
    assert_eq!(
        why_all_disabled(&not_enabled, true),
        ["m: 1 voter(s), the quorum is 2", "n: failover is not enabled yet"]
    );
    assert_eq!(
        why_all_disabled(&ClusterSnapshot::default(), true),
        ["the cluster is not known yet: this sentinel is starting"]
    );
}

#[test]
fn unjoined_node_deduplicates_and_limits_its_reasons() {
    let general = "no other sentinel was met: start the others";
    let mut unjoined = ClusterSnapshot {
        has_lost_majority: false,
        is_forming: false,
        is_needed_for_change: false,
        warnings: Vec::new(),
        cluster_id: 0,
        members: vec![own_member(Role::Unjoined)],
        masters: vec![master_snapshot("m")],
        failures_tolerated: 0,
        membership: Default::default(),
        reason: Some(general.to_owned()),
    };
    unjoined.masters[0].enabled = false;
    unjoined.masters[0].reason = Some(general.to_owned());
    let reasons = why_all_disabled(&unjoined, false);
    assert!(
        reasons.len() == 2 && reasons[0].starts_with("this sentinel has not joined"),
        "{reasons:?}"
    );
    assert_eq!(reasons[1], general);
    let many = (0..2 * MAX_LISTED_MASTERS).map(|number| MasterSnapshot {
        enabled: false,
        ..master_snapshot(&format!("m{number}"))
    });
    unjoined.masters = many.collect();
    let reasons = why_all_disabled(&unjoined, false);
    assert_eq!(reasons.len(), 3 + MAX_LISTED_MASTERS);
    assert_eq!(
        reasons.last().unwrap(),
        "and 10 more: 'sentinelctl members' lists them"
    );
}
