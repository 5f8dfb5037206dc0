//! Classifies the commands that affect whether the proxy can move a connection to another server, and the replies to expect.

use super::blocking::{Blocking, Timeout};
use super::cursors::Tagger;
use super::scripts::Script;
use super::settings::{Settings, Slot};
use super::stateless::is_stateless;
use super::{Reason, Words, is, parse};

/// The maximum number of bytes that are buffered for a script or a scan, and for any other command.
const SCRIPT_BYTES: usize = 1 << 20;
const COMMAND_BYTES: usize = 64 << 10;
/// `CLIENT` subcommands that leave nothing behind on the connection.
const STATELESS: [&str; 10] = [
    "GETNAME",
    "GETREDIR",
    "HELP",
    "INFO",
    "KILL",
    "LIST",
    "PAUSE",
    "TRACKINGINFO",
    "UNBLOCK",
    "UNPAUSE",
];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Command {
    #[default]
    Other,
    /// It may block, or leave state on the connection.
    Unfamiliar,
    Multi,
    /// `EXEC` or `DISCARD`.
    End,
    Watch,
    Unwatch,
    Reset,
    Auth,
    Hello,
    Select,
    /// `READONLY` or `READWRITE`.
    ReadMode(&'static str),
    Client,
    Eval,
    EvalSha,
    Script,
    Blocking(Timeout),
    Wait,
    /// Holds the index of the cursor among the arguments.
    Scan(usize),
    /// From here on, replies cannot be counted.
    Uncounted(Reason),
    Quit,
}

impl Command {
    pub(super) fn named(name: &[u8]) -> Self {
        match name {
            b"MULTI" => Self::Multi,
            b"EXEC" | b"DISCARD" => Self::End,
            b"WATCH" => Self::Watch,
            b"UNWATCH" => Self::Unwatch,
            b"RESET" => Self::Reset,
            b"AUTH" => Self::Auth,
            b"HELLO" => Self::Hello,
            b"SELECT" => Self::Select,
            b"READONLY" => Self::ReadMode("READONLY"),
            b"READWRITE" => Self::ReadMode("READWRITE"),
            b"CLIENT" => Self::Client,
            b"EVAL" | b"EVAL_RO" => Self::Eval,
            b"EVALSHA" | b"EVALSHA_RO" => Self::EvalSha,
            b"SCRIPT" => Self::Script,
            b"BLPOP" | b"BRPOP" | b"BLMOVE" | b"BRPOPLPUSH" | b"BZPOPMIN" | b"BZPOPMAX" => {
                Self::Blocking(Timeout::Last)
            }
            b"BLMPOP" | b"BZMPOP" => Self::Blocking(Timeout::First),
            b"XREAD" | b"XREADGROUP" => Self::Blocking(Timeout::Stream),
            b"BLMOVEM" | b"BZMOVE" | b"TS.READ" => Self::Blocking(Timeout::Unknown),
            b"WAIT" | b"WAITAOF" => Self::Wait,
            b"SCAN" => Self::Scan(0),
            b"HSCAN" | b"SSCAN" | b"ZSCAN" => Self::Scan(1),
            b"SUBSCRIBE" | b"PSUBSCRIBE" | b"SSUBSCRIBE" | b"UNSUBSCRIBE" | b"PUNSUBSCRIBE"
            | b"SUNSUBSCRIBE" => Self::Uncounted(Reason::Subscriber),
            b"MONITOR" | b"SYNC" | b"PSYNC" | b"REPLCONF" => Self::Uncounted(Reason::Unsupported),
            b"QUIT" => Self::Quit,
            _ if is_stateless(name) => Self::Other,
            _ => Self::Unfamiliar,
        }
    }

    /// How many of its arguments are needed, and how many bytes they may take.
    pub(super) fn buffer_limits(self) -> Option<(usize, usize)> {
        match self {
            Self::Auth
            | Self::Hello
            | Self::Select
            | Self::ReadMode(_)
            | Self::Client
            | Self::Blocking(_) => Some((usize::MAX, COMMAND_BYTES)),
            Self::Eval | Self::EvalSha => Some((1, SCRIPT_BYTES)),
            Self::Script | Self::Scan(_) => Some((usize::MAX, SCRIPT_BYTES)),
            _ => None,
        }
    }
}

/// The meaning of an outstanding reply. A hidden reply answers the proxy's own request, and is not forwarded to the client.
#[derive(Debug)]
pub(super) enum Expected {
    /// This many replies that only need counting.
    Plain(u64),
    /// The reply to `CLIENT ID`, which the proxy itself may have sent.
    Id {
        is_hidden: bool,
    },
    /// The hidden reply to a request that restores a setting.
    Restored,
    Setting(Settings),
    Reset,
    /// The request should end a transaction or a watch. Holds what tags the cursors of the transaction's scans.
    Ended(Option<Box<Tagger>>),
    /// The reply to a command that may block. If it succeeds, the connection cannot move.
    Unfamiliar,
    /// If the request succeeds, the connection cannot move. Holds the target of a tracking redirect, if any.
    Pins(Reason, Option<u64>),
    /// The connection cannot move, whatever the reply.
    Unknown(Reason),
    /// The reply to a request that runs or loads a script.
    Script(Script),
    /// The reply to `EVALSHA` in a transaction after a move. If the new server lacks the script, only the other commands would run.
    QueuedScript(Script),
    /// The reply to the client's `SCRIPT EXISTS`.
    ScriptsChecked(Vec<Script>),
    /// The hidden reply to the proxy's `SCRIPT EXISTS`.
    ScriptVerified(Script),
    ScriptsFlushed,
    /// The reply to a blocking command. Holds the command if it can be resent.
    Blocked(Option<Box<Blocking>>),
    /// The reply to the `CLIENT ID` that follows an interrupted command. Redis 6.2 and 7.0 report a paused command as interrupted
    /// and still run it. In that case its reply arrives first.
    Marker(Box<Blocking>),
    /// This many replies to scans.
    Cursor(u64),
    /// The reply would mislead the client, which is closed instead.
    CloseInstead(Reason),
}

impl Expected {
    /// For a command that changes the connection. `None` if replies can no longer be counted.
    pub(super) fn of_setting(command: Command, arguments: &Words) -> Option<Self> {
        let settings = match (command, arguments.split_first()) {
            (Command::Auth, _) => Some(Settings::of(Slot::Login, "AUTH", arguments)),
            (Command::Select, _) => Some(Settings::of(Slot::Database, "SELECT", arguments)),
            (Command::ReadMode(name), _) => Some(Settings::of(Slot::ReadOnly, name, arguments)),
            (Command::Hello, _) => {
                return Some(
                    Settings::of_hello(arguments).map_or(Self::Unknown(Reason::Unsupported), Self::Setting),
                );
            }
            (_, Some((word, _))) if is(word, "REPLY") => return None,
            (_, Some((word, []))) if is(word, "ID") => return Some(Self::Id { is_hidden: false }),
            (_, Some((word, _))) if STATELESS.iter().any(|known| is(word, known)) => {
                return Some(Self::Plain(1));
            }
            (_, Some((word, options))) if is(word, "TRACKING") => {
                let redirect = options.windows(2).find(|pair| is(&pair[0], "REDIRECT"));
                return Some(Self::Pins(
                    Reason::Tracking,
                    redirect.and_then(|pair| parse(&pair[1])),
                ));
            }
            _ => Settings::of_client(arguments),
        };
        Some(settings.map_or(Self::Pins(Reason::Unsupported, None), Self::Setting))
    }

    /// For `EVAL`, `EVALSHA` and `SCRIPT`. `None` if replies can no longer be counted.
    pub(super) fn of_script(command: Command, arguments: Option<Words>) -> Option<Self> {
        let Some(mut arguments) = arguments else {
            return Some(Self::Unknown(Reason::Scripts));
        };
        Some(match (command, arguments.as_mut_slice()) {
            (Command::Eval, [body]) => Self::Script(Script::Body(std::mem::take(body))),
            (Command::Script, [word, body]) if is(word, "LOAD") => {
                Self::Script(Script::Body(std::mem::take(body)))
            }
            (Command::EvalSha, [name]) => Script::named(name).map_or(Self::Plain(1), Self::Script),
            (Command::Script, [word, names @ ..]) if is(word, "EXISTS") => {
                Self::ScriptsChecked(names.iter().filter_map(|name| Script::named(name)).collect())
            }
            (Command::Script, [word, ..]) if is(word, "FLUSH") => Self::ScriptsFlushed,
            (Command::Script, [word, ..]) if is(word, "DEBUG") => return None,
            _ => Self::Plain(1),
        })
    }

    /// The approximate memory use.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Setting(settings) => settings.requests().map(|request| request.len() + 512).sum(),
                Self::Script(script) => script.bytes(),
                Self::ScriptsChecked(scripts) => size_of_val(scripts.as_slice()),
                Self::Blocked(Some(blocking)) => blocking.bytes() + size_of::<Blocking>(),
                _ => 0,
            }
    }

    pub(super) fn is_hidden(&self) -> bool {
        matches!(
            self,
            Self::Id { is_hidden: true } | Self::Restored | Self::ScriptVerified(_) | Self::Marker(_)
        )
    }
}
