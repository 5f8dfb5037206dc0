//! Builds the reply to `SENTINEL RAFT AUDIT` from the replicated audit log.

use sentinel_core::commit::State;
use sentinel_core::commit::audit::Entry;
use sentinel_proto::reply::sentinel::text_map;
use sentinel_proto::resp::Frame;

/// The default count.
const DEFAULT_ENTRIES: usize = 10;

/// The latest changes, newest first as in `ACL LOG`.
pub(super) fn latest(state: &State, count: Option<usize>) -> Frame {
    let entries = state.audit.entries().rev().take(count.unwrap_or(DEFAULT_ENTRIES));
    Frame::Array(entries.map(|entry| fields(entry)).collect())
}

fn fields(entry: &Entry) -> Frame {
    let author = &entry.by.author;
    text_map([
        ("index", entry.index.to_string()),
        ("timestamp", entry.by.at.0.to_string()),
        ("user", author.name.clone()),
        ("role", author.role.clone()),
        ("address", author.address.clone()),
        ("request", author.request.clone()),
        ("sentinel", entry.by.sentinel.to_string()),
        ("command", entry.shown_summary()),
    ])
}
