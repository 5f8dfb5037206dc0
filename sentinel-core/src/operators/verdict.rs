//! Reduces an [`Explanation`] to its most urgent problem. `why`, `top`, the metrics and the console all show this verdict.

use super::advice::refusal_text;
use super::server_notes::{SECOND_MASTER, ServerNote};
use super::why::{Explanation, Obstacle, Stage};
use crate::commit::RefusalReason;
use crate::commit::disabled::DisabledReason;
use crate::decide::groups::Delay;
use crate::decide::quorum::sync::Level;
use crate::observe::preflight::Finding;

/// How urgently an operator is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// Nothing is wrong.
    Ok,
    /// An operator has limited what the sentinels do.
    Notice,
    /// The master serves, or is expected not to, and something needs repair.
    Warning,
    /// Writes fail or are at risk now, or the sentinels can do nothing.
    Critical,
}

impl Severity {
    /// The machine-readable name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// A master's most urgent problem.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// How urgent it is.
    pub severity: Severity,
    /// A few stable words.
    pub label: &'static str,
    /// What is wrong; empty if the summary says all there is.
    pub cause: String,
    /// What to do; empty if there is nothing to do.
    pub remedy: String,
}

/// A cause and its remedy.
type Advice = (String, String);
/// A verdict, and the test that gives its advice if it applies.
type Rule<'a> = (Severity, &'static str, &'a dyn Fn() -> Option<Advice>);

impl Explanation {
    /// `warnings` are the findings about the sentinels. `obstacle_remedy` may be more precise than [`Obstacle::remedy`].
    #[must_use]
    pub fn verdict(&self, warnings: &[Finding], obstacle_remedy: &str) -> Verdict {
        use Severity::{Critical, Notice, Warning};
        let blocked =
            || (self.obstacle.as_ref()).map(|obstacle| (obstacle.text(), obstacle_remedy.to_owned()));
        let delay = match &self.obstacle {
            Some(Obstacle::Delayed(delay)) => Some(delay),
            _ => None,
        };
        let at = |stage: Stage| (self.stage == stage).then(|| blocked().unwrap_or_default());
        let is_expected = delay == Some(&Delay::MasterInDowntime);
        let chosen = delay.and_then(chosen_by_operator);
        let warning = || {
            let found = warnings.first()?;
            Some((format!("{}; {}", found.what, found.why), found.remedy.clone()))
        };
        let most_urgent_first: [Rule<'_>; 18] = [
            (Critical, "isolated", &|| self.note(ServerNote::is_isolated)),
            (Critical, "no majority", &|| {
                blocked().filter(|_| delay == Some(&Delay::NoMajority))
            }),
            (Critical, "sync void", &|| self.sync(Level::Void)),
            (Warning, "down in downtime", &|| {
                at(Stage::Down)
                    .or_else(|| at(Stage::Suspect))
                    .filter(|_| is_expected)
            }),
            (Critical, "sync held", &|| self.sync(Level::Held)),
            (Critical, "down", &|| at(Stage::Down)),
            (Critical, "failing over", &|| at(Stage::FailingOver)),
            (Critical, "suspect", &|| at(Stage::Suspect)),
            (Critical, "parked", &|| {
                at(Stage::Parked).map(|advice| self.note(|_| true).unwrap_or(advice))
            }),
            (Critical, "second master", &|| {
                self.note(|note| note.name() == SECOND_MASTER)
            }),
            (Warning, "sync pending", &|| self.sync(Level::Pending)),
            (Warning, "sync degraded", &|| self.sync(Level::Degraded)),
            (Warning, "cannot fail over", &|| {
                blocked().filter(|_| chosen.is_none())
            }),
            (Warning, "replica down", &|| self.replica_down()),
            (Warning, "needs attention", &|| {
                self.note(|_| true).or_else(warning)
            }),
            (Warning, "replica unlinked", &|| self.replica_unlinked()),
            (Warning, "safeguard off", &|| self.safeguard_off()),
            (Notice, chosen.unwrap_or_default(), &blocked),
        ];
        let mut rows = most_urgent_first.into_iter();
        let found = rows.find_map(|(severity, label, applies)| Some((severity, label, applies()?)));
        let (severity, label, (cause, remedy)) =
            found.unwrap_or((Severity::Ok, "healthy", Advice::default()));
        Verdict {
            severity,
            label,
            cause,
            remedy,
        }
    }

    fn note(&self, is_wanted: impl Fn(&ServerNote) -> bool) -> Option<Advice> {
        let note = self.server_notes.iter().find(|note| is_wanted(note))?;
        Some((note.text(), note.remedy(&self.master)))
    }

    fn sync(&self, level: Level) -> Option<Advice> {
        let health = self.sync_health.as_ref().filter(|health| health.level == level)?;
        Some(match health.findings.first() {
            Some(found) => (format!("{}: {}", found.about, found.what), found.remedy.clone()),
            None => (level.text().to_owned(), "wait a few seconds".to_owned()),
        })
    }

    fn replica_down(&self) -> Option<Advice> {
        let replica = self.failing_replicas.first()?;
        let remedy = format!(
            "start it, or check its network and password. If it is gone for good, run 'sentinelctl reset {}'",
            self.master
        );
        Some((format!("{replica} does not answer"), remedy))
    }

    fn replica_unlinked(&self) -> Option<Advice> {
        let replica = self.unlinked_replicas.first()?;
        let mut refused = self.forecast.refused.iter();
        let refusal = refused.find(|r| r.replica == *replica && r.reason != RefusalReason::RankedLower);
        let detail = refusal.map(|refusal| format!(": {}", refusal_text(refusal.reason)));
        let cause = format!(
            "{replica} does not receive the master's writes{}",
            detail.unwrap_or_default()
        );
        Some((cause, "wait for its sync. If this lasts, read its log".to_owned()))
    }

    fn safeguard_off(&self) -> Option<Advice> {
        let off = self
            .safeguards
            .iter()
            .find(|safeguard| safeguard.needs_repair())?;
        Some((
            format!("{} is not in force: {}", off.option, off.text),
            off.remedy.clone(),
        ))
    }
}

/// The label of a delay that an operator has asked for.
fn chosen_by_operator(delay: &Delay) -> Option<&'static str> {
    match delay {
        Delay::NotEnabled(DisabledReason::Paused) => Some("paused"),
        Delay::Manual => Some("auto-failover off"),
        Delay::MasterInDowntime | Delay::ReplicaInDowntime(_) => Some("in downtime"),
        _ => None,
    }
}
