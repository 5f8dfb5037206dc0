//! Tracks the logins of other sentinels, so that ACL changes can revoke them. Their connections are not in the client table.

use std::collections::BTreeMap;

use bytes::Bytes;
use sentinel_core::clients::acl::{User, Users};
use sentinel_proto::command::find_by_full_name;
use tokio::sync::oneshot;

use crate::config::sha256;

pub(super) fn may_peer(user: &User) -> bool {
    find_by_full_name("sentinel|peer").is_some_and(|spec| user.check(spec, &["sentinel", "peer"]).is_ok())
}

/// The users that ACL commands have changed or deleted, and whether each ever had `+sentinel|peer`.
///
/// A sentinel accepts its own `sentinel-pass` and `requirepass` even without such a user, until an ACL command revokes them.
#[derive(Debug, Clone, Default)]
pub(super) struct ChangedUsers(BTreeMap<Vec<u8>, bool>);

impl ChangedUsers {
    pub(super) fn record(&mut self, before: &Users, after: &Users) {
        for user in before.all() {
            if after.get(user.name()).is_none_or(|new| new.line() != user.line()) {
                *self.0.entry(user.name().to_vec()).or_default() |= may_peer(user);
            }
        }
    }

    pub(super) fn revokes(&self, users: &Users, (name, password): (&[u8], &[u8])) -> bool {
        self.0.get(name).is_some_and(|could_peer| {
            users
                .get(name)
                .is_none_or(|user| !user.accepts(password, sha256) || *could_peer && !may_peer(user))
        })
    }
}

/// The accepted connections of sentinels, by user. Dropping a sender closes its connection.
#[derive(Debug, Default)]
pub(super) struct Logins(Vec<(Bytes, oneshot::Sender<()>)>);

impl Logins {
    pub(super) fn add(&mut self, user: Bytes, open: oneshot::Sender<()>) {
        // Forget the connections that have ended, without closing any.
        self.close(|_| false);
        self.0.push((user, open));
    }

    /// Closes the connections of these users, and returns their number.
    pub(super) fn close(&mut self, matches_user: impl Fn(&[u8]) -> bool) -> usize {
        self.0.retain(|(_, open)| !open.is_closed());
        self.0.extract_if(.., |(user, _)| matches_user(user)).count()
    }

    /// As in Redis, a changed password or a disabled user closes nothing.
    pub(super) fn close_revoked(&mut self, before: &Users, after: &Users) {
        let could_peer = |name: &[u8]| before.get(name).is_some_and(|user| may_peer(user));
        self.close(|name| match after.get(name) {
            Some(user) => could_peer(name) && !may_peer(user),
            None => before.get(name).is_some(),
        });
    }
}
