//! Tries a file's `auth-user` and `auth-pass` on the servers, because a wrong login would disable failover on every sentinel.

use futures::future::join_all;
use raft_store::RaftHandle;
use sentinel_core::clients::credentials::{Logins, is_accepted};
use sentinel_core::commit::{Attribution, Command, Group, GroupOptions, OptionChange, State};
use sentinel_proto::{HostPort, SentinelId};

use super::submitting::{RECHECK_INTERVAL, propose_all, run_bounded};
use crate::config::MasterConfig;
use crate::net::outgoing::{Login, Outgoing};
use crate::redis::link::LinkSettings;
use crate::redis::survey::accepts_login;

pub(super) fn login(options: &GroupOptions) -> Login {
    (options.auth_user.clone(), options.auth_pass.clone())
}

/// Whether each server accepts the committed login and the edited one. An answer is `None` if the server cannot be asked.
pub(super) async fn try_logins(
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

/// A server that accepts the committed login, and would reject the one that `changes` give.
pub(crate) async fn rejecting_server(
    group: &Group,
    changes: &[OptionChange],
    via: (&SentinelId, &Outgoing),
) -> Option<HostPort> {
    let mut options = group.options.clone();
    changes.iter().for_each(|change| change.apply_to(&mut options));
    if login(&options) == login(&group.options) {
        return None;
    }
    let answers = try_logins(group, &login(&options), via).await;
    let mut servers = group.servers().zip(answers);
    servers
        .find(|(_, logins)| logins.is_lockout())
        .map(|(server, _)| server.clone())
}

/// Proposes this file's `auth-user` and `auth-pass` for each master whose servers accept them, but not the committed ones.
pub async fn correct(
    mut masters: Vec<MasterConfig>,
    raft: &RaftHandle,
    via: (&SentinelId, &Outgoing),
    by: impl Fn() -> Attribution,
) {
    while !masters.is_empty() {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        let state = raft.state();
        let each = masters
            .iter()
            .map(|master| async { Some((master.clone(), corrected_login(master, &state, via).await?)) });
        let (open, corrections): (Vec<_>, Vec<_>) = run_bounded(each.collect()).await.into_iter().unzip();
        propose_all(corrections.into_iter().flatten().collect(), raft, &by).await;
        masters = open;
    }
}

/// Replaces committed credentials that no server accepts with this file's, because the first sentinel to import its file may
/// have had a mistyped password. Credentials that the audit log shows were changed later are left alone.
///
/// Returns `None` once there is nothing to correct, and otherwise the correction, if it is possible yet.
async fn corrected_login(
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
    if group.options.is_from_client {
        return None;
    }
    let entries = state
        .audit
        .entries()
        .filter(|entry| entry.master.as_ref() == Some(name));
    if entries
        .flat_map(|entry| &entry.options)
        .any(|altered| altered.after.is_login())
    {
        return None;
    }
    let servers = try_logins(group, &own, via).await;
    let correction = is_accepted(&servers).then(|| Command::SetOptions {
        master: name.clone(),
        changes: vec![OptionChange::AuthUser(own.0), OptionChange::AuthPass(own.1)],
    });
    servers
        .iter()
        .all(|server| server.committed != Some(true))
        .then_some(correction)
}
