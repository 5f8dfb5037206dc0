//! From the audit of the log to what RAFT AUDIT answers.

use sentinel_core::commit::State;
use sentinel_core::commit::audit::Entry;
use sentinel_proto::reply::sentinel::text_map;
use sentinel_proto::resp::Frame;

/// Entries answered without a count.
const DEFAULT_ENTRIES: usize = 10;

/// The latest changes, newest first, as ACL LOG has its entries.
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
        ("command", entry.what.clone()),
    ])
}
