//! Stores this sentinel's votes for Redis Sentinels, so that it never votes twice in an epoch.

use raft_store::{LocalFacts, OpenError};
use sentinel_core::membership::Votes;

const KEY: &str = "votes";

/// Blocks on the disk.
///
/// # Errors
/// If the file is damaged or cannot be read.
pub fn load_votes(facts: &LocalFacts) -> anyhow::Result<Votes> {
    let stored = facts.get(KEY)?.map(|bytes| serde_json::from_slice(&bytes));
    Ok(stored.transpose()?.unwrap_or_default())
}

pub(super) async fn store(facts: LocalFacts, votes: &Votes) -> anyhow::Result<()> {
    let bytes = serde_json::to_vec(votes)?;
    let stored: Result<(), OpenError> = tokio::task::spawn_blocking(move || facts.put(KEY, &bytes)).await?;
    Ok(stored?)
}
