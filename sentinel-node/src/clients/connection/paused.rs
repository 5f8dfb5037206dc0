//! Delays a connection's request until a `CLIENT PAUSE` ends.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::{Connection, next_delivery, read};
use crate::clients::dispatch::paused_until;

impl Connection {
    /// Returns once the request may be answered. `Err` means that the connection must be closed.
    pub(super) async fn wait_while_paused(
        &mut self,
        words: &[Bytes],
        close: &CancellationToken,
    ) -> Result<(), ()> {
        let now = self.context.clock.mono();
        if paused_until(&self.context, &self.session, words, now).is_none() {
            return Ok(());
        }
        self.flush(close).await?;
        self.context.counters.blocked.fetch_add(1, Ordering::Relaxed);
        self.info.blocked.store(true, Ordering::Relaxed);
        let result = self.wait(words, close).await;
        self.info.blocked.store(false, Ordering::Relaxed);
        self.context.counters.blocked.fetch_sub(1, Ordering::Relaxed);
        result
    }

    /// Keeps delivering events while it waits. It also keeps reading, up to the query buffer limit, to detect a disconnect.
    async fn wait(&mut self, words: &[Bytes], close: &CancellationToken) -> Result<(), ()> {
        let mut changes = self.context.pause.watch();
        loop {
            changes.mark_unchanged();
            let now = self.context.clock.mono();
            let Some(until) = paused_until(&self.context, &self.session, words, now) else {
                return Ok(());
            };
            self.info.query_bytes.store(self.input.len(), Ordering::Relaxed);
            let left = Duration::from_millis(until.ms_since(now));
            tokio::select! {
                biased;
                () = close.cancelled() => return Err(()),
                delivery = next_delivery(&mut self.deliveries) => {
                    self.deliver(delivery);
                    self.flush(close).await?;
                }
                count = read(&mut self.stream, &mut self.input) => {
                    let count = count.ok().filter(|count| *count > 0).ok_or(())?;
                    let count = u64::try_from(count).unwrap_or(0);
                    self.context.counters.input_bytes.fetch_add(count, Ordering::Relaxed);
                    if self.input.len() > self.query_limit() {
                        return self.too_much_input();
                    }
                }
                _ = changes.changed() => {}
                () = tokio::time::sleep(left) => {}
            }
        }
    }
}
