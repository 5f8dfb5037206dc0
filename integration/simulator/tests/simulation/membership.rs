//! Runs the membership simulation, and checks its invariants, detection of mutations, and determinism.
//!
//! Automatic recovery replaces a cluster with a successor. If both still run, they are branches, and the one without precedence
//! suspends its failovers for the other, its rival. `sim --seed N --trace` prints the history of a seed.

use simulator::{AnyMutant, run, run_many};

#[test]
fn clusters_form_on_slow_links_and_disks() {
    let sum = run_many(simulator::SLOW_SEEDS..simulator::SLOW_SEEDS + 40, 1, None);
    assert_eq!(sum.failures, []);
}

#[test]
fn every_mutation_fails_its_script() {
    for (name, mutant) in AnyMutant::all() {
        let script = AnyMutant::script(name).unwrap();
        let (caught, _) = script.catches(mutant).expect(name);
        for variation in [1, 2, 3, caught] {
            assert_eq!(
                script.play(variation, None, false),
                None,
                "{name}, variation {variation}"
            );
        }
    }
}

#[test]
fn histories_are_deterministic() {
    for seed in 1..30 {
        assert_eq!(
            run(seed, &[], None, false).digest,
            run(seed, &[], None, false).digest
        );
    }
}

#[test]
fn routine_work_on_the_sentinels_ends_with_three_voters() {
    for seed in 1..=60 {
        if let Some(what) = simulator::upkeep::run(seed) {
            panic!("seed {seed}: {what}");
        }
    }
}

#[test]
fn evictions_end_in_one_cluster() {
    let first = simulator::evictions::EVICTION_SEEDS;
    let sum = simulator::run_many(first..first + 150, 1, None);
    assert_eq!(sum.failures, []);
    assert!(
        sum.coverage
            .iter()
            .any(|(what, count)| what == "automatic recovery" && count > 50)
    );
}

/// The first sentinels to merge cannot reach their master. The others name it to clients until a partition heals.
#[test]
fn a_sentinel_that_arrives_after_a_merge_has_its_master_protected() {
    assert_eq!(run_many(500_002_305..500_002_306, 1, None).failures, []);
}

/// A branch inherits a suspension, and the cluster that caused it is replaced by a successor too.
#[test]
fn a_suspended_branch_yields_to_the_successor_of_its_rival() {
    assert_eq!(run_many(500_016_680..500_016_681, 1, None).failures, []);
}

/// Each script has its number of automatic recoveries, and depends on the rule that its mutation disables.
#[test]
fn every_rule_of_automatic_recovery_is_needed() {
    use sentinel_core::membership::Mutant;
    use simulator::evictions::{Script, run};
    assert_eq!(run(Script::Eviction, 1, None), Ok(1));
    for (script, recoveries, mutant) in [
        (Script::EvictionUnderSync, 0, Mutant::RecoverUnderSync),
        (Script::Outage, 0, Mutant::RecoverAlone),
        (Script::Partition, 0, Mutant::RecoverDeaf),
        (Script::SplitAndReturn, 1, Mutant::SuccessorDisplaces),
        (Script::SplitAndReturn, 1, Mutant::BranchesStay),
    ] {
        for seed in 1..=3 {
            assert_eq!(run(script, seed, None), Ok(recoveries), "{script:?}, seed {seed}");
            let mutated = run(script, seed, Some(simulator::AnyMutant::Core(mutant)));
            assert_ne!(mutated, Ok(recoveries), "{script:?}, seed {seed}, {mutant:?}");
        }
    }
}

/// The seed decides which servers are on which side.
#[test]
fn every_rule_of_a_merge_is_needed() {
    use sentinel_core::membership::Mutant;
    use simulator::AnyMutant::Core;
    use simulator::evictions::{Script, run};
    let overwrites = "overwrote the unprotected master";
    for (script, mutant, complaint) in [
        (Script::Divergence, Core(Mutant::NoMerge), "in a merge"),
        (Script::Divergence, Core(Mutant::MergeUnprotected), overwrites),
        (
            Script::ThereAndBack,
            Core(Mutant::MergeKeepsEpoch),
            "the config epoch",
        ),
        // A branch without a Raft leader takes longer to leave than a repair waits.
        (Script::LateMerge, Core(Mutant::MergeWithoutHold), overwrites),
        (
            Script::PowerCut,
            AnyMutant::RESTARTS_UNSEEN,
            "a restarted master prevailed",
        ),
    ] {
        let errors = |mutant| (1..=12).filter_map(move |seed| run(script, seed, mutant).err());
        assert_eq!(errors(None).next(), None, "{script:?}");
        let mut mutated = errors(Some(mutant));
        assert!(mutated.any(|what| what.contains(complaint)), "{mutant:?}");
    }
}
