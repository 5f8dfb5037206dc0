//! Tracks whether the expected sentinels, those that `peer` and `known-sentinel` lines list, have connected or joined.

use std::collections::BTreeSet;

use sentinel_proto::types::{HostPort, KeyHash};

use super::knowledge::Knowledge;
use super::types::Dialled;
use crate::commit::Expected;
use crate::time::MonoTime;

impl Knowledge {
    /// The addresses that one configured address resolves to. The name of a headless Kubernetes service has several.
    pub(super) fn resolved(&self, configured: &HostPort) -> Vec<HostPort> {
        let ips = self
            .hostnames
            .ips(&configured.host)
            .filter(|ips| configured.ip().is_none() && ips.len() > 1);
        match ips {
            Some(ips) => ips
                .iter()
                .map(|ip| HostPort::new(ip.to_string(), configured.port))
                .collect(),
            None => vec![configured.clone()],
        }
    }

    /// The addresses of this file's `peer` lines, and of the sentinels that are still expected.
    pub(super) fn expected_addresses(&self) -> impl Iterator<Item = HostPort> {
        self.with_listed(&self.raft.state.membership.expected)
    }

    fn with_listed<'a>(&'a self, expected: &'a BTreeSet<Expected>) -> impl Iterator<Item = HostPort> + 'a {
        // Every master expects the same few sentinels.
        let distinct: BTreeSet<&HostPort> = expected.iter().map(|expected| &expected.address).collect();
        let resolved = distinct.into_iter().flat_map(|address| self.resolved(address));
        self.configured_peers.iter().cloned().chain(resolved)
    }

    /// Our key and those of all sentinels in the file; `None` if the file names none, or one is not connected.
    pub(super) fn expected_keys(&self) -> Option<BTreeSet<KeyHash>> {
        let mut keys = BTreeSet::from([self.local.key.fingerprint()]);
        for address in self.with_listed(&self.local.settings.membership.expected) {
            match self.peers.dialled(&address) {
                Some(Dialled::Key(key)) if self.peers.contains(key) => {
                    keys.insert(key.fingerprint());
                }
                _ if self.is_own_address(&address) => {}
                _ => return None,
            }
        }
        (keys.len() > 1).then_some(keys)
    }

    /// Whether all expected sentinels are connected, trusted and in no other cluster, and expect the same set. The startup waits are
    /// then skipped (R13 in docs/dev/MEMBERSHIP.md).
    pub(super) fn all_expected_connected(&self, now: MonoTime) -> bool {
        let Some(expected) = self.expected_keys() else {
            return false;
        };
        let own = self.local.key.fingerprint();
        expected.iter().filter(|hash| **hash != own).all(|hash| {
            self.peers.find(*hash).is_some_and(|(key, peer)| {
                [0, self.raft.cluster_id].contains(&peer.statement.cluster_id)
                    && peer.statement.expected_keys.as_ref() == Some(&expected)
                    && self.is_trusted(key, peer, now)
            })
        })
    }

    /// Whether an expected sentinel is a member or this node, possibly under another address.
    pub(super) fn has_arrived(&self, expected: &Expected) -> bool {
        let members = || self.raft.state.members.values();
        let answers_as_member = |address: &HostPort| matches!(self.peers.dialled(address), Some(Dialled::Key(key)) if members().any(|member| member.key == *key));
        expected.myid.as_ref() == Some(&self.local.myid)
            || self.is_own_address(&expected.address)
            || members().any(|member| expected.matches(&member.myid, &member.address))
            || self.resolved(&expected.address).iter().any(answers_as_member)
    }
}
