//! Checks liveness after healing. Within a time limit, exactly one cluster must act on each master that enough sentinels monitor.
//! If none does, the simulated conditions must justify that, and every node that monitors the master must report a reason.
//! A cluster "acts" on a master while it has a Raft leader that may fail that master over. `name` is a master's index.
//!
//! Source: R14 in docs/dev/MEMBERSHIP.md, which defines all numbered rules. Clean starts have tighter limits ([`ACTS_COMPLETE_MS`]).

use std::collections::{BTreeMap, BTreeSet};

use sentinel_core::commit::State;
use sentinel_proto::types::NodeId;

use super::invariants::ActingLeader;
use super::node::Node;
use super::schedule::Chaos;
use super::schedule::{Kind, MASTERS, PeerListing};
use super::world::{CHECK_MS, Event, World};

/// The longest that a history runs after healing.
const BOUND_MS: u64 = 200_000;
/// The shortest that it runs after healing, so that late failures are seen.
const SHORTEST_MS: u64 = 24_000;
/// How long the converged state must last.
const STABLE_MS: u64 = 8_000;
/// How long after healing the operator steps in.
const OPERATOR_MS: u64 = 20_000;
/// The limit from the last node's start until failover is enabled for all masters, with no faults and complete `peer` lines.
pub(crate) const ACTS_COMPLETE_MS: u64 = 6_000;
/// The same limit without `peer` lines.
pub(crate) const ACTS_MS: u64 = 14_000;

/// Tracks convergence after healing.
#[derive(Debug, Default)]
pub(crate) struct Convergence {
    /// The start of the current converged period.
    stable_since: Option<u64>,
    /// When the history first converged.
    pub(crate) first: Option<u64>,
    reset_at: Option<u64>,
}

impl World {
    /// The Raft leaders that may act, once for each master.
    fn acting_leaders(&self) -> Vec<ActingLeader> {
        let mut actors = Vec::new();
        let ignores_disabled = self.mutant.and_then(super::mutants::AnyMutant::world)
            == Some(super::mutants::WorldMutant::ActWhileDisabled);
        for node in &self.nodes {
            let Some(memory) = &node.memory else { continue };
            let t = node.mono(self.now).0;
            if memory.exchange.is_some() || !memory.raft.leads(&node.storage, t) {
                continue;
            }
            let state = &memory.raft.state;
            for name in 0..self.schedule.masters {
                let named = &self.directory.names[name];
                let may = state.may_act(named) || ignores_disabled && state.groups.contains_key(named);
                if may {
                    let (cluster_id, node) = (node.storage.disk.cluster_id, node.number);
                    actors.push(ActingLeader {
                        cluster_id,
                        node,
                        name,
                    });
                }
            }
        }
        actors
    }

    /// Sentinels with different secrets share no cluster. Taking a silent voter's address is the one excuse.
    fn check_strangers(&mut self) {
        let moves = |(_, event): &(u64, Chaos)| matches!(event, Chaos::Move { .. });
        if !self.schedule.mixed_secrets || self.schedule.events.iter().any(moves) {
            return;
        }
        let mut domains = BTreeMap::new();
        let stranger = self.up().find(|node| {
            let (cluster_id, domain) = (node.storage.disk.cluster_id, node.file.domain);
            cluster_id != 0 && *domains.entry(cluster_id).or_insert(domain) != domain
        });
        if let Some(number) = stranger.map(|node| node.number) {
            self.fail(format!("trust: n{number} is in a cluster whose secret it lacks"));
        }
    }

    pub(crate) fn check(&mut self) {
        self.check_strangers();
        let actors = self.acting_leaders();
        let now = self.now;
        let (nodes, net, refused) = (&self.nodes, &self.net, self.schedule.hellos_refused);
        let direct = |a: &ActingLeader, i: usize, j: usize| {
            let (x, y) = (&nodes[i], &nodes[j]);
            let same = x.file.domain == y.file.domain;
            let reach = |node: &Node| net.reaches_servers(node.slot, a.name) && node.monitors(a.name);
            let runs = |node: &Node| node.paused_until <= now;
            let heard = refused & (1 << a.name) == 0;
            same && heard
                && net.same_servers(x.slot, y.slot)
                && net.both_ways(x.slot, y.slot)
                && reach(x)
                && reach(y)
                && runs(x)
                && runs(y)
        };
        // A member reports other clusters to its Raft leader.
        let reports = |i: usize, to: &ActingLeader| {
            let is_member = nodes[i].is_up() && nodes[i].storage.disk.cluster_id == to.cluster_id;
            let joined = |i: usize, j: usize| nodes[i].link(j).is_some_and(|link| link.statement.is_some());
            i == to.node || is_member && joined(i, to.node) && joined(to.node, i)
        };
        let meets = |a: &ActingLeader, b: &ActingLeader| {
            (0..nodes.len()).any(|i| reports(i, a) && direct(a, i, b.node))
        };
        let hear = |a: &ActingLeader, b: &ActingLeader| meets(a, b) && meets(b, a);
        if self.invariants.acting(now, &actors, hear) {
            self.coverage.note("duel of two groups");
        }
        if let Some(broken) = self.invariants.broken() {
            self.fail(broken);
        }
        if let Some(Err(broken)) = self.schedule.is_evicting.then(|| self.check_branches(&actors)) {
            self.fail(broken);
        }
        if self.broken.is_none() {
            self.sample_reasons();
            if let Some(healed_at) = self.healed_at {
                self.after_healing(now - healed_at, &actors);
            }
        }
        self.push(now + CHECK_MS, Event::Check);
    }

    fn sample_reasons(&mut self) {
        for node in &self.nodes {
            for (_, reason) in node.memory.iter().flat_map(|memory| memory.core.reasons()) {
                self.coverage.reason(reason);
            }
        }
    }

    pub(crate) fn monitor_count(&self, name: usize) -> usize {
        self.nodes
            .iter()
            .filter(|n| n.is_up() && n.monitors(name))
            .count()
    }

    fn quorum(&self, name: usize) -> usize {
        usize::try_from(self.schedule.odown_quorum[name]).unwrap_or(usize::MAX)
    }

    fn after_healing(&mut self, elapsed: u64, actors: &[ActingLeader]) {
        let good = (0..self.schedule.masters).all(|name| {
            let acts = actors.iter().filter(|actor| actor.name == name).count();
            self.monitor_count(name) < self.quorum(name).max(1) || acts == 1
        });
        let now = self.now;
        if good {
            self.convergence.stable_since.get_or_insert(now);
            self.convergence.first.get_or_insert(now);
        } else {
            self.convergence.stable_since = None;
        }
        self.operator_resets(elapsed);
        let cluster_ids: BTreeSet<u64> = self.up().map(|node| node.storage.disk.cluster_id).collect();
        let one_cluster = cluster_ids.len() == 1 && !cluster_ids.contains(&0);
        let stable = self
            .convergence
            .stable_since
            .is_some_and(|since| now - since >= STABLE_MS);
        if good && one_cluster && stable && elapsed >= SHORTEST_MS {
            self.coverage.note("end: one acts");
            self.end();
        } else if elapsed >= BOUND_MS && self.schedule.is_evicting {
            self.check_evictions(actors.len());
            self.end();
        } else if elapsed >= BOUND_MS {
            self.check_end_state(actors);
            self.end();
        }
    }

    fn end(&mut self) {
        self.ended = true;
        let nodes = &self.nodes;
        let is_there = |cluster_id: u64, raft_id: NodeId| {
            // A host that never comes back has no disk any more.
            nodes.iter().filter(|node| !node.dead).any(|node| {
                let disk = &node.storage.disk;
                disk.cluster_id == cluster_id && disk.raft_id == raft_id
            })
        };
        if let Err(broken) = self.invariants.majority().check(is_there) {
            self.fail(broken);
        }
        if let Err(broken) = self.check_clean_start() {
            self.fail(broken);
        }
    }

    fn up(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_up())
    }

    /// Models an operator who sends RESET to the nodes that still wait for sentinels listed in a config file to join.
    fn operator_resets(&mut self, elapsed: u64) {
        if !self.schedule.operator || elapsed < OPERATOR_MS {
            return;
        }
        let again = self.convergence.reset_at.is_none_or(|at| self.now >= at + 10_000);
        if !again {
            return;
        }
        self.convergence.reset_at = Some(self.now);
        for i in 0..self.nodes.len() {
            let waits = self.nodes[i].memory.as_ref().is_some_and(|memory| {
                match self.nodes[i].storage.disk.cluster_id {
                    0 => !self.nodes[i].storage.disk.settings.membership.expected.is_empty(),
                    _ => !memory.raft.state.membership.expected.is_empty(),
                }
            });
            if waits {
                self.with_node(i, |node, cx| node.reset(cx));
            }
        }
    }

    /// Checks how long a start without faults or obstacles took to enable failover.
    pub(crate) fn check_clean_start(&self) -> Result<(), String> {
        let schedule = &self.schedule;
        let masters_differ = schedule
            .nodes
            .iter()
            .any(|node| node.file.master != schedule.nodes[0].file.master);
        let redis_sentinel = schedule.redis_sentinel.iter().any(|count| *count > 0);
        let first = &schedule.nodes[0].file;
        let overlap = schedule
            .nodes
            .iter()
            .any(|node| node.file.monitors != first.monitors);
        let plain = schedule.kind == Kind::Clean
            && !masters_differ
            && !overlap
            && !redis_sentinel
            && schedule.hellos_refused == 0;
        let enough = (0..schedule.masters).all(|name| self.monitor_count(name) >= self.quorum(name));
        let bound = match schedule.files {
            PeerListing::Peers if schedule.nodes.len() > 1 => ACTS_COMPLETE_MS,
            PeerListing::None => ACTS_MS,
            _ => return Ok(()),
        };
        // Forming takes a dozen commits, and two rounds of creating a store.
        let bound = bound + 12 * schedule.latency.commit() + 20 * schedule.latency.fsync;
        let Some(first) = self.convergence.first.filter(|_| plain && enough) else {
            return Ok(());
        };
        let took = self.clean_start_took(first);
        if took > bound {
            return Err(format!("a clean start took {took} ms, more than {bound}"));
        }
        Ok(())
    }

    fn clean_start_took(&self, first: u64) -> u64 {
        let last = self
            .schedule
            .nodes
            .iter()
            .map(|node| node.starts_at)
            .max()
            .unwrap_or(0);
        first.saturating_sub(last)
    }

    /// The kind of files and the duration of a clean start, for statistics.
    pub(crate) fn clean_start(&self) -> Option<(PeerListing, u64)> {
        let clean = self.schedule.kind == Kind::Clean && self.ended && self.broken.is_none();
        let first = self.convergence.first.filter(|_| clean)?;
        Some((self.schedule.files, self.clean_start_took(first)))
    }

    /// Checks that a history which has reached its time limit is in an acceptable end state.
    fn check_end_state(&mut self, actors: &[ActingLeader]) {
        let mut complaint = None;
        for name in 0..self.schedule.masters {
            let acts = actors.iter().filter(|actor| actor.name == name).count();
            let enough = self.monitor_count(name) >= self.quorum(name).max(1);
            match (acts, enough) {
                (1, _) => self.coverage.note("end: one acts"),
                (0, false) => self.coverage.note("end: too few watch it"),
                (0, true) => match self.justification(name) {
                    Some(excuse) => {
                        self.coverage.note(excuse);
                        self.coverage.note("end: a reason");
                        complaint = complaint.or_else(|| self.silent_node(name));
                    }
                    None => {
                        complaint = Some(format!("nobody acts on name {name}, for no reason in the world"))
                    }
                },
                _ if self.schedule.mixed_secrets => {}
                // With hellos refused, the nodes warn that they cannot detect other clusters.
                _ if self.schedule.hellos_refused & (1 << name) != 0 => {
                    self.coverage.note("end: two do not hear each other")
                }
                _ => complaint = Some(format!("{acts} act on name {name}")),
            }
        }
        complaint = complaint.or_else(|| self.unexplained_outsider());
        if let Some(complaint) = complaint {
            let described = self.describe();
            self.fail(format!("liveness: {complaint}{described}"));
        }
    }

    /// Finds a node that monitors the master, but reports no reason why failover is disabled.
    fn silent_node(&self, name: usize) -> Option<String> {
        let named = &self.directory.names[name];
        let silent = self.up().filter(|node| node.monitors(name)).find(|node| {
            let mut reasons = node.memory.iter().flat_map(|memory| memory.core.reasons());
            !reasons.any(|(of, _)| of.is_none_or(|of| of == named))
        });
        silent.map(|node| format!("n{} says no reason for name {name}", node.number))
    }

    /// The Raft IDs of the running nodes, by cluster ID.
    fn live_clusters(&self) -> BTreeMap<u64, BTreeSet<NodeId>> {
        let mut live: BTreeMap<u64, BTreeSet<NodeId>> = BTreeMap::new();
        for node in self.up().filter(|node| node.storage.disk.cluster_id != 0) {
            let disk = &node.storage.disk;
            live.entry(disk.cluster_id).or_default().insert(disk.raft_id);
        }
        live
    }

    /// A condition of the simulated world that justifies that no cluster acts on the master.
    fn justification(&self, name: usize) -> Option<&'static str> {
        let named = &self.directory.names[name];
        let live = self.live_clusters();
        let enabled_live: Vec<u64> = live
            .keys()
            .copied()
            .filter(|cluster_id| self.invariants.has_enabled(*cluster_id))
            .collect();
        if self.schedule.mixed_secrets {
            return Some("end: different secrets");
        }
        // Server number 9 is an unrelated server that is monitored under the same name.
        if self.nodes.iter().any(|node| node.file.master[name].0 == 9) {
            return Some("end: other data");
        }
        if self.runs_redis_sentinel(name) {
            return Some("end: classic sentinels");
        }
        if live
            .iter()
            .any(|(cluster_id, running)| self.is_lost(*cluster_id, running))
        {
            return Some("end: a majority is lost (recover)");
        }
        if enabled_live.len() >= 2 {
            return Some("end: two settled groups");
        }
        let suspended = |node: &Node| {
            let memory = node.memory.as_ref();
            memory.is_some_and(|m| m.raft.state.membership.suspended.contains_key(named))
        };
        if self.up().any(suspended) {
            return Some("end: suspended (a word)");
        }
        if self.schedule.hellos_refused & (1 << name) != 0 {
            return Some("end: hellos refused");
        }
        let stale = matches!(
            self.schedule.files,
            PeerListing::Known
                | PeerListing::Partial
                | PeerListing::Stale
                | PeerListing::Mixed
                | PeerListing::Peers
        );
        let gone = self.nodes.iter().any(|node| node.dead) || self.nodes.len() > self.schedule.nodes.len();
        if !self.schedule.operator && stale {
            return Some("end: waits for expected");
        }
        if gone {
            return Some("end: members are dead (REMOVE)");
        }
        None
    }

    /// Whether the cluster's running voters are no majority, and only an operator can recover it.
    fn is_lost(&self, cluster_id: u64, running: &BTreeSet<NodeId>) -> bool {
        let nodes = || {
            self.up()
                .filter(|node| node.storage.disk.cluster_id == cluster_id)
        };
        let votes = nodes().filter_map(|node| node.memory.as_ref()?.raft.active_config(&node.storage));
        let Some((_, votes)) = votes.max_by_key(|(index, _)| *index) else {
            return false;
        };
        if votes.is_majority(|node| running.contains(&node)) {
            return false;
        }
        let enabled = nodes().any(Node::has_enabled);
        let voters = votes.voters();
        let gone = |node: &NodeId| running.contains(node) || self.is_accounted_for(cluster_id, *node);
        let survives = voters.iter().any(|voter| running.contains(voter));
        match voters.len() {
            // Members leave a half-formed cluster by themselves (R7).
            0..=1 => enabled,
            // A surviving voter rebuilds (R10), unless it has the other's address or could not hear its hellos. A learner of a
            // half-formed cluster cannot know that a voter is gone if nothing answers for it.
            2 if enabled
                && voters.iter().any(|other| {
                    self.took_absent_address(cluster_id, &voters, *other)
                        || self.is_unheard(cluster_id, &voters, *other)
                }) =>
            {
                true
            }
            2 => !voters.iter().all(gone) && (enabled || !survives) || enabled && !survives,
            _ => enabled || !voters.iter().all(gone),
        }
    }

    /// Whether the others can tell that an absent member is gone: a running node has its key or its address.
    fn is_accounted_for(&self, cluster_id: u64, raft_id: NodeId) -> bool {
        let nodes = self
            .up()
            .filter(|node| node.storage.disk.cluster_id == cluster_id);
        let mut states = nodes.filter_map(|node| node.memory.as_ref().map(|m| &m.raft.state));
        let member = states.find_map(|state| state.members.get(&raft_id));
        member.is_some_and(|member| {
            let slot = self.directory.slot_of(&member.address);
            let answers = slot.is_some_and(|slot| self.node_at[slot].is_some_and(|i| self.nodes[i].is_up()));
            answers || self.up().any(|node| node.storage.disk.key == member.key)
        })
    }

    /// Whether the other voter is absent, and the surviving one has taken its address.
    fn took_absent_address(&self, cluster_id: u64, voters: &BTreeSet<NodeId>, other: NodeId) -> bool {
        self.has_survivor_where(cluster_id, voters, other, |node, state| {
            let member = state.members.get(&other);
            member.is_some_and(|member| self.directory.slot_of(&member.address) == Some(node.slot))
        })
    }

    /// Whether the other voter is absent, and the servers of every master that both monitor refuse hellos.
    fn is_unheard(&self, cluster_id: u64, voters: &BTreeSet<NodeId>, other: NodeId) -> bool {
        self.has_survivor_where(cluster_id, voters, other, |node, state| {
            let named = |name: usize| &self.directory.names[name];
            let both = |name: &usize| node.monitors(*name) && state.monitors(other, named(*name));
            let mut common = (0..self.schedule.masters).filter(both);
            common.all(|name| self.schedule.hellos_refused & (1 << name) != 0)
        })
    }

    /// Whether no running node has the other voter's key, and `predicate` is true of a surviving voter.
    fn has_survivor_where(
        &self,
        cluster_id: u64,
        voters: &BTreeSet<NodeId>,
        other: NodeId,
        predicate: impl Fn(&Node, &State) -> bool,
    ) -> bool {
        let mut survivors = self.up().filter(|node| {
            let disk = &node.storage.disk;
            disk.cluster_id == cluster_id && disk.raft_id != other && voters.contains(&disk.raft_id)
        });
        survivors.any(|node| {
            let state = node.memory.as_ref().map(|memory| &memory.raft.state);
            state.is_some_and(|state| {
                let member = state.members.get(&other);
                let silent = |key| self.up().all(|node| node.storage.disk.key != key);
                member.is_some_and(|member| silent(member.key)) && predicate(node, state)
            })
        })
    }

    /// Reports nodes that remain outside the cluster without justification.
    fn unexplained_outsider(&self) -> Option<String> {
        let cluster_ids: BTreeSet<u64> = self.up().map(|node| node.storage.disk.cluster_id).collect();
        let overlap = self.up().all(|node| node.file.monitors & 1 == 1) || self.schedule.masters == 1;
        if cluster_ids.len() <= 1 && !cluster_ids.contains(&0) || self.schedule.mixed_secrets {
            return None;
        }
        let silent = self.up().find(|node| {
            let mut names = (0..MASTERS).filter(|n| node.monitors(*n));
            let acted_by_own = names.any(|name| {
                let named = &self.directory.names[name];
                node.memory.as_ref().is_some_and(|m| m.raft.state.may_act(named))
            });
            let reason = node.memory.iter().flat_map(|memory| memory.core.reasons()).next();
            !acted_by_own && reason.is_none()
        });
        if let Some(node) = silent {
            return Some(format!("n{} is outside and says no reason", node.number));
        }
        let live = self.live_clusters();
        let enabled: Vec<u64> = live
            .keys()
            .copied()
            .filter(|cluster_id| self.invariants.has_enabled(*cluster_id))
            .collect();
        let lost = live
            .iter()
            .any(|(cluster_id, running)| self.is_lost(*cluster_id, running));
        // Server number 9 is an unrelated server that is monitored under the same name.
        let other_data = self
            .nodes
            .iter()
            .any(|node| node.file.master.iter().any(|m| m.0 == 9));
        let files = matches!(
            self.schedule.files,
            PeerListing::Stale | PeerListing::Mixed | PeerListing::Partial
        );
        let excused = enabled.len() >= 2
            || lost
            || other_data
            || !overlap
            || self.schedule.hellos_refused != 0
            || files && !self.schedule.operator
            || (0..self.schedule.masters).any(|name| self.runs_redis_sentinel(name));
        let near = |node: &&Node| {
            self.up()
                .any(|other| other.number != node.number && other.file.monitors & node.file.monitors != 0)
        };
        let outside = self
            .up()
            .filter(|node| !enabled.contains(&node.storage.disk.cluster_id));
        let outside = outside.filter(near).count();
        (outside > 0 && !excused).then(|| format!("{outside} nodes are outside of the group"))
    }

    /// Describes all nodes, for a failure message.
    pub(crate) fn describe(&self) -> String {
        let mut text = String::new();
        for node in &self.nodes {
            let disk = &node.storage.disk;
            text += &format!(
                "\n    n{} place {} up {} dead {} raft {:?} gid {:x} log {} committed {} left {:?}",
                node.number,
                node.slot,
                node.is_up(),
                node.dead,
                disk.raft_id,
                disk.cluster_id >> 48,
                disk.log.len(),
                disk.committed,
                disk.left
                    .iter()
                    .map(|l| (l.raft_id, l.cluster_id >> 48, l.why))
                    .collect::<Vec<_>>(),
            );
            let Some(memory) = &node.memory else { continue };
            let membership = &memory.raft.state.membership;
            text += &format!(
                "\n        {:?} votes {:?} settled {:?} suspended {:?} dissolved {:?} expected {:?}\n        reasons {:?}",
                memory.raft.role,
                memory.raft.active_config(&node.storage),
                membership.enabled,
                membership.suspended,
                membership.dissolved,
                membership
                    .expected
                    .iter()
                    .map(|e| e.address.host.clone())
                    .collect::<Vec<_>>(),
                memory.core.reasons().collect::<Vec<_>>(),
            );
        }
        text
    }
}
