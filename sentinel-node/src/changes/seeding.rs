//! Imports the configuration file's per-master lines into the Raft log at startup.
//!
//! The data directory keeps the lines that were last applied, so that an operator's edits can be detected. The rules are in
//! `config::seed`, and under "Edits" in docs/reference/CONFIGURATION.md.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_store::{Authority, LocalFacts, Proposal, RaftHandle, RaftRole};
use sentinel_core::commit::OptionChange;
use sentinel_core::commit::files::FileLines;
use sentinel_core::commit::payload::Import;
use sentinel_core::commit::{Attribution, Command, GroupOptions, Rejection, State};
use sentinel_core::operators::requests::DURABILITY_NEEDS_UPGRADE;
use sentinel_core::operators::safeguards;
use sentinel_proto::{HostPort, MasterName, SentinelId};

use crate::changes::control::attributed;
use crate::changes::file_records::lines_of;
use crate::changes::withheld::{RECHECK_INTERVAL, WithheldEdit, corrected_login, run_bounded, withhold};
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
/// Not empty if the stored operator's lines come from a file that a sentinel had rewritten before this directory existed.
const INHERITED_KEY: &str = "config-lines-inherited";
/// The delay after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// How often to check for a log version that supports `durability sync`. A new or upgraded cluster needs a moment to commit it.
const VERSION_TRIES: u32 = 20;

/// What is left to do once the file is applied.
pub struct Seeded {
    /// The edits that could disable failover if applied now, such as a password that the servers reject.
    pub withheld: Vec<WithheldEdit>,
    /// The lines that the operator wrote, unless they cannot be told from those that a sentinel wrote.
    pub operator: Option<FileLines>,
}

/// Applies the file, attributed to `by`, and retries while there is no majority. `facts` is the data directory's key-value store.
///
/// An edited address is `disputed` if the master has failed over since the line was written. It is applied only if a master
/// answers there, and none at the committed address.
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
    let written = operator_lines(config, facts, (remembered.is_none(), operator.as_deref())).await;
    let mut warned = Vec::new();
    let masters = &mut readable_by_all(masters, raft).await;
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
        let checks = seeding.disputed.iter().map(|(master, address)| async {
            let group = state.groups.get(master.as_str())?;
            let link = |server: &HostPort| LinkSettings::of(group, server.clone(), myid, outgoing);
            let has_moved = is_master(&link(address)).await && !is_master(&link(&group.address)).await;
            has_moved.then(|| Command::SetAddress {
                master: master.clone(),
                address: address.clone(),
                expected: group.address.clone(),
            })
        });
        seeding
            .commands
            .extend(futures::future::join_all(checks).await.into_iter().flatten());
        if propose_all(seeding.commands, raft, &by).await {
            break;
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
    // Another node's file may have been applied first, so warn about values that differ.
    let state = raft.state();
    let canonicalized = canonicalized(masters, remembered.as_deref(), &state, resolver);
    let differences = seed::plan_seeding(&canonicalized, remembered.as_deref(), &state, clock.wall());
    warn(&differences.warnings, &mut warned);
    store_applied(facts, seed::to_lines(masters), operator).await;
    view.edited_addresses.store(Arc::default());
    Seeded {
        withheld,
        operator: written,
    }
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

/// The operator's lines. `operator` has them if this node has rewritten the file. They are unknown if the file was already
/// rewritten at the first start, until a template replaces it.
async fn operator_lines(
    config: &crate::config::Config,
    facts: &LocalFacts,
    (is_first_start, operator): (bool, Option<&str>),
) -> Option<FileLines> {
    let (facts, is_rewritten) = (facts.clone(), crate::config::is_rewritten(&config.main_text));
    let is_inherited = move || {
        let stored = StoredLines::new(&facts);
        let was_inherited = stored.get(INHERITED_KEY).is_some_and(|mark| !mark.is_empty());
        let is_inherited = is_rewritten && (is_first_start || was_inherited);
        if is_inherited != was_inherited
            && let Err(why) = stored.put(INHERITED_KEY, if is_inherited { "yes" } else { "" })
        {
            tracing::warn!("cannot record the applied configuration: {why}");
        }
        is_inherited
    };
    if tokio::task::spawn_blocking(is_inherited).await.ok()? {
        return None;
    }
    Some(match operator {
        Some(text) => lines_of(&seed::from_lines(text)?),
        None => lines_of(&config.masters),
    })
}

/// Applies each edit once it is safe. `facts` is absent if the file is rewritten, because that records its lines too.
/// `applying` is shared with [`super::file_records::run`], which may find the same edit.
pub async fn apply_withheld(
    mut edits: Vec<WithheldEdit>,
    applying: &tokio::sync::Mutex<()>,
    facts: Option<LocalFacts>,
    raft: &RaftHandle,
    via: (&SentinelId, &Outgoing),
    by: impl Fn() -> Attribution,
) {
    if facts.is_none() && !edits.is_empty() {
        tracing::warn!(
            "If this sentinel restarts while an edit waits, the edit is forgotten. 'sentinel-node check' then shows how to apply a changed option"
        );
    }
    while !edits.is_empty() {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        let _applying = applying.lock().await;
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

/// Proposes this file's `auth-user` and `auth-pass` for each master whose servers accept them, but not the committed ones.
pub async fn correct_logins(
    mut masters: Vec<MasterConfig>,
    raft: &RaftHandle,
    via: (&SentinelId, &Outgoing),
    by: impl Fn() -> Attribution,
) {
    while !masters.is_empty() {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        let state = raft.state();
        let each = masters
            .iter()
            .map(|master| async { Some((master.clone(), corrected_login(master, &state, via).await?)) });
        let (open, corrections): (Vec<_>, Vec<_>) = run_bounded(each.collect()).await.into_iter().unzip();
        propose_all(corrections.into_iter().flatten().collect(), raft, &by).await;
        masters = open;
    }
}

/// Records finished edits as applied. Otherwise the next start would take them for new edits, and revert a later `SENTINEL SET`.
async fn store_edits(facts: &LocalFacts, edits: Vec<WithheldEdit>) -> Option<()> {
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

/// Leaves out the options that a member could not read. The next start applies them.
async fn readable_by_all(masters: &[MasterConfig], raft: &RaftHandle) -> Vec<MasterConfig> {
    let mut masters = masters.to_vec();
    let refusal = |change: &OptionChange| match change {
        OptionChange::Durability(true) if !raft.state().supports_durability() => {
            Some(DURABILITY_NEEDS_UPGRADE)
        }
        _ => (change.is_safeguard() && !raft.state().supports_safeguards())
            .then_some(safeguards::NEEDS_UPGRADE),
    };
    let first_refusal = |masters: &[MasterConfig]| {
        masters
            .iter()
            .flat_map(|master| &master.explicit_options)
            .find_map(refusal)
    };
    wait_for_majority(raft).await;
    for _ in 0..VERSION_TRIES {
        if first_refusal(&masters).is_none() {
            return masters;
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
    first_refusal(&masters).inspect(|text| tracing::warn!("{text}, then restart this sentinel"));
    for MasterConfig {
        options,
        explicit_options,
        ..
    } in &mut masters
    {
        for change in explicit_options.extract_if(.., |change| refusal(change).is_some()) {
            change.value_in(&GroupOptions::with_quorum(1)).apply_to(options);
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

/// Proposes the commands in order. Returns false if they must be computed again.
pub(super) async fn propose_all(
    commands: Vec<Command>,
    raft: &RaftHandle,
    by: impl Fn() -> Attribution,
) -> bool {
    for command in commands {
        let description = describe(&command);
        let is_import = matches!(command, Command::Import(_));
        // Avoid the warning in `attributed`: the file of a node that has not joined, or has only just joined, is mostly not
        // an operator's change.
        let state = raft.state();
        let is_change = !matches!(command, Command::RecordFile(_));
        let command = match is_change && !state.is_unjoined() && state.supports_attribution() {
            true => attributed(&state, by(), command),
            false => command,
        };
        match raft.propose(command, crate::deadlines::NO_MAJORITY).await {
            Proposal::Applied { .. } if is_import => tracing::info!("imported {description}"),
            Proposal::Applied { .. } => {}
            // Lost a race against another node's file: the next round compares and warns.
            Proposal::Rejected(Rejection::DuplicateMaster) => return false,
            Proposal::Rejected(reason) => {
                tracing::warn!("{description} in the configuration file was refused: {reason}")
            }
            Proposal::NoMajority(why) | Proposal::Unknown(why) => {
                tracing::debug!("{description} in the configuration file cannot be applied yet: {why}");
                return false;
            }
        }
    }
    true
}

fn describe(command: &Command) -> String {
    match command {
        Command::Monitor { master, .. } => format!("'sentinel monitor {master}'"),
        Command::Import(Import {
            master,
            address,
            config_epoch,
            replicas,
            ..
        }) => format!(
            "Sentinel's saved state for '{master}' (master {address} of config epoch {config_epoch}, {} replicas)",
            replicas.len()
        ),
        Command::SetOptions { master, .. } => format!("a changed option of '{master}'"),
        Command::RecordFile(_) => "the record of the options".to_owned(),
        Command::SetAddress { master, .. } => format!("the changed address of '{master}'"),
        _ => "a line".to_owned(),
    }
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
