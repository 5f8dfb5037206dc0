//! Decides which error replies to the handshake make a new connection fail.
//!
//! A server without a password rejects AUTH but still serves the connection, as happens while a password is being rolled out. So
//! the reply to the next command decides (sentinel.c `sentinelSendAuthIfNeeded` also discards the reply to AUTH).

use super::types::LinkFailure;

/// The handshake's commands, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HandshakeStep {
    /// AUTH, where a password is configured.
    Auth,
    /// CLIENT SETNAME. A user without permission for it can still probe.
    Name,
}

impl HandshakeStep {
    /// Classifies an error, whose `code` is `None` if it did not come from Redis. Returns `None` if the connection is usable.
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
