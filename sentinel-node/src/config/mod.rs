//! `sentinel.conf`: input, and with `sentinel rewrite-config yes` also written (docs/reference/CONFIGURATION.md).
//!
//! ```text
//! text --lines--> words per line --plain--> server directives at once, in file order (last one wins)
//!                                \-sentinel--> queued, applied in three rounds: global, monitor, the rest
//!
//! present text + applied state --[wanted]--> wanted lines --[rewrite]--> new text --parse--> loads again, else not written
//! ```
//!
//! Four floors, each of which imports only those before it: `values`, `reading`, `seeding`, `rewriting`.
//!
//! Parsing is pure: [`parse`] gets the text and an [`Includes`] for `include` lines. Only [`load`] and
//! [`rewritten`] touch files. Order independence of `sentinel` lines is that of sentinel.c `loadSentinelConfigFromQueue`.
//!
//! Deviation from Sentinel: no `chdir` on `dir`; relative paths are resolved against it instead, so that several nodes
//! can live in one process.

mod reading;
mod rewriting;
mod seeding;
#[cfg(test)]
mod tests;
mod values;

pub(crate) use reading::advice::advice;
pub use reading::load::{REDIS_VERSION, load, report};
pub(crate) use reading::load::{is_executable, load_for_check, os_text, present_text};
pub(crate) use reading::mistakes::likely_cause;
pub use reading::parse::parse;
pub use reading::text::{MAX_FILE_BYTES, decode, read_limited};
pub(crate) use reading::text::{read_file, read_text};
pub(crate) use rewriting::atomic_replace;
pub use rewriting::compose::{Rewritten, is_regenerated, rewritten, was_edited};
pub use rewriting::export::export;
pub use rewriting::replace::check_writable;
pub(crate) use rewriting::replace::replace;
pub use rewriting::wanted::Own;
pub(crate) use seeding::{authorship, declared};
pub use seeding::{seed, settings};
pub use values::access::{AdminToken, Role};
pub use values::acl::{AclConfig, policy, sha256};
pub use values::ciphers;
pub use values::learned::Learned;
pub use values::limits::{BufferLimits, OutputLimit};
pub use values::lines::{ConfigError, Includes, NoIncludes};
pub use values::log::{LogFormat, LogStyle, LogTimestamps, SyslogConfig};
pub use values::parameters::Parameters;
pub(crate) use values::parameters::{Change, changes};
pub use values::scripts::{ScriptKind, ScriptPaths};
pub use values::tls::{AuthClients, KeyPair, TlsConfig};
pub use values::types::{
    AdminConfig, BindAddress, Config, LogLevel, MasterConfig, ProcTitle, SentinelConfig, StaleReads,
    Supervised,
};
