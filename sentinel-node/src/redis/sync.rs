//! Role changes under `durability sync`; see [`sentinel_core::operation::Operation::strict_role`].

use redis::Value;
use sentinel_core::operation::OperationResult;
use sentinel_proto::HostPort;
use sentinel_proto::info::InstanceReport;

use super::channel::Channel;
use super::link::LinkSettings;
use super::operate::{AWAY, Answer, REPLICAS_AWAY, UNPAUSE, first_error_text, transact};
use super::reply;

/// Makes the server a replica of `master`, or a master. No part is optional.
///
/// The report is read after the kills and must show the new role. So it is a valid receipt even from a Redis 7.0 that is over
/// `maxmemory` and takes the commands only without `MULTI`.
pub(super) async fn change_role(
    commands: &mut Channel,
    settings: &LinkSettings,
    master: Option<&HostPort>,
) -> Answer {
    let (host, port) = master.map_or(("NO", "ONE".to_owned()), |master| {
        (&master.host, master.port.to_string())
    });
    let parts: [&[&str]; 6] = [
        &["SLAVEOF", host, &port],
        AWAY[0],
        AWAY[1],
        REPLICAS_AWAY,
        UNPAUSE,
        &["INFO"],
    ];
    let mut replies = transact(commands, settings, &parts).await?;
    replies.pop();
    let results = match replies.last() {
        Some(Value::Array(results)) => results,
        _ => &replies,
    };
    if let Some(error) = first_error_text(results) {
        return Ok(OperationResult::Refused(error));
    }
    let report = results.last().and_then(reply::text).map(InstanceReport::parse);
    Ok(match report.filter(|report| report.master().as_ref() == master) {
        Some(report) => OperationResult::Done {
            role: reply::role_from_info(&report),
            report: Some(Box::new(report)),
        },
        None => OperationResult::Refused("it did not take the new role".to_owned()),
    })
}
