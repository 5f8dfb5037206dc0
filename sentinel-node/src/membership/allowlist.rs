//! Builds the list of peers whose Raft requests and opinions are accepted, from the membership core's state.

use std::collections::BTreeMap;

use sentinel_core::membership::MembershipCore;
use sentinel_core::time::MonoTime;

use crate::peers::{Allowlist, AllowlistEntry};

/// Lists the members in the applied state, and verified peers whose claim to be in this cluster is trusted.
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
        extra: core.raft_senders(now).collect(),
    }
}
