//! Runs the task that drives the core's `ScriptQueue`, and spawns, kills and reaps the script processes.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;
use sentinel_core::clients::scripts::{JobId, ScriptEffect, ScriptInput, ScriptQueue, StartFailure};
use tokio::signal::unix::Signal;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::clock::SharedClock;
use crate::pubsub::Hub;
use crate::service::title;
use crate::views::view::NodeView;

/// The result of spawning a job's process.
type Start = (JobId, io::Result<Child>);

pub(super) struct Runner {
    queue: ScriptQueue,
    effects: Vec<ScriptEffect>,
    starting: JoinSet<Start>,
    children: BTreeMap<JobId, Child>,
    dir: Arc<Path>,
    view: Arc<NodeView>,
    hub: Hub,
    clock: SharedClock,
}

impl Runner {
    pub(super) fn new(dir: PathBuf, view: Arc<NodeView>, hub: Hub, clock: SharedClock) -> Self {
        Self {
            queue: ScriptQueue::new(),
            effects: Vec::new(),
            starting: JoinSet::new(),
            children: BTreeMap::new(),
            dir: dir.into(),
            view,
            hub,
            clock,
        }
    }

    /// `ended` receives `SIGCHLD`. As in Redis Sentinel, running scripts are not killed at shutdown.
    pub(super) async fn run(mut self, mut jobs: mpsc::UnboundedReceiver<Arc<[String]>>, mut ended: Signal) {
        let mut tuned = self.view.tuning.changes();
        loop {
            let due = self.queue.poll_timeout();
            let pause = due.map(|at| Duration::from_millis(at.ms_since(self.clock.mono())));
            tokio::select! {
                job = jobs.recv() => match job {
                    Some(argv) => self.step(ScriptInput::Schedule(argv)),
                    None => return,
                },
                Some(start) = self.starting.join_next() => {
                    // An error means that the spawn was cancelled because the runtime is shutting down.
                    if let Ok((job, started)) = start {
                        self.started(job, started);
                    }
                }
                _ = ended.recv() => {}
                Ok(()) = tuned.changed() => self.step(ScriptInput::Times(self.view.tuning.scripts())),
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {
                    self.step(ScriptInput::Tick);
                }
            }
            // Reap on every wake-up: a child's SIGCHLD may arrive before it is in `children`.
            self.reap();
            if jobs.is_empty() {
                let jobs = self.queue.jobs().cloned().collect();
                self.view.scripts.store(Arc::new(jobs));
            }
        }
    }

    fn step(&mut self, input: ScriptInput) {
        let now = self.clock.mono();
        self.queue.step(now, input, &mut self.effects);
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                ScriptEffect::Start { job, argv } => {
                    let dir = Arc::clone(&self.dir);
                    // Spawning reads the executable, so it can block on a slow file system.
                    self.starting.spawn_blocking(move || (job, spawn(&dir, &argv)));
                }
                ScriptEffect::Kill(job) => {
                    if let Some(Err(error)) = self.children.get_mut(&job).map(Child::kill) {
                        tracing::warn!("cannot kill a script that timed out: {error}");
                    }
                }
                ScriptEffect::Event(event) => self.hub.publish(event),
            }
        }
    }

    fn started(&mut self, job: JobId, started: io::Result<Child>) {
        match started {
            Ok(child) => {
                let pid = child.id();
                self.children.insert(job, child);
                self.step(ScriptInput::Started { job, pid });
            }
            Err(error) => self.step(ScriptInput::NotStarted {
                job,
                why: failure(&error),
            }),
        }
    }

    fn reap(&mut self) {
        let mut ended = Vec::new();
        self.children.retain(|job, child| match child.try_wait() {
            Ok(None) => true,
            Ok(Some(status)) => {
                ended.push((*job, status));
                false
            }
            Err(error) => {
                tracing::warn!("cannot read a script's exit status: {error}");
                ended.push((*job, ExitStatus::default()));
                false
            }
        });
        for (job, status) in ended {
            self.step(ScriptInput::Ended {
                job,
                exit_status: status.code().unwrap_or(0),
                signal: status.signal().unwrap_or(0),
            });
        }
    }
}

/// Executes the file directly, without a shell or a `PATH` search. The child inherits only descriptors 0 to 2, because the
/// standard library and tokio open all others with close-on-exec.
fn spawn(dir: &Path, argv: &[String]) -> io::Result<Child> {
    let (path, arguments) = argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    Command::new(dir.join(path))
        .arg0(path)
        .args(arguments)
        .current_dir(dir)
        .env_remove(crate::service::background::CHILD_ENV)
        .env_remove(title::TITLE_SET_ENV)
        .spawn()
}

fn failure(error: &io::Error) -> StartFailure {
    match Errno::from_io_error(error) {
        Some(Errno::AGAIN | Errno::NOMEM | Errno::MFILE | Errno::NFILE) => StartFailure::Fork,
        _ => StartFailure::Exec,
    }
}
