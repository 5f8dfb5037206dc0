//! Defines the admin port's roles and tokens. Each token is configured with a line `admin-access ROLE NAME HASH`.
//!
//! The file holds only the token's SHA-256, so reading it grants no access. An unsalted digest is sufficient for the 256
//! random bits that `sentinelctl token` generates, but would not be for a human-chosen password.

use std::fmt;
use std::str::FromStr;

use sha2::{Digest as _, Sha256};

use super::secret::constant_time_eq;

/// The permissions of a token. Each role includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// May only read.
    Reader,
    /// May also operate on masters, for example to fail over, reset or resume them.
    Operator,
    /// May also change the cluster's membership and apply configuration files.
    Admin,
}

impl Role {
    /// The role's name in the configuration file.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        [Self::Reader, Self::Operator, Self::Admin]
            .into_iter()
            .find(|role| role.name().eq_ignore_ascii_case(text))
            .ok_or_else(|| format!("'{text}' is not a role: use reader, operator or admin"))
    }
}

/// An accepted token, stored as its hash.
#[derive(Clone, PartialEq, Eq)]
pub struct AdminToken {
    /// The holder's name, for the logs.
    pub name: String,
    /// The role that the token grants.
    pub role: Role,
    hash: [u8; 32],
}

impl AdminToken {
    /// Hashes a plain-text token, such as the value of `admin-token`.
    #[must_use]
    pub fn from_plain(name: &str, role: Role, token: &str) -> Self {
        Self {
            name: name.to_owned(),
            role,
            hash: Sha256::digest(token.as_bytes()).into(),
        }
    }

    /// Parses the arguments of `admin-access`.
    ///
    /// # Errors
    /// The role, the hash or the number of arguments is invalid. The message includes a remedy.
    pub fn parse(words: &[String]) -> Result<Self, String> {
        let [role, name, hash] = words else {
            return Err(format!("a role, a name and a hash are needed: {TOKEN_HINT}"));
        };
        Ok(Self {
            role: role.parse()?,
            name: name.clone(),
            hash: from_hex(hash)
                .ok_or_else(|| format!("the hash is not a SHA-256 in hexadecimal digits: {TOKEN_HINT}"))?,
        })
    }

    /// The `admin-access` line that accepts this token.
    #[must_use]
    pub fn line(&self) -> String {
        let hash: String = self.hash.iter().map(|byte| format!("{byte:02x}")).collect();
        format!(
            "admin-access {} {} {hash}",
            self.role,
            sentinel_proto::conf::quoted(&self.name)
        )
    }

    /// Whether `token` matches. The hashes are compared in constant time.
    #[must_use]
    pub fn matches(&self, token: &str) -> bool {
        let given: [u8; 32] = Sha256::digest(token.as_bytes()).into();
        constant_time_eq(&self.hash, &given)
    }
}

const TOKEN_HINT: &str = "'sentinelctl token reader NAME' creates a token and prints its line";

fn from_hex(text: &str) -> Option<[u8; 32]> {
    let mut bytes = [0; 32];
    if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    for (at, byte) in bytes.iter_mut().enumerate() {
        let start = at.saturating_mul(2);
        *byte = u8::from_str_radix(text.get(start..start.saturating_add(2))?, 16).ok()?;
    }
    Some(bytes)
}

impl fmt::Debug for AdminToken {
    /// Omits the hash, to keep it out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name, self.role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<AdminToken, String> {
        let words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
        AdminToken::parse(&words)
    }

    #[test]
    fn admin_access_line_round_trips() {
        let token = AdminToken::from_plain("grafana", Role::Reader, "abc");
        let line = token.line();
        // The digest of "abc" that FIPS 180 gives.
        assert!(
            line.ends_with("ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
            "{line}"
        );
        let words = line.strip_prefix("admin-access ").unwrap().replace('"', "");
        let read = parse(&words).unwrap();
        assert_eq!(read, token);
        assert!(read.matches("abc") && !read.matches("abd") && !read.matches(""));
        assert!(!format!("{read:?}").contains("ba78"));
    }

    #[test]
    fn invalid_line_reports_a_remedy() {
        let hash = "a".repeat(64);
        for (text, reason) in [
            ("reader grafana", "sentinelctl token"),
            ("reader grafana 123", "SHA-256"),
            (&format!("reader grafana {}", "é".repeat(32)), "SHA-256"),
            (&format!("reader grafana +{}", "a".repeat(63)), "SHA-256"),
            (&format!("root grafana {hash}"), "use reader, operator or admin"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn roles_are_ordered() {
        assert!(Role::Reader < Role::Operator && Role::Operator < Role::Admin);
    }
}
