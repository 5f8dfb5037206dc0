//! Joins a group's committed history with what its servers report, and compares the data of two servers. All data rules (see the
//! parent module) read this view.
//!
//! | Source | The server's state | Its ID and offset |
//! |---|---|---|
//! | A server that answers now | `snapshot` | `position` |
//! | Its last report, however old | `last_snapshot` | `last_position` |
//! | The log | `record` | `recorded_master_id`, `recorded_end` |
//!
//! `lacks` compares a server with a position, `loss` with another server, and `includes` two positions.

use std::borrow::Cow;
use std::cell::OnceCell;

use sentinel_proto::{EvidenceClass, HostPort, WallTime};
use smol_str::SmolStr;

use super::restart::Verdict;
use crate::commit::{Group, Phase, Plan};
use crate::model::history::{IdChain, Position, Record};
use crate::model::instance::{InstanceFacts, Instances, MasterEnd, ReportedRole, ServerSnapshot, Start};
use crate::observe::odown::Opinions;
use crate::observe::preflight::master::MasterSettings;
use crate::time::MonoTime;

/// A server that leaves a probe unanswered for longer is unreachable.
const PROBE_TIMEOUT_MS: u64 = 1_000;

/// The hellos of Redis Sentinels that monitor a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct RedisSentinel {
    pub(crate) heard_at: MonoTime,
    /// The master that one of them names in a later config epoch.
    pub(crate) announced: Option<HostPort>,
}

/// What overwriting one server with another would discard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Nothing.
    None,
    /// This much of the replication stream, which includes PINGs and messages.
    Bytes(u64),
    /// The two have no comparable history.
    Unknown,
}

/// One replication group, as this sentinel sees it at one moment.
#[derive(Debug)]
pub struct GroupView<'a> {
    pub(super) group: &'a Group,
    pub(super) instances: &'a Instances,
    /// The committed history, plus the forks that the servers show.
    pub(super) chain: Cow<'a, IdChain>,
    pub(super) redis_sentinel: Option<&'a RedisSentinel>,
    /// The master's settings; `None` until it has been surveyed.
    pub(super) settings: Option<MasterSettings>,
    /// The sentinels' opinions of the master.
    pub(super) opinions: Option<&'a Opinions>,
    /// When this sentinel learned of the present master.
    pub(super) switched_at: Option<MonoTime>,
    /// How much of `data-grace` has been spent waiting for unreachable servers.
    waited_ms: u64,
    pub(super) now: MonoTime,
    pub(super) wall: WallTime,
    /// These two depend on all servers, and rules ask for them for each one.
    pub(super) verdict: OnceCell<Option<Verdict>>,
    pub(super) write_rate: OnceCell<Option<u64>>,
}

impl<'a> GroupView<'a> {
    /// Joins the committed state with the monitors' observations.
    #[must_use]
    pub fn new(group: &'a Group, instances: &'a Instances, now: MonoTime, wall: WallTime) -> Self {
        let mut chain = Cow::Borrowed(&group.lineage.chain);
        // One server may show the ID from which another forked.
        for _ in group.servers() {
            let mut snapshot = instances.values().filter_map(|facts| facts.snapshot.as_deref());
            let Some(branch) = snapshot.find_map(|snapshot| snapshot.branch(&chain)) else {
                break;
            };
            chain.to_mut().insert(branch);
        }
        Self {
            group,
            instances,
            chain,
            redis_sentinel: None,
            settings: None,
            opinions: None,
            switched_at: None,
            waited_ms: group.lineage.held_ms,
            now,
            wall,
            verdict: OnceCell::new(),
            write_rate: OnceCell::new(),
        }
    }

    /// Adds what is known of Redis Sentinels that monitor the group.
    pub(crate) fn with_redis_sentinel(self, redis_sentinel: Option<&'a RedisSentinel>) -> Self {
        Self {
            redis_sentinel,
            ..self
        }
    }

    pub(crate) fn with_settings(self, settings: Option<MasterSettings>) -> Self {
        Self { settings, ..self }
    }

    pub(crate) fn with_opinions(self, opinions: &'a Opinions) -> Self {
        let opinions = Some(opinions);
        Self { opinions, ..self }
    }

    pub(crate) fn with_switch(self, at: MonoTime) -> Self {
        let switched_at = Some(at).filter(|_| self.group.config_epoch > 0);
        Self { switched_at, ..self }
    }

    /// What `discard` has and `keep` lacks.
    #[must_use]
    pub fn loss(&self, keep: &HostPort, discard: &HostPort) -> Loss {
        match (self.snapshot(discard), self.position(discard)) {
            (Some(snapshot), Some(position)) if !snapshot.is_offset_frozen() => self.lacks(keep, &position),
            (Some(snapshot), _) if snapshot.is_empty => Loss::None,
            _ => Loss::Unknown,
        }
    }

    /// What a server lacks of the history up to `position`.
    pub(crate) fn lacks(&self, server: &HostPort, position: &Position) -> Loss {
        // A master has everything under its own ID, however old its last report is.
        let owns = self.is_master(server);
        match self
            .position(server)
            .and_then(|own| self.chain.excess(position, &own, owns))
        {
            Some(excess) if excess.is_exact && excess.bytes == 0 => Loss::None,
            Some(excess) if excess.is_exact => Loss::Bytes(excess.bytes),
            _ => Loss::Unknown,
        }
    }

    /// A reachable server's ID and offset, if they describe its data.
    pub(super) fn position(&self, server: &HostPort) -> Option<Position> {
        // An interrupted load leaves the old ID and offset behind.
        let snapshot = self
            .snapshot(server)
            .filter(|snapshot| !(snapshot.is_unsynced && snapshot.is_empty))?;
        // After a restart, only a snapshot or a new sync restores a position; an AOF does not.
        let has_history = match self.has_restarted(server) && snapshot.memory.linked_at.is_none() {
            true => !snapshot.has_aof && (snapshot.offset > Some(0) || self.chain.knows(&snapshot.id)),
            false => true,
        };
        self.last_position(server).filter(|_| has_history)
    }

    /// The last ID and offset that a server reported. Probes report the offset more often than `INFO`.
    pub(super) fn last_position(&self, server: &HostPort) -> Option<Position> {
        let snapshot = self.last_snapshot(server)?;
        let mut position = snapshot.position()?;
        let facts = self.instances.get(server)?;
        let is_same_stream = snapshot.role == ReportedRole::Master
            || snapshot.is_linked && !self.has_restarted(&self.group.address);
        let probe = facts.report.as_ref().filter(|report| {
            is_same_stream
                && report.offset_at >= snapshot.at
                && report.role == snapshot.role
                && report.follows == snapshot.follows
        });
        position.offset = position.offset.max(probe.map_or(0, |report| report.offset));
        Some(position)
    }

    /// The end of the committed history: everything under the master's recorded ID.
    pub(super) fn recorded_end(&self) -> Option<Position> {
        let recorded = self.record(&self.group.address)?.position.as_ref()?;
        Some(Position::end_of(&recorded.id))
    }

    /// The replication ID of the recorded master process. A server that has it has copied that process.
    pub(crate) fn recorded_master_id(&self) -> Option<&'a SmolStr> {
        let master = &self.group.address;
        let seen = self
            .last_snapshot(master)
            .filter(|snapshot| snapshot.role == ReportedRole::Master && !self.has_restarted(master));
        seen.map(|snapshot| &snapshot.id)
            .or_else(|| Some(&self.record(master)?.position.as_ref()?.id))
    }

    /// Whether a server at `position` has everything up to `earlier`. Offsets are compared only within one history.
    pub(crate) fn includes(&self, position: &Position, earlier: &Position) -> bool {
        let excess = self.chain.excess(earlier, position, false);
        excess.is_some_and(|excess| excess.is_exact && excess.bytes == 0)
    }

    /// What a server reports now; `None` if it is unreachable or loading.
    pub(crate) fn snapshot(&self, server: &HostPort) -> Option<&'a ServerSnapshot> {
        let facts = self.instances.get(server)?;
        let timeout_ms = PROBE_TIMEOUT_MS.min(self.group.options.down_after_ms);
        let answers = facts.answers(self.now, timeout_ms) || facts.cannot_persist();
        facts
            .snapshot
            .as_deref()
            .filter(|_| answers && facts.is_identified())
    }

    pub(crate) fn last_snapshot(&self, server: &HostPort) -> Option<&'a ServerSnapshot> {
        self.instances.get(server)?.snapshot.as_deref()
    }

    pub(super) fn record(&self, server: &HostPort) -> Option<&'a Record> {
        self.group.lineage.servers.get(server)
    }

    /// Whether the log has this process, under any address.
    pub(super) fn knows_process(&self, server: &HostPort, snapshot: &ServerSnapshot) -> bool {
        let mut records = self
            .record(server)
            .into_iter()
            .chain(self.group.lineage.servers.values());
        records.any(|record| record.run_id == snapshot.run_id)
    }

    pub(super) fn replicas(&self) -> impl Iterator<Item = &'a HostPort> + use<'a> {
        self.group.replicas.keys()
    }

    pub(crate) fn is_master(&self, server: &HostPort) -> bool {
        self.snapshot(server)
            .is_some_and(|snapshot| snapshot.role == ReportedRole::Master)
    }

    /// Whether a server replicates from itself, which makes it read-only and impossible to copy.
    pub(crate) fn is_parked(&self, server: &HostPort) -> bool {
        self.snapshot(server)
            .is_some_and(|snapshot| snapshot.follows.as_ref() == Some(server))
    }

    /// Whether the last process seen at an address differs from the recorded one.
    pub(crate) fn has_restarted(&self, server: &HostPort) -> bool {
        let both = self.record(server).zip(self.last_snapshot(server));
        both.is_some_and(|(record, snapshot)| !record.run_id.is_empty() && record.run_id != snapshot.run_id)
    }

    /// Whether a server answers as the recorded process, as far as that can be known.
    pub(crate) fn is_recorded_process(&self, server: &HostPort) -> bool {
        !self.has_restarted(server) && (self.snapshot(server).is_some() || self.record(server).is_none())
    }

    /// What a server's process loaded. The log knows of an unfinished AOF even if this sentinel did not see it.
    pub(super) fn start(&self, server: &HostPort) -> Option<Start> {
        let snapshot = self.last_snapshot(server)?;
        let is_outdated = self.has_restarted(server)
            && snapshot.has_aof
            && snapshot.memory.linked_at.is_none()
            && self.record(server).is_some_and(|r| r.has_aof && !r.persists)
            && !self.end(server).is_some_and(|end| end.left_whole_aof);
        let had_no_file = snapshot.memory.start == Some(Start::PossiblyEmpty)
            && *server == self.group.address
            && self.has_restarted(server)
            && self.settings.is_some_and(|settings| settings.keeps_nothing)
            && self.record(server).is_some_and(|r| !r.persists);
        (is_outdated || had_no_file)
            .then_some(Start::Empty)
            .or(snapshot.memory.start)
    }

    /// What this sentinel saw of the end of the master process that is recorded at an address.
    pub(super) fn end(&self, server: &HostPort) -> Option<&'a MasterEnd> {
        let end = self.last_snapshot(server)?.memory.predecessor_end.as_deref()?;
        (end.position.id == self.record(server)?.position.as_ref()?.id).then_some(end)
    }

    /// Whether the recorded master process answers as a master. A failover is then a planned one.
    pub(super) fn is_master_serving(&self) -> bool {
        let master = &self.group.address;
        self.instances.get(master).is_some_and(|facts| facts.is_healthy())
            && self.is_master(master)
            && !self.has_restarted(master)
    }

    /// Whether a server has data of the group. Writes made since an empty restart do not count, nor do copies of them.
    pub(crate) fn has_data(&self, server: &HostPort) -> bool {
        let Some(snapshot) = self.snapshot(server) else {
            return false;
        };
        let started_empty = |other: &HostPort| {
            self.last_snapshot(other)
                .is_some_and(|source| match self.start(other) {
                    Some(Start::Empty) => self.has_id_of(snapshot, source) && self.has_restarted(other),
                    _ => source.memory.emptied_id.as_ref() == Some(&snapshot.id),
                })
        };
        !snapshot.is_empty && (self.chain.knows(&snapshot.id) || !self.group.servers().any(started_empty))
    }

    /// Whether a replica receives the master's present stream, directly or through another replica.
    pub(crate) fn is_streaming(&self, replica: &HostPort) -> bool {
        let both = self.snapshot(replica).zip(self.snapshot(&self.group.address));
        both.is_some_and(|(snapshot, master)| snapshot.is_linked && self.has_id_of(snapshot, master))
    }

    /// Whether a server has the replication ID of `source`. A master without a backlog takes a new ID for its first replica, which
    /// may report that ID first.
    pub(super) fn has_id_of(&self, server: &ServerSnapshot, source: &ServerSnapshot) -> bool {
        let has_newer_id = || {
            let (followed, predecessor) = (server.follows.as_ref(), source.memory.predecessor_end.as_ref());
            server.is_linked
                && source.is_offset_frozen()
                && (followed.and_then(|followed| self.last_snapshot(followed)))
                    .is_some_and(|followed| followed.run_id == source.run_id)
                && !self.chain.knows(&server.id)
                && predecessor.is_none_or(|end| end.position.id != server.id)
        };
        server.id == source.id || has_newer_id()
    }

    /// The master and in-sync replicas that are unreachable, or are loading after a restart.
    pub(super) fn missing(&self) -> impl Iterator<Item = (&'a HostPort, &'a Record)> {
        self.group.servers().filter_map(|server| {
            let record = self
                .record(server)
                .filter(|record| record.in_sync || *server == self.group.address)?;
            self.snapshot(server).is_none().then_some((server, record))
        })
    }

    /// Whether an unreachable server may still be running: its process was not seen to end.
    pub(super) fn may_be_running(&self, server: &HostPort) -> bool {
        let is_refused = |facts: &InstanceFacts| facts.class == EvidenceClass::Refused;
        !self.instances.get(server).is_some_and(is_refused)
            && self
                .last_snapshot(server)
                .is_some_and(|snapshot| !snapshot.memory.has_closed)
    }

    /// Whether a server would restart with its data.
    pub(super) fn persists(&self, server: &HostPort) -> bool {
        self.record(server).is_some_and(|record| record.persists)
            || self
                .last_snapshot(server)
                .is_some_and(|snapshot| snapshot.memory.has_saved)
    }

    /// Whether rules 1 to 4 are off: `data-grace` is 0, or the servers report no replication IDs.
    pub(crate) fn are_rules_off(&self) -> bool {
        let has_no_id = |server| {
            self.last_snapshot(server)
                .is_none_or(|snapshot| snapshot.id.is_empty())
        };
        self.group.options.data_grace_ms == 0 || self.chain.is_empty() && self.group.servers().all(has_no_id)
    }

    /// Adds time spent waiting under `data-grace` that is not committed yet.
    pub(crate) fn with_extra_wait(mut self, ms: u64) -> Self {
        self.waited_ms = self.waited_ms.saturating_add(ms);
        self
    }

    pub(super) fn is_grace_over(&self) -> bool {
        self.waited_ms >= self.group.options.data_grace_ms
    }

    /// Failovers that changed the master, newest first.
    pub(crate) fn switches(&self) -> impl Iterator<Item = &'a Plan> + use<'a> {
        let closed = self.group.history.iter().rev().map(|closed| &closed.plan);
        let plans = self.group.plan.as_deref().into_iter().chain(closed);
        plans.filter(|plan| matches!(plan.phase, Phase::Switched { .. }))
    }
}
