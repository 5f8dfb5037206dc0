//! Restarts the engine from its files after a failed write, as soon as the disk works again.
//!
//! redb refuses everything after an IO error, and so does openraft. Nothing was acknowledged after the error, so to the other
//! sentinels this is the same as a restart of the process. Files that turn out to be damaged are set aside, as at a start.

use std::sync::{Arc, Weak};

use tokio::sync::watch;

use crate::deadlines::RESTART_INTERVAL;
use crate::engine::{Announce, ClusterEngine, Engine, Running, Stores};
use crate::error::{ExchangeError, OpenError};
use crate::exchange::with_dir;
use crate::handle::{Shared, open_files, start_unjoined};
use crate::identity::DataDir;
use crate::layout;
use crate::status::RaftStatus;

/// Runs until the store is shut down.
pub(crate) async fn after_failures(shared: Weak<Shared>, mut status: watch::Receiver<RaftStatus>) {
    let mut reported = None;
    while status.wait_for(|status| status.failed.is_some()).await.is_ok() {
        tokio::time::sleep(RESTART_INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        let mut slot = shared.dir.lock().await;
        match restart(&shared, &mut slot).await {
            Ok(()) => reported = None,
            Err(ExchangeError::ShutDown) => return,
            Err(error) => {
                let error = match error {
                    ExchangeError::Store(error) => error.to_string(),
                    other => other.to_string(),
                };
                if reported.as_ref() != Some(&error) {
                    tracing::warn!(%error, "raft: cannot restart the engine yet");
                }
                reported = Some(error);
            }
        }
    }
}

async fn restart(shared: &Shared, slot: &mut Option<DataDir>) -> Result<(), ExchangeError> {
    let before: Arc<Running> = shared.running.load_full();
    match &before.engine {
        _ if slot.is_none() => return Err(ExchangeError::ShutDown),
        // The failed engine stays installed until the restart succeeds, because its status still describes the log.
        Engine::Cluster(engine) if engine.observer.status().failed.is_some() => engine.stop().await,
        Engine::Stopped(..) => {}
        // An unjoined engine needs no restart, because each of its writes is independent.
        Engine::Unjoined(_) | Engine::Cluster(_) => return Ok(()),
    }
    let base = Arc::clone(&shared.unjoined_base);
    let opened = with_dir(slot, move |dir| {
        let base = layout::decode(&base).map_err(|e| OpenError::undecodable(&dir.unjoined_file(), &e))?;
        match dir.reopen().and_then(|()| open_files(dir, &base)) {
            Err(OpenError::Corrupt { path, reason }) => {
                dir.repair(&path, &reason).and_then(|()| open_files(dir, &base))
            }
            opened => opened,
        }
    });
    let (settings, stores): (_, Option<Stores>) = opened.await?;
    let dir = slot.as_ref().ok_or(ExchangeError::ShutDown)?;
    let (context, generation) = (&shared.context, dir.generation().clone());
    // Outside a change of cluster, the node already knows the state. After a failed change, the state may be new to it.
    let announce = match generation == before.generation && !matches!(before.engine, Engine::Stopped(..)) {
        true => Announce::Replayed,
        false => Announce::Changes,
    };
    let engine = match stores {
        Some(stores) => Engine::Cluster(
            ClusterEngine::start(context, &generation, stores, before.state(), announce).await?,
        ),
        // `true` sends the settings to the node as a change.
        None => Engine::Unjoined(start_unjoined(context, dir, settings, true).await),
    };
    shared.put_running(generation, engine);
    Ok(())
}
