//! What members report, and R6 (first half) and R8: yielding to another group.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::peer::{MetGroup, Statement};
use sentinel_proto::types::{HostPort, MasterName, NodeId, SentinelId};

use super::core::MembershipCore;
use super::mutants::Mutant;
use super::types::{Effect, Topic};
use crate::replicated::Command;
use crate::settle::ABSENT_MS;
use crate::time::MonoTime;

/// What this node and the connected members know of the world outside of the group.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// Connected members of the configuration in use, this node among them.
    pub(super) connected: BTreeSet<NodeId>,
    /// Trusted groups that were met.
    pub(super) met: BTreeSet<MetGroup>,
    /// Connected members whose file is not in the log yet.
    pub(super) unread: BTreeSet<NodeId>,
    /// For each name that is not settled.
    pub(super) names: BTreeMap<MasterName, NameReport>,
    /// R13: everybody expected is there, and expects the same.
    pub(super) is_complete: bool,
}

/// About one name.
#[derive(Debug, Default, Clone)]
pub(super) struct NameReport {
    /// A trusted lone node, or one that is being taken in, is connected to one of us.
    pub(super) lone: bool,
    /// One of us hears another group.
    pub(super) group: bool,
    /// This node hears anybody.
    pub(super) anybody: bool,
    /// Classic sentinels that one of us hears.
    pub(super) classic: BTreeMap<SentinelId, HostPort>,
    /// Who hears its own hellos.
    pub(super) hear_themselves: BTreeSet<NodeId>,
}

impl MembershipCore {
    /// Groups that this node met, trusts and has a name in common with.
    pub(super) fn met_groups(&self, now: MonoTime) -> Vec<MetGroup> {
        let groups = self.trusted(now).filter(|(key, peer)| {
            let said = &peer.statement;
            let dissolved = said.group.as_ref().is_none_or(|g| g.dissolved);
            said.gid != 0 && said.gid != self.raft.gid && !dissolved && self.is_related(*key, peer)
        });
        let met: BTreeSet<MetGroup> = groups
            .map(|(key, peer)| MetGroup {
                joinable: self.is_related_alone(key, peer) && !self.is_refused_by(peer.statement.gid, now),
                rank: peer.statement.rank,
                gid: peer.statement.gid,
                names: peer
                    .statement
                    .names
                    .iter()
                    .map(|(n, said)| (n.clone(), said.settled))
                    .collect(),
            })
            .collect();
        met.into_iter().collect()
    }

    pub(super) fn reports(&self, statement: &Statement, now: MonoTime) -> Reports {
        let raft = &self.raft;
        let mut reports = Reports {
            connected: self.connected_members(),
            is_complete: self.is_complete(now),
            ..Reports::default()
        };
        self.add_report(statement, raft.raft_id, true, &mut reports);
        for peer in self.peers.values() {
            let said = &peer.statement;
            if said.gid == raft.gid && reports.connected.contains(&said.raft_id) {
                self.add_report(said, said.raft_id, false, &mut reports);
            }
        }
        self.add_newcomers(now, &mut reports);
        let predecessors = &raft.state.membership.predecessors;
        reports
            .met
            .retain(|met| met.gid != raft.gid && !predecessors.contains(&met.gid));
        reports
    }

    /// Who was let in a moment ago has stored the group, and is not in its configuration yet.
    fn add_newcomers(&self, now: MonoTime, reports: &mut Reports) {
        for (_, peer) in self.trusted(now) {
            let said = &peer.statement;
            let new = said.gid == self.raft.gid && !self.raft.config.has(said.raft_id);
            if new && now.ms_since(peer.since) < ABSENT_MS {
                for (name, _) in said.names.iter().filter(|(_, about)| about.watched) {
                    reports.names.entry(name.clone()).or_default().lone = true;
                }
            }
        }
    }

    fn add_report(&self, said: &Statement, node: NodeId, own: bool, reports: &mut Reports) {
        if !said.lines_applied {
            reports.unread.insert(node);
        }
        let used = own || !self.mutant(Mutant::OwnReportsOnly);
        if let Some(group) = said.group.as_ref().filter(|_| used) {
            reports.met.extend(group.met.iter().cloned());
        }
        let settled = &self.raft.state.membership.settled;
        for (name, about) in said.names.iter().filter(|(name, _)| !settled.contains(name)) {
            let report = reports.names.entry(name.clone()).or_default();
            if used {
                report.lone |= about.meets_lone;
                report.group |= about.hears_group;
                let classic = about.classic.iter();
                report
                    .classic
                    .extend(classic.map(|(id, at)| (id.clone(), at.clone())));
            }
            report.anybody |= own && about.hears_anybody;
            if about.hears_itself {
                report.hear_themselves.insert(node);
            }
        }
    }

    /// Whether the other group goes first.
    fn goes_first(&self, met: &MetGroup) -> bool {
        let gid_first = met.gid < self.raft.gid && !self.mutant(Mutant::RankAlone);
        met.rank < self.raft.rank || met.rank == self.raft.rank && gid_first || self.mutant(Mutant::NoOrder)
    }

    /// A name in common; a group without any name is related by its lines.
    pub(super) fn shares(&self, met: &MetGroup) -> bool {
        let names = self.raft.state.groups.keys().chain(&*self.own.watches);
        let mut names = names.peekable();
        met.names.is_empty() || names.peek().is_none() || names.any(|name| met.names.contains_key(name))
    }

    /// R6: nothing is settled here; there something is, or it goes first. And somebody here would find the way into it: else
    /// the same nodes found the same group again, and dissolve it again, for ever.
    pub(super) fn dissolve(&mut self, reports: &Reports, now: MonoTime, effects: &mut Vec<Effect>) -> bool {
        if self.raft.settle_in_log && !self.mutant(Mutant::DissolveSettled) {
            return false;
        }
        let yields = |met: &&MetGroup| {
            let settled = met.names.values().any(|settled| *settled) && !self.raft.settle_in_log;
            let joinable = met.joinable || self.mutant(Mutant::YieldsInVain);
            joinable && self.shares(met) && (settled || self.goes_first(met))
        };
        let Some(into) = reports.met.iter().find(yields).map(|met| met.gid) else {
            return self.is_proposing(&Topic::Dissolve);
        };
        self.propose(Topic::Dissolve, vec![Command::Dissolve { into }], now, effects);
        true
    }

    /// R8: both act on a name, and the other group goes first.
    pub(super) fn suspend(&mut self, reports: &Reports, now: MonoTime, effects: &mut Vec<Effect>) {
        if reports.met.is_empty() {
            return;
        }
        let membership = &self.raft.state.membership;
        let acting = membership
            .settled
            .iter()
            .filter(|name| !membership.suspended.contains_key(*name));
        let suspended: Vec<(MasterName, u64)> = acting
            .filter_map(|name| {
                let mut met = reports.met.iter();
                let first = met.find(|met| met.names.get(name) == Some(&true) && self.goes_first(met))?;
                Some((name.clone(), first.gid))
            })
            .collect();
        for (master, other) in suspended {
            let command = Command::Suspend {
                master: master.clone(),
                other,
            };
            self.propose(Topic::Suspend(master), vec![command], now, effects);
        }
    }
}
