//! Asks each master for the few settings that the default rules need: when it is new, and once a minute. The groups with
//! `durability sync` or the write fence get a full survey instead, in [`super::sync`].

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use sentinel_core::commit::{Group, State};
use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::observe::preflight::sync::Survey;
use sentinel_proto::{EvidenceClass, MasterName};

use super::sync::SurveyPort;
use crate::views::view::NodeView;

/// A master is asked again after this many rounds. One is asked in each, so with many masters it takes longer.
const REPEAT_AFTER_ROUNDS: u64 = 60;
/// A master that could not be asked is due again after this many rounds.
const RETRY_AFTER_ROUNDS: u64 = 5;
const NEW_PER_ROUND: usize = 32;

/// The last survey of a master.
struct Asked {
    /// The group's config epoch, and the master's `run_id`.
    process: (u64, String),
    due_in_round: u64,
}

/// Decides which masters to ask, and asks them.
pub struct MasterSurveys {
    view: Arc<NodeView>,
    survey: SurveyPort,
    round: u64,
    asked: BTreeMap<MasterName, Asked>,
}

impl MasterSurveys {
    /// `survey` must ask only the master.
    #[must_use]
    pub fn new(view: Arc<NodeView>, survey: SurveyPort) -> Self {
        Self {
            view,
            survey,
            round: 0,
            asked: BTreeMap::new(),
        }
    }

    /// Surveys the masters that are due, and returns the results.
    pub(super) async fn round(&mut self, state: &State) -> Vec<GroupsInput> {
        self.round = self.round.saturating_add(1);
        if self.asked.len() > state.groups.len() {
            self.asked.retain(|name, _| state.groups.contains_key(name));
        }
        let due = self.due(state);
        let surveys = join_all(due.iter().map(|group| (self.survey)(group))).await;
        let results = due.into_iter().zip(surveys).map(|(group, servers)| {
            let survey = Survey::of(group, &servers, Vec::new());
            let rounds = survey.master.map_or(RETRY_AFTER_ROUNDS, |_| REPEAT_AFTER_ROUNDS);
            let asked = Asked {
                process: (group.config_epoch, recorded_run_id(group).into()),
                due_in_round: self.round.saturating_add(rounds),
            };
            self.asked.insert(group.name.clone(), asked);
            GroupsInput::Surveyed(group.name.clone(), survey)
        });
        results.collect()
    }

    fn due<'a>(&self, state: &'a State) -> Vec<&'a Group> {
        let (mut new, mut old) = (Vec::new(), Vec::new());
        for group in state.groups.values().map(Arc::as_ref) {
            let same = self.asked.get(&group.name).filter(|asked| {
                asked.process.0 == group.config_epoch && asked.process.1 == recorded_run_id(group)
            });
            match same {
                _ if group.options.is_sync || group.options.fences_master() => {}
                Some(asked) if asked.due_in_round > self.round => {}
                Some(asked) => old.push((asked.due_in_round, group)),
                None => new.push(group),
            }
        }
        let can_ask = |group: &&Group| state.may_act(&group.name) && self.is_recorded_master_up(group);
        old.sort_by_key(|(due_in_round, _)| *due_in_round);
        let oldest = old.into_iter().map(|(_, group)| group).find(can_ask);
        new.into_iter()
            .filter(can_ask)
            .take(NEW_PER_ROUND)
            .chain(oldest)
            .collect()
    }

    /// A restarted master is judged by the settings of its predecessor, and an unrelated server is sent nothing.
    fn is_recorded_master_up(&self, group: &Group) -> bool {
        self.view
            .instance(&group.name, &group.address)
            .is_some_and(|master| {
                master.connected
                    && master.class == EvidenceClass::Alive
                    && master.run_id == recorded_run_id(group)
            })
    }
}

fn recorded_run_id(group: &Group) -> &str {
    let record = group.lineage.servers.get(&group.address);
    record.map_or("", |record| &record.run_id)
}
