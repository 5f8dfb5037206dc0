//! Implements holds: during a planned failover, the failover leader asks the proxies to pause clients between commands.
//!
//! The proxy polls each sentinel with `SENTINEL HOLD`, naming the last hold that it has drained. A hold ends when its sentinel
//! releases it, when any sentinel names a later master, or when it times out.

use std::cell::Cell;
use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use sentinel_core::deadlines::{HOLD_LEASE_MS, LONGEST_DRAIN_MS, LONGEST_HOLD_MS};
use sentinel_core::proxy::route::Route;
use sentinel_proto::MasterName;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::upstream::{Upstream, ask};
use crate::clock::Moment;
use crate::deadlines::STEP;

const RECONNECT: Duration = Duration::from_millis(500);
/// How soon a refused command is tried again: the proxy's rights may have changed.
const RETRY_REFUSED: Duration = Duration::from_secs(30);
const LEASE: Duration = Duration::from_millis(HOLD_LEASE_MS);

/// Tells the connections to pause, and counts those that are still draining.
#[derive(Default)]
pub(super) struct Gate {
    /// The number of sentinels whose hold is in force.
    holds: Cell<usize>,
    is_stopping: Cell<bool>,
    is_closing: Cell<bool>,
    changed: Notify,
    /// The number of connections with unfinished commands. A hold is drained when this is zero.
    draining: Cell<usize>,
    drained: Notify,
}

impl Gate {
    pub(super) fn is_held(&self) -> bool {
        self.holds.get() > 0
    }

    /// The proxy is shutting down.
    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.get()
    }

    pub(super) fn stop(&self) {
        self.is_stopping.set(true);
        self.changed.notify_waiters();
    }

    /// The shutdown's grace period is over. Each client is held, and closed once it has its replies.
    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.get()
    }

    pub(super) fn close(&self) {
        self.is_closing.set(true);
        self.changed.notify_waiters();
    }

    /// Resolves at the next change after this call.
    pub(super) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    pub(super) async fn opened(&self) {
        while self.is_held() {
            self.changed().await;
        }
    }

    /// A hold waits until this is dropped.
    pub(super) fn draining(&self) -> Draining<'_> {
        self.draining.set(self.draining.get() + 1);
        Draining(self)
    }

    async fn drained(&self) {
        while self.draining.get() > 0 {
            self.drained.notified().await;
        }
    }
}

pub(super) struct Draining<'a>(&'a Gate);

impl Drop for Draining<'_> {
    fn drop(&mut self) {
        self.0.draining.set(self.0.draining.get() - 1);
        if self.0.draining.get() == 0 && self.0.is_held() {
            self.0.drained.notify_waiters();
        }
    }
}

/// One sentinel's hold. It ends when this is dropped.
struct HoldGuard<'a> {
    gate: &'a Gate,
    config_epoch: u64,
    since: Moment,
    renewed_at: Moment,
}

impl<'a> HoldGuard<'a> {
    fn begin(gate: &'a Gate, config_epoch: u64) -> Self {
        gate.holds.set(gate.holds.get() + 1);
        gate.changed.notify_waiters();
        Self {
            gate,
            config_epoch,
            since: Moment::now(),
            renewed_at: Moment::now(),
        }
    }
}

impl Drop for HoldGuard<'_> {
    fn drop(&mut self) {
        self.gate.holds.set(self.gate.holds.get() - 1);
        self.gate.changed.notify_waiters();
        metrics::histogram!("sentinel_proxy_hold_seconds").record(self.since.elapsed());
    }
}

/// Follows the holds of all sentinels.
pub(super) struct HoldPoller {
    pub(super) sentinels: Upstream,
    pub(super) master: MasterName,
    pub(super) routes: watch::Receiver<Option<Route>>,
    pub(super) gate: Rc<Gate>,
    pub(super) has_warned: Cell<bool>,
}

impl HoldPoller {
    pub(super) async fn follow(self: Rc<Self>, address: String) {
        let mut last_hold = 0;
        loop {
            let mut hold = None;
            // `discovery` logs unreachable sentinels.
            let Err(_) = self.poll(&address, &mut last_hold, &mut hold).await;
            // Keep holding, because the next failover leader may still switch the master.
            if let Some(hold) = hold {
                self.expired(&hold).await;
            }
            sleep(RECONNECT).await;
        }
    }

    async fn poll<'a>(
        &'a self,
        address: &str,
        last_hold: &mut u64,
        hold: &mut Option<HoldGuard<'a>>,
    ) -> Result<Infallible> {
        let (mut sentinel, _) = self.sentinels.log_in(address).await?;
        loop {
            let drained = last_hold.to_string();
            let words = ["SENTINEL", "HOLD", self.master.as_str(), &drained];
            let reply = {
                let mut reply = pin!(ask(&mut sentinel, &words, STEP));
                loop {
                    let Some(current) = hold else { break reply.await? };
                    tokio::select! {
                        reply = &mut reply => break reply?,
                        () = self.expired(current) => *hold = None,
                    }
                }
            };
            if let Some(error) = reply.as_error() {
                *hold = None;
                sleep(self.refused(address, error)).await;
                continue;
            }
            let field = |index: usize| u64::try_from(reply.elements()?.get(index)?.as_i64()?).ok();
            // A hold's number is its failover epoch, and 0 means no hold. The same number again renews the hold.
            let (number, config_epoch) = field(0).zip(field(1)).context("its answer is not a hold")?;
            if std::mem::replace(last_hold, number) == number {
                hold.iter_mut().for_each(|hold| hold.renewed_at = Moment::now());
                continue;
            }
            // Keep the current hold until the route has caught up, so that no request goes to the old master.
            if hold.is_some() {
                let _ = timeout(LEASE, self.wait_for_epoch(config_epoch)).await;
            }
            *hold = (number != 0).then(|| HoldGuard::begin(&self.gate, config_epoch));
            if let Some(hold) = hold {
                tokio::select! {
                    _ = timeout(Duration::from_millis(LONGEST_DRAIN_MS), self.gate.drained()) => {}
                    () = self.expired(hold) => {}
                }
            }
        }
    }

    /// Returns how long to wait before the next attempt.
    fn refused(&self, address: &str, error: &str) -> Duration {
        if error.starts_with("ERR No such master") {
            return RECONNECT;
        }
        if !self.has_warned.replace(true) {
            tracing::warn!(
                "The sentinel at {address} refuses SENTINEL HOLD ({error}), so its planned failovers close busy connections. Upgrade it, and give the proxy's user +sentinel|hold"
            );
        }
        RETRY_REFUSED
    }

    async fn expired(&self, hold: &HoldGuard<'_>) {
        let left = Duration::from_millis(LONGEST_HOLD_MS).saturating_sub(hold.since.elapsed());
        let left = left.min(LEASE.saturating_sub(hold.renewed_at.elapsed()));
        let _ = timeout(left, self.wait_for_epoch(hold.config_epoch.saturating_add(1))).await;
    }

    async fn wait_for_epoch(&self, config_epoch: u64) {
        let is_reached = |route: &Option<Route>| {
            route
                .as_ref()
                .is_some_and(|route| route.config_epoch >= config_epoch)
        };
        let _ = self.routes.clone().wait_for(is_reached).await;
    }
}
