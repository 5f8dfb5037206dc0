//! Surveys the servers for `durability sync`: before it is enabled, and regularly afterwards.

use std::sync::Arc;
use std::time::Duration;

use actix::Recipient;
use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use raft_store::{Proposal, RaftHandle};
use sentinel_core::groups::GroupsInput;
use sentinel_core::preflight::{Finding, Surveyed, sync};
use sentinel_core::replicated::{Command, Group, LedgerChange, OptionChange, State};
use sentinel_proto::HostPort;

use super::control::ControlError;
use crate::actors::messages::ToQuorum;

const ROUND: Duration = Duration::from_secs(1);
/// Once the guarantee is in force, a group is surveyed in one of this many rounds.
const ROUNDS_IN_FORCE: u8 = 5;
const GROUPS_AT_ONCE: usize = 8;

pub(super) const NEEDS_UPGRADE: &str =
    "durability needs this version on every sentinel: finish the upgrade first";

/// Surveys every server of a group.
pub type SurveyPort = Arc<dyn Fn(&Group) -> BoxFuture<'static, Vec<Surveyed>> + Send + Sync>;

/// Checks a requested command. If it asks for `sync`, returns the command that then puts the guarantee in force.
pub(super) async fn admit(
    state: &State,
    survey: &SurveyPort,
    command: &Command,
) -> Result<Option<Command>, ControlError> {
    let master = match command {
        Command::SetOptions { master, changes }
            if changes
                .iter()
                .any(|change| matches!(change, OptionChange::Durability(_))) =>
        {
            master
        }
        Command::Monitor { master, options, .. } if options.is_sync => master,
        Command::Ledger(master, _) => master,
        _ => return Ok(None),
    };
    if !state.takes_durability() {
        return Err(ControlError::Refused(NEEDS_UPGRADE.to_owned()));
    }
    let Some(mut group) = state.groups.get(master).map(|group| Group::clone(group)) else {
        return Ok(None);
    };
    match command {
        Command::SetOptions { changes, .. } => {
            changes.iter().for_each(|change| change.make(&mut group.options));
            if !group.options.is_sync {
                return Ok(None);
            }
            if !state.may_act(master) {
                return Err(ControlError::Refused(
                    "cannot enable durability sync until failover is enabled: see 'sentinel-node why'"
                        .to_owned(),
                ));
            }
            enable(&group, &survey(&group).await)
                .map(Some)
                .map_err(|found| unsuitable(&found))
        }
        Command::Ledger(_, change) => match &**change {
            LedgerChange::Destroy(server) if is_running(server, &survey(&group).await) => {
                Err(ControlError::Refused(format!(
                    "{server} still answers, or the master still lists it: stop it for good first"
                )))
            }
            _ => Ok(None),
        },
        _ => Ok(None),
    }
}

fn is_running(server: &HostPort, surveyed: &[Surveyed]) -> bool {
    surveyed.iter().any(|other| {
        other.address == *server && other.report.run_id.is_some() || other.report.replicas.contains(server)
    })
}

fn unsuitable(found: &[Finding]) -> ControlError {
    let reasons: Vec<String> = found
        .iter()
        .map(|finding| format!("{}: {} ({})", finding.about, finding.what, finding.remedy))
        .collect();
    ControlError::Refused(format!("cannot enable durability sync. {}", reasons.join("; ")))
}

fn enable(group: &Group, surveyed: &[Surveyed]) -> Result<Command, Vec<Finding>> {
    let change = LedgerChange::Enable(group.config_epoch, sync::enable(group, surveyed)?);
    Ok(Command::Ledger(group.name.clone(), Box::new(change)))
}

/// Enables pending groups once they are suitable, and reports settings that void the guarantee.
pub async fn watch(raft: RaftHandle, survey: SurveyPort, quorum_actor: Recipient<ToQuorum>) {
    for round in (0..ROUNDS_IN_FORCE).cycle() {
        tokio::time::sleep(ROUND).await;
        let due: Vec<Arc<Group>> = raft
            .state()
            .groups
            .values()
            .filter(|group| group.options.is_sync && (round == 0 || group.ledger.is_none()))
            .cloned()
            .collect();
        stream::iter(due)
            .for_each_concurrent(GROUPS_AT_ONCE, |group| {
                review(group, &raft, &survey, &quorum_actor)
            })
            .await;
    }
}

async fn review(
    group: Arc<Group>,
    raft: &RaftHandle,
    survey: &SurveyPort,
    quorum_actor: &Recipient<ToQuorum>,
) {
    let (surveyed, name) = (survey(&group).await, &group.name);
    let found = match enable(&group, &surveyed) {
        _ if group.ledger.is_some() => sync::faults(&surveyed),
        Err(found) => found,
        Ok(_) if !raft.state().takes_durability() => vec![sync::finding(
            name,
            "a sentinel runs an earlier version",
            "upgrade it",
        )],
        Ok(command) => {
            let state = raft.state();
            let is_pending = state.groups.get(name).is_some_and(|group| group.ledger.is_none());
            if is_pending
                && state.may_act(name)
                && let Proposal::Yes { .. } = raft.propose(command, crate::deadlines::NO_MAJORITY).await
            {
                tracing::info!("{name}: durability sync is in force");
            }
            Vec::new()
        }
    };
    // This fails only during shutdown.
    let _ = quorum_actor
        .send(ToQuorum(GroupsInput::Surveyed(
            name.clone(),
            group.ledger.is_some(),
            found,
        )))
        .await;
}
