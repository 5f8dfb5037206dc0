//! The subcommands: one row each.

use clap::{CommandFactory as _, Parser};

use super::address::secured;
use super::apply::ApplyArgs;
use super::args::{
    AcceptLossArgs, EventsArgs, FailoverArgs, FoundArgs, HistoryArgs, Invocation, MembersArgs, PauseArgs,
    RemoveArgs, ResumeArgs, StatusArgs, TokenArgs, WhyArgs,
};
use super::audit::AuditArgs;
use super::check::CheckArgs;
use super::completion::CompletionArgs;
use super::downtime::DowntimeArgs;
use super::options::{AutoArgs, SetArgs};
use super::rollback::RollbackArgs;
use super::servers::{BootRoleArgs, DrainArgs};
use super::switchover::SwitchoverArgs;
use super::timeline::TimelineArgs;
use super::top::TopArgs;
use super::topology::TopologyArgs;

/// One subcommand.
pub(super) struct Command {
    /// Its word.
    pub(super) name: &'static str,
    /// Reads its arguments, the word included.
    pub(super) parse: fn(&[String]) -> Invocation,
    /// Its options, for whoever describes them.
    pub(super) shape: fn() -> clap::Command,
}

/// All of them.
pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "status",
        parse: |args| subcommand(args, Invocation::Status),
        shape: StatusArgs::command,
    },
    Command {
        name: "check",
        parse: |args| subcommand(args, Invocation::Check),
        shape: CheckArgs::command,
    },
    Command {
        name: "top",
        parse: |args| subcommand(args, Invocation::Top),
        shape: TopArgs::command,
    },
    Command {
        name: "topology",
        parse: |args| subcommand(args, Invocation::Topology),
        shape: TopologyArgs::command,
    },
    Command {
        name: "why",
        parse: |args| subcommand(args, Invocation::Why),
        shape: WhyArgs::command,
    },
    Command {
        name: "failover",
        parse: |args| subcommand(args, Invocation::Failover),
        shape: FailoverArgs::command,
    },
    Command {
        name: "switchover",
        parse: |args| subcommand(args, Invocation::Switchover),
        shape: SwitchoverArgs::command,
    },
    Command {
        name: "drain",
        parse: |args| subcommand(args, Invocation::Drain),
        shape: DrainArgs::command,
    },
    Command {
        name: "downtime",
        parse: |args| subcommand(args, Invocation::Downtime),
        shape: DowntimeArgs::command,
    },
    Command {
        name: "boot-role",
        parse: |args| subcommand(args, Invocation::BootRole),
        shape: BootRoleArgs::command,
    },
    Command {
        name: "accept-loss",
        parse: |args| subcommand(args, Invocation::AcceptLoss),
        shape: AcceptLossArgs::command,
    },
    Command {
        name: "pause",
        parse: |args| subcommand(args, Invocation::Pause),
        shape: PauseArgs::command,
    },
    Command {
        name: "resume",
        parse: |args| subcommand(args, Invocation::Resume),
        shape: ResumeArgs::command,
    },
    Command {
        name: "auto",
        parse: |args| subcommand(args, Invocation::Auto),
        shape: AutoArgs::command,
    },
    Command {
        name: "apply",
        parse: |args| subcommand(args, Invocation::Apply),
        shape: ApplyArgs::command,
    },
    Command {
        name: "rollback",
        parse: |args| subcommand(args, Invocation::Rollback),
        shape: RollbackArgs::command,
    },
    Command {
        name: "set",
        parse: |args| subcommand(args, Invocation::Set),
        shape: SetArgs::command,
    },
    Command {
        name: "events",
        parse: |args| subcommand(args, Invocation::Events),
        shape: EventsArgs::command,
    },
    Command {
        name: "audit",
        parse: |args| subcommand(args, Invocation::Audit),
        shape: AuditArgs::command,
    },
    Command {
        name: "history",
        parse: |args| subcommand(args, Invocation::History),
        shape: HistoryArgs::command,
    },
    Command {
        name: "timeline",
        parse: |args| subcommand(args, Invocation::Timeline),
        shape: TimelineArgs::command,
    },
    Command {
        name: "members",
        parse: |args| subcommand(args, Invocation::Members),
        shape: MembersArgs::command,
    },
    Command {
        name: "found",
        parse: |args| subcommand(args, Invocation::Found),
        shape: FoundArgs::command,
    },
    Command {
        name: "remove",
        parse: |args| subcommand(args, Invocation::Remove),
        shape: RemoveArgs::command,
    },
    Command {
        name: "export",
        parse: |args| subcommand(args, Invocation::Export),
        shape: super::ExportArgs::command,
    },
    Command {
        name: "recover",
        parse: |args| subcommand(args, Invocation::Recover),
        shape: super::RecoverArgs::command,
    },
    Command {
        name: "token",
        parse: |args| subcommand(args, Invocation::Token),
        shape: TokenArgs::command,
    },
    Command {
        name: "completion",
        parse: |args| subcommand(args, Invocation::Completion),
        shape: CompletionArgs::command,
    },
];

/// The one of that name.
pub(super) fn command(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.name == name)
}

fn subcommand<A: Parser>(args: &[String], invocation: fn(A) -> Invocation) -> Invocation {
    match A::try_parse_from(secured(args)) {
        Ok(args) => invocation(args),
        Err(error) => Invocation::Message(error.render().to_string(), error.use_stderr()),
    }
}
