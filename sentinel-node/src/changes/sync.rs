//! Checks that the servers' settings suit `durability sync`, `trust-aof` and `fence-isolated-master`: before such an option is
//! enabled, and regularly afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::Recipient;
use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use raft_store::{Proposal, RaftHandle};
use sentinel_core::commit::{Command, Group, State};
use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::observe::preflight::Surveyed;
use sentinel_core::observe::preflight::sync::Survey;
use sentinel_core::operators::{requests, trusted_aof, write_fence};
use sentinel_proto::MasterName;

use super::control::ControlError;
use super::master_surveys::MasterSurveys;
use crate::actors::messages::ToQuorum;

const ROUND: Duration = Duration::from_secs(1);
/// A group whose guarantee is in force and that had no problems is surveyed once in this many rounds.
const ROUNDS_PER_SURVEY: u8 = 5;
const GROUPS_AT_ONCE: usize = 8;

/// Surveys a group: reads the settings and state of each of its servers over a new connection.
pub type SurveyPort = Arc<dyn Fn(&Group) -> BoxFuture<'static, Vec<Surveyed>> + Send + Sync>;

/// Checks a requested command. If it asks for `sync`, returns the command that then puts the guarantee in force.
/// The guarantee is that every later master has each confirmed write. It is in force once the group has a `ledger`.
pub(super) async fn admit(
    state: &State,
    survey: &SurveyPort,
    command: &Command,
) -> Result<Option<Command>, ControlError> {
    trusted_aof::check(state, command)?;
    if let Some(group) = write_fence::group_to_survey(state, command)? {
        write_fence::after_survey(&survey(&group).await)?;
    }
    match requests::group_to_survey(state, command)? {
        Some(group) => Ok(requests::after_survey(&group, command, &survey(&group).await)?),
        None => Ok(None),
    }
}

/// Puts `durability sync` in force for groups that request it, once they are suitable, and reports settings that void it.
pub async fn run_surveys(
    raft: RaftHandle,
    survey: SurveyPort,
    mut masters: MasterSurveys,
    quorum_actor: Recipient<ToQuorum>,
) {
    let mut troubled = BTreeSet::new();
    for round in (0..ROUNDS_PER_SURVEY).cycle() {
        tokio::time::sleep(ROUND).await;
        let due: Vec<Arc<Group>> = raft
            .state()
            .groups
            .values()
            .filter(|group| {
                let (options, ledger) = (&group.options, group.ledger.as_deref());
                let is_pending = options.is_sync
                    && ledger.is_none_or(|ledger| options.trusts_aof && !ledger.is_aof_trusted);
                (options.is_sync || options.fences_master())
                    && (round == 0 || is_pending || troubled.contains(&group.name))
            })
            .cloned()
            .collect();
        troubled = stream::iter(due)
            .map(|group| review(group, &raft, &survey, &quorum_actor))
            .buffer_unordered(GROUPS_AT_ONCE)
            .filter_map(std::future::ready)
            .collect()
            .await;
        for surveyed in masters.round(&raft.state()).await {
            // This fails only during shutdown.
            let _ = quorum_actor.send(ToQuorum(surveyed)).await;
        }
    }
}

/// Returns the group's name if the survey found a problem.
async fn review(
    group: Arc<Group>,
    raft: &RaftHandle,
    survey: &SurveyPort,
    quorum_actor: &Recipient<ToQuorum>,
) -> Option<MasterName> {
    let (surveyed, name) = (survey(&group).await, &group.name);
    let (found, enable) = requests::review_sync(&raft.state(), &group, &surveyed);
    if let Some(command) = enable
        && let Proposal::Applied { .. } = raft.propose(command, crate::deadlines::NO_MAJORITY).await
        && group.ledger.is_none()
    {
        tracing::info!("{name}: durability sync is in force");
    }
    let troubled = (!found.is_empty()).then(|| name.clone());
    let survey = Survey::of(&group, &surveyed, found);
    // This fails only during shutdown.
    let _ = quorum_actor
        .send(ToQuorum(GroupsInput::Surveyed(name.clone(), survey)))
        .await;
    troubled
}
