//! Imports the configuration file's per-master lines into the Raft log at startup.
//!
//! The data directory keeps the lines that were last applied, so that an operator's edits can be detected. The rules are in
//! `config::seed`, and under "Edits" in docs/reference/CONFIGURATION.md.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_store::{Authority, LocalFacts, RaftHandle, RaftRole};
use sentinel_core::commit::files::{FileLines, RecordFile, has_line};
use sentinel_core::commit::{Attribution, Command, GroupOptions, OptionChange, State};
use sentinel_proto::{HostPort, MasterName, SentinelId};

use crate::changes::file_records::{OwnFile, lines_of};
use crate::changes::submitting::{RECHECK_INTERVAL, propose_all, run_bounded};
use crate::changes::withheld::{WithheldAddress, withhold};
use crate::clock::SharedClock;
use crate::config::{MasterConfig, seed};
use crate::dns::Resolver;
use crate::net::outgoing::Outgoing;
use crate::redis::link::LinkSettings;
use crate::redis::survey::is_master;
use crate::views::view::NodeView;

use crate::config::authorship::{Comparison, compare, nearer};

/// The lines as this node last applied or wrote them.
const APPLIED_KEY: &str = "config-lines";
/// The lines that this node is about to write, or has written.
const PENDING_KEY: &str = "config-lines-next";
/// The lines of the first start, once they have changed.
const FIRST_KEY: &str = "config-lines-first";
/// The lines as the operator wrote them. It exists once this node has rewritten the file.
const OPERATOR_KEY: &str = "config-lines-operator";
/// Not empty if the operator's lines come from a file that a sentinel had rewritten before this directory existed, and the log
/// has no record of them.
const INHERITED_KEY: &str = "config-lines-inherited";
/// The delay after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// What is left to do once the file is applied.
pub struct Seeded {
    /// The edited addresses that could disable failover if applied now.
    pub withheld: Vec<WithheldAddress>,
    /// The file's options.
    pub file: OwnFile,
}

/// Applies the file, attributed to `by`, and retries while there is no majority. `facts` is the data directory's key-value store.
pub async fn run(
    config: &crate::config::Config,
    facts: &LocalFacts,
    raft: &RaftHandle,
    (view, outgoing): (&NodeView, &Outgoing),
    clock: &SharedClock,
    by: impl Fn() -> Attribution,
) -> Seeded {
    let myid = &view.myid;
    let (resolver, masters) = (outgoing.resolver(), &config.masters);
    let Comparison {
        before: remembered,
        operator,
    } = load_baseline(config, facts).await;
    masters
        .iter()
        .for_each(|master| resolver.prefetch(&master.address.host));
    view.edited_addresses
        .store(Arc::new(edited_addresses(masters, remembered.as_deref())));
    let written = match operator.as_deref() {
        Some(text) => seed::from_lines(text).map(|masters| lines_of(&masters)),
        None => Some(lines_of(masters)),
    };
    let is_rewritten = crate::config::is_rewritten(&config.main_text);
    let mut is_inherited = is_rewritten && (remembered.is_none() || was_inherited(facts).await);
    let mut warned = Vec::new();
    let masters = &mut masters.clone();
    let mut withheld = Vec::new();
    loop {
        wait_for_majority(raft).await;
        // Compare with everything committed so far, not with what happened to be on this disk.
        let unjoined = raft.status().role == RaftRole::Unjoined;
        let confirmed = if unjoined {
            None
        } else {
            Some(raft.confirm_authority(crate::deadlines::NO_MAJORITY).await)
        };
        if let Some(Authority::Denied(why)) = confirmed {
            tracing::debug!("cannot apply the configuration file yet: {why}");
            tokio::time::sleep(RETRY_AFTER).await;
            continue;
        }
        let state = raft.state();
        withheld.extend(withhold(masters, remembered.as_deref(), &state, (myid, outgoing)).await);
        let canonicalized = canonicalized(masters, remembered.as_deref(), &state, resolver);
        let mut seeding = seed::plan_seeding(&canonicalized, remembered.as_deref(), &state, clock.wall());
        if seeding.disputed.is_empty() {
            warn(&seeding.warnings, &mut warned);
        }
        seeding
            .commands
            .extend(confirmed_moves(&seeding.disputed, &state, (myid, outgoing)).await);
        forget_reloaded(&mut seeding.replaced, config, &state, myid);
        // The edit is recorded before the file is rewritten, which would otherwise discard it.
        let edited = written.as_ref().filter(|_| !seeding.replaced.is_empty());
        let records = edited
            .into_iter()
            .flat_map(|lines| RecordFile::of_edit(&state, myid, lines, &seeding.replaced, !is_inherited));
        seeding
            .commands
            .extend(records.map(|record| Command::RecordFile(Box::new(record))));
        if propose_all(seeding.commands, raft, &by).await {
            is_inherited &= edited.is_none();
            break;
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
    // Another node's file may have been applied first, so warn about values that differ.
    let state = raft.state();
    let canonicalized = canonicalized(masters, remembered.as_deref(), &state, resolver);
    let differences = seed::plan_seeding(&canonicalized, remembered.as_deref(), &state, clock.wall());
    warn(&differences.warnings, &mut warned);
    store_inherited(facts, is_inherited).await;
    store_applied(facts, seed::to_lines(masters), operator).await;
    view.edited_addresses.store(Arc::default());
    Seeded {
        withheld,
        file: OwnFile::new(config, written, is_inherited),
    }
}

/// A password file that changed while the sentinel ran has been recorded already. As an edit, it would undo a later `SENTINEL SET`.
fn forget_reloaded(
    replaced: &mut FileLines,
    config: &crate::config::Config,
    state: &State,
    myid: &SentinelId,
) {
    for master in config
        .masters
        .iter()
        .filter(|master| config.has_password_file(&master.name))
    {
        let password = OptionChange::AuthPass(master.options.auth_pass.clone());
        if let Some(lines) = replaced
            .get_mut(&master.name)
            .filter(|_| has_line(state, myid, &master.name, &password))
        {
            lines.retain(|line| !matches!(line, OptionChange::AuthPass(_)));
        }
    }
    replaced.retain(|_, lines| !lines.is_empty());
}

/// An edited address is `disputed` if the master has failed over since the line was written. It is applied only if a master
/// answers there, and none at the committed address.
async fn confirmed_moves(
    disputed: &[(MasterName, HostPort)],
    state: &State,
    (myid, outgoing): (&SentinelId, &Outgoing),
) -> Vec<Command> {
    let checks = disputed.iter().map(|(master, address)| async {
        let group = state.groups.get(master.as_str())?;
        let link = |server: &HostPort| LinkSettings::of(group, server.clone(), myid, outgoing);
        let has_moved = is_master(&link(address)).await && !is_master(&link(&group.address)).await;
        has_moved.then(|| Command::SetAddress {
            master: master.clone(),
            address: address.clone(),
            expected: group.address.clone(),
        })
    });
    run_bounded(checks.collect()).await
}

fn edited_addresses(masters: &[MasterConfig], remembered: Option<&str>) -> BTreeMap<MasterName, HostPort> {
    let addresses = |masters: &[MasterConfig]| -> BTreeMap<_, _> {
        masters
            .iter()
            .map(|master| (master.name.clone(), master.address.clone()))
            .collect()
    };
    let (before, mut now) = (
        addresses(&remembered.and_then(seed::from_lines).unwrap_or_default()),
        addresses(masters),
    );
    now.retain(|name, address| before.get(name).is_some_and(|before| before != address));
    now
}

async fn was_inherited(facts: &LocalFacts) -> bool {
    let facts = facts.clone();
    let read = tokio::task::spawn_blocking(move || StoredLines::new(&facts).is_inherited());
    read.await.unwrap_or(true)
}

async fn store_inherited(facts: &LocalFacts, is_inherited: bool) {
    let facts = facts.clone();
    let written = tokio::task::spawn_blocking(move || {
        let stored = StoredLines::new(&facts);
        if is_inherited != stored.is_inherited()
            && let Err(why) = stored.put(INHERITED_KEY, if is_inherited { "yes" } else { "" })
        {
            tracing::warn!("cannot record the applied configuration: {why}");
        }
    });
    // Fails only while the process ends.
    let _ = written.await;
}

/// Applies each edit once it is safe. `facts` is absent if the file is rewritten, because that records its lines too.
pub async fn apply_withheld(
    mut edits: Vec<WithheldAddress>,
    facts: Option<LocalFacts>,
    raft: &RaftHandle,
    via: (&SentinelId, &Outgoing),
    by: impl Fn() -> Attribution,
) {
    if facts.is_none() && !edits.is_empty() {
        tracing::warn!(
            "If this sentinel restarts while an edited address waits, the edit is forgotten. Then edit it again"
        );
    }
    while !edits.is_empty() {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        let each = edits.iter().map(|edit| async {
            Some(propose_all(vec![edit.command_if_safe(raft, via).await?], raft, &by).await)
        });
        run_bounded(each.collect()).await;
        let state = raft.state();
        let ended: Vec<_> = edits
            .extract_if(.., |edit| edit.pending_group(&state).is_none())
            .collect();
        if let Some(facts) = facts.as_ref().filter(|_| !ended.is_empty()) {
            store_edits(facts, ended).await;
        }
    }
}

/// Records finished edits as applied. Otherwise the next start would take them for new edits, and revert a later `SENTINEL SET`.
async fn store_edits(facts: &LocalFacts, edits: Vec<WithheldAddress>) -> Option<()> {
    let source = facts.clone();
    let lines = tokio::task::spawn_blocking(move || StoredLines::new(&source).get(APPLIED_KEY))
        .await
        .ok()??;
    let mut masters = seed::from_lines(&lines)?;
    edits.iter().for_each(|edit| edit.record(&mut masters));
    store_applied(facts, seed::to_lines(&masters), None).await;
    Some(())
}

/// Uses the committed form of an equivalent address, since another node's file may have written it differently. This applies
/// only to the first start: a later edit of an address is taken literally.
fn canonicalized(
    masters: &[MasterConfig],
    remembered: Option<&str>,
    state: &State,
    resolver: &Resolver,
) -> Vec<MasterConfig> {
    let mut masters = masters.to_vec();
    for master in masters.iter_mut().filter(|_| remembered.is_none()) {
        let group = state.groups.get(&master.name);
        if let Some(group) = group.filter(|group| resolver.same(&group.address, &master.address)) {
            master.address = group.address.clone();
        }
    }
    masters
}

/// Returns at once on a node that has not joined, because it applies changes to its local settings.
async fn wait_for_majority(raft: &RaftHandle) {
    let mut status = raft.watch();
    // An error means that Raft has stopped, which the proposal will report.
    let _ = status
        .wait_for(|s| s.role == RaftRole::Unjoined || (s.has_majority && s.raft_leader.is_some()))
        .await;
}

fn warn(warnings: &[String], warned: &mut Vec<String>) {
    for warning in warnings {
        if !warned.contains(warning) {
            tracing::warn!("{warning}");
            warned.push(warning.clone());
        }
    }
}

async fn load_baseline(config: &crate::config::Config, facts: &LocalFacts) -> Comparison {
    let (facts, lines) = (facts.clone(), seed::to_lines(&config.masters));
    // Under `rewrite-config yes`, unlike `auto`, deleting a line that only this node wrote counts as an edit.
    let is_explicit = config.sentinel.rewrite_config == Some(true);
    let read = tokio::task::spawn_blocking(move || {
        let remembered = StoredLines::new(&facts);
        compare(
            &lines,
            remembered.baseline(&lines),
            remembered.get(OPERATOR_KEY),
            is_explicit,
        )
    })
    .await;
    read.unwrap_or_default()
}

/// Records `lines` as applied. `operator`, if given, replaces the stored copy of the operator's own lines.
async fn store_applied(facts: &LocalFacts, lines: String, operator: Option<String>) {
    let facts = facts.clone();
    let written = tokio::task::spawn_blocking(move || {
        let remembered = StoredLines::new(&facts);
        let kept = operator.map_or(Ok(()), |operator| remembered.put(OPERATOR_KEY, &operator));
        if let Err(why) = kept.and_then(|()| remembered.store_pending(&lines)) {
            tracing::warn!("cannot record the applied configuration: {why}");
        }
        remembered.store(&lines);
    });
    // Fails only while the process ends.
    let _ = written.await;
}

/// The stored copies of the file's per-master lines. They are recorded both before and after a rewrite, because a crash in
/// between may leave either version in the file. All methods block on the disk.
#[derive(Debug)]
pub(crate) struct StoredLines<'a> {
    facts: &'a LocalFacts,
}

impl<'a> StoredLines<'a> {
    pub(crate) fn new(facts: &'a LocalFacts) -> Self {
        Self { facts }
    }

    /// The baseline for detecting edits: the stored version from which the file's `lines` derive.
    fn baseline(&self, lines: &str) -> Option<String> {
        match (self.get(APPLIED_KEY), self.get(PENDING_KEY)) {
            (Some(last), Some(next)) => Some(nearer(lines, last, next)),
            (last, next) => last.or(next),
        }
    }

    /// Each master's options as this sentinel first read them. The local state that it used before joining a cluster started from
    /// these, whatever the file says now.
    pub(crate) fn first_options(&self, current: &[MasterConfig]) -> BTreeMap<MasterName, GroupOptions> {
        let earlier = [APPLIED_KEY, FIRST_KEY]
            .into_iter()
            .filter_map(|key| seed::from_lines(&self.get(key)?));
        let oldest_last = current.iter().cloned().chain(earlier.flatten());
        oldest_last.map(|master| (master.name, master.options)).collect()
    }

    fn is_inherited(&self) -> bool {
        self.get(INHERITED_KEY).is_some_and(|mark| !mark.is_empty())
    }

    /// The operator's own lines.
    pub(crate) fn operator_lines(&self) -> Option<String> {
        self.get(OPERATOR_KEY).or_else(|| self.get(APPLIED_KEY))
    }

    /// Sets the operator's lines aside before this node first writes its own.
    pub(crate) fn keep_operator_lines(&self) -> Result<(), String> {
        self.operator_lines()
            .map_or(Ok(()), |lines| self.put(OPERATOR_KEY, &lines))
    }

    /// Records lines that are about to be written.
    pub(crate) fn store_pending(&self, lines: &str) -> Result<(), String> {
        self.put(PENDING_KEY, lines)
    }

    /// Records lines that were applied or written.
    pub(crate) fn store(&self, lines: &str) {
        let first = self
            .get(APPLIED_KEY)
            .filter(|last| last != lines && self.get(FIRST_KEY).is_none());
        let kept = first.map_or(Ok(()), |first| self.put(FIRST_KEY, &first));
        if let Err(why) = kept.and_then(|()| self.put(APPLIED_KEY, lines)) {
            tracing::warn!("cannot record the applied configuration: {why}");
        }
    }

    /// Undoes `store_pending` after a failed write.
    pub(crate) fn discard_pending(&self) {
        if let Some(last) = self.get(APPLIED_KEY) {
            // A failure is harmless, because the next start compares with both versions.
            let _ = self.store_pending(&last);
        }
    }

    fn put(&self, key: &str, lines: &str) -> Result<(), String> {
        if self.get(key).is_some_and(|present| present == lines) {
            return Ok(());
        }
        let written = self.facts.put(key, lines.as_bytes());
        written.map_err(|error| error.to_string())
    }

    fn get(&self, key: &str) -> Option<String> {
        match self.facts.get(key) {
            Ok(bytes) => bytes.and_then(|bytes| String::from_utf8(bytes).ok()),
            Err(error) => {
                tracing::warn!("cannot read the previously applied configuration: {error}");
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_is_measured_against_the_text_it_was_made_in() {
        let (last, next) = ("a 1\nb 1\nc 1\n", "a 2\nb 2\nc 1\n");
        let of = |lines: &str| nearer(lines, last.to_owned(), next.to_owned());
        assert_eq!((of(last), of(next)), (last.to_owned(), next.to_owned()));
        assert_eq!(of("a 1\nb 1\nc 9\n"), last);
        assert_eq!(of("a 2\nb 2\nc 9\n"), next);
    }
}
