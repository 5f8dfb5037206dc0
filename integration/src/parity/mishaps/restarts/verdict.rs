//! Runs a plan of restarts under `sentinel-node` and Redis Sentinel, and compares what became of the acknowledged writes.
//!
//! The two runs make different writes, so writes are matched by their time. One that we acknowledged while Redis Sentinel had no
//! master is not a write that it keeps.
//!
//! If a full sync of the first master finished only under Redis Sentinel, or both runs return to the snapshot of a sync that
//! began later there, before either side had acted, the pair is repeated. So is a pair that differs only in the first master's
//! writes, of which a throttled replica received more there. A seed also fails if no pair could be compared.
//!
//! If the first master stays after a power cut, the unsynced writes that no replica had are not compared.
//!
//! A lost confirmed write is counted under a limit in these cases:
//!
//! - All servers that had it had restarted without an offset.
//! - They had copied a restarted master, and so lacked older confirmed writes that the last master has.
//! - They copied a master within 0.8 seconds of its start after a power cut, before any sentinel could decide.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use anyhow::{Result, anyhow};

use super::plan::{Persistence, Plan, Replica};
use super::run;
use super::timeline::History;
use crate::harness::sentinel::Program;
use crate::parity::{IN_FLIGHT, RULE_REACTION_MS};

/// These are races, so a difference counts if it shows in this many of [`REPEATS`] runs.
const DIFFERENCES: usize = 2;
const REPEATS: usize = 5;
/// Writes of the two runs that are this close in time correspond.
const SAME_TIME_MS: i64 = 50;
/// A loss under both implementations begins and ends at times that differ by this much.
const JITTER_MS: i64 = 250;
/// What an early failover can lose, according to the manual.
const EARLY_LOSS_MS: i64 = 1_300;
/// How long a new master stays without a copy: the default `repl-diskless-sync-delay`, and the time to fail over.
const UNCOPIED_MS: i64 = 6_000;

/// A rewriting replica reconnects within a second of -9 s, and its sync begins 4 to 6 s later.
const EARLIEST_SYNC_MS: i64 = -5_000;
const LATEST_SYNC_MS: i64 = -2_000;

/// What became of an acknowledged write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// The last master has it.
    Kept,
    /// Only another server has it.
    Held,
    Destroyed,
}

/// A confirmed write that the last master lacks, although the sentinels could have kept it. Times are as in [`History`].
#[derive(Debug, Clone)]
pub(super) struct LostWrite {
    pub(super) at: i64,
    pub(super) decided: i64,
    /// The reachable, promotable servers that had it then.
    pub(super) holders: Vec<usize>,
    /// Each of them lacked an earlier confirmed write that the last master has, so no choice could keep both.
    pub(super) is_on_a_fork: bool,
}

/// How one run ended.
#[derive(Debug, Clone)]
pub struct RunResult {
    /// Each acknowledged write, with its time in [`History`].
    pub(super) writes: Vec<(i64, Fate)>,
    /// How many writes of the second client were confirmed.
    pub confirmed: usize,
    /// A sample of those that should not have been lost.
    pub(super) wrongly_lost: Vec<LostWrite>,
    /// The last master.
    pub master: usize,
    /// When the writes were made that the first power cut discarded.
    pub(super) unsynced: Option<RangeInclusive<i64>>,
    /// How often a sentinel paused an isolated master.
    pub pauses: usize,
    /// What became of the writes that the last master lacks.
    pub set_aside: super::Outcomes,
    /// Why the group did not recover by itself.
    pub trouble: Option<String>,
    /// A failover went ahead after `data-grace`, without a server that it had waited for.
    pub(super) has_outwaited_a_server: bool,
    /// A replica began a full sync from a restarted server within the time that the sentinels need to react.
    pub(super) has_copied_a_restarted_master: bool,
    /// A promoted server ended before any other had replicated from it.
    pub(super) has_lost_a_lone_successor: bool,
    /// For each process of the first master until it was replaced, how many full syncs it completed.
    pub(super) first_syncs: Vec<usize>,
    /// For each throttled replica, the time up to which it had the writes of the first master when that ended.
    pub(super) slow_progress: Vec<Option<i64>>,
    pub(super) history: History,
    pub folder: PathBuf,
}

impl RunResult {
    pub fn lost(&self) -> usize {
        self.writes.iter().filter(|(_, fate)| *fate != Fate::Kept).count()
    }

    /// How many of the sampled confirmed writes are lost, although a reachable server had them.
    pub fn wrongly_lost(&self) -> usize {
        self.wrongly_lost.len()
    }

    /// Whether the master and every server that had this write had restarted since, so that none had an offset.
    fn was_incomparable(&self, write: &LostWrite) -> bool {
        // A restarted master takes writes before the sentinels have judged it.
        let judged = match self.history.follows_a_start(write.decided) {
            true => write.decided.saturating_add_unsigned(RULE_REACTION_MS),
            false => write.decided,
        };
        let has_restarted = |server: &usize| {
            // A server still confirms writes for a moment after it was told to stop.
            let mut changes = self.history.exits.iter().chain(&self.history.starts);
            changes.any(|(at, changed)| changed == server && (write.at - SAME_TIME_MS..judged).contains(at))
        };
        write.holders.iter().chain([&self.master]).all(has_restarted)
    }

    /// Whether writes were acknowledged between these times, and the last master has all of them.
    pub fn keeps_writes_between(&self, from_ms: i64, to_ms: i64) -> bool {
        let mut fates = self
            .fates_around(from_ms.midpoint(to_ms), (to_ms - from_ms) / 2)
            .peekable();
        fates.peek().is_some() && fates.all(|fate| fate == Fate::Kept)
    }

    /// Whether any write was acknowledged between these times.
    pub fn has_writes_between(&self, from_ms: i64, to_ms: i64) -> bool {
        self.writes.iter().any(|(at, _)| (from_ms..to_ms).contains(at))
    }

    fn destroyed(&self) -> impl Iterator<Item = i64> + Clone {
        let destroyed = self.writes.iter().filter(|(_, fate)| *fate == Fate::Destroyed);
        destroyed.map(|(at, _)| *at)
    }

    fn fates_around(&self, at: i64, within_ms: i64) -> impl Iterator<Item = Fate> {
        let first = self.writes.partition_point(|(other, _)| *other < at - within_ms);
        let near = self.writes[first..]
            .iter()
            .take_while(move |(other, _)| *other <= at + within_ms);
        near.map(|(_, fate)| *fate)
    }

    /// Whether this run kept the writes that it acknowledged at that time.
    fn keeps_writes_at(&self, at: i64) -> bool {
        let lost = self
            .fates_around(at, JITTER_MS)
            .filter(|fate| *fate != Fate::Kept);
        self.fates_around(at, SAME_TIME_MS).any(|fate| fate == Fate::Kept) && lost.count() <= IN_FLIGHT
    }
}

impl fmt::Display for RunResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} lost", self.lost())?;
        if self.wrongly_lost() > 0 {
            write!(f, ", {} confirmed", self.wrongly_lost())?;
        }
        for (outcome, count) in &self.set_aside {
            write!(f, ", {count} {}", outcome.to_lowercase())?;
        }
        if self.pauses > 0 {
            write!(f, ", {} pauses", self.pauses)?;
        }
        f.write_str(if self.trouble.is_some() { ", operator" } else { "" })
    }
}

/// A limit that `docs/reference/LIMITS.md` states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit {
    /// An early failover loses the last writes of a master that returns with them.
    EarlyFailover,
    /// Without `boot-role`, a restarted master accepts writes until it is replaced or demoted.
    RestartedMaster,
    /// Without `boot-role` or a sync delay, replicas can copy a restarted master before any sentinel acts.
    ImmediateSync,
    /// A server that returns after `data-grace` is protected until an operator decides.
    LateReturn,
    /// Without an AOF, one copy is left after a request has crashed the master and its early successor.
    LastCopy,
    /// Without an AOF, the successor of a restarted master has the only copy until the first full sync.
    LoneSuccessor,
    /// Servers that have all restarted without an offset cannot be compared.
    NoOffsets,
    /// Once clients have written to its few keys, a Redis 6.2 master looks the same whether or not it saved as it ended.
    UnknownLoad,
}

impl Limit {
    /// Every limit.
    pub const ALL: [Self; 8] = [
        Self::EarlyFailover,
        Self::RestartedMaster,
        Self::ImmediateSync,
        Self::LateReturn,
        Self::LastCopy,
        Self::LoneSuccessor,
        Self::NoOffsets,
        Self::UnknownLoad,
    ];

    /// The limit, if any, under which the write of this time may be destroyed.
    fn of_write(plan: &Plan, ours: &RunResult, at: i64) -> Option<Self> {
        let History {
            exits,
            starts,
            crashed,
            most_crashes,
            ..
        } = &ours.history;
        let precedes_exit = exits
            .iter()
            .any(|(exit, _)| (-SAME_TIME_MS..=EARLY_LOSS_MS).contains(&(exit - at)));
        let follows_start = ours.history.follows_a_start(at);
        let has_no_aof = matches!(plan.persistence, Persistence::None | Persistence::Snapshots);
        // One request crashed two of three servers, and then something else ended the third.
        let has_lost_last_copy = plan.replicas.len() == 2
            && *most_crashes == 2
            && crashed.get(..2).is_some_and(|struck| {
                (exits.iter().skip(2)).any(|(exit, server)| at <= *exit && !struck.contains(server))
            });
        let is_uncopied = |(start, _): &(i64, usize)| {
            (exits.iter())
                .any(|(exit, _)| (*start..=exit + SAME_TIME_MS).contains(&at) && exit - start <= UNCOPIED_MS)
        };
        let limits = [
            (
                plan.setup.has_crash_detection && precedes_exit,
                Self::EarlyFailover,
            ),
            (!plan.has_boot_role && follows_start, Self::RestartedMaster),
            (
                !plan.has_boot_role && ours.has_copied_a_restarted_master,
                Self::ImmediateSync,
            ),
            (
                plan.setup.has_crash_detection && has_no_aof && has_lost_last_copy,
                Self::LastCopy,
            ),
            (
                has_no_aof && ours.has_lost_a_lone_successor && starts.iter().any(is_uncopied),
                Self::LoneSuccessor,
            ),
        ];
        limits
            .into_iter()
            .find_map(|(applies, limit)| applies.then_some(limit))
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::EarlyFailover => "An early failover loses up to 1.3 s of writes",
            Self::RestartedMaster => "A restarted master accepts writes until it is replaced",
            Self::ImmediateSync => "Replicas without a sync delay copy a restarted master",
            Self::LateReturn => "A server that returns after data-grace needs an operator",
            Self::LastCopy => "A retried crash leaves one copy without an AOF, and that server failed too",
            Self::LoneSuccessor => "A restarted master's successor fails before its first full sync",
            Self::NoOffsets => "The master and every server with the write restarted without an offset",
            Self::UnknownLoad => "Redis 6.2 does not report what it loaded, and no replica was in sync",
        })
    }
}

/// The judgement of one pair of runs.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Verdict {
    /// We did as well as Redis Sentinel, apart from these limits.
    Ok(BTreeSet<Limit>),
    /// We lost this many confirmed writes that a reachable server had. One such run fails the seed.
    LosesConfirmed(usize),
    /// We destroyed this many writes that Redis Sentinel keeps.
    Destroys(usize),
    /// Only Redis Sentinel kept everything unattended.
    NeedsOperator,
    /// Replication had come further under Redis Sentinel before either side had acted, or a crashing request first struck another
    /// server. The pair shows nothing.
    Incomparable,
}

/// Whether a run has returned to the snapshot of a rewriting replica's full sync. Redis's own timers decide when that was taken.
fn has_fallen_back(plan: &Plan, run: &RunResult) -> bool {
    plan.replicas
        .iter()
        .any(|replica| matches!(replica, Replica::Rewriting))
        && !run.keeps_writes_at(LATEST_SYNC_MS)
}

/// Whether a throttled replica received more under Redis Sentinel, and this write is from before the first master ended.
fn was_further_behind(ours: &RunResult, stock: &RunResult, at: i64) -> bool {
    let mut progress = ours.slow_progress.iter().zip(&stock.slow_progress);
    let exit = ours.history.exits.iter().find(|(_, server)| *server == 0);
    progress.any(|(ours, stock)| ours.is_some() && ours < stock)
        && exit.is_some_and(|(exit, _)| at <= exit + SAME_TIME_MS)
}

fn judge(plan: &Plan, ours: &RunResult, stock: &RunResult) -> Verdict {
    let has_offsets =
        !plan.has_redis_6 && matches!(plan.persistence, Persistence::None | Persistence::Snapshots);
    let was_copied = !plan.has_boot_role && ours.has_copied_a_restarted_master;
    // A power cut closes no port, so the replicas cannot be parked, and the restarted master's first write is no decision.
    let is_undecided =
        |write: &LostWrite| plan.has_power_cut() && ours.history.follows_a_start(write.decided);
    // Without a replica that is behind, a plan writes one key.
    let is_load_unknown = |write: &LostWrite| {
        (plan.has_redis_6 && plan.persistence == Persistence::Snapshots && !plan.has_boot_role)
            && (plan.replicas.iter()).all(|replica| matches!(replica, Replica::Unlinked))
            && ours.master == 0
            && ours.history.follows_a_start(write.decided)
    };
    let limit_of = |write: &LostWrite| match !has_offsets && ours.was_incomparable(write) {
        true => Some(Limit::NoOffsets),
        false if is_load_unknown(write) => Some(Limit::UnknownLoad),
        false => (was_copied && (write.is_on_a_fork || is_undecided(write))).then_some(Limit::ImmediateSync),
    };
    let confirmed: Vec<Option<Limit>> = ours.wrongly_lost.iter().map(limit_of).collect();
    if let count @ 1.. = confirmed.iter().filter(|limit| limit.is_none()).count() {
        return Verdict::LosesConfirmed(count);
    }
    let is_lossier = stock.trouble.is_none() && ours.destroyed().count() > stock.lost() + IN_FLIGHT;
    let was_unsynced = |at: &i64| ours.master == 0 && (ours.unsynced.iter()).any(|span| span.contains(at));
    let excess = ours
        .destroyed()
        .filter(|at| is_lossier && stock.keeps_writes_at(*at) && !was_unsynced(at));
    let is_before_snapshot = has_fallen_back(plan, stock) && excess.clone().all(|at| at < LATEST_SYNC_MS);
    let is_lag = excess.clone().all(|at| was_further_behind(ours, stock, at));
    let excess: Vec<Option<Limit>> = excess.map(|at| Limit::of_write(plan, ours, at)).collect();
    let unexplained = excess.iter().filter(|limit| limit.is_none()).count();
    if unexplained > IN_FLIGHT {
        let mut syncs = ours.first_syncs.iter().zip(&stock.first_syncs);
        return match is_before_snapshot && ours.destroyed().all(|at| at > EARLIEST_SYNC_MS)
            || is_lag
            || syncs.any(|(ours, stock)| ours < stock)
            || ours.history.crashed.first() != stock.history.crashed.first()
        {
            true => Verdict::Incomparable,
            false => Verdict::Destroys(unexplained),
        };
    }
    let mut limits: BTreeSet<Limit> = excess
        .iter()
        .flatten()
        .copied()
        .filter(|_| excess.len() > IN_FLIGHT)
        .collect();
    limits.extend(confirmed.into_iter().flatten());
    if ours.trouble.is_some() && stock.trouble.is_none() && stock.lost() <= IN_FLIGHT {
        if !ours.has_outwaited_a_server {
            return Verdict::NeedsOperator;
        }
        limits.insert(Limit::LateReturn);
    }
    Verdict::Ok(limits)
}

/// The runs of a plan, and their verdicts. It prints as table cells.
#[derive(Debug)]
pub struct Comparison(Vec<(RunResult, RunResult, Verdict)>);

impl Comparison {
    fn differences(&self) -> impl Iterator<Item = &(RunResult, RunResult, Verdict)> {
        self.0
            .iter()
            .filter(|(.., verdict)| !matches!(verdict, Verdict::Ok(_) | Verdict::Incomparable))
    }

    fn loses_confirmed(&self) -> bool {
        (self.0.iter()).any(|(.., verdict)| matches!(verdict, Verdict::LosesConfirmed(_)))
    }

    /// Whether the seed passes. It cannot pass without one comparable pair that agrees.
    #[must_use]
    pub fn is_acceptable(&self) -> bool {
        let has_agreed = (self.0.iter()).any(|(.., verdict)| matches!(verdict, Verdict::Ok(_)));
        has_agreed && !self.loses_confirmed() && self.differences().count() < DIFFERENCES
    }

    /// The limits that any of the runs relied on.
    pub fn limits(&self) -> impl Iterator<Item = Limit> {
        let relies_on = |limit: &Limit| {
            (self.0.iter())
                .any(|(.., verdict)| matches!(verdict, Verdict::Ok(limits) if limits.contains(limit)))
        };
        Limit::ALL.into_iter().filter(relies_on)
    }

    /// What became of the writes that our first run lost.
    #[must_use]
    pub fn set_aside(&self) -> super::Outcomes {
        self.0
            .first()
            .map(|(ours, ..)| ours.set_aside.clone())
            .unwrap_or_default()
    }

    /// For each run that differed: when the destroyed writes were made, and the folders that `SENTINEL_TEST_KEEP` keeps.
    #[must_use]
    pub fn details(&self) -> String {
        let describe = |(ours, stock, verdict): &(RunResult, RunResult, Verdict)| {
            format!(
                "\n{verdict:?}: destroyed from {:?} to {:?} ms; first wrongly lost: {:?}; crashed: {:?} and {:?}; {}\nours in {}, Redis Sentinel in {}",
                ours.destroyed().next(),
                ours.destroyed().last(),
                ours.wrongly_lost.first(),
                ours.history.crashed,
                stock.history.crashed,
                ours.trouble.as_deref().unwrap_or("the group recovered"),
                ours.folder.display(),
                stock.folder.display()
            )
        };
        self.differences().map(describe).collect()
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ours, stock, verdict) = self.differences().next().or(self.0.first()).ok_or(fmt::Error)?;
        write!(f, "{ours} | {stock} | ")?;
        let (differences, runs) = (self.differences().count(), self.0.len());
        match verdict {
            Verdict::Ok(_) => f.write_str("ok")?,
            Verdict::Incomparable if self.is_acceptable() => {
                write!(f, "ok, the first of {runs} was incomparable")?;
            }
            Verdict::Incomparable => write!(f, "UNDECIDED, all {runs} were incomparable")?,
            _ if self.is_acceptable() => write!(f, "ok, {verdict:?} in {differences} of {runs}")?,
            _ => write!(f, "WORSE, {verdict:?} in {differences} of {runs}")?,
        }
        self.limits().try_for_each(|limit| write!(f, ", limit {limit:?}"))
    }
}

/// Runs a plan under both implementations at once, and repeats it after a difference. An error means that its steps could not be
/// carried out.
pub fn compare(plan: &Plan, program: &Program) -> Result<Comparison> {
    let mut comparison = Comparison(Vec::new());
    loop {
        let (ours, stock) = std::thread::scope(|scope| {
            let stock = scope.spawn(|| run(plan, &Program::Stock));
            let ours = scope.spawn(|| run(plan, program));
            (ours.join(), stock.join())
        });
        let panicked = |_| anyhow!("a run panicked");
        let (ours, stock) = (ours.map_err(panicked)??, stock.map_err(panicked)??);
        let verdict = judge(plan, &ours, &stock);
        let is_incomparable = verdict == Verdict::Incomparable;
        comparison.0.push((ours, stock, verdict));
        let is_open = is_incomparable || (1..DIFFERENCES).contains(&comparison.differences().count());
        if !is_open || comparison.loses_confirmed() || comparison.0.len() == REPEATS {
            return Ok(comparison);
        }
    }
}
