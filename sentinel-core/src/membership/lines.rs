//! R12: what a member says about itself and about what its file holds, once for each group.

use sentinel_proto::types::MasterName;

use super::OWN_LINES_MS;
use super::core::MembershipCore;
use super::mutants::Mutant;
use super::types::{Effect, LineIs, Topic};
use crate::replicated::apply_import::is_news;
use crate::replicated::options::{GroupOptions, OPTIONS, OptionChange};
use crate::replicated::{Command, Expected, Group};
use crate::time::{MonoTime, WallTime};
use sentinel_proto::peer::LeftBecause;

impl MembershipCore {
    pub(super) fn propose_own(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        let raft = &self.raft;
        let known = raft.config.has(raft.raft_id) && raft.state.members.contains_key(&raft.raft_id);
        let led = raft.leads || raft.raft_leader.is_some_and(|node| node != raft.raft_id);
        let soon = self
            .own_lines_at
            .is_some_and(|at| now.ms_since(at) < OWN_LINES_MS);
        if !known || !led || soon || raft.dissolve_in_log {
            return;
        }
        self.own_lines_at = Some(now);
        let member = self.member();
        if raft.state.members.get(&raft.raft_id) != Some(&member) {
            let node = raft.raft_id;
            let command = Command::Admit {
                node,
                member: Box::new(member),
            };
            self.propose(Topic::Own, vec![command], now, effects);
        }
        let done = match self.mutant(Mutant::LinesOnce) {
            true => self.own.lines_gid != 0,
            false => self.own.lines_gid == self.raft.gid,
        };
        if !done {
            self.propose_lines(now, effects);
        } else if let Some(met) = self.met_aliases() {
            self.propose(Topic::Lines, vec![met], now, effects);
        }
    }

    fn propose_lines(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        if self.is_proposing(&Topic::Lines) {
            return;
        }
        let mut commands = self.line_commands();
        if !self.lines_agreed {
            commands.extend(
                self.own
                    .settings
                    .groups
                    .values()
                    .filter_map(|lone| self.merge_options(lone, effects)),
            );
        }
        if self.lines_agreed || commands.is_empty() {
            self.warn_of_epochs(effects);
            self.own.lines_gid = self.raft.gid;
            effects.push(Effect::LinesApplied(self.raft.gid));
        } else {
            self.propose(Topic::Lines, commands, now, effects);
        }
    }

    /// What this node's file says of a name that the group acts on is not taken over, however new it claims to be.
    fn warn_of_epochs(&self, effects: &mut Vec<Effect>) {
        for lone in self.own.settings.groups.values() {
            let Some(group) = self.raft.state.groups.get(&lone.name) else {
                continue;
            };
            let other = self.names.same(&group.address, &lone.address) != Some(true);
            if other && lone.config_epoch > group.config_epoch {
                effects.push(Effect::Log(format!(
                    "{}: ignoring the master in this sentinel's file, {} with config epoch {}. The \
                     cluster uses {} with config epoch {}, and its next failover will exceed both epochs",
                    lone.name, lone.address, lone.config_epoch, group.address, group.config_epoch
                )));
            }
        }
    }

    /// The settings of the lone time that this group does not know, the epochs, and whom the file names.
    fn line_commands(&self) -> Vec<Command> {
        let lone = &self.own.settings;
        // Commands of one kind go out side by side, one kind after the other.
        let groups = lone.groups.values();
        let imports = groups.flat_map(|group| self.group_commands(group, lone.current_epoch));
        let mut commands: Vec<Command> = imports.collect();
        let by_all = lone.membership.watched_by_all.iter().cloned();
        let by_all = by_all.filter(|master| lone.groups.contains_key(master));
        commands.extend(by_all.map(|master| Command::WatchByAll { master }));
        let mut sentinels: Vec<Expected> = lone.membership.expected.iter().cloned().collect();
        sentinels.retain(|e| !self.is_own(&e.address) && !self.has_come(e));
        if !sentinels.is_empty() {
            commands.push(Command::Expect { sentinels });
        }
        commands
    }

    fn group_commands(&self, lone: &Group, current_epoch: u64) -> Vec<Command> {
        let state = &self.raft.state;
        let import = || Command::Import {
            master: lone.name.clone(),
            address: lone.address.clone(),
            options: Box::new(lone.options.clone()),
            config_epoch: lone.config_epoch,
            current_epoch,
            replicas: lone.replicas.keys().cloned().collect(),
            at: WallTime::default(),
        };
        let Some(group) = state.groups.get(&lone.name) else {
            return vec![import()];
        };
        let learned = (&lone.address, lone.config_epoch);
        if is_news(state, group, learned, lone.replicas.keys(), current_epoch) {
            return vec![import()];
        }
        self.claim(group, lone).into_iter().collect()
    }

    /// Brings along the options that were set before this sentinel first joined. If the cluster changed one too, its value wins.
    fn merge_options(&self, lone: &Group, effects: &mut Vec<Effect>) -> Option<Command> {
        let is_first = self
            .raft
            .left
            .iter()
            .all(|left| matches!(left.why, LeftBecause::Dissolved | LeftBecause::HalfMade));
        let group = self.raft.state.groups.get(&lone.name).filter(|_| is_first)?;
        // No cluster has quorum 0, so two MONITOR commands that differ in it are a conflict.
        let defaults = GroupOptions::with_quorum(0);
        let base = self.own.file_options.get(&lone.name).unwrap_or(&defaults);
        let mut changes = Vec::new();
        for (option, [base, own, theirs]) in three_ways([base, &lone.options, &group.options]) {
            if own != base && theirs == base {
                changes.push(own);
            } else if own != base && own != theirs {
                effects.push(Effect::Log(format!("{}: {option} was set on this sentinel before it joined, but the cluster's value stays. Use SENTINEL SET to change it", lone.name)));
            }
        }
        (!changes.is_empty()).then(|| Command::SetOptions {
            master: lone.name.clone(),
            changes,
        })
    }

    /// The same epoch, other addresses, and only ours says that it is a master.
    fn claim(&self, group: &Group, lone: &Group) -> Option<Command> {
        let masters = self.masters.get(&group.name)?;
        let settled = self.raft.state.membership.settled.contains(&group.name);
        let differs = self.names.same(&group.address, &lone.address) == Some(false);
        let only_ours = masters.contains(&lone.address) && !masters.contains(&group.address);
        (!settled && differs && only_ours && group.config_epoch == lone.config_epoch).then(|| {
            Command::Claim {
                master: group.name.clone(),
                address: lone.address.clone(),
                expected: group.address.clone(),
                config_epoch: group.config_epoch,
            }
        })
    }

    /// Expected sentinels that came under another address than the file says.
    fn met_aliases(&self) -> Option<Command> {
        let expected = &self.raft.state.membership.expected;
        let met: Vec<Expected> = expected.iter().filter(|e| self.has_come(e)).cloned().collect();
        (!met.is_empty()).then_some(Command::Met { sentinels: met })
    }

    /// Whoever was expected there is a member, or this node itself.
    pub(super) fn has_come(&self, expected: &Expected) -> bool {
        let members = &self.raft.state.members;
        let met = |m: &crate::replicated::Member| expected.is_met_by(&m.myid, &m.address);
        if expected.myid.as_ref() == Some(&self.own.myid)
            || self.is_own(&expected.address)
            || members.values().any(met)
        {
            return true;
        }
        let lines = self.resolved(&expected.address);
        lines.iter().any(|line| match self.lines.get(line) {
            Some(LineIs::Key(key)) => members.values().any(|m| m.key == *key),
            _ => false,
        })
    }

    /// Whether this node's file is in the group's log.
    #[must_use]
    pub fn are_lines_applied(&self) -> bool {
        self.own.lines_gid == self.raft.gid
    }

    /// Names that this node's settings have and the group does not know yet.
    pub(super) fn unknown_names(&self) -> impl Iterator<Item = &MasterName> {
        let settings = self.own.settings.groups.keys();
        settings.filter(|name| !self.raft.state.groups.contains_key(name))
    }
}

/// Each option by name, with its value in three versions.
fn three_ways(versions: [&GroupOptions; 3]) -> Vec<(&'static str, [OptionChange; 3])> {
    let mut all: Vec<_> = OPTIONS
        .iter()
        .map(|row| (row.name, versions.map(|options| row.of(options))))
        .collect();
    let renamed = |old: &String| {
        versions.map(|options| {
            OptionChange::RenameCommand(
                old.clone(),
                options.rename_commands.get(old).unwrap_or(old).clone(),
            )
        })
    };
    all.extend(
        versions[1]
            .rename_commands
            .keys()
            .map(|old| ("rename-command", renamed(old))),
    );
    all
}
