//! Inputs and effects of the script queue, and its limits (sentinel.c `SENTINEL_SCRIPT_*`).

use std::sync::Arc;

use sentinel_proto::Event;

use crate::time::MonoTime;

/// The maximum number of jobs, including running ones (`SENTINEL_SCRIPT_MAX_QUEUE`).
pub const MAX_QUEUE: usize = 256;
/// The maximum number of jobs that run concurrently (`SENTINEL_SCRIPT_MAX_RUNNING`).
pub const MAX_RUNNING: usize = 16;
/// The maximum number of runs of one job, including the first (`SENTINEL_SCRIPT_MAX_RETRY`).
pub const MAX_RUNS: u32 = 10;
/// A run that takes longer, in milliseconds, is killed (`SENTINEL_SCRIPT_MAX_RUNTIME`).
pub const MAX_RUN_MS: u64 = 60_000;
/// Pause before the second run, in milliseconds; it doubles with each further run (`SENTINEL_SCRIPT_RETRY_DELAY`).
pub const FIRST_RETRY_DELAY_MS: u64 = 30_000;

/// The durations that `SENTINEL DEBUG` can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScriptTimes {
    /// `SCRIPT-MAX-RUNTIME`, in milliseconds.
    pub max_run_ms: u64,
    /// `SCRIPT-RETRY-DELAY`, in milliseconds.
    pub first_retry_delay_ms: u64,
}

impl Default for ScriptTimes {
    fn default() -> Self {
        Self {
            max_run_ms: MAX_RUN_MS,
            first_retry_delay_ms: FIRST_RETRY_DELAY_MS,
        }
    }
}

/// Identifies a job within this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct JobId(pub u64);

/// Why a script could not be started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartFailure {
    /// The system could not create a process. Reported as signal 99, and retried.
    Fork,
    /// The path cannot be executed: reported as exit status 2, not tried again.
    Exec,
}

/// An input to the script queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScriptInput {
    /// Queues a script, given as its path followed by its arguments.
    Schedule(Arc<[String]>),
    /// The job's process was spawned.
    Started {
        /// The job.
        job: JobId,
        /// The process ID.
        pid: u32,
    },
    /// The job's process could not be spawned.
    NotStarted {
        /// The job.
        job: JobId,
        /// The cause.
        why: StartFailure,
    },
    /// The process of a job ended.
    Ended {
        /// The job.
        job: JobId,
        /// `WEXITSTATUS`; 0 when a signal ended it.
        exit_status: i32,
        /// `WTERMSIG`; 0 when it exited.
        signal: i32,
    },
    /// Changes the durations. They apply to running jobs too, and to retries that are scheduled from now on.
    Times(ScriptTimes),
    /// Time passed.
    Tick,
}

/// An action that the caller must perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScriptEffect {
    /// Start a process; answered with `Started` or `NotStarted`.
    Start {
        /// The job.
        job: JobId,
        /// The path, then its arguments.
        argv: Arc<[String]>,
    },
    /// Send SIGKILL to the job's process.
    Kill(JobId),
    /// Publish an event.
    Event(Event),
}

/// The state of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptPhase {
    /// Waiting for its first run or a retry.
    Waiting {
        /// When it may be started.
        due: MonoTime,
    },
    /// The start was requested, and the process ID is not known yet.
    Starting {
        /// When it was started.
        since: MonoTime,
    },
    /// Running.
    Running {
        /// When it was started.
        since: MonoTime,
        /// The process ID.
        pid: u32,
        /// Whether it timed out and was sent SIGKILL.
        killed: bool,
    },
}

/// A job as `SENTINEL PENDING-SCRIPTS` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScriptJob {
    /// Its ID.
    pub id: JobId,
    /// The path, then its arguments.
    pub argv: Arc<[String]>,
    /// Its state.
    pub phase: ScriptPhase,
    /// Times it was started: `retry-num`.
    pub runs: u32,
}

impl ScriptJob {
    /// Whether the job counts towards [`MAX_RUNNING`].
    #[must_use]
    pub fn is_running(&self) -> bool {
        !matches!(self.phase, ScriptPhase::Waiting { .. })
    }

    /// Its process ID, or 0 if it has no process.
    #[must_use]
    pub fn pid(&self) -> u32 {
        match self.phase {
            ScriptPhase::Running { pid, .. } => pid,
            ScriptPhase::Waiting { .. } | ScriptPhase::Starting { .. } => 0,
        }
    }

    /// The path of the script.
    #[must_use]
    pub fn path(&self) -> &str {
        self.argv.first().map_or("", String::as_str)
    }
}
