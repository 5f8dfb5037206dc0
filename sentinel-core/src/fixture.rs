//! Provides the states and snapshots that this crate's unit tests share.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::SentinelId;
use sentinel_proto::info::InstanceReport;
use sentinel_proto::types::{HostPort, MasterName, NodeId, WallTime};

use crate::commit::{Command, GroupOptions, Membership, Outcome, State, apply};
use crate::model::history::Branch;
use crate::model::history::Lineage;
use crate::model::instance::ServerSnapshot;
use crate::time::MonoTime;

/// The name of the master in [`three_nodes`].
pub(crate) fn name() -> MasterName {
    MasterName::new("m").unwrap()
}

pub(crate) fn at(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

pub(crate) fn options() -> GroupOptions {
    let mut options = GroupOptions::with_quorum(2);
    options.down_after_ms = 1_000;
    options.failover_timeout_ms = 10_000;
    options
}

/// Sentinels 1 to 3 at ports from 26379, with failover enabled, and a group with its master at 6379 and replicas at 6380 and
/// 6381. The last applied log index is 5.
pub(crate) fn three_nodes(options: GroupOptions) -> State {
    let members = (1..=3u8).map(|node| Command::SetMember {
        node: NodeId(u64::from(node)),
        myid: SentinelId::from_bytes([node; 20]),
        address: at(26_378 + u16::from(node)),
    });
    let monitor = Command::Monitor {
        master: name(),
        address: at(6379),
        options,
        at: WallTime(1),
    };
    let replicas = Command::AddReplicas {
        master: name(),
        listed_by: at(6379),
        replicas: vec![at(6380), at(6381)],
        at: WallTime(2),
    };
    let mut state = State::default();
    for (index, command) in (1..).zip(members.chain([monitor, replicas])) {
        assert_eq!(apply(&mut state, index, &command).0, Outcome::Done, "{command:?}");
    }
    state.membership = enabled();
    state
}

/// A cluster in which failover is enabled for the master.
pub(crate) fn enabled() -> Arc<Membership> {
    Arc::new(Membership {
        cluster_id: 1,
        enabled: std::iter::once(name()).collect(),
        ..Membership::default()
    })
}

/// Makes `nodes` the only members that monitor the master.
pub(crate) fn monitored_by(state: &mut State, nodes: &[u64]) {
    for (node, member) in &mut state.members {
        member.monitors_all = false;
        member.monitors = if nodes.contains(&node.0) {
            Arc::new(BTreeSet::from([name()]))
        } else {
            Arc::default()
        };
    }
}

/// Every combination of the flags that decide whether failover is enabled for the master.
pub(crate) fn every_membership() -> impl Iterator<Item = Membership> {
    (0..16u8).map(|bits| {
        let has = |bit: u8| bits & (1 << bit) != 0;
        let mut membership = Membership {
            cluster_id: u64::from(has(0)),
            dissolved: has(3).then_some(9),
            ..Membership::default()
        };
        if has(1) {
            membership.enabled.insert(name());
        }
        if has(2) {
            membership.suspended.insert(name(), 9.into());
        }
        membership
    })
}

/// A replication history with these IDs and no forks.
pub(crate) fn lineage(ids: &[&str]) -> Arc<Lineage> {
    let mut lineage = Lineage::default();
    for id in ids {
        lineage.chain.insert(Branch {
            id: (*id).into(),
            fork: None,
        });
    }
    Arc::new(lineage)
}

/// A snapshot parsed from these `INFO` lines. The pseudo-field `keys:N` fills the keyspace section.
pub(crate) fn snapshot(lines: &str, follows: Option<HostPort>) -> ServerSnapshot {
    let text = format!(
        "loading:0\nmaster_replid2:0000\nsecond_repl_offset:-1\nrepl_backlog_active:1\n{lines}\n# Keyspace\n"
    );
    let keys = lines
        .split_whitespace()
        .find_map(|word| word.strip_prefix("keys:"));
    let text = match keys {
        Some(keys) => format!("{text}db0:keys={keys},expires=0\n"),
        None => text,
    };
    ServerSnapshot::of(&InstanceReport::parse(&text), None, follows, MonoTime(0)).unwrap()
}
