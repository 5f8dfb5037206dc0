//! Runs replica selection on a group's observations. Forecasts, the Raft leader and the failover leader all use these functions,
//! so they choose alike.

use std::sync::Arc;

use sentinel_proto::types::{HostPort, WallTime};
use smol_str::SmolStr;

use super::GroupObservations;
use crate::commit::{Group, Refusal, RefusalReason};
use crate::decide::data::GroupView;
use crate::decide::data::selection::{Criteria, Selection, select};
use crate::model::instance::{InstanceFacts, Instances, ServerSnapshot};
use crate::time::MonoTime;

/// Replica reports older than this do not count as fresh.
pub(crate) const FRESH_REPORT_MS: u64 = 300;

/// One attempt to select a replica.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SelectionRound<'a> {
    /// Replicas whose promotion failed.
    pub(crate) failed: &'a [HostPort],
    /// When the selection began. Reports up to [`FRESH_REPORT_MS`] older than this count.
    pub(crate) since: MonoTime,
}

impl SelectionRound<'_> {
    /// A selection that begins now.
    pub(crate) fn now(now: MonoTime) -> Self {
        Self {
            failed: &[],
            since: now,
        }
    }
}

/// A replica as it looked when it was chosen.
#[derive(Debug, Clone)]
pub(crate) struct Candidate {
    pub(crate) replica: HostPort,
    pub(crate) run_id: Option<SmolStr>,
    pub(crate) snapshot: Option<Arc<ServerSnapshot>>,
}

impl Candidate {
    pub(crate) fn of(replica: &HostPort, instances: &Instances) -> Box<Self> {
        let facts = instances.get(replica);
        Box::new(Self {
            replica: replica.clone(),
            run_id: facts.map(|f| f.run_id.clone()).filter(|id| !id.is_empty()),
            snapshot: facts.and_then(|f| f.snapshot.clone()),
        })
    }
}

impl GroupObservations {
    /// The input of the data rules, from this node's observations of the servers and of any Redis Sentinels.
    pub(crate) fn view<'a>(&'a self, group: &'a Group, now: MonoTime, wall: WallTime) -> GroupView<'a> {
        GroupView::new(group, &self.instances, now, wall)
            .with_redis_sentinel(self.redis_sentinel.as_deref())
            .with_settings(self.surveyed.master)
            .with_opinions(&self.opinions)
            .with_switch(self.config_since)
    }

    /// Whether another process than the recorded one has answered at the master's address. This is cheaper than a view.
    pub(crate) fn has_unrecorded_master(&self, group: &Group) -> bool {
        let master = &group.address;
        let both = self.instances.get(master).zip(group.lineage.servers.get(master));
        both.is_some_and(|(facts, record)| facts.run_id != record.run_id)
    }

    pub(crate) fn replicas(&self, group: &Group) -> Vec<&InstanceFacts> {
        let replicas = group.replicas.keys();
        replicas.filter_map(|r| self.instances.get(r)).collect()
    }

    /// The longest round trip to one of the group's servers.
    pub(crate) fn round_trip_ms(&self) -> u64 {
        self.instances
            .values()
            .map(|facts| facts.round_trip_ms)
            .max()
            .unwrap_or(0)
    }

    /// Whether a server's reply is late, but not late enough to count as a failure.
    pub(crate) fn is_slow(&self, group: &Group, server: &HostPort, now: MonoTime) -> bool {
        self.instances.get(server).is_some_and(|facts| {
            (!facts.connected || facts.silent_since.is_some())
                && facts.may_serve(now, group.options.down_after_ms)
        })
    }

    /// Whether a selection passed over a replica only because it is slow. That is never a reason to refuse a failover.
    pub(crate) fn has_slow_candidate(
        &self,
        selection: &Selection,
        is_slow: impl Fn(&HostPort) -> bool,
    ) -> bool {
        use RefusalReason::{Disconnected, StalePing, StaleReport};
        selection.refused.iter().any(|refusal| {
            let is_eligible = self
                .instances
                .get(&refusal.replica)
                .is_some_and(|facts| facts.priority > 0);
            matches!(refusal.reason, Disconnected | StalePing | StaleReport)
                && is_eligible
                && is_slow(&refusal.replica)
        })
    }

    /// Whether promotion is delayed for an unreachable server that may have more data.
    pub(crate) fn awaits_others(&self, group: &Group, now: MonoTime, wall: WallTime) -> bool {
        let selection = self.choose(group, SelectionRound::now(now), (now, wall));
        !selection.awaited.is_empty()
    }

    /// Converts a selection to its form in the log, which has a reason for every other replica. A replica for which the selection
    /// has no reason counts as ranked lower or, if its monitor has not reported yet, as disconnected.
    pub(crate) fn plan_choice(
        &self,
        group: &Group,
        selection: Selection,
    ) -> Option<(HostPort, Vec<Refusal>)> {
        let (chosen, mut refused) = (selection.chosen?, selection.refused);
        for replica in group.replicas.keys().filter(|replica| **replica != chosen) {
            if let Err(index) = refused.binary_search_by(|refusal| refusal.replica.cmp(replica)) {
                let reason = match self.instances.get(replica) {
                    Some(_) => RefusalReason::RankedLower,
                    None => RefusalReason::Disconnected,
                };
                let replica = replica.clone();
                refused.insert(index, Refusal { replica, reason });
            }
        }
        Some((chosen, refused))
    }

    /// Selects the replica to promote.
    pub(crate) fn choose(
        &self,
        group: &Group,
        round: SelectionRound<'_>,
        (now, wall): (MonoTime, WallTime),
    ) -> Selection {
        // The time that a failover leader has already waited counts towards `data-grace`.
        let view = self
            .view(group, now, wall)
            .with_extra_wait(now.ms_since(round.since));
        let reports_since = MonoTime(round.since.0.saturating_sub(FRESH_REPORT_MS));
        select(
            &view,
            Criteria {
                reports_since,
                failed: round.failed,
                is_early: self.odown.is_early() && view.snapshot(&group.address).is_none(),
            },
        )
    }
}
