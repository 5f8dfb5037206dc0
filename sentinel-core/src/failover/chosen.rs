//! The chosen replica as it looked when it was chosen, or, by another node, when that was applied here: only that server is promoted.

use std::sync::Arc;

use sentinel_proto::types::HostPort;
use smol_str::SmolStr;

use super::fitness::Expected;
use super::work::{Scene, Work};
use crate::data::Shown;
use crate::groups::GroupSoft;
use crate::instance::InstanceFacts;
use crate::lineage::Kinship;
use crate::replicated::{Plan, PlanCause};
use crate::time::MonoTime;

/// What was chosen: the process, and whether it held anything.
#[derive(Debug, Clone)]
pub(super) struct Chosen {
    replica: HostPort,
    run_id: Option<SmolStr>,
    id: Option<SmolStr>,
    held_keys: bool,
    shown: Option<Arc<Shown>>,
}

impl GroupSoft {
    /// Remembers how a replica looks that this node wants to be chosen: until the log has it, it may copy another master.
    pub(crate) fn foresee(&mut self, replica: &HostPort, failover_epoch: u64) {
        self.work.foreseen = Some((failover_epoch, Box::new(self.looks(replica))));
    }

    /// Remembers how the chosen replica looks.
    pub(super) fn note_choice(&mut self, replica: &HostPort, failover_epoch: u64) {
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
            id: facts
                .and_then(|f| f.shown.as_ref().filter(|_| f.is_shown))
                .map(|shown| shown.id.clone())
                .filter(|id| !id.is_empty()),
            held_keys: facts.is_some_and(|f| f.keys.is_some_and(|keys| keys > 0)),
            shown: facts.and_then(|f| f.shown.clone()),
        }
    }

    /// What the chosen replica has to show before it is promoted.
    pub(super) fn expected(&self, plan: &Plan, replica: &HostPort, now: MonoTime) -> Expected {
        let chosen = self
            .work
            .chosen
            .as_ref()
            .filter(|chosen| chosen.replica == *replica);
        let holds = |f: &InstanceFacts| {
            let is_ours = !matches!(f.kinship, Kinship::Foreign(_));
            is_ours && f.is_reachable(now, 1_000) && f.keys.is_some_and(|keys| keys > 0)
        };
        // Who may not be promoted himself bars nobody: the choice has counted what is lost by that.
        let counts = |f: &&InstanceFacts| f.priority > 0 || f.address == plan.old_address;
        let others = self.instances.values().filter(|f| f.address != *replica);
        let mut others = others.filter(counts);
        let must_hold = chosen.is_some_and(|chosen| chosen.held_keys) || others.any(holds);
        match plan.cause {
            PlanCause::Named { accept_loss } => Expected {
                run_id: None,
                id: None,
                must_hold_keys: must_hold && !accept_loss,
                is_named: true,
            },
            _ => Expected {
                run_id: chosen.and_then(|chosen| chosen.run_id.clone()),
                id: chosen.and_then(|chosen| chosen.id.clone()),
                must_hold_keys: must_hold,
                is_named: false,
            },
        }
    }
}

impl Work {
    /// Whether that process was chosen, and the order to promote it was bound to it; `None` = not known here.
    pub(super) fn is_chosen(&self, replica: &HostPort, run_id: &str) -> Option<bool> {
        Some(self.chosen_run(replica)? == run_id)
    }

    /// The `run_id` of that process.
    pub(super) fn chosen_run(&self, replica: &HostPort) -> Option<&SmolStr> {
        let chosen = self.chosen.as_ref().filter(|chosen| chosen.replica == *replica)?;
        chosen.run_id.as_ref()
    }

    /// What that process showed then.
    pub(super) fn chosen_shows(&self, replica: &HostPort) -> Option<&Shown> {
        let run_id = self.chosen_run(replica)?;
        self.chosen
            .as_ref()?
            .shown
            .as_deref()
            .filter(|shown| shown.run_id == *run_id)
    }

    /// Whether who answers there may be another process than the chosen one.
    pub(super) fn may_be_other(&self, plan: &Plan, facts: &InstanceFacts) -> bool {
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

/// Whether somebody else's server answers there. Its monitor knows the log's ids only; the choice went by those that any server showed.
pub(super) fn is_stranger(soft: &GroupSoft, scene: &Scene<'_>, replica: &HostPort) -> bool {
    let facts = soft.instances.get(replica);
    facts.is_some_and(|f| matches!(f.kinship, Kinship::Foreign(_))) && !scene.room(soft).is_traced(replica)
}

/// Whether it was started again with nothing, for an executor that was, too, and does not know which process was chosen.
pub(super) fn is_back_empty(soft: &GroupSoft, scene: &Scene<'_>, replica: &HostPort) -> bool {
    let is_empty = || {
        let room = scene.room(soft);
        let is_as_started = |shown: &Shown| shown.keys == Some(0) && shown.followed().is_none();
        !room.is_recorded_process(replica) && room.server(replica).shown.is_some_and(is_as_started)
    };
    soft.work.chosen_run(replica).is_none() && is_empty()
}

/// A server that was promoted a moment ago may look like a stranger, but shows a former id.
pub(super) fn was_never_promoted(facts: &InstanceFacts) -> bool {
    let shown = facts.shown.as_ref().filter(|_| facts.is_shown);
    shown.is_some_and(|shown| shown.former.is_none() && shown.followed().is_none())
}
