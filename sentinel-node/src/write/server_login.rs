//! An edited `auth-user` or `auth-pass` applies to the whole cluster, so it waits until the servers accept it.

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use raft_store::RaftHandle;
use sentinel_core::credentials::{Logins, is_accepted, locks_out};
use sentinel_core::replicated::{Command, Group, GroupOptions, OptionChange, State};
use sentinel_proto::SentinelId;

use crate::file::{MasterConfig, seed};
use crate::net::outgoing::Outgoing;
use crate::redis::link::LinkSettings;
use crate::redis::survey::accepts_login;

/// Each server gets two connections. Without a limit, a large file could exhaust the descriptors, or the servers' `maxclients`.
const GROUPS_AT_ONCE: usize = 16;

type Login = (Option<String>, Option<String>);

fn login(options: &GroupOptions) -> Login {
    (options.auth_user.clone(), options.auth_pass.clone())
}

fn changes((user, password): Login) -> Vec<OptionChange> {
    vec![OptionChange::AuthUser(user), OptionChange::AuthPass(password)]
}

fn is_login(change: &OptionChange) -> bool {
    matches!(change, OptionChange::AuthUser(_) | OptionChange::AuthPass(_))
}

/// An edit that waits.
pub struct Withheld {
    /// As the file has it.
    pub(super) master: MasterConfig,
    committed: Login,
    edited: Login,
}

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

/// Takes the edits that must wait out of `masters`.
pub(super) async fn withhold(
    masters: &mut [MasterConfig],
    remembered: Option<&str>,
    state: &State,
    via: (&SentinelId, &Outgoing),
) -> Vec<Withheld> {
    let remembered = remembered.and_then(seed::from_lines).unwrap_or_default();
    // This sentinel opens no failover until its file is applied, so silent servers must not delay that for long.
    let deadline = tokio::time::sleep(crate::deadlines::TASK).deadline();
    let each = masters.iter_mut().map(|master| async {
        let before = remembered.iter().find(|before| before.name == master.name)?;
        let group = state.groups.get(&master.name)?;
        let (committed, was, now) = (login(&group.options), login(&before.options), login(&master.options));
        let pick = |was, now, committed: &Option<String>| if was == now { committed.clone() } else { now };
        let edited = (pick(was.0, now.0, &committed.0), pick(was.1, now.1, &committed.1));
        if edited == committed {
            return None;
        }
        let tried = tokio::time::timeout_at(deadline, try_logins(group, &edited, via)).await;
        if tried.is_ok_and(|servers| !locks_out(&servers)) {
            return None;
        }
        tracing::warn!(
            "A server of {} rejects the file's edited auth-user or auth-pass, or cannot be asked. The previous ones stay in use until it \
             accepts them. Add the password on every server, or correct the file",
            master.name
        );
        let withheld = Withheld { master: master.clone(), committed, edited };
        (master.options.auth_user, master.options.auth_pass) = login(&before.options);
        master.given.retain(|change| !is_login(change));
        master.given.extend(before.given.iter().filter(|change| is_login(change)).cloned());
        Some(withheld)
    });
    few_at_once(each.collect()).await
}

/// Runs checks that connect to the servers of one group each, and returns what they find.
pub(super) async fn few_at_once<T>(checks: Vec<impl Future<Output = Option<T>>>) -> Vec<T> {
    stream::iter(checks)
        .buffer_unordered(GROUPS_AT_ONCE)
        .filter_map(std::future::ready)
        .collect()
        .await
}

impl Withheld {
    /// The group, until this edit or a later change has replaced its credentials.
    pub(super) fn waits_for<'a>(&self, state: &'a State) -> Option<&'a Group> {
        let group = state.groups.get(&self.master.name)?;
        (login(&group.options) == self.committed).then_some(group)
    }

    /// The edit, if it is safe now.
    pub(super) async fn if_accepted(
        &self,
        raft: &RaftHandle,
        via: (&SentinelId, &Outgoing),
    ) -> Option<Command> {
        let state = raft.state();
        let group = self.waits_for(&state)?;
        let is_safe = is_accepted(&try_logins(group, &self.edited, via).await);
        (is_safe && self.waits_for(&raft.state()).is_some()).then(|| Command::SetOptions {
            master: self.master.name.clone(),
            changes: changes(self.edited.clone()),
        })
    }
}
