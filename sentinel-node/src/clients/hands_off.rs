//! `SENTINEL PAUSE` and `RESUME`: while somebody works on the servers of a master, the sentinels observe and answer, and give no order.
//!
//! A pause is in the log, see [`sentinel_core::standstill::BY_OPERATOR`]: it holds for all sentinels, and outlives them. A failover
//! that is under way is not stopped half-way: the pause is refused.

use sentinel_core::replicated::{Command, Rejection, Signature};
use sentinel_core::standstill::BY_OPERATOR;
use sentinel_proto::MasterName;
use sentinel_proto::reply::members::gid_text;

use crate::write::control::ControlError;

use super::context::Context;

/// Pauses these masters, or ends that. All are tried; the first error is told.
pub(crate) async fn run(
    context: &Context,
    by: Signature,
    names: Vec<MasterName>,
    on: bool,
) -> Result<(), ControlError> {
    let mut result = Ok(());
    for name in names {
        let done = match on {
            true => pause(context, &by, name).await,
            false => resume(context, &by, name).await,
        };
        result = result.and(done);
    }
    result
}

async fn pause(context: &Context, by: &Signature, master: MasterName) -> Result<(), ControlError> {
    if fails_over(context, &master)? {
        return Err(ControlError::InProgress);
    }
    if let Some(other) = suspended(context, &master) {
        return match other {
            BY_OPERATOR => Ok(()),
            _ => Err(for_another_group(&master, other)),
        };
    }
    let suspend = Command::Suspend {
        master: master.clone(),
        other: BY_OPERATOR,
    };
    context.control.change(by.clone(), suspend.into()).await?;
    // One may have been opened meanwhile.
    if fails_over(context, &master)? {
        context
            .control
            .change(by.clone(), Command::Resume { master }.into())
            .await?;
        return Err(ControlError::InProgress);
    }
    Ok(())
}

async fn resume(context: &Context, by: &Signature, master: MasterName) -> Result<(), ControlError> {
    match suspended(context, &master) {
        None => Ok(()),
        Some(BY_OPERATOR) => {
            context
                .control
                .change(by.clone(), Command::Resume { master }.into())
                .await
        }
        Some(other) => Err(for_another_group(&master, other)),
    }
}

fn fails_over(context: &Context, master: &MasterName) -> Result<bool, ControlError> {
    let state = context.view.state.load();
    // Removed since it was looked up.
    let group = state
        .groups
        .get(master)
        .ok_or(ControlError::Rejected(Rejection::NoSuchMaster))?;
    Ok(group.plan.is_some())
}

fn suspended(context: &Context, master: &MasterName) -> Option<u64> {
    let state = context.view.state.load();
    state.membership.suspended.get(master).copied()
}

fn for_another_group(master: &MasterName, other: u64) -> ControlError {
    ControlError::Refused(format!(
        "{master} is suspended because sentinel cluster {} manages it: run SENTINEL RAFT RESUME {master} \
         to continue",
        gid_text(other)
    ))
}
