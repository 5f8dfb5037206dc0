//! Who has to go when there are too many: the oldest of the address that has most of them. Pure.
//!
//! So one address cannot keep out another, and who is quick is served also while many are slow.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// The one to go, `None` while there is room: at most `total` altogether and `per_ip` of one address. `present`: in the order
/// in which they came.
pub(super) fn one_too_many(present: &[(u64, IpAddr)], total: usize, per_ip: usize) -> Option<u64> {
    let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
    for (_, ip) in present {
        let count = counts.entry(*ip).or_default();
        *count = count.saturating_add(1);
    }
    let most = counts.values().max().copied().unwrap_or(0);
    if present.len() <= total && most <= per_ip {
        return None;
    }
    let crowded = |ip: &IpAddr| counts.get(ip) == Some(&most);
    present.iter().find(|(_, ip)| crowded(ip)).map(|(id, _)| *id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn present(last_bytes: &[u8]) -> Vec<(u64, IpAddr)> {
        let ip = |byte: &u8| IpAddr::from([10, 0, 0, *byte]);
        (1..).zip(last_bytes.iter().map(ip)).collect()
    }

    #[test]
    fn within_the_limits_everybody_stays() {
        assert_eq!(one_too_many(&[], 0, 0), None);
        assert_eq!(one_too_many(&present(&[1, 1, 2]), 3, 2), None);
    }

    #[test]
    fn the_oldest_of_the_most_crowded_address_goes() {
        assert_eq!(one_too_many(&present(&[2, 1, 1, 1]), 9, 2), Some(2));
        assert_eq!(one_too_many(&present(&[2, 1, 3, 1]), 3, 9), Some(2));
        assert_eq!(
            one_too_many(&present(&[4, 1, 2]), 2, 9),
            Some(1),
            "all alike: the oldest"
        );
    }
}
