//! Parses the `SENTINEL` subcommands that control failovers and server roles: FAILOVER, ACCEPT-LOSS, PAUSE, RESUME, DOWNTIME,
//! DRAIN, BOOT-ROLE, ADD-REPLICA, DECLARE-DESTROYED, and the proxy's HOLD and READABLE.

use bytes::Bytes;

use super::sentinel::{Parsed, SentinelRequest, request};
use super::{rest, text, text_at};
use crate::reply::ErrorReply;
use crate::types::HostPort;

/// The variants of `SENTINEL FAILOVER`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FailoverKind {
    /// No option, or COORDINATED: promote the best replica.
    Plain,
    /// `TO <host> <port>` (extension): promote a specific replica.
    To {
        /// The replica.
        target: HostPort,
        /// ACCEPT-LOSS: promote it even if writes are lost.
        accept_loss: bool,
    },
}

pub(super) fn failover(words: &[Bytes]) -> Parsed {
    let is = |word: &Bytes, option: &[u8]| word.eq_ignore_ascii_case(option);
    let kind = match rest(words, 3) {
        [] => Ok(FailoverKind::Plain),
        [word] if is(word, b"coordinated") => Ok(FailoverKind::Plain),
        [_] => Err(ErrorReply::failover_option()),
        [to, host, port] if is(to, b"to") => failover_to(host, port, false),
        [to, host, port, loss] if is(to, b"to") && is(loss, b"accept-loss") => failover_to(host, port, true),
        [to, _, _, _] if is(to, b"to") => Err(ErrorReply::failover_option()),
        _ => return Err(ErrorReply::wrong_arity("sentinel|failover")),
    };
    request(SentinelRequest::Failover {
        master: text_at(words, 2),
        kind,
    })
}

fn failover_to(host: &Bytes, port: &Bytes, accept_loss: bool) -> Result<FailoverKind, ErrorReply> {
    let target = server(host, port)?;
    Ok(FailoverKind::To { target, accept_loss })
}

fn server(host: &Bytes, port: &Bytes) -> Result<HostPort, ErrorReply> {
    let port: Option<u16> = text(port).parse().ok().filter(|port| *port != 0);
    let port = port.ok_or_else(ErrorReply::port_out_of_range)?;
    Ok(HostPort::new(text(host), port))
}

pub(super) fn pause(words: &[Bytes]) -> Parsed {
    match rest(words, 2) {
        [] => request(SentinelRequest::Pause(None)),
        [_] => request(SentinelRequest::Pause(Some(text_at(words, 2)))),
        _ => Err(ErrorReply::wrong_arity("sentinel|pause")),
    }
}

pub(super) fn resume(words: &[Bytes]) -> Parsed {
    match rest(words, 2) {
        [] => request(SentinelRequest::Resume(None)),
        [_] => request(SentinelRequest::Resume(Some(text_at(words, 2)))),
        _ => Err(ErrorReply::wrong_arity("sentinel|resume")),
    }
}

pub(super) fn drain(words: &[Bytes]) -> Parsed {
    match rest(words, 2) {
        [host, port] => request(SentinelRequest::Drain(server(host, port)?)),
        _ => Err(ErrorReply::wrong_arity("sentinel|drain")),
    }
}

pub(super) fn downtime(words: &[Bytes]) -> Parsed {
    match rest(words, 2) {
        [] => request(SentinelRequest::Downtimes),
        [host, port, seconds, reason @ ..] if reason.len() <= 1 => request(SentinelRequest::Downtime {
            server: server(host, port)?,
            seconds: text(seconds).parse().map_err(|_| ErrorReply::not_an_integer())?,
            reason: reason.first().map(|word| text(word)).unwrap_or_default(),
        }),
        _ => Err(ErrorReply::wrong_arity("sentinel|downtime")),
    }
}

pub(super) fn boot_role(words: &[Bytes]) -> Parsed {
    let (arguments, waited_ms) = match rest(words, 2) {
        [arguments @ .., word, ms] if arguments.len() >= 2 && word.eq_ignore_ascii_case(b"waited") => (
            arguments,
            text(ms).parse().map_err(|_| ErrorReply::not_an_integer())?,
        ),
        arguments => (arguments, 0),
    };
    let (host, port, has_data) = match arguments {
        [host, port] => (host, port, None),
        [host, port, word] if word.eq_ignore_ascii_case(b"data") => (host, port, Some(true)),
        [host, port, word] if word.eq_ignore_ascii_case(b"empty") => (host, port, Some(false)),
        [_, _, _] => {
            let text = "BOOT-ROLE takes DATA or EMPTY after the port, and then WAITED <milliseconds>";
            return Err(ErrorReply::err(text));
        }
        _ => return Err(ErrorReply::wrong_arity("sentinel|boot-role")),
    };
    request(SentinelRequest::BootRole {
        server: server(host, port)?,
        has_data,
        waited_ms,
    })
}

pub(super) fn accept_loss(words: &[Bytes]) -> Parsed {
    let server = match rest(words, 3) {
        [] => Ok(None),
        [host, port] => server(host, port).map(Some),
        _ => return Err(ErrorReply::wrong_arity("sentinel|accept-loss")),
    };
    request(SentinelRequest::AcceptLoss {
        master: text_at(words, 2),
        server,
    })
}

/// `HOLD <master> <number>`. The number names the last hold for which the proxy has finished its pending requests, or is 0.
pub(super) fn hold(words: &[Bytes]) -> Parsed {
    match text_at(words, 3).parse() {
        Ok(drained) => request(SentinelRequest::Hold(text_at(words, 2), drained)),
        Err(_) => Err(ErrorReply::err("HOLD takes the number of the last hold, or 0")),
    }
}

pub(super) fn readable(words: &[Bytes]) -> Parsed {
    match (3..words.len()).map(|at| text_at(words, at).parse()).collect() {
        Ok(used) => request(SentinelRequest::Readable(text_at(words, 2), used)),
        Err(_) => Err(ErrorReply::err(
            "READABLE takes the replicas in use, each as host:port",
        )),
    }
}

pub(super) fn add_replica(words: &[Bytes]) -> Parsed {
    match rest(words, 2) {
        [name, host, port] => request(SentinelRequest::AddReplica(
            String::from_utf8_lossy(name).into_owned(),
            server(host, port)?,
        )),
        _ => Err(ErrorReply::wrong_arity("sentinel|add-replica")),
    }
}

pub(super) fn declare_destroyed(words: &[Bytes]) -> Parsed {
    match rest(words, 2) {
        [name, host, port] => request(SentinelRequest::DeclareDestroyed(
            String::from_utf8_lossy(name).into_owned(),
            server(host, port)?,
        )),
        _ => Err(ErrorReply::wrong_arity("sentinel|declare-destroyed")),
    }
}
