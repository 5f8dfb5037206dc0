//! R12 for classic sentinels: until our group may act on a name they do, and what they did is followed, as they follow each
//! other (sentinel.c `sentinelProcessHelloMessage`).

use sentinel_proto::hello::Hello;
use sentinel_proto::types::{HostPort, MasterName};

use super::core::MembershipCore;
use super::types::{Effect, Topic};
use crate::replicated::apply_import::{ImportEffect, effect_of};
use crate::replicated::{Command, Group};
use crate::time::{MonoTime, WallTime};

impl MembershipCore {
    /// A file names a server that has become a replica. Until failover is enabled, its master is taken instead.
    pub(super) fn follow_replica(
        &mut self,
        master: MasterName,
        expected: HostPort,
        address: HostPort,
        now: MonoTime,
        effects: &mut Vec<Effect>,
    ) {
        let raft = &self.raft;
        let decides = (raft.gid == 0 || raft.leads)
            && self.exchange.is_none()
            && !raft.state.membership.settled.contains(&master)
            && self.hearing.classics(&master).is_empty();
        if let Some(group) = raft
            .state
            .groups
            .get(&master)
            .filter(|group| decides && group.address == expected)
        {
            let (topic, config_epoch) = (Topic::Follow(master.clone()), group.config_epoch);
            if !self.is_proposing(&topic) {
                effects.push(Effect::Log(format!("{master}: the configured master {expected} (config epoch {config_epoch}) is a replica of {address}, which is monitored instead")));
            }
            self.propose(
                topic,
                vec![Command::Claim {
                    master,
                    address,
                    expected,
                    config_epoch,
                }],
                now,
                effects,
            );
        }
    }

    /// A classic sentinel says that the master is another one, with a higher config epoch.
    ///
    /// Whoever may PUBLISH can say so, too. A master that is there and says that it is one is believed more than that, unless
    /// the other server is one of ours that says the same.
    pub(super) fn follow_classic(
        &mut self,
        name: &MasterName,
        hello: &Hello,
        now: MonoTime,
        effects: &mut Vec<Effect>,
    ) {
        let raft = &self.raft;
        let decides = raft.gid == 0 || raft.has_log && raft.raft_leader.is_some();
        if !decides || self.exchange.is_some() || raft.dissolve_in_log {
            return;
        }
        let Some(group) = raft.state.groups.get(name) else {
            return;
        };
        let moves = effect_of(&raft.state, group, &hello.master, hello.config_epoch) == ImportEffect::Moves;
        let masters = self.masters.get(name);
        let says_master = |at: &HostPort| masters.is_some_and(|masters| masters.contains(at));
        if moves && (!says_master(&group.address) || says_master(&hello.master)) {
            let command = follow(group, hello);
            self.propose(Topic::Follow(name.clone()), vec![command], now, effects);
        }
    }
}

/// The servers stay: the old master is a replica of the new one, or will be.
fn follow(group: &Group, hello: &Hello) -> Command {
    let others = group.replicas.keys().chain([&group.address]);
    Command::Import {
        master: group.name.clone(),
        address: hello.master.clone(),
        options: Box::new(group.options.clone()),
        config_epoch: hello.config_epoch,
        current_epoch: hello.current_epoch,
        replicas: others.filter(|at| **at != hello.master).cloned().collect(),
        at: WallTime::default(),
    }
}
