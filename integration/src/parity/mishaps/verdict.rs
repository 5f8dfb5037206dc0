//! Runs a mishap plan under `sentinel-node` and Redis Sentinel, and compares the outages, lost writes, options and clients. Also
//! checks that `why` predicted the outcome.
//!
//! Two small clients, which behave like Lettuce and rueidis, start at a drawn sentinel. A seed also fails if, in three runs in a
//! row, ours strands one of them and Redis Sentinel does not, is 30 seconds later, or loses more than 3 writes more. A client
//! that ends at another deployment's server falls under a stated limit in `docs/COMPARISON.md`. A starved sentinel's forecast
//! must also be wrong three times. If `SIMULATE-FAILURE` ends a majority, the order of the elections decided the run: a worse
//! result must then also repeat, and `why` is not judged. `why` does not foresee an automatic recovery. If it reported an
//! obstacle, and a recovery led to a failover, it is judged in another run with a longer quiet period. On a saturated machine,
//! the turns of starved sentinels drift apart, and a seed can meet a stated limit in `docs/COMPARISON.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow};

use super::clients::Habit;
use super::plan::{Mistake, Plan, Shortage, Stage, Step, Timed};
use super::run;
use crate::harness::sentinel::Program;
use crate::parity::{IN_FLIGHT, MAX_EXTRA_OUTAGE};

/// The quiet period before `why` is queried and the master is killed.
const CALM: Duration = Duration::from_secs(15);
/// How long Redis Sentinel gets to find a master.
const TIMEOUT: Duration = Duration::from_secs(45);
/// A difference that chance can cause counts if this many runs in a row show it.
const REPEATS: usize = 3;

/// The commands that switch failover off wherever they apply.
const HARMFUL: [&str; 3] = ["REMOVE $m", "SET $m quorum 9", "SET $m auth-pass mistyped"];

/// One sentinel's prediction, from `why`, of whether a failover would work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Forecast {
    FailsOver,
    /// The reason, and its text.
    Blocked(String, String),
    NoAnswer,
}

impl Forecast {
    pub(super) fn is_blocked_by(&self, wanted: &str) -> bool {
        matches!(self, Self::Blocked(reason, _) if reason == wanted)
    }

    /// An obstacle with a time limit only delays the failover.
    pub(super) fn of(why: Result<serde_json::Value>) -> Self {
        let Ok(why) = why else { return Self::NoAnswer };
        let (obstacle, text) = (&why["obstacle"], |value: &serde_json::Value| {
            value.as_str().unwrap_or_default().to_owned()
        });
        match why["can_fail_over"] == true || obstacle["until_ms"].is_u64() {
            true => Self::FailsOver,
            false => Self::Blocked(text(&obstacle["reason"]), text(&obstacle["text"])),
        }
    }
}

/// How one run ended.
#[derive(Debug, Clone)]
pub(super) struct RunResult {
    /// How often a sentinel paused an isolated master.
    pub(super) pauses: usize,
    /// From the kill until a master worked; `None` if none did.
    pub(super) outage: Option<Duration>,
    /// Acknowledged writes that this master lacks.
    pub(super) lost: usize,
    /// The small clients that do not write to this master.
    pub(super) stranded: Vec<Habit>,
    /// The small clients that are connected to another deployment's server.
    pub(super) misled: Vec<Habit>,
    /// The values that the sentinels report for each option, before the kill.
    pub(super) options: BTreeMap<&'static str, BTreeSet<String>>,
    /// Each sentinel's forecast before the kill, and at the end. Empty for Redis Sentinel.
    pub(super) before: Vec<Forecast>,
    pub(super) afterwards: Vec<Forecast>,
    /// `SIMULATE-FAILURE` ended most sentinels. Under either implementation, that depends on which of them win the elections.
    pub(super) has_crashed_majority: bool,
    /// A sentinel recovered the cluster automatically.
    pub(super) has_recovered: bool,
    pub folder: PathBuf,
}

impl RunResult {
    /// Whether `why` predicted the outcome. At least half of the replies must predict a failover that happens, since an excluded
    /// sentinel reports only its own obstacle. None may predict a failover that does not happen.
    fn was_predicted(&self) -> bool {
        let answers = self
            .before
            .iter()
            .filter(|forecast| **forecast != Forecast::NoAnswer);
        let promises = answers
            .clone()
            .filter(|forecast| **forecast == Forecast::FailsOver)
            .count();
        match self.outage {
            Some(_) => promises * 2 >= answers.count(),
            None => promises == 0,
        }
    }
}

impl fmt::Display for RunResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.pauses > 0 {
            write!(f, "{} pauses, ", self.pauses)?;
        }
        match self.outage {
            Some(outage) => {
                write!(f, "{:.1} s, {} lost", outage.as_secs_f64(), self.lost)?;
                self.stranded.iter().try_for_each(|habit| {
                    let is_misled = self.misled.contains(habit);
                    let place = if is_misled { " at an unrelated server" } else { "" };
                    write!(f, ", {habit:?} stranded{place}")
                })
            }
            None => f.write_str("no master"),
        }
    }
}

/// The judgement of one seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// We did as well as Redis Sentinel, or better.
    Ok,
    /// We did worse, for a reason that the manual lists.
    Exception(&'static str),
    /// Only Redis Sentinel ended with a working master.
    NoMaster,
    /// Our master came too late.
    Late,
    /// We lost more writes.
    Lossy,
    /// A small client found the master only under Redis Sentinel.
    Stranded,
    /// After a change of the files, this option has another value than under Redis Sentinel.
    WrongValue(&'static str),
    /// `why` did not predict the outcome.
    WrongForecast,
}

impl Verdict {
    /// Whether the seed passes.
    #[must_use]
    pub fn is_acceptable(self) -> bool {
        matches!(self, Self::Ok | Self::Exception(_))
    }
}

/// The last pair of runs of a plan, and its verdict. It prints as table cells.
#[derive(Debug)]
pub struct Comparison {
    ours: RunResult,
    stock: RunResult,
    /// The judgement.
    pub verdict: Verdict,
}

impl Comparison {
    /// The sentinels' forecasts, and the folders that `SENTINEL_TEST_KEEP` keeps.
    #[must_use]
    pub fn details(&self) -> String {
        let Self { ours, stock, .. } = self;
        format!(
            "options: {:?}\nwhy before the kill: {:?}\nwhy at the end: {:?}\nours in {}, Redis Sentinel in {}",
            ours.options,
            ours.before,
            ours.afterwards,
            ours.folder.display(),
            stock.folder.display()
        )
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} | {} | {:?}", self.ours, self.stock, self.verdict)
    }
}

/// Runs a plan under both implementations at once. An error means that its steps could not be carried out.
pub fn compare(plan: &Plan, program: &Program) -> Result<Comparison> {
    let mut comparison = compare_once(plan, program, CALM)?;
    for _ in 1..REPEATS {
        let was_unlucky = comparison.verdict == Verdict::NoMaster && comparison.ours.has_crashed_majority;
        // A starved sentinel's forecast depends on the moment at which it is asked.
        let is_momentary = comparison.verdict == Verdict::WrongForecast
            && plan.has(|step| matches!(step, Step::Shortage(_, Shortage::NoCpu(_))));
        if was_unlucky
            || is_momentary
            || matches!(
                comparison.verdict,
                Verdict::Late | Verdict::Lossy | Verdict::Stranded
            )
        {
            comparison = compare_once(plan, program, CALM)?;
        }
    }
    // `why` reports an obstacle until an automatic recovery is complete, which takes about as long as `CALM`.
    if comparison.verdict == Verdict::WrongForecast
        && comparison.ours.has_recovered
        && comparison.ours.outage.is_some()
    {
        comparison = compare_once(plan, program, CALM * 2)?;
    }
    Ok(comparison)
}

fn compare_once(plan: &Plan, program: &Program, calm: Duration) -> Result<Comparison> {
    let (ours, stock) = std::thread::scope(|scope| {
        let stock = scope.spawn(|| run(plan, &Program::Stock, calm, TIMEOUT));
        let ours = scope.spawn(|| run(plan, program, calm, TIMEOUT + MAX_EXTRA_OUTAGE));
        (ours.join(), stock.join())
    });
    let panicked = |_| anyhow!("a run panicked");
    let (ours, stock) = (ours.map_err(panicked)??, stock.map_err(panicked)??);
    let verdict = judge(plan, &ours, &stock);
    Ok(Comparison { ours, stock, verdict })
}

fn judge(plan: &Plan, ours: &RunResult, stock: &RunResult) -> Verdict {
    let verdict = match (ours.outage, stock.outage) {
        (None, Some(_)) => exception(plan, ours).map_or(Verdict::NoMaster, Verdict::Exception),
        (Some(own), Some(other)) if own > other + MAX_EXTRA_OUTAGE => Verdict::Late,
        (Some(_), Some(_)) if ours.lost > stock.lost + IN_FLIGHT => Verdict::Lossy,
        (Some(_), Some(_)) if ours.stranded.iter().any(|habit| !stock.stranded.contains(habit)) => {
            stranding_exception(plan, ours, stock).map_or(Verdict::Stranded, Verdict::Exception)
        }
        _ => wrong_value(plan, ours, stock).map_or(Verdict::Ok, Verdict::WrongValue),
    };
    // A timer keeps removing the master during the outage, when its replicas cannot be rediscovered.
    let keeps_removing = |timed: &Timed| matches!(timed.step, Step::Command { line, on_timer: true, .. } if line.starts_with("REMOVE"));
    let is_predictable = plan.during(Stage::Outage).next().is_none()
        && !plan.steps.iter().any(keeps_removing)
        && !ours.has_crashed_majority;
    match verdict.is_acceptable() && is_predictable && !ours.was_predicted() {
        true => Verdict::WrongForecast,
        false => verdict,
    }
}

/// An option on which all Redis Sentinels agree after a change of the files, and ours do not. A value from `SENTINEL SET` outlasts
/// an unchanged line, so plans that set options are not compared.
fn wrong_value(plan: &Plan, ours: &RunResult, stock: &RunResult) -> Option<&'static str> {
    let is_compared = plan.has(|step| matches!(step, Step::Change(..)))
        && !plan.has(|step| matches!(step, Step::Command { line, .. } if line.contains("SET $m")));
    let mut agreed = stock
        .options
        .iter()
        .filter(|(_, values)| is_compared && values.len() == 1);
    agreed
        .find(|(option, values)| !ours.options[*option].is_subset(values))
        .map(|(option, _)| *option)
}

/// The documented limitation, if any, that explains why a small client is stranded only under `sentinel-node`.
fn stranding_exception(plan: &Plan, ours: &RunResult, stock: &RunResult) -> Option<&'static str> {
    // Redis Sentinel takes that server from the other deployment, and closes its clients.
    let is_explained = |habit| ours.misled.contains(habit) || stock.stranded.contains(habit);
    if ours.stranded.iter().all(is_explained) {
        return Some("an unrelated server keeps its clients");
    }
    // Redis Sentinel corrects a wrong `monitor` line from the hellos that other sentinels send it, which anybody could forge.
    let first = plan.first_sentinel;
    let names_no_server = plan.has(|step| matches!(step, Step::Differ(slot, Mistake::Loopback | Mistake::UnusedAddress) if *slot == first));
    (names_no_server && ours.afterwards.get(first)?.is_blocked_by("lone"))
        .then_some("a sentinel that knows no server believes no hello")
}

/// The documented limitation, if any, that explains why `sentinel-node` ended without a master.
fn exception(plan: &Plan, ours: &RunResult) -> Option<&'static str> {
    let is_blocked_by = |wanted: &str| {
        ours.afterwards
            .iter()
            .any(|forecast| forecast.is_blocked_by(wanted))
    };

    let is_harmful = |step: &Step| match step {
        Step::Command { line, .. } => HARMFUL.contains(line),
        Step::Differ(_, Mistake::Quorum(odown_quorum)) => {
            *odown_quorum == plan.setup.sentinels && is_blocked_by("too-few-sentinels")
        }
        _ => false,
    };
    let is_joining = |step: &Step| match step {
        Step::RestartSentinels(_) | Step::Differ(..) | Step::Change(..) => !plan.setup.has_volumes,
        _ => false,
    };
    let is_full_early = plan
        .during(Stage::Forming)
        .any(|timed| matches!(timed.step, Step::Shortage(_, Shortage::FullDisk)));
    // Space that is freed after the master's death comes too late for sentinels that never started.
    let is_freed_late = plan
        .during(Stage::Outage)
        .any(|timed| matches!(timed.step, Step::EndShortage(_, Shortage::FullDisk)));
    let never_started =
        ours.before.iter().all(|forecast| *forecast == Forecast::NoAnswer) && is_blocked_by("lone");
    // Without a password, replacements that know only a dead server cannot earn trust.
    let loses_majority = !plan.setup.has_passwords && plan.during(Stage::Outage).any(|timed| matches!(&timed.step, Step::ReplaceSentinels(lost) if lost.len() * 2 > plan.setup.sentinels));
    [
        (
            loses_majority
                && is_blocked_by("no-majority")
                && plan.has(|step| matches!(step, Step::ReuseAddress(_))),
            "another deployment's sentinels do not vote",
        ),
        (is_blocked_by("replica-witness"), "a replica still receives data"),
        (plan.has(is_harmful), "an order to one sentinel applies to all"),
        (plan.lasts(Shortage::ReadOnlyDisk), "disks are read-only"),
        (
            plan.lasts(Shortage::FullDisk) && (is_full_early || plan.has(is_joining)),
            "disks are full before the log exists",
        ),
        (
            is_freed_late && never_started,
            "a new sentinel does not start on a full disk",
        ),
    ]
    .into_iter()
    .find_map(|(applies, row)| applies.then_some(row))
}
