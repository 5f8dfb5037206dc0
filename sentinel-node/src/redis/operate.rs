//! Operations on a Redis server: the commands, and what each reply means.

use std::time::Duration;

use redis::{Pipeline, RedisError, Value};
use sentinel_core::observe::monitor::RoleAnswer;
use sentinel_core::operation::{Operation, OperationResult};
use sentinel_proto::HostPort;
use sentinel_proto::info::InstanceReport;
use sentinel_proto::role::RoleReport;

use super::channel::Channel;
pub(super) use super::channel::send;
use super::link::LinkSettings;
use super::{coordinated, reply, sync};

/// After how long the file is to be rewritten, where the order itself leaves that out because clients wait.
pub(super) fn file_after(what: &Operation) -> Option<Duration> {
    match what {
        // By then clients have moved, and the other servers and the log are done with their disks.
        Operation::Promote {
            is_rehearsed: true, ..
        } => Some(Duration::from_millis(60)),
        // Clients that look for the master still ask here. Soon: it may be stopped once the failover is over.
        Operation::Follow {
            resume_writes: true, ..
        } => Some(Duration::from_millis(5)),
        _ => None,
    }
}

/// Does one operation.
pub(super) async fn operate(
    commands: &mut Channel,
    settings: &LinkSettings,
    what: &Operation,
) -> OperationResult {
    if let Some(master) = what.strict_role() {
        return sync::change_role(commands, settings, master)
            .await
            .unwrap_or_else(|error| OperationResult::Unanswered(error.to_string()));
    }
    let may_be_blocked = matches!(what, Operation::PauseWrites { .. } | Operation::HandOver { .. });
    if may_be_blocked && let Err(error) = abort_failover(commands, settings).await {
        return OperationResult::Unreachable(error.to_string());
    }
    let result = match what {
        Operation::CutConnections { of } => cut(commands, settings, of.short()).await,
        Operation::PauseWrites { ms, .. } => pause(commands, settings, *ms).await,
        Operation::RewriteFile => one(commands, settings, "CONFIG", "REWRITE").await,
        Operation::ResumeWrites => one(commands, settings, "CLIENT", "UNPAUSE").await,
        Operation::KillScript => one(commands, settings, "SCRIPT", "KILL").await,
        Operation::ReadRole => read_role(commands, settings).await,
        Operation::ReadReplication => read_replication(commands, settings).await,
        Operation::ReadAll => read_all(commands, settings).await,
        Operation::HandOver { to, ms } => coordinated::hand_over(commands, settings, to, *ms).await,
        Operation::CallOff => coordinated::call_off(commands, settings).await,
        Operation::Release { demoted } => release(commands, settings, *demoted).await,
        Operation::Promote {
            is_rehearsed: true, ..
        } => reconfigure(commands, settings, PROMOTE, &AWAY).await,
        Operation::Promote { .. } | Operation::StepUp { .. } => {
            reconfigure(commands, settings, PROMOTE, &AWAY_FILE).await
        }
        Operation::Follow {
            master,
            resume_writes,
            ..
        } => follow(commands, settings, master, *resume_writes).await,
        Operation::TakeBack { master, .. } => follow(commands, settings, master, false).await,
        Operation::StepDown { parking, .. } => step_down(commands, settings, parking).await,
        Operation::Park { parking, .. } => {
            fence(commands, settings, parking, &[REPLICAS_AWAY, AWAY[0], AWAY[1]]).await
        }
        Operation::Protect { parking, .. } => {
            fence(
                commands,
                settings,
                parking,
                &[REPLICAS_AWAY, AWAY[0], AWAY[1], REWRITE],
            )
            .await
        }
        Operation::Unpark { .. } => {
            let clients: &[&[&str]] = &[&["CLIENT", "KILL", "TYPE", "normal"]];
            reconfigure(commands, settings, PROMOTE, clients).await
        }
    };
    // The connection was there: what was written to it may have arrived.
    result.unwrap_or_else(|error| OperationResult::Unanswered(error.to_string()))
}

async fn fence(
    commands: &mut Channel,
    settings: &LinkSettings,
    parking: &HostPort,
    then: &[&[&str]],
) -> Answer {
    let order = ["SLAVEOF", &parking.host, &parking.port.to_string()];
    reconfigure(commands, settings, Change::Follow(&order), then).await
}

/// Ends a `FAILOVER` that somebody else began: it blocks writes, syncs and `SLAVEOF`.
async fn abort_failover(commands: &mut Channel, settings: &LinkSettings) -> Result<(), RedisError> {
    if let OperationResult::Done {
        report: Some(report), ..
    } = read_replication(commands, settings).await?
        && report.is_handing_over()
    {
        tracing::warn!(
            "{}: aborting the FAILOVER command that is in progress there",
            settings.address
        );
        one(commands, settings, "FAILOVER", "ABORT").await?;
    }
    Ok(())
}

async fn follow(
    commands: &mut Channel,
    settings: &LinkSettings,
    master: &HostPort,
    resume_writes: bool,
) -> Answer {
    let port = master.port.to_string();
    let order = ["SLAVEOF", &master.host, &port];
    match resume_writes {
        true => reconfigure(commands, settings, Change::Leave(&order), &[AWAY[1], UNPAUSE]).await,
        false => reconfigure(commands, settings, Change::Follow(&order), &AWAY_FILE).await,
    }
}

/// What a master says about its stream, and its end, are one transaction: no write is between them.
async fn step_down(commands: &mut Channel, settings: &LinkSettings, parking: &HostPort) -> Answer {
    let order = ["SLAVEOF", &parking.host, &parking.port.to_string()];
    // Blocked clients would get `-UNBLOCKED`, and the next write `-READONLY`. Libraries only look for the new master after a close.
    let mut parts: &[&[&str]] = &[AWAY[0], &["INFO"], &order];
    let mut replies = transact(commands, settings, parts).await?;
    if replies.get(1).and_then(reply::error_text).is_some() {
        parts = parts.get(1..).unwrap_or_default();
        replies = transact(commands, settings, parts).await?;
    }
    let role = replies.pop();
    let Some(Value::Array(results)) = replies.last() else {
        let error = first_error_text(&replies).unwrap_or_else(|| "EXEC was not answered".to_owned());
        return Ok(OperationResult::Refused(error));
    };
    let results = results.get(parts.len().saturating_sub(2)..).unwrap_or_default();
    if let Some(error) = first_error_text(results) {
        return Ok(OperationResult::Refused(error));
    }
    let before = results.first().and_then(reply::text);
    let before = before.map(|text| Box::new(InstanceReport::parse(text)));
    after(commands, settings, role.as_ref(), before).await
}

pub(super) async fn read_all(commands: &mut Channel, settings: &LinkSettings) -> Answer {
    let mut pipe = redis::pipe();
    pipe.cmd(settings.name("INFO"));
    let replies = send(commands, &pipe).await?;
    if let Some(refused) = first_error(&replies) {
        return Ok(refused);
    }
    let report = replies.first().and_then(reply::text).map(InstanceReport::parse);
    Ok(OperationResult::Done {
        role: None,
        report: report.map(Box::new),
    })
}

async fn one(commands: &mut Channel, settings: &LinkSettings, command: &str, argument: &str) -> Answer {
    let mut pipe = redis::pipe();
    pipe.cmd(settings.name(command)).arg(argument);
    let replies = send(commands, &pipe).await?;
    Ok(first_error(&replies).unwrap_or_else(done))
}

fn done() -> OperationResult {
    OperationResult::Done {
        role: None,
        report: None,
    }
}

pub(super) fn first_error(replies: &[Value]) -> Option<OperationResult> {
    replies
        .iter()
        .find_map(reply::error_text)
        .map(OperationResult::Refused)
}

pub(super) type Answer = Result<OperationResult, RedisError>;

/// Closes the command connections of a former executor, or former ones of this node: not the one that this is sent over.
async fn cut(commands: &mut Channel, settings: &LinkSettings, short_id: &str) -> Answer {
    let client = settings.name("CLIENT");
    let mut pipe = redis::pipe();
    pipe.cmd(client).arg("ID");
    pipe.cmd(client).arg("LIST").arg("TYPE").arg("normal");
    let replies = send(commands, &pipe).await?;
    let own_id = match replies.first() {
        Some(Value::Int(id)) => id.to_string(),
        _ => String::new(),
    };
    let Some(list) = replies.get(1).and_then(reply::text) else {
        return Ok(first_error(&replies).unwrap_or_else(done));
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
        send(commands, &pipe).await?;
    }
    Ok(done())
}

async fn pause(commands: &mut Channel, settings: &LinkSettings, ms: u64) -> Answer {
    let mut pipe = redis::pipe();
    pipe.cmd(settings.name("CLIENT"))
        .arg("PAUSE")
        .arg(ms)
        .arg("WRITE");
    pipe.cmd(settings.name("INFO"));
    let replies = send(commands, &pipe).await?;
    if let Some(refused) = first_error(&replies) {
        return Ok(refused);
    }
    let report = replies
        .get(1)
        .and_then(reply::text)
        .map(|text| Box::new(InstanceReport::parse(text)));
    Ok(OperationResult::Done { role: None, report })
}

async fn read_role(commands: &mut Channel, settings: &LinkSettings) -> Answer {
    let mut pipe = redis::pipe();
    pipe.cmd(settings.name("ROLE"));
    let replies = send(commands, &pipe).await?;
    match replies.first().map(reply::role) {
        Some(RoleAnswer::Role(role)) => Ok(OperationResult::Done {
            role: Some(role),
            report: None,
        }),
        _ => read_replication(commands, settings).await,
    }
}

/// The next best where ROLE is not allowed.
pub(super) async fn read_replication(commands: &mut Channel, settings: &LinkSettings) -> Answer {
    let mut pipe = redis::pipe();
    pipe.cmd(settings.name("INFO")).arg("replication");
    let replies = send(commands, &pipe).await?;
    if let Some(refused) = first_error(&replies) {
        return Ok(refused);
    }
    let report = replies.first().and_then(reply::text).map(InstanceReport::parse);
    let role = report.as_ref().and_then(reply::role_from_info);
    Ok(OperationResult::Done {
        role,
        report: report.map(Box::new),
    })
}

/// A transaction after a hand-over: the clients are sent away before their paused writes would be answered. On a server
/// that must be a replica by now (`demoted`) nothing is done if it says otherwise.
async fn release(commands: &mut Channel, settings: &LinkSettings, demoted: bool) -> Answer {
    if demoted {
        if let OperationResult::Done {
            role: Some(RoleReport::Master { .. }),
            ..
        } = read_role(commands, settings).await?
        {
            return Ok(OperationResult::Refused("it is still a master".to_owned()));
        }
    }
    reconfigure(commands, settings, Change::None, &AWAY_WRITES_FILE).await
}

/// What follows SLAVEOF in the transaction, and a restricted user may be refused without harm: clients are sent away, ...
pub(super) const AWAY: [&[&str]; 2] = [
    &["CLIENT", "KILL", "TYPE", "normal"],
    &["CLIENT", "KILL", "TYPE", "pubsub"],
];

/// ... and the file is rewritten. That takes some syncs of the disk, for which nobody has to wait who is sent away before.
const AWAY_FILE: [&[&str]; 3] = [AWAY[0], AWAY[1], REWRITE];

/// On a server that holds writes back they go on only where the order is done, in the same transaction. A user who may pause them,
/// but not end that, waits until the pause ends by itself.
const AWAY_WRITES_FILE: [&[&str]; 4] = [AWAY[0], AWAY[1], UNPAUSE, REWRITE];

const REWRITE: &[&str] = &["CONFIG", "REWRITE"];
pub(super) const REPLICAS_AWAY: &[&str] = &["CLIENT", "KILL", "TYPE", "slave"];
pub(super) const UNPAUSE: &[&str] = &["CLIENT", "UNPAUSE"];

/// What a transaction changes.
#[derive(Clone, Copy)]
enum Change<'a> {
    None,
    /// With what the server shows behind it, as the receipt: it goes on under another id.
    Promote(&'a [&'a str]),
    /// With what the server showed before it, as the receipt.
    Follow(&'a [&'a str]),
    /// The same, where clients wait: they are sent away first.
    Leave(&'a [&'a str]),
}

const PROMOTE: Change<'_> = Change::Promote(&["SLAVEOF", "NO", "ONE"]);

/// What to ask for the receipt.
const RECEIPT: [&str; 2] = ["INFO", "replication"];

/// Sentinel's transaction (sentinel.c `sentinelSendSlaveOf`) with every reply checked, then ROLE in the same round trip.
async fn reconfigure(
    commands: &mut Channel,
    settings: &LinkSettings,
    change: Change<'_>,
    courtesies: &[&[&str]],
) -> Answer {
    let receipt: Option<&[&str]> = Some(&RECEIPT);
    let (order, ordered) = match change {
        Change::None => (None, [None, None, None]),
        Change::Promote(order) => (Some(order), [None, Some(order), receipt]),
        Change::Follow(order) => (Some(order), [None, receipt, Some(order)]),
        Change::Leave(order) => (Some(order), [Some(AWAY[0]), receipt, Some(order)]),
    };
    // A refused courtesy aborts the transaction: it is sent once more without that one. The receipt is one, too.
    let ordered = ordered.into_iter().flatten();
    let mut parts: Vec<&[&str]> = ordered.chain(courtesies.iter().copied()).collect();
    for _ in 0..=parts.len() {
        let replies = transact(commands, settings, &parts).await?;
        // MULTI comes first.
        let queued = replies.get(1..=parts.len()).unwrap_or_default();
        let exec = replies.get(parts.len().saturating_add(1));
        let place = |part: Option<&[&str]>| parts.iter().position(|p| Some(*p) == part);
        if let Some(Value::Array(results)) = exec {
            let of = |part| place(part).and_then(|at| results.get(at));
            if let Some(error) = of(order).and_then(reply::error_text) {
                if error.contains("while failing over") {
                    abort_failover(commands, settings).await?;
                }
                return Ok(OperationResult::Refused(error));
            }
            let snapshot = of(receipt).and_then(reply::text).map(InstanceReport::parse);
            return after(commands, settings, replies.last(), snapshot.map(Box::new)).await;
        }
        let refused: Vec<Option<String>> = queued.iter().map(reply::error_text).collect();
        let of_order = place(order).and_then(|at| refused.get(at)?.clone());
        if let Some(error) = replies.first().and_then(reply::error_text).or(of_order) {
            return Ok(OperationResult::Refused(error));
        }
        let kept: Vec<&[&str]> = parts
            .iter()
            .zip(&refused)
            .filter_map(|(part, refused)| refused.is_none().then_some(*part))
            .collect();
        if kept.len() == parts.len() {
            let why = exec.and_then(reply::error_text);
            return Ok(OperationResult::Refused(
                why.unwrap_or_else(|| "EXEC was not answered".to_owned()),
            ));
        }
        parts = kept;
        tracing::warn!(
            "{}: the user may not run one of INFO, CONFIG REWRITE and CLIENT KILL; continuing without it",
            settings.address
        );
    }
    Ok(OperationResult::Refused("the transaction was refused".to_owned()))
}

/// What the server says to be behind the transaction, and what it showed in it.
async fn after(
    commands: &mut Channel,
    settings: &LinkSettings,
    role: Option<&Value>,
    snapshot: Option<Box<InstanceReport>>,
) -> Answer {
    if let Some(RoleAnswer::Role(role)) = role.map(reply::role) {
        return Ok(OperationResult::Done {
            role: Some(role),
            report: snapshot,
        });
    }
    Ok(match read_replication(commands, settings).await? {
        OperationResult::Done { role, report } if snapshot.is_none() => {
            OperationResult::Done { role, report }
        }
        OperationResult::Done { role, .. } => OperationResult::Done {
            role,
            report: snapshot,
        },
        other => other,
    })
}

pub(super) fn first_error_text(replies: &[Value]) -> Option<String> {
    replies.iter().find_map(reply::error_text)
}

/// Sends `parts` as a transaction, then `ROLE`, and returns all replies.
///
/// Over `maxmemory`, Redis 6.2 and 7.0 refuse to queue anything. The parts are then sent bare, and their replies are returned
/// in the same shape.
pub(super) async fn transact(
    commands: &mut Channel,
    settings: &LinkSettings,
    parts: &[&[&str]],
) -> Result<Vec<Value>, RedisError> {
    let whole = [&[&["MULTI"][..]], parts, &[&["EXEC"], &["ROLE"]]].concat();
    let replies = send(commands, &pipeline(settings, &whole)).await?;
    if !first_error_text(&replies).is_some_and(|error| error.starts_with("OOM")) {
        return Ok(replies);
    }
    let mut results = Vec::new();
    for batch in parts.split_inclusive(|words| words.first() == Some(&"SLAVEOF")) {
        // Without a transaction, blocked clients would get `-UNBLOCKED` before they are closed.
        let is_demotion = matches!(batch.last(), Some(["SLAVEOF", host, _]) if *host != "NO");
        let early = (is_demotion && parts.contains(&AWAY[0])).then_some(AWAY[0]);
        let sent: Vec<&[&str]> = early.into_iter().chain(batch.iter().copied()).collect();
        let replies = send(commands, &pipeline(settings, &sent)).await?;
        results.extend(replies.into_iter().skip(usize::from(early.is_some())));
        // Writes must not be resumed on a server that refused to become a replica.
        if results.last().and_then(reply::error_text).is_some() {
            break;
        }
    }
    let mut replies = vec![Value::Okay; parts.len().saturating_add(1)];
    replies.push(Value::Array(results));
    replies.extend(send(commands, &pipeline(settings, &[&["ROLE"]])).await?);
    Ok(replies)
}

pub(super) fn pipeline(settings: &LinkSettings, parts: &[&[&str]]) -> Pipeline {
    let mut pipe = redis::pipe();
    for (command, arguments) in parts.iter().filter_map(|words| words.split_first()) {
        pipe.cmd(settings.name(command)).arg(arguments);
    }
    pipe
}
