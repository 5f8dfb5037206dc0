//! `SENTINEL RAFT MEMBERS`: the group as this node sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::peer::LOG_VERSION;
use sentinel_proto::types::{HostPort, MasterName, NodeId, SentinelId};

use super::core::MembershipCore;
use super::types::Effect;
use crate::infrastructure::{Infrastructure, Measured, Measurements, Trouble};
use crate::time::MonoTime;

/// What somebody is to the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Counts for the majority.
    Voter,
    /// Gets the log, observes and counts toward `quorum`.
    Learner,
    /// Named by a file, not seen yet.
    Expected,
    /// In no group.
    Lone,
}

impl Role {
    /// As MEMBERS shows it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Expected => "expected",
            Self::Lone => "lone",
        }
    }
}

/// One sentinel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberShown {
    /// Raft identity; `None` = not a member.
    pub node: Option<NodeId>,
    /// `myid`; `None` = expected by its address only.
    pub myid: Option<SentinelId>,
    /// Where it is.
    pub address: HostPort,
    /// What it is.
    pub role: Role,
    /// It is this node.
    pub is_self: bool,
    /// It is the raft_leader.
    pub leads: bool,
    /// Names that it watches.
    pub watches: Arc<BTreeSet<MasterName>>,
    /// It is connected, or this node itself, and its disk works.
    pub healthy: bool,
    /// Milliseconds since it was last heard; `None` = never since this node started.
    pub last_contact_ms: Option<u64>,
    /// Up to where it has the log, as far as this node knows: on the raft_leader for everybody, else for itself.
    pub last_index: Option<u64>,
    /// Milliseconds for which it has been connected without a break.
    pub stable_ms: Option<u64>,
    /// Version of what it speaks.
    pub version: Option<u32>,
    /// Its round trip and disk.
    pub measured: Measured,
}

/// One name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameShown {
    /// It.
    pub name: MasterName,
    /// The group may act on it, unless suspended.
    pub settled: bool,
    /// The settled group that goes first on it.
    pub suspended_for: Option<u64>,
    /// Classic sentinels heard by this node.
    pub classic: u32,
    /// Why nothing acts; `None` = the group acts.
    pub reason: Option<String>,
}

/// All of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MembersShown {
    /// The group; 0 = none.
    pub gid: u64,
    /// Members, then expected and lone ones.
    pub members: Vec<MemberShown>,
    /// Names.
    pub names: Vec<NameShown>,
    /// Voters that may fail while a majority is left, those that are away counted as failed.
    pub failures_tolerated: u64,
    /// A sentinel connected or joined within the last few seconds.
    pub is_forming: bool,
    /// This voter should finish a pending membership change before it stops.
    pub is_needed: bool,
    /// Why nothing acts at all; `None` = see the names.
    pub reason: Option<String>,
}

impl MembersShown {
    /// Whether stalled disks leave too few voters to commit. Heartbeats do not show that.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        let voters = || self.members.iter().filter(|member| member.role == Role::Voter);
        voters().any(|voter| voter.measured.is_stalled())
            && voters().filter(|voter| voter.healthy).count() <= voters().count() / 2
    }
}

impl MembershipCore {
    /// The group as of now.
    #[must_use]
    pub fn shown(&self, now: MonoTime) -> MembersShown {
        let raft = &self.raft;
        let mut members = Vec::new();
        if raft.gid == 0 {
            members.push(self.shown_self(Role::Lone, Arc::new(self.watched())));
        }
        let mut nodes: BTreeSet<NodeId> = raft.config.voters();
        nodes.extend(raft.config.learners.iter().copied());
        members.extend(
            nodes
                .iter()
                .filter(|_| raft.gid != 0)
                .filter_map(|node| self.shown_member(*node, self.watched_by(*node), now)),
        );
        members.extend(self.shown_expected());
        for (key, peer) in self.lones(now) {
            let said = &peer.statement;
            members.push(MemberShown {
                node: None,
                myid: Some(said.myid.clone()),
                address: peer.address.clone(),
                role: Role::Lone,
                is_self: false,
                leads: false,
                watches: Arc::new(said.names.keys().cloned().collect()),
                healthy: true,
                last_contact_ms: Some(now.ms_since(self.last_heard(key.fingerprint(), now))),
                last_index: None,
                stable_ms: Some(now.ms_since(peer.since)),
                version: Some(said.version),
                measured: Measured::default(),
            });
        }
        let general = self.reasons.get(&None).map(ToString::to_string);
        MembersShown {
            gid: raft.gid,
            members,
            names: self.shown_names(general.as_deref()),
            failures_tolerated: self.failures_tolerated(&BTreeSet::new()),
            is_forming: self
                .trusted(now)
                .any(|(_, peer)| now.ms_since(peer.since) < super::HEARD_MS),
            is_needed: self.is_needed_for_change(now),
            reason: general,
        }
    }

    /// The same after a tick while it [`Self::is_resting`]. Only the members' times are new then: no name is looked at.
    #[must_use]
    pub fn shown_again(&self, before: &MembersShown, now: MonoTime) -> MembersShown {
        let again = |member: &MemberShown| {
            let later = member
                .node
                .and_then(|node| self.shown_member(node, Arc::clone(&member.watches), now));
            later.unwrap_or_else(|| member.clone())
        };
        MembersShown {
            members: before.members.iter().map(again).collect(),
            ..before.clone()
        }
    }

    /// Trusted sentinels that watch a name and are no members (yet): of a lone node everybody it has met, of a member those
    /// who are lone or have just joined. `sentinels=` counts them, so that it is right as soon as they know each other.
    #[must_use]
    pub fn met(&self, now: MonoTime) -> BTreeMap<MasterName, Vec<(SentinelId, HostPort)>> {
        let raft = &self.raft;
        let is_member = |myid: &SentinelId| raft.state.members.values().any(|m| m.myid == *myid);
        let mut met: BTreeMap<MasterName, Vec<(SentinelId, HostPort)>> = BTreeMap::new();
        for (key, peer) in &self.peers {
            let said = &peer.statement;
            let ours = raft.gid == 0 || said.gid == 0 || said.gid == raft.gid;
            let counts = ours && said.myid != self.own.myid && !is_member(&said.myid);
            // Asked last, and once for all names: the answer may rest on each of them.
            if !counts || !self.is_trusted(*key, peer, now) {
                continue;
            }
            for (name, _) in said.names.iter().filter(|(_, n)| n.watched) {
                let of = met.entry(name.clone()).or_default();
                of.push((said.myid.clone(), peer.address.clone()));
            }
        }
        met
    }

    /// How many more connected voters may fail, once those in `without` are no voters any more.
    #[must_use]
    pub fn failures_tolerated(&self, without: &BTreeSet<NodeId>) -> u64 {
        let mut connected = self.connected_members();
        connected.retain(|node| self.is_caught_up(*node) && !self.measured_of(*node).is_stalled());
        let tolerated = |voters: &BTreeSet<NodeId>| {
            let voters: BTreeSet<NodeId> = voters.difference(without).copied().collect();
            let alive = voters.intersection(&connected).count();
            let majority = voters.len() / 2 + 1;
            u64::try_from(alive.saturating_sub(majority)).unwrap_or(u64::MAX)
        };
        if self.raft.gid == 0 {
            return 0;
        }
        let config = &self.raft.config;
        let old = config.old.as_ref().map_or(u64::MAX, tolerated);
        tolerated(&config.new).min(old)
    }

    /// Only the Raft leader knows how far the logs are. Other members know whether each follows a leader.
    fn is_caught_up(&self, node: NodeId) -> bool {
        let raft = &self.raft;
        let peer = raft
            .state
            .members
            .get(&node)
            .and_then(|member| self.peers.get(&member.key));
        let said = peer.and_then(|peer| peer.statement.group.as_ref());
        said.is_none_or(|said| said.last == (0, 0))
            && raft
                .matched
                .get(&node)
                .is_none_or(|at| at.saturating_add(super::placement::ON_THEIR_WAY) >= raft.committed)
    }

    pub(super) fn measured_of(&self, node: NodeId) -> Measured {
        self.measured.get(&node).copied().unwrap_or_default()
    }

    /// Logs each new kind of trouble. All members do, because the log of a stalled one may be on the same disk.
    pub(super) fn take_measured(&mut self, measured: Arc<Measurements>, effects: &mut Vec<Effect>) {
        let trouble = |measured| Infrastructure::of(measured).trouble(&self.raft.state);
        let kind = |trouble: &Option<Trouble>| trouble.as_ref().map(std::mem::discriminant);
        let (before, now) = (trouble(&self.measured), trouble(&measured));
        if let Some(new) = now.as_ref().filter(|_| kind(&now) != kind(&before)) {
            effects.push(Effect::Log(format!("{new}: {}", new.remedy())));
        }
        self.measured = measured;
    }

    fn watched_by(&self, node: NodeId) -> Arc<BTreeSet<MasterName>> {
        let state = &self.raft.state;
        let names = state.groups.keys().filter(|name| state.watches(node, name));
        Arc::new(match node == self.raft.raft_id {
            true => self.watched(),
            false => names.cloned().collect(),
        })
    }

    fn shown_self(&self, role: Role, watches: Arc<BTreeSet<MasterName>>) -> MemberShown {
        MemberShown {
            node: Some(self.raft.raft_id),
            myid: Some(self.own.myid.clone()),
            address: self.address.clone(),
            role,
            is_self: true,
            leads: self.raft.leads,
            watches,
            healthy: self.copied.is_none()
                && self.exchange_failed.is_none()
                && !self.measured_of(self.raft.raft_id).is_stalled(),
            measured: self.measured_of(self.raft.raft_id),
            last_contact_ms: Some(0),
            last_index: Some(self.raft.last.1),
            stable_ms: None,
            version: Some(LOG_VERSION),
        }
    }

    fn shown_member(
        &self,
        node: NodeId,
        watches: Arc<BTreeSet<MasterName>>,
        now: MonoTime,
    ) -> Option<MemberShown> {
        let raft = &self.raft;
        let role = if raft.config.is_voter(node) {
            Role::Voter
        } else {
            Role::Learner
        };
        if node == raft.raft_id {
            return Some(self.shown_self(role, watches));
        }
        let member = raft.state.members.get(&node)?;
        let peer = self.peers.get(&member.key);
        let fellow = peer.filter(|p| p.statement.gid == raft.gid && p.statement.raft_id == node);
        let heard = self.last_heard(member.key.fingerprint(), now);
        Some(MemberShown {
            node: Some(node),
            myid: Some(member.myid.clone()),
            address: member.address.clone(),
            role,
            is_self: false,
            leads: raft.raft_leader == Some(node),
            watches,
            healthy: fellow.is_some() && !self.measured_of(node).is_stalled(),
            measured: self.measured_of(node),
            last_contact_ms: (heard > self.started || peer.is_some()).then(|| now.ms_since(heard)),
            last_index: raft.matched.get(&node).copied(),
            stable_ms: fellow.map(|p| now.ms_since(p.since)),
            version: peer.map(|p| p.statement.version),
        })
    }

    fn shown_expected(&self) -> Vec<MemberShown> {
        let mut shown: Vec<MemberShown> = Vec::new();
        for expected in self.raft.state.membership.expected.iter() {
            if self.has_come(expected) {
                continue;
            }
            let same = |m: &&mut MemberShown| m.address == expected.address && m.myid == expected.myid;
            match shown.iter_mut().find(same) {
                Some(known) => {
                    Arc::make_mut(&mut known.watches).insert(expected.master.clone());
                }
                None => shown.push(MemberShown {
                    node: None,
                    myid: expected.myid.clone(),
                    address: expected.address.clone(),
                    role: Role::Expected,
                    is_self: false,
                    leads: false,
                    watches: Arc::new(BTreeSet::from([expected.master.clone()])),
                    healthy: false,
                    last_contact_ms: None,
                    last_index: None,
                    stable_ms: None,
                    version: None,
                    measured: Measured::default(),
                }),
            }
        }
        shown
    }

    fn shown_names(&self, general: Option<&str>) -> Vec<NameShown> {
        let membership = &self.raft.state.membership;
        let names = self.raft.state.groups.keys();
        names
            .map(|name| {
                let settled = membership.settled.contains(name);
                let own = self.reasons.get(&Some(name.clone())).map(ToString::to_string);
                NameShown {
                    name: name.clone(),
                    settled,
                    suspended_for: membership.suspended.get(name).copied(),
                    classic: u32::try_from(self.hearing.classics(name).len()).unwrap_or(u32::MAX),
                    reason: own.or_else(|| {
                        general
                            .filter(|_| !settled || self.raft.raft_leader.is_none())
                            .map(str::to_owned)
                    }),
                }
            })
            .collect()
    }
}
