//! Chooses the replicas behind the proxy's replica address. Each sentinel reports what it sees, and the proxy combines the reports.

use std::collections::BTreeSet;

use sentinel_proto::types::{HostPort, WallTime};

use crate::commit::Group;

/// One sentinel's answer to `SENTINEL READABLE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The master's config epoch.
    pub config_epoch: u64,
    /// The sentinel is in contact with a majority, so its log is current.
    pub has_majority: bool,
    /// The replicas that [`is_in_service`] accepts. Each has its lag in bytes, if it answers and is linked to the master.
    pub replicas: Vec<(HostPort, Option<u64>)>,
}

/// Whether the log allows clients on a replica. A failover reattaches every replica, which closes its clients.
#[must_use]
pub fn is_in_service(group: &Group, replica: &HostPort, run_id: &str, now: WallTime) -> bool {
    // The `drain` command marks a server that is about to be stopped.
    let mark = group
        .draining
        .as_ref()
        .and_then(|draining| draining.mark(replica, run_id, now));
    group.plan.is_none()
        && mark.is_none()
        && group.downtime(replica, now).is_none()
        && !group.lineage.protected.contains_key(replica)
}

/// The replicas to use under the master of this config epoch.
///
/// One report can exclude a replica by the log, because the others will soon have that entry too. Its health needs only half of the
/// reports, so that one sentinel's network does not decide. Sentinels without a majority count only if none has one.
#[must_use]
pub fn usable<'a>(
    reports: impl Iterator<Item = &'a Report>,
    config_epoch: u64,
    max_lag: u64,
) -> BTreeSet<HostPort> {
    let mut reports: Vec<&Report> = reports
        .filter(|report| report.config_epoch == config_epoch)
        .collect();
    if reports.iter().any(|report| report.has_majority) {
        reports.retain(|report| report.has_majority);
    }
    let entries = || reports.iter().flat_map(|report| &report.replicas);
    let is_usable = |replica: &&HostPort| {
        let lags = || {
            entries()
                .filter(|(address, _)| address == *replica)
                .map(|(_, lag)| *lag)
        };
        lags().count() >= reports.len()
            && lags().flatten().filter(|lag| *lag <= max_lag).count() * 2 >= reports.len()
    };
    entries()
        .map(|(replica, _)| replica)
        .filter(is_usable)
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_excludes_at_once_and_health_needs_half_of_the_reports() {
        let report = |config_epoch, has_majority, entry: Option<Option<u64>>| Report {
            config_epoch,
            has_majority,
            replicas: Vec::from_iter(entry.map(|lag| (HostPort::new("r", 1), lag))),
        };
        let [good, behind, down, draining] =
            [Some(Some(10)), Some(Some(11)), Some(None), None].map(|entry| report(2, true, entry));
        let (isolated, alone, outdated) = (
            report(2, false, None),
            report(2, false, Some(Some(0))),
            report(1, true, Some(Some(0))),
        );
        for (reports, is_usable) in [
            (vec![&good, &good, &down], true),
            (vec![&good, &behind, &down], false),
            (vec![&good, &good, &draining], false),
            (vec![&good, &isolated], true),
            (vec![&alone], true),
            (vec![&outdated], false),
        ] {
            assert_eq!(
                usable(reports.iter().copied(), 2, 10).len(),
                usize::from(is_usable),
                "{reports:?}"
            );
        }
    }
}
