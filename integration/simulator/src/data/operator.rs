//! Models an operator who arrives after healing, reads the sentinels' advice, and acts as docs/DATA.md describes. This resolves
//! the servers that the sentinels leave alone by design: unrelated ones, and protected ones, which may have data that the master lacks.

use sentinel_core::commit::Command;
use sentinel_core::model::history::ChosenData;
use sentinel_core::operation::FailoverRequest;
use sentinel_proto::info::InstanceReport;

use super::redis::SetBy;
use super::world::{Event, World};

/// The operator waits this long after healing, so that automatic repairs finish first.
pub(crate) const OPERATOR_DELAY_MS: u64 = 30_000;
/// The interval between the operator's later checks.
const CHECK_INTERVAL_MS: u64 = 5_000;

impl World {
    /// Runs `why` on the Raft leader, and follows its advice about the first server that waits for a decision.
    pub(crate) fn operator_checks(&mut self) {
        self.at(self.now + CHECK_INTERVAL_MS, Event::Operator);
        let Some(node) = self.log.leader.filter(|leader| self.reaches_majority(*leader)) else {
            return;
        };
        let sentinel = &self.nodes[node];
        let (now, wall) = (sentinel.mono(self.now), sentinel.wall(self.now));
        let why = sentinel
            .memory
            .as_ref()
            .and_then(|memory| memory.groups.explain(&self.master, now, wall));
        let mut server_notes = why.into_iter().flat_map(|why| why.server_notes);
        let Some(note) = server_notes
            .find(|note| matches!(note.name(), "data-held" | "foreign-instance" | "second-master"))
        else {
            return;
        };
        let Some(server) = self.servers.number_of(&note.server) else {
            return;
        };
        self.meter.sums.interventions += 1;
        self.coverage.note("an operator decided");
        self.trace_line(|| format!("-- the operator decides: {}", note.text()));
        let master = self.committed_master();
        let writes = |server| {
            self.servers
                .process(server)
                .map(|p| self.servers.history.step(p.data).writes)
        };
        if writes(server) > writes(master) {
            let requested = FailoverRequest {
                master: self.master.clone(),
                target: Some(note.server),
                accept_loss: true,
            };
            self.ask_failover(node, requested);
        } else if server != master && note.name() != "data-held" {
            self.servers.follow(server, master, SetBy::Operator);
        } else {
            self.accept_loss(node, master);
        }
    }

    /// `SENTINEL ACCEPT-LOSS <name>`.
    fn accept_loss(&mut self, node: usize, master: usize) {
        let report = |server: usize| self.servers.info(server, true).map(InstanceReport::parse);
        let others: Vec<_> = (0..self.servers.list.len())
            .filter(|server| *server != master && self.answering(node, *server).is_some())
            .filter_map(|server| Some((&self.servers.list[server].address, report(server)?)))
            .collect();
        let other_reports = others.iter().map(|(address, report)| (*address, report));
        let truth = report(master).and_then(|master| ChosenData::of(&master, other_reports));
        let address = self.servers.list[master].address.clone();
        if let Some(chosen) = truth {
            let master = self.master.clone();
            self.propose(
                node,
                None,
                Command::AcceptLoss {
                    master,
                    address,
                    chosen,
                },
            );
        }
    }
}
