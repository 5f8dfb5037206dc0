//! Records a connection's login and settings as requests, which the proxy replays when it moves the connection to another server.

use std::collections::BTreeMap;

use super::{encode, is};

/// What a request sets, in the order of restoring. `HELLO` can set the name, so the protocol comes after that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Slot {
    Login,
    Name,
    Protocol,
    Database,
    // `RESET` clears the slots above on every server.
    LibraryName,
    LibraryVersion,
    NoEvict,
    NoTouch,
    Capabilities,
    ReadOnly,
}

/// The latest request for each slot.
#[derive(Default)]
pub(super) struct Settings(BTreeMap<Slot, Vec<u8>>);

/// The requests can contain a password.
impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Settings {
    pub(super) fn of<T: AsRef<[u8]>>(slot: Slot, name: &str, arguments: &[T]) -> Self {
        let mut request = Vec::new();
        encode(name.as_bytes(), arguments, &mut request);
        Self(BTreeMap::from([(slot, request)]))
    }

    /// `None` if it has an unknown option.
    pub(super) fn of_hello(arguments: &[Vec<u8>]) -> Option<Self> {
        let Some((version, mut options)) = arguments.split_first() else {
            return Some(Self::default());
        };
        let mut settings = Self::of(Slot::Protocol, "HELLO", &[version]);
        loop {
            let (setting, rest) = match options {
                [] => return Some(settings),
                [option, user, password, rest @ ..] if is(option, "AUTH") => {
                    (Self::of(Slot::Login, "AUTH", &[user, password]), rest)
                }
                // The user may not be allowed to run `CLIENT SETNAME`.
                [option, name, rest @ ..] if is(option, "SETNAME") => {
                    (Self::of(Slot::Name, "HELLO", &[version, option, name]), rest)
                }
                _ => return None,
            };
            settings.update(setting);
            options = rest;
        }
    }

    /// `None` if it is not a known setting.
    pub(super) fn of_client(arguments: &[Vec<u8>]) -> Option<Self> {
        let slot = match arguments {
            [word, _] if is(word, "SETNAME") => Slot::Name,
            [word, what, _] if is(word, "SETINFO") && is(what, "LIB-NAME") => Slot::LibraryName,
            [word, what, _] if is(word, "SETINFO") && is(what, "LIB-VER") => Slot::LibraryVersion,
            [word, _] if is(word, "NO-EVICT") => Slot::NoEvict,
            [word, _] if is(word, "NO-TOUCH") => Slot::NoTouch,
            [word, what] if is(word, "CAPA") && is(what, "REDIRECT") => Slot::Capabilities,
            _ => return None,
        };
        Some(Self::of(slot, "CLIENT", arguments))
    }

    pub(super) fn update(&mut self, mut newer: Self) {
        self.0.append(&mut newer.0);
    }

    /// Whether a server could apply one part of the request, and then reject another.
    pub(super) fn is_compound(&self) -> bool {
        self.0.len() > 1
    }

    pub(super) fn has(&self, slot: Slot) -> bool {
        self.0.contains_key(&slot)
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = &[u8]> {
        self.0.values().map(Vec::as_slice)
    }
}

/// All that a connection has set.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Servers differ in which settings outlast `RESET`, so these are sent first, followed by `RESET`.
    before_reset: Settings,
    pub(super) current: Settings,
}

impl History {
    pub(super) fn reset(&mut self) {
        let current = std::mem::take(&mut self.current);
        if current.0.keys().any(|slot| *slot > Slot::Database) {
            self.before_reset.update(current);
        }
    }

    /// The requests that precede those of `current`. They end with `RESET`, if there are any.
    pub(super) fn requests_until_reset(&self) -> impl Iterator<Item = &[u8]> {
        let reset = (!self.before_reset.0.is_empty()).then_some(&b"*1\r\n$5\r\nRESET\r\n"[..]);
        self.before_reset.requests().chain(reset)
    }
}
