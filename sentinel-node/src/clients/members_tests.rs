use std::sync::Arc;

use sentinel_core::membership::Role;
use sentinel_core::observe::infrastructure::Measured;
use sentinel_proto::peer::DiskReport;
use sentinel_proto::resp::Protocol;

use super::*;

fn bytes(frame: &Frame, protocol: Protocol) -> String {
    String::from_utf8(frame.to_bytes(protocol).to_vec()).unwrap()
}

fn name(name: &str) -> MasterName {
    MasterName::new(name).unwrap()
}

fn enabled() -> MasterSnapshot {
    MasterSnapshot {
        name: name("m"),
        enabled: true,
        suspended_for: None,
        redis_sentinels: 0,
        reason: None,
    }
}

fn leading() -> MemberSnapshot {
    MemberSnapshot {
        node: None,
        measured: Measured {
            disk: Some(DiskReport {
                fsync_us: 4_000_000,
                is_stalled: true,
            }),
            round_trip_us: Some(70_000),
        },
        myid: Some(SentinelId::from_bytes([0xab; 20])),
        address: HostPort::new("10.0.0.1", 26379),
        role: Role::Voter,
        is_self: true,
        leads: true,
        monitors: Arc::new([name("m"), name("n")].into()),
        shared_masters: 1,
        healthy: true,
        last_contact_ms: Some(0),
        last_index: Some(17),
        stable_ms: None,
        version: Some(2),
    }
}

/// A sentinel with every optional field missing.
fn expected() -> MemberSnapshot {
    MemberSnapshot {
        node: None,
        measured: Measured::default(),
        myid: None,
        address: HostPort::new("10.0.0.2", 26380),
        role: Role::Expected,
        is_self: false,
        leads: false,
        monitors: Arc::default(),
        shared_masters: 1,
        healthy: false,
        last_contact_ms: None,
        last_index: None,
        stable_ms: None,
        version: None,
    }
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

/// Encodes items as bulk strings, except for array and map headers, which are passed through.
fn wire(items: &[&str]) -> String {
    let is_header = |item: &str| item.len() > 1 && item.starts_with(['*', '%']);
    let item = |item: &&str| match is_header(item) {
        true => format!("{item}\r\n"),
        false => bulk(item),
    };
    items.iter().map(item).collect()
}

fn encoded_members(map: impl Fn(usize) -> String) -> String {
    let [outer, of_master, of_member] = [5, 5, 15].map(map);
    let id = "ab".repeat(20);
    #[rustfmt::skip]
    let items = [
        &outer,
        "gid", "00000000000000ff",
        "names", "*1",
        &of_master, "name", "m", "settled", "yes", "suspended-for", "", "classic-sentinels", "0", "reason", "",
        "failures-tolerated", "1", "reason", "",
        "members", "*2",
        &of_member, "myid", &id, "ip", "10.0.0.1", "port", "26379", "role", "voter", "self", "yes", "raft-leader", "yes",
        "watches", "*2", "m", "n", "healthy", "yes", "last-contact-ms", "0", "last-index", "17", "stable-since-ms", "-1",
        "version", "2", "round-trip-us", "70000", "fsync-us", "4000000", "disk-stalled", "yes",
        &of_member, "myid", "", "ip", "10.0.0.2", "port", "26380", "role", "expected", "self", "no", "raft-leader", "no",
        "watches", "*0", "healthy", "no", "last-contact-ms", "-1", "last-index", "-1", "stable-since-ms", "-1",
        "version", "-1", "round-trip-us", "-1", "fsync-us", "-1", "disk-stalled", "no",
    ];
    wire(&items)
}

#[test]
fn members_are_maps_in_resp3_and_flat_arrays_in_resp2() {
    let members = ClusterSnapshot {
        cluster_id: 255,
        masters: vec![enabled()],
        failures_tolerated: 1,
        membership: Default::default(),
        reason: None,
        members: vec![leading(), expected()],
        ..ClusterSnapshot::default()
    };
    let frame = reply(&members, HostPort::clone);
    let resp3 = encoded_members(|fields| format!("%{fields}"));
    assert_eq!(bytes(&frame, Protocol::Resp3), resp3);
    let resp2 = encoded_members(|fields| format!("*{}", fields * 2));
    assert_eq!(bytes(&frame, Protocol::Resp2), resp2);
}

#[test]
fn an_unjoined_sentinel_and_a_suspended_master_report_their_reasons() {
    let suspended = MasterSnapshot {
        suspended_for: Some(0xdead_beef.into()),
        redis_sentinels: 3,
        reason: Some("another group acts on it".to_owned()),
        ..enabled()
    };
    let members = ClusterSnapshot {
        cluster_id: 0,
        masters: vec![suspended],
        failures_tolerated: 0,
        reason: Some("nobody was met".to_owned()),
        ..ClusterSnapshot::default()
    };
    let text = bytes(&reply(&members, HostPort::clone), Protocol::Resp3);
    let expected = [
        "%5",
        "gid",
        "-",
        "names",
        "*1",
        "%5",
        "name",
        "m",
        "settled",
        "yes",
        "suspended-for",
        "00000000deadbeef",
        "classic-sentinels",
        "3",
        "reason",
        "another group acts on it",
        "failures-tolerated",
        "0",
        "reason",
        "nobody was met",
        "members",
        "*0",
    ];
    assert_eq!(text, wire(&expected));
}
