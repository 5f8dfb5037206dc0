//! Tracks a client's pending output against `client-output-buffer-limit` (networking.c `checkClientOutputBufferLimits`).

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use sentinel_core::time::MonoTime;

use crate::config::OutputLimit;

/// The size of one client's pending output. The hub adds messages, and the connection removes them as it writes.
#[derive(Debug)]
pub struct Backlog {
    /// The limit for subscribers.
    limit: OutputLimit,
    queued: AtomicUsize,
    queued_bytes: AtomicUsize,
    /// Bytes that the connection could not write yet.
    reply_bytes: AtomicUsize,
    /// When the output rose above the soft limit, in [`MonoTime`] milliseconds; 0 while it is within the limit.
    soft_since: AtomicU64,
    overflowed: AtomicBool,
}

impl Backlog {
    /// Creates an empty backlog. `limit` is the limit for subscribers.
    #[must_use]
    pub fn new(limit: OutputLimit) -> Self {
        Self {
            limit,
            queued: AtomicUsize::new(0),
            queued_bytes: AtomicUsize::new(0),
            reply_bytes: AtomicUsize::new(0),
            soft_since: AtomicU64::new(0),
            overflowed: AtomicBool::new(false),
        }
    }

    /// Counts a queued message. Returns true if the subscriber now exceeds its limit and must be closed.
    pub(super) fn add(&self, bytes: usize, now: MonoTime) -> bool {
        self.queued.fetch_add(1, Ordering::Relaxed);
        self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.exceeds(&self.limit, now)
    }

    /// Records that the connection has dequeued a message.
    pub fn take(&self, bytes: usize) {
        self.queued.fetch_sub(1, Ordering::Relaxed);
        self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Records the number of encoded bytes not yet written to the socket.
    pub fn set_reply_bytes(&self, bytes: usize) {
        self.reply_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether a subscriber is too far behind.
    pub fn is_over(&self, now: MonoTime) -> bool {
        self.exceeds(&self.limit, now)
    }

    /// Whether the pending output exceeds `limit`. If it does, `has_overflowed` is true from then on.
    pub fn exceeds(&self, limit: &OutputLimit, now: MonoTime) -> bool {
        let waiting = self.reply_bytes().saturating_add(self.queued_bytes());
        let waiting = u64::try_from(waiting).unwrap_or(u64::MAX);
        let mut over = limit.hard != 0 && waiting > limit.hard;
        if limit.soft == 0 || waiting <= limit.soft {
            self.soft_since.store(0, Ordering::Relaxed);
        } else {
            // 0 is reserved for "within the limit", so the start time is at least 1.
            let since = match self.soft_since.load(Ordering::Relaxed) {
                0 => now.0.max(1),
                since => since,
            };
            self.soft_since.store(since, Ordering::Relaxed);
            let grace_ms = u64::from(limit.soft_s).saturating_mul(1000);
            over |= now.ms_since(MonoTime(since)) > grace_ms;
        }
        if over {
            self.overflowed.store(true, Ordering::Relaxed);
        }
        over
    }

    /// Whether the client has ever exceeded its limit, and is therefore being closed.
    #[must_use]
    pub fn has_overflowed(&self) -> bool {
        self.overflowed.load(Ordering::Relaxed)
    }

    /// Messages in the queue.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.queued.load(Ordering::Relaxed)
    }

    /// The approximate size of the queued messages.
    #[must_use]
    pub fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    /// The encoded bytes not yet written to the socket.
    #[must_use]
    pub fn reply_bytes(&self) -> usize {
        self.reply_bytes.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: OutputLimit = OutputLimit {
        hard: 100,
        soft: 50,
        soft_s: 2,
    };

    #[test]
    fn hard_limit_is_immediate_and_soft_limit_has_a_grace_period() {
        let at = MonoTime;
        let backlog = Backlog::new(LIMIT);
        assert!(!backlog.add(50, at(0)) && !backlog.add(20, at(1000)));
        assert!(!backlog.is_over(at(3000)));
        // Falling below the soft limit resets its timer.
        backlog.take(50);
        assert!(!backlog.is_over(at(9000)) && !backlog.add(40, at(9000)));
        assert!(!backlog.is_over(at(11_000)) && !backlog.has_overflowed());
        assert!(backlog.is_over(at(11_001)) && backlog.has_overflowed());
        let backlog = Backlog::new(LIMIT);
        backlog.set_reply_bytes(60);
        assert!(backlog.add(41, at(0)));
        assert_eq!((backlog.queued(), backlog.queued_bytes()), (1, 41));
        let unlimited = Backlog::new(OutputLimit::default());
        assert!(!unlimited.add(usize::MAX / 2, at(0)));
    }
}
