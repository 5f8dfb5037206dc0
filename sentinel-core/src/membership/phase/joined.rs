//! The phase of a voter or learner that has the cluster's log. It checks whether to leave or recover, imports its configuration file,
//! and runs the Raft leader's duties while it leads.

use sentinel_proto::peer::{LeaveReason, Statement};

use super::Transition;
use super::joining::Joining;
use crate::membership::departure::{self, Stalemate};
use crate::membership::file_import::FileImport;
use crate::membership::join_request::JoinRequest;
use crate::membership::knowledge::Knowledge;
use crate::membership::leadership::Leader;
use crate::membership::output::Output;
use crate::membership::presence::Absences;
use crate::membership::succession::Succession;
use crate::membership::types::{RaftFacts, Request};
use crate::membership::{explain, recovery};
use crate::time::MonoTime;

/// The Raft leader of a dissolved cluster stays at least this long, so that the others learn of the commit ...
const DISSOLVE_LINGER_MS: u64 = 600;
/// ... and at most this long.
const DISSOLVE_DEADLINE_MS: u64 = 5_000;

#[derive(Debug)]
pub(in crate::membership) struct Joined {
    pub(super) request: JoinRequest,
    pub(super) absences: Absences,
    pub(in crate::membership) import: FileImport,
    stalemate: Stalemate,
    succession: Succession,
    dissolved_at: Option<MonoTime>,
    /// Present while this node is the Raft leader, and briefly afterwards.
    leadership: Option<Leader>,
}

impl Joined {
    pub(super) fn new(joining: Joining) -> Self {
        Self {
            request: joining.request,
            absences: Absences::default(),
            import: FileImport::default(),
            stalemate: joining.stalemate,
            succession: Succession::default(),
            dissolved_at: None,
            leadership: None,
        }
    }

    pub(super) fn step(
        &mut self,
        known: &mut Knowledge,
        statement: &Statement,
        operator: Option<Request>,
        out: &mut Output<'_>,
    ) -> Option<Transition> {
        let now = out.now;
        if operator == Some(Request::Recover) && recovery::check(known, now).is_ok() {
            return Some(Transition::Recover);
        }
        self.absences.update(known, now);
        let transition = departure::if_ended_or_removed(known, now)
            .or_else(|| self.leave_if_dissolved(&known.raft, now))
            .or_else(|| departure::if_partner_is_gone(known, now))
            .or_else(|| self.succession.step(known, now))
            .or_else(|| departure::if_half_formed(known, &mut self.stalemate, now));
        if transition.is_some() {
            return transition;
        }
        self.leadership.take_if(|leadership| leadership.has_lapsed(now));
        if known.raft.leads && !known.raft.dissolve_in_log {
            self.leadership
                .get_or_insert_default()
                .step(known, &self.absences, statement, out);
        }
        self.import.step(known, out);
        explain::member(known, out);
        None
    }

    /// Members leave once they have applied `Dissolve`, the Raft leader last (R6 in docs/dev/MEMBERSHIP.md).
    fn leave_if_dissolved(&mut self, raft: &RaftFacts, now: MonoTime) -> Option<Transition> {
        raft.state.membership.dissolved?;
        let waited_ms = now.ms_since(*self.dissolved_at.get_or_insert(now));
        let mut others = raft
            .config
            .members()
            .into_iter()
            .filter(|node| *node != raft.raft_id);
        let all_have_it =
            others.all(|node| raft.matched.get(&node).is_some_and(|at| *at >= raft.last_entry.1));
        let is_done = !raft.leads
            || (waited_ms >= DISSOLVE_LINGER_MS && all_have_it)
            || waited_ms >= DISSOLVE_DEADLINE_MS;
        is_done.then_some(Transition::Leave(LeaveReason::Dissolved))
    }
}
