//! Fewer wake-ups in a storm of requests, as a network card moderates its interrupts.
//!
//! A thread that answers faster than it is asked falls asleep after every fourth request, and being woken costs it an eighth
//! of its CPU. So while many connections ask tens of thousands of times a second, it lets a few
//! requests come together before it looks. Few connections never wait: each has one request at a time, and would be slowed down.

use std::cell::Cell;
use std::time::Duration;

use crate::clock::{self, since_boot};

/// Reads that are judged together.
const WINDOW: u32 = 64;
/// A storm: at least so many connections in one window ...
const MANY: u32 = 24;
/// ... that takes no longer than this, which is 16,000 reads a second.
const LONGEST_WINDOW: Duration = Duration::from_millis(4);
/// Reads that a pause is to bring together. Who found half as many without one needs none.
const BATCH: u32 = 8;
/// The most that a request waits for it.
const LONGEST_PAUSE: Duration = Duration::from_micros(250);
/// By so much Linux may prolong a sleep.
const TIMER_SLACK: Duration = Duration::from_micros(50);

thread_local! {
    static TRAFFIC: Cell<Traffic> = Cell::default();
}

/// The client with this id was read from.
pub(super) fn count_read(client: u64) {
    let mut traffic = TRAFFIC.get();
    traffic.read(client, since_boot);
    TRAFFIC.set(traffic);
}

/// The thread has nothing to do, and is about to wait for its sockets.
pub(super) fn before_waiting() {
    let mut traffic = TRAFFIC.get();
    let pause = traffic.pause(since_boot);
    TRAFFIC.set(traffic);
    if let Some(pause) = pause {
        clock::pause(pause);
    }
}

/// What the thread has read lately. The time is asked for only where it is needed.
#[derive(Debug, Clone, Copy, Default)]
struct Traffic {
    /// Start of this window.
    since: Duration,
    /// Reads in it.
    reads: u32,
    /// One bit for each of its clients; ids are consecutive, and who shares a bit is not counted.
    clients: u64,
    /// How long the window before took, if it was a storm.
    storm: Option<Duration>,
    /// Reads since the thread last had nothing to do.
    batch: u32,
}

impl Traffic {
    fn read(&mut self, client: u64, now: impl FnOnce() -> Duration) {
        self.batch = self.batch.saturating_add(1);
        self.reads = self.reads.saturating_add(1);
        self.clients |= 1 << (client % 64);
        if self.reads == WINDOW {
            let now = now();
            let took = now.saturating_sub(self.since);
            let is_storm = self.clients.count_ones() >= MANY && took <= LONGEST_WINDOW;
            self.storm = is_storm.then_some(took);
            (self.since, self.reads, self.clients) = (now, 0, 0);
        }
    }

    fn pause(&mut self, now: impl FnOnce() -> Duration) -> Option<Duration> {
        let batch = std::mem::take(&mut self.batch);
        let window = self.storm.filter(|_| (1..BATCH / 2).contains(&batch))?;
        let wanted = window.checked_div(WINDOW / BATCH)?.min(LONGEST_PAUSE);
        let goes_on = now().saturating_sub(self.since) <= LONGEST_WINDOW;
        wanted.checked_sub(TIMER_SLACK).filter(|_| goes_on)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pause after so many reads, which follow 200 of these clients, each so many microseconds after the other, and a silence.
    fn pause_us(clients: u64, every_us: u64, silence_us: u64, batch: u64) -> Option<u128> {
        let mut traffic = Traffic::default();
        for read in 0..200 {
            traffic.read(read % clients, || Duration::from_micros(read * every_us));
        }
        let now = || Duration::from_micros(200 * every_us + silence_us);
        traffic.pause(now);
        (0..batch).for_each(|client| traffic.read(client, now));
        traffic.pause(now).map(|pause| pause.as_micros())
    }

    #[test]
    fn a_storm_waits_for_eight_requests_and_a_quarter_of_a_millisecond_at_most() {
        assert_eq!(pause_us(50, 20, 0, 1), Some(110));
        assert_eq!(pause_us(5_000, 60, 0, 3), Some(200));
    }

    #[test]
    fn nothing_else_waits() {
        assert_eq!(pause_us(16, 20, 0, 1), None, "few connections");
        assert_eq!(pause_us(50, 100, 0, 1), None, "few requests");
        assert_eq!(pause_us(50, 5, 0, 1), None, "no sleep is short enough");
        assert_eq!(pause_us(50, 20, 5_000, 1), None, "it is over");
        assert_eq!(pause_us(50, 20, 0, 4), None, "the thread is busy as it is");
        assert_eq!(pause_us(50, 20, 0, 0), None, "it was woken for something else");
    }
}
