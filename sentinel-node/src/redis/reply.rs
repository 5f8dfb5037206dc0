//! Converts `redis` crate values and RESP frames to the monitor's reply types.

use bytes::Bytes;
use redis::Value;
use sentinel_core::observe::monitor::{PingAnswer, RoleAnswer};
use sentinel_proto::resp::Frame;
use sentinel_proto::role::RoleReport;

/// The commands that a sentinel or a proxy sends, by their usual names.
const COMMANDS: [&str; 20] = [
    "ACL",
    "AUTH",
    "CLIENT",
    "CONFIG",
    "DISCARD",
    "EXEC",
    "FAILOVER",
    "HELLO",
    "INFO",
    "MULTI",
    "PING",
    "PUBLISH",
    "REPLICAOF",
    "ROLE",
    "SCRIPT",
    "SLAVEOF",
    "SPUBLISH",
    "SUBSCRIBE",
    "TIME",
    "WAIT",
];

/// Text of an error reply, code first: `WRONGPASS invalid ...`.
pub(super) fn error_text(value: &Value) -> Option<String> {
    match value {
        Value::ServerError(error) => {
            let details = error.details().unwrap_or_default();
            Some(without_secrets(&format!("{} {details}", error.code())))
        }
        _ => None,
    }
}

/// Text of a status or bulk reply.
pub(super) fn text(value: &Value) -> Option<String> {
    match value {
        Value::Okay => Some("OK".to_owned()),
        Value::SimpleString(text) => Some(text.clone()),
        Value::BulkString(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        Value::VerbatimString { text, .. } => Some(text.clone()),
        _ => None,
    }
}

/// Converts only the types that can occur in a ROLE reply.
fn frame(value: &Value) -> Frame {
    match value {
        Value::Int(number) => Frame::Integer(*number),
        Value::BulkString(bytes) => Frame::Bulk(Bytes::copy_from_slice(bytes)),
        Value::SimpleString(text) => Frame::Bulk(Bytes::copy_from_slice(text.as_bytes())),
        Value::Array(items) => Frame::Array(items.iter().map(frame).collect()),
        Value::ServerError(_) => Frame::Error(error_text(value).unwrap_or_default().into()),
        _ => Frame::Array(Vec::new()),
    }
}

/// Text of an error, code first.
pub(super) fn frame_error(frame: &Frame) -> Option<String> {
    match frame {
        Frame::Error(text) => Some(without_secrets(&String::from_utf8_lossy(text))),
        _ => None,
    }
}

/// Redis repeats an unknown command with its arguments. Those of `AUTH` are the password, and a renamed command's name is a secret.
fn without_secrets(error: &str) -> String {
    const UNKNOWN: &str = "unknown command";
    let Some((before, after)) = error.split_once(UNKNOWN) else {
        return error.trim_end().to_owned();
    };
    let name = after.split(['\'', '`']).nth(1);
    match name.filter(|name| COMMANDS.iter().any(|command| command.eq_ignore_ascii_case(name))) {
        Some(name) => format!("{before}{UNKNOWN} '{name}'"),
        None => format!("{before}{UNKNOWN}"),
    }
}

/// Reads an answer to PING.
pub(super) fn ping(frame: &Frame) -> PingAnswer {
    match (frame_error(frame), frame.as_bytes().unwrap_or_default()) {
        (Some(error), _) => Err(error),
        (None, b"PONG") => Ok("PONG".into()),
        (None, other) => Ok(String::from_utf8_lossy(other).into_owned().into()),
    }
}

/// Reads an answer to ROLE.
pub(super) fn role(value: &Value) -> RoleAnswer {
    role_of(&frame(value))
}

/// Like `role`, for a frame.
pub(super) fn role_of(frame: &Frame) -> RoleAnswer {
    if let Some(error) = frame_error(frame) {
        let refused = error.starts_with("NOPERM") || error.contains("unknown command");
        return if refused {
            RoleAnswer::Refused
        } else {
            RoleAnswer::Unusable
        };
    }
    RoleReport::from_frame(frame).map_or(RoleAnswer::Unusable, RoleAnswer::Role)
}

pub(super) fn first_error_text(replies: &[Value]) -> Option<String> {
    replies.iter().find_map(error_text)
}

#[test]
fn an_unknown_command_is_reported_without_secrets() {
    let error = |name: &str| {
        without_secrets(&format!(
            "ERR unknown command '{name}', with args beginning with: 'hush' "
        ))
    };
    assert_eq!(error("AUTH"), "ERR unknown command 'AUTH'");
    assert_eq!(error("hush"), "ERR unknown command");
}
