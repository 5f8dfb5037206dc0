//! Writes metrics on the writes that were set aside, or could not be. They come from the log, so every sentinel has the same.

use super::page::{Page, seconds};
use crate::admin::set_aside::{SetAside, attempts};
use crate::views::instances::Reader;

pub(super) fn write(page: &mut Page, reader: &Reader<'_>) {
    let groups = reader.state.groups.values();
    let all: Vec<(&str, SetAside)> = groups
        .flat_map(|group| {
            attempts(&reader.state, group)
                .into_iter()
                .map(|attempt| (group.name.as_str(), attempt))
        })
        .filter(|(_, attempt)| matches!(attempt.state.as_str(), "saved" | "failed"))
        .collect();
    let mut family = |name: &str, help: &str, value: fn(&SetAside) -> Option<String>| {
        page.family(name, "gauge", help);
        for (master, attempt) in &all {
            let labels = [
                ("master", *master),
                ("number", &attempt.number.to_string()),
                ("server", &attempt.server),
                (
                    "member",
                    attempt.sentinel_address.as_deref().unwrap_or(&attempt.sentinel),
                ),
                (
                    "result",
                    attempt
                        .kind
                        .as_deref()
                        .or(attempt.reason.as_deref())
                        .unwrap_or_default(),
                ),
            ];
            if let Some(value) = value(attempt) {
                page.sample(name, &labels, value);
            }
        }
    };
    family(
        "set_aside_timestamp_seconds",
        "When a server was copied. The result is tail, snapshot, or the reason why nothing was saved.",
        |attempt| Some(seconds(attempt.at).to_string()),
    );
    family(
        "set_aside_writes",
        "The exact number of discarded writes in a tail. That of a snapshot is unknown.",
        |attempt| Some(attempt.writes?.to_string()),
    );
    family("set_aside_bytes", "The size of a copy.", |attempt| {
        Some(attempt.bytes?.to_string())
    });
}
