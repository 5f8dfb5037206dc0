//! The phase of a node that has been admitted to a cluster and is waiting for its log.

use super::Transition;
use crate::membership::departure::{self, Stalemate};
use crate::membership::explain;
use crate::membership::join_request::JoinRequest;
use crate::membership::knowledge::Knowledge;
use crate::membership::output::Output;

#[derive(Debug)]
pub(in crate::membership) struct Joining {
    pub(super) request: JoinRequest,
    pub(super) stalemate: Stalemate,
}

impl Joining {
    pub(super) fn new(request: JoinRequest) -> Self {
        Self {
            request,
            stalemate: Stalemate::default(),
        }
    }

    pub(super) fn step(&mut self, known: &Knowledge, out: &mut Output<'_>) -> Option<Transition> {
        self.request.ask_again(known, out);
        let transition = departure::if_ended_or_removed(known, out.now)
            .or_else(|| departure::if_half_formed(known, &mut self.stalemate, out.now));
        if transition.is_none() {
            explain::member(known, out);
        }
        transition
    }
}
