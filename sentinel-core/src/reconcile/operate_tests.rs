//! Implements each operation on the model Redis servers that the reconciler's tests use.

use sentinel_proto::role::{ReplicaLink, RoleReport};

use super::*;

impl World {
    pub(super) fn operate(
        &mut self,
        instance: &HostPort,
        operation: &Operation,
        guard: &Guard,
    ) -> OperationResult {
        if let Some(fault) = self.before {
            fault(self, instance, operation);
        }
        if !guard.holds(&self.state) {
            return OperationResult::Denied("stale".into());
        }
        let server = self.servers.get_mut(instance).unwrap();
        if !server.up {
            let _ = writeln!(self.transcript, "  {instance} unreachable");
            return OperationResult::Unreachable("down".into());
        }
        let refusal = server.refuses.filter(|_| is_role_change(operation));
        if let Some(error) = refusal {
            let _ = writeln!(self.transcript, "  {instance} refuses");
            return OperationResult::Refused(error.into());
        }
        let text = match self.execute(instance, operation) {
            Ok(text) => text,
            Err(result) => return result,
        };
        let _ = writeln!(self.transcript, "  {instance} {text}");
        self.servers[instance].answer(operation)
    }

    /// Runs an operation and returns its transcript line, or `Err` with a reply to give directly.
    fn execute(&mut self, instance: &HostPort, operation: &Operation) -> Result<String, OperationResult> {
        let server = self.servers.get_mut(instance).unwrap();
        Ok(match operation {
            Operation::Freeze { .. } | Operation::ParkSource { .. } => {
                unreachable!("these tests set nothing aside")
            }
            Operation::Promote { recheck, .. } => {
                if let Err(unfit) = recheck.check(&server.info()) {
                    let _ = writeln!(self.transcript, "  {instance} is not promoted: {}", unfit.name());
                    return Err(OperationResult::Unfit(unfit));
                }
                // Only the failover leader may promote, and only the replica of a committed choice.
                let plan = self.state.groups[&name()].plan.as_deref().expect("an open plan");
                assert_eq!(plan.failover_leader, ME);
                assert_eq!(
                    plan.phase,
                    Phase::Chosen {
                        replica: instance.clone()
                    }
                );
                server.follows = None;
                "SLAVEOF NO ONE".to_owned()
            }
            Operation::Follow {
                master,
                resume_writes,
                ..
            } => {
                server.follows = Some(master.clone());
                server.paused &= !resume_writes;
                format!("SLAVEOF {} {}", master.host, master.port)
            }
            Operation::CloseClients => "CLIENT KILL TYPE normal".to_owned(),
            Operation::ConfirmMaster => unreachable!("no sentinel is cut off"),
            Operation::ReadWriteFence | Operation::SetWriteFence(_) | Operation::RemoveWriteFence => {
                unreachable!("the option is off")
            }
            Operation::PauseWrites { .. } => {
                server.paused = true;
                "CLIENT PAUSE".to_owned()
            }
            Operation::RewriteFile => "CONFIG REWRITE".to_owned(),
            Operation::KillScript => "SCRIPT KILL".to_owned(),
            Operation::ResumeWrites => {
                server.paused = false;
                "CLIENT UNPAUSE".to_owned()
            }
            Operation::ReadRole => "ROLE".to_owned(),
            // Omitted from the transcript, because it only repeats what the probes report.
            Operation::ReadAll => return Err(server.answer(operation)),
            Operation::ReadReplication => "INFO".to_owned(),
            Operation::StepDown { .. } => {
                server.follows = Some(instance.clone());
                "steps down".to_owned()
            }
            Operation::StepUp { .. } => {
                server.follows = None;
                "steps up".to_owned()
            }
            Operation::Park { .. } | Operation::Protect { .. } => {
                server.follows = Some(instance.clone());
                "is parked".to_owned()
            }
            Operation::Unpark { .. } => {
                server.follows = None;
                "is released".to_owned()
            }
            Operation::TakeBack { master, .. } => {
                server.follows = Some(master.clone());
                format!("SLAVEOF {} {} again", master.host, master.port)
            }
            Operation::CutConnections { of } => format!("CLIENT KILL of {}", of.short()),
        })
    }
}

impl Server {
    /// The server's reply to an operation.
    pub(super) fn answer(&self, operation: &Operation) -> OperationResult {
        if self.is_mute {
            return OperationResult::Unanswered("no answer in time".into());
        }
        let by_role = matches!(
            operation,
            Operation::ReadRole | Operation::Follow { .. } | Operation::StepUp { .. }
        );
        OperationResult::Done {
            role: Some(role(self)),
            report: (!by_role).then(|| Box::new(self.info())),
        }
    }

    pub(super) fn info(&self) -> InstanceReport {
        InstanceReport {
            role: Some(match self.follows {
                None => ReportedRole::Master,
                Some(_) => ReportedRole::Replica,
            }),
            master_repl_offset: Some(self.offset),
            run_id: Some(self.run_id.clone().into()),
            slave_priority: Some(i64::from(self.unseen_priority.unwrap_or(self.priority))),
            keys: Some(self.keys),
            replid: self.replid.map(Into::into),
            replid2: self.former.map(|(id, _)| id.into()),
            second_repl_offset: self.former.map(|(_, offset)| offset),
            ..InstanceReport::default()
        }
    }
}

fn is_role_change(operation: &Operation) -> bool {
    use Operation::{Follow, Promote};
    matches!(operation, Promote { .. } | Follow { .. })
}

pub(super) fn is_promotion(operation: &Operation) -> bool {
    matches!(operation, Operation::Promote { .. })
}

pub(super) fn role(server: &Server) -> RoleReport {
    match &server.follows {
        None => RoleReport::Master {
            offset: server.offset,
            replicas: vec![],
        },
        Some(master) => RoleReport::Replica {
            master: master.clone(),
            link: ReplicaLink::Connected,
            offset: server.offset,
        },
    }
}
