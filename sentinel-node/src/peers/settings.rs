//! Defines the peer layer's settings, timeouts and credentials.

use std::collections::BTreeSet;
use std::time::Duration;

use sentinel_proto::MasterName;

use super::keys::KeyPair;
use crate::net::outgoing::Outgoing;

/// Key, addresses and secrets of this node.
#[derive(Debug, Clone)]
pub struct PeerSettings {
    /// The key that identifies this node.
    pub key: KeyPair,
    /// Random number of this run of the process.
    pub boot: u64,
    /// `announce-ip`; `None` = the address under which the peers reach us.
    pub announce_host: Option<String>,
    /// `announce-port`, else [`PeerSettings::port`].
    pub announce_port: u16,
    /// The port to announce if `announce-port` is not set: `tls-port` under `tls-replication`, and otherwise `port`.
    pub port: u16,
    /// The credentials with which sentinels authenticate to each other.
    pub secret: PeerSecret,
    /// The masters in the configuration file.
    pub file_masters: BTreeSet<MasterName>,
    /// Source address and TLS of connections to peers.
    pub outgoing: Outgoing,
    /// A verified certificate stands for the secret: `tls-replication yes`, and clients are asked for theirs.
    pub tls_authenticates: bool,
    /// Timers.
    pub timing: PeerTiming,
}

/// The part of the settings that changes while the node runs.
#[derive(Debug, Clone)]
pub(super) struct LiveSettings {
    /// See [`PeerSettings::announce_host`].
    pub(super) announce_host: Option<String>,
    /// See [`PeerSettings::announce_port`].
    pub(super) announce_port: u16,
    /// See [`PeerSettings::secret`].
    pub(super) secret: PeerSecret,
}

impl LiveSettings {
    pub(super) fn of(settings: &PeerSettings) -> Self {
        Self {
            announce_host: settings.announce_host.clone(),
            announce_port: settings.announce_port,
            secret: settings.secret.clone(),
        }
    }
}

/// Timers of the connections.
#[derive(Debug, Clone, Copy)]
pub struct PeerTiming {
    /// The interval between pings.
    pub ping_every: Duration,
    /// Silence after which a connection on a local network is given up. Several round trips are added on a slower one.
    pub lost_after: Duration,
    /// Longest time for each step of the handshake.
    pub connect_timeout: Duration,
    /// Wait after the first failed attempt to connect; doubled each time up to `retry_max`.
    pub retry_first: Duration,
    /// Longest wait between two attempts.
    pub retry_max: Duration,
    /// A sentinel from which nothing came for this long is subjectively down.
    pub sdown_after: Duration,
}

impl Default for PeerTiming {
    /// Four pings fit in `lost_after`, so one late reply does not close the connection.
    fn default() -> Self {
        Self {
            ping_every: Duration::from_millis(500),
            lost_after: Duration::from_secs(2),
            connect_timeout: crate::deadlines::STEP,
            retry_first: Duration::from_millis(100),
            retry_max: Duration::from_secs(1),
            sdown_after: Duration::from_secs(2),
        }
    }
}

/// The cluster's credentials, as in Redis Sentinel: `sentinel-user` and `sentinel-pass`, or else `requirepass`.
#[derive(Clone, Default)]
pub struct PeerSecret {
    /// `sentinel-user` and `sentinel-pass`.
    sentinel: Option<(Option<String>, String)>,
    requirepass: Option<String>,
}

impl std::fmt::Debug for PeerSecret {
    /// Passwords never reach a log.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "PeerSecret({})",
            if self.is_none() { "none" } else { "******" }
        )
    }
}

impl PeerSecret {
    /// From `sentinel-user`, `sentinel-pass` and `requirepass`.
    #[must_use]
    pub fn new(user: Option<String>, pass: Option<String>, requirepass: Option<String>) -> Self {
        Self {
            sentinel: pass.map(|pass| (user, pass)),
            requirepass,
        }
    }

    /// Whether no password is configured.
    #[must_use]
    pub fn is_none(&self) -> bool {
        self.sentinel.is_none() && self.requirepass.is_none()
    }

    /// The user that this sentinel logs in as.
    #[must_use]
    pub fn user(&self) -> &str {
        self.sentinel
            .as_ref()
            .and_then(|(user, _)| user.as_deref())
            .unwrap_or("default")
    }

    /// The user, if one is named, and the password with which this sentinel logs in.
    pub(super) fn outgoing(&self) -> Option<(Option<&str>, &str)> {
        let sentinel = self
            .sentinel
            .as_ref()
            .map(|(user, password)| (user.as_deref(), password.as_str()));
        sentinel.or(self.requirepass.as_deref().map(|password| (None, password)))
    }

    /// This node's own passwords that a peer may use as this user.
    pub(super) fn passwords_of(&self, user: Option<&[u8]>) -> impl Iterator<Item = &str> {
        let sentinel = self
            .sentinel
            .as_ref()
            .filter(|(name, _)| name.as_deref().map(str::as_bytes) == user);
        let requirepass = self
            .requirepass
            .as_deref()
            .filter(|_| user.is_none_or(|user| user == b"default"));
        sentinel
            .map(|(_, password)| password.as_str())
            .into_iter()
            .chain(requirepass)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(user: Option<&str>, pass: Option<&str>, requirepass: Option<&str>) -> PeerSecret {
        let own = |v: Option<&str>| v.map(str::to_owned);
        PeerSecret::new(own(user), own(pass), own(requirepass))
    }

    #[test]
    fn a_node_accepts_the_login_of_one_with_the_same_settings() {
        for s in [
            secret(None, Some("p"), None),
            secret(Some("u"), Some("p"), None),
            secret(None, None, Some("r")),
            secret(Some("u"), Some("p"), Some("r")),
        ] {
            let (user, password) = s.outgoing().unwrap();
            assert!(s.passwords_of(user.map(str::as_bytes)).any(|own| own == password));
        }
    }

    #[test]
    fn each_password_belongs_to_its_user() {
        let s = secret(Some("u"), Some("p"), Some("r"));
        for (user, passwords) in [
            (None, &["r"][..]),
            (Some("default"), &["r"]),
            (Some("u"), &["p"]),
            (Some("x"), &[]),
        ] {
            assert_eq!(Vec::from_iter(s.passwords_of(user.map(str::as_bytes))), passwords);
        }
    }

    #[test]
    fn passwords_are_not_printed() {
        assert_eq!(
            format!("{:?}", secret(None, Some("hush"), None)),
            "PeerSecret(******)"
        );
    }
}
