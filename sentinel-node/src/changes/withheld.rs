//! Delays risky edits of the configuration file. An edit of one file applies to the whole cluster, so a mistake in it could
//! disable failover everywhere.
//!
//! | Edit | Waits until |
//! |---|---|
//! | `auth-user`, `auth-pass` | the servers accept it |
//! | the master's address | a master answers there, and the address means the same to all sentinels |
//! | a higher quorum | there are that many sentinels |

use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use raft_store::RaftHandle;
use sentinel_core::clients::credentials::{Logins, is_accepted, locks_out};
use sentinel_core::commit::{Command, Group, GroupOptions, OptionChange, State};
use sentinel_proto::{HostPort, SentinelId};

use crate::config::{MasterConfig, seed};
use crate::net::outgoing::{Login, Outgoing};
use crate::redis::link::LinkSettings;
use crate::redis::survey::{accepts_login, is_master};

/// The pause between two tests of an edit.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Each server gets two connections. Without a limit, a large file could exhaust the descriptors, or the servers' `maxclients`.
const GROUPS_AT_ONCE: usize = 16;

fn login(options: &GroupOptions) -> Login {
    (options.auth_user.clone(), options.auth_pass.clone())
}

fn changes((user, password): Login) -> Vec<OptionChange> {
    vec![OptionChange::AuthUser(user), OptionChange::AuthPass(password)]
}

fn is_login(change: &OptionChange) -> bool {
    matches!(change, OptionChange::AuthUser(_) | OptionChange::AuthPass(_))
}

/// A value that an edit sets.
#[derive(Clone, PartialEq, Eq)]
enum Edit {
    Login(Login),
    Address(HostPort),
    OdownQuorum(u32),
}

impl Edit {
    /// The edits between two versions of a master's lines that would change its group.
    fn between(before: &MasterConfig, now: &MasterConfig, group: &Group, state: &State) -> Vec<Self> {
        let (committed, was, is) = (login(&group.options), login(&before.options), login(&now.options));
        let pick = |was, is, committed: &Option<String>| if was == is { committed.clone() } else { is };
        let mut edits = vec![Self::Login((
            pick(was.0, is.0, &committed.0),
            pick(was.1, is.1, &committed.1),
        ))];
        // Until failover is enabled, an edit is how an operator corrects the first version.
        if state.membership.enabled.contains(&group.name) {
            edits.extend((group.address == before.address).then(|| Self::Address(now.address.clone())));
            let odown_quorum = now.options.odown_quorum;
            let is_raised =
                odown_quorum != before.options.odown_quorum && odown_quorum > group.options.odown_quorum;
            edits.extend(is_raised.then_some(Self::OdownQuorum(odown_quorum)));
        }
        edits.retain(|edit| edit.value_in(group) != *edit);
        edits
    }

    /// The group's value of the same setting.
    fn value_in(&self, group: &Group) -> Self {
        match self {
            Self::Login(_) => Self::Login(login(&group.options)),
            Self::Address(_) => Self::Address(group.address.clone()),
            Self::OdownQuorum(_) => Self::OdownQuorum(group.options.odown_quorum),
        }
    }

    /// Copies this setting between two versions of the lines.
    fn copy(&self, from: &MasterConfig, to: &mut MasterConfig) {
        match self {
            Self::Login(_) => {
                (to.options.auth_user, to.options.auth_pass) = login(&from.options);
                to.explicit_options.retain(|change| !is_login(change));
                to.explicit_options.extend(
                    from.explicit_options
                        .iter()
                        .filter(|change| is_login(change))
                        .cloned(),
                );
            }
            Self::Address(_) => to.address = from.address.clone(),
            Self::OdownQuorum(_) => to.options.odown_quorum = from.options.odown_quorum,
        }
    }

    /// `has_waited` is false at startup, and true once the edit has been withheld. Some server must then accept an edited login:
    /// stopping the one that rejected it is not enough. `via` holds this sentinel's ID and connection settings.
    async fn is_safe(
        &self,
        group: &Group,
        state: &State,
        has_waited: bool,
        via: (&SentinelId, &Outgoing),
    ) -> bool {
        match self {
            Self::Login(edited) if has_waited => is_accepted(&try_logins(group, edited, via).await),
            Self::Login(edited) => !locks_out(&try_logins(group, edited, via).await),
            Self::Address(address) => {
                let is_ambiguous = address.is_loopback()
                    && state.members.values().any(|member| !member.address.is_loopback());
                (!is_ambiguous || group.address.is_loopback())
                    && is_master(&LinkSettings::of(group, address.clone(), via.0, via.1)).await
            }
            Self::OdownQuorum(odown_quorum) => {
                state.monitoring_members(&group.name).count() >= *odown_quorum as usize
            }
        }
    }

    fn warning(&self, group: &Group) -> String {
        let Group { name, address, .. } = group;
        match self {
            Self::Login(_) => format!(
                "A server of {name} rejects the file's edited auth-user or auth-pass, or cannot be asked. The previous ones stay in use \
                 until it accepts them. Add the password on every server, or correct the file"
            ),
            Self::Address(edited) => format!(
                "The file now names {edited} as the master of {name}, but the sentinels cannot all find a master there. {address} stays \
                 in use until they can. Start that server, or correct the file"
            ),
            Self::OdownQuorum(edited) => format!(
                "The file now has a quorum of {edited} for {name}, which has fewer sentinels. The previous quorum stays in use until \
                 enough have joined. Start them, or correct the file"
            ),
        }
    }
}

/// An edit that is delayed until it is safe.
pub struct WithheldEdit {
    /// The master's configuration as written in the file.
    master: MasterConfig,
    /// The group's value when the edit was withheld.
    committed: Edit,
    edited: Edit,
}

/// Whether each server accepts the committed login and the edited one. An answer is `None` if the server cannot be asked.
async fn try_logins(
    group: &Group,
    edited: &Login,
    (myid, outgoing): (&SentinelId, &Outgoing),
) -> Vec<Logins> {
    let mut options = group.options.clone();
    (options.auth_user, options.auth_pass) = edited.clone();
    let answers = group.servers().map(|server| async {
        let link = |options| LinkSettings::new(server.clone(), options, myid, outgoing);
        let (committed, edited) = (link(&group.options), link(&options));
        let (committed, edited) = tokio::join!(accepts_login(&committed), accepts_login(&edited));
        Logins { committed, edited }
    });
    join_all(answers).await
}

/// Takes the edits that are not yet safe out of `masters`. `remembered` holds the lines before the edits.
pub(super) async fn withhold(
    masters: &mut [MasterConfig],
    remembered: Option<&str>,
    state: &State,
    via: (&SentinelId, &Outgoing),
) -> Vec<WithheldEdit> {
    let remembered = remembered.and_then(seed::from_lines).unwrap_or_default();
    // This sentinel opens no failover until its file is applied, so silent servers must not delay that for long.
    let deadline = tokio::time::sleep(crate::deadlines::TASK).deadline();
    let each = masters.iter_mut().map(|master| async {
        let before = remembered.iter().find(|before| before.name == master.name)?;
        let group = state.groups.get(&master.name)?;
        let mut withheld = Vec::new();
        for edited in Edit::between(before, master, group, state) {
            if tokio::time::timeout_at(deadline, edited.is_safe(group, state, false, via)).await != Ok(true) {
                tracing::warn!("{}", edited.warning(group));
                let as_written = master.clone();
                edited.copy(before, master);
                withheld.push(WithheldEdit {
                    master: as_written,
                    committed: edited.value_in(group),
                    edited,
                });
            }
        }
        Some(withheld)
    });
    run_bounded(each.collect()).await.into_iter().flatten().collect()
}

/// Those of `changes` that are safe now. The sentinels' files have changed to them.
pub(super) async fn safe_changes(
    mut changes: Vec<OptionChange>,
    group: &Group,
    state: &State,
    via: (&SentinelId, &Outgoing),
) -> Vec<OptionChange> {
    let mut options = group.options.clone();
    changes.iter().for_each(|change| change.apply_to(&mut options));
    if changes.iter().any(is_login)
        && !Edit::Login(login(&options))
            .is_safe(group, state, true, via)
            .await
    {
        changes.retain(|change| !is_login(change));
    }
    if options.has_conflict() {
        changes
            .retain(|change| !matches!(change, OptionChange::Durability(_) | OptionChange::FenceMaster(_)));
    }
    let is_raised = options.odown_quorum > group.options.odown_quorum;
    if is_raised
        && !Edit::OdownQuorum(options.odown_quorum)
            .is_safe(group, state, true, via)
            .await
    {
        changes.retain(|change| !matches!(change, OptionChange::OdownQuorum(_)));
    }
    changes
}

/// Replaces committed credentials that no server accepts with this file's, because the first sentinel to import its file may
/// have had a mistyped password. Credentials that the audit log shows were changed later are left alone.
///
/// Returns `None` once there is nothing to correct, and otherwise the correction, if it is possible yet.
pub(super) async fn corrected_login(
    master: &MasterConfig,
    state: &State,
    via: (&SentinelId, &Outgoing),
) -> Option<Option<Command>> {
    let (own, name) = (login(&master.options), &master.name);
    let Some(group) = state
        .groups
        .get(name)
        .filter(|group| login(&group.options) != own && !state.is_unjoined())
    else {
        return (!state.membership.enabled.contains(name)).then_some(None);
    };
    let entries = state
        .audit
        .entries()
        .filter(|entry| entry.master.as_ref() == Some(name));
    if entries
        .flat_map(|entry| &entry.options)
        .any(|altered| is_login(&altered.after))
    {
        return None;
    }
    let servers = try_logins(group, &own, via).await;
    let correction = is_accepted(&servers).then(|| Command::SetOptions {
        master: name.clone(),
        changes: changes(own),
    });
    servers
        .iter()
        .all(|server| server.committed != Some(true))
        .then_some(correction)
}

/// Runs checks that connect to the servers of one group each, and returns what they find.
pub(super) async fn run_bounded<T>(checks: Vec<impl Future<Output = Option<T>>>) -> Vec<T> {
    stream::iter(checks)
        .buffer_unordered(GROUPS_AT_ONCE)
        .filter_map(std::future::ready)
        .collect()
        .await
}

impl WithheldEdit {
    /// The group, until this edit or a later change has replaced its value.
    pub(super) fn pending_group<'a>(&self, state: &'a State) -> Option<&'a Group> {
        let group = state.groups.get(&self.master.name)?;
        (self.edited.value_in(group) == self.committed).then_some(group)
    }

    /// The command that applies the edit, if it is safe now.
    pub(super) async fn command_if_safe(
        &self,
        raft: &RaftHandle,
        via: (&SentinelId, &Outgoing),
    ) -> Option<Command> {
        let (state, master) = (raft.state(), self.master.name.clone());
        let group = self.pending_group(&state)?;
        let is_safe = self.edited.is_safe(group, &state, true, via).await;
        (is_safe && self.pending_group(&raft.state()).is_some()).then(|| match self.edited.clone() {
            Edit::Login(edited) => Command::SetOptions {
                master,
                changes: changes(edited),
            },
            Edit::Address(address) => Command::SetAddress {
                master,
                address,
                expected: group.address.clone(),
            },
            Edit::OdownQuorum(edited) => Command::SetOptions {
                master,
                changes: vec![OptionChange::OdownQuorum(edited)],
            },
        })
    }

    /// Enters the edit into the lines that count as applied.
    pub(super) fn record(&self, applied: &mut [MasterConfig]) {
        if let Some(master) = applied.iter_mut().find(|master| master.name == self.master.name) {
            self.edited.copy(&self.master, master);
        }
    }
}
