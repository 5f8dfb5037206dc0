//! Lists the mutations of the failover simulation. Each disables one safeguard, and detecting it shows that the simulator tests
//! that safeguard. The cores have no switches for them, so the shell alters their inputs and effects (`mutations.rs`).

use self::DataMutant as M;
use super::invariants::Kind;
use super::invariants::Kind as K;

/// A disabled safeguard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataMutant {
    /// Operations are sent without confirming a majority, or checking that the failover plan is still current.
    NoLease,
    /// Operations are checked only against this node's applied state, without confirming a majority.
    NoMajority,
    /// A majority is confirmed, but operations are checked against the applied state instead of the committed one.
    StaleLease,
    /// A restarted node publishes the events of replayed entries again.
    ReplayTells,
    /// Writes are paused for ten times as long as requested, and `ResumeWrites` is ignored.
    PausesStay,
    /// A promotion goes to another replica than the chosen one.
    PromotesAnother,
    /// Replicas report a higher offset than they have.
    OffsetsAhead,
    /// Like `OffsetsAhead`, but only after a candidate has failed, so the second choice is promoted without a comparison.
    SecondUncompared,
    /// A server acknowledges the command to replicate from the master, but ignores it.
    FollowsNobody,
    /// A planned failover does not demote the old master before the switch, and its writes resume.
    NotDemoted,
    /// A write pause expires before the commands that rely on it are sent, and the old master's final offset is not read.
    PauseTrusted,
    /// A master is replaced although its replicas receive from it.
    NoWitness,
    /// The choice relies on old reports: replicas are not queried again, and the priority is not rechecked before the promotion.
    OldReports,
    /// A former failover leader's `Conclude` is applied.
    GenerationUnread,
    /// An unanswered promotion counts as refused.
    SilenceIsRefusal,
    /// The late answer to a promotion counts for whatever replica is being promoted by then.
    LateAnswerCounts,
    /// A node that hears the Raft leader answers clients, however far behind its log is.
    HeartbeatIsFresh,
    /// A node's read lease never expires.
    FreshWithoutTime,
    /// The log accepts values of any size.
    NoLimits,
    /// Running out of file descriptors counts as the server being unreachable.
    EmfileIsSilence,
    /// A server with two addresses is treated as two servers.
    TwoNames,
    /// A PING without an answer is forgotten with its connection.
    PingForgotten,
    /// A plan does not keep the evidence that it was opened on.
    NoReasons,
    /// An early failover does not compare the replicas with the master's last seen offset.
    LagUnread,
    /// An early failover does not know of the failover before it.
    FailoversForgotten,
    /// A replica is promoted at once, however long its link has been down.
    LinkAgeUnread,
    /// A plan does not notice that its master has returned.
    ReturnUnseen,
    /// Whatever is at a named replica's address is promoted.
    NamedUnchecked,
    /// `ACCEPT-LOSS` ignores the position of an empty server.
    EmptyIsUnplaced,
    /// `ACCEPT-LOSS` does not know that the master restarted from an append-only file.
    AofUnread,
    /// The write fence is removed although the other sentinels have lost the master.
    ReachUnread,
    /// At the end of `fence-isolated-master`, the servers' files are not rewritten.
    FenceStaysInFile,
    /// `trust-aof` does not check `appendfsync`.
    FsyncUnread,
    /// The ledger forgets its strays: replicas that were released without being parked.
    StraysForgotten,
    /// A better priority beats a slightly higher offset.
    PriorityFirst,
    /// A connection that a rebooted host resets counts as closed by the server.
    ResetIsClose,
    /// A server that closes its connections counts as having lost power.
    CloseIsReset,
    /// A master with `appendfsync always` is not known to have it.
    AlwaysUnread,
    /// An AOF counts as finished while it is being rewritten after a full sync.
    RewriteUnread,
    /// A master that has replayed its AOF to no keys counts as having loaded nothing.
    ReplayUnread,
    /// Every master is assumed to delay full syncs, so no replica is detached.
    SyncDelayAssumed,
    /// No sentinel pauses an isolated or replaced master.
    NeverPauses,
    /// A sentinel counts as cut off whenever it has no majority.
    StoppedIsSilent,
}

/// A case that detects a mutation: it, or a variation of it, violates an invariant only with the mutation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KnownCase {
    /// A random history. Find a new seed with `--mutants` when the schedule generator or the rules change.
    Seed(u64),
    /// A scenario in `integration/scripts/rules`, for conditions that are too rare in random histories.
    Scenario(&'static str),
}

impl std::fmt::Display for KnownCase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Seed(seed) => seed.fmt(f),
            Self::Scenario(_) => "script".fmt(f),
        }
    }
}

/// The name, the mutation, the invariants that it violates, and the case that detects it, if any. See docs/dev/SIMULATION.md.
type Row = (&'static str, DataMutant, &'static [Kind], Option<KnownCase>);

const fn seed(seed: u64) -> Option<KnownCase> {
    Some(KnownCase::Seed(seed))
}

macro_rules! scenario {
    ($name:literal) => {
        Some(KnownCase::Scenario(include_str!(concat!(
            "../../../scripts/rules/",
            $name,
            ".txt"
        ))))
    };
}

const ROWS: &[Row] = &[
    (
        "no-permit",
        M::NoLease,
        &[K::Permit, K::FailoverLeaders],
        seed(495),
    ),
    (
        "no-majority",
        M::NoMajority,
        &[K::Permit],
        scenario!("stale-permit"),
    ),
    (
        "stale-permit",
        M::StaleLease,
        &[K::Permit],
        scenario!("stale-permit"),
    ),
    ("replay-tells", M::ReplayTells, &[K::Events], seed(3)),
    ("pauses-stay", M::PausesStay, &[K::Paused], seed(153)),
    ("promotes-another", M::PromotesAnother, &[K::Permit], seed(3)),
    ("offsets-ahead", M::OffsetsAhead, &[K::PlannedLoss], seed(159)),
    (
        "second-uncompared",
        M::SecondUncompared,
        &[K::PlannedLoss],
        seed(5_778),
    ),
    ("follows-nobody", M::FollowsNobody, &[K::Convergence], seed(3)),
    (
        "not-demoted",
        M::NotDemoted,
        &[K::Revoked],
        scenario!("not-demoted"),
    ),
    ("pause-trusted", M::PauseTrusted, &[K::PlannedLoss], seed(159)),
    ("no-witness", M::NoWitness, &[K::Healthy], seed(55)),
    (
        "old-reports",
        M::OldReports,
        &[K::Excluded],
        scenario!("old-reports"),
    ),
    (
        "generation-unread",
        M::GenerationUnread,
        &[K::FailoverLeaders],
        scenario!("generation-unread"),
    ),
    (
        "silence-is-refusal",
        M::SilenceIsRefusal,
        &[K::Permit],
        scenario!("silence-is-refusal"),
    ),
    (
        "late-answer-counts",
        M::LateAnswerCounts,
        &[K::Permit],
        scenario!("late-answer-counts"),
    ),
    (
        "heartbeat-is-fresh",
        M::HeartbeatIsFresh,
        &[K::Reads],
        scenario!("heartbeat-is-fresh"),
    ),
    (
        "fresh-without-time",
        M::FreshWithoutTime,
        &[K::Reads],
        scenario!("fresh-without-time"),
    ),
    ("no-limits", M::NoLimits, &[K::Resources], scenario!("no-limits")),
    (
        "emfile-is-silence",
        M::EmfileIsSilence,
        &[K::Healthy],
        scenario!("emfile-is-silence"),
    ),
    ("two-names", M::TwoNames, &[K::Permit], scenario!("two-names")),
    ("ping-forgotten", M::PingForgotten, &[K::Unanswered], seed(3)),
    ("no-reasons", M::NoReasons, &[K::Audit], seed(3)),
    (
        "lag-unread",
        M::LagUnread,
        &[K::BestCopy],
        scenario!("lag-unread"),
    ),
    (
        "failovers-forgotten",
        M::FailoversForgotten,
        &[K::BestCopy],
        scenario!("failovers-forgotten"),
    ),
    (
        "link-age-unread",
        M::LinkAgeUnread,
        &[K::BestCopy],
        scenario!("link-age-unread"),
    ),
    (
        "return-unseen",
        M::ReturnUnseen,
        &[K::BestCopy],
        scenario!("return-unseen"),
    ),
    (
        "named-unchecked",
        M::NamedUnchecked,
        &[K::BestCopy],
        scenario!("named-unchecked"),
    ),
    (
        "empty-is-unplaced",
        M::EmptyIsUnplaced,
        &[K::BestCopy],
        scenario!("empty-is-unplaced"),
    ),
    (
        "aof-unread",
        M::AofUnread,
        &[K::BestCopy],
        scenario!("aof-unread"),
    ),
    (
        "reach-unread",
        M::ReachUnread,
        &[K::Fenced],
        scenario!("reach-unread"),
    ),
    (
        "fence-stays-in-file",
        M::FenceStaysInFile,
        &[K::Convergence],
        scenario!("fence-stays-in-file"),
    ),
    (
        "fsync-unread",
        M::FsyncUnread,
        &[K::Confirmed],
        scenario!("fsync-unread"),
    ),
    (
        "strays-forgotten",
        M::StraysForgotten,
        &[K::Confirmed],
        scenario!("strays-forgotten"),
    ),
    (
        "priority-first",
        M::PriorityFirst,
        &[K::Winner],
        scenario!("priority-first"),
    ),
    (
        "reset-is-close",
        M::ResetIsClose,
        &[K::Winner],
        scenario!("reset-is-close"),
    ),
    (
        "close-is-reset",
        M::CloseIsReset,
        &[K::Winner],
        scenario!("close-is-reset"),
    ),
    (
        "always-unread",
        M::AlwaysUnread,
        &[K::Winner],
        scenario!("always-unread"),
    ),
    (
        "rewrite-unread",
        M::RewriteUnread,
        &[K::Winner],
        scenario!("rewrite-unread"),
    ),
    (
        "replay-unread",
        M::ReplayUnread,
        &[K::Winner],
        scenario!("replay-unread"),
    ),
    (
        "sync-delay-assumed",
        M::SyncDelayAssumed,
        &[K::Winner],
        scenario!("sync-delay-assumed"),
    ),
    (
        "never-pauses",
        M::NeverPauses,
        &[K::Isolated],
        scenario!("never-pauses"),
    ),
    (
        "stopped-is-silent",
        M::StoppedIsSilent,
        &[K::Isolated],
        scenario!("stopped-is-silent"),
    ),
];

impl DataMutant {
    /// All mutations, with their names.
    pub fn all() -> impl Iterator<Item = (&'static str, Self)> {
        ROWS.iter().map(|(name, mutant, ..)| (*name, *mutant))
    }

    /// Looks up a mutation by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::all()
            .find(|(known, _)| *known == name)
            .map(|(_, mutant)| mutant)
    }

    /// The invariants that it breaks.
    #[must_use]
    pub fn detected_by(self) -> &'static [Kind] {
        self.row().map_or(&[], |(.., kinds, _)| *kinds)
    }

    /// The seed or scenario that is known to detect it.
    #[must_use]
    pub fn known_case(self) -> Option<KnownCase> {
        self.row().and_then(|(.., known)| *known)
    }

    fn row(self) -> Option<&'static Row> {
        ROWS.iter().find(|(_, mutant, ..)| *mutant == self)
    }
}
