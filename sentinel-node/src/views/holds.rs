//! Tracks holds, with which this sentinel asks proxies to pause their clients during a planned failover, and which proxies
//! have drained their requests. Holds are not in the Raft log.

use std::collections::BTreeMap;
use std::time::Duration;

use sentinel_core::deadlines::{HOLD_LEASE_MS, HOLD_POLL_MS};
use sentinel_proto::MasterName;
use tokio::sync::watch;

use crate::clock::Moment;

/// What `SENTINEL HOLD` answers.
#[derive(Debug, Clone, Copy, Default)]
pub struct HoldStatus {
    /// The epoch of the failover that requests the hold, or 0 to resume.
    pub failover_epoch: u64,
    /// The master's config epoch when the hold began or ended.
    pub config_epoch: u64,
}

#[derive(Debug)]
struct Proxy {
    master: MasterName,
    /// The failover epoch of the hold for which it has drained its requests.
    drained_epoch: u64,
    polled: Moment,
}

/// Written by the quorum actor and by the proxies' connections.
#[derive(Debug, Default)]
pub struct Holds {
    requested: watch::Sender<BTreeMap<MasterName, HoldStatus>>,
    /// By client ID.
    proxies: watch::Sender<BTreeMap<u64, Proxy>>,
}

impl Holds {
    /// Begins or ends a hold.
    pub(crate) fn set(&self, master: MasterName, hold: HoldStatus) {
        self.requested
            .send_modify(|requested| requested.extend([(master, hold)]));
    }

    /// Waits until every proxy that has polled lately has drained for this hold, or has disconnected.
    pub(crate) async fn wait_drained(&self, master: &MasterName, failover_epoch: u64) {
        let is_awaited = |proxy: &Proxy| {
            proxy.master == *master
                && proxy.drained_epoch != failover_epoch
                && proxy.polled.elapsed() < Duration::from_millis(HOLD_LEASE_MS)
        };
        let _ = self
            .proxies
            .subscribe()
            .wait_for(|proxies| !proxies.values().any(is_awaited))
            .await;
    }

    /// Records the hold for which a proxy has drained. Returns when the current hold differs from it, or after a timeout.
    pub(crate) async fn poll(&self, client: u64, master: &MasterName, drained_epoch: u64) -> HoldStatus {
        let proxy = Proxy {
            master: master.clone(),
            drained_epoch,
            polled: Moment::now(),
        };
        self.proxies
            .send_modify(|proxies| drop(proxies.insert(client, proxy)));
        let status_of =
            |requested: &BTreeMap<MasterName, HoldStatus>| requested.get(master).copied().unwrap_or_default();
        let mut requested = self.requested.subscribe();
        let changed = async {
            drop(
                requested
                    .wait_for(|requested| status_of(requested).failover_epoch != drained_epoch)
                    .await,
            )
        };
        let _ = tokio::time::timeout(Duration::from_millis(HOLD_POLL_MS), changed).await;
        status_of(&self.requested.borrow())
    }

    /// Forgets a client that has disconnected.
    pub(crate) fn forget(&self, client: u64) {
        self.proxies
            .send_if_modified(|proxies| proxies.remove(&client).is_some());
    }
}
