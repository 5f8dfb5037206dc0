//! Builds the reply to `SENTINEL RAFT MEMBERS` from the membership snapshot.
//!
//! As in `SENTINEL MASTERS`, numbers are sent as bulk strings. Lists are arrays. Every field is always present, so that
//! scripts can rely on it: a missing string is empty, and an unknown number is -1.

use sentinel_core::commit::Suspension;
use sentinel_core::membership::{ClusterSnapshot, MasterSnapshot, MemberSnapshot};
use sentinel_proto::reply::members::cluster_id_text;
use sentinel_proto::resp::Frame;
use sentinel_proto::{HostPort, MasterName, SentinelId};

/// `announced` gives the form of an address that clients see.
pub(super) fn reply(cluster: &ClusterSnapshot, announced: impl Fn(&HostPort) -> HostPort) -> Frame {
    let cluster_id = match cluster.cluster_id {
        0 => "-".to_owned(),
        cluster_id => cluster_id_text(cluster_id),
    };
    let members = (cluster.members.iter()).map(|each| member(each, &announced(&each.address)));
    fields([
        ("gid", Frame::bulk(cluster_id)),
        (
            "names",
            Frame::Array(cluster.masters.iter().map(master).collect()),
        ),
        (
            "failures-tolerated",
            Frame::bulk_number(cluster.failures_tolerated),
        ),
        ("reason", text(cluster.reason.as_deref())),
        ("members", Frame::Array(members.collect())),
    ])
}

fn master(master: &MasterSnapshot) -> Frame {
    // An operator's pause is reported in `reason`, not as a suspension.
    let suspended_for = master.suspended_for.and_then(Suspension::cluster_id);
    fields([
        ("name", Frame::bulk(master.name.as_str())),
        ("settled", flag(master.enabled)),
        ("suspended-for", text(suspended_for.map(cluster_id_text))),
        ("classic-sentinels", Frame::bulk_number(master.redis_sentinels)),
        ("reason", text(master.reason.as_deref())),
    ])
}

fn member(member: &MemberSnapshot, address: &HostPort) -> Frame {
    let measured = &member.measured;
    fields([
        ("myid", text(member.myid.as_ref().map(SentinelId::as_str))),
        ("ip", Frame::bulk(address.host.as_str())),
        ("port", Frame::bulk_number(address.port)),
        ("role", Frame::bulk_static(member.role.name())),
        ("self", flag(member.is_self)),
        ("raft-leader", flag(member.leads)),
        (
            "watches",
            Frame::bulks(member.monitors.iter().map(MasterName::as_str)),
        ),
        ("healthy", flag(member.healthy)),
        ("last-contact-ms", number(member.last_contact_ms)),
        ("last-index", number(member.last_index)),
        ("stable-since-ms", number(member.stable_ms)),
        ("version", number(member.version)),
        ("round-trip-us", number(measured.round_trip_us)),
        ("fsync-us", number(measured.disk.map(|disk| disk.fsync_us))),
        ("disk-stalled", flag(measured.is_stalled())),
    ])
}

fn text(value: Option<impl Into<String>>) -> Frame {
    value.map_or(Frame::bulk_static(""), Frame::bulk)
}

fn number(value: Option<impl std::fmt::Display>) -> Frame {
    value.map_or(Frame::bulk_static("-1"), Frame::bulk_number)
}

fn flag(value: bool) -> Frame {
    Frame::bulk_static(if value { "yes" } else { "no" })
}

fn fields<const N: usize>(fields: [(&'static str, Frame); N]) -> Frame {
    Frame::Map(
        fields
            .map(|(name, value)| (Frame::bulk_static(name), value))
            .into(),
    )
}

#[cfg(test)]
#[path = "members_tests.rs"]
mod tests;
