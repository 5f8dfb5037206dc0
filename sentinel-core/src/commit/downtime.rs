//! Downtime of a server: somebody works on it, until a time that he named. It is expected to be away, to be slow, to be started again.
//!
//! | The server | then |
//! |---|---|
//! | is a replica | it is not promoted, and that it is down is no fault |
//! | is the master | it is not replaced by itself: an operator's word does, and the end of the downtime |
//!
//! Who observes, and who is told to follow whom, does not change. It ends by itself: each sentinel compares with its own clock.

use std::sync::Arc;

use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::types::{HostPort, WallTime};
use serde::{Deserialize, Serialize};

use super::change::Change;
use super::command::{Command, Rejection};
use super::state::{Group, State};

/// Of one server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downtime {
    /// Its end.
    pub until: WallTime,
    /// What is done, in the words of whoever does it; may be empty.
    pub reason: String,
    /// Who said so.
    pub by: String,
}

impl Group {
    /// The downtime of one of its servers that is not over at `now`.
    #[must_use]
    pub fn downtime(&self, server: &HostPort, now: WallTime) -> Option<&Downtime> {
        self.downtimes.get(server).filter(|downtime| downtime.until > now)
    }

    /// Whether an event only says that a server is away, or back, on which somebody works: nobody is to be called for that.
    #[must_use]
    pub fn expects(&self, event: &Event, now: WallTime) -> bool {
        use EventName::{Odown, OdownEnd, Sdown, SdownEnd};
        let server = match event.instance() {
            Some(InstanceRef::Master { address, .. } | InstanceRef::Replica { address, .. }) => address,
            Some(InstanceRef::Sentinel { .. }) | None => return false,
        };
        matches!(event.name, Sdown | SdownEnd | Odown | OdownEnd) && self.downtime(server, now).is_some()
    }

    /// All servers that are in downtime at `now`.
    pub fn resting(&self, now: WallTime) -> impl Iterator<Item = (&HostPort, &Downtime)> {
        let own = self
            .downtimes
            .iter()
            .filter(|(server, _)| self.has_server(server));
        own.filter(move |(_, downtime)| downtime.until > now)
    }
}

/// Begins a downtime, changes it, or ends it: with an end that is not after `at`. What is over by then is forgotten.
pub(super) fn set_downtime(state: &mut State, command: &Command) -> Result<Vec<Change>, Rejection> {
    let Command::SetDowntime {
        master,
        server,
        downtime,
        at,
    } = command
    else {
        return Err(Rejection::WrongPhase);
    };
    let group = state.groups.get_mut(master).ok_or(Rejection::NoSuchMaster)?;
    if !group.has_server(server) {
        return Err(Rejection::NotAReplica(server.clone()));
    }
    let group = Arc::make_mut(group);
    group.downtimes.insert(server.clone(), downtime.clone());
    let mut downtimes = std::mem::take(&mut group.downtimes);
    downtimes.retain(|server, downtime| downtime.until > *at && group.has_server(server));
    group.downtimes = downtimes;
    let seconds = downtime.until.0.saturating_sub(at.0).div_ceil(1_000);
    Ok(vec![Change::Downtime(master.clone(), server.clone(), seconds)])
}

#[cfg(test)]
mod tests {
    use sentinel_proto::types::MasterName;

    use super::*;
    use crate::commit::{GroupOptions, Outcome, apply};

    fn at(port: u16) -> HostPort {
        HostPort::new("10.0.0.1", port)
    }

    fn name() -> MasterName {
        MasterName::new("m").unwrap()
    }

    fn rest(state: &mut State, server: &HostPort, until: u64, now: u64) -> Outcome {
        let downtime = Downtime {
            until: WallTime(until),
            reason: "a new disk".to_owned(),
            by: "anna".to_owned(),
        };
        let command = Command::SetDowntime {
            master: name(),
            server: server.clone(),
            downtime,
            at: WallTime(now),
        };
        apply(state, 3, &command).0
    }

    #[test]
    fn nobody_is_called_because_that_server_is_away() {
        let mut state = State::default();
        let monitor = Command::Monitor {
            master: name(),
            address: at(1),
            options: GroupOptions::with_quorum(2),
            at: WallTime(1),
        };
        apply(&mut state, 1, &monitor);
        assert_eq!(rest(&mut state, &at(1), 100, 10), Outcome::Done);
        let group = &state.groups[&name()];
        let about = |event, port| {
            let master = InstanceRef::master(&name(), &at(port));
            group.expects(&Event::about(event, &master), WallTime(50))
        };
        assert!(about(EventName::Sdown, 1) && about(EventName::OdownEnd, 1));
        assert!(!about(EventName::Sdown, 2) && !about(EventName::SwitchMaster, 1));
    }

    #[test]
    fn it_ends_by_itself_and_by_word_and_is_about_servers_of_the_group() {
        let mut state = State::default();
        let monitor = Command::Monitor {
            master: name(),
            address: at(1),
            options: GroupOptions::with_quorum(2),
            at: WallTime(1),
        };
        apply(&mut state, 1, &monitor);
        let add = Command::AddReplicas {
            master: name(),
            listed_by: at(1),
            replicas: vec![at(2), at(3)],
            at: WallTime(1),
        };
        apply(&mut state, 2, &add);
        let stranger = Outcome::Rejected(Rejection::NotAReplica(at(9)));
        assert_eq!(rest(&mut state, &at(9), 100, 10), stranger);
        for server in [at(1), at(2)] {
            assert_eq!(rest(&mut state, &server, 100, 10), Outcome::Done);
        }
        let resting = |state: &State, now| {
            let group = &state.groups[&name()];
            let ports = group.resting(WallTime(now)).map(|(server, _)| server.port);
            ports.collect::<Vec<u16>>()
        };
        assert_eq!(resting(&state, 99), [1, 2]);
        assert_eq!(resting(&state, 100), []);
        assert!(state.groups[&name()].downtime(&at(3), WallTime(1)).is_none());
        assert_eq!(rest(&mut state, &at(2), 0, 20), Outcome::Done);
        assert_eq!(resting(&state, 20), [1]);
        // What is over is not kept.
        assert_eq!(rest(&mut state, &at(3), 300, 200), Outcome::Done);
        assert_eq!(state.groups[&name()].downtimes.len(), 1);
    }
}
