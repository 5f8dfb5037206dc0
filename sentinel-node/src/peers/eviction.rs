//! Chooses the connection to evict at a limit: the oldest one from the IP that has the most.
//!
//! One IP therefore cannot lock out another, and many slow connections cannot lock out a fast one.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// Returns the ID to evict, or `None` if both `total` and `per_ip` are respected. `connections` is in order of arrival.
pub(super) fn choose_eviction(connections: &[(u64, IpAddr)], total: usize, per_ip: usize) -> Option<u64> {
    let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
    for (_, ip) in connections {
        let count = counts.entry(*ip).or_default();
        *count = count.saturating_add(1);
    }
    let most = counts.values().max().copied().unwrap_or(0);
    if connections.len() <= total && most <= per_ip {
        return None;
    }
    let crowded = |ip: &IpAddr| counts.get(ip) == Some(&most);
    connections.iter().find(|(_, ip)| crowded(ip)).map(|(id, _)| *id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connections(last_bytes: &[u8]) -> Vec<(u64, IpAddr)> {
        let ip = |byte: &u8| IpAddr::from([10, 0, 0, *byte]);
        (1..).zip(last_bytes.iter().map(ip)).collect()
    }

    #[test]
    fn nothing_is_evicted_within_the_limits() {
        assert_eq!(choose_eviction(&[], 0, 0), None);
        assert_eq!(choose_eviction(&connections(&[1, 1, 2]), 3, 2), None);
    }

    #[test]
    fn the_oldest_connection_of_the_busiest_ip_is_evicted() {
        assert_eq!(choose_eviction(&connections(&[2, 1, 1, 1]), 9, 2), Some(2));
        assert_eq!(choose_eviction(&connections(&[2, 1, 3, 1]), 3, 9), Some(2));
        assert_eq!(
            choose_eviction(&connections(&[4, 1, 2]), 2, 9),
            Some(1),
            "all alike: the oldest"
        );
    }
}
