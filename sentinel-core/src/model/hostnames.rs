//! Caches this node's host name lookups, and decides whether two addresses refer to the same server.
//!
//! The Raft log keeps an address as the operator or server wrote it, and each node resolves it separately. A server may report
//! the same address in another form, for example in a master's list of replicas. Such addresses are translated to the log's form
//! first, so that all decisions can compare them with `==`.
//!
//! * Two addresses match if their ports are equal and their hosts are equal or share an IP (sentinel.c
//!   `sentinelAddrEqualsHostname`).
//! * A name that stops resolving keeps its last IPs. A name that never resolved is compared as text.
//! * Comparisons are undecided until the first lookup of a name has finished.

use std::collections::BTreeMap;
use std::net::IpAddr;

use sentinel_proto::types::HostPort;

/// A snapshot of the lookup results. Names are case-insensitive.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Hostnames {
    known: BTreeMap<String, Vec<IpAddr>>,
}

/// The result of matching an address against those in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Canonical<'a> {
    /// It matches this address.
    Known(&'a HostPort),
    /// It matches none of them.
    New,
    /// A name has not been looked up yet.
    Undecided,
}

impl Hostnames {
    /// Stores the result of a lookup, preferred IP first. An empty `ips` means that the lookup failed, and keeps the previous IPs.
    /// Returns whether anything changed.
    pub fn note(&mut self, host: &str, ips: &[IpAddr]) -> bool {
        let known = self.known.entry(host.to_ascii_lowercase());
        let is_new = matches!(known, std::collections::btree_map::Entry::Vacant(_));
        let known = known.or_default();
        let ips: Vec<IpAddr> = ips.iter().map(IpAddr::to_canonical).collect();
        let mut found: Vec<IpAddr> = Vec::with_capacity(ips.len());
        // The IP in use stays the preferred one as long as it is among those found.
        let preferred = known.first().filter(|ip| ips.contains(ip)).copied();
        for ip in preferred.into_iter().chain(ips) {
            if !found.contains(&ip) {
                found.push(ip);
            }
        }
        let changed = !found.is_empty() && found != *known;
        if changed {
            *known = found;
        }
        changed || is_new
    }

    /// Prefers this IP because a connection to it succeeded. Returns whether anything changed.
    pub fn prefer(&mut self, host: &str, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        let Some(known) = self.known.get_mut(&host.to_ascii_lowercase()) else {
            return false;
        };
        match known.iter().position(|known| *known == ip) {
            None | Some(0) => false,
            Some(at) => {
                known.get_mut(..=at).unwrap_or_default().rotate_right(1);
                true
            }
        }
    }

    /// The IPs of a host, preferred one first. Empty if it does not resolve, and `None` if it was never looked up.
    #[must_use]
    pub fn ips(&self, host: &str) -> Option<Vec<IpAddr>> {
        match host.parse::<IpAddr>() {
            Ok(ip) => Some(vec![ip.to_canonical()]),
            Err(_) => self.known.get(&host.to_ascii_lowercase()).cloned(),
        }
    }

    /// The number of names looked up, including those that did not resolve.
    #[must_use]
    pub fn len(&self) -> usize {
        self.known.len()
    }

    /// Whether no name has been looked up.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// All names with their IPs.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[IpAddr])> {
        self.known
            .iter()
            .map(|(name, ips)| (name.as_str(), ips.as_slice()))
    }

    /// Whether two addresses match; `None` until their names have been looked up.
    #[must_use]
    pub fn same(&self, a: &HostPort, b: &HostPort) -> Option<bool> {
        if a.port != b.port {
            return Some(false);
        }
        if a.host.eq_ignore_ascii_case(&b.host) {
            return Some(true);
        }
        if a.ip().is_some() && b.ip().is_some() {
            return Some(false);
        }
        let (a, b) = (self.ips(&a.host)?, self.ips(&b.host)?);
        Some(a.iter().any(|ip| b.contains(ip)))
    }

    /// Finds an address among those of the log.
    pub fn canonical<'a>(
        &self,
        address: &HostPort,
        among: impl IntoIterator<Item = &'a HostPort> + Clone,
    ) -> Canonical<'a> {
        if let Some(exact) = among.clone().into_iter().find(|known| *known == address) {
            return Canonical::Known(exact);
        }
        let mut undecided = false;
        for known in among {
            match self.same(address, known) {
                Some(true) => return Canonical::Known(known),
                Some(false) => {}
                None => undecided = true,
            }
        }
        if undecided {
            Canonical::Undecided
        } else {
            Canonical::New
        }
    }

    /// The address with its preferred IP. An unresolved name is returned unchanged, because a client may still resolve it.
    #[must_use]
    pub fn with_ip(&self, address: &HostPort) -> HostPort {
        let ip = self.ips(&address.host).and_then(|ips| ips.first().copied());
        HostPort {
            host: ip.map_or_else(|| address.host.clone(), |ip| ip.to_string().into()),
            port: address.port,
        }
    }
}

#[cfg(test)]
#[path = "hostnames_tests.rs"]
mod tests;
