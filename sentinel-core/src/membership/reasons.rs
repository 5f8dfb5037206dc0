//! R14: why nothing acts, and what to do about it.

use std::collections::BTreeSet;
use std::fmt;

use sentinel_proto::peer::JoinRefusal;
use sentinel_proto::types::{HostPort, MasterName};

use super::core::MembershipCore;
use super::recovery::NO_MAJORITY_REMEDY;
use super::{GONE_MS, NO_LEADER_MS};
use crate::infrastructure::{Infrastructure, Trouble};
use crate::standstill::BY_OPERATOR;
use crate::time::MonoTime;

/// Hellos that do not come back for so many rounds meet no server.
const NO_SERVER_ROUNDS: u64 = 3;

/// Why a name, or the whole group, is not acted on now; the text names the remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// Another process has this node's key.
    Copied(HostPort),
    /// The data directory cannot take a new generation.
    Exchange(String),
    /// Lone: a group, or a node, does not let it in.
    Refused {
        /// Who.
        by: HostPort,
        /// Why.
        why: JoinRefusal,
    },
    /// This node, or its group, does not let somebody in who watches the same name.
    Refusing {
        /// Whom.
        whom: HostPort,
        /// Why.
        why: JoinRefusal,
    },
    /// Lone: this group's hellos are heard, but nobody of it was met and trusted.
    GroupNotReached {
        /// Where it says that it is.
        at: HostPort,
        /// The group.
        gid: u64,
        /// What happened there.
        why: String,
    },
    /// Lone: somebody who is trusted founds.
    WaitsForFounder(HostPort),
    /// Lone: those whom the file names did not come.
    WaitsForExpected(Vec<HostPort>),
    /// Lone: nobody else was met.
    Alone {
        /// `quorum` argument.
        odown_quorum: u32,
    },
    /// Lone: it lost its place, and waits for its cluster.
    Rejoining,
    /// Lone: about to found.
    Founding,
    /// The servers of the name refuse this node's hellos.
    HelloRefused(String),
    /// No server of the name gives this node's hellos back.
    NoServer,
    /// The name is watched by too few sentinels.
    TooFewWatchers {
        /// Connected ones that hear themselves.
        have: usize,
        /// `quorum` argument.
        odown_quorum: u32,
    },
    /// Members whose own hellos do not come back.
    NotHeard {
        /// They.
        deaf: Vec<HostPort>,
        /// The others.
        have: usize,
        /// `quorum` argument.
        odown_quorum: u32,
    },
    /// Newcomers are not voters yet.
    TooFewVoters {
        /// Voters.
        voters: usize,
        /// `quorum` argument.
        odown_quorum: u32,
    },
    /// Not more than half of all sentinels that watch the name, or are said to, are here.
    NoMajorityOfSentinels {
        /// Connected members that watch it.
        connected: usize,
        /// Members that are not connected.
        away: Vec<HostPort>,
        /// Expected ones that did not come.
        expected: Vec<HostPort>,
        /// Classic sentinels.
        classic: usize,
    },
    /// Another group watches the name.
    OtherGroup {
        /// It, if it was met.
        gid: Option<u64>,
    },
    /// Members whose file is not in the log yet.
    LinesUnread(Vec<HostPort>),
    /// Two servers say that they are masters, and a sentinel that may know better did not come yet.
    Rival {
        /// The one that is not this group's master.
        rival: HostPort,
        /// Who did not come.
        expected: Vec<HostPort>,
    },
    /// Somebody who does not join (yet) watches the name.
    LoneNode,
    /// Nothing speaks against it; a moment more.
    Quiet,
    /// Another settled group acts on it.
    Suspended {
        /// It.
        other: u64,
    },
    /// No raft_leader: these voters are not connected.
    NoRaftLeader(Vec<HostPort>),
    /// A majority is connected, but the network or a disk keeps it from committing.
    Infrastructure(Trouble),
    /// The log of the group did not come yet.
    NoLog,
    /// The group ends.
    Dissolving,
    /// The raft_leader knows more.
    AskRaftLeader(HostPort),
}

fn list(addresses: &[HostPort]) -> String {
    let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

impl Reason {
    /// Files that are not read yet.
    fn whose_files_are_missing(&self) -> String {
        match self {
            Self::LinesUnread(who) => format!(
                "importing the configuration files of {}, which may name another master or more sentinels",
                list(who)
            ),
            Self::Rival { rival, expected } => format!(
                "{rival} also reports that it is a master. Waiting up to a minute for sentinels that may have newer configuration: {}. Start them, or correct the servers with REPLICAOF",
                list(expected)
            ),
            _ => String::new(),
        }
    }

    /// Who is there, and who is not.
    fn who_is_missing(&self) -> String {
        let Self::NoMajorityOfSentinels {
            connected,
            away,
            expected,
            classic,
        } = self
        else {
            return String::new();
        };
        let mut text =
            format!("{connected} sentinel(s) are connected, which is not more than half of those expected");
        if !away.is_empty() {
            text += &format!(
                "; not connected: {} (start them, or run SENTINEL RAFT REMOVE)",
                list(away)
            );
        }
        if !expected.is_empty() {
            let expected = list(expected);
            text += &format!(
                "; named in a file but not seen: {expected} (start them, or run SENTINEL RESET or SENTINEL RAFT REMOVE)"
            );
        }
        if *classic > 0 {
            text += &format!("; {classic} classic sentinel(s) watch it (replace them one by one)");
        }
        text
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copied(at) => write!(
                f,
                "another process at {at} has this sentinel's key: its data directory is a copy. Stop one of the two and remove its data directory"
            ),
            Self::Exchange(why) => write!(f, "the data directory cannot be written: {why}. Free or repair the disk of 'dir'"),
            Self::Refused { by, why } => write!(f, "the sentinel at {by} refuses to let this one join: {why}"),
            Self::Refusing { whom, why } => write!(f, "the sentinel at {whom} may not join: {why}"),
            Self::GroupNotReached { at, gid, why } => write!(
                f,
                "a sentinel cluster ({gid:016x}) announces itself at {at} but is unreachable: {why}. Open the ports between the sentinels, and give them all the same requirepass (or sentinel-pass)"
            ),
            Self::WaitsForFounder(at) => write!(f, "waiting for the sentinel at {at} to bootstrap the cluster"),
            Self::WaitsForExpected(who) => write!(
                f,
                "waiting for the sentinels that the file names: {}. Start them, forget known-sentinel lines with SENTINEL RESET, or bootstrap without them with SENTINEL RAFT FOUND",
                list(who)
            ),
            Self::Alone { odown_quorum } => write!(
                f,
                "no other sentinel was found, and the quorum is {odown_quorum}: start the others with the same 'sentinel monitor' line. If this is the only one, set 'sentinel alone yes' or run SENTINEL RAFT FOUND"
            ),
            Self::Rejoining => f.write_str("waiting to rejoin the cluster: start the other sentinels. If none has its data, run 'sentinel-node found' here"),
            Self::Founding => f.write_str("about to bootstrap the cluster"),
            Self::HelloRefused(why) => write!(
                f,
                "the servers refuse hello messages ({why}): allow the user PUBLISH and SUBSCRIBE on __sentinel__:hello. Alternatively, set requirepass and list all sentinels in 'sentinel peer' lines; this disables the detection of other clusters and the automatic repair of two-node clusters"
            ),
            Self::NoServer => f.write_str(
                "this sentinel does not receive its own hello messages, so it cannot discover others: it reaches no server, or may not subscribe. Correct the 'sentinel monitor' line, or set requirepass and list all sentinels in 'sentinel peer' lines",
            ),
            Self::TooFewWatchers { have, odown_quorum } => write!(
                f,
                "{have} sentinel(s) watch it, but the quorum is {odown_quorum}: start the others, or lower it with SENTINEL SET <name> quorum"
            ),
            Self::NotHeard { deaf, have, odown_quorum } => write!(
                f,
                "only {have} of the required {odown_quorum} sentinels receive their own hello messages; these do not: {}. They need a connection to a server, and permission to PUBLISH and SUBSCRIBE on __sentinel__:hello",
                list(deaf)
            ),
            Self::TooFewVoters { voters, odown_quorum } => {
                write!(f, "{voters} voter(s), the quorum is {odown_quorum}: new members are joining")
            }
            Self::NoMajorityOfSentinels { .. } => f.write_str(&self.who_is_missing()),
            Self::OtherGroup { gid: Some(gid) } => write!(f, "another sentinel cluster ({gid:016x}) monitors it; the two will merge"),
            Self::OtherGroup { gid: None } => f.write_str(
                "another sentinel cluster publishes hello messages but is unreachable: open the ports between the sentinels, and give them the same requirepass",
            ),
            Self::LinesUnread(_) | Self::Rival { .. } => f.write_str(&self.whose_files_are_missing()),
            Self::LoneNode => f.write_str("a sentinel that monitors it has not joined yet; if this lasts, run 'sentinel-node members' there"),
            Self::Quiet => f.write_str("waiting for 3 seconds of stable membership before enabling failover"),
            Self::Suspended { other: BY_OPERATOR } => f.write_str(
                "paused by an operator: run SENTINEL RESUME <name> to end the pause",
            ),
            Self::Suspended { other } => write!(
                f,
                "another sentinel cluster ({other:016x}) manages it: stop one of the two clusters and remove its data directories, or let this one continue with SENTINEL RAFT RESUME <name>"
            ),
            Self::NoRaftLeader(away) if away.is_empty() => f.write_str("no Raft leader at the moment"),
            Self::NoRaftLeader(away) => write!(f, "no majority; not connected: {}; {NO_MAJORITY_REMEDY}", list(away)),
            Self::Infrastructure(trouble) => write!(f, "cannot commit, because {trouble}: {}", trouble.remedy()),
            Self::NoLog => f.write_str("joined, waiting for the cluster's log"),
            Self::Dissolving => f.write_str("the cluster is merging into another one"),
            Self::AskRaftLeader(at) => write!(f, "run SENTINEL RAFT MEMBERS on {at} (the Raft leader) for the reason"),
        }
    }
}

impl MembershipCore {
    /// Why nothing acts: for a name, or (`None`) for all.
    pub fn reasons(&self) -> impl Iterator<Item = (Option<&MasterName>, &Reason)> {
        self.reasons.iter().map(|(name, reason)| (name.as_ref(), reason))
    }

    fn general(&mut self, reason: Reason) {
        self.reasons.insert(None, reason);
    }

    pub(super) fn explain_lone(&mut self, now: MonoTime) {
        if let Some(reason) = self.why_lone(now) {
            self.general(reason);
        }
        let patience_ms = self.round_ms().saturating_mul(NO_SERVER_ROUNDS);
        for name in self.watched() {
            if let Some(why) = self.hearing.refusal(&name) {
                let why = why.to_owned();
                self.reasons.insert(Some(name), Reason::HelloRefused(why));
            } else if !self.hearing.came_back(&name, patience_ms, now)
                && now.ms_since(self.started) >= patience_ms
            {
                self.reasons.insert(Some(name), Reason::NoServer);
            }
        }
    }

    fn why_lone(&self, now: MonoTime) -> Option<Reason> {
        if let Some(at) = &self.copied {
            return Some(Reason::Copied(at.clone()));
        }
        if let Some(why) = &self.exchange_failed {
            return Some(Reason::Exchange(why.clone()));
        }
        if let Some((by, why, at)) = self
            .refused
            .as_ref()
            .filter(|(_, _, at)| now.ms_since(*at) < GONE_MS)
        {
            let _ = at;
            return Some(Reason::Refused {
                by: by.clone(),
                why: why.clone(),
            });
        }
        if let Some((_, key, speaker)) = self.hearing.speakers().find(|(_, _, s)| s.gid != 0) {
            let met = self.peers.keys().any(|k| k.fingerprint() == *key);
            let why = match self.lines.get(&speaker.address) {
                Some(super::LineIs::Nobody(why)) => why.clone(),
                _ if met => "a request is pending".to_owned(),
                _ => "connecting".to_owned(),
            };
            let (at, gid) = (speaker.address.clone(), speaker.gid);
            return Some(Reason::GroupNotReached { at, gid, why });
        }
        if super::lone::only_joins(&self.raft.left) {
            return Some(Reason::Rejoining);
        }
        let founder = self
            .lones(now)
            .min_by_key(|(_, peer)| peer.statement.myid.clone());
        if let Some((_, peer)) = founder {
            return Some(match peer.statement.myid < self.own.myid {
                true => Reason::WaitsForFounder(peer.address.clone()),
                false => Reason::Founding,
            });
        }
        let lines = self.peer_lines.iter().cloned().chain(self.expected_addresses());
        let missing: BTreeSet<HostPort> = lines.filter(|line| !self.is_own(line)).collect();
        if !missing.is_empty() {
            return Some(Reason::WaitsForExpected(missing.into_iter().collect()));
        }
        let odown_quorum = self
            .raft
            .state
            .groups
            .values()
            .map(|g| g.options.odown_quorum)
            .max()?;
        Some(Reason::Alone { odown_quorum })
    }

    /// The raft_leader says that no majority confirms it.
    fn has_idle_leader(&self) -> bool {
        let raft_leader = self.raft_leader().and_then(|(_, key)| self.peers.get(&key));
        let group = raft_leader.and_then(|peer| peer.statement.group.as_ref());
        group.is_some_and(|group| !group.leads)
    }

    /// Of a member.
    /// The trouble, if it has stopped this sentinel or a connected majority.
    fn blocking_trouble(&self, now: MonoTime) -> Option<Trouble> {
        let infrastructure = Infrastructure::of(&self.measured);
        let trouble = infrastructure.trouble(&self.raft.state)?;
        let (config, connected) = (&self.raft.config, self.connected_members());
        let is_stuck = self.leaderless_ms(now) >= NO_LEADER_MS / 4
            || self.has_idle_leader()
            || !config.is_majority(&(&connected - &infrastructure.stalled));
        (infrastructure.stalled.contains(&self.raft.raft_id) || is_stuck && config.is_majority(&connected))
            .then_some(trouble)
    }

    pub(super) fn explain(&mut self, now: MonoTime) {
        if let Some(at) = self.copied.clone() {
            self.general(Reason::Copied(at));
        } else if let Some(why) = self.exchange_failed.clone() {
            self.general(Reason::Exchange(why));
        } else if self.raft.dissolve_in_log {
            self.general(Reason::Dissolving);
        } else if let Some(trouble) = self.blocking_trouble(now) {
            self.general(Reason::Infrastructure(trouble));
        } else if !self.raft.has_log {
            self.general(match self.refused.clone() {
                Some((by, why, _)) => Reason::Refused { by, why },
                None => Reason::NoLog,
            });
        } else if self.leaderless_ms(now) >= NO_LEADER_MS / 4 || self.has_idle_leader() {
            let connected = self.connected_members();
            let voters = self.raft.config.voters();
            let away = self.addresses(voters.difference(&connected));
            let removed = self
                .refused
                .clone()
                .filter(|(_, why, _)| *why == JoinRefusal::Removed);
            self.general(match removed {
                Some((by, why, _)) => Reason::Refused { by, why },
                None => Reason::NoRaftLeader(away),
            });
        }
        self.explain_deaf(now);
        let suspended = self.raft.state.membership.suspended.clone();
        for (name, other) in suspended {
            self.reasons.insert(Some(name), Reason::Suspended { other });
        }
        let unsettled = self
            .raft
            .state
            .groups
            .keys()
            .filter(|n| !self.raft.state.membership.settled.contains(n));
        let unsettled: Vec<MasterName> = unsettled.cloned().collect();
        for name in unsettled {
            // Somebody watches it and is not let in: that is what it waits for.
            if self.reasons.get(&Some(name.clone())) == Some(&Reason::LoneNode) {
                if let Some((whom, why, _)) = self.refusing.values().next() {
                    let (whom, why) = (whom.clone(), why.clone());
                    self.reasons.insert(Some(name), Reason::Refusing { whom, why });
                    continue;
                }
            }
            if let Some(why) = self
                .hearing
                .refusal(&name)
                .filter(|_| !self.hears_itself(&name, now))
            {
                let why = why.to_owned();
                self.reasons.insert(Some(name), Reason::HelloRefused(why));
            } else if let Some((at, _)) = self.raft_leader() {
                self.reasons
                    .entry(Some(name))
                    .or_insert(Reason::AskRaftLeader(at));
            }
        }
    }

    /// One of two voters is away, and would not be heard (R10).
    fn explain_deaf(&mut self, now: MonoTime) {
        let voters = self.raft.config.voters();
        if voters.len() != 2 || self.leaderless_ms(now) < NO_LEADER_MS {
            return;
        }
        for name in self.watched() {
            if let Some(why) = self.hearing.refusal(&name) {
                let why = why.to_owned();
                self.reasons.insert(Some(name), Reason::HelloRefused(why));
            }
        }
    }
}
