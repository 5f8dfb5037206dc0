//! Checks, over a new connection, that a server allows everything that a failover needs. Nothing is changed: the commands are
//! queued in a transaction that is then discarded. Redis checks command names and permissions when it queues them.

use std::collections::BTreeMap;

use sentinel_core::observe::monitor::LinkFailure;
use sentinel_core::observe::preflight::{Access, Surveyed};
use sentinel_core::time::WallTime;
use sentinel_proto::info::InstanceReport;
use sentinel_proto::resp::Frame;

use super::connect::{LoggedIn, connect_pipelined};
use super::link::LinkSettings;
use super::pipeline::{Failure, PipelinedConnection};
use super::reply::frame_error;

use crate::deadlines::{CONNECT, STEP, TASK};

/// The commands that a failover sends.
const FAILOVER_COMMANDS: &[&[&str]] = &[
    &["SLAVEOF", "NO", "ONE"],
    &["CONFIG", "REWRITE"],
    &["CLIENT", "KILL", "TYPE", "normal"],
    PAUSE,
    &["CLIENT", "UNPAUSE"],
    &["CLIENT", "LIST"],
    &["ROLE"],
    &["INFO"],
    &["SCRIPT", "KILL"],
    &["PUBLISH", sentinel_proto::hello::HELLO_CHANNEL, ""],
];

const PAUSE: &[&str] = &["CLIENT", "PAUSE", "1", "WRITE"];

/// The additional command of `fence-isolated-master`.
const SET_FENCE: &[&str] = &["CONFIG", "SET", "min-replicas-to-write", "0"];

/// The options of [`Depth::Brief`]. The pattern covers `appendfsync` and the settings of diskless syncs.
const BRIEF_OPTIONS: [&str; 3] = ["appendonly", "*sync*", "replica-priority"];

const OPTIONS: &[&str] = &[
    "save",
    BRIEF_OPTIONS[0],
    BRIEF_OPTIONS[1],
    "repl-backlog-size",
    "requirepass",
    "masterauth",
    "min-replicas-to-write",
    "min-replicas-max-lag",
    "replica-read-only",
    "repl-diskless-load",
    BRIEF_OPTIONS[2],
    "use-rsid-psync",
    "maxmemory",
    "repl-timeout",
    "repl-ping-replica-period",
    "dual-channel-replication-enabled",
];

/// How much a survey asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Only what [`sentinel_core::observe::preflight::master`] needs.
    Brief,
    /// Everything that a failover needs.
    Full,
    /// Also what the write fence needs.
    WithFence,
}

/// Surveys one server. Failures are reported in the result. `wall` returns the current time.
pub(crate) async fn survey(settings: &LinkSettings, depth: Depth, wall: impl Fn() -> WallTime) -> Surveyed {
    let address = settings.address.clone();
    let asked = async {
        let (mut connection, logged_in) = connect_pipelined(settings, "check", CONNECT).await?;
        let surveyed = run_checks(settings, &mut connection, depth, wall).await?;
        Ok(Surveyed {
            uses_file_login: logged_in == LoggedIn::WithFallback,
            ..surveyed
        })
    };
    let (failure, text) = match tokio::time::timeout(TASK, asked).await {
        Ok(Ok(surveyed)) => return surveyed,
        Ok(Err(failure)) => failure,
        Err(_) => (LinkFailure::HandshakeTimeout, "no answer in time".to_owned()),
    };
    let access = match failure {
        LinkFailure::Auth => Access::Denied(text),
        _ => Access::Failed(text),
    };
    Surveyed::new(address, access)
}

/// The ACL permissions that a copy needs, and that the server denies. Neither command can be queued in a transaction, so each is
/// sent in a form that does nothing. The server logs the second as a failover request for an unknown ID.
pub(crate) async fn missing_copy_permissions(settings: &LinkSettings) -> Vec<&'static str> {
    let ask = async {
        let (mut connection, _) = connect_pipelined(settings, "check", CONNECT).await.ok()?;
        let mut missing = Vec::new();
        for (permission, words) in [
            ("replconf", vec![settings.name("REPLCONF")]),
            (
                "psync",
                vec![settings.name("PSYNC"), "permission-check", "0", "FAILOVER"],
            ),
        ] {
            missing.extend(is_denied(&connection.ask(&words).await.ok()?).then_some(permission));
        }
        Some(missing)
    };
    tokio::time::timeout(TASK, ask)
        .await
        .ok()
        .flatten()
        .unwrap_or_default()
}

/// A server's `INFO replication`; `None` if it cannot be asked.
pub(crate) async fn replication(settings: &LinkSettings) -> Option<InstanceReport> {
    let ask = async {
        connect_pipelined(settings, "check", CONNECT)
            .await?
            .0
            .ask(&[settings.name("INFO"), "replication"])
            .await
    };
    let info = tokio::time::timeout(STEP, ask).await.ok()?.ok()?;
    Some(InstanceReport::parse(info.as_bytes()?))
}

/// Whether a server answers as a master.
pub(crate) async fn is_master(settings: &LinkSettings) -> bool {
    replication(settings).await.and_then(|info| info.role) == Some(sentinel_proto::info::ReportedRole::Master)
}

/// Whether a server lets these credentials run `INFO`; `None` if it may be running, but cannot be asked.
pub(crate) async fn accepts_login(settings: &LinkSettings) -> Option<bool> {
    let ask = async {
        let (mut connection, _) = connect_pipelined(settings, "check", CONNECT).await?;
        connection.ask(&[settings.name("INFO"), "server"]).await
    };
    match tokio::time::timeout(STEP, ask).await.ok()? {
        Ok(info) => Some(
            !frame_error(&info)
                .is_some_and(|error| error.starts_with("NOAUTH") || error.starts_with("NOPERM")),
        ),
        Err((failure, _)) => matches!(failure, LinkFailure::Auth | LinkFailure::Refused).then_some(false),
    }
}

async fn run_checks(
    settings: &LinkSettings,
    connection: &mut PipelinedConnection,
    depth: Depth,
    wall: impl Fn() -> WallTime,
) -> Result<Surveyed, Failure> {
    let mut surveyed = Surveyed::new(settings.address.clone(), Access::Open);
    let info = connection.ask(&[settings.name("INFO")]).await?;
    if let Some(error) = frame_error(&info).filter(|error| error.starts_with("NOAUTH")) {
        surveyed.access = Access::Denied(error);
        return Ok(surveyed);
    }
    let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
    let report = InstanceReport::parse(&info);
    surveyed.report = report.clone();
    surveyed.version = report.valkey_version.or(report.version).unwrap_or_default();
    surveyed.has_config_file = report.config_file.is_none_or(|file| !file.is_empty());
    surveyed.received_per_s = sentinel_core::observe::preflight::received_per_s(&info);
    let (patterns, mut commands) = match depth {
        Depth::Brief => (BRIEF_OPTIONS.as_slice(), vec![PAUSE]),
        Depth::Full | Depth::WithFence => {
            let time = connection.ask(&[settings.name("TIME")]).await?;
            surveyed.clock_skew_ms = clock_off_ms(&time, wall()).unwrap_or(0);
            surveyed
                .missing_permissions
                .extend(is_denied(&time).then_some("time"));
            (OPTIONS, FAILOVER_COMMANDS.to_vec())
        }
    };
    commands.extend((depth == Depth::WithFence).then_some(SET_FENCE));
    match options(settings, connection, patterns).await? {
        Some(options) => surveyed.config = options,
        None => surveyed.missing_permissions.push("config|get"),
    }
    let (fence, failover): (Vec<_>, _) = refused_commands(settings, connection, &commands)
        .await?
        .into_iter()
        .partition(|(command, _)| command == "CONFIG SET");
    (surveyed.refused, surveyed.refuses_config_set) = (failover, !fence.is_empty());
    Ok(surveyed)
}

fn is_denied(answer: &Frame) -> bool {
    frame_error(answer).is_some_and(|error| error.starts_with("NOPERM"))
}

/// Returns `None` if the user may not run `CONFIG GET`.
pub(super) async fn options(
    settings: &LinkSettings,
    connection: &mut PipelinedConnection,
    patterns: &[&str],
) -> Result<Option<BTreeMap<String, String>>, Failure> {
    let mut options = BTreeMap::new();
    for pattern in patterns {
        connection.queue(&[settings.name("CONFIG"), "GET", pattern]);
    }
    let mut is_withheld = false;
    for _ in patterns {
        let answer = connection.next_reply().await?;
        is_withheld |= is_denied(&answer);
        let text = |frame: &Frame| frame.as_str().unwrap_or_default().to_owned();
        let (pairs, _) = answer.elements().unwrap_or_default().as_chunks();
        options.extend(pairs.iter().map(|[name, value]| (text(name), text(value))));
    }
    Ok((!is_withheld).then_some(options))
}

/// Returns the refused commands with their errors. Stops if `MULTI` fails, because the commands would then be executed.
async fn refused_commands(
    settings: &LinkSettings,
    connection: &mut PipelinedConnection,
    commands: &[&[&str]],
) -> Result<Vec<(String, String)>, Failure> {
    let begun = connection.ask(&[settings.name("MULTI")]).await?;
    if begun != Frame::OK {
        let error = frame_error(&begun).unwrap_or_else(|| "an answer that is not OK".to_owned());
        return Ok(vec![("MULTI".to_owned(), error)]);
    }
    // A proxy may accept MULTI and still execute what follows, so test with a harmless command.
    let queued = connection.ask(&[settings.name("PING")]).await?;
    // Over `maxmemory`, old servers queue nothing. A failover then does without the transaction.
    if frame_error(&queued).is_some_and(|error| error.starts_with("OOM")) {
        return Ok(Vec::new());
    }
    if queued.as_str() != Some("QUEUED") {
        let error = frame_error(&queued).unwrap_or_else(|| "later commands are not queued".to_owned());
        return Ok(vec![("MULTI".to_owned(), error)]);
    }
    let mut refused = Vec::new();
    for command in commands {
        let (first, rest) = command.split_first().unwrap_or((&"", &[]));
        let mut words = vec![settings.name(first)];
        words.extend_from_slice(rest);
        connection.queue(&words);
    }
    connection.queue(&[settings.name("DISCARD")]);
    for command in commands {
        if let Some(error) = frame_error(&connection.next_reply().await?) {
            let has_parts = matches!(command, ["CONFIG" | "CLIENT" | "SCRIPT", ..]);
            let parts = command.iter().take(if has_parts { 2 } else { 1 });
            refused.push((parts.copied().collect::<Vec<_>>().join(" "), error));
        }
    }
    connection.next_reply().await?;
    Ok(refused)
}

/// The offset of the server's clock, from a TIME reply of seconds and microseconds.
fn clock_off_ms(time: &Frame, wall: WallTime) -> Option<i64> {
    let Frame::Array(words) = time else { return None };
    let mut numbers = words.iter().map(|word| word.as_str()?.parse::<i64>().ok());
    let (seconds, micros) = (numbers.next()??, numbers.next()??);
    let server_ms = seconds.checked_mul(1_000)?.checked_add(micros / 1_000)?;
    server_ms.checked_sub(i64::try_from(wall.0).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_offset_is_read_from_the_time_reply() {
        let time = Frame::Array(vec![Frame::bulk("5"), Frame::bulk("250999")]);
        assert_eq!(clock_off_ms(&time, WallTime(5_000)), Some(250));
        assert_eq!(clock_off_ms(&Frame::OK, WallTime(5_000)), None);
    }
}
