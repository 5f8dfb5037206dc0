//! Applies attributed commands, which wrap another command with the user who requested it, and records them in the audit log.

use std::fmt;
use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName};
use serde::de::value::EnumAccessDeserializer;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, IntoDeserializer, Visitor};

use super::LedgerChange;
use super::Suspension;
use super::apply::apply_command;
use super::audit::{Attribution, Entry, OptionDiff};
use super::change::Change;
use super::command::{Command, Rejection};
use super::options::{GroupOptions, OptionChange};
use super::payload::{OpenFailover, SetDowntime};
use super::plan::PlanCause;
use super::state::State;

/// Applies the inner command, and adds an audit entry for what it changed.
pub(super) fn apply_attributed(
    state: &mut State,
    index: u64,
    by: &Attribution,
    command: &Command,
) -> Result<Vec<Change>, Rejection> {
    if matches!(command, Command::Attributed { .. }) {
        return Err(Rejection::WrongPhase);
    }
    let summary = summarize(state, command);
    let mut changes = apply_command(state, index, command)?;
    // Only a client of the sentinel port has an address and no role.
    let is_client =
        by.author.role.is_empty() && !by.author.address.is_empty() && state.supports(super::SECRETS_SINCE);
    if let (Command::Monitor { .. }, [Change::Monitored(group)], true) =
        (command, &mut changes[..], is_client)
    {
        Arc::make_mut(group).options.is_from_client = true;
        state.groups.insert(group.name.clone(), Arc::clone(group));
    }
    if let Some(Summary {
        master,
        text,
        options,
    }) = summary
    {
        let entry = Entry {
            index,
            by: by.clone(),
            master,
            summary: text,
            options,
        };
        Arc::make_mut(&mut state.audit).push(entry);
    }
    Ok(changes)
}

/// The description of a command in the audit log.
struct Summary {
    master: Option<MasterName>,
    text: String,
    options: Vec<OptionDiff>,
}

impl Summary {
    fn of(master: &MasterName, text: String) -> Self {
        Self {
            master: Some(master.clone()),
            text,
            options: Vec::new(),
        }
    }

    fn with_options(mut self, options: Vec<OptionDiff>) -> Self {
        self.options = options;
        self
    }
}

/// Formats an address as two command arguments.
fn as_args(server: &HostPort) -> String {
    format!("{} {}", server.host, server.port)
}

/// Describes a command in `SENTINEL` syntax. Returns `None` if it changes nothing, or if users cannot request it.
fn summarize(state: &State, command: &Command) -> Option<Summary> {
    Some(match command {
        Command::Monitor {
            master,
            address,
            options,
            ..
        } => {
            let new = !state.groups.contains_key(master);
            let text = format!(
                "SENTINEL MONITOR {master} {} {}",
                as_args(address),
                options.odown_quorum
            );
            let defaults = GroupOptions::with_quorum(options.odown_quorum);
            new.then(|| Summary::of(master, text).with_options(OptionDiff::between(&defaults, options)))?
        }
        Command::Remove { master } => {
            let group = state.groups.get(master)?;
            let text = format!("SENTINEL REMOVE {master} (it was at {})", group.address);
            let defaults = GroupOptions::with_quorum(1);
            Summary::of(master, text).with_options(OptionDiff::between(&group.options, &defaults))
        }
        Command::SetOptions { master, changes } => {
            let mut options = state.groups.get(master)?.options.clone();
            let altered = |change: &OptionChange| {
                let before = change.value_in(&options);
                change.apply_to(&mut options);
                OptionDiff::new(&before, &change.value_in(&options))
            };
            let altered: Vec<OptionDiff> = changes.iter().filter_map(altered).collect();
            let words: Vec<String> = altered.iter().map(|option| option.after.event_text()).collect();
            let text = format!("SENTINEL SET {master} {}", words.join(" "));
            (!altered.is_empty()).then(|| Summary::of(master, text).with_options(altered))?
        }
        Command::SetAddress { master, address, .. } => {
            let before = &state.groups.get(master)?.address;
            let text = format!(
                "sentinel monitor {master} {} (it was at {before})",
                as_args(address)
            );
            Summary::of(master, text)
        }
        Command::Reset { masters } => {
            let names: Vec<&str> = masters.iter().map(MasterName::as_str).collect();
            Summary {
                master: masters.first().filter(|_| masters.len() == 1).cloned(),
                text: format!("SENTINEL RESET {}", names.join(" ")),
                options: Vec::new(),
            }
        }
        Command::BanKey { .. } | Command::Unexpect { .. } | Command::RaiseLogVersion { .. } => {
            return summarize_membership(state, command);
        }
        _ => return summarize_control(state, command),
    })
}

/// Describes the commands that start, pause or otherwise control a master's failovers.
fn summarize_control(state: &State, command: &Command) -> Option<Summary> {
    Some(match command {
        Command::OpenFailover(OpenFailover {
            master,
            cause,
            choice,
            ..
        }) => {
            let to = choice
                .as_ref()
                .map(|(replica, _)| format!(" TO {}", as_args(replica)));
            let how = match cause {
                PlanCause::Coordinated => " COORDINATED",
                PlanCause::Named { accept_loss: true } => " ACCEPT-LOSS",
                PlanCause::ObjectivelyDown { .. } | PlanCause::Forced | PlanCause::Named { .. } => "",
            };
            Summary::of(
                master,
                format!("SENTINEL FAILOVER {master}{}{how}", to.unwrap_or_default()),
            )
        }
        Command::AcceptLoss { master, address, .. } => Summary::of(
            master,
            format!("SENTINEL ACCEPT-LOSS {master} {}", as_args(address)),
        ),
        Command::Suspend { master, other } if *other == Suspension::Paused => {
            let new = !state.membership.suspended.contains_key(master);
            new.then(|| Summary::of(master, format!("SENTINEL PAUSE {master}")))?
        }
        Command::SetDowntime(SetDowntime {
            master,
            server,
            downtime,
            at: now,
        }) => {
            let seconds = downtime.until.0.saturating_sub(now.0) / 1_000;
            let reason = &downtime.reason;
            let text = format!("SENTINEL DOWNTIME {} {seconds} {reason}", as_args(server));
            Summary::of(master, text.trim_end().to_owned())
        }
        Command::Ledger(master, change) => Summary::of(
            master,
            match &**change {
                LedgerChange::Add(server, _) => format!("SENTINEL ADD-REPLICA {master} {}", as_args(server)),
                LedgerChange::Destroy(server) => {
                    format!("SENTINEL DECLARE-DESTROYED {master} {}", as_args(server))
                }
                LedgerChange::Enable(..) => {
                    let server = state.groups.get(master)?.ledger.as_ref()?.alarm.as_ref()?;
                    format!("SENTINEL SET {master} durability sync (clears the alarm about {server})")
                }
                _ => return None,
            },
        ),
        Command::SetAside(master, step) => match **step {
            super::SetAsideStep::Remove(number, _) => {
                Summary::of(master, format!("set-aside {master} delete {number}"))
            }
            _ => return None,
        },
        Command::Resume { master } => Summary::of(master, format!("SENTINEL RESUME {master}")),
        _ => return None,
    })
}

fn summarize_membership(state: &State, command: &Command) -> Option<Summary> {
    let text = match command {
        Command::BanKey { node, .. } => match state.members.get(node) {
            Some(member) => format!("SENTINEL RAFT REMOVE {} ({})", member.myid, member.address),
            None => format!("SENTINEL RAFT REMOVE {node}"),
        },
        Command::Unexpect { myid, address } => {
            let myid = myid.as_ref().map(|myid| format!("{myid} "));
            format!("SENTINEL RAFT REMOVE {}({address})", myid.unwrap_or_default())
        }
        // This command is attributed only at the start of a log, to record who bootstrapped the cluster.
        Command::RaiseLogVersion { .. } => "SENTINEL RAFT FOUND".to_owned(),
        _ => return None,
    };
    Some(Summary {
        master: None,
        text,
        options: Vec::new(),
    })
}

/// Deserializes a command that is not itself attributed. Unlimited nesting would overflow the stack.
pub(super) fn unsigned<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<Command>, D::Error> {
    deserializer
        .deserialize_enum("Command", &[], Unattributed)
        .map(Box::new)
}

/// The variant index of `Command::Attributed`. The encoding stores indices instead of names.
const ATTRIBUTED_VARIANT: u32 = 31;

struct Unattributed;

impl<'de> Visitor<'de> for Unattributed {
    type Value = Command;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a command without an author")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<Command, A::Error> {
        let (variant, content) = data.variant::<u32>()?;
        if variant == ATTRIBUTED_VARIANT {
            return Err(A::Error::custom("a command with two authors"));
        }
        Command::deserialize(EnumAccessDeserializer::new(PeekedEnum { variant, content }))
    }
}

/// Replays an enum whose variant index has already been read.
struct PeekedEnum<V> {
    variant: u32,
    content: V,
}

impl<'de, V: serde::de::VariantAccess<'de>> EnumAccess<'de> for PeekedEnum<V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        let variant = seed.deserialize(self.variant.into_deserializer())?;
        Ok((variant, self.content))
    }
}

#[cfg(test)]
#[path = "attributed_tests.rs"]
mod tests;
