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
    NoPermit,
    /// ... without asking for a majority, by what this node has applied.
    NoMajority,
    /// ... if the plan is still the one that this node has applied, whatever is committed.
    StalePermit,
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
    /// As Sentinel does it: nobody's data is looked at.
    Classic,
    /// Nobody is waited for: the first that can be read is promoted.
    NoHold,
    /// A master is replaced although its replicas receive from it.
    NoWitness,
    /// Who is to be promoted is not looked at on the connection that carries the order.
    NoLook,
    /// ... only for the first order of a plan, not where it is sent again.
    LookOnce,
    /// A server that broke off a load into an emptied data set counts as one that has all that its offset says.
    HollowCounts,
    /// A master that somebody made by hand is no candidate.
    HandMasterExcluded,
    /// ... is made a replica again, whatever was written to it.
    HandMasterDemoted,
    /// Whose link has been down for long, or was never up, is no candidate.
    LinkAgeExcludes,
    /// Who shows no `slave_repl_offset` is no candidate.
    NoOffsetExcludes,
    /// Who has no keys is no candidate, also where nobody has any.
    BlankExcluded,
    /// A master that comes back as another process counts as the one that it was.
    ReturnUnseen,
    /// ... with the keys that it had.
    EmptyReturnUnseen,
    /// Somebody else's server at an address of the group counts as the one that was there.
    StrangerAdopted,
    /// ... where it is the old master of a failover that somebody asked for.
    StrangerDemoted,
    /// A choice rests on the last report: nobody is asked afresh, nor looked at for its priority before the order.
    OldReports,
    /// What an executor of an earlier generation concludes is applied.
    GenerationUnread,
    /// An order without an answer counts as refused.
    SilenceIsRefusal,
    /// Nothing is recorded of ids and positions.
    Unrecorded,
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

/// Name, rule, the invariants that it breaks, and where; `None` = nowhere in this world, see docs/SIMULATION.md.
type Row = (&'static str, DataMutant, &'static [Kind], Option<Known>);

const fn seed(seed: u64) -> Option<Known> {
    Some(Known::Seed(seed))
}

const fn scenario(text: &'static str) -> Option<Known> {
    Some(Known::Scenario(text))
}

const ROWS: [Row; 30] = [
    ("no-permit", M::NoPermit, &[K::Permit, K::Executors], seed(495)),
    (
        "no-majority",
        M::NoMajority,
        &[K::Permit],
        scenario(include_str!("../../../scripts/rules/stale-permit.txt")),
    ),
    (
        "stale-permit",
        M::StalePermit,
        &[K::Permit],
        scenario(include_str!("../../../scripts/rules/stale-permit.txt")),
    ),
    ("replay-tells", M::ReplayTells, &[K::Events], seed(3)),
    ("pauses-stay", M::PausesStay, &[K::Paused], seed(153)),
    ("promotes-another", M::PromotesAnother, &[K::Permit], seed(3)),
    ("offsets-ahead", M::OffsetsAhead, &[K::PlannedLoss], seed(159)),
    (
        "second-uncompared",
        M::SecondUncompared,
        &[K::PlannedLoss],
        seed(8_331),
    ),
    ("follows-nobody", M::FollowsNobody, &[K::Convergence], seed(3)),
    (
        "not-demoted",
        M::NotDemoted,
        &[K::Revoked],
        scenario(include_str!("../../../scripts/rules/not-demoted.txt")),
    ),
    ("pause-trusted", M::PauseTrusted, &[K::PlannedLoss], seed(159)),
    ("classic", M::Classic, &[K::BestData], seed(33)),
    ("no-hold", M::NoHold, &[K::Left], seed(12)),
    ("no-witness", M::NoWitness, &[K::Healthy], seed(55)),
    (
        "no-look",
        M::NoLook,
        &[K::BestData],
        scenario(include_str!("../../../scripts/rules/no-look.txt")),
    ),
    (
        "look-once",
        M::LookOnce,
        &[K::BestData],
        scenario(include_str!("../../../scripts/rules/look-once.txt")),
    ),
    ("hollow-counts", M::HollowCounts, &[K::BestData], seed(10_924)),
    (
        "hand-master-excluded",
        M::HandMasterExcluded,
        &[K::BestData],
        seed(2_008),
    ),
    (
        "hand-master-demoted",
        M::HandMasterDemoted,
        &[K::Destruction],
        scenario(include_str!("../../../scripts/rules/hand-master-demoted.txt")),
    ),
    (
        "link-age-excludes",
        M::LinkAgeExcludes,
        &[K::Masterless],
        scenario(include_str!("../../../scripts/rules/link-age-excludes.txt")),
    ),
    (
        "no-offset-excludes",
        M::NoOffsetExcludes,
        &[K::Masterless],
        scenario(include_str!("../../../scripts/rules/no-offset-excludes.txt")),
    ),
    (
        "blank-excluded",
        M::BlankExcluded,
        &[K::Masterless],
        scenario(include_str!("../../../scripts/rules/blank-excluded.txt")),
    ),
    (
        "return-unseen",
        M::ReturnUnseen,
        &[K::BestData, K::Left],
        scenario(include_str!("../../../scripts/rules/return-unseen.txt")),
    ),
    (
        "empty-return-unseen",
        M::EmptyReturnUnseen,
        &[K::Left],
        scenario(include_str!("../../../scripts/rules/empty-return-unseen.txt")),
    ),
    (
        "stranger-adopted",
        M::StrangerAdopted,
        &[K::Foreign],
        scenario(include_str!("../../../scripts/rules/stranger-adopted.txt")),
    ),
    (
        "stranger-demoted",
        M::StrangerDemoted,
        &[K::Foreign],
        scenario(include_str!("../../../scripts/rules/stranger-demoted.txt")),
    ),
    (
        "old-reports",
        M::OldReports,
        &[K::Excluded],
        scenario(include_str!("../../../scripts/rules/old-reports.txt")),
    ),
    (
        "generation-unread",
        M::GenerationUnread,
        &[K::Executors],
        scenario(include_str!("../../../scripts/rules/generation-unread.txt")),
    ),
    (
        "silence-is-refusal",
        M::SilenceIsRefusal,
        &[K::Permit],
        scenario(include_str!("../../../scripts/rules/silence-is-refusal.txt")),
    ),
    ("unrecorded", M::Unrecorded, &[K::Convergence], seed(48)),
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
