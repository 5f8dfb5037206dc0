//! The look at a server before an order: only what was chosen is promoted, and only what was judged is made a replica. A process that
//! is started again has another connection, so what INFO shows here still holds for the order behind it.
//!
//! In a planned failover clients wait for each round trip, so both servers are looked at before the pause begins.

use std::time::Duration;

use sentinel_core::operation::{Condition, LEASE_MS, Operation, OperationResult};
use sentinel_proto::info::InstanceReport;

use super::connect::Connection;
use super::link::LinkSettings;
use super::operate::read_all;
use crate::clock::Moment;

/// What is this old is as good as asked for right before an order.
pub(super) const AT_ONCE: Duration = Duration::from_millis(LEASE_MS / 2);

/// What a server showed on this connection.
#[derive(Debug)]
pub(super) struct Ahead {
    snapshot: Box<InstanceReport>,
    /// Afterwards it only says which process that is.
    fresh_until: Moment,
}

/// Looks now, for an order that is to come. Where nothing comes of it, that order looks by itself.
pub(super) async fn prefetch_info(connection: &mut Connection, settings: &LinkSettings) {
    let fresh_until = Moment::now().plus(AT_ONCE);
    connection.ahead = match read_all(&mut connection.commands, settings).await {
        Ok(OperationResult::Done { report, .. }) => report.map(|snapshot| Ahead {
            snapshot,
            fresh_until,
        }),
        _ => None,
    };
}

/// An error is what the operation comes to instead.
pub(super) async fn look(
    connection: &mut Connection,
    settings: &LinkSettings,
    what: &Operation,
) -> Result<(), OperationResult> {
    let Some(recheck) = what.recheck() else {
        return Ok(());
    };
    let holds = |ahead: &&Ahead| recheck.condition == Condition::None || ahead.fresh_until.is_to_come();
    if let Some(ahead) = connection.ahead.as_ref().filter(holds) {
        return recheck.judge(&ahead.snapshot).map_err(OperationResult::Unfit);
    }
    let snapshot = read_all(&mut connection.commands, settings).await;
    match snapshot.unwrap_or_else(|error| OperationResult::Unanswered(error.to_string())) {
        OperationResult::Done {
            report: Some(report), ..
        } => recheck.judge(&report).map_err(OperationResult::Unfit),
        // Without the right to INFO there is nothing to be judged.
        OperationResult::Refused(error)
            if error.starts_with("NOPERM") && recheck.condition != Condition::Strict =>
        {
            Ok(())
        }
        other => Err(other),
    }
}
