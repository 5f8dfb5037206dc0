//! Deliberate faults in the membership rules (docs/dev/MEMBERSHIP.md), each of which the simulator must detect. They can be activated
//! only with the `mutants` feature.

/// A mutation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutant {
    /// A member leaves any cluster that has no Raft leader for a while, even one that has enabled failover.
    LeaveAny,
    /// The file is imported once per node instead of once per cluster.
    LinesOnce,
    /// Every cluster yields to every other.
    NoOrder,
    /// The cluster ID does not break a tie in rank.
    RankAlone,
    /// A cluster dissolves even after it has enabled failover.
    DissolveEnabled,
    /// `EnableFailover` ignores other clusters and unjoined nodes.
    EnableDeaf,
    /// `EnableFailover` does not wait for the members' files.
    EnableUnread,
    /// A member counts for a master without receiving its own hellos.
    EnableUnheard,
    /// A node bootstraps although it hears of a cluster.
    BootstrapBesideCluster,
    /// Statements that a member has left are ignored.
    LeftUnread,
    /// A silent member is gone even if no other key answers at its address.
    GoneBySilence,
    /// R10 rebuilds even if the other voter's hellos could not have been received.
    RebuildDeaf,
    /// R10 never rebuilds.
    NoRebuild,
    /// A half-formed cluster is never left.
    NeverLeave,
    /// A half-formed cluster is not left while its majority is connected.
    NeverStuck,
    /// A cluster dissolves for one that none of its members could join.
    YieldsInVain,
    /// The Raft leader ignores what other members report.
    OwnReportsOnly,
    /// Automatic recovery runs under `durability sync`.
    RecoverUnderSync,
    /// Automatic recovery ignores the hellos of unreachable members.
    RecoverDeaf,
    /// Automatic recovery needs no supporters.
    RecoverAlone,
    /// Members leave a working cluster for its automatic successor.
    SuccessorDisplaces,
    /// Branches of a cluster never merge.
    BranchesStay,
    /// A departed sentinel does not hand over its state.
    NoMerge,
    /// The cluster that remains goes on acting before a merge.
    MergeWithoutHold,
    /// A merge does not raise the config epoch of a master that stays.
    MergeKeepsEpoch,
    /// A merge does not protect the other master.
    MergeUnprotected,
    /// A hello earns trust although there is a secret.
    TrustHellos,
}

/// The active mutation.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Mutants {
    #[cfg(feature = "mutants")]
    set: Option<Mutant>,
}

impl Mutants {
    #[cfg(feature = "mutants")]
    pub(super) fn set(&mut self, mutant: Mutant) {
        self.set = Some(mutant);
    }

    #[cfg(feature = "mutants")]
    pub(super) fn has(self, mutant: Mutant) -> bool {
        self.set == Some(mutant)
    }

    #[cfg(not(feature = "mutants"))]
    #[allow(clippy::unused_self, reason = "the same signature as with the feature")]
    pub(super) fn has(self, _: Mutant) -> bool {
        false
    }
}
