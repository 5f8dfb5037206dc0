//! Runs the failover simulation, and checks its invariants, detection of mutations, and determinism.

use simulator::data::{DataMutant, Durability, InvariantKind, Options, detect_in_known_case, run, run_many};

#[test]
fn the_write_fence_and_a_trusted_aof_break_no_invariant() {
    for durability in [Durability::Async, Durability::Sync] {
        let options = Options {
            durability,
            has_safeguard: true,
            ..Options::default()
        };
        assert_eq!(run_many(1..101, 1, &options).failures, []);
    }
}

#[test]
fn slow_links_and_disks_break_no_invariant() {
    for durability in [Durability::Async, Durability::Sync] {
        let options = Options {
            durability,
            ..Options::default()
        };
        let sum = run_many(simulator::SLOW_SEEDS..simulator::SLOW_SEEDS + 80, 1, &options);
        assert_eq!(sum.failures, []);
    }
}

/// In these histories, one sentinel wrongly reports that the master's writes reach no replica. A script cannot delay its probes so.
#[test]
fn a_receiving_replica_refutes_that_the_master_is_cut_off() {
    let options = Options {
        durability: Durability::Sync,
        ..Options::default()
    };
    for seed in [4_461, 4_934, 11_499, 12_126] {
        assert_eq!(run(seed, &[], &options).failures, []);
    }
}

#[test]
fn every_mutation_is_detected() {
    let mut unnoticed = Vec::new();
    for (name, mutant) in DataMutant::all() {
        match detect_in_known_case(mutant) {
            Some((median, _)) => println!("{name:22} in {median} variations on the median"),
            None => unnoticed.push(name),
        }
    }
    assert!(unnoticed.is_empty(), "{unnoticed:?}");
}

#[test]
fn histories_are_deterministic() {
    let all = Options::default();
    for seed in 1..30 {
        let (one, other) = (run(seed, &[], &all), run(seed, &[], &all));
        assert_eq!((one.digest, one.failures), (other.digest, other.failures));
    }
}

#[test]
fn sync_keeps_the_confirmed_writes_that_async_loses() {
    let under = |durability| Options {
        durability,
        ..Options::default()
    };
    let sync = run_many(1..101, 1, &under(Durability::Sync));
    assert_eq!(sync.failures, []);
    let control = run_many(1..101, 1, &under(Durability::Control));
    assert!(control.broken.contains_key(&InvariantKind::Confirmed));
}
