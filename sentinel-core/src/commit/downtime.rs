//! A downtime is planned maintenance of one server, during which it may be unreachable, be slow or restart.
//!
//! * A replica in downtime is not promoted, and its outage is not reported as a fault.
//! * A master in downtime is replaced only at an operator's request, until the downtime ends.
//!
//! Monitoring and the repair of replicas continue. A downtime expires without a log entry: each sentinel compares the end time
//! with its own clock.

use std::sync::Arc;

use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::types::{HostPort, WallTime};
use serde::{Deserialize, Serialize};

use super::change::Change;
use super::command::Rejection;
use super::payload::SetDowntime;
use super::state::{Group, State};

/// The maintenance window of one server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downtime {
    /// When the downtime ends.
    pub until: WallTime,
    /// The operator's description of the work; may be empty.
    pub reason: String,
    /// The user who set the downtime.
    pub by: String,
}

impl Group {
    /// Returns a server's downtime if it is active at `now`.
    #[must_use]
    pub fn downtime(&self, server: &HostPort, now: WallTime) -> Option<&Downtime> {
        self.downtimes.get(server).filter(|downtime| downtime.until > now)
    }

    /// Whether an event only reports that a server in downtime went down or came back, and so should not raise an alert.
    #[must_use]
    pub fn is_downtime_event(&self, event: &Event, now: WallTime) -> bool {
        use EventName::{Odown, OdownEnd, Sdown, SdownEnd};
        let server = match event.instance() {
            Some(InstanceRef::Master { address, .. } | InstanceRef::Replica { address, .. }) => address,
            Some(InstanceRef::Sentinel { .. }) | None => return false,
        };
        matches!(event.name, Sdown | SdownEnd | Odown | OdownEnd) && self.downtime(server, now).is_some()
    }

    /// All servers that are in downtime at `now`.
    pub fn in_downtime(&self, now: WallTime) -> impl Iterator<Item = (&HostPort, &Downtime)> {
        let own = self
            .downtimes
            .iter()
            .filter(|(server, _)| self.has_server(server));
        own.filter(move |(_, downtime)| downtime.until > now)
    }
}

/// Starts or changes a downtime, or ends it if its end time is not after `at`. Also deletes expired downtimes.
pub(super) fn set_downtime(state: &mut State, command: &SetDowntime) -> Result<Vec<Change>, Rejection> {
    let SetDowntime {
        master,
        server,
        downtime,
        at,
    } = command;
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
    use crate::commit::payload::SetDowntime;
    use sentinel_proto::types::MasterName;

    use super::*;
    use crate::commit::Command;
    use crate::commit::{GroupOptions, Outcome, apply};

    fn at(port: u16) -> HostPort {
        HostPort::new("10.0.0.1", port)
    }

    fn name() -> MasterName {
        MasterName::new("m").unwrap()
    }

    fn schedule(state: &mut State, server: &HostPort, until: u64, now: u64) -> Outcome {
        let downtime = Downtime {
            until: WallTime(until),
            reason: "a new disk".to_owned(),
            by: "anna".to_owned(),
        };
        let command = Command::SetDowntime(SetDowntime {
            master: name(),
            server: server.clone(),
            downtime,
            at: WallTime(now),
        });
        apply(state, 3, &command).0
    }

    #[test]
    fn down_events_are_expected_during_a_downtime() {
        let mut state = State::default();
        let monitor = Command::Monitor {
            master: name(),
            address: at(1),
            options: GroupOptions::with_quorum(2),
            at: WallTime(1),
        };
        apply(&mut state, 1, &monitor);
        assert_eq!(schedule(&mut state, &at(1), 100, 10), Outcome::Done);
        let group = &state.groups[&name()];
        let about = |event, port| {
            let master = InstanceRef::master(&name(), &at(port));
            group.is_downtime_event(&Event::about(event, &master), WallTime(50))
        };
        assert!(about(EventName::Sdown, 1) && about(EventName::OdownEnd, 1));
        assert!(!about(EventName::Sdown, 2) && !about(EventName::SwitchMaster, 1));
    }

    #[test]
    fn a_downtime_needs_a_known_server_and_ends_on_expiry_or_request() {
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
        assert_eq!(schedule(&mut state, &at(9), 100, 10), stranger);
        for server in [at(1), at(2)] {
            assert_eq!(schedule(&mut state, &server, 100, 10), Outcome::Done);
        }
        let in_downtime = |state: &State, now| {
            let group = &state.groups[&name()];
            let ports = group.in_downtime(WallTime(now)).map(|(server, _)| server.port);
            ports.collect::<Vec<u16>>()
        };
        assert_eq!(in_downtime(&state, 99), [1, 2]);
        assert_eq!(in_downtime(&state, 100), []);
        assert!(state.groups[&name()].downtime(&at(3), WallTime(1)).is_none());
        assert_eq!(schedule(&mut state, &at(2), 0, 20), Outcome::Done);
        assert_eq!(in_downtime(&state, 20), [1]);
        // Expired downtimes are deleted.
        assert_eq!(schedule(&mut state, &at(3), 300, 200), Outcome::Done);
        assert_eq!(state.groups[&name()].downtimes.len(), 1);
    }
}
