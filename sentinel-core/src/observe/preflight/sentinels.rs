//! Checks the sentinels' own reports for unreachable servers or peers, clock skew and mixed versions.

use std::collections::BTreeSet;

use sentinel_proto::EvidenceClass;
use sentinel_proto::peer::{Reachability, TargetStatus};
use sentinel_proto::types::{HostPort, WallTime};

use super::servers::MAX_CLOCK_SKEW_MS;
use super::{Access, Finding, Surveyed};

/// The report of one member, which may be this node. The optional fields are `None` if it did not reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observer {
    /// Its announced address.
    pub address: HostPort,
    /// The servers of the group, as it sees them.
    pub servers: Option<Reachability>,
    /// The other members, as it reaches them.
    pub sentinels: Option<Reachability>,
}

/// `surveyed` has the servers' replies to this node, and `now` is when the replies arrived.
pub(super) fn findings(observers: &[Observer], surveyed: &[&Surveyed], now: WallTime) -> Vec<Finding> {
    // A server or sentinel that this node cannot reach either has its own finding.
    let serves = |seen: &&TargetStatus| {
        surveyed
            .iter()
            .any(|s| s.address == seen.address && s.access == Access::Open)
    };
    let runs = |seen: &&TargetStatus| {
        observers
            .iter()
            .any(|o| o.address == seen.address && o.servers.is_some())
    };
    let mut findings = Vec::new();
    for observer in observers {
        let from = &observer.address;
        let Some(servers) = &observer.servers else {
            findings.push(silent(from));
            continue;
        };
        let missed = servers
            .results
            .iter()
            .filter(|seen| seen.sdown_ms.is_some() && is_unreachable(seen));
        findings.extend(missed.filter(serves).map(|seen| server_unreachable(from, seen)));
        let others = observer.sentinels.iter().flat_map(|report| &report.results);
        findings.extend(
            others
                .filter(is_unreachable)
                .filter(runs)
                .map(|seen| sentinel_unreachable(from, seen)),
        );
        findings.extend(clock_skew(from, servers.at, now));
    }
    findings.extend(mixed_versions(observers));
    findings
}

fn is_unreachable(seen: &&TargetStatus) -> bool {
    seen.class != EvidenceClass::Alive
}

fn silent(sentinel: &HostPort) -> Finding {
    Finding::new(
        "sentinel-silent",
        sentinel,
        "this sentinel did not report: it is unreachable, or runs an earlier version",
        "it may be unable to take part in a failover",
        "start or upgrade it. If it is gone for good, run 'sentinelctl remove <myid>'",
    )
}

fn server_unreachable(from: &HostPort, seen: &TargetStatus) -> Finding {
    Finding::new(
        "unreachable-from",
        &seen.address,
        format!(
            "this sentinel reaches it, but the sentinel {from} does not: {}",
            seen.class.name()
        ),
        "that sentinel considers it down, and cannot promote or repair it",
        format!("check the network from {from}, its bind-source-addr, and the server's replica-announce-ip"),
    )
}

fn sentinel_unreachable(from: &HostPort, seen: &TargetStatus) -> Finding {
    Finding::new(
        "announced-address",
        &seen.address,
        format!("a sentinel announces this address, and the sentinel {from} cannot connect to it"),
        "clients and new sentinels are given this address",
        "correct its 'sentinel announce-ip' and 'announce-port', or open the firewall",
    )
}

fn clock_skew(sentinel: &HostPort, at: WallTime, now: WallTime) -> Option<Finding> {
    let off_ms = at.0.abs_diff(now.0);
    (off_ms > MAX_CLOCK_SKEW_MS).then(|| {
        Finding::new(
            "sentinel-clock",
            sentinel,
            format!("its clock differs from this sentinel's by {} s", off_ms / 1_000),
            "downtimes end at different times, and timelines and the audit log are out of order",
            "synchronise all clocks with NTP",
        )
    })
}

fn mixed_versions(observers: &[Observer]) -> Option<Finding> {
    let reports = observers.iter().filter_map(|observer| observer.servers.as_ref());
    let versions: BTreeSet<&str> = reports.map(|report| report.version.as_str()).collect();
    (versions.len() > 1).then(|| {
        Finding::new(
            "sentinel-versions",
            &"sentinels",
            format!(
                "the sentinels run different versions: {}",
                Vec::from_iter(versions).join(" and ")
            ),
            "failover behaviour depends on which sentinel leads it",
            "upgrade the older ones, one at a time",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::at;

    fn reachability(port: u16, class: EvidenceClass) -> Option<Reachability> {
        let sdown_ms = (class != EvidenceClass::Alive).then_some(5);
        Some(Reachability {
            at: WallTime(1),
            version: "1".to_owned(),
            results: vec![TargetStatus {
                address: at(port),
                class,
                sdown_ms,
            }],
        })
    }

    fn found(access: Access, change: impl FnOnce(&mut [Observer; 2])) -> Vec<&'static str> {
        let mut observers = [(1, 2), (2, 1)].map(|(own, other)| Observer {
            address: at(own),
            servers: reachability(6379, EvidenceClass::Alive),
            sentinels: reachability(other, EvidenceClass::Alive),
        });
        change(&mut observers);
        let found = findings(&observers, &[&Surveyed::new(at(6379), access)], WallTime(1));
        found.iter().map(|finding| finding.code).collect()
    }

    #[test]
    fn clock_skew_and_differing_versions_are_found() {
        assert_eq!(found(Access::Open, |_| {}), [""; 0]);
        let both = found(Access::Open, |[_, other]| {
            let report = other.servers.as_mut().unwrap();
            (report.at, report.version) = (WallTime(60_000), "2".to_owned());
        });
        assert_eq!(both, ["sentinel-clock", "sentinel-versions"]);
    }

    #[test]
    fn a_dead_process_is_not_reported_as_a_network_fault() {
        let missed =
            |[_, other]: &mut [Observer; 2]| other.servers = reachability(6379, EvidenceClass::Refused);
        assert_eq!(found(Access::Open, missed), ["unreachable-from"]);
        assert_eq!(found(Access::Failed(String::new()), missed), [""; 0]);
        let unreachable = found(Access::Open, |[own, other]| {
            own.sentinels = reachability(2, EvidenceClass::Unreachable);
            (other.servers, other.sentinels) = (None, None);
        });
        assert_eq!(unreachable, ["sentinel-silent"]);
    }
}
