//! Keeps this sentinel's file recorded in the log. On the Raft leader, it also applies the options that the voters' files have
//! changed. The rules are in [`sentinel_core::commit::files`].

use std::sync::Arc;
use std::time::Duration;

use raft_store::RaftHandle;
use sentinel_core::clients::credentials::is_accepted;
use sentinel_core::commit::files::{self, FileLines, RecordFile};
use sentinel_core::commit::{Attribution, Command, Group, OptionChange, State};
use sentinel_core::observe::preflight::files::differing_line;
use sentinel_proto::{MasterName, SentinelId};

use crate::changes::logins::{login, try_logins};
use crate::changes::submitting::{RECHECK_INTERVAL, propose_all, run_bounded};
use crate::config::{Config, MasterConfig};
use crate::net::outgoing::Outgoing;
use crate::views::view::NodeView;

/// A replacement must record its file while its predecessor is still a voter, which lasts at least a second.
const JOINING_INTERVAL: Duration = Duration::from_millis(250);

/// The option lines of these masters.
#[must_use]
pub fn lines_of(masters: &[MasterConfig]) -> FileLines {
    let lines = |master: &MasterConfig| files::recorded_lines(&master.options, &master.explicit_options);
    masters
        .iter()
        .map(|master| (master.name.clone(), lines(master)))
        .collect()
}

/// The options in this sentinel's file.
pub struct OwnFile {
    /// The lines that were read.
    read: FileLines,
    /// The lines that the operator wrote.
    operator: FileLines,
    /// Those cannot be told from lines that a sentinel wrote, so they are recorded only once one is edited.
    is_inherited: bool,
    /// The masters that have an `auth-pass-file`.
    with_password_file: Vec<MasterName>,
}

impl OwnFile {
    pub(super) fn new(config: &Config, operator: Option<FileLines>, is_inherited: bool) -> Self {
        let read = lines_of(&config.masters);
        Self {
            with_password_file: read
                .keys()
                .filter(|name| config.has_password_file(name))
                .cloned()
                .collect(),
            is_inherited: is_inherited || operator.is_none(),
            operator: operator.unwrap_or_else(|| read.clone()),
            read,
        }
    }

    /// Treats each password file that has changed as an edit. Returns whether there was one, and the log now has it.
    async fn record_passwords(
        &mut self,
        raft: &RaftHandle,
        (myid, outgoing): (&SentinelId, &Outgoing),
        by: &impl Fn() -> Attribution,
    ) -> bool {
        let is_password = |line: &OptionChange| matches!(line, OptionChange::AuthPass(_));
        let changed = self.with_password_file.iter().filter_map(|master| {
            let new = OptionChange::AuthPass(outgoing.file_login(master)?.1);
            let old = self
                .read
                .get(master)?
                .iter()
                .find(|line| is_password(line) && **line != new)?;
            Some(((master.clone(), vec![old.clone()]), (master.clone(), new)))
        });
        let (replaced, passwords): (FileLines, Vec<_>) = changed.unzip();
        if passwords.is_empty() {
            return false;
        }
        let with_passwords = |lines: &FileLines| {
            let mut lines = lines.clone();
            for (master, password) in &passwords {
                let lines = lines.entry(master.clone()).or_default();
                lines.retain(|line| !is_password(line));
                lines.push(password.clone());
            }
            lines
        };
        let (state, operator) = (raft.state(), with_passwords(&self.operator));
        let commands = if state.is_unjoined() {
            let is_from_file = |master| {
                let previous = replaced.get(master).and_then(|lines| lines.first());
                let both = state.groups.get(master).zip(previous);
                both.is_some_and(|(group, previous)| group.options.follows_login_of(Some(&previous.value())))
            };
            let passwords = passwords
                .iter()
                .filter(|(master, _)| is_from_file(master))
                .cloned();
            passwords
                .map(|(master, password)| Command::SetOptions {
                    master,
                    changes: vec![password],
                })
                .collect()
        } else {
            let records = RecordFile::of_edit(&state, myid, &operator, &replaced, !self.is_inherited);
            records
                .into_iter()
                .map(|record| Command::RecordFile(Box::new(record)))
                .collect()
        };
        let is_done = propose_all(commands, raft, by).await;
        if is_done {
            tracing::info!("The changed password file now counts as an edit of this sentinel");
            (self.read, self.operator, self.is_inherited) = (with_passwords(&self.read), operator, false);
        }
        is_done
    }
}

/// Runs until the process ends.
pub async fn run(
    mut file: OwnFile,
    view: &NodeView,
    raft: &RaftHandle,
    via: (&SentinelId, &Outgoing),
    by: impl Fn() -> Attribution,
) {
    // The lines are compared once in each cluster that this sentinel joins, and again at a log version that can store more of them.
    let (mut recorded_in, mut reported_in, mut was_refused) = ((0, 0), 0, false);
    loop {
        let (state, status) = (raft.state(), raft.status());
        let cluster_id = state.membership.cluster_id;
        let is_member = cluster_id != 0 && state.members.contains_key(&status.node) && status.has_majority;
        if is_member && std::mem::replace(&mut reported_in, cluster_id) != cluster_id {
            warn_of_differences(&file.read, &state);
        }
        // Another member's entry drops the record of a sentinel that was not a member at that time.
        let is_recorded = recorded_in == (cluster_id, state.log_version) && state.files.contains_key(via.0);
        let has_lines = !file.is_inherited && !was_refused;
        if has_lines && is_member && !is_recorded {
            let entry = RecordFile::if_needed(&state, status.node, &status.voters, &file.operator);
            let command = entry.map(|entry| Command::RecordFile(Box::new(entry)));
            if propose_all(Vec::from_iter(command), raft, &by).await {
                recorded_in = (cluster_id, state.log_version);
                // A refusal has been logged, and would only be repeated.
                was_refused = !raft.state().files.contains_key(via.0);
            }
        }
        let can_record = is_member || state.is_unjoined();
        // A file that is rewritten shows no lines.
        if can_record && file.record_passwords(raft, via, &by).await && !view.file_lines.load().is_empty() {
            view.file_lines.store(Arc::new(file.read.clone()));
        }
        if raft.is_leader() {
            apply_due(raft, via, &by).await;
        }
        tokio::time::sleep(if has_lines && !is_member {
            JOINING_INTERVAL
        } else {
            RECHECK_INTERVAL
        })
        .await;
    }
}

fn warn_of_differences(file: &FileLines, state: &State) {
    for (group, lines) in file
        .iter()
        .filter_map(|(name, lines)| Some((state.groups.get(name)?, lines)))
    {
        for finding in lines
            .iter()
            .filter_map(|line| differing_line(group, &"this sentinel", line))
        {
            tracing::warn!(
                "{}, {}: {}; {}. To fix it, {}",
                group.name,
                finding.about,
                finding.what,
                finding.why,
                finding.remedy
            );
        }
    }
}

async fn apply_due(raft: &RaftHandle, via: (&SentinelId, &Outgoing), by: impl Fn() -> Attribution) {
    let (state, voters) = (raft.state(), raft.status().voters);
    let (state, voters) = (&state, &voters);
    let all = state
        .groups
        .values()
        .map(|group| (group, files::due(state, voters, group)));
    let each = all
        .filter(|(_, due)| !due.is_empty())
        .map(|(group, due)| async move {
            let mut changes = safe_changes(due, group, state, via).await;
            // An operator may have set an option while the servers were asked.
            let state = raft.state();
            let due = files::due(&state, voters, state.groups.get(&group.name)?);
            changes.retain(|change| due.contains(change));
            (!changes.is_empty()).then(|| Command::SetOptions {
                master: group.name.clone(),
                changes,
            })
        });
    let commands = run_bounded(each.collect()).await;
    propose_all(commands, raft, || {
        let mut by = by();
        "a line that changed in the sentinels' files".clone_into(&mut by.author.request);
        by
    })
    .await;
}

/// Those of `changes` that cannot disable failover now.
async fn safe_changes(
    mut changes: Vec<OptionChange>,
    group: &Group,
    state: &State,
    via: (&SentinelId, &Outgoing),
) -> Vec<OptionChange> {
    let mut options = group.options.clone();
    changes.iter().for_each(|change| change.apply_to(&mut options));
    if changes.iter().any(OptionChange::is_login)
        && !is_accepted(&try_logins(group, &login(&options), via).await)
    {
        changes.retain(|change| !change.is_login());
    }
    let sentinels = state.monitoring_members(&group.name).count();
    changes.retain(|change| match change {
        OptionChange::Durability(_) | OptionChange::FenceMaster(_) => !options.has_conflict(),
        OptionChange::OdownQuorum(wanted) => {
            *wanted <= group.options.odown_quorum || *wanted as usize <= sentinels
        }
        _ => true,
    });
    changes
}
