//! An ACL user consists of flags, passwords and selectors. This module applies rules to it and checks its logins and requests.

use sentinel_proto::command::CommandSpec;
use sentinel_proto::resp::split_words;

use super::rules::RuleError;
use super::selector::{Denied, Selector, push};

/// SHA-256 of a password.
pub type Digest = [u8; 32];

/// The hash function.
pub type Hash = fn(&[u8]) -> Digest;

/// The ACL settings that the process supplies.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    /// SHA-256.
    pub hash: Hash,
    /// `acl-pubsub-default allchannels`: new users and selectors may use every channel.
    pub all_channels: bool,
}

/// A user.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    pub(super) name: Vec<u8>,
    pub(super) enabled: bool,
    pub(super) nopass: bool,
    /// `sanitize-payload`, `skip-sanitize-payload`, or `None` if neither was given. Has no effect in a sentinel.
    pub(super) sanitize: Option<bool>,
    pub(super) passwords: Vec<Digest>,
    pub(super) root: Selector,
    pub(super) selectors: Vec<Selector>,
    /// Distinguishes this user from a deleted one of the same name.
    pub(super) incarnation: u64,
}

impl std::fmt::Debug for User {
    /// Omits the password hashes, so that they never reach a log.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("User")
            .field("name", &String::from_utf8_lossy(&self.name))
            .field("enabled", &self.enabled)
            .field("root", &self.root)
            .field("selectors", &self.selectors)
            .finish_non_exhaustive()
    }
}

impl User {
    /// Creates a disabled user that may run no command.
    #[must_use]
    pub fn new(name: &[u8], policy: &Policy) -> Self {
        Self {
            name: name.to_vec(),
            enabled: false,
            nopass: false,
            sanitize: None,
            passwords: Vec::new(),
            root: Selector::new(policy.all_channels),
            selectors: Vec::new(),
            incarnation: 0,
        }
    }

    /// The initial `default` user, which has all permissions and needs no password.
    #[must_use]
    pub fn default_user() -> Self {
        let mut root = Selector::new(true);
        root.starts_from_all = true;
        root.commands = super::commands::CommandSet::ALL;
        root.all_keys = true;
        Self {
            name: b"default".to_vec(),
            enabled: true,
            nopass: true,
            sanitize: None,
            passwords: Vec::new(),
            root,
            selectors: Vec::new(),
            incarnation: 0,
        }
    }

    /// Its name: any bytes but white space and NUL.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Whether clients may authenticate as this user.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Whether the user has the `nopass` flag.
    #[must_use]
    pub fn takes_any_password(&self) -> bool {
        self.nopass
    }

    /// Whether clients are logged in without AUTH. Meaningful only for `default`.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.enabled && self.nopass
    }

    /// Whether both are versions of one user. A user that was deleted and recreated counts as a different one.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.incarnation == other.incarnation && self.name == other.name
    }

    /// Whether AUTH succeeds with this password.
    #[must_use]
    pub fn accepts(&self, password: &[u8], hash: Hash) -> bool {
        self.enabled && (self.nopass || self.has_password(hash(password)))
    }

    /// Whether the user is enabled and has this password. False for a `nopass` user, for which a password proves nothing.
    #[must_use]
    pub fn is_proven_by(&self, password: &[u8], hash: Hash) -> bool {
        self.enabled && !self.nopass && self.has_password(hash(password))
    }

    /// The hashes of the passwords with which the user can log in.
    #[must_use]
    pub fn usable_hashes(&self) -> &[Digest] {
        if self.enabled && !self.nopass {
            &self.passwords
        } else {
            &[]
        }
    }

    /// Compares every byte of every hash, to avoid a timing side channel.
    fn has_password(&self, given: Digest) -> bool {
        let differs = |known: &Digest| known.iter().zip(given).fold(0u8, |acc, (a, b)| acc | (a ^ b));
        self.passwords
            .iter()
            .fold(false, |found, known| found | (differs(known) == 0))
    }

    /// Applies one rule; a selector is one rule (see [`super::merge`]). An empty one changes nothing.
    ///
    /// # Errors
    /// The rule is invalid. The user is unchanged.
    pub fn apply(&mut self, rule: &[u8], policy: &Policy) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"" => {}
            b"on" => self.enabled = true,
            b"off" => self.enabled = false,
            b"nopass" => {
                self.nopass = true;
                self.passwords.clear();
            }
            b"resetpass" => {
                self.nopass = false;
                self.passwords.clear();
            }
            b"sanitize-payload" => self.sanitize = Some(true),
            b"skip-sanitize-payload" => self.sanitize = Some(false),
            b"clearselectors" => self.selectors.clear(),
            b"reset" => self.reset(policy),
            _ => {
                return match rule {
                    [b'>', password @ ..] => self.add_password((policy.hash)(password)),
                    [b'#', hash @ ..] => self.add_password(digest(hash)?),
                    [b'<', password @ ..] => self.remove_password((policy.hash)(password)),
                    [b'!', hash @ ..] => self.remove_password(digest(hash)?),
                    [b'(', inner @ .., b')'] => self.add_selector(inner, policy),
                    _ => self.root.apply(rule),
                };
            }
        }
        Ok(())
    }

    /// The `reset` rule: restores the state of a new user, and sets `sanitize-payload`.
    pub(super) fn reset(&mut self, policy: &Policy) {
        self.enabled = false;
        self.nopass = false;
        self.passwords.clear();
        self.sanitize = Some(true);
        self.root = Selector::new(policy.all_channels);
        self.selectors.clear();
    }

    fn add_password(&mut self, password: Digest) -> Result<(), RuleError> {
        if !self.passwords.contains(&password) {
            push(&mut self.passwords, password)?;
        }
        self.nopass = false;
        Ok(())
    }

    fn remove_password(&mut self, password: Digest) -> Result<(), RuleError> {
        let at = self.passwords.iter().position(|known| *known == password);
        self.passwords.remove(at.ok_or(RuleError::NoSuchPassword)?);
        Ok(())
    }

    /// Quotes have a meaning inside a selector; unbalanced ones make it empty, as in Redis.
    fn add_selector(&mut self, inner: &[u8], policy: &Policy) -> Result<(), RuleError> {
        let mut selector = Selector::new(policy.all_channels);
        for rule in split_words(inner).unwrap_or_default() {
            selector.apply(&rule)?;
        }
        push(&mut self.selectors, selector)
    }

    fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Whether the root selector allows every request.
    #[must_use]
    pub fn is_unrestricted(&self) -> bool {
        self.root.is_unrestricted()
    }

    /// Checks whether the user may run the request `words`, whose entry in the command table is `spec`. The `on` flag is
    /// ignored here, because it is checked at authentication.
    ///
    /// # Errors
    /// The most specific reason among all selectors: a channel rather than the command, a later channel rather than an
    /// earlier one.
    pub fn check<W: AsRef<[u8]>>(&self, spec: &CommandSpec, words: &[W]) -> Result<(), Denied> {
        let mut reason = Denied::Command;
        for selector in self.all_selectors() {
            match selector.check(spec, words) {
                Ok(()) => return Ok(()),
                Err(denied) => reason = reason.max(denied),
            }
        }
        Err(reason)
    }

    /// Whether an existing subscription is still allowed after the rules have changed.
    #[must_use]
    pub fn may_listen(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.all_selectors()
            .any(|selector| selector.allows_channel(channel, is_pattern))
    }
}

/// Parses 64 lower-case hexadecimal digits.
fn digest(text: &[u8]) -> Result<Digest, RuleError> {
    let digit = |byte: u8| match byte {
        b'0'..=b'9' => Ok(byte.wrapping_sub(b'0')),
        b'a'..=b'f' => Ok(byte.wrapping_sub(b'a').wrapping_add(10)),
        _ => Err(RuleError::BadHash),
    };
    let mut digest = Digest::default();
    if text.len() != digest.len().saturating_mul(2) {
        return Err(RuleError::BadHash);
    }
    for (byte, pair) in digest.iter_mut().zip(text.chunks_exact(2)) {
        if let [high, low] = pair {
            *byte = (digit(*high)? << 4) | digit(*low)?;
        }
    }
    Ok(digest)
}
