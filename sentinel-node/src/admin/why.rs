//! Handles `GET /v1/why` and `/v1/masters/{name}/why`, which report whether a master is healthy, what blocks its failover,
//! and what would happen if it failed now.

use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::membership::ClusterSnapshot;
use sentinel_core::observe::preflight::{Finding, sentinels_on_master_host};
use sentinel_core::operators::{Explanation, Severity, Stage, refusal_text};
use sentinel_proto::MasterName;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::failure::Failure;
use super::routes::{Admin, Name};
use super::{model, report, snapshot};
use crate::views::instances::Reader;

/// A master's state, what would happen if it failed, and any remedy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Why {
    /// Name.
    pub master: String,
    /// Committed address.
    pub address: String,
    /// `healthy`, `parked` (read-only), `suspect` (too few sentinels find it down), `down` or `failing-over`.
    pub state: String,
    /// A description for people.
    pub summary: String,
    /// The most urgent problem.
    #[serde(default)]
    pub verdict: Verdict,
    /// Whether it would be replaced automatically if it died now.
    pub can_fail_over: bool,
    /// What blocks a failover; null = nothing.
    pub obstacle: Option<Obstacle>,
    /// What would happen if it died now; if it is down, what is about to happen.
    pub forecast: Forecast,
    /// Sentinels that find it down.
    pub agreeing: u32,
    /// Sentinels that have to agree.
    pub odown_quorum: u32,
    /// What each sentinel sees.
    pub opinions: Vec<model::Opinion>,
    /// Other problems that need an operator.
    pub remarks: Vec<Remark>,
    /// A replica that can be promoted and has a better `replica-priority` than the master; null = none.
    #[serde(default)]
    pub preferred: Option<String>,
    /// Null for an `async` master. The remarks say why it is not healthy.
    pub durability: Option<Durability>,
    /// The states of `fence-isolated-master` and `trust-aof`, unless they are off.
    pub safeguards: Vec<Safeguard>,
}

impl Why {
    /// Whether no sentinel reports the master down, and it takes writes.
    pub(crate) fn is_healthy(&self) -> bool {
        self.state == Stage::Healthy.name()
    }
}

/// A master's most urgent problem.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Verdict {
    /// `ok`, `notice` (an operator has asked for it), `warning` or `critical`.
    pub severity: String,
    /// A few stable words, such as `healthy`, `replica down` or `no majority`.
    pub label: String,
    /// What is wrong; empty if the summary says all there is.
    pub cause: String,
    /// What to do; empty if there is nothing to do.
    pub remedy: String,
}

impl Verdict {
    /// Sorts the most urgent first.
    pub(crate) fn rank(&self) -> usize {
        let order = [Severity::Critical, Severity::Warning, Severity::Notice];
        let rank = order.iter().position(|severity| severity.name() == self.severity);
        rank.unwrap_or(order.len())
    }
}

/// The state of `durability sync`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Durability {
    /// `pending`, `healthy`, `degraded`, `held` or `void`.
    pub state: String,
    /// What that means.
    pub text: String,
    /// The offset that every future master must have reached; null while pending.
    pub floor: Option<u64>,
    /// The servers that may acknowledge writes.
    pub sync_replicas: Vec<String>,
}

/// The state of `fence-isolated-master` or `trust-aof`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Safeguard {
    /// The option's name.
    pub option: String,
    /// `in-force`, `no-replica`, `no-master`, `unsuitable`, `ending`, `not-sync`, `weak-persistence`, `rewriting`, `unchecked` or `not-enabled`.
    pub state: String,
    /// What it does now, or why it does nothing.
    pub text: String,
    /// What to do; empty if it is in force.
    pub remedy: String,
}

/// A problem that may need an operator, such as a parked master or a protected server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Remark {
    /// `data-parked`, `data-held`, `foreign-instance`, `login-refused`, `link-down`, `sync-loop`, `sync-degraded`, `sync-unsuitable`, `sync-void`, `better-priority`, `sentinels-beside-master`, `divided-sentinels` or `dependent-sentinels`.
    pub reason: String,
    /// Its address.
    pub server: String,
    /// A description of the problem.
    pub text: String,
    /// What to do.
    pub remedy: String,
}

/// Something that blocks a failover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Obstacle {
    /// A stable code, such as `no-majority` or `replica-witness`.
    pub reason: String,
    /// A description of the problem.
    pub text: String,
    /// What to do.
    pub remedy: String,
    /// Milliseconds until it expires; null = it lasts as long as its cause.
    pub until_ms: Option<u64>,
}

/// The expected outcome of a failover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Forecast {
    /// The replica that would be promoted; null = none, or another sentinel would choose.
    pub target: Option<String>,
    /// Upper bound on the bytes that would be lost; null = unknown.
    pub loss_bytes: Option<u64>,
    /// Milliseconds to detect a master that hangs.
    pub notice_ms: u64,
    /// The same for a master whose process ends.
    pub crash_notice_ms: Option<u64>,
    /// Why that equals `notice_ms` at present, in spite of `crash-down-after-milliseconds`; null = nothing delays it.
    pub crash_delay: Option<String>,
    /// Milliseconds from detection to the new address in this master's last failover; null = it has had none.
    pub switch_ms: Option<u64>,
    /// The replicas that would not be promoted.
    pub refused: Vec<Refusal>,
}

/// A replica that would not be promoted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = WhyRefused)]
pub struct Refusal {
    /// Its address.
    pub replica: String,
    /// A stable code.
    pub reason: String,
    /// A description for people.
    pub text: String,
}

/// Appended to the summary.
const OVERLOADED: &str = " This sentinel gets too little CPU: detecting a hang can take 25% longer.";

fn remarks(explained: &Explanation) -> Vec<Remark> {
    let remarks = explained.server_notes.iter().map(|remark| Remark {
        reason: remark.name().to_owned(),
        server: remark.server.to_string(),
        text: remark.text(),
        remedy: remark.remedy(&explained.master),
    });
    let sync_health = explained.sync_health.as_ref();
    let findings = sync_health
        .iter()
        .flat_map(|sync_health| &sync_health.findings)
        .map(|finding| Remark {
            reason: finding.code.to_owned(),
            server: finding.about.clone(),
            text: format!("{}: {}", finding.about, finding.what),
            remedy: finding.remedy.clone(),
        });
    let preferred = explained.preferred.iter().map(|replica| Remark {
        reason: "better-priority".to_owned(),
        server: replica.to_string(),
        text: format!("{replica} has a better replica-priority than the master"),
        remedy: format!(
            "to return to it, run 'sentinelctl failover {} --preferred'",
            explained.master
        ),
    });
    remarks.chain(findings).chain(preferred).collect()
}

fn why(explained: &Explanation, members: &ClusterSnapshot, opinions: Vec<model::Opinion>) -> Why {
    let (forecast, sync_health) = (&explained.forecast, explained.sync_health.as_ref());
    Why {
        preferred: explained.preferred.as_ref().map(ToString::to_string),
        master: explained.master.to_string(),
        address: explained.address.to_string(),
        state: explained.stage.name().to_owned(),
        summary: explained.summary(),
        verdict: Verdict::default(),
        can_fail_over: explained.can_fail_over(),
        obstacle: explained.obstacle.as_ref().map(|obstacle| Obstacle {
            reason: obstacle.name().to_owned(),
            text: obstacle.text(),
            remedy: super::members::remedy(members, &explained.master, obstacle),
            until_ms: explained.until_ms,
        }),
        forecast: Forecast {
            target: forecast.target.as_ref().map(ToString::to_string),
            loss_bytes: forecast.loss_bytes,
            notice_ms: forecast.notice_ms,
            crash_notice_ms: Some(forecast.crash_notice_ms),
            crash_delay: forecast.crash_delay.as_ref().map(ToString::to_string),
            switch_ms: forecast.switch_ms,
            refused: forecast
                .refused
                .iter()
                .map(|refusal| Refusal {
                    replica: refusal.replica.to_string(),
                    reason: refusal.reason.name().to_owned(),
                    text: refusal_text(refusal.reason).to_owned(),
                })
                .collect(),
        },
        agreeing: explained.agreeing,
        odown_quorum: explained.odown_quorum,
        opinions,
        remarks: remarks(explained),
        safeguards: explained
            .safeguards
            .iter()
            .map(|safeguard| Safeguard {
                option: safeguard.option.to_owned(),
                state: safeguard.state.to_owned(),
                text: safeguard.text.clone(),
                remedy: safeguard.remedy.clone(),
            })
            .collect(),
        durability: sync_health.map(|sync_health| Durability {
            state: sync_health.level.name().to_owned(),
            text: sync_health.level.text().to_owned(),
            floor: sync_health.floor,
            sync_replicas: sync_health.replicas.iter().map(ToString::to_string).collect(),
        }),
    }
}

/// Explains one master, or all if `name` is `None`.
async fn ask(admin: &Admin, name: Option<MasterName>) -> Result<Vec<Explanation>, Failure> {
    (admin.why)(name).await.ok_or_else(|| {
        Failure::new(
            StatusCode::GATEWAY_TIMEOUT,
            "this sentinel is too busy to answer",
            "try again, or ask another sentinel",
        )
    })
}

/// What is wrong with the sentinels of a master.
pub(super) fn warnings(
    reader: &Reader<'_>,
    members: &ClusterSnapshot,
    explained: &Explanation,
) -> Vec<Finding> {
    let name = explained.master.as_str();
    let group = reader.group(name).filter(|_| explained.can_fail_over());
    let beside = group.and_then(|group| sentinels_on_master_host(&reader.state, group));
    let own = members.warnings.iter().filter(|warning| warning.about == name);
    own.cloned().chain(beside).collect()
}

/// Adds each sentinel's opinion, and what only membership knows.
fn complete(admin: &Admin, explained: &[Explanation]) -> Vec<Why> {
    let reader = snapshot::reader(&admin.context);
    let (members, refusals) = (reader.view.cluster(), reader.view.refusals.load());
    // A member that refuses this sentinel's connections may explain a missing majority, so its reason starts that remedy.
    let mut missing = members.members.iter().filter(|member| !member.healthy);
    let refusal = missing.find_map(|member| refusals.get(&member.address));
    let each = explained.iter().map(|explained| {
        let group = reader.group(explained.master.as_str());
        let opinions = group.map(|group| snapshot::opinions(&reader, group));
        let mut why = why(explained, &members, opinions.unwrap_or_default());
        if reader.view.is_overloaded.load(Ordering::Relaxed) {
            why.summary.push_str(OVERLOADED);
        }
        let name = explained.master.as_str();
        if members.master(&explained.master).is_some_and(|snapshot| !snapshot.enabled && snapshot.redis_sentinels > 0) {
            why.summary = format!("{name} is at {}. Redis Sentinel handles its failovers until more than half of the sentinels are migrated.", why.address);
        }
        let warnings = warnings(&reader, &members, explained);
        why.remarks.extend(warnings.iter().map(|warning| Remark {
            reason: warning.code.to_owned(),
            server: why.address.clone(),
            text: format!("{}; {}", warning.what, warning.why),
            remedy: warning.remedy.clone(),
        }));
        let obstacle = why
            .obstacle
            .as_mut()
            .filter(|obstacle| obstacle.reason == "no-majority");
        if let Some((obstacle, refusal)) = obstacle.zip(refusal.as_ref()) {
            obstacle.remedy = format!("{refusal}. Otherwise, {}", obstacle.remedy);
        }
        let verdict = explained.verdict(&warnings, why.obstacle.as_ref().map_or("", |obstacle| &obstacle.remedy));
        why.verdict = Verdict {
            severity: verdict.severity.name().to_owned(),
            label: verdict.label.to_owned(),
            cause: verdict.cause,
            remedy: verdict.remedy,
        };
        why
    });
    each.collect()
}

#[utoipa::path(
    get, path = "/v1/why", operation_id = "why_all",
    summary = "Whether each master can fail over, and what blocks it",
    responses((status = 200, body = Vec<Why>))
)]
pub(super) async fn all(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    match ask(&admin, None).await {
        Ok(all) => report::json(admin, &headers, move |admin| complete(admin, &all)).await,
        Err(failure) => failure.into_response(),
    }
}

#[utoipa::path(
    get, path = "/v1/masters/{name}/why", operation_id = "why_one",
    summary = "Whether one master can fail over",
    params(("name" = String, Path)),
    responses((status = 200, body = Why))
)]
pub(super) async fn one(State(admin): State<Admin>, Name(name): Name) -> Response {
    let explained = match MasterName::new(name.as_str()) {
        Ok(name) => ask(&admin, Some(name)).await,
        Err(_) => Ok(Vec::new()),
    };
    match explained.map(|all| complete(&admin, &all).pop()) {
        Ok(Some(why)) => Json(why).into_response(),
        Ok(None) => Failure::no_such_master(&name).into_response(),
        Err(failure) => failure.into_response(),
    }
}
