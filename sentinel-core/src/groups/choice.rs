//! What a choice among the replicas rests on: the same for a look at what would happen, for the opening of a failover, and for its
//! executor.

use sentinel_proto::types::{HostPort, WallTime};

use super::types::GroupSoft;
use crate::data::Room;
use crate::instance::InstanceFacts;
use crate::replicated::{Group, Refusal, RefusalReason};
use crate::select::{SelectContext, Selection, handed_to, select};
use crate::time::MonoTime;

/// Replica reports older than this do not count as fresh.
pub(crate) const FRESH_REPORT_MS: u64 = 300;

/// What somebody is chosen for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Occasion<'a> {
    /// The master that is to be replaced.
    pub(crate) in_place_of: &'a HostPort,
    /// Replicas whose promotion failed.
    pub(crate) failed: &'a [HostPort],
    /// Reports from [`FRESH_REPORT_MS`] before count.
    pub(crate) since: MonoTime,
}

impl<'a> Occasion<'a> {
    /// The committed master would be replaced now.
    pub(crate) fn now(group: &'a Group, now: MonoTime) -> Self {
        Self {
            in_place_of: &group.address,
            failed: &[],
            since: now,
        }
    }
}

impl GroupSoft {
    /// What the group's servers hold, as far as this node sees.
    pub(crate) fn room<'a>(&'a self, group: &'a Group, now: MonoTime, wall: WallTime) -> Room<'a> {
        Room::new(group, &self.instances, now, wall)
    }

    /// What is known of its replicas.
    pub(crate) fn replicas(&self, group: &Group) -> Vec<&InstanceFacts> {
        let replicas = group.replicas.keys();
        replicas.filter_map(|r| self.instances.get(r)).collect()
    }

    /// What decides beside the replicas themselves.
    pub(crate) fn context<'a>(
        &'a self,
        group: &'a Group,
        room: &'a Room<'a>,
        occasion: Occasion<'a>,
        now: MonoTime,
    ) -> SelectContext<'a> {
        let master = self.instances.get(occasion.in_place_of);
        let down_since = master.and_then(|master| master.sdown_since);
        SelectContext {
            group,
            room,
            handed_to: handed_to(room, master),
            reports_since: MonoTime(occasion.since.0.saturating_sub(FRESH_REPORT_MS)),
            master_down_ms: down_since.map_or(0, |since| now.ms_since(since)),
            down_after_ms: group.options.down_after_ms,
            failed: occasion.failed,
        }
    }

    /// Whether nobody is promoted for now, for the sake of what may come back.
    pub(crate) fn awaits_others(&self, group: &Group, now: MonoTime, wall: WallTime) -> bool {
        let selection = self.choose(group, Occasion::now(group, now), (now, wall));
        !selection.awaited.is_empty()
    }

    /// A choice as a plan keeps it, with a reason for every other replica: also for one that this node has not heard yet, and one that
    /// was held until now.
    pub(crate) fn for_the_plan(
        &self,
        group: &Group,
        selection: Selection,
    ) -> Option<(HostPort, Vec<Refusal>)> {
        let (chosen, mut refused) = (selection.chosen?, selection.refused);
        for replica in group.replicas.keys().filter(|replica| **replica != chosen) {
            if let Err(place) = refused.binary_search_by(|refusal| refusal.replica.cmp(replica)) {
                let reason = match self.instances.get(replica) {
                    Some(_) => RefusalReason::RankedLower,
                    None => RefusalReason::Disconnected,
                };
                let replica = replica.clone();
                refused.insert(place, Refusal { replica, reason });
            }
        }
        Some((chosen, refused))
    }

    /// The replica to promote.
    pub(crate) fn choose(
        &self,
        group: &Group,
        occasion: Occasion<'_>,
        (now, wall): (MonoTime, WallTime),
    ) -> Selection {
        // An executor that waits has held its candidates for that time.
        let room = self
            .room(group, now, wall)
            .held_also(now.ms_since(occasion.since));
        select(
            &self.replicas(group),
            &self.context(group, &room, occasion, now),
            now,
        )
    }
}
