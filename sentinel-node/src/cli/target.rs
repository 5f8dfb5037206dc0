//! Parses the address or URL given with `--admin`.

use std::path::PathBuf;

use hyper::Uri;

/// `host[:port]`, or `http[s]://host[:port][/prefix][#ca-file]`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// A name or an IP address, without brackets.
    pub(super) host: String,
    /// `host:port`, to connect to.
    pub(super) address: String,
    /// As typed, for the `Host` header.
    pub(super) authority: String,
    /// The path under which a reverse proxy serves the admin port.
    pub(super) prefix: String,
    pub(super) is_https: bool,
    pub(super) ca: Option<PathBuf>,
}

impl Target {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "--admin {text:?} is not an address: write HOST:PORT, [IPV6]:PORT, or an http:// or https:// URL without a user or a query"
            )
        };
        let (url, ca) = text
            .split_once('#')
            .map_or((text, None), |(url, ca)| (url, Some(ca.into())));
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        let (default_port, is_https) = match scheme.to_ascii_lowercase().as_str() {
            "" => (27_379, false),
            "http" => (80, false),
            "https" => (443, true),
            _ => return Err(wrong()),
        };
        let (authority, prefix) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse::<u16>().map_err(|_| wrong())?),
            None => (authority, default_port),
        };
        if host.is_empty()
            || host.ends_with(':')
            || rest.contains(['@', '?'])
            || format!("{prefix}/").parse::<Uri>().is_err()
        {
            return Err(wrong());
        }
        Ok(Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            address: format!("{host}:{port}"),
            authority: authority.to_owned(),
            prefix: prefix.trim_end_matches('/').to_owned(),
            is_https,
            ca,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_have_defaults_and_literals_have_brackets() {
        for (text, host, address, prefix) in [
            ("h", "h", "h:27379", ""),
            ("http://127.0.0.1", "127.0.0.1", "127.0.0.1:80", ""),
            ("HTTPS://h/", "h", "h:443", ""),
            ("https://[::1]", "::1", "[::1]:443", ""),
            ("[::1]:7", "::1", "[::1]:7", ""),
            ("::1:7", "::1", "::1:7", ""),
            ("https://h:7/sentinel/#/ca", "h", "h:7", "/sentinel"),
        ] {
            let target = Target::parse(text).unwrap();
            assert_eq!(
                (&*target.host, &*target.address, &*target.prefix),
                (host, address, prefix)
            );
        }
        for text in [
            "",
            "redis://h",
            "h:port",
            "h:70000",
            "::1",
            "http://u:p@h",
            "http://h/?q",
            "http://h/a b",
        ] {
            assert!(Target::parse(text).is_err(), "{text}");
        }
    }
}
