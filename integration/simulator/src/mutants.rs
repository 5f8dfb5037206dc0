//! Rules put out of force, one at a time: each must be noticed, else the simulator proves nothing.

use std::sync::Arc;

use sentinel_core::commit::{self, Command, Outcome, State, configured};
use sentinel_core::membership::Mutant;

use super::raft_log::Payload;

/// Rules that the shell, or `apply`, keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WorldMutant {
    /// Who leaves a group, or loses its disk, keeps its raft id.
    RaftIdAgain,
    /// A newcomer's file moves the address of a name that is settled.
    ImportMoves,
    /// A group that is made anew begins with what was known to be committed.
    RebuildDropsTail,
    /// The raft_leader acts without Settle.
    ActWhileDisabled,
    /// Dissolve is applied after Settle.
    DissolveApplied,
    /// Ranks are drawn from two numbers, and the gid does not decide.
    RanksTie,
    /// The rank is the second of the founding, and the gid does not decide.
    RankByTime,
    /// Only members of the configuration in use may speak.
    MembersOnly,
}

/// Any of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnyMutant {
    /// A rule of the core.
    Core(Mutant),
    #[doc(hidden)]
    World(WorldMutantId),
}

/// A rule of the shell or of `apply`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct WorldMutantId(pub(crate) WorldMutant);

const CORE: [(&str, Mutant); 16] = [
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
    /// All, with their names.
    pub fn all() -> impl Iterator<Item = (&'static str, Self)> {
        let core = CORE.iter().map(|(name, mutant)| (*name, Self::Core(*mutant)));
        let world = WORLD
            .iter()
            .map(|(name, mutant)| (*name, Self::World(WorldMutantId(*mutant))));
        core.chain(world)
    }

    /// By its name.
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

/// Applies an entry.
fn apply_entry(state: &mut State, index: u64, payload: &Payload) -> Option<Outcome> {
    match payload {
        Payload::Blank => {
            state.last_applied = index;
            None
        }
        Payload::Votes(votes) => {
            state.last_applied = index;
            configured(state, &votes.voters(), &votes.learners);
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

/// [`apply_entry`] with a rule out of force.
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
            Some(Command::Import { .. } | Command::Claim { .. })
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
