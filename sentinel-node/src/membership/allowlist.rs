//! Whose word counts, as the core sees it. Pure.

use std::collections::BTreeMap;

use sentinel_core::membership::MembershipCore;
use sentinel_core::time::MonoTime;

use crate::peers::{Allowlist, AllowlistEntry};

/// The members of the applied state, and proven senders of our group who are taken at their word.
pub(super) fn allowlist(core: &MembershipCore, now: MonoTime) -> Allowlist {
    let raft = core.raft();
    let members = raft.state.members.iter().map(|(node, member)| {
        let entry = AllowlistEntry {
            key: member.key,
            myid: member.myid.clone(),
            address: member.address.clone(),
        };
        (*node, entry)
    });
    Allowlist {
        cluster_id: raft.cluster_id,
        me: raft.raft_id,
        members: if raft.cluster_id == 0 {
            BTreeMap::new()
        } else {
            members.collect()
        },
        extra: core.speakers(now).collect(),
    }
}
