//! Reads `sentinel.conf`, and rewrites it if `sentinel rewrite-config` allows (docs/reference/CONFIGURATION.md).
//!
//! Each submodule imports only those listed before it:
//!
//! * `values` defines the configuration types and validates single directives.
//! * `reading` applies server directives in file order (the last one wins), then `sentinel` lines: global, `monitor`, the rest.
//! * `seeding` turns the per-master lines into commands for the Raft log.
//! * `rewriting` merges the applied state into the file's text, and writes the result only if it parses.
//!
//! [`parse`] does no IO itself: it takes the text, and an [`Includes`] that resolves `include` lines. [`load`] and
//! [`rewritten`] read files. `sentinel` lines may come in any order, as in sentinel.c `loadSentinelConfigFromQueue`.
//!
//! Unlike in Redis Sentinel, `dir` does not call `chdir`. Relative paths are resolved against it instead, so that several
//! nodes can run in one process.

mod reading;
mod rewriting;
mod seeding;
#[cfg(test)]
mod tests;
mod values;

pub(crate) use reading::advice::advice;
pub use reading::load::{REDIS_VERSION, load, report};
pub(crate) use reading::load::{decode_or_recover, is_executable, load_for_check, os_text};
pub(crate) use reading::mistakes::likely_cause;
pub use reading::parse::parse;
pub use reading::text::{MAX_FILE_BYTES, decode, read_limited};
pub(crate) use reading::text::{first_line, read_file, read_password, read_text};
pub(crate) use rewriting::atomic_replace;
pub use rewriting::compose::{Rewritten, is_regenerated, is_rewritten, rewritten, was_edited};
pub use rewriting::export::export;
pub use rewriting::replace::check_writable;
pub(crate) use rewriting::replace::{is_mount_point, replace};
pub use rewriting::wanted::LocalSettings;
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
pub use values::secret::Secret;
pub(crate) use values::secret::secret_lines;
pub use values::tls::{AuthClients, KeyPair, TlsConfig};
pub(crate) use values::types::ADMIN_PORT_OFFSET;
pub use values::types::{
    AdminConfig, BindAddress, Config, LogLevel, MasterConfig, ProcTitle, SentinelConfig, SetAsideLimits,
    StaleReads, Supervised,
};
