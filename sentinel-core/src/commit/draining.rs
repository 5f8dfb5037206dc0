//! Marks the servers that the `drain` command is preparing for shutdown, so that no other `drain` promotes one of them.
//!
//! A mark is not a downtime: every other failover may still promote that server.

use std::collections::BTreeMap;

use sentinel_proto::types::{HostPort, MasterName, WallTime};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::apply::group_mut;
use super::command::Rejection;
use super::state::State;

/// Records that one server process is draining.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainMark {
    /// The mark ends when the server restarts.
    pub run_id: SmolStr,
    /// When the mark ends, unless it is renewed.
    pub until: WallTime,
}

/// The draining servers of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Draining {
    /// The marks by server, including some that may have expired.
    pub marks: BTreeMap<HostPort, DrainMark>,
    /// The master that drains, and the replica that it has chosen. That replica must not stop before the switch.
    pub hand_over: Option<(HostPort, HostPort)>,
}

/// A request to mark a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// The server.
    pub server: HostPort,
    /// The server's run ID.
    pub run_id: SmolStr,
    /// For a master, the address and run ID of the replica that will replace it.
    pub successor: Option<(HostPort, SmolStr)>,
    /// The proposer's clock.
    pub at: WallTime,
    /// When the mark ends.
    pub until: WallTime,
}

impl Draining {
    /// The mark of a process, if it has not ended.
    #[must_use]
    pub fn mark(&self, server: &HostPort, run_id: &str, now: WallTime) -> Option<&DrainMark> {
        self.marks
            .get(server)
            .filter(|mark| mark.run_id == run_id && mark.until > now)
    }
}

/// If a replica starts draining while it is being chosen as a successor, the order of the two log entries decides.
pub(super) fn mark(state: &mut State, master: &MasterName, drain: &Drain) -> Result<(), Rejection> {
    let group = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    let (server, mut draining) = (&drain.server, group.draining.clone().unwrap_or_default());
    if !group.has_server(server) {
        return Err(Rejection::NotAReplica(server.clone()));
    }
    if let Some((successor, run_id)) = &drain.successor
        && (draining.mark(successor, run_id, drain.at).is_some() || !group.replicas.contains_key(successor))
    {
        return Err(Rejection::Stale(format!("{successor} is draining")));
    }
    let mark = DrainMark {
        run_id: drain.run_id.clone(),
        until: drain.until,
    };
    draining
        .marks
        .retain(|server, mark| mark.until > drain.at && group.has_server(server));
    draining.marks.insert(server.clone(), mark);
    if *server == group.address {
        draining.hand_over = drain
            .successor
            .clone()
            .map(|(successor, _)| (server.clone(), successor));
    }
    group_mut(state, master)?.draining = Some(draining);
    Ok(())
}
