//! Executes an operation's Redis commands on a model server, and interprets the replies as `sentinel-node` does.

use sentinel_core::operation::{Operation, OperationResult, Recheck, RedisCommand};
use sentinel_proto::info::InstanceReport;
use sentinel_proto::role::RoleReport;

use super::redis::SetBy;
use super::replication::Servers;
use super::replies::CommandClass;

/// The outcome of one attempt at an operation.
#[derive(Debug)]
pub(crate) enum AttemptOutcome {
    Answer {
        result: OperationResult,
        /// The server closed the connections of its clients.
        clients_cut: bool,
    },
    /// An optional command was refused, so the transaction must be resent without it.
    Retry,
}

impl AttemptOutcome {
    /// A success without a role or report.
    pub(crate) fn nothing() -> Self {
        answer(NOTHING)
    }

    /// A result that leaves the server's clients connected.
    pub(crate) fn done(result: OperationResult) -> Self {
        answer(result)
    }

    /// Replaces the reported `master_repl_offset`, for a mutation.
    pub(crate) fn with_master_offset(mut self, offset: Option<u64>) -> Self {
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

    /// Whether the server reported the master role.
    pub(crate) fn is_master(&self) -> bool {
        let Self::Answer { result, .. } = self else {
            return false;
        };
        let OperationResult::Done { role, .. } = result else {
            return false;
        };
        matches!(role, Some(RoleReport::Master { .. }))
    }

    /// Makes a replica report the highest possible offset, for a mutation.
    pub(crate) fn with_max_offset(mut self) -> Self {
        if let Self::Answer {
            result:
                OperationResult::Done {
                    role: Some(RoleReport::Replica { offset, .. }),
                    ..
                },
            ..
        } = &mut self
        {
            *offset = i64::MAX;
        }
        self
    }

    /// Alters the `INFO` in the reply.
    pub(crate) fn with_report(mut self, alter: impl FnOnce(&mut InstanceReport)) -> Self {
        if let Self::Answer {
            result: OperationResult::Done {
                report: Some(report), ..
            },
            ..
        } = &mut self
        {
            alter(report);
        }
        self
    }
}

/// One attempt at an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// A unique ID.
    pub(crate) number: u64,
    /// Whether this is the second attempt, which omits the refused optional commands.
    pub(crate) is_retry: bool,
}

fn refused(text: &str) -> AttemptOutcome {
    answer(OperationResult::Refused(text.to_owned()))
}

fn answer(result: OperationResult) -> AttemptOutcome {
    AttemptOutcome::Answer {
        result,
        clients_cut: false,
    }
}

const NOTHING: OperationResult = OperationResult::Done {
    role: None,
    report: None,
};

impl Servers {
    pub(crate) fn operate(
        &mut self,
        server: usize,
        operation: &Operation,
        sending: Attempt,
    ) -> AttemptOutcome {
        let recheck = operation.recheck().filter(|_| !sending.is_retry);
        if let Some(attempt) = recheck.and_then(|recheck| self.failed_recheck(server, recheck)) {
            return attempt;
        }
        match operation {
            Operation::ReadRole => return answer(self.read_role(server)),
            Operation::ReadReplication => return answer(self.read_replication(server)),
            _ => {}
        }
        let commands = match self.accepted(server, operation, sending) {
            Ok(commands) => commands,
            Err(attempt) => return attempt,
        };
        let mut report = None;
        for command in &commands {
            if command.is_report() {
                let text = self.info(server, *command == RedisCommand::Info);
                report = text.map(|text| Box::new(InstanceReport::parse(text)));
            } else if let Err(error) = self.apply(server, *command, sending) {
                return refused(error);
            }
        }
        let (now, may_rewrite) = (self.now, !self.list[server].settings.denied.config);
        if let Some(ms) = operation.rewrite_after_ms().filter(|_| may_rewrite)
            && let Some(process) = self.process_mut(server)
        {
            process.rewrite_at = Some(now + ms);
        }
        AttemptOutcome::Answer {
            result: self.result_of(server, operation, report),
            clients_cut: commands.contains(&RedisCommand::KillClients),
        }
    }

    /// The operation's commands, without the optional ones that the user may not run.
    fn accepted<'a>(
        &self,
        server: usize,
        operation: &'a Operation,
        sending: Attempt,
    ) -> Result<Vec<RedisCommand<'a>>, AttemptOutcome> {
        let is_lenient = operation.is_transaction() && operation.sync_role_change().is_none();
        let is_optional = |command: RedisCommand<'_>| is_lenient && !command.is_required();
        let mut commands = operation.commands();
        let mut required = commands.iter().filter(|command| !is_optional(**command));
        if let Some(error) = required.find_map(|command| self.refusal(server, *command)) {
            return Err(refused(error));
        }
        let count = commands.len();
        commands.retain(|command| self.refusal(server, *command).is_none());
        match commands.len() < count && !sending.is_retry {
            true => Err(AttemptOutcome::Retry),
            false => Ok(commands),
        }
    }

    fn refusal(&self, server: usize, command: RedisCommand<'_>) -> Option<&'static str> {
        use RedisCommand::*;
        let denied = self.list[server].settings.denied;
        let class = match command {
            KillClients | KillSubscribers | KillReplicas => return denied.kill.then_some("NOPERM"),
            RewriteConfig | MinReplicas(_) => return denied.config.then_some("NOPERM"),
            AbortFailover | PauseAll(_) => return None,
            ReplicaOf(_) => CommandClass::ReplicaOf,
            Info | InfoReplication => CommandClass::Info,
            Role => CommandClass::Role,
            Pause(_) | Unpause => CommandClass::Pause,
            KillScript => CommandClass::ScriptKill,
        };
        self.error_for(server, class)
    }

    fn apply(
        &mut self,
        server: usize,
        command: RedisCommand<'_>,
        sending: Attempt,
    ) -> Result<(), &'static str> {
        use RedisCommand::*;
        let now = self.now;
        let Some(process) = self.process_mut(server) else {
            return Ok(());
        };
        match command {
            ReplicaOf(None) => self.promote(server),
            ReplicaOf(Some(master)) => {
                // The model represents a parked server as a replica of itself.
                let master = self.number_of(master).unwrap_or(server);
                self.follow(server, master, SetBy::Sentinel(sending.number));
            }
            KillReplicas => self.drop_replicas(server, 0),
            Pause(ms) => self.pause(server, ms),
            Unpause => self.resume_writes(server),
            RewriteConfig => self.rewrite_config(server),
            KillScript => process.busy_until = now,
            MinReplicas(count) => process.min_replicas = count.into(),
            // The model's replicas keep their connections to a master that steps down, so they need no time to catch up.
            PauseAll(_) => {}
            // The model has no `FAILOVER` command.
            AbortFailover => {}
            // The caller reads reports and closes clients.
            Info | InfoReplication | Role | KillClients | KillSubscribers => {}
        }
        Ok(())
    }

    fn result_of(
        &self,
        server: usize,
        operation: &Operation,
        report: Option<Box<InstanceReport>>,
    ) -> OperationResult {
        let role = match operation {
            _ if operation.sync_role_change().is_some() => report.as_deref().and_then(RoleReport::from_info),
            _ if operation.is_transaction() => match self.read_role(server) {
                OperationResult::Done { role, .. } => role,
                other => return other,
            },
            _ => None,
        };
        OperationResult::Done { role, report }
    }

    /// Rechecks the server's INFO before a role change. Returns `None` if the operation may proceed.
    fn failed_recheck(&self, server: usize, recheck: &Recheck) -> Option<AttemptOutcome> {
        match self.read_all(server) {
            OperationResult::Done {
                report: Some(report), ..
            } => recheck
                .check(&report)
                .err()
                .map(|unfit| answer(OperationResult::Unfit(unfit))),
            other => Some(answer(other)),
        }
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
            (process.paused_until, process.fenced_until) = (0, 0);
        }
    }

    fn report(&self, server: usize) -> Option<InstanceReport> {
        self.info(server, false).map(InstanceReport::parse)
    }

    fn read_role(&self, server: usize) -> OperationResult {
        match (self.error_for(server, CommandClass::Role), self.role(server)) {
            (None, Some(role)) => OperationResult::Done {
                role: Some(role),
                report: None,
            },
            _ => self.read_replication(server),
        }
    }

    fn read_all(&self, server: usize) -> OperationResult {
        if let Some(error) = self.error_for(server, CommandClass::Info) {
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
        if let Some(error) = self.error_for(server, CommandClass::Info) {
            return OperationResult::Refused(error.to_owned());
        }
        let report = self.report(server);
        OperationResult::Done {
            role: report.as_ref().and_then(RoleReport::from_info),
            report: report.map(Box::new),
        }
    }
}
