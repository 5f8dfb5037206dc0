//! R4 and R13: from when on the group may act on a name.

use std::collections::BTreeSet;

use sentinel_proto::types::{HostPort, MasterName, NodeId};

use super::core::MembershipCore;
use super::dissolve::{NameReport, Reports};
use super::mutants::Mutant;
use super::reasons::Reason;
use super::types::{Effect, Topic};
use super::{MAX_VOTERS, QUIET_MS};
use crate::replicated::{Command, Expected};
use crate::settle::ABSENT_MS;
use crate::time::MonoTime;

/// A membership that was just changed is looked at again a moment later.
const CONFIG_MS: u64 = 200;

impl MembershipCore {
    pub(super) fn settle(&mut self, reports: &Reports, now: MonoTime, effects: &mut Vec<Effect>) {
        let membership = &self.raft.state.membership;
        let names: BTreeSet<MasterName> = self
            .raft
            .state
            .groups
            .keys()
            .filter(|n| !membership.settled.contains(n))
            .cloned()
            .collect();
        self.disquiet.retain(|name, _| names.contains(name));
        self.rivals.retain(|name, _| names.contains(name));
        self.unread_since.retain(|node, _| reports.unread.contains(node));
        for node in &reports.unread {
            self.unread_since.entry(*node).or_insert(now);
        }
        for master in names {
            match self.may_settle(&master, reports, now) {
                Ok(()) => {
                    let command = Command::Settle {
                        master: master.clone(),
                    };
                    self.propose(Topic::Settle(master), vec![command], now, effects);
                }
                Err(reason) => {
                    self.reasons.insert(Some(master), reason);
                }
            }
        }
    }

    fn may_settle(&mut self, name: &MasterName, reports: &Reports, now: MonoTime) -> Result<(), Reason> {
        let nothing = NameReport::default();
        let about = reports.names.get(name).unwrap_or(&nothing);
        let quiet = self.is_quiet(name, about, reports, now);
        let raft = &self.raft;
        let group = raft.state.groups.get(name);
        let odown_quorum = group.map_or(1, |group| group.options.odown_quorum);
        // Replaced sentinels remain as learners for a while, and must not keep an established cluster from adding a master.
        let is_retired = |node: &NodeId| {
            raft.settle_in_log && !raft.config.is_voter(*node) && self.absent.contains_key(node)
        };
        let watchers: BTreeSet<NodeId> = raft
            .state
            .watchers(name)
            .filter(|node| !is_retired(node))
            .collect();
        let connected: BTreeSet<NodeId> = watchers.intersection(&reports.connected).copied().collect();
        let hears =
            |node: &NodeId| about.hear_themselves.contains(node) || self.mutant(Mutant::SettleUnheard);
        let (hearing, deaf): (BTreeSet<NodeId>, BTreeSet<NodeId>) =
            connected.iter().copied().partition(|n| hears(n));
        let needed = usize::try_from(odown_quorum).unwrap_or(usize::MAX);
        if hearing.len() < needed {
            let deaf = self.addresses(deaf.iter());
            let have = hearing.len();
            return Err(if deaf.is_empty() {
                Reason::TooFewWatchers { have, odown_quorum }
            } else {
                Reason::NotHeard {
                    deaf,
                    have,
                    odown_quorum,
                }
            });
        }
        let voters = raft.config.voters().len();
        if voters < needed.min(MAX_VOTERS) {
            return Err(Reason::TooFewVoters { voters, odown_quorum });
        }
        let (expected, classic) = (self.expected_for(name, about), about.classic.len());
        let named = expected.len().saturating_add(classic);
        let all = watchers.len().saturating_add(named);
        if connected.len().saturating_mul(2) <= all {
            let away = self.addresses(watchers.difference(&connected));
            return Err(Reason::NoMajorityOfSentinels {
                connected: connected.len(),
                away,
                expected,
                classic,
            });
        }
        // A file comes within moments, once its node and the raft_leader are connected; but a group of which they were apart
        // since long has to wait for that, too.
        let is_new = |node: &NodeId| {
            let since = self.unread_since.get(node);
            since.is_some_and(|since| now.ms_since(*since) < ABSENT_MS)
        };
        let unread: BTreeSet<NodeId> = connected.iter().copied().filter(is_new).collect();
        if !unread.is_empty() && !self.mutant(Mutant::SettleUnread) {
            return Err(Reason::LinesUnread(self.addresses(unread.iter())));
        }
        self.no_rival(name, expected, now)?;
        quiet
    }

    /// Another server says that it is a master, and somebody whose file may name that one did not come yet: after a Settle its
    /// word would move no address any more, and the true master would be made a replica of a former one.
    fn no_rival(&mut self, name: &MasterName, expected: Vec<HostPort>, now: MonoTime) -> Result<(), Reason> {
        let ours = self.raft.state.groups.get(name).map(|group| &group.address);
        let masters = self.masters.get(name).into_iter().flatten();
        let mut others = masters.filter(|at| ours.is_some_and(|own| self.names.same(own, at) == Some(false)));
        let Some(rival) = others.next().cloned() else {
            self.rivals.remove(name);
            return Ok(());
        };
        let (since, waited) = self.rivals.entry(name.clone()).or_insert((now, now));
        if !expected.is_empty() && now.ms_since(*since) < ABSENT_MS {
            *waited = now;
            return Err(Reason::Rival { rival, expected });
        }
        // Whoever came last brings its file in a moment.
        match now.ms_since(*waited) < QUIET_MS {
            true => Err(Reason::Quiet),
            false => Ok(()),
        }
    }

    /// Nothing spoke against it for three seconds; or, where everybody expected is a member, nothing does now.
    fn is_quiet(
        &mut self,
        name: &MasterName,
        about: &NameReport,
        reports: &Reports,
        now: MonoTime,
    ) -> Result<(), Reason> {
        let deaf = self.mutant(Mutant::SettleDeaf);
        let other = reports
            .met
            .iter()
            .find(|met| met.names.contains_key(name))
            .map(|met| met.gid);
        let group = (about.group || other.is_some()) && !deaf;
        let changed = now.ms_since(self.config_at.1) < CONFIG_MS;
        let sole = self.raft.config.voters().len() == 1;
        let disturbed = changed || !deaf && (about.lone || group || (sole && about.anybody));
        if disturbed {
            self.disquiet.insert(name.clone(), now);
        }
        let since = *self.disquiet.entry(name.clone()).or_insert(now);
        if group {
            return Err(Reason::OtherGroup { gid: other });
        }
        if now.ms_since(since) >= QUIET_MS || reports.is_complete && !about.lone {
            return Ok(());
        }
        Err(if about.lone {
            Reason::LoneNode
        } else {
            Reason::Quiet
        })
    }

    /// Where the sentinels expected for a name are said to be, without aliases of those that came, and without classic ones
    /// that are heard: each of those is one sentinel, not two.
    fn expected_for(&self, name: &MasterName, about: &NameReport) -> Vec<HostPort> {
        let expected = self.raft.state.membership.expected_for(name);
        let classic = |e: &Expected| about.classic.iter().any(|(id, at)| e.is_met_by(id, at));
        let missing = expected.filter(|e| !self.has_come(e) && !classic(e));
        missing.map(|e| e.address.clone()).collect()
    }

    pub(super) fn addresses<'a>(&self, nodes: impl Iterator<Item = &'a NodeId>) -> Vec<HostPort> {
        nodes
            .filter_map(|node| Some(self.raft.state.members.get(node)?.address.clone()))
            .collect()
    }
}
