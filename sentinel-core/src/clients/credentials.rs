//! Decides which credentials apply after a restart: those in the file, or those set at run time.
//!
//! A sentinel's own login and users can change at run time. As with master options, an unchanged line of the file never overrides
//! such a change, and an edited one does. An edited password for the servers waits until they accept it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Values by what they set, such as `sentinel-pass` or `user default`.
pub type Credentials = BTreeMap<Vec<u8>, Vec<u8>>;

/// One credential that differs from the file. `None` means that it is not set.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeChange {
    subject: Vec<u8>,
    file: Option<Vec<u8>>,
    runtime: Option<Vec<u8>>,
}

/// The result of [`restore`].
#[derive(Default)]
pub struct Restored {
    /// The credentials to start with.
    pub credentials: Credentials,
    /// The subjects whose run-time value is kept.
    pub kept: Vec<String>,
    /// The subjects whose run-time value is lost.
    pub discarded: Vec<String>,
}

/// What must be stored so that a restart from `file` arrives at `runtime`.
#[must_use]
pub fn runtime_changes(file: &Credentials, runtime: &Credentials) -> Vec<RuntimeChange> {
    let subjects: BTreeSet<&Vec<u8>> = file.keys().chain(runtime.keys()).collect();
    let changes = subjects.into_iter().map(|subject| RuntimeChange {
        subject: subject.clone(),
        file: file.get(subject).cloned(),
        runtime: runtime.get(subject).cloned(),
    });
    changes.filter(|change| change.file != change.runtime).collect()
}

/// Applies the stored changes whose line is unedited, and whose subject `may_keep` allows.
#[must_use]
pub fn restore(
    file: &Credentials,
    changes: Vec<RuntimeChange>,
    may_keep: impl Fn(&[u8]) -> bool,
) -> Restored {
    let mut restored = Restored {
        credentials: file.clone(),
        ..Restored::default()
    };
    for change in changes {
        let (present, name) = (
            file.get(&change.subject),
            String::from_utf8_lossy(&change.subject).into_owned(),
        );
        if present == change.runtime.as_ref() {
            continue;
        }
        if present != change.file.as_ref() || !may_keep(&change.subject) {
            restored.discarded.push(name);
            continue;
        }
        restored.kept.push(name);
        match change.runtime {
            Some(value) => restored.credentials.insert(change.subject, value),
            None => restored.credentials.remove(&change.subject),
        };
    }
    restored
}

/// How one server answers two logins. A stopped server accepts neither. `None` means that it may be running, but could not be asked.
#[derive(Debug, Clone, Copy)]
pub struct Logins {
    /// It accepts the cluster's credentials.
    pub committed: Option<bool>,
    /// It accepts the file's.
    pub edited: Option<bool>,
}

impl Logins {
    /// Whether the server is known to accept the cluster's credentials, and to reject the others.
    #[must_use]
    pub fn is_lockout(self) -> bool {
        (self.committed, self.edited) == (Some(true), Some(false))
    }
}

/// Whether the edited credentials may lock the sentinels out of a server that they can use now. A server that could not be asked
/// at all is assumed to be like the others, if one of those accepts the edit.
fn locks_out(servers: &[Logins]) -> bool {
    servers
        .iter()
        .any(|server| match (server.committed, server.edited) {
            (Some(false), _) | (_, Some(true)) => false,
            (None, None) => !some_accept(servers),
            _ => true,
        })
}

/// Whether an edited login may be applied now. Stopping the server that rejected it is not enough.
#[must_use]
pub fn is_accepted(servers: &[Logins]) -> bool {
    some_accept(servers) && !locks_out(servers)
}

fn some_accept(servers: &[Logins]) -> bool {
    servers.iter().any(|server| server.edited == Some(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pairs: &[(&str, &str)]) -> Credentials {
        let bytes = |text: &str| text.as_bytes().to_vec();
        pairs
            .iter()
            .map(|(key, value)| (bytes(key), bytes(value)))
            .collect()
    }

    #[test]
    fn only_an_edited_line_overrides_a_runtime_change() {
        let file = of(&[
            ("changed", "1"),
            ("deleted", "1"),
            ("edited", "1"),
            ("saved", "1"),
        ]);
        let runtime = of(&[("added", "2"), ("changed", "2"), ("edited", "2"), ("saved", "2")]);
        let next = of(&[
            ("changed", "1"),
            ("deleted", "1"),
            ("edited", "3"),
            ("saved", "2"),
        ]);
        let restored = restore(&next, runtime_changes(&file, &runtime), |_| true);
        assert_eq!(
            restored.credentials,
            of(&[("added", "2"), ("changed", "2"), ("edited", "3"), ("saved", "2")])
        );
        assert_eq!(restored.kept, ["added", "changed", "deleted"]);
        assert_eq!(restored.discarded, ["edited"]);
    }

    #[test]
    fn an_edit_waits_only_for_servers_that_work_without_it() {
        let server = |committed, edited| Logins { committed, edited };
        let harmless = [
            server(None, None),
            server(Some(false), Some(false)),
            server(Some(true), Some(true)),
        ];
        assert!(is_accepted(&harmless));
        let [silent, stopped, _] = harmless;
        assert!(!locks_out(&[stopped]) && !is_accepted(&[stopped]));
        assert!(locks_out(&[silent, stopped]));
        assert!(locks_out(&[server(None, Some(false))]));
        assert!(locks_out(&[
            server(Some(false), Some(true)),
            server(Some(true), Some(false))
        ]));
    }
}
