//! The server's own FAILOVER: the order to hand over, and its end.

use redis::Value;
use sentinel_core::operation::OperationResult;
use sentinel_proto::HostPort;

use super::channel::Channel;
use super::link::LinkSettings;
use super::operate::{AWAY, Answer, first_error_text, pipeline, read_replication, send};
use super::reply;

/// Pauses writes and orders the hand-over in one transaction, then reads how far it is.
///
/// FAILOVER holds writes back by itself, but lets them go to an error when the server becomes a replica; CLIENT PAUSE
/// holds them until their connections are closed. Blocked clients are closed at once, or they would get
/// `-UNBLOCKED`. A user without the right to these gets the rest.
pub(super) async fn hand_over(
    commands: &mut Channel,
    settings: &LinkSettings,
    to: &HostPort,
    ms: u64,
) -> Answer {
    let limit = ms.to_string();
    let pause = ["CLIENT", "PAUSE", &limit, "WRITE"];
    let order = [
        "FAILOVER",
        "TO",
        &to.host,
        &to.port.to_string(),
        "TIMEOUT",
        &limit,
    ];
    let mut courtesies: Vec<&[&str]> = vec![&pause, AWAY[0]];
    for _ in 0..=courtesies.len() {
        let parts = [&[&["MULTI"][..]], &courtesies[..], &[&order, &["EXEC"]]].concat();
        let replies = send(commands, &pipeline(settings, &parts)).await?;
        let Some((exec, queued)) = replies.split_last() else {
            break;
        };
        match exec {
            Value::Array(results) => match first_error_text(results) {
                Some(error) => return Ok(OperationResult::Refused(error)),
                None => return read_replication(commands, settings).await,
            },
            _ => {
                let is_denied =
                    |reply| reply::error_text(reply).is_some_and(|error| error.starts_with("NOPERM"));
                if let Some(denied) = queued.iter().skip(1).take(courtesies.len()).position(is_denied) {
                    let denied = courtesies.remove(denied).join(" ");
                    tracing::warn!(
                        "{}: the user may not run {denied}; continuing without it",
                        settings.address
                    );
                    continue;
                }
                let error = first_error_text(queued).or_else(|| reply::error_text(exec));
                return Ok(OperationResult::Refused(
                    error.unwrap_or_else(|| "EXEC was not answered".to_owned()),
                ));
            }
        }
    }
    Ok(OperationResult::Refused("the transaction was refused".to_owned()))
}

/// Ends a hand-over that is not done yet, and reads what came of it.
pub(super) async fn call_off(commands: &mut Channel, settings: &LinkSettings) -> Answer {
    let mut pipe = redis::pipe();
    pipe.cmd(settings.name("FAILOVER")).arg("ABORT");
    if let Some(error) = first_error_text(&send(commands, &pipe).await?) {
        tracing::info!("{}: FAILOVER ABORT: {error}", settings.address);
    }
    read_replication(commands, settings).await
}
