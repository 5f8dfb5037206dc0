//! Decides when the recorded master may override the roles that a group's servers report.
//!
//! A new cluster imports its sentinels' configuration files in the order in which they arrive. An outdated file may name a former
//! master, and until a newer one arrives, the true master looks like a misconfigured replica. So in a group that has never had a
//! failover:
//!
//! * Nothing is repaired for [`REPAIR_DELAY_MS`].
//! * If a second master has replicas, no failover opens while a sentinel is missing, because its file may name that master. The
//!   wait ends [`REPAIR_DELAY_MS`] after all sentinels are present, or after [`ABSENT_MS`].
//! * A second master with replicas and data of its own is never demoted, and its replicas are not moved. One side's data would be
//!   lost, so an operator must choose with `SENTINEL ACCEPT-LOSS`.
//!
//! Redis Sentinel instead waits 8 s for hello messages (`sentinelRefreshInstanceInfo`).

use std::collections::BTreeSet;

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{HostPort, NodeId};

use crate::commit::{Group, State};
use crate::model::instance::{InstanceFacts, ReplicationLink};
use crate::time::MonoTime;

/// How long to wait for the other sentinels' files. Each is proposed as soon as its sentinel has joined.
pub const REPAIR_DELAY_MS: u64 = 5_000;
/// The longest wait for a missing sentinel.
pub const ABSENT_MS: u64 = 60_000;

/// Tracks since when all members have been connected to this node, with no further sentinel expected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Presence {
    complete_since: Option<MonoTime>,
}

impl Presence {
    /// Takes the current members and connections.
    pub fn update(&mut self, me: NodeId, state: &State, connected: &BTreeSet<NodeId>, now: MonoTime) {
        let mut members = state.members.keys();
        let connected = members.all(|node| *node == me || connected.contains(node));
        let complete = connected && state.membership.expected.is_empty();
        self.complete_since = complete.then(|| self.complete_since.unwrap_or(now));
    }
}

/// Whether a failover or an operator has decided which server is the master, rather than a file.
pub(crate) fn is_decided(group: &Group) -> bool {
    group.plan.is_some() || !group.history.is_empty() || group.lineage.given_up.is_some()
}

/// When the sentinels may act on the group; `None` means at once, because this cluster decided its master. `since` is when this
/// node applied the current config epoch, and `has_rival` is whether a second master has replicas.
#[must_use]
pub fn enabled_at(group: &Group, since: MonoTime, presence: Presence, has_rival: bool) -> Option<MonoTime> {
    if is_decided(group) {
        return None;
    }
    let soon = since.plus(REPAIR_DELAY_MS);
    let late = since.plus(ABSENT_MS);
    Some(match presence.complete_since {
        _ if !has_rival => soon,
        Some(complete) => complete.plus(REPAIR_DELAY_MS).clamp(soon, late),
        None => late,
    })
}

/// Whether the server at `address` reports that it is a master, and has a linked replica among `servers`.
pub fn has_linked_replica<'a>(
    address: &HostPort,
    mut servers: impl Iterator<Item = &'a InstanceFacts> + Clone,
) -> bool {
    let is_master = |f: &InstanceFacts| f.address == *address && f.role() == Some(ReportedRole::Master);
    let follows = |f: &InstanceFacts| {
        let report = f.report.as_ref().filter(|_| f.connected);
        report.is_some_and(|r| r.follows.as_ref() == Some(address) && r.link == ReplicationLink::Up)
    };
    servers.clone().any(is_master) && servers.any(follows)
}

#[cfg(test)]
mod tests {
    use sentinel_proto::types::{MasterName, SentinelId};

    use super::*;
    use crate::commit::{Command, Expected, Outcome, apply};

    #[test]
    fn an_expected_sentinel_is_missing_until_it_has_joined_and_connected() {
        let (me, now) = (NodeId(1), MonoTime(1_000));
        let mut state = State::default();
        let expected = Expected {
            master: MasterName::new("m").unwrap(),
            myid: None,
            address: HostPort::new("127.0.0.1", 2),
        };
        let sentinels = vec![expected.clone()];
        let expect = Command::Expect { sentinels };
        assert_eq!(apply(&mut state, 1, &expect).0, Outcome::Done);
        let mut presence = Presence::default();
        presence.update(me, &state, &BTreeSet::new(), now);
        assert_eq!(presence.complete_since, None);
        let (node, myid) = (NodeId(2), SentinelId::from_bytes([2; 20]));
        let address = expected.address;
        apply(&mut state, 2, &Command::SetMember { node, myid, address });
        presence.update(me, &state, &BTreeSet::new(), now);
        assert_eq!(presence.complete_since, None, "a member, but not connected");
        presence.update(me, &state, &BTreeSet::from([node]), now);
        assert_eq!(presence.complete_since, Some(now));
    }
}
