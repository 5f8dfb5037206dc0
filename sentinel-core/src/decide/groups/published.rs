//! Remembers the events that were published about a group, so that each is published once.

use std::collections::BTreeSet;

use sentinel_proto::types::{HostPort, SentinelId};

/// The limit on warnings about foreign sentinels, per group.
const MAX_WARNINGS: usize = 64;

/// Each `note_` method returns whether its event is new.
#[derive(Debug, Clone, Default)]
pub(crate) struct PublishedEvents {
    no_good_replica: bool,
    awaited: Vec<HostPort>,
    durability: Option<&'static str>,
    /// The states of `fence-isolated-master` and `trust-aof`, once one has been on.
    safeguards: Option<Box<Safeguards>>,
    foreign_sentinels: BTreeSet<SentinelId>,
}

#[derive(Debug, Clone, Default)]
struct Safeguards {
    write_fence: Option<&'static str>,
    trusted_aof: Option<&'static str>,
}

impl PublishedEvents {
    pub(crate) fn note_no_good_replica(&mut self) -> bool {
        !std::mem::replace(&mut self.no_good_replica, true)
    }

    pub(crate) fn note_awaited(&mut self, servers: &[HostPort]) -> bool {
        std::mem::replace(&mut self.awaited, servers.to_vec()) != servers
    }

    pub(crate) fn note_durability(&mut self, level: &'static str) -> bool {
        self.durability.replace(level).unwrap_or("async") != level
    }

    pub(crate) fn has_write_fence(&self) -> bool {
        self.safeguards
            .as_ref()
            .is_some_and(|last| last.write_fence.is_some())
    }

    pub(crate) fn note_write_fence(&mut self, state: Option<&'static str>) -> bool {
        self.safeguards_for(state)
            .is_some_and(|last| std::mem::replace(&mut last.write_fence, state) != state)
    }

    pub(crate) fn note_trusted_aof(&mut self, state: Option<&'static str>) -> bool {
        self.safeguards_for(state)
            .is_some_and(|last| std::mem::replace(&mut last.trusted_aof, state) != state)
    }

    /// Most groups use neither option, and allocate nothing.
    fn safeguards_for(&mut self, state: Option<&'static str>) -> Option<&mut Safeguards> {
        if state.is_some() {
            self.safeguards.get_or_insert_default();
        }
        self.safeguards.as_deref_mut()
    }

    pub(crate) fn note_foreign_sentinel(&mut self, id: &SentinelId) -> bool {
        self.foreign_sentinels.len() < MAX_WARNINGS && self.foreign_sentinels.insert(id.clone())
    }

    pub(crate) fn odown_ended(&mut self) {
        (self.no_good_replica, self.awaited) = Default::default();
    }

    pub(crate) fn master_changed(&mut self) {
        self.no_good_replica = false;
    }

    /// What still counts as published after this node has joined another cluster.
    pub(crate) fn for_new_cluster(self) -> Self {
        Self {
            foreign_sentinels: self.foreign_sentinels,
            ..Self::default()
        }
    }
}
