//! Runs each master's `notification-script` and `client-reconfig-script`.
//!
//! ```text
//! any event ----notify----> path of that master? --> queue (sentinel_core::clients::scripts) --> process, no shell
//! a new address -reconfigure->      the same                 |
//!                                                            +--> NodeView::scripts: PENDING-SCRIPTS, INFO
//! ```
//!
//! Invariants:
//! - unless `sentinel deny-scripts-reconfig no`, only paths in this node's own file are run, so an attacker who can
//!   write to the Raft log cannot run anything here;
//! - no caller waits for a script to start or finish: the queue has its own task, and processes are spawned on the pool
//!   for blocking work;
//! - a script gets the environment, stdin, stdout and stderr of this process, and no other descriptor.
//!
//! References: sentinel.c `sentinelEvent`, `sentinelCallClientReconfScript`. Unlike in Redis Sentinel, the failover leader
//! calls its client-reconfig script only once the new address is committed, right after the promotion.

mod calls;
mod runner;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;

use sentinel_proto::Event;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

pub use calls::{ClientReconfig, ReconfigSink, client_reconfigs};

use crate::clock::SharedClock;
use crate::config::ScriptKind;
use crate::pubsub::Hub;
use crate::views::view::NodeView;
use runner::Runner;

/// Handle of the queue; cheap to clone, usable from every thread.
#[derive(Debug, Clone)]
pub struct Scripts {
    /// Unbounded, because only this node's events feed it and the receiving task never blocks.
    jobs: mpsc::UnboundedSender<Arc<[String]>>,
    view: Arc<NodeView>,
    clock: SharedClock,
}

impl Scripts {
    /// Starts the task on the current tokio runtime; it ends when the last handle is dropped. Scripts run in `dir`, and
    /// relative paths are resolved against it.
    ///
    /// # Errors
    /// The `SIGCHLD` handler cannot be installed.
    pub fn start(dir: PathBuf, view: Arc<NodeView>, hub: Hub, clock: SharedClock) -> std::io::Result<Self> {
        let (jobs, queue) = mpsc::unbounded_channel();
        let ended = signal(SignalKind::child())?;
        tokio::spawn(Runner::new(dir, Arc::clone(&view), hub, Arc::clone(&clock)).run(queue, ended));
        Ok(Self { jobs, view, clock })
    }

    /// Queues the notification script of the event's master, if it has one and this kind of event triggers it.
    /// Expected events about a server in downtime are skipped.
    pub fn notify(&self, event: &Event) {
        if !event.calls_notification_script() {
            return;
        }
        let Some(master) = &event.master else {
            return;
        };
        let state = self.view.state.load();
        let group = state.groups.get(master);
        if group.is_some_and(|group| group.is_downtime_event(event, self.clock.wall())) {
            return;
        }
        let paths = self.view.script_paths.load();
        if let Some(path) = paths.path(ScriptKind::Notification, master, &state) {
            self.queue(vec![path, event.name.to_string(), event.payload.clone()]);
        }
    }

    /// Queues the client-reconfig script of the master, if there is one.
    pub fn reconfigure(&self, call: &ClientReconfig) {
        let paths = self.view.script_paths.load();
        let state = self.view.state.load();
        if let Some(path) = paths.path(ScriptKind::ClientReconfig, &call.master, &state) {
            self.queue(call.argv(path));
        }
    }

    fn queue(&self, argv: Vec<String>) {
        // Fails only while the runtime is being shut down.
        let _ = self.jobs.send(argv.into());
    }
}
