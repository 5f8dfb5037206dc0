//! Decides whether a Redis server can be stopped without an outage, and what must happen first.
//!
//! ```text
//! master with a suitable replica --hand over--> replica --another replica has caught up--> may be stopped
//! ```
//!
//! The caller asks until the answer is "may be stopped". Each request marks its server in the log for a minute, so that a
//! master does not hand over to a server that is about to stop.

use std::fmt;

use sentinel_proto::types::{HostPort, WallTime};

use smol_str::SmolStr;

use crate::commit::{Command, Drain, DrainMark, Group};

/// Whether a server may be stopped and, if not, why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drained {
    /// It may be stopped.
    Yes,
    /// It may be stopped, but no failover is possible until it returns.
    Alone,
    /// It is the master, and must first hand over to a suitable replica.
    HandOver,
    /// A failover is under way.
    FailingOver,
    /// It is the master, and no replica can take over.
    NoSuccessor,
    /// It is the only server.
    OnlyServer,
    /// It is a replica, and the master does not answer: it may be needed.
    MasterUnreachable,
    /// It is a replica, and none of the others could take over yet.
    NoOther,
}

impl Drained {
    /// Whether the server may be stopped now.
    #[must_use]
    pub fn may_stop(self) -> bool {
        matches!(self, Self::Yes | Self::Alone)
    }

    /// The machine-readable name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Yes => "safe",
            Self::Alone => "safe-but-alone",
            Self::HandOver => "hands-over",
            Self::FailingOver => "failing-over",
            Self::NoSuccessor => "no-successor",
            Self::OnlyServer => "only-server",
            Self::MasterUnreachable => "master-away",
            Self::NoOther => "no-other-replica",
        }
    }
}

impl fmt::Display for Drained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Yes => "it may be stopped",
            Self::Alone => "it may be stopped, but no failover is possible until it returns",
            Self::HandOver => "it is the master, and must first hand over to a replica",
            Self::FailingOver => "a failover is under way",
            Self::NoSuccessor => {
                "it is the master and no replica can take over, or all are draining: start one, or run 'sentinelctl why'"
            }
            Self::OnlyServer => "it is the only server, so stopping it causes an outage: add a replica first",
            Self::MasterUnreachable => {
                "the master does not answer, so this replica may be needed: see 'sentinelctl why'"
            }
            Self::NoOther => {
                "no other replica could take over: start another one, or wait until one has caught up and \
                 is not in downtime"
            }
        })
    }
}

/// A replica that lags by no more than this has caught up.
const MIN_LAG_LIMIT_BYTES: u64 = 1024 * 1024;
/// A lag of this many seconds of writes is tolerated too, so that a busy master has a successor.
const LAG_S: u64 = 2;
/// A mark lasts at least this long after the last request.
const MARK_MS: u64 = 60_000;
/// Extra lifetime for each mark, so that a polling caller does not fill the log with renewals.
const RENEW_MS: u64 = 5_000;

/// The observations of a group's servers that a drain needs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrainFacts {
    /// The master answers.
    pub master_answers: bool,
    /// The master's recent write rate, in bytes per second.
    pub rate: u64,
    /// The responsive replicas that are linked to the master and have a priority above 0, each with its lag in bytes.
    pub replicas: Vec<(HostPort, u64)>,
    /// The process at each address.
    pub run_ids: std::collections::BTreeMap<HostPort, SmolStr>,
}

impl DrainFacts {
    fn run_id(&self, server: &HostPort) -> SmolStr {
        self.run_ids.get(server).cloned().unwrap_or_default()
    }

    fn mark<'a>(&self, group: &'a Group, server: &HostPort, now: WallTime) -> Option<&'a DrainMark> {
        group.draining.as_ref()?.mark(server, &self.run_id(server), now)
    }
}

/// The replicas that could replace a server, least lag first.
#[must_use]
pub fn successors<'a>(
    group: &Group,
    server: &HostPort,
    seen: &'a DrainFacts,
    now: WallTime,
) -> Vec<&'a HostPort> {
    let tolerated = seen.rate.saturating_mul(LAG_S).max(MIN_LAG_LIMIT_BYTES);
    let stays = |replica: &HostPort| {
        // A replica in downtime is not promoted, and may be stopped at any moment.
        group.downtime(replica, now).is_none()
            && (*server != group.address || seen.mark(group, replica, now).is_none())
    };
    let mut found: Vec<&(HostPort, u64)> = seen.replicas.iter().collect();
    found.retain(|(replica, lag)| replica != server && *lag <= tolerated && stays(replica));
    found.sort_by_key(|(_, lag)| *lag);
    found.into_iter().map(|(replica, _)| replica).collect()
}

/// The entry that marks a server and names its successor; `None` if the log has that already.
#[must_use]
pub fn mark_command(
    group: &Group,
    server: &HostPort,
    successor: Option<&HostPort>,
    seen: &DrainFacts,
    now: WallTime,
) -> Option<Command> {
    let lasts = seen
        .mark(group, server, now)
        .is_some_and(|mark| mark.until.ms_since(now) >= MARK_MS);
    let is_named = *server != group.address || chosen(group, seen, now) == successor;
    let drain = Drain {
        server: server.clone(),
        run_id: seen.run_id(server),
        successor: successor.map(|successor| (successor.clone(), seen.run_id(successor))),
        at: now,
        until: WallTime(now.0.saturating_add(MARK_MS + RENEW_MS)),
    };
    (!lasts || !is_named).then(|| Command::Drain(group.name.clone(), Box::new(drain)))
}

/// The replica to which the master is about to hand over.
fn chosen<'a>(group: &'a Group, seen: &DrainFacts, now: WallTime) -> Option<&'a HostPort> {
    let (master, successor) = group.draining.as_ref()?.hand_over.as_ref()?;
    (*master == group.address && seen.mark(group, master, now).is_some()).then_some(successor)
}

/// Decides whether one server of the group may be stopped.
#[must_use]
pub fn drained(group: &Group, server: &HostPort, seen: &DrainFacts, now: WallTime) -> Drained {
    let others = group.replicas.keys().any(|replica| replica != server);
    let successor = !successors(group, server, seen, now).is_empty();
    match *server == group.address {
        _ if group.plan.is_some() || chosen(group, seen, now) == Some(server) => Drained::FailingOver,
        true if successor => Drained::HandOver,
        true if others => Drained::NoSuccessor,
        true => Drained::OnlyServer,
        false if !seen.master_answers => Drained::MasterUnreachable,
        // A stopped sync replica blocks failovers, and without any replica nothing is confirmed.
        false if successor && group.ledger.is_some() => Drained::Alone,
        false if successor => Drained::Yes,
        false if others || group.ledger.is_some() => Drained::NoOther,
        false => Drained::Alone,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{at, name, options, three_nodes};

    #[test]
    fn a_server_may_stop_when_others_can_replace_it() {
        let state = three_nodes(options());
        let three = (**state.groups.get(&name()).unwrap()).clone();
        let mut two = three.clone();
        two.replicas.remove(&at(6381));
        let mut one = two.clone();
        one.replicas.clear();
        let seen = |master_answers, ports: &[u16]| DrainFacts {
            master_answers,
            rate: 0,
            replicas: ports.iter().map(|port| (at(*port), 0)).collect(),
            ..DrainFacts::default()
        };
        for (group, server, seen, expected) in [
            (&three, 6379, seen(true, &[6381]), Drained::HandOver),
            (&three, 6379, seen(false, &[6381]), Drained::HandOver),
            (&three, 6379, seen(true, &[]), Drained::NoSuccessor),
            (&three, 6380, seen(true, &[6380, 6381]), Drained::Yes),
            (&three, 6380, seen(true, &[6380]), Drained::NoOther),
            (
                &three,
                6380,
                seen(false, &[6380, 6381]),
                Drained::MasterUnreachable,
            ),
            (&two, 6380, seen(true, &[6380]), Drained::Alone),
            (&two, 6379, seen(true, &[6380]), Drained::HandOver),
            (&one, 6379, seen(true, &[]), Drained::OnlyServer),
        ] {
            let drained = drained(group, &at(server), &seen, WallTime(1));
            assert_eq!(drained, expected, "{server} {seen:?}");
            assert!(!drained.may_stop() || at(server) != group.address);
        }
    }

    #[test]
    fn a_master_does_not_hand_over_to_a_server_that_drains() {
        use crate::commit::{Outcome, State, apply};
        let mut seen = DrainFacts {
            master_answers: true,
            replicas: vec![(at(6380), 0), (at(6381), 0)],
            ..DrainFacts::default()
        };
        let mark = |state: &mut State, server, successor: Option<u16>| {
            let group = state.groups.get(&name()).unwrap();
            let command = mark_command(group, &at(server), successor.map(at).as_ref(), &seen, WallTime(1));
            apply(state, state.last_applied + 1, &command.unwrap()).0
        };
        let judged = |state: &State, seen: &DrainFacts, now| {
            [6379, 6380, 6381].map(|server| {
                drained(
                    state.groups.get(&name()).unwrap(),
                    &at(server),
                    seen,
                    WallTime(now),
                )
            })
        };

        let mut state = State::clone(&three_nodes(options()));
        mark(&mut state, 6379, Some(6380));
        mark(&mut state, 6380, None);
        assert_eq!(
            judged(&state, &seen, 1)[1],
            Drained::FailingOver,
            "it was chosen first"
        );

        let mut state = State::clone(&three_nodes(options()));
        mark(&mut state, 6381, None);
        mark(&mut state, 6380, None);
        assert!(matches!(mark(&mut state, 6379, Some(6380)), Outcome::Rejected(_)));
        let marked = [Drained::NoSuccessor, Drained::Yes, Drained::Yes];
        assert_eq!(judged(&state, &seen, MARK_MS), marked);
        assert_eq!(judged(&state, &seen, 2 * MARK_MS)[0], Drained::HandOver);
        seen.run_ids.insert(at(6381), "restarted".into());
        assert_eq!(judged(&state, &seen, 1)[0], Drained::HandOver);
    }

    #[test]
    fn a_replica_that_lags_or_is_in_downtime_is_no_successor() {
        let mut group = (**three_nodes(options()).groups.get(&name()).unwrap()).clone();
        let judged = |group: &Group, rate, lag, now| {
            let seen = DrainFacts {
                master_answers: true,
                rate,
                replicas: vec![(at(6380), 0), (at(6381), lag)],
                ..DrainFacts::default()
            };
            drained(group, &at(6380), &seen, WallTime(now))
        };
        assert_eq!(judged(&group, 0, 1_000_000, 1), Drained::Yes);
        assert_eq!(judged(&group, 0, 9_000_000, 1), Drained::NoOther);
        assert_eq!(judged(&group, 5_000_000, 9_000_000, 1), Drained::Yes);
        let downtime = crate::commit::Downtime {
            until: WallTime(5),
            reason: String::new(),
            by: String::new(),
        };
        group.downtimes.insert(at(6381), downtime);
        assert_eq!(judged(&group, 0, 0, 1), Drained::NoOther);
        assert_eq!(judged(&group, 0, 0, 5), Drained::Yes);
    }
}
