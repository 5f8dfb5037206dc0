//! How far a planned failover has got in taking writes away from the old master.

use sentinel_proto::HostPort;
use smol_str::SmolStr;

use crate::time::MonoTime;

/// How far the revocation is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Revoke {
    /// Writes are not held back.
    #[default]
    Idle,
    /// The server has no such command, or denies it to us.
    NoPause,
    /// It does not say where its stream ends, or is parked: nothing can be compared.
    Blind,
    /// They are, or the master is a replica already.
    Paused(Pause),
}

/// Writes are held back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pause {
    /// When it was asked for: the server began later.
    pub(crate) sent: MonoTime,
    /// When that was answered: the server had begun by then.
    pub(crate) answered: MonoTime,
    /// For how long.
    pub(crate) ms: u64,
    /// Where the master's stream ends.
    pub(crate) offset: u64,
    /// Id of that stream; `None` = not said.
    pub(crate) replid: Option<SmolStr>,
    /// The master's write counter.
    pub(crate) mark: Option<crate::instance::ChangeMark>,
    /// The replica that was seen to have all of it.
    pub(crate) equal: Option<HostPort>,
}

/// How far the hand-over is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handover {
    /// Nothing was sent in this plan.
    Idle,
    /// Something may have been sent: ask the master. `refused`: it answered with an error.
    Look { refused: bool },
    /// The master is at it since then; `offset` is where its stream ended with writes paused, `None` = not known.
    Accepted {
        since: MonoTime,
        offset: Option<u64>,
        /// The replica has that offset.
        reached: bool,
        /// When the master is to be asked again.
        look_at: MonoTime,
        /// What its place says of itself.
        claim: Claim,
    },
    /// The master is a replica and hands nothing over any more: the chosen one must be a master, or become one.
    Handed { since: MonoTime },
    /// It did not work out: writes are to be resumed.
    Resume,
    /// They are: the plan is to be closed.
    Undone,
    /// The master is gone: the chosen replica is promoted by this node.
    Over,
}

/// Whether who answers for the replica is a master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    None,
    /// It says so: it is asked where its data comes from.
    Made,
    /// From somewhere else: it is another process.
    False,
}
