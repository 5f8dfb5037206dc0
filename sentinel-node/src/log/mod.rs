//! Writes the process log, by default in Redis's line format: `PID:X DD Mon YYYY HH:MM:SS.mmm L message`, in local time.
//!
//! ```text
//! tracing event -> [RedisLayer] (filter) -> bounded queue -> one writer thread (format) -> stdout or logfile
//!                                                                                    \-> syslog
//! ```
//!
//! - tracing has five levels, Redis four: `TRACE` is debug `.`, `DEBUG` verbose `-`, `INFO` notice `*`,
//!   `WARN` and `ERROR` warning `#`;
//! - a slow disk or a full pipe never blocks an actor: when the queue is full lines are dropped and counted,
//!   and the next line that fits says how many;
//! - the log file is reopened for each batch, as in Redis, so that it can be rotated by renaming it;
//! - messages from dependencies are prefixed with their target, and mostly hidden unless the level is `debug`.
//!
//! Call [`flush`] before exiting, or exit with [`exit`], so that queued lines are not lost.

mod format;
mod layer;
mod sink;
mod syslog;

pub use format::format_line;
pub use layer::{RedisLayer, level, set_level};
pub use sink::{dropped_lines, exit, flush, init};
