//! Defines the phases of a node's membership, and the transitions between them. Rule numbers refer to docs/dev/MEMBERSHIP.md.

mod joined;
mod joining;
mod unjoined;

use std::collections::BTreeSet;

use sentinel_proto::peer::{LeaveReason, Statement};
use sentinel_proto::types::HostPort;

use super::join_request::JoinRequest;
use super::knowledge::Knowledge;
use super::output::Output;
use super::types::{BootstrapCause, Effect, RaftFacts, RebuildCause, Request};
use crate::commit::State;
use crate::time::MonoTime;
use joined::Joined;
use joining::Joining;
use unjoined::Unjoined;
pub(super) use unjoined::may_only_join;

#[derive(Debug)]
pub(super) enum Phase {
    Unjoined(Unjoined),
    Joining(Joining),
    Joined(Box<Joined>),
    Leaving(Leaving),
}

/// The store is changing its cluster. The node decides nothing until Raft reports the result.
#[derive(Debug)]
pub(super) struct Leaving {
    /// The phase that resumes if the store fails.
    previous: Box<Phase>,
    /// The new cluster's first state already contains this node's configuration file, so no import is needed.
    has_file: bool,
}

/// A decision to change cluster.
#[derive(Debug)]
pub(super) enum Transition {
    Bootstrap(BootstrapCause),
    Enter {
        cluster_id: u64,
        rank: u64,
    },
    Leave(LeaveReason),
    /// R10: the other of two voters, which was at this address, is gone.
    Rebuild(HostPort),
    /// R17: an operator ran `recover`.
    Recover,
    /// R18: automatic recovery.
    AutoRecover,
}

impl Default for Phase {
    fn default() -> Self {
        Self::Unjoined(Unjoined::default())
    }
}

impl Phase {
    /// The first phase in the cluster that Raft reports.
    pub(super) fn new(raft: &RaftFacts, request: JoinRequest) -> Self {
        match raft.cluster_id {
            0 => Self::default(),
            _ => Self::Joining(Joining::new(request)).with_log(raft.has_log),
        }
    }

    /// Follows the arrival of the cluster's log.
    pub(super) fn with_log(self, has_log: bool) -> Self {
        match self {
            Self::Joining(joining) if has_log => Self::Joined(Box::new(Joined::new(joining))),
            Self::Joined(joined) if !has_log => Self::Joining(Joining::new(joined.request)),
            Self::Leaving(leaving) => Self::Leaving(Leaving {
                previous: Box::new(leaving.previous.with_log(has_log)),
                ..leaving
            }),
            unchanged => unchanged,
        }
    }

    pub(super) fn step(
        &mut self,
        known: &mut Knowledge,
        statement: &Statement,
        operator: &mut Option<Request>,
        out: &mut Output<'_>,
    ) -> Option<Transition> {
        match self {
            Self::Unjoined(unjoined) => unjoined.step(known, operator, out),
            Self::Joining(joining) => {
                *operator = None;
                joining.step(known, out)
            }
            Self::Joined(joined) => joined.step(known, statement, operator.take(), out),
            Self::Leaving(_) => None,
        }
    }

    /// Asks the store for a transition.
    pub(super) fn leave(
        mut self,
        transition: Transition,
        known: &Knowledge,
        now: MonoTime,
    ) -> (Self, Effect) {
        let (member, has_file) = (Box::new(known.member()), known.is_file_imported());
        let others = other_members(known, self.request());
        let (effect, has_file) = match transition {
            Transition::Bootstrap(by) => {
                let base = Box::new(State {
                    log_version: known.common_log_version(now),
                    ..State::clone(&known.raft.state)
                });
                (Effect::Bootstrap { by, base, member }, true)
            }
            Transition::Enter { cluster_id, rank } => (Effect::Enter { cluster_id, rank }, false),
            Transition::Leave(why) => (Effect::Leave { why, others }, false),
            Transition::Rebuild(other) => (
                Effect::Rebuild {
                    member,
                    others: vec![other],
                    cause: RebuildCause::PartnerGone,
                },
                has_file,
            ),
            Transition::Recover => (
                Effect::Rebuild {
                    member,
                    others,
                    cause: RebuildCause::Operator,
                },
                has_file,
            ),
            Transition::AutoRecover => (
                Effect::Rebuild {
                    member,
                    others,
                    cause: RebuildCause::Automatic,
                },
                has_file,
            ),
        };
        (
            Self::Leaving(Leaving {
                previous: Box::new(self),
                has_file,
            }),
            effect,
        )
    }

    /// The store has changed its cluster. Returns the new phase, and whether that cluster already contains this node's configuration.
    pub(super) fn arrive(mut self, raft: &RaftFacts) -> (Self, bool) {
        let mut request = std::mem::take(self.request());
        request.asked_at = None;
        (
            Self::new(raft, request),
            matches!(self, Self::Leaving(leaving) if leaving.has_file && raft.cluster_id != 0),
        )
    }

    /// The store could not change its cluster.
    pub(super) fn stay(self) -> Self {
        match self {
            Self::Leaving(leaving) => *leaving.previous,
            other => other,
        }
    }

    pub(super) fn is_leaving(&self) -> bool {
        matches!(self, Self::Leaving(_))
    }

    pub(super) fn request(&mut self) -> &mut JoinRequest {
        match self {
            Self::Unjoined(unjoined) => &mut unjoined.request,
            Self::Joining(joining) => &mut joining.request,
            Self::Joined(joined) => &mut joined.request,
            Self::Leaving(leaving) => leaving.previous.request(),
        }
    }

    /// Whether an absent voter is about to be demoted.
    pub(super) fn has_surplus_voter(&self, raft: &RaftFacts) -> bool {
        matches!(self, Self::Joined(joined) if joined.absences.surplus_voter(&raft.config).is_some())
    }
}

/// The addresses of the other members, which may have to learn that this node has left.
fn other_members(known: &Knowledge, request: &JoinRequest) -> Vec<HostPort> {
    let raft = &known.raft;
    let members = raft
        .state
        .members
        .iter()
        .filter(|(node, _)| **node != raft.raft_id);
    let mut others: BTreeSet<&HostPort> = members.map(|(_, member)| &member.address).collect();
    let connected = known
        .peers
        .iter()
        .filter(|(_, peer)| peer.statement.cluster_id == raft.cluster_id);
    others.extend(connected.map(|(_, peer)| &peer.address));
    others.extend(request.admitted_by.iter().map(|(address, _)| address));
    others.remove(&known.address);
    others.into_iter().cloned().collect()
}
