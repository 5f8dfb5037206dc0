//! Builds the replies to `SENTINEL RAFT MEMBERS` and `SENTINEL RAFT REMOVE`.
//!
//! As in `SENTINEL MASTERS`, numbers are sent as bulk strings. Lists are arrays. Every field is always present, so that
//! scripts can rely on it: a missing string is empty, and an unknown number is -1.

use super::error::ErrorReply;
use crate::resp::Frame;
use crate::types::{HostPort, MasterName, SentinelId};

/// One sentinel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberDescription {
    /// `myid`; `None` = known by its address only.
    pub myid: Option<SentinelId>,
    /// The address announced to clients.
    pub address: HostPort,
    /// `voter`, `learner`, `expected` (known, but not a member yet) or `lone` (has not joined a cluster).
    pub role: &'static str,
    /// This is the sentinel that is replying.
    pub is_self: bool,
    /// It is the Raft leader.
    pub is_leader: bool,
    /// The masters that it monitors.
    pub monitors: Vec<MasterName>,
    /// It is connected.
    pub healthy: bool,
    /// The time since it was last heard; `None` = never.
    pub last_contact_ms: Option<u64>,
    /// Its last log index, if the replying sentinel knows it.
    pub last_index: Option<u64>,
    /// How long it has been connected; `None` if it is disconnected, or is the replying sentinel.
    pub stable_ms: Option<u64>,
    /// Its protocol version, if known.
    pub version: Option<u32>,
    /// The time of a ping from the answering sentinel.
    pub round_trip_us: Option<u64>,
    /// The state of its disk.
    pub disk: Option<crate::peer::DiskReport>,
}

/// Whether the cluster may fail over one master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberMasterDescription {
    /// The master's name.
    pub name: MasterName,
    /// Failover is enabled, although it may be suspended.
    pub enabled: bool,
    /// The cluster that manages the master instead; `None` = not suspended.
    pub suspended_for: Option<u64>,
    /// How many Redis Sentinels send hellos about this master.
    pub redis_sentinels: u32,
    /// Why failover is disabled, if it is.
    pub reason: Option<String>,
}

/// The reply to `SENTINEL RAFT MEMBERS`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembersDescription {
    /// The cluster ID; `None` if the sentinel has not joined a cluster.
    pub cluster_id: Option<u64>,
    /// All masters.
    pub masters: Vec<MemberMasterDescription>,
    /// How many voters can fail without losing the majority.
    pub failures_tolerated: u64,
    /// Why failover is disabled for all masters. If `None`, each master may still have its own reason.
    pub reason: Option<String>,
    /// The members, followed by known sentinels that are not members.
    pub members: Vec<MemberDescription>,
}

/// Formats a cluster ID in its standard form: 16 hexadecimal digits.
#[must_use]
pub fn cluster_id_text(cluster_id: u64) -> String {
    format!("{cluster_id:016x}")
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

impl From<&MemberDescription> for Frame {
    fn from(member: &MemberDescription) -> Self {
        fields([
            ("myid", text(member.myid.as_ref().map(SentinelId::as_str))),
            ("ip", Frame::bulk(member.address.host.as_str())),
            ("port", Frame::bulk_number(member.address.port)),
            ("role", Frame::bulk_static(member.role)),
            ("self", flag(member.is_self)),
            ("raft-leader", flag(member.is_leader)),
            (
                "watches",
                Frame::bulks(member.monitors.iter().map(MasterName::as_str)),
            ),
            ("healthy", flag(member.healthy)),
            ("last-contact-ms", number(member.last_contact_ms)),
            ("last-index", number(member.last_index)),
            ("stable-since-ms", number(member.stable_ms)),
            ("version", number(member.version)),
            ("round-trip-us", number(member.round_trip_us)),
            ("fsync-us", number(member.disk.map(|disk| disk.fsync_us))),
            (
                "disk-stalled",
                flag(member.disk.is_some_and(|disk| disk.is_stalled)),
            ),
        ])
    }
}

impl From<&MemberMasterDescription> for Frame {
    fn from(master: &MemberMasterDescription) -> Self {
        fields([
            ("name", Frame::bulk(master.name.as_str())),
            ("settled", flag(master.enabled)),
            ("suspended-for", text(master.suspended_for.map(cluster_id_text))),
            ("classic-sentinels", Frame::bulk_number(master.redis_sentinels)),
            ("reason", text(master.reason.as_deref())),
        ])
    }
}

impl From<&MembersDescription> for Frame {
    fn from(members: &MembersDescription) -> Self {
        let cluster_id = members.cluster_id.map_or_else(|| "-".to_owned(), cluster_id_text);
        fields([
            ("gid", Frame::bulk(cluster_id)),
            (
                "names",
                Frame::Array(members.masters.iter().map(Frame::from).collect()),
            ),
            (
                "failures-tolerated",
                Frame::bulk_number(members.failures_tolerated),
            ),
            ("reason", text(members.reason.as_deref())),
            (
                "members",
                Frame::Array(members.members.iter().map(Frame::from).collect()),
            ),
        ])
    }
}

/// The reply to RAFT REMOVE, which describes the cluster after the removal. DRYRUN gives the same reply or error.
#[must_use]
pub fn removal(result: Result<String, ErrorReply>) -> Frame {
    match result {
        Ok(prediction) => Frame::simple(format!("OK {prediction}")),
        Err(error) => error.into(),
    }
}
