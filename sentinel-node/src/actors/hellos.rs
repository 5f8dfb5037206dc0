//! Chooses the servers of a group on which to receive and publish hellos, the Pub/Sub messages by which sentinels find each other.

use sentinel_proto::HostPort;

use crate::redis::hello::Reception;

/// A server of the group, as its link and its monitor see it.
#[derive(Debug, Clone)]
pub(super) struct HelloServer {
    pub(super) address: HostPort,
    /// It is the recorded master, whatever role it reports.
    pub(super) is_master: bool,
    pub(super) connected: bool,
    /// It reports that it is a replica.
    pub(super) reports_replica: bool,
    /// For a master: it has no replicas, or there has been time to discover and connect to them.
    pub(super) replicas_known: bool,
    /// It is a master without replicas or a replica without a master, so a sentinel whose file names it hears hellos nowhere else.
    pub(super) is_isolated: bool,
    pub(super) reception: Reception,
}

/// Chooses the server for a dedicated subscription, if no probe connection receives hellos. Prefers a reachable replica, and
/// keeps the `current` server on a tie.
pub(super) fn subscription_target<'p>(
    servers: &'p [HelloServer],
    current: Option<&HostPort>,
) -> Option<&'p HelloServer> {
    if servers.iter().any(|server| server.reception == Reception::Pushed) {
        return None;
    }
    let reached = servers
        .iter()
        .filter(|server| server.reception != Reception::Unknown);
    reached.min_by_key(|server| {
        let is_refused = server.reception == Reception::NoSubscription;
        (is_refused, server.is_master, current != Some(&server.address))
    })
}

/// Chooses where to publish a hello: on all connected replicas. A PUBLISH on a master advances its replication offset, so the
/// master is used only when no replica is reachable.
pub(super) fn publish_targets(
    servers: &[HelloServer],
    master_as_fallback: bool,
) -> impl Iterator<Item = &HelloServer> {
    let is_replica = |server: &HelloServer| server.connected && server.reports_replica && !server.is_master;
    let to_master = master_as_fallback && !servers.iter().any(is_replica);
    servers.iter().filter(move |server| {
        let known = server.replicas_known || server.reports_replica;
        is_replica(server) || (to_master && server.is_master && server.connected && known)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> HostPort {
        HostPort::new("127.0.0.1", port)
    }

    /// A master and two replicas, all healthy.
    fn healthy_servers(reception: [Reception; 3]) -> Vec<HelloServer> {
        let server = |(port, reception)| HelloServer {
            address: at(port),
            is_master: port == 1,
            connected: true,
            reports_replica: port != 1,
            replicas_known: true,
            is_isolated: false,
            reception,
        };
        (1..).zip(reception).map(server).collect()
    }

    fn listens(reception: [Reception; 3], current: Option<u16>) -> Option<u16> {
        let servers = healthy_servers(reception);
        subscription_target(&servers, current.map(at).as_ref()).map(|server| server.address.port)
    }

    fn publishes(servers: &[HelloServer], master_as_fallback: bool) -> Vec<u16> {
        let chosen = publish_targets(servers, master_as_fallback);
        chosen.map(|server| server.address.port).collect()
    }

    #[test]
    fn a_dedicated_subscription_is_used_when_no_probe_receives_hellos() {
        use Reception::{NoResp3, NoSubscription, Pushed, Unknown};
        for (reception, current, expected) in [
            ([Unknown; 3], Some(2), None),
            ([NoResp3, NoResp3, Pushed], Some(2), None),
            ([NoResp3; 3], None, Some(2)),
            ([NoResp3; 3], Some(3), Some(3)),
            ([NoResp3; 3], Some(1), Some(2)),
            ([NoResp3, NoResp3, Unknown], Some(3), Some(2)),
            ([NoResp3, Unknown, Unknown], Some(3), Some(1)),
            // A server that refused the subscription will refuse it again.
            ([NoSubscription, NoSubscription, NoResp3], Some(2), Some(3)),
            ([NoResp3, NoSubscription, Unknown], None, Some(1)),
            ([NoSubscription; 3], None, Some(2)),
        ] {
            assert_eq!(
                listens(reception, current),
                expected,
                "{reception:?}, {current:?}"
            );
        }
    }

    #[test]
    fn hellos_go_to_the_master_only_if_no_replica_is_reachable() {
        let mut servers = healthy_servers([Reception::Pushed; 3]);
        for master_as_fallback in [false, true] {
            assert_eq!(publishes(&servers, master_as_fallback), [2, 3]);
        }
        servers[1].connected = false;
        assert_eq!(publishes(&servers, true), [3]);
        // The other replica reports that it is a master, or has not reported yet.
        servers[2].reports_replica = false;
        assert_eq!(publishes(&servers, true), [1]);
        assert_eq!(publishes(&servers, false), [0; 0]);
        // With an outdated file the master may be a replica by now.
        servers[0].reports_replica = true;
        assert_eq!(publishes(&servers, true), [1]);
        assert_eq!(publishes(&servers, false), [0; 0]);
        servers[0].connected = false;
        assert_eq!(publishes(&servers, true), [0; 0]);
        // Just after startup, the replicas have not been discovered yet.
        (
            servers[0].connected,
            servers[0].reports_replica,
            servers[0].replicas_known,
        ) = (true, false, false);
        assert_eq!(publishes(&servers, true), [0; 0]);
    }
}
