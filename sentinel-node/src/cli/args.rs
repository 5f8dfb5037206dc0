//! What was asked for. Redis's conventions for the daemon (`server.c: main`), clap for the subcommands.

use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use clap::{Args, Parser};
use sentinel_proto::resp::split_words;
use sentinel_proto::{HostPort, MasterName, SentinelId};

use crate::file::Role;

use super::apply::ApplyArgs;
use super::audit::AuditArgs;
use super::check::CheckArgs;
use super::commands::command;
use super::completion::CompletionArgs;
use super::downtime::DowntimeArgs;
use super::options::{AutoArgs, SetArgs};
use super::rollback::RollbackArgs;
use super::servers::{BootRoleArgs, DrainArgs};
use super::switchover::SwitchoverArgs;
use super::timeline::TimelineArgs;
use super::top::TopArgs;
use super::topology::TopologyArgs;

/// What to do.
#[derive(Debug, PartialEq, Eq)]
pub enum Invocation {
    /// Run a sentinel.
    Daemon {
        /// The configuration file; mandatory, but its absence is the daemon's error to report.
        file: Option<String>,
        /// Lines that follow the file's text: `--name value` options.
        extra: String,
        /// `-`: more lines come from stdin, before the options.
        stdin: bool,
    },
    /// Print the version.
    Version,
    /// Print the usage.
    Help,
    /// `status`.
    Status(StatusArgs),
    /// `members`.
    Members(MembersArgs),
    /// `found`.
    Found(FoundArgs),
    /// `remove`.
    Remove(RemoveArgs),
    /// `resume`.
    Resume(ResumeArgs),
    /// `export`.
    Export(super::ExportArgs),
    /// `recover`.
    Recover(super::RecoverArgs),
    /// `token`.
    Token(TokenArgs),
    /// `completion`.
    Completion(CompletionArgs),
    /// `why`.
    Why(WhyArgs),
    /// `failover`.
    Failover(FailoverArgs),
    /// `accept-loss`.
    AcceptLoss(AcceptLossArgs),
    /// `pause`.
    Pause(PauseArgs),
    /// `set`.
    Set(SetArgs),
    /// `auto`.
    Auto(AutoArgs),
    /// `apply`.
    Apply(ApplyArgs),
    /// `audit`.
    Audit(AuditArgs),
    /// `rollback`.
    Rollback(RollbackArgs),
    /// `downtime`.
    Downtime(DowntimeArgs),
    /// `events`.
    Events(EventsArgs),
    /// `history`.
    History(HistoryArgs),
    /// `timeline`.
    Timeline(TimelineArgs),
    /// `top`.
    Top(TopArgs),
    /// `topology`.
    Topology(TopologyArgs),
    /// `switchover`.
    Switchover(SwitchoverArgs),
    /// `check`.
    Check(CheckArgs),
    /// `drain`.
    Drain(DrainArgs),
    /// `boot-role`.
    BootRole(BootRoleArgs),
    /// Something clap has to say (usage of a subcommand): text, and whether it is an error.
    Message(String, bool),
}

/// Arguments of `status`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(name = "sentinel-node status", about = "Shows what a running sentinel knows")]
pub struct StatusArgs {
    /// Shows it again each second
    #[arg(long)]
    pub watch: bool,
    /// Admin address of the sentinel, host:port
    #[arg(long, default_value = ADMIN)]
    pub admin: String,
    /// Prints the JSON of /v1/status instead of a table
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `members`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node members",
    about = "Shows the group of sentinels, and the reason and the remedy where it does not act"
)]
pub struct MembersArgs {
    /// Admin address of the sentinel, host:port
    #[arg(long, default_value = ADMIN)]
    pub admin: String,
    /// Prints the JSON of /v1/members instead of tables
    #[arg(long)]
    pub json: bool,
}

/// Where a change is asked for, and with which right.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct ChangeArgs {
    /// Admin address of the sentinel, host:port
    #[arg(long, default_value = ADMIN)]
    pub admin: String,
    /// Its admin-token; others on this machine see arguments, so better in the environment as SENTINEL_ADMIN_TOKEN
    #[arg(long)]
    pub token: Option<Token>,
}

/// Arguments of `found`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node found",
    about = "Founds a group with this sentinel alone, without waiting for others"
)]
pub struct FoundArgs {
    #[command(flatten)]
    #[expect(missing_docs, reason = "clap would show it as the description of the command")]
    pub change: ChangeArgs,
}

/// Arguments of `remove`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node remove",
    about = "Removes a stopped sentinel from the group"
)]
pub struct RemoveArgs {
    /// Its id: 40 hexadecimal characters, as 'sentinel-node members' shows it
    #[arg(value_parser = |id: &str| SentinelId::new(id))]
    pub myid: SentinelId,
    /// Only tells what it would do
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    #[expect(missing_docs, reason = "clap would show it as the description of the command")]
    pub change: ChangeArgs,
}

/// Arguments of `resume`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node resume",
    about = "Ends a pause, or lets this group act again on a master that another group acts on"
)]
pub struct ResumeArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub master: MasterName,
    #[command(flatten)]
    #[expect(missing_docs, reason = "clap would show it as the description of the command")]
    pub change: ChangeArgs,
}

/// Arguments of `why`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node why",
    about = "Tells whether masters are healthy, what holds a failover back, and what would happen if one died now"
)]
pub struct WhyArgs {
    /// Name of the master; without it, all
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub master: Option<MasterName>,
    /// Admin address of the sentinel, host:port
    #[arg(long, default_value = ADMIN)]
    pub admin: String,
    /// Prints the JSON of /v1/why instead of words
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `failover`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node failover",
    about = "Replaces a master, and waits until that is done"
)]
pub struct FailoverArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub master: MasterName,
    /// The replica to promote, host:port; without it, the best one
    #[arg(long, conflicts_with = "coordinated")]
    pub to: Option<HostPort>,
    /// That replica, even if it lacks data that others hold
    #[arg(long, requires = "to")]
    pub accept_loss: bool,
    /// The master hands over by itself, as with Redis's FAILOVER
    #[arg(long)]
    pub coordinated: bool,
    /// Only tells who would be promoted, and what that would lose, or why nobody
    #[arg(long)]
    pub dry_run: bool,
    /// Prints JSON: the record of the failover (null while it goes on), or of a dry run the prediction
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    #[expect(missing_docs, reason = "clap would show it as the description of the command")]
    pub change: ChangeArgs,
}

/// Arguments of `events`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node events",
    about = "Shows the events of a sentinel: index, time, event"
)]
pub struct EventsArgs {
    /// Goes on with what happens
    #[arg(long, short)]
    pub follow: bool,
    /// Begins after the event with this index
    #[arg(long)]
    pub after: Option<u64>,
    /// So many at first
    #[arg(long, default_value_t = 100)]
    pub limit: usize,
    /// Admin address of the sentinel, host:port
    #[arg(long, default_value = ADMIN)]
    pub admin: String,
    /// Prints one line of JSON for each
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `history`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node history",
    about = "Shows the last failovers of a master, step by step"
)]
pub struct HistoryArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub master: MasterName,
    /// Admin address of the sentinel, host:port
    #[arg(long, default_value = ADMIN)]
    pub admin: String,
    /// Prints their JSON, the latest first
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `pause`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node pause",
    about = "Keeps all sentinels from doing anything about a master, until 'sentinel-node resume'"
)]
pub struct PauseArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub master: MasterName,
    #[command(flatten)]
    #[expect(missing_docs, reason = "clap would show it as the description of the command")]
    pub change: ChangeArgs,
}

/// Arguments of `accept-loss`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node accept-loss",
    about = "Gives up what other servers hold beside the master, or beside the server named"
)]
pub struct AcceptLossArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub master: MasterName,
    /// The server whose data counts, host:port; without it, the master
    pub server: Option<HostPort>,
    #[command(flatten)]
    #[expect(missing_docs, reason = "clap would show it as the description of the command")]
    pub change: ChangeArgs,
}

/// Arguments of `token`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node token",
    about = "Makes a token for the admin port, and the line of the configuration file that accepts it"
)]
pub struct TokenArgs {
    /// What it is good for: reader, operator (also failover, reset, resume) or admin (also the group of sentinels)
    pub role: Role,
    /// Whose it is, as the log names it
    pub name: String,
}

/// An admin-token. Never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(String);

impl Token {
    /// To be sent.
    pub(super) fn secret(&self) -> &str {
        &self.0
    }
}

impl From<String> for Token {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl FromStr for Token {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("******")
    }
}

/// Where a sentinel with the default `port` listens.
pub(super) const ADMIN: &str = "127.0.0.1:27379";

/// Printed by `--help`.
pub const USAGE: &str = "\
Usage: sentinel-node /path/to/sentinel.conf [--name value ...] [-]
       sentinel-node status [--watch] [--json] [--admin host:port]
       sentinel-node check [master] [--json] [--admin host:port]
       sentinel-node top [--token token] [--admin host:port]
       sentinel-node topology [master] [--json] [--admin host:port]
       sentinel-node why [master] [--json] [--admin host:port]
       sentinel-node failover <master> [--to host:port [--accept-loss] | --coordinated] [--dry-run] [--json] [--token token] [--admin host:port]
       sentinel-node switchover [master] [--to host:port] [--yes] [--token token] [--admin host:port]
       sentinel-node drain <host:port> [--timeout seconds] [--dry-run] [--json] [--token token] [--admin host:port]
       sentinel-node downtime [<host:port> <30m|2h|12:30|0>] [--reason text] [--json] [--token token] [--admin host:port]
       sentinel-node boot-role <host:port> [--wait] [--dir directory] [--master name] [--json] [--admin host:port]
       sentinel-node accept-loss <master> [host:port] [--token token] [--admin host:port]
       sentinel-node pause <master> [--token token] [--admin host:port]
       sentinel-node auto <on|off> <master> [--token token] [--admin host:port]
       sentinel-node apply <file> [--dry-run] [--json] [--token token] [--admin host:port]
       sentinel-node rollback <master> <index> [--dry-run] [--json] [--token token] [--admin host:port]
       sentinel-node set <master> <option=value> ... [--token token] [--admin host:port]
       sentinel-node events [--follow] [--after index] [--limit count] [--json] [--admin host:port]
       sentinel-node audit [master] [--after index] [--limit count] [--json] [--admin host:port]
       sentinel-node history <master> [--json] [--admin host:port]
       sentinel-node timeline <master> [--json] [--admin host:port]
       sentinel-node members [--json] [--admin host:port]
       sentinel-node found [--token token] [--admin host:port]
       sentinel-node remove <myid> [--dry-run] [--token token] [--admin host:port]
       sentinel-node resume <master> [--token token] [--admin host:port]
       sentinel-node export [--dir directory | --admin host:port] [--token token]
       sentinel-node recover [--dry-run] [--yes] [--token token] [--admin host:port]
       sentinel-node token <reader|operator|admin> <name>
       sentinel-node completion <bash|zsh|fish>
       sentinel-node -v | --version
       sentinel-node -h | --help

All that take --admin also take --tls (admin-tls yes) and --cacert file: whom to trust, else SENTINEL_ADMIN_CACERT in the environment.

Options after the file are further lines of it, the last one wins:
       sentinel-node /etc/sentinel.conf --port 26380 --loglevel verbose
A single - reads more lines from standard input.
failover, switchover, drain, downtime, accept-loss, pause, auto, set, rollback, apply, found, recover, remove and resume need a token of the sentinel: --token, or SENTINEL_ADMIN_TOKEN in the environment. So does looking at
one whose admin port is open to other machines.
";

/// What `--version` prints. Called as `redis-sentinel` (a link), it is the line that scripts read there.
#[must_use]
pub fn version(program: Option<&str>) -> String {
    let (ours, theirs, bits) = (env!("CARGO_PKG_VERSION"), crate::file::REDIS_VERSION, usize::BITS);
    let name = program
        .and_then(|path| path.rsplit('/').next())
        .unwrap_or_default();
    if name.starts_with("redis-") {
        format!(
            "Redis server v={theirs} sha=00000000:0 malloc=libc bits={bits} build=sentinel-on-raft-{ours}"
        )
    } else {
        format!(
            "Sentinel on Raft v={ours} (Redis Sentinel {theirs} compatible) bits={bits} commit={} layout={} log={} peer={}",
            env!("SENTINEL_COMMIT"),
            raft_store::codec::CODEC_VERSION,
            sentinel_proto::peer::LOG_VERSION,
            sentinel_proto::peer::PEER_VERSION
        )
    }
}

/// Called as `sentinelctl` (a link), the program only asks running sentinels, and starts none.
#[must_use]
pub fn is_control(program: Option<&str>) -> bool {
    program.and_then(|path| path.rsplit('/').next()) == Some("sentinelctl")
}

/// Reads the arguments after the program's name.
#[must_use]
pub fn parse(args: &[String]) -> Invocation {
    match args.first().map(String::as_str) {
        Some("-v" | "--version") => return Invocation::Version,
        Some("-h" | "--help") => return Invocation::Help,
        Some(word) => {
            if let Some(command) = command(word) {
                return (command.parse)(args);
            }
        }
        None => {}
    }
    let mut words = args;
    let mut file = None;
    let mut stdin = false;
    if let [first, rest @ ..] = words {
        if first == "-" {
            stdin = true;
            words = rest;
        } else if !first.starts_with('-') {
            file = Some(first.clone());
            words = rest;
        }
    }
    if let [rest @ .., last] = words {
        if last == "-" {
            stdin = true;
            words = rest;
        }
    }
    Invocation::Daemon {
        file,
        extra: lines(words),
        stdin,
    }
}

/// `--name value value` to `name "value" "value"` lines, as `server.c: main` reads them: what follows a name is its value,
/// also when it begins with two dashes (but not after `--save` and `--sentinel`, which need none); `"--name value"` in one
/// word is a whole line.
fn lines(words: &[String]) -> String {
    let mut text = String::new();
    let mut value_is_due = false;
    for (at, word) in words.iter().enumerate() {
        let Some(name) = word.strip_prefix("--").filter(|_| !value_is_due) else {
            text.push_str(&sentinel_proto::conf::quoted(word));
            text.push(' ');
            value_is_due = false;
            continue;
        };
        if !text.is_empty() {
            text.push('\n');
        }
        text.push_str(name);
        text.push(' ');
        let is = |option: &str| name.eq_ignore_ascii_case(option);
        let alone = words
            .get(at.saturating_add(1))
            .is_none_or(|next| next.starts_with("--"));
        if is("save") && alone {
            text.push_str("\"\"");
        }
        let is_whole = split_words(name.as_bytes()).is_some_and(|words| words.len() > 1);
        value_is_due = !is_whole && !(alone && (is("save") || is("sentinel")));
    }
    text
}

#[cfg(test)]
#[path = "args_tests.rs"]
mod tests;
