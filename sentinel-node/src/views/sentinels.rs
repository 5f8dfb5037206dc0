//! Lists and counts the sentinels of a master, for SENTINELS, INFO, CKQUORUM and MASTER.
//!
//! | Sentinel | Reported as |
//! |---|---|
//! | A member that monitors the master | The state of its connection |
//! | Expected: a `known-sentinel` in a member's file that has not connected yet | `s_down`, `disconnected` |
//! | A trusted sentinel that monitors the master, but is not a member yet | Connected |

use sentinel_core::commit::{Group, Member};
use sentinel_core::observe::delegation::monitors_here;
use sentinel_core::time::MonoTime;
use sentinel_proto::reply::{Flags, InstanceKind, InstanceSummary, SentinelDescription};
use sentinel_proto::{HostPort, NodeId, SentinelId};

use super::instances::Reader;

/// Another sentinel of a master.
enum OtherSentinel<'a> {
    Member(NodeId, &'a Member),
    Expected(&'a SentinelId, &'a HostPort),
    PeerConnected(&'a SentinelId, &'a HostPort),
}

impl Reader<'_> {
    /// Whether this node monitors the master. Other masters are omitted from lists.
    pub(crate) fn monitors(&self, group: &Group) -> bool {
        monitors_here(&self.state, self.me, &group.name)
    }

    fn others<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = OtherSentinel<'a>> {
        let (state, me, myid) = (&**self.state, self.me, &self.view.myid);
        let name = &group.name;
        let members = state.members.iter().filter(move |(node, _)| **node != me);
        let members = members.filter(move |(node, _)| state.monitors(**node, name));
        let expected = state.membership.expected_for(name);
        let unjoined: &[_] = self.unjoined_peers.get(name).map_or(&[], Vec::as_slice);
        let is_connected = move |id: &SentinelId| unjoined.iter().any(|(unjoined, _)| unjoined == id);
        let expected = expected.filter_map(move |e| {
            let id = e.myid.as_ref().filter(|id| *id != myid && !is_connected(id))?;
            Some(OtherSentinel::Expected(id, &e.address))
        });
        // They may have become members since the snapshot was written.
        let is_new = move |(id, _): &&(SentinelId, HostPort)| !state.members.values().any(|m| m.myid == *id);
        let unjoined = unjoined.iter().filter(is_new);
        members
            .map(|(node, member)| OtherSentinel::Member(*node, member))
            .chain(expected)
            .chain(unjoined.map(|(id, address)| OtherSentinel::PeerConnected(id, address)))
    }

    /// Counts the master's other sentinels, including expected ones.
    pub(crate) fn other_sentinels(&self, group: &Group) -> usize {
        self.others(group).count()
    }

    /// Counts the master's sentinels that are up and whose disks work, including this node.
    pub(crate) fn usable_sentinels(&self, group: &Group) -> usize {
        let usable = |other: &OtherSentinel<'_>| match other {
            OtherSentinel::Member(node, _) => self.is_up(*node) && !self.view.is_stalled(*node),
            OtherSentinel::Expected(..) => false,
            OtherSentinel::PeerConnected(..) => true,
        };
        let others = self.others(group).filter(usable).count();
        others.saturating_add(usize::from(
            self.monitors(group) && !self.view.is_stalled(self.me),
        ))
    }

    /// Counts the members that are not subjectively down, including this node, whichever masters they monitor.
    pub(crate) fn usable_members(&self) -> usize {
        let members = self.state.members.keys();
        let others = members
            .filter(|node| **node != self.me && self.is_up(**node))
            .count();
        others.saturating_add(1)
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.peer(node).is_none_or(|peer| peer.sdown_since.is_none())
    }

    /// Describes the master's other sentinels.
    pub(crate) fn sentinels(&self, group: &Group) -> Vec<SentinelDescription> {
        self.others(group)
            .map(|other| match other {
                OtherSentinel::Member(node, member) => self.member(group, node, member),
                OtherSentinel::Expected(id, address) => {
                    // Nothing was heard of it since this process started.
                    let never_ms = Some(self.age(MonoTime::default()));
                    self.non_member(group, id, address, never_ms)
                }
                OtherSentinel::PeerConnected(id, address) => self.non_member(group, id, address, None),
            })
            .collect()
    }

    fn member(&self, group: &Group, node: NodeId, member: &Member) -> SentinelDescription {
        let plan = group.plan.as_deref();
        let failover_leader = plan.and_then(|plan| self.state.members.get(&plan.failover_leader));
        let observations = self.group_view(group).unwrap_or_default();
        let peer = self.peer(node);
        let opinion = observations.opinions.get(&node);
        let mut flags = Flags::of(InstanceKind::Sentinel);
        flags.disconnected = peer.is_none_or(|peer| !peer.connected);
        flags.master_down =
            opinion.is_some_and(|(opinion, _)| opinion.down && opinion.address == group.address);
        let pending = peer.and_then(|peer| {
            // As in Redis Sentinel, a ping counts as pending from the time that the connection was lost.
            let lost = (!peer.connected).then_some(peer.last_ok);
            peer.ping_pending_since.or(lost)
        });
        let last_ok_ms = peer.map_or(0, |peer| self.age(peer.last_ok));
        let cluster = self.view.members.load();
        let row = cluster.members.iter().find(|row| row.node == Some(node));
        let shared = row.map_or(0, |row| row.shared_masters);
        SentinelDescription {
            summary: InstanceSummary {
                name: member.myid.to_string(),
                address: self.announced(&member.address),
                run_id: member.myid.to_string(),
                flags,
                link_pending_commands: u64::from(pending.is_some()),
                link_refcount: u64::try_from(shared.max(1)).unwrap_or(u64::MAX),
                last_ping_sent_ms: pending.map_or(0, |since| self.age(since)),
                last_ok_ping_reply_ms: last_ok_ms,
                last_ping_reply_ms: last_ok_ms,
                s_down_ms: peer
                    .and_then(|peer| peer.sdown_since)
                    .map(|since| self.age(since)),
                down_after_ms: group.options.down_after_ms,
            },
            last_hello_ms: peer.map_or(0, |peer| self.age(peer.last_opinions)),
            voted_failover_leader: failover_leader.map(|member| member.myid.to_string()),
            voted_epoch: plan.map_or(0, |plan| plan.failover_epoch),
        }
    }

    /// Describes a non-member. `down_ms` is how long it has been unreachable, or `None` if it is connected.
    fn non_member(
        &self,
        group: &Group,
        id: &SentinelId,
        address: &HostPort,
        down_ms: Option<u64>,
    ) -> SentinelDescription {
        let mut flags = Flags::of(InstanceKind::Sentinel);
        flags.disconnected = down_ms.is_some();
        let silent_ms = down_ms.unwrap_or(0);
        SentinelDescription {
            summary: InstanceSummary {
                name: id.to_string(),
                address: self.announced(address),
                run_id: id.to_string(),
                flags,
                link_pending_commands: 0,
                link_refcount: 1,
                last_ping_sent_ms: 0,
                last_ok_ping_reply_ms: silent_ms,
                last_ping_reply_ms: silent_ms,
                s_down_ms: down_ms,
                down_after_ms: group.options.down_after_ms,
            },
            last_hello_ms: silent_ms,
            voted_failover_leader: None,
            voted_epoch: 0,
        }
    }
}

#[cfg(test)]
#[path = "sentinels_tests.rs"]
mod tests;
