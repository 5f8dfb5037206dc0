//! What one server has of another's data.

use sentinel_proto::types::HostPort;

use super::line::Line;
use super::server::{Blankness, Server, Shown, Standing};

/// A master with replicas sends this many bytes ...
const PING_BYTES: u64 = 14;
/// ... this often, although nobody writes to it.
pub(super) const PING_PERIOD_S: u64 = 10;

/// Nobody looks at the keys of who has no more than a minute of them.
pub(super) const FEW_BYTES: u64 = 6 * PING_BYTES;
/// Counts of a few keys may differ by this, whatever was written.
const FEW_KEYS: u64 = 8;

/// Y, as seen from X.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relation {
    /// Y follows X, link up.
    Streaming,
    /// X has everything that Y has.
    Contains,
    /// Y has more of the same line; `None` = nobody can say how much.
    Ahead {
        /// Bytes.
        bytes: Option<u64>,
    },
    /// Both have more than their last common place.
    Diverged {
        /// Bytes that only Y has; `None` = nobody can say.
        bytes: Option<u64>,
        /// Bytes that only X has.
        lacks: u64,
    },
    /// Y is of the group and has no sound position.
    Kin,
    /// Y came back empty and was written to: judged as blank, its loss is unknown.
    Reborn,
    /// Y has nothing.
    Blank,
    /// Y has data of others.
    Foreign,
    /// Nothing fresh is known of Y.
    Unread,
}

/// What X has of Y's data. Total. `idle_s`: for how long there may have been nothing but PINGs.
#[must_use]
pub fn relation(x: &Server<'_>, x_address: &HostPort, y: &Server<'_>, line: &Line, idle_s: u64) -> Relation {
    let streams = y
        .shown
        .is_some_and(|shown| shown.is_linked && shown.follows.as_ref() == Some(x_address));
    let place = match &y.standing {
        Standing::Unread => return Relation::Unread,
        _ if streams => return Relation::Streaming,
        Standing::Blank(Blankness::Reborn) => return Relation::Reborn,
        Standing::Blank(_) => return Relation::Blank,
        Standing::Foreign => return Relation::Foreign,
        Standing::Kin { .. } => return Relation::Kin,
        Standing::Sound(place) => place,
    };
    let Some(own) = x.position() else {
        return Relation::Ahead { bytes: None };
    };
    let Some(excess) = line.excess(place, own, x.owns_its_id()) else {
        return Relation::Ahead { bytes: None };
    };
    let is_only_expiry = || {
        let forked_at = y.shown.filter(|shown| shown.is_unwritten());
        let start = forked_at.and_then(|shown| shown.former.as_ref());
        start.is_some_and(|start| {
            let at_fork = line.excess(start, own, x.owns_its_id());
            at_fork.is_some_and(|e| e.bytes == 0 && e.is_exact)
        })
    };
    // PINGs bring no keys.
    let keys = |server: &Server<'_>| server.shown.and_then(Shown::counted);
    let brings_keys =
        excess.bytes > FEW_BYTES && keys(x).zip(keys(y)).is_some_and(|(x, y)| are_more_keys(y, x));
    let are_pings = || match y.shown {
        _ if brings_keys => false,
        Some(shown) => shown.ends_with_pings(excess.bytes, idle_s),
        None => are_pings(excess.bytes, idle_s),
    };
    let contains = excess.is_exact && are_pings() || is_only_expiry();
    if contains {
        return Relation::Contains;
    }
    let bytes = excess.is_exact.then_some(excess.bytes);
    match line.excess(own, place, y.owns_its_id()) {
        Some(lacks) if lacks.bytes > 0 => Relation::Diverged {
            bytes,
            lacks: lacks.bytes,
        },
        _ => Relation::Ahead { bytes },
    }
}

/// Whether a server has more keys than another one, and not only some that have expired there.
pub(super) fn are_more_keys(keys: u64, than: u64) -> bool {
    keys > than.saturating_add(than / 16).saturating_add(FEW_KEYS)
}

/// Whether that many bytes can be what a master sends in so many seconds in which nobody writes.
pub(crate) fn are_pings(bytes: u64, seconds: u64) -> bool {
    let count = bytes / PING_BYTES;
    bytes % PING_BYTES == 0 && count <= (seconds / PING_PERIOD_S).saturating_add(1)
}

/// What a hello of this length adds to a stream as its first command; `None` = there was none.
pub(super) fn hello_bytes(length: u16) -> Option<u64> {
    const AROUND: &str =
        "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$7\r\nPUBLISH\r\n$18\r\n__sentinel__:hello\r\n$\r\n\r\n";
    let digits = u64::from(length.checked_ilog10()?).saturating_add(1);
    let around = u64::try_from(AROUND.len()).ok()?;
    Some(around.saturating_add(digits).saturating_add(length.into()))
}

#[cfg(test)]
#[path = "relation_tests.rs"]
mod tests;
