//! The chosen replica as it looked when it was chosen, or, by another node, when that was applied here: only that server is promoted.

use std::sync::Arc;

use sentinel_proto::types::HostPort;
use smol_str::SmolStr;

use super::Work;
use crate::groups::GroupSoft;
use crate::instance::InstanceFacts;
use crate::instance::Shown;
use crate::replicated::{Plan, PlanCause};

/// What was chosen: the process, and whether it held anything.
#[derive(Debug, Clone)]
pub(crate) struct Chosen {
    replica: HostPort,
    run_id: Option<SmolStr>,
    shown: Option<Arc<Shown>>,
}

impl GroupSoft {
    /// Remembers how a replica looks that this node wants to be chosen: until the log has it, it may copy another master.
    pub(crate) fn foresee(&mut self, replica: &HostPort, failover_epoch: u64) {
        self.work.foreseen = Some((failover_epoch, Box::new(self.looks(replica))));
    }

    /// Remembers how the chosen replica looks.
    pub(crate) fn note_choice(&mut self, replica: &HostPort, failover_epoch: u64) {
        let is_noted = |chosen: &Chosen| chosen.replica == *replica;
        if self.work.chosen.as_deref().is_some_and(is_noted) {
            return;
        }
        let foreseen = self.work.foreseen.take();
        let foreseen = foreseen.filter(|(of, chosen)| *of == failover_epoch && is_noted(chosen));
        self.work.chosen = Some(foreseen.map_or_else(|| Box::new(self.looks(replica)), |(_, chosen)| chosen));
    }

    fn looks(&self, replica: &HostPort) -> Chosen {
        let facts = self.instances.get(replica);
        Chosen {
            replica: replica.clone(),
            run_id: facts.map(|f| f.run_id.clone()).filter(|id| !id.is_empty()),

            shown: facts.and_then(|f| f.shown.clone()),
        }
    }
}

impl Work {
    /// Whether that process was chosen, and the order to promote it was bound to it; `None` = not known here.
    pub(crate) fn is_chosen(&self, replica: &HostPort, run_id: &str) -> Option<bool> {
        Some(self.chosen_run(replica)? == run_id)
    }

    /// The `run_id` of that process.
    pub(crate) fn chosen_run(&self, replica: &HostPort) -> Option<&SmolStr> {
        let chosen = self.chosen.as_ref().filter(|chosen| chosen.replica == *replica)?;
        chosen.run_id.as_ref()
    }

    /// What that process showed then.
    pub(crate) fn chosen_shows(&self, replica: &HostPort) -> Option<&Shown> {
        let run_id = self.chosen_run(replica)?;
        self.chosen
            .as_ref()?
            .shown
            .as_deref()
            .filter(|shown| shown.run_id == *run_id)
    }

    /// Whether who answers there may be another process than the chosen one.
    pub(crate) fn may_be_other(&self, plan: &Plan, facts: &InstanceFacts) -> bool {
        let is_named = matches!(plan.cause, PlanCause::Named { .. });
        let chosen = self.chosen.as_ref().filter(|_| !is_named);
        let chosen = chosen.filter(|chosen| chosen.replica == facts.address);
        chosen.is_some_and(|chosen| {
            !facts.is_shown
                || chosen
                    .run_id
                    .as_ref()
                    .is_some_and(|run_id| *run_id != facts.run_id)
        })
    }
}
