//! Tracks the scripts that one connection has used and that are not in the proxy's shared cache.
//!
//! A reply does not always show whether the server has cached a script: it may have failed, or only been queued. The proxy then
//! asks with `SCRIPT EXISTS`. A connection with a script that the proxy cannot load moves only to a server that has it.

use std::collections::{BTreeMap, BTreeSet};

use sha1_smol::{Digest, Sha1};

use super::{Memory, encode, parse};

/// A connection with more unknown scripts than this, or with more of their text, never moves.
const MAX_SCRIPTS: usize = 64;
const MAX_BYTES: usize = 2 << 20;

/// A script as a request names it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Script {
    Body(Vec<u8>),
    Digest(Digest),
}

impl Script {
    /// `None` if no script can have this name.
    pub(super) fn named(word: &[u8]) -> Option<Self> {
        parse(word.iter().all(u8::is_ascii_hexdigit).then_some(word)?).map(Self::Digest)
    }

    pub(super) fn digest(&self) -> Digest {
        match self {
            Self::Body(body) => Sha1::from(body).digest(),
            Self::Digest(digest) => *digest,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Body(body) => body.len(),
            Self::Digest(_) => 0,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Scripts {
    pub(super) are_used: bool,
    /// The server may have these.
    uncertain: BTreeMap<Digest, Script>,
    /// The server has these, or refused `SCRIPT EXISTS` for them.
    unloadable: BTreeSet<Digest>,
    /// It has used more scripts than can be tracked.
    pub(super) has_overflowed: bool,
}

impl Scripts {
    /// The server has this script.
    pub(super) fn confirm(&mut self, script: Script, memory: &mut Memory) {
        if let Err(script) = memory.remember_script(script) {
            self.depend_on(&script);
        }
    }

    pub(super) fn depend_on(&mut self, script: &Script) {
        self.unloadable.insert(script.digest());
        self.limit();
    }

    /// The server may have this script.
    pub(super) fn mark_uncertain(&mut self, script: Script, memory: &Memory) {
        if !memory.has_script(&script) && (matches!(script, Script::Body(_)) || !self.has(&script)) {
            self.uncertain.insert(script.digest(), script);
            self.limit();
        }
    }

    fn limit(&mut self) {
        self.has_overflowed |= self.uncertain.len() + self.unloadable.len() > MAX_SCRIPTS
            || self.uncertain.values().map(Script::bytes).sum::<usize>() > MAX_BYTES;
        if self.has_overflowed {
            (self.uncertain, self.unloadable) = Default::default();
        }
    }

    /// Whether the client may have checked or loaded this script on its current server.
    pub(super) fn has(&self, script: &Script) -> bool {
        let digest = script.digest();
        self.has_overflowed || self.unloadable.contains(&digest) || self.uncertain.contains_key(&digest)
    }

    pub(super) fn has_uncertain(&self) -> bool {
        !self.uncertain.is_empty()
    }

    /// Appends `SCRIPT EXISTS` for an uncertain script, and returns that script.
    pub(super) fn verify_next(&mut self, to_server: &mut Vec<u8>) -> Option<Script> {
        let (digest, script) = self.uncertain.pop_first()?;
        encode(b"SCRIPT", &["EXISTS", &digest.to_string()], to_server);
        Some(script)
    }

    /// The scripts that this server is known to have, and whose text no connection has supplied.
    pub(super) fn unloadable(&self, memory: &Memory) -> impl Iterator<Item = &Digest> {
        self.unloadable
            .iter()
            .filter(|digest| !memory.has_script(&Script::Digest(**digest)))
    }
}
