//! Queues notification and client-reconfig scripts, and decides when each is started, retried or abandoned.
//!
//! ```text
//! Schedule --> waiting --Start--> starting --Started--> running --Ended 0, or >= 2--> gone
//!                ^                    |                    |
//!                +--- retry delay <---+-- no process ------+-- Ended 1, or by a signal (10 runs in all)
//! ```
//!
//! Invariants:
//! - at most [`MAX_RUNNING`] are starting or running; the oldest one that may start is started first;
//! - at most [`MAX_QUEUE`] are queued; a further job silently displaces the oldest one that is not running;
//! - only [`ScriptInput::Ended`] ends a run; a script that times out is killed, and counts as running until it exits.
//!
//! Scripts run in parallel, so only their starts are ordered. The queue is lost when the process ends.
//!
//! References: sentinel.c `sentinelScheduleScriptExecution`, `sentinelRunPendingScripts`,
//! `sentinelCollectTerminatedScripts`, `sentinelKillTimedoutScripts`, `sentinelPendingScriptsCommand`. Deviations:
//! a failed `fork` is tried again after the retry delay and at most 10 times (Sentinel: every 100 ms, for ever), and
//! `-script-timeout` comes once a run (Sentinel: every 100 ms until the process is gone).

mod queue;
#[cfg(test)]
mod tests;
mod types;

pub use queue::ScriptQueue;
pub use types::{
    FIRST_RETRY_DELAY_MS, JobId, MAX_QUEUE, MAX_RUN_MS, MAX_RUNNING, MAX_RUNS, ScriptEffect, ScriptInput,
    ScriptJob, ScriptPhase, ScriptTimes, StartFailure,
};
