//! Authorises requests to the admin port from their headers.
//!
//! | Request | Needs |
//! |---|---|
//! | A probe (`/healthz`, `/readyz`) | Nothing |
//! | A read, if `admin-bind` is a loopback address | An IP address or `localhost` as `Host`, or any token |
//! | Any other read | Any token |
//! | A change | A token with a sufficient role |
//! | A read or change from another site's page (`Origin`) | Always refused |
//!
//! The `Host` check prevents DNS rebinding: an attacker can point a host name at 127.0.0.1, and an operator's browser
//! would then let the attacker's page read this port.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, header};

use crate::config::{AdminConfig, AdminToken, Role};

use super::failure::Failure;

const TOKEN_HINT: &str = "set SENTINEL_ADMIN_TOKEN, or over HTTP send 'Authorization: Bearer <token>'";

/// The accepted tokens, and which reads need none.
#[derive(Debug, Clone)]
pub struct Access {
    tokens: Vec<AdminToken>,
    reads_are_open: bool,
    pub(super) metrics_are_open: bool,
}

impl Access {
    /// Builds the rules from the `admin-*` directives.
    #[must_use]
    pub fn new(config: &AdminConfig) -> Self {
        let plain = config.token.iter();
        let plain = plain.map(|token| AdminToken::from_plain("admin-token", Role::Admin, token));
        Self {
            tokens: plain.chain(config.tokens.iter().cloned()).collect(),
            metrics_are_open: false,
            reads_are_open: config.bind.is_loopback(),
        }
    }

    /// Sets whether `/metrics` can be read without a token.
    #[must_use]
    pub fn with_open_metrics(self, metrics_are_open: bool) -> Self {
        Self {
            metrics_are_open,
            ..self
        }
    }

    /// Whether any token may run `recover`.
    pub(super) fn has_admin_token(&self) -> bool {
        self.tokens.iter().any(|token| token.role == Role::Admin)
    }

    /// The configured token that matches the `Authorization` header.
    pub(super) fn authenticate(&self, headers: &HeaderMap) -> Option<&AdminToken> {
        let given = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
        let (scheme, token) = given.split_once(' ')?;
        let is_bearer = scheme.eq_ignore_ascii_case("bearer");
        self.tokens
            .iter()
            .find(|known| is_bearer && known.matches(token.trim()))
    }

    pub(super) fn may_read(&self, headers: &HeaderMap) -> Result<(), Failure> {
        require_same_site(headers)?;
        if self.authenticate(headers).is_some() {
            return Ok(());
        }
        if !self.reads_are_open {
            return Err(match self.tokens.is_empty() {
                true => Failure::new(
                    StatusCode::FORBIDDEN,
                    "this port is open to other machines (admin-bind), and no token is set",
                    "create a token and its configuration line with 'sentinelctl token reader NAME'",
                ),
                false => Failure::new(
                    StatusCode::UNAUTHORIZED,
                    "the token is missing or wrong",
                    TOKEN_HINT,
                ),
            });
        }
        if host(headers).is_none_or(|host| is_ip_or_localhost(&host)) {
            return Ok(());
        }
        Err(Failure::new(
            StatusCode::FORBIDDEN,
            "requests by host name need a token",
            format!("use an IP address or localhost, or {TOKEN_HINT}"),
        ))
    }

    pub(super) fn may_change(&self, headers: &HeaderMap, needed: Role) -> Result<(), Failure> {
        require_same_site(headers)?;
        if self.tokens.is_empty() {
            return Err(Failure::new(
                StatusCode::FORBIDDEN,
                "changes over HTTP are refused: no token is set",
                format!(
                    "create a token and its configuration line with 'sentinelctl token {needed} NAME', then {TOKEN_HINT}. Most changes also work with redis-cli on the sentinel's port, without a token: see SENTINEL HELP"
                ),
            ));
        }
        match self.authenticate(headers) {
            Some(token) if token.role >= needed => Ok(()),
            Some(token) => Err(Failure::new(
                StatusCode::FORBIDDEN,
                format!(
                    "'{}' has the role {}, but this needs {needed}",
                    token.name, token.role
                ),
                format!("create a suitable token with 'sentinelctl token {needed} NAME'"),
            )),
            None => Err(Failure::new(
                StatusCode::UNAUTHORIZED,
                "the token is missing or wrong",
                TOKEN_HINT,
            )),
        }
    }
}

/// Refuses cross-site requests, which browsers identify with the `Origin` header.
fn require_same_site(headers: &HeaderMap) -> Result<(), Failure> {
    let Some(origin) = headers.get(header::ORIGIN) else {
        return Ok(());
    };
    let authority = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    let own = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    if authority.is_some_and(|(_, authority)| own.is_some_and(|own| own.eq_ignore_ascii_case(authority))) {
        return Ok(());
    }
    Err(Failure::new(
        StatusCode::FORBIDDEN,
        "cross-site requests are refused",
        "open the console at this port's own address",
    ))
}

fn host(headers: &HeaderMap) -> Option<String> {
    let value = headers.get(header::HOST)?;
    // A malformed header becomes an empty host, which is refused.
    let authority = value
        .to_str()
        .ok()
        .and_then(|text| text.parse::<Authority>().ok());
    Some(authority.map_or_else(String::new, |authority| authority.host().to_owned()))
}

/// Accepts `localhost` and every IP address, because DNS rebinding needs a host name that the attacker controls.
fn is_ip_or_localhost(host: &str) -> bool {
    let ip = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost") || ip.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(bind: &str, tokens: &[(&str, Role)]) -> Access {
        let tokens = tokens
            .iter()
            .map(|(token, role)| AdminToken::from_plain("somebody", *role, token));
        Access::new(&AdminConfig {
            port: None,
            bind: bind.parse().unwrap(),
            token: None,
            tokens: tokens.collect(),
        })
    }

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        lines
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect()
    }

    fn status(result: Result<(), Failure>) -> u16 {
        result.err().map_or(200, |failure| failure.0.as_u16())
    }

    #[test]
    fn reads_need_a_local_host_or_a_token() {
        let local = access("127.0.0.1", &[("t", Role::Reader)]);
        for (host, expected) in [
            ("127.0.0.1:27379", 200),
            ("10.0.0.1", 200),
            ("[::1]:27379", 200),
            ("LocalHost:1", 200),
            ("evil.example:27379", 403),
            ("127.0.0.1.evil.example", 403),
            ("", 403),
            ("a b", 403),
        ] {
            assert_eq!(
                status(local.may_read(&headers(&[("host", host)]))),
                expected,
                "{host}"
            );
        }
        assert_eq!(status(local.may_read(&headers(&[]))), 200, "HTTP/1.0");
        let named = [("host", "sentinel.example"), ("authorization", "Bearer t")];
        assert_eq!(status(local.may_read(&headers(&named))), 200);

        let open = access("0.0.0.0", &[("t", Role::Reader)]);
        assert_eq!(status(open.may_read(&headers(&[("host", "127.0.0.1")]))), 401);
        assert_eq!(status(open.may_read(&headers(&named))), 200);
        let without = access("0.0.0.0", &[]);
        assert_eq!(status(without.may_read(&headers(&[("host", "127.0.0.1")]))), 403);
    }

    #[test]
    fn a_role_includes_all_lower_roles() {
        let roles = [Role::Reader, Role::Operator, Role::Admin];
        for has in roles {
            let access = access("127.0.0.1", &[("other", Role::Admin), ("t", has)]);
            let sent = headers(&[("authorization", "bearer t")]);
            for needs in roles {
                let expected = if has >= needs { 200 } else { 403 };
                assert_eq!(status(access.may_change(&sent, needs)), expected, "{has} {needs}");
            }
            for wrong in ["Bearer x", "Basic t", "t", "Bearer"] {
                let sent = headers(&[("authorization", wrong)]);
                assert_eq!(status(access.may_change(&sent, Role::Reader)), 401, "{wrong}");
            }
        }
        assert_eq!(
            status(access("127.0.0.1", &[]).may_change(&headers(&[]), Role::Reader)),
            403
        );
    }

    #[test]
    fn cross_site_requests_are_refused() {
        let access = access("127.0.0.1", &[("t", Role::Admin)]);
        for (origin, expected) in [
            ("http://127.0.0.1:27379", 200),
            ("http://127.0.0.1:80", 403),
            ("https://evil.example", 403),
            ("null", 403),
        ] {
            let sent = headers(&[
                ("host", "127.0.0.1:27379"),
                ("origin", origin),
                ("authorization", "Bearer t"),
            ]);
            assert_eq!(status(access.may_read(&sent)), expected, "{origin}");
            assert_eq!(
                status(access.may_change(&sent, Role::Admin)),
                expected,
                "{origin}"
            );
        }
    }
}
