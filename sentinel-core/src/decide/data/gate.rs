//! Builds every operation that sends `REPLICAOF`, and refuses those that the data rules (see the parent module) forbid.
//!
//! Each one carries a [`Recheck`]. The node evaluates it against `INFO` on the connection that sends the command, so a
//! server that restarted or changed since the decision is not touched. The exception is a promotion target that an operator
//! named: another process or history is accepted there if it is a copy of the recorded master process.

use sentinel_proto::HostPort;

use super::GroupView;
use super::protection::{Overwrite, is_manually_promoted, overwrite};
use super::unrelated::is_unrelated;
use crate::commit::PlanCause;
use crate::model::durability::{Ledger, Receipt};
use crate::model::instance::{ReportedRole, ServerSnapshot};
use crate::operation::{Condition, Operation, Recheck};

/// A role change that the failover logic asks for. [`Operation`] describes the purpose of each.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RoleChange<'a> {
    Promote {
        /// The server as it was when it was chosen.
        chosen: Option<&'a ServerSnapshot>,
        is_disk_tested: bool,
    },
    Follow {
        /// It is the old master of a planned failover, and its clients are waiting.
        resume_writes: bool,
    },
    /// Under `durability sync`: promotes the parked process that reported this position.
    PromoteParked(&'a Receipt),
    TakeBack,
    StepDown {
        /// It has accepted `CLIENT PAUSE WRITE`.
        is_paused: bool,
    },
    StepUp,
    Park,
    /// Parks a replica whose link is down.
    Detach,
    Unpark,
    Protect,
    /// Pauses a server for this long, and makes it a master, so that it can be copied.
    Freeze {
        ms: u64,
    },
    /// Parks a server that is sending its snapshot.
    ParkSource,
}

/// The operation for a role change; `None` if the rules forbid it now.
pub(crate) fn build_operation(
    view: &GroupView<'_>,
    server: &HostPort,
    change: RoleChange<'_>,
) -> Option<Operation> {
    let is_for_copy = matches!(change, RoleChange::Freeze { .. } | RoleChange::ParkSource);
    if let Some(ledger) = view.group.ledger.as_ref().filter(|_| !is_for_copy) {
        return build_sync_operation(view, ledger, server, change);
    }
    let cause = view.group.plan.as_deref().map(|plan| &plan.cause);
    let accepts_loss = cause == Some(&PlanCause::Named { accept_loss: true });
    let snapshot = view.last_snapshot(server);
    let recheck = |snapshot: Option<&ServerSnapshot>, condition| {
        let run_id = snapshot.map(|s| s.run_id.clone()).filter(|id| !id.is_empty());
        Box::new(Recheck { run_id, condition })
    };
    let same_process = || recheck(snapshot, Condition::None);
    let unchanged = || recheck(snapshot, overwrite_condition(view, server));
    let master = view.group.address.clone();
    is_allowed(view, server, change, accepts_loss).then(|| match change {
        RoleChange::Promote {
            chosen,
            is_disk_tested,
        } => {
            let chosen = chosen.or(snapshot);
            Operation::Promote {
                recheck: recheck(chosen, promotable(view, chosen, accepts_loss)),
                is_disk_tested,
            }
        }
        RoleChange::Follow { resume_writes } => Operation::Follow {
            master,
            resume_writes,
            recheck: unchanged(),
        },
        RoleChange::TakeBack => Operation::TakeBack {
            master,
            recheck: unchanged(),
        },
        RoleChange::StepDown { is_paused } => Operation::StepDown {
            is_paused,
            recheck: same_process(),
        },
        RoleChange::StepUp => Operation::StepUp {
            recheck: same_process(),
        },
        RoleChange::Park => Operation::Park {
            recheck: same_process(),
        },
        RoleChange::Detach => Operation::Park {
            recheck: recheck(snapshot, Condition::Unlinked),
        },
        RoleChange::Unpark | RoleChange::PromoteParked(_) => Operation::Unpark {
            recheck: same_process(),
        },
        RoleChange::Protect => Operation::Protect {
            recheck: same_process(),
        },
        RoleChange::Freeze { ms } => Operation::Freeze {
            ms,
            recheck: same_process(),
        },
        RoleChange::ParkSource => Operation::ParkSource {
            recheck: same_process(),
        },
    })
}

/// What must still be true of the chosen replica when it is promoted.
fn promotable(view: &GroupView<'_>, chosen: Option<&ServerSnapshot>, accepts_loss: bool) -> Condition {
    let cause = view.group.plan.as_deref().map(|plan| &plan.cause);
    let is_named = matches!(cause, Some(PlanCause::Named { .. }));
    Condition::Promotable {
        id: chosen.map(|chosen| chosen.id.clone()).filter(|id| !id.is_empty()),
        master_id: view
            .recorded_master_id()
            .filter(|id| is_named && !id.is_empty())
            .cloned(),
        had_data: !accepts_loss && chosen.is_some_and(|chosen| !chosen.is_empty),
        is_named,
    }
}

fn is_allowed(view: &GroupView<'_>, server: &HostPort, change: RoleChange<'_>, accepts_loss: bool) -> bool {
    match change {
        RoleChange::Promote { .. } if accepts_loss => true,
        // A planned failover has compared the two servers itself, and cannot wait for their monitors to reconnect.
        RoleChange::Follow { resume_writes: true } => {
            matches!(overwrite(view, server), Overwrite::Allowed | Overwrite::Wait)
        }
        RoleChange::Follow { .. } | RoleChange::TakeBack => overwrite(view, server) == Overwrite::Allowed,
        _ => !is_unrelated(view, server),
    }
}

/// Under `durability sync`: only the committed choice is promoted, and only processes in the ledger become replicas.
fn build_sync_operation(
    view: &GroupView<'_>,
    ledger: &Ledger,
    server: &HostPort,
    change: RoleChange<'_>,
) -> Option<Operation> {
    let group = view.group;
    let recheck_of = |run_id: &str| {
        Box::new(Recheck {
            run_id: Some(run_id.into()),
            condition: Condition::Strict,
        })
    };
    match change {
        RoleChange::PromoteParked(receipt)
            if ledger.may_promote(group.plan.as_ref()?.failover_epoch, server, receipt) =>
        {
            let recheck = recheck_of(&receipt.run_id);
            Some(if *server == group.address {
                Operation::Unpark { recheck }
            } else {
                Operation::Promote {
                    recheck,
                    is_disk_tested: false,
                }
            })
        }
        RoleChange::Follow { .. } if !group.is_replacing_master() => Some(Operation::Follow {
            master: group.address.clone(),
            resume_writes: false,
            recheck: recheck_of(ledger.replicas.get(server)?.run_id.as_ref()?),
        }),
        RoleChange::Park => {
            let snapshot = view.last_snapshot(server)?;
            let is_chosen = ledger.chosen.as_ref().is_some_and(|(_, chosen)| chosen == server);
            let is_alias = snapshot.run_id == ledger.master && *server != group.address && !is_chosen;
            (!is_alias && !is_unrelated(view, server)).then(|| Operation::Park {
                recheck: recheck_of(&snapshot.run_id),
            })
        }
        _ => None,
    }
}

/// What must still hold for the server to need no protection (rule 4).
fn overwrite_condition(view: &GroupView<'_>, server: &HostPort) -> Condition {
    match view.last_snapshot(server).filter(|_| !view.are_rules_off()) {
        Some(snapshot) if snapshot.role == ReportedRole::Replica => Condition::Replica,
        Some(snapshot) if is_manually_promoted(view, server) && !snapshot.is_written() => {
            Condition::Unwritten(snapshot.change)
        }
        _ => Condition::None,
    }
}
