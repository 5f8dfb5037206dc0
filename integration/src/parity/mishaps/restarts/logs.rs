//! Reads from a Redis server's log what a verdict needs to know about its syncs.

use crate::parity::RULE_REACTION_MS;

const PROMOTED: &str = "MASTER MODE enabled";
const SYNCED: &str = "Synchronization with replica";

/// The part of the log that each process wrote.
fn processes(log: &str) -> Vec<&str> {
    log.split(" is starting oO0").skip(1).collect()
}

/// The processes that have ended.
fn ended(log: &str) -> Vec<&str> {
    let mut processes = processes(log);
    processes.pop();
    processes
}

/// Whether a server's log shows that a restarted process, which no sentinel had promoted, began to send a full copy at once.
/// Its clock was `behind_ms` late until it had started.
pub(super) fn was_copied_at_once(log: &str, behind_ms: u64) -> bool {
    // A line begins like "7:M 03 Jan 2027 09:55:27.123".
    let ms_of_day = |line: &str| {
        let mut parts = line.split(' ').nth(4)?.split([':', '.']).map(str::parse::<u64>);
        let units = [3_600_000, 60_000, 1_000, 1];
        units
            .into_iter()
            .map(|unit| Some(unit * parts.next()?.ok()?))
            .sum::<Option<u64>>()
    };
    processes(log).into_iter().skip(1).any(|process| {
        let unpromoted = process.split(PROMOTED).next().unwrap_or_default();
        let time_of = |text| {
            unpromoted
                .lines()
                .find(|line| line.contains(text))
                .and_then(ms_of_day)
        };
        let times = time_of("Ready to accept connections").zip(time_of("Starting BGSAVE for SYNC"));
        times.is_some_and(|(ready, copied)| copied.abs_diff(ready + behind_ms) <= RULE_REACTION_MS)
    })
}

/// Whether a process was promoted, and ended before any replica had attached to it.
pub(super) fn has_died_uncopied(log: &str) -> bool {
    let mut as_master = ended(log)
        .into_iter()
        .filter_map(|process| process.rsplit_once(PROMOTED));
    as_master.any(|(_, rest)| !rest.contains(SYNCED) && !rest.contains("bytes of backlog"))
}

/// The number of full syncs that each ended process completed, up to the first one that was a replica.
pub(super) fn syncs_as_first_master(log: &str) -> Vec<usize> {
    let masters = ended(log)
        .into_iter()
        .take_while(|process| !process.contains("Connecting to MASTER"));
    masters.map(|process| process.matches(SYNCED).count()).collect()
}

/// The offset at which the first master's stream ended for a replica, and whether the link broke before any command closed it.
pub(super) fn end_of_first_stream(log: &str) -> Option<(u64, bool)> {
    let process = *processes(log).first()?;
    let markers = ["valid up to offset", "Trying a partial resynchronization"];
    let (before, rest) = process.split_at(markers.iter().filter_map(|text| process.find(text)).min()?);
    let offset = rest
        .split_once(':')?
        .1
        .split(['.', ')'])
        .next()?
        .trim()
        .parse()
        .ok()?;
    Some((offset, before.contains("Reconnecting to MASTER")))
}
