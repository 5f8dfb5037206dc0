//! Replies of SENTINEL RAFT MEMBERS and REMOVE.
//!
//! As in the descriptions of instances every value is a bulk string, numbers too; lists are arrays. A text that there is not is
//! empty, a number that is not known is -1: every field is always there, so that scripts may count on it.

use super::error::ErrorReply;
use crate::resp::Frame;
use crate::types::{HostPort, MasterName, SentinelId};

/// One sentinel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberDescription {
    /// `myid`; `None` = known by its address only.
    pub myid: Option<SentinelId>,
    /// Where it is, as clients are told it.
    pub address: HostPort,
    /// `voter`, `learner`, `expected` or `lone`.
    pub role: &'static str,
    /// It is the one that answers.
    pub is_self: bool,
    /// It is the raft_leader.
    pub leads: bool,
    /// Names that it watches.
    pub monitors: Vec<MasterName>,
    /// It is connected.
    pub healthy: bool,
    /// Since it was last heard; `None` = never.
    pub last_contact_ms: Option<u64>,
    /// Up to where it has the log; `None` = not known here.
    pub last_index: Option<u64>,
    /// For how long it has been connected; `None` = it is not, or it is the one that answers.
    pub stable_ms: Option<u64>,
    /// Version of what it speaks; `None` = not known.
    pub version: Option<u32>,
    /// The time of a ping from the answering sentinel.
    pub round_trip_us: Option<u64>,
    /// The state of its disk.
    pub disk: Option<crate::peer::DiskReport>,
}

/// One name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberMasterDescription {
    /// It.
    pub name: MasterName,
    /// The group may act on it, unless suspended.
    pub enabled: bool,
    /// The group that acts on it instead; `None` = not suspended.
    pub suspended_for: Option<u64>,
    /// Classic sentinels that were heard.
    pub redis_sentinels: u32,
    /// Why nothing acts; `None` = the group acts.
    pub reason: Option<String>,
}

/// The group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembersDescription {
    /// It; `None` = the sentinel is lone.
    pub cluster_id: Option<u64>,
    /// All names.
    pub names: Vec<MemberMasterDescription>,
    /// Voters that may fail while a majority is left.
    pub failures_tolerated: u64,
    /// Why nothing acts at all; `None` = see the names.
    pub reason: Option<String>,
    /// Members, then those who are none.
    pub members: Vec<MemberDescription>,
}

/// A group as it is written everywhere.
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
    fn from(name: &MemberMasterDescription) -> Self {
        fields([
            ("name", Frame::bulk(name.name.as_str())),
            ("settled", flag(name.enabled)),
            ("suspended-for", text(name.suspended_for.map(cluster_id_text))),
            ("classic-sentinels", Frame::bulk_number(name.redis_sentinels)),
            ("reason", text(name.reason.as_deref())),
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
                Frame::Array(members.names.iter().map(Frame::from).collect()),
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

/// REMOVE: `prediction` says what is the case afterwards. DRYRUN answers the same, or the error that REMOVE would.
#[must_use]
pub fn removal(result: Result<String, ErrorReply>) -> Frame {
    match result {
        Ok(prediction) => Frame::simple(format!("OK {prediction}")),
        Err(error) => error.into(),
    }
}
