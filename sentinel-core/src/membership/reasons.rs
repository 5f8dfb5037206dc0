//! Defines the reasons why failover is not enabled, and their messages, each with a remedy (R14 in docs/dev/MEMBERSHIP.md).

use std::fmt;

use sentinel_proto::peer::JoinRefusal;
use sentinel_proto::types::HostPort;

use super::recovery::NO_MAJORITY_REMEDY;
use crate::commit::Suspension;
use crate::commit::disabled::DisabledReason;
use crate::observe::infrastructure::Trouble;

/// Why failover is not enabled for a master, or for the whole cluster. The text names the remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// The process at this address has this node's key.
    DuplicateKey(HostPort),
    /// The store could not change its cluster.
    StoreFailed(String),
    /// This node may not join.
    Refused {
        /// The sentinel that refused.
        by: HostPort,
        /// Its reason.
        why: JoinRefusal,
    },
    /// Another sentinel of the same master may not join.
    Refusing {
        /// That sentinel.
        peer: HostPort,
        /// The reason.
        why: JoinRefusal,
    },
    /// A cluster publishes hellos, but none of its members is connected and trusted.
    ClusterNotReached {
        /// The address in the hello.
        at: HostPort,
        /// The cluster's ID.
        cluster_id: u64,
        /// The result of connecting.
        why: String,
    },
    /// The sentinel at this address publishes hellos, but connecting to it has this result.
    NotReached(HostPort, String),
    /// The sentinel at this address will bootstrap the cluster.
    WaitsForBootstrapper(HostPort),
    /// These sentinels are in the file but not connected.
    WaitsForExpected(Vec<HostPort>),
    /// No other sentinel was found.
    Alone {
        /// The ODOWN quorum.
        odown_quorum: u32,
    },
    /// This node lost its membership, and is waiting to rejoin its cluster.
    Rejoining,
    /// This node is about to bootstrap the cluster.
    Bootstrapping,
    /// The servers refuse this node's hellos with this error.
    HelloRefused(String),
    /// No server returns this node's hellos.
    NoServer,
    /// Fewer sentinels than the ODOWN quorum monitor the master.
    TooFewSentinels {
        /// The connected members that receive their own hellos.
        have: usize,
        /// The ODOWN quorum.
        odown_quorum: u32,
    },
    /// Too many members do not receive their own hellos.
    HellosNotEchoed {
        /// Their addresses.
        without_echo: Vec<HostPort>,
        /// The number of the other members.
        have: usize,
        /// The ODOWN quorum.
        odown_quorum: u32,
    },
    /// Newcomers are not voters yet.
    TooFewVoters {
        /// The number of voters.
        voters: usize,
        /// The ODOWN quorum.
        odown_quorum: u32,
    },
    /// At most half of the master's known sentinels are connected members.
    NoMajorityOfSentinels {
        /// The number of connected members.
        connected: usize,
        /// The members that are not connected.
        unreachable: Vec<HostPort>,
        /// The expected sentinels that have not joined.
        expected: Vec<HostPort>,
        /// The number of Redis Sentinels.
        redis_sentinels: usize,
    },
    /// Redis Sentinels, at these addresses, are still at least half of the master's sentinels.
    Migrating(Vec<HostPort>),
    /// Another cluster monitors the master.
    OtherCluster {
        /// Its ID, if it is connected.
        cluster_id: Option<u64>,
    },
    /// The files of these members are not imported yet.
    FilesNotImported(Vec<HostPort>),
    /// Two servers report the master role, and sentinels with newer files may still join.
    Rival {
        /// The server that is not this cluster's master.
        rival: HostPort,
        /// The expected sentinels.
        expected: Vec<HostPort>,
    },
    /// A sentinel that monitors the master has not joined.
    UnjoinedNode,
    /// Membership has not been stable for long enough.
    AwaitingStability,
    /// Another cluster manages the master, or an operator has paused it.
    Suspended(Suspension),
    /// There is no Raft leader, and these voters are not connected.
    NoRaftLeader(Vec<HostPort>),
    /// A majority is connected, but the network or a disk keeps it from committing.
    Infrastructure(Trouble),
    /// The cluster's log has not arrived.
    NoLog,
    /// The cluster is merging into another one.
    Dissolving,
    /// Only the Raft leader, at this address, knows the reason.
    AskRaftLeader(HostPort),
}

fn list(addresses: &[HostPort]) -> String {
    let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

impl Reason {
    fn describe_missing_files(&self) -> String {
        match self {
            Self::FilesNotImported(sentinels) => format!(
                "importing the configuration files of {}, which may name another master or more sentinels",
                list(sentinels)
            ),
            Self::Rival { rival, expected } => format!(
                "{rival} also reports that it is a master. Waiting up to a minute for sentinels that may have newer configuration: {}. Start them, or correct the servers with REPLICAOF",
                list(expected)
            ),
            _ => String::new(),
        }
    }

    fn describe_missing_sentinels(&self) -> String {
        let Self::NoMajorityOfSentinels {
            connected,
            unreachable,
            expected,
            redis_sentinels,
        } = self
        else {
            return String::new();
        };
        let mut text =
            format!("{connected} sentinel(s) are connected, which is not more than half of those expected");
        if !unreachable.is_empty() {
            text += &format!(
                "; not connected: {} (start them, or run 'sentinelctl remove <myid>')",
                list(unreachable)
            );
        }
        if !expected.is_empty() {
            let expected = list(expected);
            text += &format!(
                "; named in a file but not seen: {expected} (start them, send SENTINEL RESET, or run 'sentinelctl remove <myid>')"
            );
        }
        if *redis_sentinels > 0 {
            text += &format!("; {redis_sentinels} classic sentinel(s) watch it (replace them one by one)");
        }
        text
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DuplicateKey(at) => write!(
                f,
                "another process at {at} has this sentinel's key: its data directory is a copy. Stop one of the two and remove its data directory"
            ),
            Self::StoreFailed(why) => write!(f, "the data directory cannot be written: {why}. Free or repair the disk of 'dir'"),
            Self::Refused { by, why } => write!(f, "the sentinel at {by} refuses to let this one join: {why}"),
            Self::Refusing { peer, why } => write!(f, "the sentinel at {peer} may not join: {why}"),
            Self::ClusterNotReached { at, cluster_id, why } => write!(
                f,
                "a sentinel cluster ({cluster_id:016x}) announces itself at {at} but is unreachable: {why}. Open the ports between the sentinels, and give them all the same requirepass (or sentinel-pass)"
            ),
            Self::NotReached(at, why) => write!(
                f,
                "the sentinel at {at} is running, but cannot be reached: {why}. All sentinels need their own myid, the same requirepass, and open ports"
            ),
            Self::WaitsForBootstrapper(at) => write!(f, "waiting for the sentinel at {at} to bootstrap the cluster"),
            Self::WaitsForExpected(sentinels) => write!(
                f,
                "waiting for the sentinels that the file names: {}. Start them, forget known-sentinel lines with SENTINEL RESET, or bootstrap without them with 'sentinelctl found'",
                list(sentinels)
            ),
            Self::Alone { odown_quorum } => write!(
                f,
                "no other sentinel was found, and the quorum is {odown_quorum}: start the others with the same 'sentinel monitor' line. If this is the only one, set 'sentinel alone yes' or run 'sentinelctl found'"
            ),
            Self::Rejoining => f.write_str("waiting to rejoin the cluster: start the other sentinels. If none has its data, run 'sentinelctl found' here"),
            Self::Bootstrapping => f.write_str("about to bootstrap the cluster"),
            Self::HelloRefused(why) => write!(
                f,
                "the servers refuse hello messages ({why}): allow the user PUBLISH and SUBSCRIBE on __sentinel__:hello. Alternatively, set requirepass and list all sentinels in 'sentinel peer' lines; this disables the detection of other clusters and the automatic repair of two-node clusters"
            ),
            Self::NoServer => f.write_str(
                "this sentinel does not receive its own hello messages, so it cannot discover others: it reaches no server, or may not subscribe. Correct the 'sentinel monitor' line. If the servers wait for boot-role, start the master once without it, or set requirepass and list all sentinels in 'sentinel peer' lines",
            ),
            Self::TooFewSentinels { have, odown_quorum } => write!(
                f,
                "{have} sentinel(s) watch it, but the quorum is {odown_quorum}: start the others, or lower it with 'sentinelctl set <name> quorum=N'"
            ),
            Self::HellosNotEchoed { without_echo, have, odown_quorum } => write!(
                f,
                "only {have} of the required {odown_quorum} sentinels receive their own hello messages; these do not: {}. They need a connection to a server, and permission to PUBLISH and SUBSCRIBE on __sentinel__:hello",
                list(without_echo)
            ),
            Self::TooFewVoters { voters, odown_quorum } => {
                write!(f, "{voters} voter(s), the quorum is {odown_quorum}: new members are joining")
            }
            Self::NoMajorityOfSentinels { .. } => f.write_str(&self.describe_missing_sentinels()),
            Self::Migrating(at) => write!(f, "continue the migration: stop one of the Redis Sentinels ({}), and run sentinel-node with its file", list(at)),
            Self::OtherCluster { cluster_id: Some(cluster_id) } => write!(f, "another sentinel cluster ({cluster_id:016x}) monitors it; the two will merge"),
            Self::OtherCluster { cluster_id: None } => f.write_str(
                "another sentinel cluster publishes hello messages but is unreachable: open the ports between the sentinels, and give them the same requirepass",
            ),
            Self::FilesNotImported(_) | Self::Rival { .. } => f.write_str(&self.describe_missing_files()),
            Self::UnjoinedNode => f.write_str("a sentinel that monitors it has not joined yet; if this lasts, run 'sentinelctl members' there"),
            Self::AwaitingStability => f.write_str("waiting for 3 seconds of stable membership before enabling failover"),
            Self::Suspended(Suspension::Paused) => f.write_str("paused by an operator: run 'sentinelctl resume <name>' to end the pause"),
            Self::Suspended(Suspension::Merging) => DisabledReason::Merging.fmt(f),
            Self::Suspended(Suspension::ForCluster(other)) => write!(
                f,
                "another sentinel cluster ({other:016x}) manages it: stop one of the two clusters and remove its data directories. This one resumes 10 s after the other has gone, or with 'sentinelctl resume <name>'"
            ),
            Self::NoRaftLeader(unreachable) if unreachable.is_empty() => f.write_str("no Raft leader at the moment"),
            Self::NoRaftLeader(unreachable) => write!(f, "no majority; not connected: {}; {NO_MAJORITY_REMEDY}", list(unreachable)),
            Self::Infrastructure(trouble) => write!(f, "cannot commit, because {trouble}: {}", trouble.remedy()),
            Self::NoLog => f.write_str("joined, waiting for the cluster's log"),
            Self::Dissolving => f.write_str("the cluster is merging into another one"),
            Self::AskRaftLeader(at) => write!(f, "run 'sentinelctl members' on {at} (the Raft leader) for the reason"),
        }
    }
}
