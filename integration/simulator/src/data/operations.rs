//! What an operation does to a server when it arrives: what `sentinel-node` sends for it, and what it makes of the answers.

use sentinel_core::operation::Recheck;
use sentinel_core::operation::{Operation, OperationResult};
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::HostPort;

use super::redis::{By, HandingOver};
use super::replication::Servers;
use super::replies::Asked;

/// What came of it.
#[derive(Debug)]
pub(crate) enum Came {
    Answer {
        result: OperationResult,
        /// The server closed the connections of its clients.
        clients_cut: bool,
    },
    /// The transaction was refused for one of its courtesies; it is sent once more, without that.
    Again,
}

impl Came {
    /// Answered, and nothing done.
    pub(crate) fn nothing() -> Self {
        answer(NOTHING)
    }

    /// That.
    pub(crate) fn done(result: OperationResult) -> Self {
        answer(result)
    }

    /// The same, with a stream that ends there.
    pub(crate) fn ended_at(mut self, offset: Option<u64>) -> Self {
        if let Self::Answer {
            result: OperationResult::Done {
                report: Some(report), ..
            },
            ..
        } = &mut self
        {
            report.master_repl_offset = offset.and_then(|o| i64::try_from(o).ok());
        }
        self
    }

    /// The server says that it is a master.
    pub(crate) fn is_master(&self) -> bool {
        let Self::Answer { result, .. } = self else {
            return false;
        };
        let OperationResult::Done { role, .. } = result else {
            return false;
        };
        matches!(role, Some(RoleReport::Master { .. }))
    }

    /// The same from a replica that has everything, whatever it has.
    pub(crate) fn ahead(self) -> Self {
        match self {
            Self::Answer {
                result:
                    OperationResult::Done {
                        role: Some(RoleReport::Replica { master, link, .. }),
                        report,
                    },
                clients_cut,
            } => {
                let offset = i64::MAX;
                let role = Some(RoleReport::Replica { master, link, offset });
                let result = OperationResult::Done { role, report };
                Self::Answer { result, clients_cut }
            }
            other => other,
        }
    }
}

/// How it is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sending {
    /// Tells orders apart.
    pub(crate) number: u64,
    /// The courtesies that were refused are left out.
    pub(crate) again: bool,
}

fn refused(text: &str) -> Came {
    answer(OperationResult::Refused(text.to_owned()))
}

fn answer(result: OperationResult) -> Came {
    Came::Answer {
        result,
        clients_cut: false,
    }
}

/// What a server showed in the transaction: before it became a replica, or after it became a master.
fn with_receipt(came: Came, snapshot: Option<Box<InstanceReport>>) -> Came {
    match came {
        Came::Answer {
            result: OperationResult::Done { role, .. },
            clients_cut,
        } => Came::Answer {
            result: OperationResult::Done {
                role,
                report: snapshot,
            },
            clients_cut,
        },
        other => other,
    }
}

const NOTHING: OperationResult = OperationResult::Done {
    role: None,
    report: None,
};

impl Servers {
    /// Does it.
    pub(crate) fn operate(&mut self, server: usize, what: &Operation, sending: Sending) -> Came {
        let recheck = what.recheck().filter(|_| !sending.again);
        if let Some(came) = recheck.and_then(|recheck| self.looks_other(server, recheck)) {
            return came;
        }
        if let Some(master) = what.strict_role() {
            return self.change_role_strictly(server, master, sending);
        }
        match what {
            Operation::CutConnections { .. } => answer(NOTHING),
            Operation::PauseWrites { ms, .. } => self.pause_writes(server, *ms),
            Operation::ResumeWrites => {
                if let Some(error) = self.error_to(server, Asked::Pause) {
                    return refused(error);
                }
                self.resume_writes(server);
                answer(NOTHING)
            }
            Operation::KillScript => self.kill_script(server),
            // The core never asks for it by itself, and no disk hangs here.
            Operation::RewriteFile => answer(NOTHING),
            Operation::ReadRole => answer(self.read_role(server)),
            Operation::ReadReplication => answer(self.read_replication(server)),
            Operation::HandOver { to, ms } => self.request_hand_over(server, to, *ms),
            Operation::CallOff => {
                if let Some(process) = self.process_mut(server) {
                    process.handing_over = None;
                }
                answer(self.read_replication(server))
            }
            Operation::Release { demoted } => {
                let is_master = self.process(server).is_some_and(|p| p.is_master());
                if *demoted && is_master {
                    return refused("it is still a master");
                }
                self.transaction(server, None, true, sending)
            }
            Operation::ReadAll => answer(self.read_all(server)),
            Operation::Protect { .. } => self.transaction(server, Some(Some(server)), false, sending),
            Operation::Park { .. } => self.park(server, sending),
            Operation::Unpark { .. } => self.unpark(server),
            Operation::Promote { .. } | Operation::StepUp { .. } => {
                self.transaction(server, Some(None), false, sending)
            }
            Operation::StepDown { .. } => self.step_down(server, sending),
            Operation::TakeBack { master, .. } => match self.number_of(master) {
                Some(master) => self.transaction(server, Some(Some(master)), false, sending),
                None => refused("ERR no such master"),
            },
            Operation::Follow {
                master,
                resume_writes,
                ..
            } => match self.number_of(master) {
                Some(master) => {
                    let before = self.report(server).map(Box::new);
                    with_receipt(
                        self.transaction(server, Some(Some(master)), *resume_writes, sending),
                        before,
                    )
                }
                None => refused("ERR no such master"),
            },
        }
    }

    /// MULTI, SLAVEOF, CLIENT KILL, CLIENT UNPAUSE, INFO, EXEC.
    fn change_role_strictly(&mut self, server: usize, master: Option<&HostPort>, sending: Sending) -> Came {
        if let Some(error) = self.error_to(server, Asked::ReplicaOf) {
            return refused(error);
        }
        self.drop_replicas(server, 0);
        // The model shows a parked server as a replica of itself.
        match master.map(|master| self.number_of(master).unwrap_or(server)) {
            Some(master) => self.follow(server, master, By::Order(sending.number)),
            None => self.no_one(server),
        }
        self.resume_writes(server);
        let report = self.info(server, true).map(InstanceReport::parse);
        Came::Answer {
            result: OperationResult::Done {
                role: report.as_ref().and_then(role_of),
                report: report.map(Box::new),
            },
            clients_cut: true,
        }
    }

    fn kill_script(&mut self, server: usize) -> Came {
        if let Some(error) = self.error_to(server, Asked::ScriptKill) {
            return refused(error);
        }
        let now = self.now;
        if let Some(process) = self.process_mut(server) {
            // When it ended still counts.
            process.busy_until = now;
        }
        answer(NOTHING)
    }

    /// INFO, before a server is told to follow. `None` = it is what was recheck.
    fn looks_other(&self, server: usize, recheck: &Recheck) -> Option<Came> {
        match self.read_all(server) {
            OperationResult::Done {
                report: Some(report), ..
            } => recheck
                .judge(&report)
                .err()
                .map(|unfit| answer(OperationResult::Unfit(unfit))),
            other => Some(answer(other)),
        }
    }

    /// MULTI, CLIENT KILL TYPE normal, INFO, SLAVEOF, EXEC, ROLE. The file is not rewritten.
    fn step_down(&mut self, server: usize, sending: Sending) -> Came {
        if let Some(error) = self.error_to(server, Asked::ReplicaOf) {
            return refused(error);
        }
        let before = self
            .info(server, true)
            .map(|text| Box::new(InstanceReport::parse(text)));
        self.follow(server, server, By::Order(sending.number));
        let result = match self.read_role(server) {
            OperationResult::Done { role, .. } => OperationResult::Done { role, report: before },
            other => other,
        };
        Came::Answer {
            result,
            clients_cut: true,
        }
    }

    /// MULTI, INFO replication, SLAVEOF the parking address, CLIENT KILL, EXEC, ROLE.
    fn park(&mut self, server: usize, sending: Sending) -> Came {
        if let Some(error) = self.error_to(server, Asked::ReplicaOf) {
            return refused(error);
        }
        let before = self.report(server).map(Box::new);
        self.drop_replicas(server, 0);
        self.follow(server, server, By::Order(sending.number));
        let result = self.read_role(server);
        with_receipt(
            Came::Answer {
                result,
                clients_cut: true,
            },
            before,
        )
    }

    /// MULTI, SLAVEOF NO ONE, INFO replication, CLIENT KILL TYPE normal, EXEC, ROLE.
    fn unpark(&mut self, server: usize) -> Came {
        if let Some(error) = self.error_to(server, Asked::ReplicaOf) {
            return refused(error);
        }
        self.no_one(server);
        let came = Came::Answer {
            result: self.read_role(server),
            clients_cut: true,
        };
        with_receipt(came, self.report(server).map(Box::new))
    }

    fn pause_writes(&mut self, server: usize, ms: u64) -> Came {
        if let Some(error) = self.error_to(server, Asked::Pause) {
            return refused(error);
        }
        self.pause(server, ms);
        answer(match self.info(server, true).map(InstanceReport::parse) {
            Some(report) => OperationResult::Done {
                role: None,
                report: Some(Box::new(report)),
            },
            None => NOTHING,
        })
    }

    fn pause(&mut self, server: usize, ms: u64) {
        let now = self.now;
        if let Some(process) = self.process_mut(server) {
            if process.paused_until <= now {
                process.paused_since = now;
            }
            process.paused_until = process.paused_until.max(now + ms);
        }
    }

    pub(crate) fn resume_writes(&mut self, server: usize) {
        if let Some(process) = self.process_mut(server) {
            process.paused_until = 0;
        }
    }

    fn report(&self, server: usize) -> Option<InstanceReport> {
        self.info(server, false).map(InstanceReport::parse)
    }

    fn read_role(&self, server: usize) -> OperationResult {
        match (self.error_to(server, Asked::Role), self.role(server)) {
            (None, Some(role)) => OperationResult::Done {
                role: Some(role),
                report: None,
            },
            _ => self.read_replication(server),
        }
    }

    fn read_all(&self, server: usize) -> OperationResult {
        if let Some(error) = self.error_to(server, Asked::Info) {
            return OperationResult::Refused(error.to_owned());
        }
        OperationResult::Done {
            role: None,
            report: self
                .info(server, true)
                .map(|text| Box::new(InstanceReport::parse(text))),
        }
    }

    pub(crate) fn read_replication(&self, server: usize) -> OperationResult {
        if let Some(error) = self.error_to(server, Asked::Info) {
            return OperationResult::Refused(error.to_owned());
        }
        let report = self.report(server);
        OperationResult::Done {
            role: report.as_ref().and_then(role_of),
            report: report.map(Box::new),
        }
    }

    fn request_hand_over(&mut self, server: usize, to: &HostPort, ms: u64) -> Came {
        if let Some(error) = self.error_to(server, Asked::Failover) {
            return refused(error);
        }
        let target = self
            .number_of(to)
            .filter(|to| self.attached(server).any(|r| r == *to));
        if !self.process(server).is_some_and(|p| p.is_master()) {
            return refused("ERR FAILOVER is not valid when server is a replica.");
        }
        if self.error_to(server, Asked::Pause).is_none() {
            self.pause(server, ms);
        }
        let Some(target) = target else {
            return refused("ERR FAILOVER target HOST and PORT is not a replica.");
        };
        let until = self.now + ms;
        if let Some(process) = self.process_mut(server) {
            process.handing_over = Some(HandingOver { to: target, until });
        }
        Came::Answer {
            result: self.read_replication(server),
            clients_cut: true,
        }
    }

    /// MULTI, the order, CLIENT KILL, perhaps CLIENT UNPAUSE and CONFIG REWRITE, EXEC, ROLE.
    fn transaction(
        &mut self,
        server: usize,
        order: Option<Option<usize>>,
        resume: bool,
        sending: Sending,
    ) -> Came {
        let busy = self.error_to(server, Asked::ReplicaOf);
        if let Some(error) = busy {
            if order.is_some() {
                return refused(error);
            }
        }
        // Redis refuses REPLICAOF during a FAILOVER; the node then sends FAILOVER ABORT.
        if order.is_some()
            && self
                .process_mut(server)
                .is_some_and(|p| p.handing_over.take().is_some())
        {
            return refused("ERR REPLICAOF not allowed while failing over.");
        }
        let denied = self.list[server].settings.denied;
        let may_not = denied.config || denied.kill || resume && denied.pause;
        if may_not && !sending.again {
            return Came::Again;
        }
        match order {
            Some(Some(master)) => self.follow(server, master, By::Order(sending.number)),
            Some(None) => self.no_one(server),
            None => {}
        }
        if !denied.config {
            self.rewrite_config(server);
        }
        if resume && !denied.pause {
            self.resume_writes(server);
        }
        let came = Came::Answer {
            result: self.read_role(server),
            clients_cut: !denied.kill,
        };
        match order {
            Some(None) => with_receipt(came, self.report(server).map(Box::new)),
            _ => came,
        }
    }
}

/// The role that INFO tells.
fn role_of(report: &InstanceReport) -> Option<RoleReport> {
    Some(match report.role? {
        ReportedRole::Master => RoleReport::Master {
            offset: report.master_repl_offset.unwrap_or(0),
            replicas: report.replicas.iter().map(|r| (r.clone(), 0)).collect(),
        },
        ReportedRole::Replica => RoleReport::Replica {
            master: report.master()?,
            link: match (report.master_sync_in_progress, report.master_link_up) {
                (Some(true), _) => ReplicaLink::Sync,
                (_, Some(true)) => ReplicaLink::Connected,
                _ => ReplicaLink::Connect,
            },
            offset: report.slave_repl_offset.unwrap_or(-1),
        },
    })
}
