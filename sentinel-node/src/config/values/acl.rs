//! Holds the ACL directives: `user`, `aclfile`, `acllog-max-len` and `acl-pubsub-default`.

use std::path::PathBuf;

use sentinel_core::clients::acl::{Digest, Policy, Users};
use sha2::{Digest as _, Sha256};

use super::lines::{ConfigError, Line};
use super::types::Config;

/// The ACL settings in the configuration file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclConfig {
    /// The users from `user` lines, and the built-in `default` user unless a line replaces it.
    pub users: Users,
    /// Whether the file has a `user` line.
    pub declares_users: bool,
    /// Whether a `user` line declares `default`, which overrides `requirepass` for clients.
    pub declares_default: bool,
    /// `aclfile`, relative to `dir`.
    pub file: Option<PathBuf>,
    /// `acllog-max-len`.
    pub log_max_len: usize,
    /// `acl-pubsub-default allchannels`.
    pub all_channels: bool,
}

impl Default for AclConfig {
    fn default() -> Self {
        Self {
            users: Users::default(),
            declares_users: false,
            declares_default: false,
            file: None,
            log_max_len: 128,
            all_channels: false,
        }
    }
}

/// Hashes an ACL password for storage.
#[must_use]
pub fn sha256(password: &[u8]) -> Digest {
    Sha256::digest(password).into()
}

/// The password hash and the channel default with which ACL rules are parsed.
#[must_use]
pub fn policy(all_channels: bool) -> Policy {
    Policy {
        hash: sha256,
        all_channels,
    }
}

/// Creates the users from the `user` lines. Call it after the other directives, because they depend on `acl-pubsub-default`.
pub(in crate::config) fn declare(config: &mut Config, lines: &[Line]) -> Result<(), ConfigError> {
    use sentinel_core::clients::acl::SetError;
    let acl = &mut config.acl;
    let policy = policy(acl.all_channels);
    let mut seen = std::collections::BTreeSet::new();
    for line in lines {
        let [name, rules @ ..] = line.args() else {
            return Err(line.error("Bad directive or wrong number of arguments"));
        };
        let wrong = |what: &str, why: &dyn std::fmt::Display| {
            line.error(format!("Error in user declaration '{what}': {why}"))
        };
        if !seen.insert(name) {
            let why = "Duplicate user found. A user can only be defined once in config files";
            return Err(wrong(name, &why));
        }
        acl.declares_users = true;
        acl.declares_default |= name == "default";
        acl.users
            .declare(name.as_bytes(), rules, &policy)
            .map_err(|error| match &error {
                SetError::Name => wrong(name, &"Spaces not allowed in ACL usernames"),
                SetError::Unmatched(_) => wrong(name, &"Unmatched parenthesis in acl selector"),
                // Any other rule may be a password, or a part of one.
                SetError::Rule { rule, error } if rule.starts_with(b"+") || rule.starts_with(b"-") => {
                    wrong(&String::from_utf8_lossy(rule), error)
                }
                SetError::Rule { error, .. } => wrong(name, error),
            })?;
    }
    Ok(())
}
