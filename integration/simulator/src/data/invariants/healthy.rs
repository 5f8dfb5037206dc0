//! Invariant: a working master that still feeds its replicas is not replaced merely because some sentinels cannot reach it.
//!
//! This is rule 6 of docs/DATA.md. For `data-grace` after a restart, rule 1 may replace a master that serves.
//!
//! Source: integration/scripts/28-cut-from-the-majority.txt. The rule does not apply if `replica-witness` is off.

use sentinel_core::commit::payload::OpenFailover;
use sentinel_core::commit::{Command, PlanCause};
use sentinel_proto::evidence::EvidenceClass;

use super::super::redis::{Process, hex_id};
use super::super::world::World;
use super::Kind;

/// A fault that ended within this time plus down-after may still justify a failover.
const RECENT_FAULT_MS: u64 = 3_000;

/// A link that was restored within this time may postdate the decision, because the commit can be late.
const RECENT_LINK_MS: u64 = 2_000;

/// A master that answers is replaced once its writes have not reached the replicas for two seconds, by a clock that may be fast.
const STUCK_LINK_MS: u64 = 1_800;

/// Redis reports a replica's last I/O in whole seconds, so traffic in the first second of silence cannot be detected.
const LAST_IO_RESOLUTION_MS: u64 = 1_000;

/// When each replica last received data, in the last two samples. Sentinels also poll ten times a second.
#[derive(Debug, Default)]
pub(crate) struct LastIoSamples(Vec<[u64; 2]>);

impl LastIoSamples {
    fn previous(&self, replica: usize) -> u64 {
        self.0.get(replica).map_or(0, |[before, _]| *before)
    }
}

impl World {
    /// Takes a sample. Runs ten times a second.
    pub(super) fn sample_last_io(&mut self) {
        let samples = &mut self.invariants.last_io.0;
        samples.resize(self.servers.list.len(), [0; 2]);
        for (server, [before, last]) in samples.iter_mut().enumerate() {
            let upstream = self.servers.process(server).and_then(|p| p.upstream);
            *before = std::mem::replace(last, upstream.map_or(0, |u| u.last_io));
        }
    }

    /// Checks that a node without file descriptors marks no server as down, because it has no evidence.
    pub(super) fn check_starved(&mut self) {
        let starved = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, sentinel)| sentinel.starved.contains(&self.now));
        for (node, sentinel) in starved {
            let mut monitors = sentinel.memory.iter().flat_map(|memory| &memory.monitors);
            let began = Some(sentinel.mono(sentinel.starved.start));
            if let Some((server, _)) = monitors.find(|(_, monitor)| monitor.core.facts().sdown_since > began)
            {
                self.invariants.fail(
                    Kind::Healthy,
                    format!("n{node} has no descriptors, and calls R{server} down"),
                );
            }
        }
    }

    /// When the master fell silent for a node, or 0 if it has not.
    fn silent_since(&self, node: Option<usize>, master: usize) -> u64 {
        let heard = || {
            let sentinel = &self.nodes[node?];
            let observations = sentinel.memory.as_ref()?.groups.groups().get(&self.master)?;
            let facts = observations.instances.get(&self.servers.list[master].address)?;
            Some(sentinel.real(facts.silent_since?))
        };
        heard().unwrap_or(0)
    }

    /// Whether the log's record of the master, if there is one, has this process's run ID.
    pub(super) fn is_recorded(&self, master: usize, process: &Process) -> bool {
        let group = self.log.last().groups.get(&self.master);
        let record = group.and_then(|g| g.lineage.servers.get(&self.servers.list[master].address));
        record.is_none_or(|record| record.run_id == hex_id(process.run))
    }

    /// If the entry that was just committed opens a failover of a healthy master, records that for `check_promotion_justified`.
    pub(crate) fn note_plan_opened(&mut self) {
        let Some(entry) = self.log.entries.last().filter(|e| e.accepted) else {
            return;
        };
        let Command::OpenFailover(OpenFailover {
            cause: PlanCause::ObjectivelyDown { agreeing, .. },
            failover_leader,
            failover_epoch,
            ..
        }) = &entry.command
        else {
            return;
        };
        let (agreeing, failover_leader, master) = (*agreeing, *failover_leader, self.committed_master());
        let since = self
            .now
            .saturating_sub(RECENT_FAULT_MS + self.schedule.down_after);
        let grace = self
            .log
            .last()
            .groups
            .get(&self.master)
            .map_or(0, |group| group.options.data_grace_ms);
        let is_healthy = |p: &Process| {
            let faults_end = p.hung_until.max(p.busy_until).max(p.loading_until).max(p.started);
            let is_newly_restarted = p.started > 0 && self.now <= p.started + grace + RECENT_FAULT_MS;
            p.is_master()
                && !p.disk_full
                && !is_newly_restarted
                && faults_end < since
                && self.is_recorded(master, p)
        };
        let serves =
            self.servers.process(master).is_some_and(is_healthy) && !self.servers.list[master].is_foreign();
        let node = (0..self.nodes.len()).find(|n| super::super::log::node_id(*n) == failover_leader);
        let receiving = self.servers.attached(master).find(|replica| {
            let is_connected = |server: usize| {
                self.servers.cut[server] == 0 && self.now >= self.cut_changed_at[server] + RECENT_LINK_MS
            };
            let connected = is_connected(*replica) && is_connected(master);
            // Finishing a load does not count as receiving data.
            let has_loaded = |node| {
                self.facts(node, *replica)
                    .is_none_or(|f| f.class != EvidenceClass::Loading)
            };
            let heard = node.is_some_and(|node| self.answering(node, *replica).is_some() && has_loaded(node));
            let detectable_from = since.max(self.silent_since(node, master) + LAST_IO_RESOLUTION_MS);
            // A replica that runs a script replies only with BUSY.
            let process = self.servers.process(*replica).filter(|p| !p.is_busy(self.now));
            // A link that has only just been made, and delays the stream by seconds, has delivered nothing but the handshake.
            let is_stuck = node.is_some_and(|node| self.answering(node, master).is_some())
                && self.now >= self.invariants.last_io.previous(*replica) + STUCK_LINK_MS
                && (process.zip(self.servers.process(master)))
                    .is_some_and(|(own, master)| own.offset < master.offset);
            connected
                && !is_stuck
                && heard
                && process.is_some()
                && self.invariants.last_io.previous(*replica) > detectable_from
        });
        if let Some(replica) = receiving.filter(|_| serves && self.schedule.replica_witness) {
            let message = format!(
                "{agreeing} sentinels replace R{master}, which serves, and from which R{replica} receives"
            );
            self.invariants.unjustified_plan = Some((*failover_epoch, message));
        }
    }

    /// Fails only at the promotion. A plan may be committed after the master has recovered, but must then close without one.
    pub(super) fn check_promotion_justified(&mut self) {
        let group = self.log.last().groups.get(&self.master);
        let open = group.and_then(|g| g.plan.as_deref()).map(|p| p.failover_epoch);
        let unhealthy = self
            .invariants
            .unjustified_plan
            .take_if(|(epoch, _)| Some(*epoch) == open);
        let still_runs = self.servers.process(self.committed_master()).is_some();
        if let Some((_, message)) = unhealthy.filter(|_| still_runs) {
            self.invariants.fail(Kind::Healthy, message);
        }
    }
}
