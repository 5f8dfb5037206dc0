//! Limits concurrent TLS handshakes with a server. Clients queue in order of arrival, and [`Pace`] sets the limit.

use std::cell::Cell;
use std::rc::Rc;

use sentinel_core::proxy::Pace;
use tokio::sync::{Mutex, Notify};

use crate::clock::Moment;

use super::session::Session;

#[derive(Default)]
pub(super) struct Handshakes {
    pace: Cell<Pace>,
    running: Cell<u64>,
    /// Held by the client that is next.
    queue: Mutex<()>,
    ended: Notify,
}

impl Handshakes {
    pub(super) async fn acquire(self: &Rc<Self>, down_after_ms: u64) -> Permit {
        let _next = self.queue.lock().await;
        while self.running.get() >= self.pace.get().limit(down_after_ms) {
            self.ended.notified().await;
        }
        self.running.update(|running| running + 1);
        Permit {
            limiter: Rc::clone(self),
            running_at_start: self.running.get(),
            began: Moment::now(),
        }
    }
}

/// Permission to run one handshake.
pub(super) struct Permit {
    limiter: Rc<Handshakes>,
    running_at_start: u64,
    began: Moment,
}

impl Permit {
    /// Ends when the master has also answered a command. Redis accepts up to 1,000 connections in a row and answers their
    /// first messages at once, so a quick handshake does not show that anyone else is served.
    ///
    /// After a failure, the pace starts again from its minimum.
    pub(super) async fn finish(self, has_connected: bool, session: Session) {
        let has_succeeded = has_connected && session.check().await.is_some();
        let concurrent = self.running_at_start.max(self.limiter.running.get());
        let took_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.limiter.pace.update(|pace| match has_succeeded {
            true => pace.after(concurrent, took_ms, session.route.down_after_ms),
            false => Pace::default(),
        });
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.limiter.running.update(|running| running - 1);
        self.limiter.ended.notify_one();
    }
}
