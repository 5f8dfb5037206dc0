//! Counts the kinds of event in a run of failover histories. The run fails if a required kind never occurred, because it
//! would have tested less than it claims. In the labels, an "order" is an operation on a Redis server.

use std::collections::BTreeMap;

use sentinel_core::commit::payload::Conclude;
use sentinel_core::commit::{Command, Conclusion, PlanOutcome};
use sentinel_core::decide::groups::GroupsEffect;
use sentinel_core::observe::monitor::MonitorEffect;
use sentinel_core::operation::{Operation, OperationResult};

use super::log::Entry;
use super::schedule::Fault;

/// Event counts by label. Every step counts something, so labels are compared by pointer for speed. A label that is stored
/// at several addresses has several rows.
#[derive(Debug, Clone, Default)]
pub struct DataCoverage(Vec<(&'static str, u64)>);

impl DataCoverage {
    pub(crate) fn note(&mut self, label: &'static str) {
        self.count(label, 1);
    }

    fn count(&mut self, label: &'static str, times: u64) {
        match self.0.iter_mut().find(|(known, _)| std::ptr::eq(*known, label)) {
            Some((_, count)) => *count += times,
            None => self.0.push((label, times)),
        }
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (what, count) in &other.0 {
            self.count(what, *count);
        }
    }

    /// Everything that occurred, and how often.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let mut sums = BTreeMap::new();
        for (what, count) in &self.0 {
            *sums.entry(*what).or_insert(0) += count;
        }
        sums.into_iter()
    }

    /// The required events that are missing from a run of this length.
    #[must_use]
    pub fn missing(&self, histories: u64) -> Vec<&'static str> {
        let rare = ["order: take back"].iter().filter(|_| histories >= 20_000);
        let must = REQUIRED.iter().filter(|_| histories >= 500).chain(rare);
        must.filter(|what| !self.0.iter().any(|(known, _)| known == *what))
            .copied()
            .collect()
    }

    pub(crate) fn monitor(&mut self, effect: &MonitorEffect) {
        self.note(match effect {
            MonitorEffect::Connect { .. } => "monitor: connect",
            MonitorEffect::Disconnect => "monitor: disconnect",
            MonitorEffect::SendProbe { .. } => "monitor: probe",
            MonitorEffect::SendInfo { .. } => "monitor: info",
            MonitorEffect::KillScript => "monitor: kill script",
            MonitorEffect::Event(_) => "monitor: event",
            MonitorEffect::Changed => "monitor: changed",
            MonitorEffect::Progressed => "monitor: went on",
            MonitorEffect::ReplicasListed(_) => "monitor: replicas listed",
            MonitorEffect::LookUp(_) => "monitor: look up",
        });
    }

    pub(crate) fn groups(&mut self, effect: &GroupsEffect) {
        self.note(match effect {
            // These matter only with many masters, and this simulation has one.
            GroupsEffect::Digest(_) | GroupsEffect::Confirmed(..) => return,
            GroupsEffect::Broadcast(_) => "groups: broadcast",
            GroupsEffect::ProbeLevel(..) => "groups: attention",
            GroupsEffect::Event(_) => "groups: event",
            GroupsEffect::Propose(..) | GroupsEffect::ProposeUntracked(_) => "groups: propose",
            GroupsEffect::Changed(_) => "groups: changed",
            GroupsEffect::Tilt(_) => "groups: tilt",
            GroupsEffect::Execute { what, .. } => return self.operation(what),
            GroupsEffect::ReplicaFlag(..) => "groups: replica flag",
            GroupsEffect::PauseWrites(..) => "groups: pause writes",
            GroupsEffect::Copy(..) => "groups: copy",
            GroupsEffect::Answer { .. } => "groups: answer",
            GroupsEffect::ProxyHold { .. } => "groups: hold",
            GroupsEffect::Resume(..) => "groups: resume",
            GroupsEffect::Crash(_) => "groups: crash",
        });
    }

    fn operation(&mut self, operation: &Operation) {
        self.note(match operation {
            Operation::CutConnections { .. } => "order: cut connections",
            Operation::PauseWrites { .. } => "order: pause writes",
            Operation::ResumeWrites => "order: resume writes",
            Operation::KillScript => "order: kill script",
            Operation::RewriteFile => "order: rewrite file",
            Operation::ReadRole => "order: read role",
            Operation::ReadReplication => "order: read replication",
            Operation::ReadAll => "order: read all",
            Operation::ConfirmMaster => "order: confirm master",
            Operation::CloseClients => "order: close clients",
            Operation::ReadWriteFence | Operation::SetWriteFence(_) | Operation::RemoveWriteFence => {
                "order: write fence"
            }
            Operation::Promote { .. } => "order: promote",
            Operation::Follow { .. } => "order: follow",
            Operation::StepDown { .. } => "order: step down",
            Operation::StepUp { .. } => "order: step up",
            Operation::Park { .. } => "order: park",
            Operation::Protect { .. } => "order: protect",
            Operation::Freeze { .. } => "order: freeze",
            Operation::ParkSource { .. } => "order: park source",
            Operation::Unpark { .. } => "order: unpark",
            Operation::TakeBack { .. } => "order: take back",
        });
    }

    pub(crate) fn result(&mut self, result: &OperationResult) {
        self.note(match result {
            OperationResult::Done { .. } => "result: done",
            OperationResult::Refused(_) => "result: refused",
            OperationResult::Unreachable(_) => "result: unreachable",
            OperationResult::Unanswered(_) => "result: unanswered",
            OperationResult::Unfit(_) => "result: unfit",
            OperationResult::Denied(_) => "result: denied",
        });
    }

    pub(crate) fn command(&mut self, entry: &Entry) {
        if !entry.accepted {
            return self.note("entry: rejected");
        }
        self.note(match &entry.command {
            Command::OpenFailover(_) => "entry: open",
            Command::Choose(_) => "entry: choose",
            Command::Switch { .. } => "entry: switch",
            Command::Reassign { .. } => "entry: reassign",
            Command::Close { outcome, .. } => closed(outcome),
            Command::Conclude(Conclude { conclusion, .. }) => match conclusion {
                Conclusion::Switch { .. } | Conclusion::SwitchTo { .. } => "entry: switch",
                Conclusion::Close { outcome, .. } => closed(outcome),
            },
            Command::RecordLineage { .. } | Command::RecordPositions { .. } => "entry: lineage",
            _ => "entry: other",
        });
    }

    pub(crate) fn fault(&mut self, fault: &Fault) {
        self.note(match fault {
            Fault::Kill { .. } => "fault: kill",
            Fault::Stop { .. } => "fault: stop",
            Fault::Start { .. } => "fault: start",
            Fault::Power { .. } => "fault: power",
            Fault::Hang { .. } => "fault: hang",
            Fault::Busy { .. } => "fault: busy",
            Fault::DiskFull { .. } => "fault: disk full",
            Fault::CutServer { .. } => "fault: cut server",
            Fault::CutReplication { .. } => "fault: cut replication",
            Fault::CutNodes { .. } => "fault: cut nodes",
            Fault::CrashNodes { .. } | Fault::CrashFailoverLeader { .. } => "fault: crash nodes",
            Fault::Freeze { .. } | Fault::Stall { .. } => "fault: stand still",
            Fault::SetClock { .. } => "fault: clock set",
            Fault::MoveLeader => "fault: raft_leader moves",
            Fault::ManualMaster { .. } => "fault: master by hand",
            Fault::ManualReplica { .. } => "fault: replica by hand",
            Fault::Starve { .. } => "fault: no descriptors",
            Fault::Password { .. } | Fault::Monitor { .. } | Fault::EndFence => "fault: configuration",
            Fault::FailLoad { .. } => "fault: failed load",
            Fault::FailCommand { .. } => "fault: failed command",
            Fault::Override { .. } => "fault: override",
            Fault::Flush => "fault: flush",
            Fault::UnrelatedServer { .. } => "fault: stranger",
            Fault::Priority { .. } => "fault: priority",
            Fault::Failover { .. } | Fault::FailoverTo { .. } => "fault: failover",
        });
    }
}

fn closed(outcome: &PlanOutcome) -> &'static str {
    match outcome {
        PlanOutcome::Done => "closed: done",
        PlanOutcome::DoneForTimeout => "closed: done for timeout",
        PlanOutcome::NoGoodReplica => "closed: no good replica",
        PlanOutcome::ReplicaTimeout => "closed: replica timeout",
        PlanOutcome::RevokeTimeout => "closed: revoke timeout",
        PlanOutcome::MasterReturned => "closed: master returned",
    }
}

/// Required in every run of 500 histories or more.
const REQUIRED: [&str; 64] = [
    "monitor: connect",
    "monitor: disconnect",
    "monitor: probe",
    "monitor: info",
    "monitor: event",
    "monitor: changed",
    "monitor: replicas listed",
    "groups: broadcast",
    "groups: attention",
    "groups: event",
    "groups: propose",
    "groups: tilt",
    "order: cut connections",
    "order: pause writes",
    "order: resume writes",
    "order: read role",
    "order: read replication",
    "order: read all",
    "order: promote",
    "order: follow",
    "order: step down",
    "order: step up",
    "order: protect",
    "result: done",
    "result: refused",
    "result: unreachable",
    "result: unanswered",
    "result: unfit",
    "result: denied",
    "entry: open",
    "entry: choose",
    "entry: switch",
    "entry: reassign",
    "entry: lineage",
    "entry: rejected",
    "closed: done",
    "closed: no good replica",
    "closed: replica timeout",
    "closed: revoke timeout",
    "log: committed after the answer unknown",
    "log: answer lost",
    "log: applied late",
    "log: snapshot instead of entries",
    "log: proposal lost",
    "operation lost with its connection",
    "write acknowledged",
    "data replaced by a copy",
    "fault: kill",
    "fault: stop",
    "fault: power",
    "fault: hang",
    "fault: busy",
    "fault: disk full",
    "fault: cut server",
    "fault: cut replication",
    "fault: cut nodes",
    "fault: crash nodes",
    "fault: stand still",
    "fault: clock set",
    "fault: raft_leader moves",
    "fault: master by hand",
    "fault: replica by hand",
    "fault: stranger",
    "end: converged",
];
