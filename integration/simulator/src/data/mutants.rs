//! Rules put out of force, one at a time: each must be noticed, else the simulator proves nothing. All of them are put out of
//! force in the shell, by what the cores are told and by what becomes of what they want (`out_of_force.rs`): the cores have no
//! switch for it.

use self::DataMutant as M;
use super::invariants::Kind;
use super::invariants::Kind as K;

/// Any of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataMutant {
    /// Operations are sent without asking whether a majority stands behind this node, and whether the plan is still the
    /// applied one.
    NoLease,
    /// ... without asking for a majority, by what this node has applied.
    NoMajority,
    /// ... if the plan is still the one that this node has applied, whatever is committed.
    StaleLease,
    /// A restarted node tells again what it had told.
    ReplayTells,
    /// Writes are paused for ten times as long as was asked for, and never let go.
    PausesStay,
    /// A promotion goes to another replica than the chosen one.
    PromotesAnother,
    /// A replica that is asked how far it is says more than it has.
    OffsetsAhead,
    /// ... once another replica of the plan has failed: the second choice is promoted without a comparison.
    SecondUncompared,
    /// A server that is told to follow says that it does, and does not.
    FollowsNobody,
    /// The old master of a failover that somebody asked for is not made a replica before the switch: its writes are let go, and
    /// the plan goes on.
    NotDemoted,
    /// A pause of writes is over before what rests on it is sent, and the old master is not asked where its stream ended.
    PauseTrusted,
    /// A master is replaced although its replicas receive from it.
    NoWitness,
    /// A choice rests on the last report: nobody is asked afresh, nor looked at for its priority before the order.
    OldReports,
    /// What an executor of an earlier generation concludes is applied.
    GenerationUnread,
    /// An order without an answer counts as refused.
    SilenceIsRefusal,
    /// The late answer to a promotion counts for whatever replica is being promoted by then.
    LateAnswerCounts,
    /// A node that hears the raft_leader answers clients, however far behind its log is.
    HeartbeatIsFresh,
    /// A node that was fresh once stays so: nothing compares a deadline at a read.
    FreshWithoutTime,
    /// The log takes values of any size.
    NoLimits,
    /// That a node has no descriptor for a connection counts as the server's silence.
    EmfileIsSilence,
    /// One server under two addresses is two.
    TwoNames,
    /// A PING without an answer is forgotten with its connection.
    PingForgotten,
    /// A plan does not keep the evidence that it was opened on.
    NoReasons,
}

/// Where a rule out of force is noticed: it breaks an invariant there, or in variations of that, which holds with all rules in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Known {
    /// A history. To be found anew, with `--mutants`, when the drawing of schedules or the rules change.
    Seed(u64),
    /// A scenario of `integration/scripts/rules`: what it takes is too rare to be drawn.
    Scenario(&'static str),
}

impl std::fmt::Display for Known {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Seed(seed) => seed.fmt(f),
            Self::Scenario(_) => "script".fmt(f),
        }
    }
}

/// Name, rule, the invariants that it breaks, and where; `None` = nowhere in this world, see docs/dev/SIMULATION.md.
type Row = (&'static str, DataMutant, &'static [Kind], Option<Known>);

const fn seed(seed: u64) -> Option<Known> {
    Some(Known::Seed(seed))
}

macro_rules! scenario {
    ($name:literal) => {
        Some(Known::Scenario(include_str!(concat!(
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
];

impl DataMutant {
    /// All, with their names.
    pub fn all() -> impl Iterator<Item = (&'static str, Self)> {
        ROWS.iter().map(|(name, mutant, ..)| (*name, *mutant))
    }

    /// By its name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::all()
            .find(|(known, _)| *known == name)
            .map(|(_, mutant)| mutant)
    }

    /// The invariants that it breaks.
    #[must_use]
    pub fn noticed_by(self) -> &'static [Kind] {
        self.row().map_or(&[], |(.., kinds, _)| *kinds)
    }

    /// Where it breaks one of them, and does not with all rules in force.
    #[must_use]
    pub fn known(self) -> Option<Known> {
        self.row().and_then(|(.., known)| *known)
    }

    fn row(self) -> Option<&'static Row> {
        ROWS.iter().find(|(_, mutant, ..)| *mutant == self)
    }
}
