//! Shared code for the integration tests, the benchmarks and the demo. It runs real `redis-server` and sentinel processes on
//! free ports in temporary directories, polls them with deadlines, and kills them on drop.
//!
//! These environment variables control a run:
//!
//! | Variable | Meaning |
//! |---|---|
//! | `SENTINEL_PROGRAM` | The path of a `sentinel-node`, or `stock` for `redis-sentinel`. Default: the one built with the test |
//! | `REDIS_SERVER` | The data server. Default: `redis-server` |
//! | `SENTINEL_TEST_RUNS` | The repetition count of tests that repeat. Each has a small default |
//! | `SENTINEL_TEST_SOAK` | If set, use the full repetition counts (`make soak`) |
//! | `SENTINEL_TEST_LATENCY` | A file to which tests append the durations that they measure |
//! | `SENTINEL_TEST_SEED` | The only seed that a randomized test runs |
//! | `SENTINEL_TEST_ONLY` | The only case to run, in a test that has several concurrent cases |
//! | `SENTINEL_TEST_OLDER` | The commit in `target/releases` that `make upgrade-test` uses as an unsupported release. Default: 0.5.0 |
//! | `SENTINEL_TEST_BUILT` | If set, a test does not ask Cargo to bring `sentinel-node` up to date |
//! | `SENTINEL_TEST_KEEP` | If set, keep the directories of a run and print their paths |
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        reason = "a test fails by panicking"
    )
)]

pub mod bench;
pub mod harness;
pub mod parity;
