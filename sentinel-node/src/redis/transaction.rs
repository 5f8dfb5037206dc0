//! Sends an operation's commands between `MULTI` and `EXEC`, and checks every reply.

use redis::{Pipeline, RedisError, Value};
use sentinel_core::operation::{Operation, RedisCommand};

use super::channel::{Channel, send};
use super::link::LinkSettings;
use super::reply::{error_text, first_error_text};

/// A transaction that ran.
pub(super) struct Executed<'a> {
    pub(super) results: Vec<(RedisCommand<'a>, Value)>,
    /// The reply to the `ROLE` that followed it in the same round trip.
    pub(super) role: Option<Value>,
}

/// Runs the transaction, or returns the server's reason for refusing it.
///
/// A refused command aborts a transaction. The others are then sent again, unless that command is required or the change is strict.
pub(super) async fn execute<'a>(
    channel: &mut Channel,
    settings: &LinkSettings,
    operation: &'a Operation,
) -> Result<Result<Executed<'a>, String>, RedisError> {
    let (mut commands, is_strict) = (operation.commands(), operation.sync_role_change().is_some());
    let is_required = |command: &RedisCommand<'_>| is_strict || command.is_required();
    let required_error = |commands: &[RedisCommand<'_>], replies: &[Value]| {
        let mut required = commands
            .iter()
            .zip(replies)
            .filter(|(command, _)| is_required(command));
        required.find_map(|(_, reply)| error_text(reply))
    };
    loop {
        let mut replies = match operation.omits_multi() {
            true => send_without_multi(channel, settings, &commands).await?,
            false => send_once(channel, settings, &commands).await?,
        };
        let (role, exec) = (replies.pop(), replies.pop());
        if let Some(Value::Array(results)) = exec {
            let error = required_error(&commands, &results);
            let results = commands.into_iter().zip(results).collect();
            return Ok(error.map_or(Ok(Executed { results, role }), Err));
        }
        let (multi, queued) = replies.split_at(replies.len().min(1));
        if let Some(error) = required_error(&commands, queued) {
            return Ok(Err(error));
        }
        // The server has refused `MULTI`, and so has run each command at once.
        if first_error_text(multi).is_some() {
            let results = commands.into_iter().zip(queued.iter().cloned()).collect();
            return Ok(Ok(Executed { results, role }));
        }
        let (count, mut queued) = (commands.len(), queued.iter());
        commands.retain(|command| {
            let is_refused = queued.next().and_then(error_text).is_some();
            if is_refused {
                let (server, words) = (&settings.address, command.words().join(" "));
                tracing::warn!("{server}: the user may not run {words}; continuing without it");
            }
            !is_refused
        });
        if commands.len() == count {
            let error = exec.as_ref().and_then(error_text);
            return Ok(Err(error.unwrap_or_else(|| "EXEC was not answered".to_owned())));
        }
    }
}

/// Returns the replies to `MULTI`, each command, `EXEC` and `ROLE`.
///
/// Over `maxmemory`, Redis 6.2 and 7.0 refuse to queue anything. The commands are then sent bare, as for a user that lacks `EXEC`.
async fn send_once(
    channel: &mut Channel,
    settings: &LinkSettings,
    commands: &[RedisCommand<'_>],
) -> Result<Vec<Value>, RedisError> {
    let mut pipe = redis::pipe();
    pipe.cmd(settings.name("MULTI"));
    append(&mut pipe, settings, commands);
    pipe.cmd(settings.name("EXEC")).cmd(settings.name("ROLE"));
    let replies = send(channel, &pipe).await?;
    let is_full = first_error_text(&replies).is_some_and(|error| error.starts_with("OOM"));
    let lacks_exec = matches!(replies.as_slice(), [Value::Okay, .., exec, _] if error_text(exec).is_some_and(|error| error.contains("NOPERM")));
    if !is_full && !lacks_exec {
        return Ok(replies);
    }
    send_without_multi(channel, settings, commands).await
}

/// Returns the replies in the same shape as [`send_once`].
async fn send_without_multi(
    channel: &mut Channel,
    settings: &LinkSettings,
    commands: &[RedisCommand<'_>],
) -> Result<Vec<Value>, RedisError> {
    use RedisCommand::{KillClients, ReplicaOf, Role};
    let mut results = Vec::new();
    for batch in commands.split_inclusive(|command| matches!(command, ReplicaOf(_))) {
        // Without a transaction, blocked clients would get `-UNBLOCKED` before they are closed.
        let is_demotion = matches!(batch.last(), Some(ReplicaOf(Some(_))));
        let early = (is_demotion && commands.contains(&KillClients)).then_some(KillClients);
        let replies = send_bare(channel, settings, &[early.as_slice(), batch].concat()).await?;
        results.extend(replies.into_iter().skip(usize::from(early.is_some())));
        // Writes must not be resumed on a server that refused to become a replica.
        if results.last().and_then(error_text).is_some() {
            break;
        }
    }
    let mut replies = vec![Value::Okay; commands.len().saturating_add(1)];
    replies.push(Value::Array(results));
    replies.extend(send_bare(channel, settings, &[Role]).await?);
    Ok(replies)
}

/// Sends the commands in one round trip, without a transaction.
pub(super) async fn send_bare(
    channel: &mut Channel,
    settings: &LinkSettings,
    commands: &[RedisCommand<'_>],
) -> Result<Vec<Value>, RedisError> {
    let mut pipe = redis::pipe();
    append(&mut pipe, settings, commands);
    send(channel, &pipe).await
}

fn append(pipe: &mut Pipeline, settings: &LinkSettings, commands: &[RedisCommand<'_>]) {
    for command in commands {
        if let Some((name, arguments)) = command.words().split_first() {
            pipe.cmd(settings.name(name)).arg(arguments);
        }
    }
}
