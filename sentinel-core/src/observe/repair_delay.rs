//! When the log's word about a group may be trusted against what its servers say.
//!
//! A new group is filled from the files of its sentinels, in the order in which they come. A file that was not written
//! for a while may name a former master; until the file that knows better has arrived, the true master looks like a
//! replica that has gone astray. So of a group for which no failover was ever opened:
//!
//! * nothing is put right for [`REPAIR_DELAY_MS`];
//! * no failover is opened past a master that others follow while a sentinel is away, whose file may name it: until
//!   [`REPAIR_DELAY_MS`] after all are there, at most [`ABSENT_MS`];
//! * a master that others follow and that holds something of its own is never made a replica, nor are its replicas moved: an
//!   operator has to say which is right (`SENTINEL ACCEPT-LOSS`), because the other one's data would be gone.
//!
//! Deviation from Sentinel: there each sentinel waits 8 s, for hello messages (`sentinelRefreshInstanceInfo`).

use std::collections::BTreeSet;

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{HostPort, NodeId};

use crate::commit::{Group, State};
use crate::model::instance::{InstanceFacts, ReplicationLink};
use crate::time::MonoTime;

/// Files of the other sentinels are waited for this long: each is proposed as soon as its sentinel is in the group.
pub const REPAIR_DELAY_MS: u64 = 5_000;
/// A sentinel that stays away is not waited for any longer.
pub const ABSENT_MS: u64 = 60_000;

/// Since when all sentinels of the group are connected to this one, and nobody is expected any more.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Presence {
    complete_since: Option<MonoTime>,
}

impl Presence {
    /// Takes in who is there.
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

/// When the group may be acted on; `None` = its address was decided here, so at once. `since`: when its present
/// config epoch was applied on this node. `has_rival`: it is about a master that others follow.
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

/// Whether the server at `address` says that it is a master, and one of the others follows it.
pub fn is_followed<'a>(
    address: &HostPort,
    mut servers: impl Iterator<Item = &'a InstanceFacts> + Clone,
) -> bool {
    let is_it = |f: &InstanceFacts| f.address == *address && f.role() == Some(ReportedRole::Master);
    let follows = |f: &InstanceFacts| {
        let report = f.report.as_ref().filter(|_| f.connected);
        report.is_some_and(|r| r.follows.as_ref() == Some(address) && r.link == ReplicationLink::Up)
    };
    servers.clone().any(is_it) && servers.any(follows)
}

#[cfg(test)]
mod tests {
    use sentinel_proto::types::{MasterName, SentinelId};

    use super::*;
    use crate::commit::{Command, Expected, Outcome, apply};

    #[test]
    fn who_is_expected_is_away_until_it_has_come() {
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
