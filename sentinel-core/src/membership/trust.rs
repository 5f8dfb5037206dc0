//! Decides which peers are trusted, and which of them are related to this node, meaning that they belong in the same cluster.

use std::collections::BTreeSet;

use sentinel_proto::peer::Statement;
use sentinel_proto::types::{HostPort, MasterName, PublicKey};

use super::knowledge::Knowledge;
use super::mutants::Mutant;
use super::peers::Peer;
use super::types::Dialled;
use crate::commit::{Group, SECRETS_SINCE, State};
use crate::time::MonoTime;

/// The masters whose `auth-pass` in force is a secret of the cluster, with that password. `own` are those in this node's file.
///
/// Whoever reaches an open port can add a master with a password of their own, so one that no file names does not count.
pub fn secret_masters<'a>(
    state: &'a State,
    own: &'a BTreeSet<MasterName>,
) -> impl Iterator<Item = (&'a MasterName, &'a str)> {
    let is_in_a_file = |group: &Group| {
        !group.options.is_from_client
            || own.contains(&group.name)
            || state.files.values().any(|file| file.contains_key(&group.name))
    };
    state.groups.values().filter_map(move |group| {
        let password = group.options.auth_pass.as_deref()?;
        is_in_a_file(group).then_some((&group.name, password))
    })
}

impl Knowledge {
    /// A peer is trusted for its own sake, or because such a peer vouches for it.
    pub(super) fn is_trusted(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        !self.raft.state.membership.banned_keys.contains(&key)
            && (self.is_known(key, peer, now) || self.is_vouched_for(key, peer, now))
    }

    pub(super) fn trusted(&self, now: MonoTime) -> impl Iterator<Item = (PublicKey, &Peer)> {
        self.peers
            .iter()
            .filter(move |(key, peer)| self.is_trusted(*key, peer, now))
    }

    /// The trusted, related peers that are in no cluster.
    pub(super) fn unjoined_peers(&self, now: MonoTime) -> impl Iterator<Item = (PublicKey, &Peer)> {
        self.trusted(now)
            .filter(|(key, peer)| peer.statement.cluster_id == 0 && self.is_related(*key, peer))
    }

    /// Keeps trusting the peers that were heard, until they disconnect. Their hellos end when the last shared server dies.
    pub(super) fn remember_heard(&mut self, now: MonoTime) {
        let heard = self
            .peers
            .iter()
            .filter(|(key, peer)| !peer.was_heard && self.is_heard(*key, peer, now));
        let heard: Vec<PublicKey> = heard.map(|(key, _)| key).collect();
        heard.iter().for_each(|key| self.peers.mark_heard(key));
    }

    /// Whether the key was in a hello about a master that both monitor. If any master has a password, it must be such a one.
    fn is_heard(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        let hash = key.fingerprint();
        let mut heard = peer
            .statement
            .masters
            .iter()
            .filter(|(name, about)| {
                about.monitored && self.hellos.has_heard(hash, name, now) && self.monitors(name)
            })
            .peekable();
        heard.peek().is_some() && {
            let closed: BTreeSet<&MasterName> = self.masters_with_password().collect();
            closed.is_empty() || heard.any(|(name, _)| closed.contains(name))
        }
    }

    fn masters_with_password(&self) -> impl Iterator<Item = &MasterName> {
        let in_force = secret_masters(&self.raft.state, &self.local.monitors).map(|(name, _)| name);
        self.local.with_password.iter().chain(in_force)
    }

    /// The peer has proved the secret, has a member's key, or was named by a trusted node. A hello suffices only without a secret.
    fn is_known(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        peer.has_credentials
            || self.raft.state.members.values().any(|member| member.key == key)
            || self.peers.was_referred_to(key.fingerprint(), now)
            || (peer.was_heard
                || self.is_heard(key, peer, now)
                || self.is_listed_where_hellos_are_refused(key, peer))
                && (!self.needs_proof(peer) || self.is_part_of_a_rollout(key, peer))
    }

    /// Whether there is a secret. Release 0.6.0 cannot prove every kind, so it is excused until the log version is raised.
    fn needs_proof(&self, peer: &Peer) -> bool {
        let is_upgrading = self.raft.has_log
            && !self.raft.state.supports(SECRETS_SINCE)
            && peer.statement.version < SECRETS_SINCE;
        (peer.needs_credentials || self.masters_with_password().next().is_some())
            && !is_upgrading
            && !self.mutants.has(Mutant::TrustHellos)
    }

    /// A rollout on empty directories may change the secret, and then neither side has a key or a password that the other knows.
    fn is_part_of_a_rollout(&self, key: PublicKey, peer: &Peer) -> bool {
        self.may_welcome_us(peer) || self.replaces_a_voter(key)
    }

    /// Whether this node is new, the peer's cluster works, and no cluster proves the secret.
    fn may_welcome_us(&self, peer: &Peer) -> bool {
        // Until it has applied its own admission, a node may know only the keys of former members.
        let is_catching_up = peer.statement.cluster_id == self.raft.cluster_id
            && !self.raft.state.members.contains_key(&self.raft.raft_id);
        let is_proven_member =
            |(_, other): (_, &Peer)| other.has_credentials && other.statement.cluster_id != 0;
        let cluster = peer.statement.cluster.as_ref();
        (!self.raft.has_log || is_catching_up)
            && cluster.is_some_and(|cluster| cluster.enable_in_log)
            && !self.peers.iter().any(is_proven_member)
    }

    /// Whether the key answers at the address of a silent voter.
    fn replaces_a_voter(&self, key: PublicKey) -> bool {
        let voters = self.raft.config.voters();
        self.raft.has_log
            && voters
                .iter()
                .filter_map(|node| self.raft.state.members.get(node))
                .any(|voter| {
                    voter.key != self.local.key
                        && !self.peers.contains(&voter.key)
                        && self.peers.dialled(&voter.address) == Some(&Dialled::Key(key))
                })
    }

    /// Without hellos, a key is known if it answers at an address in our file. Connecting to us never earns this trust.
    fn is_listed_where_hellos_are_refused(&self, key: PublicKey, peer: &Peer) -> bool {
        let mut shared = peer
            .statement
            .masters
            .keys()
            .filter(|name| self.monitors(name))
            .peekable();
        self.is_configured_peer(key)
            && shared.peek().is_some()
            && shared.all(|name| self.hellos.refusal(name).is_some())
    }

    fn is_vouched_for(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> bool {
        let (hash, subject) = (key.fingerprint(), &peer.statement);
        let covers = |masters: &BTreeSet<MasterName>| {
            // An empty set marks a member, and any other the sender of a hello.
            masters.is_empty()
                || masters.iter().any(|name| subject.masters.contains_key(name)) && !self.needs_proof(peer)
        };
        self.peers.iter().any(|(by, voucher)| {
            let cluster_id = voucher.statement.cluster_id;
            by != key
                && cluster_id != 0
                && (cluster_id == self.raft.cluster_id || cluster_id == subject.cluster_id)
                && voucher.statement.vouched_keys.get(&hash).is_some_and(covers)
                && self.is_known(by, voucher, now)
        })
    }

    /// Whether the key answered at one of our `sentinel peer` lines.
    fn is_configured_peer(&self, key: PublicKey) -> bool {
        self.configured_peers
            .iter()
            .any(|address| self.peers.dialled(address) == Some(&Dialled::Key(key)))
    }

    /// Whether a peer shares a master with this node's cluster. If either side has none, `peer` lines decide.
    pub(super) fn is_related(&self, key: PublicKey, peer: &Peer) -> bool {
        let masters = &peer.statement.masters;
        masters
            .keys()
            .any(|name| self.raft.state.groups.contains_key(name) || self.monitors(name))
            || (masters.is_empty() || self.monitored().is_empty()) && self.is_related_by_peer_lines(key, peer)
    }

    /// Whether another cluster's master of this name has the same data as ours: that cluster publishes on our servers, or its
    /// master is one of them. An equal name or a reused address is not enough.
    pub(super) fn shares_servers(&self, name: &MasterName, other: &Statement) -> bool {
        let ours = self
            .raft
            .state
            .groups
            .get(name)
            .or(self.local.settings.groups.get(name));
        ours.zip(other.masters.get(name)).is_some_and(|(ours, theirs)| {
            self.has_server(ours, &theirs.address) || self.hellos.hears_cluster(name, other.cluster_id)
        })
    }

    /// Whether an address leads to a server of the group, and not to an unrelated one that has reused the address.
    pub(super) fn has_server(&self, group: &Group, address: &HostPort) -> bool {
        group.servers().any(|server| {
            self.hostnames.same(server, address) == Some(true)
                && !self.foreign.contains(&(group.name.clone(), server.clone()))
        })
    }

    /// Whether a member of another cluster shares only master names with this node, and no servers. An unjoined node may know only
    /// a dead server, so it concludes this only after that cluster has refused it. A cluster that is still forming also concludes
    /// it for the clusters in `Refusals::ruled_out`.
    pub(super) fn is_other_deployment(&self, other: &Statement, now: MonoTime) -> bool {
        let is_forming = self.raft.cluster_id != 0 && self.raft.state.membership.dissolved.is_none();
        let is_judged = self.raft.enable_in_log
            || self.refusals.is_refused_by(other.cluster_id, now)
            || is_forming && self.refusals.ruled_out.contains(&other.cluster_id);
        ![0, self.raft.cluster_id].contains(&other.cluster_id)
            && is_judged
            && !super::succession::is_branch(self, other)
            && !other.masters.keys().any(|name| self.shares_servers(name, other))
    }

    /// Whether the peer would still be related if this node left its cluster.
    pub(super) fn is_related_by_file(&self, key: PublicKey, peer: &Peer) -> bool {
        let (theirs, own) = (&peer.statement.masters, &self.local.settings.groups);
        theirs.keys().any(|name| own.contains_key(name))
            || (theirs.is_empty() || own.is_empty()) && self.is_related_by_peer_lines(key, peer)
    }

    fn is_related_by_peer_lines(&self, key: PublicKey, peer: &Peer) -> bool {
        self.is_configured_peer(key) || peer.statement.monitors_all && !self.local.peers.is_empty()
    }
}
