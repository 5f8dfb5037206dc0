//! The proxy's rules for moving a client to another master.
//!
//! **Drain first, then move. Never repeat a command that may have run. When in doubt, close the connection.**
//!
//! A [`Connection`] forwards bytes as they come, and counts requests and replies. It is *clean* when every forwarded request is
//! answered, none is forwarded in part, and no transaction is open. Only a clean connection moves, and it first restores its
//! settings on the new server. A blocked command is made clean with `CLIENT UNBLOCK`.
//!
//! An error reply does not prove that a command had no effect, and servers differ in what they leave behind. The proxy then asks
//! the server with a hidden request, or does not move the connection.

mod blocking;
mod commands;
mod connection;
mod cursors;
mod memory;
mod pace;
pub mod replicas;
pub mod route;
mod scripts;
mod server;
mod settings;
mod stateless;

pub use connection::Connection;
pub use cursors::CursorTag;
pub use memory::Memory;
pub use pace::Pace;

/// Why a connection is closed rather than moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A command is unanswered, or only partly sent.
    InFlight,
    /// `MULTI` or `WATCH` is open.
    Transaction,
    /// A blocking command could not be interrupted.
    Blocked,
    /// It could miss messages without noticing.
    Subscriber,
    /// It tracks keys, or receives another connection's invalidations.
    Tracking,
    /// The new master may lack one of its scripts.
    Scripts,
    /// `WAIT` could succeed on a master that lacks the write.
    Wait,
    /// The new master refused one of its settings.
    Restore,
    /// It has state that the proxy does not understand, or its stream cannot be followed.
    Unsupported,
}

impl Reason {
    /// Every reason.
    pub const ALL: [Self; 9] = [
        Self::InFlight,
        Self::Transaction,
        Self::Blocked,
        Self::Subscriber,
        Self::Tracking,
        Self::Scripts,
        Self::Wait,
        Self::Restore,
        Self::Unsupported,
    ];

    /// The metric's label.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::InFlight => "master-lost",
            Self::Transaction => "transaction",
            Self::Blocked => "blocked",
            Self::Subscriber => "subscriber",
            Self::Tracking => "tracking",
            Self::Scripts => "scripts",
            Self::Wait => "wait",
            Self::Restore => "restore",
            Self::Unsupported => "unsupported",
        }
    }
}

type Words = Vec<Vec<u8>>;

/// Appends a request.
fn encode<T: AsRef<[u8]>>(name: &[u8], arguments: &[T], out: &mut Vec<u8>) {
    out.extend(format!("*{}\r\n", arguments.len() + 1).bytes());
    encode_words(&[name], out);
    encode_words(arguments, out);
}

fn encode_words<T: AsRef<[u8]>>(words: &[T], out: &mut Vec<u8>) {
    for word in words.iter().map(AsRef::as_ref) {
        out.extend(format!("${}\r\n", word.len()).bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

fn parse<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

#[cfg(test)]
mod tests;
