//! Everything that this node knows of the watched groups, and does about them: one owner, one copy of the facts.
//!
//! ```text
//! monitors, peers, log, answers --GroupsInput--> GroupsCore --GroupsEffect--> peers, log, Redis, clients
//!                                                  |
//!                                for each group that the input names, or that is due:
//!                                  judge    crate::quorum     opinion, ODOWN, what is to be in the log
//!                                  execute  crate::failover   open plan, repairs
//! ```
//!
//! * A step looks at the groups that its input names and at those that are due; what repeats itself is stored, and its group is
//!   looked at when its turn comes. So an event costs the same with one group and with a thousand.
//! * In TILT nothing is judged anew and nothing is executed.
//! * Each group has two proposals on their way at most: what is recorded never holds up a failover.
//!
//! References: sentinel.c `sentinelHandleRedisInstance`, which walks all instances ten times a second.

mod adopt;
mod agenda;
pub(crate) mod attention;
mod away;
pub(crate) mod choice;
mod chronicle;
mod core;
mod gathered;
pub(crate) mod proposing;
mod refresh;
mod tilt;
mod types;

pub use self::core::GroupsCore;
pub use chronicle::Chronicle;
pub use proposing::Proposer;
pub use tilt::TiltTimes;
pub use types::{Executing, GroupSoft, GroupsEffect, GroupsInput, Times};
