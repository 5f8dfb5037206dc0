//! Implements `sentinel rewrite-config`, which keeps `sentinel.conf` as Redis Sentinel would have written it.
//!
//! ```text
//! applied entries (status of the log) --+
//! SENTINEL CONFIG SET, FLUSHCONFIG -----+--> task --blocking thread--> config::rewritten --> file
//! ```
//!
//! - The file mirrors the applied state. No setting is read from it until the next start.
//! - Log entries never wait for the file. They are written in batches after a short pause, and not while a failover has yet to
//!   switch its master.
//! - Rewriting starts after `seeding` has imported the file, which until then may be newer than the log.
//! - Written lines are recorded in `seeding::StoredLines`, so that the next start does not take them for an operator's edit.
//! - If an operator edits such a line, rewriting stops until FLUSHCONFIG or the next start.
//!
//! References: sentinel.c `sentinelFlushConfig`; config.c `rewriteConfig`, `rewriteConfigOverwriteFile`.

use std::sync::Arc;
use std::time::Duration;

use raft_store::{LocalFacts, RaftHandle};
use sentinel_core::commit::{Phase, State};
use tokio::time::sleep;

use crate::acl::Acl;
use crate::changes::rewriter::{Request, Requests};
use crate::changes::seeding::StoredLines;
use crate::config::{
    Config, LocalSettings, Parameters, Rewritten, decode_or_recover, os_text, replace, rewritten, was_edited,
};
use crate::views::view::NodeView;

/// Entries that come in quick succession are written together.
const BATCH_DELAY: Duration = Duration::from_millis(250);
/// The interval between retries of a failed write.
const RETRY: Duration = Duration::from_secs(5);
/// A write fails if another program interrupts it more often than this.
const MAX_RESTARTS: u8 = 3;

/// The data from which the file is generated.
pub struct RewriteSource {
    /// The file as it was at start.
    pub(crate) config: Config,
    /// Provides the applied state. The view lags slightly, so a file generated from it could lack a newly imported master.
    pub(crate) raft: RaftHandle,
    /// This node's identity and scripts.
    pub(crate) view: Arc<NodeView>,
    pub(crate) acl: Acl,
    /// Returns the current values of the `SENTINEL CONFIG SET` parameters.
    pub(crate) parameters: Box<dyn Fn() -> Arc<Parameters> + Send + Sync>,
    /// The data directory's key-value store, which keeps a copy of the written lines.
    pub(crate) facts: LocalFacts,
}

enum Outcome {
    Saved,
    Unchanged,
    /// Not written, because that would overwrite an operator's edit.
    Edited,
    Failed(String),
}

/// The state that the task keeps between writes.
struct Writer {
    source: Arc<RewriteSource>,
    /// The file as this process last read or wrote it.
    last_text: Arc<str>,
    warned_of_edit: bool,
    /// The last write failed, so it is retried after `RETRY`.
    failed: bool,
}

impl RewriteSource {
    /// Runs until the process ends. Call it after the file has been imported.
    pub async fn run(self, requests: Requests) {
        let last_text = Arc::from(self.config.main_text.as_str());
        let mut writer = Writer {
            source: Arc::new(self),
            last_text,
            warned_of_edit: false,
            failed: false,
        };
        let mut requests = requests.0;
        let mut written = Arc::new(State::default());
        let mut status = writer.source.raft.watch();
        writer.write(false, false).await;
        loop {
            let retry = if writer.failed { RETRY } else { Duration::MAX };
            tokio::select! {
                request = requests.recv() => {
                    let Some(Request { force, done }) = request else {
                        return;
                    };
                    let saved = writer.write(force, true).await;
                    // The client may be gone.
                    let _ = done.send(saved);
                }
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    // A new master is written at once, because start scripts read it from the file.
                    let switched = status.wait_for(|_| has_switched(&writer.source.raft.state(), &written));
                    let _ = tokio::time::timeout(BATCH_DELAY, switched).await;
                    status.borrow_and_update();
                    let state = writer.source.raft.state();
                    // The status also changes for entries in flight, and for other nodes' progress.
                    if !Arc::ptr_eq(&state, &written) && !is_switching(&state) {
                        writer.write(false, false).await;
                        written = state;
                    }
                }
                () = sleep(retry) => {
                    writer.write(false, false).await;
                }
            }
        }
    }

    /// Writes the file, and returns its new text. Starts over up to `restarts` times if the file changes meanwhile.
    fn write(
        &self,
        last_text: &str,
        force: bool,
        is_explicit: bool,
        restarts: u8,
    ) -> (Outcome, Option<Rewritten>) {
        let path = &self.config.path;
        let on_disk = match std::fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return (Outcome::Failed(os_text(&error)), None),
        };
        let present = match decode_or_recover(&on_disk) {
            // Restore the last known text of a deleted or emptied file.
            Ok(text) if text.trim().is_empty() => last_text.to_owned(),
            Ok(text) => text,
            Err(why) => return (Outcome::Failed(why), None),
        };
        let remembered = StoredLines::new(&self.facts);
        let is_regenerated = || {
            remembered
                .operator_lines()
                .is_some_and(|lines| crate::config::is_regenerated(&self.config, last_text, &present, &lines))
        };
        if !force && was_edited(last_text, &present) && !is_regenerated() {
            return (Outcome::Edited, None);
        }
        let new = match self.text(&present) {
            Ok(new) => new,
            Err(why) => return (Outcome::Failed(why), None),
        };
        if new.text.as_bytes() == on_disk && !is_explicit {
            return (Outcome::Unchanged, Some(new));
        }
        let written = remembered
            .keep_operator_lines()
            .and_then(|()| remembered.store_pending(&new.seed_lines))
            .map(|()| replace(path, &on_disk, &new.text));
        if restarts > 0
            && matches!(&written, Ok(Err(error)) if error.kind() == std::io::ErrorKind::Interrupted)
        {
            remembered.discard_pending();
            return self.write(last_text, force, is_explicit, restarts - 1);
        }
        match written.and_then(|replaced| replaced.map_err(|error| os_text(&error))) {
            Ok(()) => {
                remembered.store(&new.seed_lines);
                (Outcome::Saved, Some(new))
            }
            Err(why) => {
                remembered.discard_pending();
                (Outcome::Failed(why), None)
            }
        }
    }

    fn text(&self, present: &str) -> Result<Rewritten, String> {
        let (config, view) = (&self.config, &self.view);
        let parameters = (self.parameters)();
        let users = self.acl.config_lines(config, parameters.requirepass.as_deref());
        let parameters = parameters.entries(crate::log::level());
        let own = LocalSettings {
            node: view.node(),
            myid: &view.myid,
            dir: &config.dir,
            port: config.port,
            protected_mode: config.protected_mode,
            loglevel: crate::log::level(),
            deny_scripts_reconfig: config.sentinel.deny_scripts_reconfig,
            parameters: &parameters,
            scripts: &view.script_paths.load(),
            users: users.as_deref(),
        };
        rewritten(config, present, &own, &self.raft.state())
    }
}

fn has_switched(state: &State, written: &State) -> bool {
    let mut changed = state.groups_changed_since(written);
    changed.any(|group| {
        written
            .groups
            .get(&group.name)
            .is_some_and(|before| before.address != group.address)
    })
}

/// Whether a failover has yet to switch its master. A rewrite must not compete with it for the disk.
fn is_switching(state: &State) -> bool {
    let open = state.groups.values().filter_map(|group| group.plan.as_deref());
    open.into_iter()
        .any(|plan| !matches!(plan.phase, Phase::Switched { .. }))
}

impl Writer {
    /// Returns false if the write failed. `force` overwrites an operator's edits. `is_explicit` marks a write from the request
    /// queue, which happens even if the text is unchanged.
    async fn write(&mut self, force: bool, is_explicit: bool) -> bool {
        let (source, last_text) = (Arc::clone(&self.source), Arc::clone(&self.last_text));
        let written =
            tokio::task::spawn_blocking(move || source.write(&last_text, force, is_explicit, MAX_RESTARTS))
                .await;
        let (outcome, new) = written.unwrap_or_else(|error| (Outcome::Failed(error.to_string()), None));
        if let Some(new) = new {
            self.last_text = Arc::from(new.text);
        }
        let failed_before = std::mem::replace(&mut self.failed, matches!(outcome, Outcome::Failed(_)));
        match outcome {
            Outcome::Saved => {
                self.warned_of_edit = false;
                tracing::info!("Sentinel new configuration saved on disk");
            }
            Outcome::Unchanged => {}
            Outcome::Edited if self.warned_of_edit => {}
            Outcome::Edited => {
                self.warned_of_edit = true;
                tracing::warn!(
                    "{} was edited while this sentinel was running: it is not rewritten until the next \
                     start or SENTINEL FLUSHCONFIG",
                    self.source.config.path.display()
                );
            }
            Outcome::Failed(why) => {
                // Do not repeat the warning on every retry.
                if is_explicit || !failed_before {
                    tracing::warn!(
                        "WARNING: Sentinel was not able to save the new configuration on disk!!!: {why}"
                    );
                }
                return false;
            }
        }
        true
    }
}
