//! Chooses the servers of a group on which to receive and publish hellos, the Pub/Sub messages by which sentinels find each other.

use sentinel_proto::HostPort;

use crate::redis::hello::Hearing;

/// A server of the group, as its link and its monitor see it.
#[derive(Debug, Clone)]
pub(super) struct HelloServer {
    pub(super) address: HostPort,
    /// It is the recorded master, whatever role it reports.
    pub(super) is_master: bool,
    pub(super) connected: bool,
    /// It reports that it is a replica.
    pub(super) says_replica: bool,
    /// For a master: it has no replicas, or there has been time to discover and connect to them.
    pub(super) is_known: bool,
    /// It is a master without replicas or a replica without a master, so a sentinel whose file names it hears hellos nowhere else.
    pub(super) is_isolated: bool,
    pub(super) hearing: Hearing,
}

/// Chooses the server for a dedicated subscription, if no probe connection receives hellos. Prefers a reachable replica, and
/// keeps the `current` server on a tie.
pub(super) fn listens_on<'p>(
    places: &'p [HelloServer],
    present: Option<&HostPort>,
) -> Option<&'p HelloServer> {
    if places.iter().any(|place| place.hearing == Hearing::Pushed) {
        return None;
    }
    let reached = places.iter().filter(|place| place.hearing != Hearing::Unknown);
    reached.min_by_key(|place| {
        let is_refused = place.hearing == Hearing::NoSubscription;
        (is_refused, place.is_master, present != Some(&place.address))
    })
}

/// Chooses where to publish a hello: on all connected replicas. A PUBLISH on a master advances its replication offset, so the
/// master is used only when no replica is reachable.
pub(super) fn publishes_on(
    places: &[HelloServer],
    master_as_fallback: bool,
) -> impl Iterator<Item = &HelloServer> {
    let is_replica = |place: &HelloServer| place.connected && place.says_replica && !place.is_master;
    let to_master = master_as_fallback && !places.iter().any(is_replica);
    places.iter().filter(move |place| {
        let known = place.is_known || place.says_replica;
        is_replica(place) || (to_master && place.is_master && place.connected && known)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> HostPort {
        HostPort::new("127.0.0.1", port)
    }

    /// A master and two replicas, all healthy.
    fn places(hearing: [Hearing; 3]) -> Vec<HelloServer> {
        let place = |(port, hearing)| HelloServer {
            address: at(port),
            is_master: port == 1,
            connected: true,
            says_replica: port != 1,
            is_known: true,
            is_isolated: false,
            hearing,
        };
        (1..).zip(hearing).map(place).collect()
    }

    fn listens(hearing: [Hearing; 3], present: Option<u16>) -> Option<u16> {
        let places = places(hearing);
        listens_on(&places, present.map(at).as_ref()).map(|place| place.address.port)
    }

    fn publishes(places: &[HelloServer], master_as_fallback: bool) -> Vec<u16> {
        let chosen = publishes_on(places, master_as_fallback);
        chosen.map(|place| place.address.port).collect()
    }

    #[test]
    fn a_dedicated_subscription_is_used_when_no_probe_receives_hellos() {
        use Hearing::{NoResp3, NoSubscription, Pushed, Unknown};
        for (hearing, present, expected) in [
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
            assert_eq!(listens(hearing, present), expected, "{hearing:?}, {present:?}");
        }
    }

    #[test]
    fn hellos_go_to_the_master_only_if_no_replica_is_reachable() {
        let mut places = places([Hearing::Pushed; 3]);
        for master_as_fallback in [false, true] {
            assert_eq!(publishes(&places, master_as_fallback), [2, 3]);
        }
        places[1].connected = false;
        assert_eq!(publishes(&places, true), [3]);
        // The other replica reports that it is a master, or has not reported yet.
        places[2].says_replica = false;
        assert_eq!(publishes(&places, true), [1]);
        assert_eq!(publishes(&places, false), [0; 0]);
        // With an outdated file the master may be a replica by now.
        places[0].says_replica = true;
        assert_eq!(publishes(&places, true), [1]);
        assert_eq!(publishes(&places, false), [0; 0]);
        places[0].connected = false;
        assert_eq!(publishes(&places, true), [0; 0]);
        // Just after startup, the replicas have not been discovered yet.
        (places[0].connected, places[0].says_replica, places[0].is_known) = (true, false, false);
        assert_eq!(publishes(&places, true), [0; 0]);
    }
}
