//! Explains why failover is disabled for a master. There is a reason exactly when [`State::may_act`] is false.

use std::fmt;

use sentinel_proto::types::MasterName;

use crate::commit::{State, Suspension};

/// Why this node may not fail over, repair or reconfigure a master's servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DisabledReason {
    /// This node has not joined a cluster. It only monitors the servers and answers clients.
    Unjoined,
    /// The cluster was dissolved, and its members are leaving for the one with this ID.
    Dissolved(u64),
    /// The cluster has not enabled failover yet, because other sentinels may still be about to manage this master.
    NotEnabled,
    /// The cluster with this ID manages the master.
    Suspended(u64),
    /// An operator paused this master.
    Paused,
    /// The state of another cluster is about to be merged.
    Merging,
}

/// Returns why failover is disabled for this master, or `None` if it is enabled.
#[must_use]
pub fn disabled_reason(state: &State, master: &MasterName) -> Option<DisabledReason> {
    if state.may_act(master) {
        return None;
    }
    let membership = &state.membership;
    let suspended = membership.suspended.get(master);
    Some(match (membership.dissolved, suspended) {
        _ if state.is_unjoined() => DisabledReason::Unjoined,
        (Some(into), _) => DisabledReason::Dissolved(into),
        (None, Some(&Suspension::Paused)) => DisabledReason::Paused,
        (None, Some(&Suspension::Merging)) => DisabledReason::Merging,
        (None, Some(Suspension::ForCluster(other))) => DisabledReason::Suspended(*other),
        (None, None) => DisabledReason::NotEnabled,
    })
}

impl fmt::Display for DisabledReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unjoined => f.write_str(
                "this sentinel has not joined a cluster yet: it answers queries but does not reconfigure Redis",
            ),
            Self::Dissolved(into) => write!(
                f,
                "this cluster was dissolved: its members are joining cluster {into:016x}"
            ),
            Self::NotEnabled => f.write_str(
                "failover is not enabled yet: SENTINEL RAFT MEMBERS shows what the sentinels are waiting for",
            ),
            Self::Paused => f.write_str(
                "paused by an operator: no failover or repair until SENTINEL RESUME <master-name>",
            ),
            Self::Merging => f.write_str("the state of another sentinel cluster is being merged into this one"),
            Self::Suspended(other) => {
                write!(
                    f,
                    "suspended: sentinel cluster {other:016x} manages this master"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::fixture::{every_membership, name};

    #[test]
    fn there_is_a_reason_exactly_when_failover_is_disabled() {
        let mut reasons = std::collections::BTreeSet::new();
        for membership in every_membership() {
            let state = State {
                membership: Arc::new(membership),
                ..State::default()
            };
            let why = disabled_reason(&state, &name());
            assert_eq!(why.is_none(), state.may_act(&name()), "{:?}", state.membership);
            reasons.extend(why);
            assert!(why.is_none_or(|why| !why.to_string().is_empty()));
        }
        assert_eq!(reasons.len(), 4, "{reasons:?}");
    }

    #[test]
    fn a_pause_is_not_reported_as_another_cluster() {
        let mut membership = (*crate::fixture::enabled()).clone();
        membership.suspended.insert(name(), Suspension::Paused);
        let state = State {
            membership: Arc::new(membership),
            ..State::default()
        };
        assert!(!state.may_act(&name()));
        assert_eq!(disabled_reason(&state, &name()), Some(DisabledReason::Paused));
    }
}
