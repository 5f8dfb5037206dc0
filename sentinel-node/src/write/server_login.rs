//! An edited `auth-user` or `auth-pass` applies to the whole cluster, so it waits until the servers accept it.

use std::time::Duration;

use futures::future::join_all;
use raft_store::RaftHandle;
use sentinel_core::credentials::{Logins, locks_out};
use sentinel_core::replicated::{Command, Group, GroupOptions, OptionChange, State};
use sentinel_proto::{MasterName, SentinelId};

use crate::file::{MasterConfig, seed};
use crate::net::outgoing::Outgoing;
use crate::redis::link::LinkSettings;
use crate::redis::survey::accepts_login;

const RETRY_AFTER: Duration = Duration::from_secs(2);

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
    master: MasterName,
    committed: Login,
    edited: Login,
}

async fn would_lock_out(group: &Group, edited: &Login, (myid, outgoing): (&SentinelId, &Outgoing)) -> bool {
    let mut options = group.options.clone();
    (options.auth_user, options.auth_pass) = edited.clone();
    let answers = group.servers().map(|server| async {
        let link = |options| LinkSettings::new(server.clone(), options, myid, outgoing);
        let (committed, edited) = (link(&group.options), link(&options));
        let (committed, edited) = tokio::join!(accepts_login(&committed), accepts_login(&edited));
        Logins { committed, edited }
    });
    locks_out(&join_all(answers).await)
}

/// Takes the edits that must wait out of `masters`.
pub(super) async fn withhold(
    masters: &mut [MasterConfig],
    remembered: Option<&str>,
    state: &State,
    via: (&SentinelId, &Outgoing),
) -> Vec<Withheld> {
    let remembered = remembered.and_then(seed::from_lines).unwrap_or_default();
    let each = masters.iter_mut().map(|master| async {
        let before = remembered.iter().find(|before| before.name == master.name)?;
        let group = state.groups.get(&master.name)?;
        let (committed, was, now) = (login(&group.options), login(&before.options), login(&master.options));
        let pick = |was, now, committed: &Option<String>| if was == now { committed.clone() } else { now };
        let edited = (pick(was.0, now.0, &committed.0), pick(was.1, now.1, &committed.1));
        if edited == committed || !would_lock_out(group, &edited, via).await {
            return None;
        }
        tracing::warn!(
            "A server of {} rejects the file's edited auth-user or auth-pass, so the previous ones stay in use until it accepts them. \
             Add the password on every server, or correct the file",
            master.name
        );
        (master.options.auth_user, master.options.auth_pass) = login(&before.options);
        master.given.retain(|change| !is_login(change));
        master.given.extend(before.given.iter().filter(|change| is_login(change)).cloned());
        Some(Withheld { master: master.name.clone(), committed, edited })
    });
    join_all(each).await.into_iter().flatten().collect()
}

impl Withheld {
    /// Waits until the edit is safe, and returns it. `None` means that a later change has replaced it.
    pub(super) async fn when_accepted(
        &self,
        raft: &RaftHandle,
        via: (&SentinelId, &Outgoing),
    ) -> Option<Command> {
        loop {
            tokio::time::sleep(RETRY_AFTER).await;
            let state = raft.state();
            let group = state
                .groups
                .get(&self.master)
                .filter(|group| login(&group.options) == self.committed)?;
            let master = LinkSettings::new(group.address.clone(), &group.options, via.0, via.1);
            // Silence is no reason to apply a password that was rejected.
            if accepts_login(&master).await.is_some() && !would_lock_out(group, &self.edited, via).await {
                return Some(Command::SetOptions {
                    master: self.master.clone(),
                    changes: changes(self.edited.clone()),
                });
            }
        }
    }
}
