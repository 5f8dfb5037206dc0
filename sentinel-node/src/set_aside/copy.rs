//! Reads a tail or a snapshot from a paused server, as a replica would, and writes it to a file.

use bytes::BytesMut;
use sentinel_core::model::history::Position;
use sentinel_core::model::set_aside::{CopyResult, Failure, Reading, Saved, Tail};
use sentinel_proto::tail::{Filter, last_database};

use super::files::Files;
use crate::redis::link::LinkSettings;
use crate::redis::replication::Source;

/// Room for a `SELECT` that the stream does not have.
const SELECT_BYTES: u64 = 64;

/// Makes one copy, within `set-aside-timeout`. `on_begun` is called once the server has forked for a snapshot.
pub async fn copy(
    files: &Files,
    (settings, stem): (&LinkSettings, &str),
    reading: Reading,
    on_begun: impl FnOnce(),
) -> CopyResult {
    let work = async {
        let mut source = Source::connect(settings).await?;
        if source.has_no_persistence {
            return Err(
                Failure::NoPersistence.with("it keeps no data on disk, so the sentinels keep none of it")
            );
        }
        match reading {
            Reading::Tail {
                id,
                from,
                fork,
                end,
                only_database,
            } => {
                source.continue_from(&id, from).await?;
                let database = last_database(&source.read_all(fork.saturating_sub(from)).await?);
                tail(files, stem, source, (fork, end), database.or(only_database)).await
            }
            Reading::Snapshot => {
                source.begin_snapshot().await?;
                on_begun();
                snapshot(files, stem, source).await
            }
            Reading::Impossible(result) => Ok(result),
        }
    };
    let limit_ms = files.limits.timeout_ms;
    match tokio::time::timeout(std::time::Duration::from_millis(limit_ms), work).await {
        Ok(Ok(result) | Err(result)) => result,
        Err(_) => Failure::TimedOut.with(format!(
            "the copy took longer than set-aside-timeout, {limit_ms} ms"
        )),
    }
}

async fn tail(
    files: &Files,
    stem: &str,
    mut source: Source<'_>,
    (fork, end): (u64, Position),
    database: Option<u32>,
) -> Result<CopyResult, CopyResult> {
    let length = end.offset.saturating_sub(fork);
    let (mut left, mut file, mut filter) = (length, None, Filter::new(database));
    let (mut input, mut output) = (BytesMut::new(), BytesMut::new());
    let malformed = || Failure::Refused.with("its backlog does not hold whole commands after the fork");
    while left > 0 {
        source.read(&mut left, &mut input).await?;
        filter.push(&mut input, &mut output).map_err(|_| malformed())?;
        // Most tails have only pings, and need no file. A command that is larger than any copy must not fill the memory.
        let is_too_large = length.saturating_sub(left) > files.limits.max_bytes;
        if file.is_none() && (!output.is_empty() || is_too_large) {
            file = Some(
                files
                    .create(stem, true, length.saturating_add(SELECT_BYTES))
                    .await?,
            );
        }
        if let Some(file) = &mut file {
            file.write(&output.split()).await?;
        }
    }
    if !input.is_empty() || !filter.is_idle() {
        return Err(malformed());
    }
    let Some(file) = file else {
        return Ok(CopyResult::NothingLost);
    };
    Ok(CopyResult::Saved(Saved {
        bytes: file.finish().await?,
        tail: Some(Tail {
            end,
            writes: filter.writes,
            has_database: filter.has_database,
        }),
    }))
}

async fn snapshot(files: &Files, stem: &str, mut source: Source<'_>) -> Result<CopyResult, CopyResult> {
    let mut left = source.snapshot_length().await?;
    let (mut file, mut bytes) = (files.create(stem, false, left).await?, BytesMut::new());
    while left > 0 {
        source.read(&mut left, &mut bytes).await?;
        file.write(&bytes).await?;
        bytes.clear();
    }
    Ok(CopyResult::Saved(Saved {
        bytes: file.finish().await?,
        tail: None,
    }))
}
