//! Runs an operation on a Redis server, and turns the replies into its result. [`Operation::commands`] defines what is sent.

use redis::{RedisError, Value};
use sentinel_core::observe::monitor::RoleAnswer;
use sentinel_core::operation::{Operation, OperationResult, RedisCommand};
use sentinel_proto::info::InstanceReport;
use sentinel_proto::role::RoleReport;

use super::channel::{Channel, send};
use super::connect::connect;
use super::link::LinkSettings;
use super::reply::{self, first_error_text};
use super::transaction::{self, Executed, send_bare};
use crate::deadlines::{CONNECT, STEP};

type Answer = Result<OperationResult, RedisError>;

const DONE: OperationResult = OperationResult::Done {
    role: None,
    report: None,
};

pub(super) async fn operate(
    channel: &mut Channel,
    settings: &LinkSettings,
    operation: &Operation,
) -> OperationResult {
    if matches!(operation, Operation::PauseWrites { .. })
        && let Err(error) = abort_failover(channel, settings).await
    {
        return OperationResult::Unreachable(error.to_string());
    }
    // The connection was open, so the commands may have arrived.
    let result = run(channel, settings, operation).await;
    result.unwrap_or_else(|error| OperationResult::Unanswered(error.to_string()))
}

async fn run(channel: &mut Channel, settings: &LinkSettings, operation: &Operation) -> Answer {
    match operation {
        Operation::CutConnections { of } => kill_connections(channel, settings, of.short()).await,
        Operation::ReadRole => read_role(channel, settings).await,
        Operation::ReadReplication => read_replication(channel, settings).await,
        _ if operation.is_transaction() => reconfigure(channel, settings, operation).await,
        _ => run_bare(channel, settings, operation).await,
    }
}

/// Removes the write fence over a new connection, without a lease. Returns whether that worked.
pub(crate) async fn remove_write_fence(settings: &LinkSettings) -> bool {
    let remove = async {
        let mut connection = connect(settings, "cmd", CONNECT).await.ok()?;
        run_bare(&mut connection.commands, settings, &Operation::RemoveWriteFence)
            .await
            .ok()
    };
    tokio::time::timeout(STEP, remove)
        .await
        .ok()
        .flatten()
        .is_some_and(|result| result.has_removed_fence())
}

/// Runs an operation that needs no transaction.
async fn run_bare(channel: &mut Channel, settings: &LinkSettings, operation: &Operation) -> Answer {
    let commands = operation.commands();
    let replies = send_bare(channel, settings, &commands).await?;
    Ok(match first_error_text(&replies) {
        Some(error) => OperationResult::Refused(error),
        None => OperationResult::Done {
            role: None,
            report: report_in(commands.into_iter().zip(replies)),
        },
    })
}

fn report_in<'a>(
    results: impl IntoIterator<Item = (RedisCommand<'a>, Value)>,
) -> Option<Box<InstanceReport>> {
    let (_, info) = results.into_iter().find(|(command, _)| command.is_report())?;
    reply::text(&info).map(|text| Box::new(InstanceReport::parse(text)))
}

/// Like `sentinelSendSlaveOf` in sentinel.c, but with every reply checked.
async fn reconfigure(channel: &mut Channel, settings: &LinkSettings, operation: &Operation) -> Answer {
    // Under `durability sync` a role change is strict: every command must succeed, and `INFO` must show the new role.
    let strict_role = operation.sync_role_change();
    let executed = transaction::execute(channel, settings, operation).await?;
    let Executed { results, role } = match executed {
        Ok(executed) => executed,
        Err(error) => {
            if strict_role.is_none() && error.contains("while failing over") {
                abort_failover(channel, settings).await?;
            }
            return Ok(OperationResult::Refused(error));
        }
    };
    let receipt = report_in(results);
    if let Some(master) = strict_role {
        // This report follows the kills and shows the new role, so it proves the change even if `MULTI` was not possible.
        return Ok(
            match receipt.filter(|report| report.master().as_ref() == master) {
                Some(report) => OperationResult::Done {
                    role: RoleReport::from_info(&report),
                    report: Some(report),
                },
                None => OperationResult::Refused("it did not take the new role".to_owned()),
            },
        );
    }
    if let Some(RoleAnswer::Role(role)) = role.as_ref().map(reply::role) {
        return Ok(OperationResult::Done {
            role: Some(role),
            report: receipt,
        });
    }
    Ok(match read_replication(channel, settings).await? {
        OperationResult::Done { role, report } => OperationResult::Done {
            role,
            report: receipt.or(report),
        },
        other => other,
    })
}

/// Ends a `FAILOVER` that another client began, because it blocks writes, syncs and `SLAVEOF`.
async fn abort_failover(channel: &mut Channel, settings: &LinkSettings) -> Result<(), RedisError> {
    if let OperationResult::Done {
        report: Some(report), ..
    } = read_replication(channel, settings).await?
        && report.is_handing_over()
    {
        tracing::warn!(
            "{}: aborting the FAILOVER command that is in progress there",
            settings.address
        );
        send_bare(channel, settings, &[RedisCommand::AbortFailover]).await?;
    }
    Ok(())
}

pub(super) async fn read_all(channel: &mut Channel, settings: &LinkSettings) -> Answer {
    run_bare(channel, settings, &Operation::ReadAll).await
}

/// Falls back to `INFO` if the user may not run `ROLE`.
async fn read_role(channel: &mut Channel, settings: &LinkSettings) -> Answer {
    let replies = send_bare(channel, settings, &Operation::ReadRole.commands()).await?;
    match replies.first().map(reply::role) {
        Some(RoleAnswer::Role(role)) => Ok(OperationResult::Done {
            role: Some(role),
            report: None,
        }),
        _ => read_replication(channel, settings).await,
    }
}

async fn read_replication(channel: &mut Channel, settings: &LinkSettings) -> Answer {
    let mut result = run_bare(channel, settings, &Operation::ReadReplication).await?;
    if let OperationResult::Done { role, report } = &mut result {
        *role = report.as_deref().and_then(RoleReport::from_info);
    }
    Ok(result)
}

/// Closes the command connections of a former failover leader, which may be this node, except for the current connection.
async fn kill_connections(channel: &mut Channel, settings: &LinkSettings, short_id: &str) -> Answer {
    let client = settings.name("CLIENT");
    let mut pipe = redis::pipe();
    pipe.cmd(client).arg("ID");
    pipe.cmd(client).arg("LIST").arg("TYPE").arg("normal");
    let replies = send(channel, &pipe).await?;
    let own_id = match replies.first() {
        Some(Value::Int(id)) => id.to_string(),
        _ => String::new(),
    };
    let Some(list) = replies.get(1).and_then(reply::text) else {
        return Ok(first_error_text(&replies).map_or(DONE, OperationResult::Refused));
    };
    let name = format!("name=sentinel-{short_id}-cmd");
    let mut pipe = redis::pipe();
    for line in list
        .lines()
        .filter(|line| line.split(' ').any(|word| word == name))
    {
        let id = line.split(' ').find_map(|word| word.strip_prefix("id="));
        if let Some(id) = id.filter(|id| *id != own_id) {
            pipe.cmd(client).arg("KILL").arg("ID").arg(id);
        }
    }
    if pipe.cmd_iter().next().is_some() {
        send(channel, &pipe).await?;
    }
    Ok(DONE)
}
