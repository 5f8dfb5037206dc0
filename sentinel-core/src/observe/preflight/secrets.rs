//! Checks how well a sentinel's own settings protect the passwords.

use super::Finding;
use crate::commit::Group;

/// A random password of this length withstands guessing offline.
const MIN_PASSWORD_BYTES: usize = 12;

/// `is_open` tells whether a client without a password can change masters. `password` is this sentinel's login to the others.
#[must_use]
pub fn weak_protection(group: &Group, is_open: bool, password: Option<&str>) -> Option<Finding> {
    if is_open && group.options.auth_pass.is_some() {
        return Some(Finding::new(
            "open-port",
            &group.name,
            "the servers have a password, but this sentinel's port has none",
            "whoever reaches the port can change or remove the master, and one master's password opens all others",
            "set the same requirepass on all sentinels, and give it to their clients",
        ));
    }
    password
        .filter(|password| password.len() < MIN_PASSWORD_BYTES)
        .map(|_| {
            Finding::new(
                "short-password",
                &group.name,
                format!("the password between sentinels has fewer than {MIN_PASSWORD_BYTES} characters"),
                "a listener at a sentinel's address can guess it offline",
                "change it to a long random one, such as the output of 'openssl rand -hex 16'",
            )
        })
}
