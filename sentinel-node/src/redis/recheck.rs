//! Rechecks a server with `INFO` just before its role is changed, to ensure that it is still the server that the decision was
//! based on. A restart would break the connection, so the command that follows reaches the same process.
//!
//! In a planned failover, paused clients wait for every round trip, so both servers' `INFO` is prefetched before the pause.

use std::time::Duration;

use sentinel_core::operation::{Condition, LEASE_MS, Operation, OperationResult};
use sentinel_proto::info::InstanceReport;

use super::connect::Connection;
use super::link::LinkSettings;
use super::operate::read_all;
use crate::clock::Moment;

/// A recheck or lease up to this old counts as obtained immediately before the command.
pub(super) const FRESH_FOR: Duration = Duration::from_millis(LEASE_MS / 2);

/// An `INFO` reply that was prefetched on this connection.
#[derive(Debug)]
pub(super) struct Prefetched {
    snapshot: Box<InstanceReport>,
    /// After this, the reply serves only to identify the process.
    fresh_until: Moment,
}

/// Fetches `INFO` for an upcoming command. If that fails, the command fetches its own.
pub(super) async fn prefetch_info(connection: &mut Connection, settings: &LinkSettings) {
    let fresh_until = Moment::now().plus(FRESH_FOR);
    connection.prefetched = match read_all(&mut connection.commands, settings).await {
        Ok(OperationResult::Done { report, .. }) => report.map(|snapshot| Prefetched {
            snapshot,
            fresh_until,
        }),
        _ => None,
    };
}

/// Runs the operation's recheck. An error becomes the result of the operation.
pub(super) async fn run_recheck(
    connection: &mut Connection,
    settings: &LinkSettings,
    operation: &Operation,
) -> Result<(), OperationResult> {
    let Some(recheck) = operation.recheck() else {
        return Ok(());
    };
    let is_usable =
        |prefetched: &&Prefetched| recheck.condition == Condition::None || prefetched.fresh_until.is_future();
    if let Some(prefetched) = connection.prefetched.as_ref().filter(is_usable) {
        return recheck
            .check(&prefetched.snapshot)
            .map_err(OperationResult::Unfit);
    }
    let result = read_all(&mut connection.commands, settings).await;
    match result.unwrap_or_else(|error| OperationResult::Unanswered(error.to_string())) {
        OperationResult::Done {
            report: Some(report), ..
        } => recheck.check(&report).map_err(OperationResult::Unfit),
        // The recheck is skipped if the user may not run INFO, except for a strict (`durability sync`) change.
        OperationResult::Refused(error)
            if error.starts_with("NOPERM") && recheck.condition != Condition::Strict =>
        {
            Ok(())
        }
        other => Err(other),
    }
}
