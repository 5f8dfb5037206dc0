//! Parses blocking commands such as `BLPOP`, so that the proxy can interrupt one and resend it with the rest of its timeout.

use crate::time::MonoTime;

use super::{Words, encode, is, parse};

/// A timeout of 0 would block for ever.
const MIN_TIMEOUT_MS: u64 = 1;

/// Where a command has its timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Timeout {
    /// In seconds, as the first or last argument.
    First,
    Last,
    /// In milliseconds, after `BLOCK`.
    Stream,
    /// The proxy does not know where, so the timeout starts again after a move.
    Unknown,
}

#[derive(Debug)]
pub(super) struct Blocking {
    name: Vec<u8>,
    arguments: Words,
    /// The index of the timeout in `arguments`.
    timeout_at: usize,
    is_in_seconds: bool,
    /// 0 means no timeout.
    timeout_ms: u64,
    /// The earliest time at which the server can have started the command.
    pub(super) since: MonoTime,
}

/// The classification of a request that might block.
pub(super) enum Parsed {
    NotBlocking,
    Repeatable(Box<Blocking>),
    /// It reads from the end of a stream, which may have moved by the time it is resent, or its timeout is invalid.
    Unrepeatable,
}

impl Blocking {
    pub(super) fn parse(name: &[u8], arguments: Words, timeout: Timeout, now: MonoTime) -> Parsed {
        let reads_from_end = |ids: &[Vec<u8>]| ids.iter().any(|id| id == b"$" || id == b"+");
        let timeout_at = match timeout {
            Timeout::Unknown if reads_from_end(&arguments) => return Parsed::Unrepeatable,
            Timeout::Unknown => return Parsed::Repeatable(Self::new(name, arguments, now)),
            Timeout::First => Some(0),
            Timeout::Last => arguments.len().checked_sub(1),
            Timeout::Stream => match stream_options(&arguments) {
                (Some(_), ids) if reads_from_end(ids) => return Parsed::Unrepeatable,
                (timeout_at, _) => timeout_at,
            },
        };
        let Some((timeout_at, word)) = timeout_at.and_then(|at| Some((at, arguments.get(at)?))) else {
            return Parsed::NotBlocking;
        };
        let is_in_seconds = timeout != Timeout::Stream;
        let Some(value) = parse::<f64>(word).filter(|value| value.is_finite() && *value >= 0.0) else {
            return Parsed::Unrepeatable;
        };
        let mut command = Self::new(name, arguments, now);
        (command.timeout_at, command.is_in_seconds) = (timeout_at, is_in_seconds);
        command.timeout_ms = (value * if is_in_seconds { 1_000.0 } else { 1.0 }).ceil() as u64;
        Parsed::Repeatable(command)
    }

    /// A command that is resent unchanged.
    fn new(name: &[u8], arguments: Words, since: MonoTime) -> Box<Self> {
        Box::new(Self {
            name: name.to_vec(),
            arguments,
            timeout_at: 0,
            is_in_seconds: false,
            timeout_ms: 0,
            since,
        })
    }

    pub(super) fn bytes(&self) -> usize {
        self.arguments
            .iter()
            .map(|word| word.len() + size_of_val(word))
            .sum()
    }

    /// Appends the request, with the time that is left.
    pub(super) fn resend(&mut self, now: MonoTime, out: &mut Vec<u8>) {
        if self.timeout_ms > 0 {
            let ms = self
                .timeout_ms
                .saturating_sub(now.ms_since(self.since))
                .max(MIN_TIMEOUT_MS);
            // Redis rounds seconds down to milliseconds, so half a millisecond is added.
            let text = match self.is_in_seconds {
                true => format!("{}.{:03}5", ms / 1_000, ms % 1_000),
                false => ms.to_string(),
            };
            (self.arguments[self.timeout_at], self.timeout_ms, self.since) = (text.into_bytes(), ms, now);
        }
        encode(&self.name, &self.arguments, out);
    }
}

/// For `XREAD` and `XREADGROUP`: the index of the timeout, and the IDs.
fn stream_options(arguments: &[Vec<u8>]) -> (Option<usize>, &[Vec<u8>]) {
    let (mut at, mut timeout_at) = (0, None);
    while let Some(option) = arguments.get(at) {
        at += 1;
        if is(option, "STREAMS") {
            let streams = &arguments[at..];
            return (timeout_at, &streams[streams.len() / 2..]);
        } else if is(option, "BLOCK") {
            timeout_at = Some(at);
        } else if is(option, "GROUP") {
            at += 2;
        }
    }
    (None, &[])
}
