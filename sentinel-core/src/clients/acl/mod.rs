//! Access control lists decide which commands and channels a user may use. They follow `acl.c` of Redis 7.0.
//!
//! ```text
//! rules ("on >secret +@admin &+switch*") --User::apply--> User --User::check--> Ok | Denied
//!                                                          |
//!                                        describe: the canonical rules of ACL LIST
//! ```
//!
//! - A user has a root selector and any number of further ones; a request is allowed when one of them allows all of it.
//! - Rules name commands of this server only, as in Sentinel: `+get` is an unknown command here.
//! - Key patterns are parsed and listed, but have no effect, because no sentinel command takes keys.
//! - Passwords are stored only as SHA-256 hashes. The caller supplies the hash function ([`Policy`]).
//! - The size of a user is bounded ([`MAX_ENTRIES`]). Redis has no such bound.
//!
//! Canonical rules are computed as in Redis 7.0: the fewest categories that approximate the permissions, then single commands.
//! Commands that Redis 7.0 lacks do not affect the choice of categories.

mod commands;
mod describe;
mod file;
mod log;
mod rules;
mod selector;
#[cfg(test)]
mod tests;
mod user;
mod users;

pub use commands::{CATEGORIES, commands_in};
pub use file::load;
pub use log::{AclLog, Denial, LogEntry, Reason};
pub use rules::{RuleError, Unmatched, merge, parse_rules};
pub use selector::{Denied, KeyPattern, Selector};
pub use user::{Digest, Hash, Policy, User};
pub use users::{SetError, Users, is_valid_name};

/// The maximum number of patterns, passwords, first arguments or selectors in one user or selector.
pub const MAX_ENTRIES: usize = 1024;
