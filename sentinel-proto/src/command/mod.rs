//! Parses a request's words (the command name and its arguments) into a typed command.
//!
//! The server checks each request in the same order as Redis (`server.c: processCommand`). The first check that fails
//! determines the reply:
//!
//! 1. [`closes_connection`]: an HTTP client, close without a reply;
//! 2. [`lookup`]: unknown command or subcommand, or wrong number of arguments;
//! 3. not authenticated and not [`CommandSpec::before_auth`]: [`ErrorReply::noauth`];
//! 4. RESP2, subscribed, and not [`CommandSpec::while_subscribed`]: [`ErrorReply::subscribed_context`];
//! 5. [`CommandSpec::parse`]: all other errors in the arguments.
//!
//! [`Request::parse`] does 2 and 5 in one step.

mod acl;
mod client;
mod failover;
mod rename;
mod sentinel;
mod session;
mod table;
mod table_acl;
pub(crate) mod table_sentinel;
mod tracking;

use bytes::Bytes;

pub use acl::AclRequest;
pub use client::{ClientFilter, ClientKind, ClientRequest, KillFilter, PauseScope, ReplyMode};
pub use failover::FailoverKind;
pub use rename::Renames;
pub use sentinel::{
    CONFIG_PARAMETERS, MonitorArgs, SET_OPTIONS, SentinelRequest, SetPair, SimulatedFailure, SimulationReply,
};
pub use session::{CommandFilter, CommandRequest, HelloRequest, InfoSections};
pub use table::{CommandSpec, TABLE, find, find_by_full_name};
pub use tracking::{Tracking, TrackingRequest};

use crate::reply::ErrorReply;

/// A well-formed request. Binary arguments stay [`Bytes`]. Names become strings, with invalid UTF-8 replaced, so that such
/// a name matches no existing one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// PING, with the message to echo.
    Ping(Option<Bytes>),
    /// AUTH.
    Auth {
        /// `None` = the default user.
        user: Option<Bytes>,
        /// Password.
        password: Bytes,
    },
    /// HELLO.
    Hello(HelloRequest),
    /// CLIENT.
    Client(ClientRequest),
    /// COMMAND.
    Command(CommandRequest),
    /// INFO.
    Info(InfoSections),
    /// ROLE.
    Role,
    /// SUBSCRIBE: at least one channel.
    Subscribe(Vec<Bytes>),
    /// UNSUBSCRIBE: none = all channels.
    Unsubscribe(Vec<Bytes>),
    /// PSUBSCRIBE: at least one pattern.
    Psubscribe(Vec<Bytes>),
    /// PUNSUBSCRIBE: none = all patterns.
    Punsubscribe(Vec<Bytes>),
    /// PUBLISH to the hello channel: its payload. The reply is always `:1`.
    PublishHello(Bytes),
    /// SHUTDOWN: no reply on success.
    Shutdown,
    /// ACL.
    Acl(AclRequest),
    /// SENTINEL.
    Sentinel(SentinelRequest),
}

impl Request {
    /// Reads a request as it comes from [`crate::resp::RequestDecoder`].
    ///
    /// # Errors
    /// The reply to send instead.
    pub fn parse(words: &[Bytes]) -> Result<Self, ErrorReply> {
        (lookup(words)?.parse)(words)
    }
}

/// Finds the command or subcommand, and checks its arity.
///
/// # Errors
/// The command or subcommand is unknown, or the number of arguments is wrong.
pub fn lookup(words: &[Bytes]) -> Result<&'static CommandSpec, ErrorReply> {
    resolve(find(TABLE, words.first().map_or(&b""[..], |word| word)), words)
}

/// Resolves the subcommand of a command that has subcommands.
fn subcommand(
    command: Option<&'static CommandSpec>,
    words: &[Bytes],
) -> Result<&'static CommandSpec, ErrorReply> {
    let spec = command.ok_or_else(|| ErrorReply::unknown_command(words))?;
    match words {
        [given, word, ..] if !spec.subcommands.is_empty() => {
            find(spec.subcommands, word).ok_or_else(|| ErrorReply::unknown_subcommand(&text(given), word))
        }
        _ => Ok(spec),
    }
}

/// Resolves the subcommand and checks the arity.
fn resolve(
    command: Option<&'static CommandSpec>,
    words: &[Bytes],
) -> Result<&'static CommandSpec, ErrorReply> {
    let spec = subcommand(command, words)?;
    if spec.accepts(words.len()) {
        Ok(spec)
    } else {
        Err(ErrorReply::wrong_arity(spec.name))
    }
}

/// Looks up a name of the form `command` or `command|subcommand`.
fn full_name(
    name: &str,
    command: impl Fn(&str) -> Option<&'static CommandSpec>,
) -> Option<&'static CommandSpec> {
    match name.split_once('|') {
        None => command(name),
        Some((container, word)) => find(command(container)?.subcommands, word.as_bytes()),
    }
}

/// Whether the words look like an HTTP request. Redis closes such a connection at once, so that a browser cannot be
/// made to send commands.
#[must_use]
pub fn closes_connection(words: &[Bytes]) -> bool {
    words
        .first()
        .is_some_and(|word| word.eq_ignore_ascii_case(b"post") || word.eq_ignore_ascii_case(b"host:"))
}

fn text(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

/// The word at `index` as a string, or empty if it is missing. The arity has already been checked.
fn text_at(words: &[Bytes], index: usize) -> String {
    words.get(index).map(|word| text(word)).unwrap_or_default()
}

/// The words from `index` on.
fn rest(words: &[Bytes], index: usize) -> &[Bytes] {
    words.get(index..).unwrap_or_default()
}

#[cfg(test)]
mod tests;
