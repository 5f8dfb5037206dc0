//! The mutations of the membership simulation. Each disables one rule, and detecting it shows that the simulator tests that rule.

use std::sync::Arc;

use sentinel_core::commit::{self, Command, Outcome, State, apply_raft_config};
use sentinel_core::membership::Mutant;

use super::raft_log::Payload;

/// A mutation of a rule that the shell or `apply` enforces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WorldMutant {
    /// A node keeps its Raft ID when it leaves a cluster or loses its disk.
    RaftIdAgain,
    /// A joining node's file moves a master's address after failover is enabled.
    ImportMoves,
    /// A rebuilt cluster keeps only the entries that were known to be committed.
    RebuildDropsTail,
    /// The Raft leader acts without `EnableFailover`.
    ActWhileDisabled,
    /// `Dissolve` is applied after `EnableFailover`.
    DissolveApplied,
    /// Ranks have only two possible values, and the cluster ID does not break ties.
    RanksTie,
    /// The rank is the bootstrap time in seconds, and the cluster ID does not break ties.
    RankByTime,
    /// Raft messages are exchanged only with members of the current configuration.
    MembersOnly,
    /// A merge does not learn which servers have restarted.
    RestartsUnseen,
}

/// A mutation of the membership core or of the code around it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnyMutant {
    /// A mutation of the core.
    Core(Mutant),
    #[doc(hidden)]
    World(WorldMutantId),
}

/// A mutation of the shell or of `apply`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct WorldMutantId(pub(crate) WorldMutant);

const CORE: [(&str, Mutant); 17] = [
    ("leave-any", Mutant::LeaveAny),
    ("lines-once", Mutant::LinesOnce),
    ("no-order", Mutant::NoOrder),
    ("dissolve-settled", Mutant::DissolveEnabled),
    ("settle-deaf", Mutant::EnableDeaf),
    ("settle-unheard", Mutant::EnableUnheard),
    ("settle-unread", Mutant::EnableUnread),
    ("found-beside-group", Mutant::BootstrapBesideCluster),
    ("left-unread", Mutant::LeftUnread),
    ("gone-by-silence", Mutant::GoneBySilence),
    ("refound-deaf", Mutant::RebuildDeaf),
    ("no-refound", Mutant::NoRebuild),
    ("never-leave", Mutant::NeverLeave),
    ("yields-in-vain", Mutant::YieldsInVain),
    ("never-stuck", Mutant::NeverStuck),
    ("own-reports-only", Mutant::OwnReportsOnly),
    ("trust-hellos", Mutant::TrustHellos),
];

const WORLD: [(&str, WorldMutant); 8] = [
    ("raft-id-again", WorldMutant::RaftIdAgain),
    ("import-moves", WorldMutant::ImportMoves),
    ("refound-drops-tail", WorldMutant::RebuildDropsTail),
    ("act-unsettled", WorldMutant::ActWhileDisabled),
    ("dissolve-applied", WorldMutant::DissolveApplied),
    ("ranks-tie", WorldMutant::RanksTie),
    ("rank-by-time", WorldMutant::RankByTime),
    ("members-only", WorldMutant::MembersOnly),
];

impl AnyMutant {
    /// A merge does not learn which servers have restarted. [`crate::evictions::Script::PowerCut`] detects it.
    pub const RESTARTS_UNSEEN: Self = Self::World(WorldMutantId(WorldMutant::RestartsUnseen));
    /// All mutations, with their names.
    pub fn all() -> impl Iterator<Item = (&'static str, Self)> {
        let core = CORE.iter().map(|(name, mutant)| (*name, Self::Core(*mutant)));
        let world = WORLD
            .iter()
            .map(|(name, mutant)| (*name, Self::World(WorldMutantId(*mutant))));
        core.chain(world)
    }

    /// Looks up a mutation by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::all()
            .find(|(known, _)| *known == name)
            .map(|(_, mutant)| mutant)
    }

    /// The scenario that must fail with this mutation.
    ///
    /// # Errors
    /// The file is missing or malformed.
    pub fn script(name: &str) -> Result<crate::Script, String> {
        let path = format!("{}/../scripts/members/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(&path).map_err(|error| error.to_string());
        text.and_then(|text| text.parse())
            .map_err(|why| format!("{path}: {why}"))
    }

    pub(crate) fn world(self) -> Option<WorldMutant> {
        match self {
            Self::Core(_) => None,
            Self::World(WorldMutantId(mutant)) => Some(mutant),
        }
    }

    pub(crate) fn core(self) -> Option<Mutant> {
        match self {
            Self::Core(mutant) => Some(mutant),
            Self::World(WorldMutantId(WorldMutant::RanksTie | WorldMutant::RankByTime)) => {
                Some(Mutant::RankAlone)
            }
            Self::World(_) => None,
        }
    }
}

fn apply_entry(state: &mut State, index: u64, payload: &Payload) -> Option<Outcome> {
    match payload {
        Payload::Blank => {
            state.last_applied = index;
            None
        }
        Payload::Config(votes) => {
            state.last_applied = index;
            apply_raft_config(state, &votes.voters(), &votes.learners);
            None
        }
        Payload::Base(base) => {
            *state = State::clone(base);
            state.last_applied = index;
            None
        }
        Payload::Command(command) => Some(commit::apply(state, index, command).0),
    }
}

/// [`apply_entry`] with an optional mutation.
pub(crate) fn apply(
    state: &mut State,
    index: u64,
    payload: &Payload,
    mutant: Option<WorldMutant>,
) -> Option<Outcome> {
    let command = match payload {
        Payload::Command(command) => Some(command),
        _ => None,
    };
    let blinded = matches!(
        (mutant, command),
        (
            Some(WorldMutant::ImportMoves),
            Some(Command::Import(_) | Command::CorrectAddress { .. })
        ) | (Some(WorldMutant::DissolveApplied), Some(Command::Dissolve { .. }))
    );
    if !blinded {
        return apply_entry(state, index, payload);
    }
    let enabled = std::mem::take(&mut Arc::make_mut(&mut state.membership).enabled);
    let outcome = apply_entry(state, index, payload);
    Arc::make_mut(&mut state.membership).enabled = enabled;
    outcome
}
