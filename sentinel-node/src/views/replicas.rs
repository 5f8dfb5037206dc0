//! Tells load balancers and proxies which replicas may serve reads, and tracks which of them the proxies use.

use std::collections::BTreeMap;
use std::time::Duration;

use sentinel_core::commit::Group;
use sentinel_core::deadlines::HOLD_LEASE_MS;
use sentinel_core::proxy::replicas::{Report, is_in_service};
use sentinel_proto::{HostPort, WallTime};
use tokio::sync::watch;

use super::instances::Reader;
use crate::clock::Moment;

/// How long a proxy counts as using its replicas after its last request.
const LEASE: Duration = Duration::from_millis(HOLD_LEASE_MS);

/// What this sentinel's monitor sees of one server.
#[derive(Debug, Default)]
pub(crate) struct Replication {
    pub(crate) is_alive: bool,
    /// The server replicates from the committed master, and its link is up.
    pub(crate) is_attached: bool,
    /// The replication lag in bytes, if known.
    pub(crate) lag: Option<u64>,
}

impl Reader<'_> {
    pub(crate) fn replication(&self, group: &Group, server: &HostPort) -> Replication {
        let Some(view) = self.instance(group, server) else {
            return Replication::default();
        };
        let is_master = |address: &HostPort| self.view.resolver.same(address, &group.address);
        Replication {
            is_alive: view.connected && view.sdown_since.is_none(),
            is_attached: view.master_link_up && view.follows.as_ref().is_some_and(is_master),
            lag: self
                .instance(group, &group.address)
                .map(|master| view.lag_behind(&master)),
        }
    }

    /// Answers a proxy's `SENTINEL READABLE`. The proxy counts as using both `used` and the replicas in the reply.
    /// Also returns the run IDs of the latter.
    pub(crate) fn readable(
        &self,
        group: &Group,
        (client, used): (u64, &[HostPort]),
        now: WallTime,
    ) -> (Report, Vec<String>) {
        let (mut replicas, mut run_ids, mut in_use) = (Vec::new(), Vec::new(), Vec::new());
        for replica in group.replicas.keys() {
            let offered = self
                .instance(group, replica)
                .filter(|view| view.announced && is_in_service(group, replica, &view.run_id, now));
            let (address, state) = (self.announced(replica), self.replication(group, replica));
            if offered.is_some() || used.contains(&address) {
                in_use.push(replica.clone());
            }
            if let Some(view) = offered {
                run_ids.push(view.run_id.to_string());
                replicas.push((address, state.lag.filter(|_| state.is_alive && state.is_attached)));
            }
        }
        self.view
            .replica_users
            .0
            .send_modify(|users| drop(users.insert(client, (in_use, Moment::now()))));
        let report = Report {
            config_epoch: group.config_epoch,
            has_majority: self.has_majority(),
            replicas,
        };
        (report, run_ids)
    }
}

/// The replicas of each proxy and the time of its last request, by client ID.
#[derive(Debug, Default)]
pub struct ReplicaUsers(watch::Sender<BTreeMap<u64, (Vec<HostPort>, Moment)>>);

impl ReplicaUsers {
    /// Waits until no proxy uses the replica, for at most one lease.
    pub(crate) async fn wait_unused(&self, replica: &HostPort) {
        let uses =
            |(replicas, at): &(Vec<HostPort>, Moment)| replicas.contains(replica) && at.elapsed() < LEASE;
        let mut users = self.0.subscribe();
        let unused = async { drop(users.wait_for(|users| !users.values().any(uses)).await) };
        let _ = tokio::time::timeout(LEASE, unused).await;
    }

    /// Forgets a client that has disconnected.
    pub(crate) fn forget(&self, client: u64) {
        self.0.send_if_modified(|users| users.remove(&client).is_some());
    }
}
