//! Builds the reply to `SENTINEL DOWNTIMES`, which lists the servers' maintenance windows.

use sentinel_core::commit::State;
use sentinel_core::time::WallTime;
use sentinel_proto::reply::sentinel::text_map;
use sentinel_proto::resp::Frame;

/// Lists the downtimes that have not expired.
pub(super) fn all(state: &State, now: WallTime) -> Frame {
    let each = state.groups.values().flat_map(|group| {
        let downtimes = group.in_downtime(now);
        downtimes.map(|(server, downtime)| {
            text_map([
                ("master", group.name.to_string()),
                ("ip", server.host.to_string()),
                ("port", server.port.to_string()),
                ("until", downtime.until.0.to_string()),
                ("by", downtime.by.clone()),
                ("reason", downtime.reason.clone()),
            ])
        })
    });
    Frame::Array(each.collect())
}
