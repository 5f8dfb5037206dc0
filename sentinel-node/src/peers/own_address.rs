//! Determines the address at which peers reach this node, and whether the committed address needs correcting.

use std::collections::BTreeSet;
use std::net::IpAddr;

use sentinel_proto::HostPort;

/// What is known about our own address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnAddress {
    /// `announce-ip`.
    pub announce_host: Option<String>,
    /// `announce-port`, else `port`.
    pub announce_port: u16,
    /// Addresses under which others dialed us, and dialed ones that turned out to be our own.
    pub dialed_as: BTreeSet<HostPort>,
    /// Our ends of the connections to others.
    pub local_ips: BTreeSet<IpAddr>,
    /// What we listen on; empty = every address of this machine.
    pub bound: Vec<IpAddr>,
    /// The host to use before any connection exists: the first `bind` address, or loopback.
    pub fallback_host: String,
}

/// Prefers the announced host, then one that peers dialed, then a connection's local IP, then the fallback.
#[must_use]
pub fn own_address(own: &OwnAddress) -> HostPort {
    let dialed = || own.dialed_as.first().map(|address| address.host.to_string());
    let local = || preferred(own).map(|ip| ip.to_string());
    let host = own.announce_host.clone().or_else(dialed).or_else(local);
    HostPort::new(
        host.unwrap_or_else(|| own.fallback_host.clone()),
        own.announce_port,
    )
}

/// Avoids loopback, which only reaches this host. Skips IPs that are not bound, because a machine with several addresses may
/// connect from one on which this node does not listen.
fn preferred(own: &OwnAddress) -> Option<IpAddr> {
    let is_bound = |ip: &&IpAddr| own.bound.is_empty() || own.bound.contains(ip);
    let ips = || own.local_ips.iter().filter(is_bound);
    ips()
        .find(|ip| !ip.is_loopback())
        .or_else(|| ips().next())
        .copied()
}

/// Whether `ip` is no longer this sentinel's, judging by `bind` or else by its connections' local IPs. Loopback connections are
/// no evidence against an external IP.
fn has_moved_from(own: &OwnAddress, ip: IpAddr) -> bool {
    if !own.bound.is_empty() {
        return !own.bound.contains(&ip);
    }
    !own.local_ips.contains(&ip) && preferred(own).is_some_and(|new| ip.is_loopback() || !new.is_loopback())
}

/// Returns the new address to commit after a change of configuration or network, or `None` if `committed` is still right.
#[must_use]
pub fn own_address_change(own: &OwnAddress, committed: &HostPort) -> Option<HostPort> {
    let address = own_address(own);
    let port_moved = committed.port != own.announce_port;
    let host_moved = match &own.announce_host {
        Some(_) => address.host != committed.host,
        None if own.dialed_as.is_empty() => committed.ip().is_some_and(|ip| has_moved_from(own, ip)),
        // Behind NAT, only what others really dialed proves that the committed host is not ours any more.
        None => committed.ip().is_some() && own.dialed_as.iter().all(|dialed| dialed.host != committed.host),
    };
    match (host_moved, port_moved) {
        (true, _) => Some(address),
        (false, true) => Some(HostPort::new(committed.host.clone(), own.announce_port)),
        (false, false) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> HostPort {
        HostPort::new("127.0.0.1", port)
    }

    fn own() -> OwnAddress {
        OwnAddress {
            announce_port: 101,
            fallback_host: "127.0.0.1".to_owned(),
            ..OwnAddress::default()
        }
    }

    #[test]
    fn announced_comes_before_dialed_before_local_before_bound() {
        let mut own = own();
        assert_eq!(own_address(&own), at(101));
        own.local_ips.insert(IpAddr::from([10, 0, 0, 7]));
        assert_eq!(own_address(&own), HostPort::new("10.0.0.7", 101));
        own.dialed_as.insert(HostPort::new("one", 5));
        assert_eq!(own_address(&own), HostPort::new("one", 101));
        own.announce_host = Some("two".to_owned());
        assert_eq!(own_address(&own), HostPort::new("two", 101));
    }

    #[test]
    fn a_source_ip_that_is_not_bound_is_ignored() {
        let mut own = own();
        own.local_ips.insert(IpAddr::from([127, 0, 0, 1]));
        own.bound = vec![IpAddr::from([127, 0, 0, 2])];
        own.fallback_host = "127.0.0.2".to_owned();
        assert_eq!(own_address(&own), HostPort::new("127.0.0.2", 101));
    }

    #[test]
    fn an_edited_file_moves_the_address() {
        assert_eq!(own_address_change(&own(), &at(101)), None);
        let mut own = own();
        own.announce_port = 999;
        assert_eq!(own_address_change(&own, &at(101)), Some(at(999)));
        own.announce_host = Some("10.0.0.1".to_owned());
        assert_eq!(
            own_address_change(&own, &at(101)),
            Some(HostPort::new("10.0.0.1", 999))
        );
    }

    #[test]
    fn a_new_ip_is_announced_unless_the_old_one_still_leads_here() {
        let mut own = own();
        own.local_ips.insert(IpAddr::from([127, 0, 0, 2]));
        assert_eq!(own_address_change(&own, &HostPort::new("10.0.0.1", 101)), None);
        own.local_ips.insert(IpAddr::from([10, 0, 0, 7]));
        assert_eq!(
            own_address_change(&own, &at(101)),
            Some(HostPort::new("10.0.0.7", 101))
        );
        own.dialed_as.insert(HostPort::new("10.0.0.7", 101));
        assert_eq!(
            own_address_change(&own, &at(101)),
            Some(HostPort::new("10.0.0.7", 101))
        );
        own.dialed_as.insert(at(101));
        assert_eq!(own_address_change(&own, &at(101)), None, "both are ours");
        own.dialed_as.remove(&at(101));
        let name = HostPort::new("sentinel-1", 101);
        assert_eq!(
            own_address_change(&own, &name),
            None,
            "a name may still lead here"
        );
    }
}
