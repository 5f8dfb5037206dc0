//! Translates the addresses that a server reports into the form that the Raft log uses, and finds aliases among a master's replicas.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::server::Server;
use super::types::{Assignment, Listing, MonitorEffect};
use crate::model::hostnames::{Canonical, Hostnames};

#[derive(Debug, Default)]
pub(super) struct Addresses {
    hostnames: Arc<Hostnames>,
    listed: Option<Box<Listing>>,
    /// The server's replicas and its master, exactly as it reports them.
    listed_raw: Vec<HostPort>,
    followed_raw: Option<HostPort>,
    /// Host names that were reported in this step, and must be looked up.
    reported_hosts: BTreeSet<String>,
    /// The last report contained a host name that is not in the log.
    reports_a_host: bool,
}

impl Addresses {
    pub(super) fn hostnames(&self) -> &Arc<Hostnames> {
        &self.hostnames
    }

    pub(super) fn followed_raw(&self) -> Option<&HostPort> {
        self.followed_raw.as_ref()
    }

    pub(super) fn listed_raw(&self) -> &[HostPort] {
        &self.listed_raw
    }

    pub(super) fn lists_replicas(&self) -> bool {
        self.listed.is_some() && !self.listed_raw.is_empty()
    }

    pub(super) fn reports_a_host(&self) -> bool {
        self.reports_a_host
    }

    pub(super) fn request_lookups(&mut self, effects: &mut Vec<MonitorEffect>) {
        while let Some(host) = self.reported_hosts.pop_first() {
            effects.push(MonitorEffect::LookUp(host));
        }
    }

    /// Makes the next listing count as a change.
    pub(super) fn forget_listing(&mut self) {
        self.listed = None;
    }

    /// Forgets a listing with a replica that the log has just removed, because only a new report may bring it back.
    /// Returns whether it did.
    pub(super) fn forget_removed(&mut self, old: &Assignment, new: &Assignment) -> bool {
        let is_removed = |server: &HostPort| old.group.contains(server) && !new.group.contains(server);
        let forgets = self
            .listed
            .take_if(|listing| listing.replicas.iter().any(is_removed))
            .is_some();
        if forgets {
            self.listed_raw = Vec::new();
        }
        forgets
    }

    /// Takes new lookup results, under which a reported address may match another server of the group.
    pub(super) fn take_hostnames(
        &mut self,
        server: &mut Server,
        names: Arc<Hostnames>,
        effects: &mut Vec<MonitorEffect>,
    ) {
        self.hostnames = names;
        let follows = self
            .followed_raw
            .clone()
            .and_then(|raw| self.canonicalized(server, &raw));
        if let Some(report) = &mut server.facts.report {
            report.follows = follows;
        }
        let listed = std::mem::take(&mut self.listed_raw);
        self.list(server, listed, effects);
    }

    /// Records a replica's master and returns it in the log's form. `None` for a master, or until the name has been looked up.
    pub(super) fn followed(&mut self, server: &Server, follows: Option<HostPort>) -> Option<HostPort> {
        (self.followed_raw, self.reports_a_host) = (follows, false);
        let raw = self.followed_raw.clone()?;
        self.report_host(server, &raw);
        self.canonicalized(server, &raw)
    }

    /// The log's form of an address. A parked server appears as a replica of itself, however it was parked.
    fn canonicalized(&self, server: &Server, address: &HostPort) -> Option<HostPort> {
        if *address == sentinel_proto::types::PARKING_ADDRESS {
            return Some(server.facts.address.clone());
        }
        match self.hostnames.canonical(address, &*server.assignment.group) {
            Canonical::Known(known) => Some(known.clone()),
            Canonical::New => Some(address.clone()),
            Canonical::Undecided => None,
        }
    }

    /// Requests a lookup for a host name that is not in the log, since nothing else would resolve it.
    fn report_host(&mut self, server: &Server, address: &HostPort) {
        if address.ip().is_none() && !server.assignment.group.contains(address) {
            self.reports_a_host = true;
            self.reported_hosts.insert(address.host.to_string());
        }
    }

    /// Takes a master's list of replicas. An unresolved name is left out, because it may be an alias of a known replica.
    pub(super) fn list(
        &mut self,
        server: &Server,
        mut replicas: Vec<HostPort>,
        effects: &mut Vec<MonitorEffect>,
    ) {
        replicas.sort();
        replicas.dedup();
        if server.assignment.role != ReportedRole::Master {
            return;
        }
        replicas
            .iter()
            .for_each(|replica| self.report_host(server, replica));
        // The group's addresses and the lookups are unchanged too, because `take_hostnames` forces a new listing.
        if replicas == self.listed_raw && self.listed.is_some() {
            return;
        }
        let mut listed: Vec<HostPort> = Vec::with_capacity(replicas.len());
        let mut misnamed = None;
        for replica in &replicas {
            let Some(canonicalized) = self.canonicalized(server, replica) else {
                continue;
            };
            if self.is_misnamed(server, &canonicalized) {
                misnamed = Some(replica.clone());
                continue;
            }
            let is_known = server.assignment.group.contains(&canonicalized);
            let resolves = || {
                self.hostnames
                    .ips(&canonicalized.host)
                    .is_some_and(|ips| !ips.is_empty())
            };
            let is_duplicate = listed
                .iter()
                .any(|other| self.hostnames.same(other, &canonicalized) == Some(true));
            if !is_duplicate && (is_known || resolves()) {
                listed.push(canonicalized);
            }
        }
        listed.sort();
        let aliases = self.aliases(server, &replicas);
        self.listed_raw = replicas;
        let listing = Listing {
            replicas: listed,
            aliases,
            misnamed,
        };
        // A listing that has become empty is a change too.
        let some = Some(&listing).filter(|listing| **listing != Listing::default());
        if some != self.listed.as_deref() {
            self.listed = some.cloned().map(Box::new);
            effects.push(MonitorEffect::ReplicasListed(listing));
        }
    }

    /// Whether a listed address leads to the master itself. Behind a mesh's proxy, every replica seems to connect from loopback.
    fn is_misnamed(&self, server: &Server, replica: &HostPort) -> bool {
        let master = &server.assignment.master_address;
        let is_elsewhere = |ips: Vec<IpAddr>| !ips.is_empty() && !ips.iter().any(IpAddr::is_loopback);
        replica == master
            || replica.is_loopback()
                && replica.port == master.port
                && self.hostnames.ips(&master.host).is_some_and(is_elsewhere)
    }

    /// The log's replicas that are aliases of this master or of another replica. Of several addresses for one replica, the one that
    /// the master lists is kept, or else an IP.
    fn aliases(&self, server: &Server, listed: &[HostPort]) -> Vec<HostPort> {
        let own = &server.assignment.master_address;
        let mut known: Vec<&HostPort> = server.assignment.group.iter().filter(|a| *a != own).collect();
        known.sort_by_key(|a| (!listed.contains(a), a.ip().is_none()));
        let mut kept = vec![own];
        let mut aliases = Vec::new();
        for address in known {
            // Two names share an IP for a moment when containers swap addresses. Only a run ID shows them to be one server.
            let is_same = |other: &&HostPort| {
                other.ip().or(address.ip()).is_some() && self.hostnames.same(other, address) == Some(true)
            };
            if kept.iter().any(is_same) {
                aliases.push(address.clone());
            } else {
                kept.push(address);
            }
        }
        aliases
    }
}

#[cfg(test)]
mod tests {
    use sentinel_proto::info::InstanceReport;
    use sentinel_proto::types::MasterName;

    use super::super::{MonitorCore, MonitorInput, ProbeLevel};
    use super::*;
    use crate::time::MonoTime;

    const NOW: MonoTime = MonoTime(1_000_000);

    fn at(text: &str) -> HostPort {
        text.parse().unwrap()
    }

    fn monitor(own: &str, role: ReportedRole, addresses: &[&str]) -> MonitorCore {
        let assignment = Assignment {
            is_enabled: true,
            master: MasterName::new("m").unwrap(),
            number: 0,
            master_address: at(addresses[0]),
            group: Arc::new(addresses.iter().map(|text| at(text)).collect()),
            role,
            config_epoch: 0,
            down_after_ms: 1_000,
            crash_down_after_ms: 0,
            reboot_down_after_ms: 0,
            lineage: Arc::default(),
            probe_level: ProbeLevel::Calm,
            conditions: crate::observe::monitor::Conditions::default(),
        };
        MonitorCore::new(at(own), assignment, NOW)
    }

    fn names(entries: &[(&str, &[&str])]) -> MonitorInput {
        let mut names = Hostnames::default();
        for (host, ips) in entries {
            let ips: Vec<_> = ips.iter().map(|ip| ip.parse().unwrap()).collect();
            names.note(host, &ips);
        }
        MonitorInput::Hostnames(Arc::new(names))
    }

    fn step(core: &mut MonitorCore, input: MonitorInput) -> Vec<MonitorEffect> {
        let mut effects = Vec::new();
        core.step(NOW, input, &mut effects);
        effects
    }

    fn follows(core: &MonitorCore) -> Option<String> {
        let report = core.facts().report.as_ref()?;
        report.follows.as_ref().map(ToString::to_string)
    }

    #[test]
    fn a_master_reported_under_an_alias_is_recognised() {
        let mut core = monitor("10.0.0.2:1", ReportedRole::Replica, &["10.0.0.1:1", "10.0.0.2:1"]);
        let info = InstanceReport::parse(
            "role:slave\r\nmaster_host:db1\r\nmaster_port:1\r\nmaster_link_status:up\r\n",
        );
        let effects = step(&mut core, MonitorInput::Info(Box::new(info)));
        assert!(
            effects.contains(&MonitorEffect::LookUp("db1".to_owned())),
            "{effects:?}"
        );
        assert_eq!(follows(&core), None, "nothing is said before the lookup");
        let effects = step(&mut core, names(&[("db1", &["10.0.0.1"])]));
        assert!(effects.contains(&MonitorEffect::Changed));
        assert_eq!(follows(&core).as_deref(), Some("10.0.0.1:1"));
        step(&mut core, names(&[("db1", &["10.0.0.9"])]));
        assert_eq!(follows(&core).as_deref(), Some("db1:1"), "another master");
        assert_eq!(core.followed_raw(), Some(&at("db1:1")));
    }

    #[test]
    fn the_committed_name_needs_no_lookup() {
        let mut core = monitor("db2:1", ReportedRole::Replica, &["db1:1", "db2:1"]);
        let info = InstanceReport::parse("role:slave\nmaster_host:db1\nmaster_port:1\n");
        let effects = step(&mut core, MonitorInput::Info(Box::new(info)));
        assert!(
            !effects.iter().any(|e| matches!(e, MonitorEffect::LookUp(_))),
            "{effects:?}"
        );
        assert_eq!(follows(&core).as_deref(), Some("db1:1"));
    }

    #[test]
    fn a_server_that_the_log_has_under_two_names_loses_one() {
        let addresses = [
            "db1:1",
            "10.0.0.1:1",
            "10.0.0.2:1",
            "db2:1",
            "db3:1",
            "10.0.0.3:1",
            "db4:1",
        ];
        let mut core = monitor("db1:1", ReportedRole::Master, &addresses);
        let text = "role:master\nslave0:ip=10.0.0.2,port=1\nslave1:ip=db3,port=1\n";
        step(
            &mut core,
            MonitorInput::Info(Box::new(InstanceReport::parse(text))),
        );
        let known: &[(&str, &[&str])] = &[
            ("db1", &["10.0.0.1"]),
            ("db2", &["10.0.0.2"]),
            ("db3", &["10.0.0.3"]),
            ("db4", &["10.0.0.4"]),
        ];
        let effects = step(&mut core, names(known));
        let listing = effects.iter().find_map(|effect| match effect {
            MonitorEffect::ReplicasListed(listing) => Some(listing.clone()),
            _ => None,
        });
        let mut aliases = listing.unwrap().aliases;
        aliases.sort();
        assert_eq!(aliases, [at("10.0.0.1:1"), at("10.0.0.3:1"), at("db2:1")]);
    }

    #[test]
    fn a_listing_that_becomes_empty_is_published() {
        let mut core = monitor("10.0.0.1:1", ReportedRole::Master, &["10.0.0.1:1", "10.0.0.2:1"]);
        let mut listed = |text: &str| {
            let info = MonitorInput::Info(Box::new(InstanceReport::parse(text)));
            step(&mut core, info).into_iter().find_map(|effect| match effect {
                MonitorEffect::ReplicasListed(listing) => Some(listing.replicas),
                _ => None,
            })
        };
        let one = "role:master\nconnected_slaves:1\nslave0:ip=10.0.0.2,port=1\n";
        assert_eq!(listed(one), Some(vec![at("10.0.0.2:1")]));
        assert_eq!(listed("role:master\nconnected_slaves:0\n"), Some(Vec::new()));
    }

    #[test]
    fn a_known_replica_is_listed_once_under_its_committed_address() {
        let mut core = monitor("db1:1", ReportedRole::Master, &["db1:1", "db2:1"]);
        let text =
            "role:master\nslave0:ip=10.0.0.2,port=1\nslave1:ip=10.0.0.3,port=1\nslave2:ip=db4,port=1\n";
        let effects = step(
            &mut core,
            MonitorInput::Info(Box::new(InstanceReport::parse(text))),
        );
        let listed = |effects: &[MonitorEffect]| {
            effects.iter().find_map(|effect| match effect {
                MonitorEffect::ReplicasListed(listing) => Some(format!("{:?}", listing.replicas)),
                _ => None,
            })
        };
        assert_eq!(listed(&effects), None, "db1, db2 and db4 were not looked up yet");
        let known: &[(&str, &[&str])] = &[("db1", &["10.0.0.1"]), ("db2", &["10.0.0.2"])];
        let effects = step(&mut core, names(known));
        assert_eq!(listed(&effects).as_deref(), Some("[10.0.0.3:1, db2:1]"));
        // A name that never resolved is compared as text, and a newly announced name is listed only once it resolves.
        let known: &[(&str, &[&str])] = &[("db1", &["10.0.0.1"]), ("db2", &[]), ("db4", &[])];
        let effects = step(&mut core, names(known));
        assert_eq!(listed(&effects).as_deref(), Some("[10.0.0.2:1, 10.0.0.3:1]"));
        let known: &[(&str, &[&str])] = &[
            ("db1", &["10.0.0.1"]),
            ("db2", &["10.0.0.2"]),
            ("db4", &["10.0.0.4"]),
        ];
        let effects = step(&mut core, names(known));
        assert_eq!(listed(&effects).as_deref(), Some("[10.0.0.3:1, db2:1, db4:1]"));
    }
}
