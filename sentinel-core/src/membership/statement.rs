//! What this node says of itself.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::peer::{GroupStatement, LOG_VERSION, NameStatement, Statement};
use sentinel_proto::types::{KeyHash, MasterName};

use super::NOW_MS;
use super::core::MembershipCore;
use crate::time::MonoTime;

impl MembershipCore {
    /// The statement as of now.
    #[must_use]
    pub fn statement(&self, now: MonoTime) -> Statement {
        let raft = &self.raft;
        Statement {
            version: LOG_VERSION,
            myid: self.own.myid.clone(),
            raft_id: raft.raft_id,
            gid: raft.gid,
            rank: raft.rank,
            left: raft.left.clone(),
            watches_all: !self.own.peers.is_empty(),
            names: self.name_statements(now),
            group: (raft.gid != 0 && raft.has_log).then(|| self.group_statement(now)),
            expects: self.expected_keys(),
            lines_applied: self.are_lines_applied(),
            vouches: self.vouches(now),
        }
    }

    fn name_statements(&self, now: MonoTime) -> BTreeMap<MasterName, NameStatement> {
        let raft = &self.raft;
        let lone_names: BTreeSet<MasterName> = self
            .lones(now)
            .flat_map(|(_, peer)| peer.statement.names.keys())
            .cloned()
            .collect();
        let groups = raft
            .state
            .groups
            .values()
            .map(|group| (&group.name, Some(group.as_ref())));
        // Names of the file that the group does not know yet are spoken of as in the settings.
        let settings = self.unknown_names().map(|name| {
            let group = self.own.settings.groups.get(name);
            (name, group.map(AsRef::as_ref))
        });
        let all = groups.chain(settings.filter(|_| raft.gid != 0));
        all.filter_map(|(name, group)| {
            let group = group?;
            let masters = self.masters.get(name);
            let hearing = &self.hearing;
            let replicas = match raft.gid {
                0 => group.replicas.keys().cloned().collect(),
                _ => BTreeSet::new(),
            };
            // Who is heard about a name matters until it is settled. Said for longer, each hello would change for a moment what is
            // said of all names.
            let settled = raft.state.membership.settled.contains(name);
            let statement = NameStatement {
                watched: self.watches(name),
                settled,
                address: group.address.clone(),
                config_epoch: group.config_epoch,
                replicas,
                is_master: masters.is_some_and(|masters| masters.contains(&group.address)),
                hears_itself: !settled && self.hears_itself(name, now),
                hears_group: hearing.hears_group(name, raft.gid, now),
                hears_anybody: !settled && hearing.hears_anybody(name, NOW_MS, now),
                meets_lone: lone_names.contains(name),
                classic: hearing.classics(name),
            };
            Some((name.clone(), statement))
        })
        .collect()
    }

    fn group_statement(&self, now: MonoTime) -> GroupStatement {
        let raft = &self.raft;
        let raft_leader = self.raft_leader();
        let known = raft.raft_leader.is_some();
        GroupStatement {
            term: if known { 0 } else { raft.term },
            last: if known { (0, 0) } else { raft.last },
            config_index: raft.config.index,
            members: raft
                .config
                .voters()
                .into_iter()
                .chain(raft.config.learners.iter().copied())
                .collect(),
            leads: raft.leads,
            raft_leader: match raft.leads {
                true => Some(self.address.clone()),
                false => raft_leader.as_ref().map(|(address, _)| address.clone()),
            },
            raft_leader_key: match raft.leads {
                true => Some(self.own.key.fingerprint()),
                false => raft_leader.map(|(_, key)| key.fingerprint()),
            },
            settle_in_log: raft.settle_in_log,
            dissolved: raft.dissolve_in_log,
            predecessors: raft.state.membership.predecessors.clone(),
            met: self.met_groups(now),
        }
    }

    /// Keys heard, and those of members; nobody needs them where everybody has a secret.
    fn vouches(&self, now: MonoTime) -> BTreeMap<KeyHash, BTreeSet<MasterName>> {
        let mut vouches: BTreeMap<KeyHash, BTreeSet<MasterName>> = BTreeMap::new();
        if self.raft.gid == 0 || (!self.peers.is_empty() && self.peers.values().all(|peer| peer.secret)) {
            return vouches;
        }
        for (name, key, _) in self.hearing.speakers() {
            if self.hearing.has_heard(*key, name, now) && self.watches(name) {
                vouches.entry(*key).or_default().insert(name.clone());
            }
        }
        for member in self.raft.state.members.values() {
            vouches.insert(member.key.fingerprint(), BTreeSet::new());
        }
        vouches
    }
}
