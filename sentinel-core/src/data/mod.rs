//! What may be done to data: every order that replaces a data set, and every return of a master, is judged here by what it
//! does to the data that the group's servers hold (docs/DATA.md says the same in an operator's words).
//!
//! ```text
//! what servers show (INFO) + what the log remembers of them
//!        |
//!        v
//! standing of each server        server.rs    sound position, kin, blank, foreign, unread
//! relation of two of them        relation.rs  streaming, contains, ahead, diverged, kin, ...
//!        |
//!        v
//! promote X                      promote.rs   }
//! M answers as another process   returned.rs  } total tables: the first row that matches counts
//! REPLICAOF X on Y               attach.rs    }
//! ```
//!
//! [`Room`] puts the facts of a group together and asks the tables. All of it is pure: no clock, no IO.
//!
//! Invariants
//!
//! * What a server of the group holds is given up only where it is contained in what replaces it, where a failover counted
//!   it as its loss, or where an operator named the server.
//! * Positions are `master_replid` and `master_repl_offset` of one process. `slave_repl_offset` is none: after a restart it says
//!   1, or what the process last read of another history.
//! * An ordinary crash is never held: the tables hold only where several servers of the group are gone at once.
//!
//! References: replication.c `replicationCron`, `shiftReplicationId`, `masterTryPartialResynchronization`; server.c
//! `loadDataFromDisk` (what becomes of the ids in a snapshot).

mod attach;
mod awaiting;
mod by_hand;
mod earlier;
mod gather;
mod given_up;
mod growth;
mod idle;
mod late;
mod later;
mod line;
mod lost;
mod promote;
mod rank;
mod record;
mod relation;
mod returned;
mod room;
mod serve_again;
mod server;

pub use attach::{AttachCase, AttachRow, Attachment, attach};
pub(crate) use gather::shown_line;
pub use given_up::{GivenUp, Truth};
pub use line::{Branch, Excess, Fork, Line, Position};
pub use promote::{PromoteCase, PromoteRow, Promotion, promote};
pub use record::Record;
pub(crate) use relation::are_pings;
pub use relation::{Relation, relation};
pub use returned::{MasterStands, Return, ReturnCase, ReturnRow, returned};
pub use room::Room;
pub(crate) use server::CLOCKS_APART_MS;
pub use server::{Blankness, ChangeMark, Memory, Server, Shown, Standing, Surroundings, standing};
