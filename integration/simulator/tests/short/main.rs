//! The simulator's part of `make test`: the golden transcripts, and 100 histories.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod transcripts;

use simulator::data::{self, Durability, Options};

#[test]
fn forty_histories_under_each_durability_break_no_invariant() {
    for durability in [Durability::Async, Durability::Sync] {
        let options = Options {
            durability,
            ..Options::default()
        };
        let sum = data::run_many(1..41, 1, &options);
        assert_eq!((sum.histories, sum.failures), (40, Vec::new()));
    }
}

#[test]
fn twenty_histories_of_members_break_no_invariant() {
    let sum = simulator::run_many(1..21, 1, None);
    assert_eq!((sum.histories, sum.failed), (20, 0), "{:?}", sum.failures);
}
