//! Produces one warning when a running server cannot be monitored: wrong credentials, `maxclients`, a failing disk, or a local
//! lack of descriptors. It also warns when a server rejects the credentials but can be monitored without them.
//!
//! Redis Sentinel silently marks such a server as down. Here, `sentinel_core::observe::monitor` decides whether it is.

use sentinel_core::observe::monitor::{LinkFailure, PingAnswer};

use super::connect::LoggedIn;

/// The last warning about a server, kept to suppress repeats until the problem is resolved.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    last: Option<Box<str>>,
    /// The last warning about the login to a server that is usable despite it.
    last_login: Option<Box<str>>,
}

impl Warnings {
    /// Returns the warning for a failed connection, unless it is a repeat.
    pub(super) fn on_connect_error(&mut self, failure: LinkFailure, text: &str) -> Option<String> {
        if failure == LinkFailure::OurFault {
            return self.if_changed(format!(
                "is unreachable because of a fault of this host: {text}. It is not monitored, and not marked down"
            ));
        }
        if text.contains("invalid peer certificate") {
            return self.if_changed(format!("has a certificate that this sentinel rejects: {text}. Check tls-ca-cert-file, and the supported certificates in docs/SECURITY.md"));
        }
        let remedy = match failure {
            // With TLS 1.3 the alert arrives after the handshake.
            _ if text.contains("received fatal alert") => {
                ". Check that the server trusts the issuer of this sentinel's certificate"
            }
            LinkFailure::Auth => {
                ". Check 'sentinel auth-user' and 'sentinel auth-pass'. Until then it is not monitored, \
                 and not marked down"
            }
            LinkFailure::Protocol => "",
            _ => return None,
        };
        let text = text.trim_end_matches('.');
        self.if_changed(format!("refuses this sentinel: {text}{remedy}"))
    }

    /// Returns the warning for a connection that works without the cluster's login, unless it is a repeat.
    pub(super) fn on_login(&mut self, logged_in: LoggedIn) -> Option<String> {
        let warning = match logged_in {
            LoggedIn::AsConfigured => None,
            LoggedIn::Anonymously(error) => Some(format!(
                "does not accept 'sentinel auth-pass', and is monitored without a password: {}",
                error.split(". ").next().unwrap_or_default().trim_end_matches('.')
            )),
            LoggedIn::WithFallback => Some(
                "rejects the cluster's auth-user or auth-pass, and is monitored with those in this sentinel's file".to_owned(),
            ),
        };
        let last = std::mem::replace(&mut self.last_login, warning.as_deref().map(Into::into));
        warning.filter(|warning| last.as_deref() != Some(warning))
    }

    /// Returns the warning for a PING reply, unless it is a repeat. Transient errors such as BUSY and LOADING are ignored.
    pub(super) fn on_ping(&mut self, ping: &PingAnswer) -> Option<String> {
        let error = ping.as_ref().err().filter(|error| {
            let code = error.split([' ', ':']).next().unwrap_or_default();
            !matches!(code, "LOADING" | "BUSY" | "MASTERDOWN")
        });
        match error {
            None => {
                self.last = None;
                None
            }
            Some(error) => {
                let first = error.split(". ").next().unwrap_or_default();
                self.if_changed(format!("answers PING with an error: {first}"))
            }
        }
    }

    fn if_changed(&mut self, line: String) -> Option<String> {
        let is_change = self.last.as_deref() != Some(&line);
        self.last = Some(line.as_str().into());
        is_change.then_some(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_warning_is_given_once_until_the_problem_is_resolved() {
        let mut warnings = Warnings::default();
        let refused = warnings.on_connect_error(LinkFailure::Auth, "WRONGPASS");
        assert!(refused.is_some_and(|line| line.contains("WRONGPASS") && line.contains("auth-pass")));
        assert_eq!(warnings.on_connect_error(LinkFailure::Auth, "WRONGPASS"), None);
        assert!(
            warnings
                .on_connect_error(LinkFailure::Protocol, "max number of clients")
                .is_some()
        );
        let misconf = Err("MISCONF cannot save. Look at the log.".to_owned());
        let warning = warnings.on_ping(&misconf);
        assert_eq!(
            warning.as_deref(),
            Some("answers PING with an error: MISCONF cannot save")
        );
        assert_eq!(warnings.on_ping(&misconf), None);
        assert_eq!(warnings.on_ping(&Ok("PONG".into())), None);
        assert!(warnings.on_ping(&misconf).is_some());
    }

    #[test]
    fn rejected_credentials_are_reported_once_until_accepted() {
        let mut warnings = Warnings::default();
        let refused = || {
            LoggedIn::Anonymously("ERR AUTH <password> called without any password. Are you sure?".to_owned())
        };
        let warning = warnings.on_login(refused());
        assert_eq!(
            warning.as_deref(),
            Some(
                "does not accept 'sentinel auth-pass', and is monitored without a password: ERR AUTH <password> called without any password"
            )
        );
        assert_eq!(warnings.on_ping(&Ok("PONG".into())), None);
        assert_eq!(warnings.on_login(refused()), None);
        assert_eq!(warnings.on_login(LoggedIn::AsConfigured), None);
        assert!(warnings.on_login(refused()).is_some());
    }

    #[test]
    fn a_local_fault_is_reported_once_with_its_remedy() {
        let mut warnings = Warnings::default();
        let text = "Too many open files (os error 24): raise the limit of open files";
        let warning = warnings.on_connect_error(LinkFailure::OurFault, text).unwrap();
        assert!(
            warning.contains("raise the limit") && warning.contains("not marked down"),
            "{warning}"
        );
        assert_eq!(warnings.on_connect_error(LinkFailure::OurFault, text), None);
    }

    #[test]
    fn transient_errors_and_down_servers_give_no_warning() {
        let mut warnings = Warnings::default();
        for text in ["LOADING x", "BUSY x", "MASTERDOWN x"] {
            assert_eq!(warnings.on_ping(&Err(text.to_owned())), None);
        }
        for failure in [
            LinkFailure::Refused,
            LinkFailure::Closed,
            LinkFailure::ConnectTimeout,
        ] {
            assert_eq!(warnings.on_connect_error(failure, "x"), None);
        }
    }
}
