//! The command line: the daemon's arguments as Redis reads them, and subcommands that ask a running sentinel.
//!
//! | Exit status | Means |
//! |---|---|
//! | 0 | done, or all is well |
//! | 1 | refused, or the sentinel cannot be asked: nothing was changed |
//! | 2 | not done yet, or not all is well: the output says what |
//! | 3 | done, with remarks |

mod address;
mod apply;
mod args;
mod audit;
mod check;
mod commands;
mod completion;
mod downtime;
mod each;
mod events;
mod failover;
mod http;
mod members;
mod members_page;
mod options;
mod progress;
mod recovery;
mod render;
mod rollback;
mod servers;
mod status;
mod switchover;
mod timeline;
mod token;
mod top;
mod topology;
mod why;

pub use apply::{ApplyArgs, apply as run_apply};
pub use args::{
    AcceptLossArgs, ChangeArgs, EventsArgs, FailoverArgs, FoundArgs, HistoryArgs, Invocation, MembersArgs,
    PauseArgs, RemoveArgs, ResumeArgs, StatusArgs, Token, TokenArgs, USAGE, WhyArgs, is_control, parse,
    version,
};
pub use audit::{AuditArgs, audit as run_audit};
pub use check::{CheckArgs, check as run_check};
pub use completion::{CompletionArgs, completion as run_completion};
pub use downtime::{DowntimeArgs, downtime as run_downtime};
pub use events::{events as run_events, history as run_history};
pub use failover::{accept_loss as run_accept_loss, failover as run_failover, paused as run_pause};
pub use members::{found as run_found, members as run_members, remove as run_remove, resume as run_resume};
pub use options::{AutoArgs, SetArgs, auto as run_auto, set as run_set};
pub use recovery::{ExportArgs, RecoverArgs, export as run_export, recover as run_recover};
pub use rollback::{RollbackArgs, rollback as run_rollback};
pub use servers::{BootRoleArgs, DrainArgs, boot_role as run_boot_role, drain as run_drain};
pub use status::run as run_status;
pub use switchover::{SwitchoverArgs, switchover as run_switchover};
pub use timeline::{TimelineArgs, timeline as run_timeline};
pub use token::token as run_token;
pub use top::{TopArgs, top as run_top};
pub use topology::{TopologyArgs, topology as run_topology};
pub use why::run as run_why;
