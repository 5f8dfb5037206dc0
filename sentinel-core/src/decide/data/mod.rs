//! The data safety rules: do what Redis Sentinel does, unless there is evidence that it would destroy data.
//!
//! A [`GroupView`] joins what the servers report with what the Raft log remembers. One comparison,
//! [`GroupView::loss`], says what overwriting one server with another would cost. Six rules depart from Sentinel:
//!
//! | Rule | Evidence | Action | File |
//! |---|---|---|---|
//! | 1 | The master restarted empty or older, and a candidate has more | Fail over at once | `restart.rs` |
//! | 2 | No candidate stayed in sync, and a server that may have more is unreachable | Wait up to `data-grace` | `selection.rs` |
//! | 3 | A candidate is empty and another has data | Do not promote it | `selection.rs` |
//! | 4 | A server has data that no failover wrote off | Protect it until `ACCEPT-LOSS` | `protection.rs` |
//! | 5 | A server is unrelated to the group | Send it nothing | `unrelated.rs` |
//! | 6 | The master is silent, but replicas still receive from it | Do not fail over | `witness.rs` |
//!
//! `early.rs` says when a crashed master may be replaced before `down-after-milliseconds`.
//! `set_aside.rs` says which servers are copied before they are overwritten.
//! `gate.rs` constructs every `REPLICAOF`. `recording.rs` says what the Raft log must remember for the rules to work.
//! Under `durability sync`, `sync.rs` replaces rules 1 to 4, and `best_copy.rs` chooses for `ACCEPT-LOSS`.
//! `data-grace 0` turns rules 1 to 4 off. `INFO` cannot settle every case: `docs/reference/LIMITS.md` lists the limits.

mod best_copy;
pub(crate) mod early;
pub(crate) mod gate;
mod in_sync;
pub(crate) mod lag;
pub(crate) mod protection;
pub(crate) mod recording;
pub(crate) mod restart;
pub(crate) mod selection;
pub(crate) mod set_aside;
pub(crate) mod sync;
pub(crate) mod unrelated;
mod view;
pub(crate) mod witness;

pub use early::CrashDelay;
pub(crate) use view::RedisSentinel;
pub use view::{GroupView, Loss};

#[cfg(test)]
mod tests;
