//! Which errors to the first commands over a connection end it.
//!
//! A server without a password answers AUTH with an error, and serves the connection all the same, as in the middle of a roll-out of a
//! password. So that error is a hint, and the next command decides (sentinel.c `sentinelSendAuthIfNeeded` discards the answer).

use super::types::LinkFailure;

/// The commands, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Greeting {
    /// AUTH, where a password is configured.
    Auth,
    /// CLIENT SETNAME. A user without the right to it still may probe.
    Name,
}

impl Greeting {
    /// What an error means, by its code (`None` = no Redis server sent it) and its text. `None` = the connection serves.
    #[must_use]
    pub fn failure(self, code: Option<&str>, text: &str) -> Option<LinkFailure> {
        match code {
            Some("NOAUTH" | "WRONGPASS") => (self == Self::Name).then_some(LinkFailure::Auth),
            None | Some("DENIED") => Some(LinkFailure::Protocol),
            Some(_) => text
                .contains("max number of clients")
                .then_some(LinkFailure::Protocol),
        }
    }
}
