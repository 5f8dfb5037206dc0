//! Short runs of both simulators, and the golden transcripts.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod data;
mod membership;
mod transcripts;
