//! What answers which request.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{DefaultBodyLimit, Path, Query, Request, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Json, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use metrics_exporter_prometheus::PrometheusHandle;
use sentinel_core::replicated::options::{Takes, option_named};
use sentinel_core::replicated::{Author, Command, Signature};
use sentinel_proto::{MasterName, SentinelId};
use serde::Deserialize;

use super::recovery;
use crate::actors::why::WhyPort;
use crate::clients::Context;
use crate::file::Role;
use crate::peers::SightPort;
use crate::write::control::{ControlError, MembersWrite, Write};

use super::access::Access;
use super::audit::Audited;
use super::check::{self, Finding, Surveyor};
use super::failure::Failure;
use super::model::{Applied, Event, Health, Master, MasterSummary, Members, Prediction, Removal, Status};
use super::openapi::{Kind, Parameter, Route, SERVER, any, change, done_or, list, one, probe, read};
use super::servers::{Boot, Drain};
use super::sight::Observer;
use super::why::Why;
use super::{
    apply, audit, console, events, health, members, metrics, openapi, orders, roles, rollback, servers,
    sight, snapshot, why,
};

/// Of a request.
const MAX_BODY_BYTES: usize = 64 * 1024;

/// What the handlers share.
#[derive(Clone)]
pub struct Admin {
    /// The same context as the RESP server's.
    pub context: Arc<Context>,
    /// Who may ask for what.
    pub access: Arc<Access>,
    /// Explains masters.
    pub why: WhyPort,
    /// Asks the sentinels.
    pub sight: SightPort,
    /// Asks the servers.
    pub surveyor: Arc<Surveyor>,
    /// Metrics recorded through the `metrics` crate, if a recorder is installed.
    pub recorded: Option<PrometheusHandle>,
}

const OPERATOR: &str = "operator";
const ADMIN: &str = "admin";
const DRY_RUN: Parameter = ("dry_run", Kind::Flag, "only say what would happen");
const LAG: Parameter = ("lag", Kind::Count, "at most so many bytes behind the master");
const LIMITS: &[Parameter] = &[
    ("limit", Kind::Count, "at most so many"),
    ("after", Kind::Count, "only those with a higher index"),
];

/// The API: the router is made of it, and its description. Not here: what is no JSON, or only says this again.
pub(super) const ROUTES: &[Route] = &[
    read(
        "/v1/status",
        || get(status),
        "This sentinel, its group, and a line for each master",
        &[],
        one::<Status>,
    ),
    read(
        "/v1/masters",
        || get(masters),
        "A line for each master",
        &[],
        list::<MasterSummary>,
    ),
    read(
        "/v1/masters/{name}",
        || get(master),
        "A master with its servers, its failovers, and who sees what",
        &[],
        one::<Master>,
    ),
    read(
        "/v1/why",
        || get(why::all),
        "Why masters are not failed over, and what would happen if they died now",
        &[],
        list::<Why>,
    ),
    read(
        "/v1/masters/{name}/why",
        || get(why::one),
        "The same of one master",
        &[],
        one::<Why>,
    ),
    read(
        "/v1/masters/{name}/sight",
        || get(sight::matrix),
        "Each of its servers as each sentinel sees it",
        &[],
        list::<Observer>,
    ),
    read(
        "/v1/check",
        || get(check::all),
        "What would spoil a failover",
        &[],
        list::<Finding>,
    ),
    read(
        "/v1/masters/{name}/check",
        || get(check::one),
        "The same of one master",
        &[],
        list::<Finding>,
    ),
    read(
        "/v1/members",
        || get(group),
        "The group of sentinels",
        &[],
        one::<Members>,
    ),
    read(
        "/v1/audit",
        || get(audit::list),
        "Who changed what, oldest first",
        LIMITS,
        list::<Audited>,
    ),
    read(
        "/v1/masters/{name}/history",
        || get(audit::history),
        "The same, only changes of a master's options",
        LIMITS,
        list::<Audited>,
    ),
    read(
        "/v1/raft",
        || get(raft),
        "The Raft status of this sentinel",
        &[],
        any,
    ),
    read(
        "/v1/events",
        || get(events::list),
        "Events, oldest first",
        LIMITS,
        list::<Event>,
    ),
    read(
        "/v1/boot-role",
        || get(servers::boot_role),
        "What a data server that starts is to be",
        &[
            SERVER,
            ("data", Kind::Flag, "there is data on its disk"),
            (
                "waited",
                Kind::Count,
                "for how many milliseconds it has been asking",
            ),
            ("master", Kind::Text, "whom a new server is to copy"),
        ],
        one::<Boot>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/failover",
        || post(orders::failover),
        "Replaces a master. With dry_run the answer is a prediction",
        &[
            DRY_RUN,
            ("to", Kind::Server, "by this replica"),
            (
                "accept_loss",
                Kind::Flag,
                "even if that lacks data that others hold",
            ),
            ("coordinated", Kind::Flag, "the master hands over by itself"),
        ],
        done_or::<Prediction>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/accept-loss",
        || post(orders::give_up),
        "What a server holds is the truth",
        &[("server", Kind::Server, "that server; without it, the master")],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/reset",
        || post(reset),
        "Forgets replicas that are gone",
        &[],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/options",
        || post(orders::set),
        "Sets the options named as parameters, or in a URL-encoded body, as SENTINEL SET: all of them, or none",
        &[(
            "quorum",
            Kind::Count,
            "one of many: GET /v1/masters/{name} shows all in options.all",
        )],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/rollback",
        || post(rollback::rollback),
        "Its options as they were before an entry of the audit",
        &[("before", Kind::Count, "the index of that entry"), DRY_RUN],
        one::<Applied>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/pause",
        || post(orders::pause),
        "No sentinel does anything about it",
        &[],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/resume",
        || post(resume),
        "Ends a pause, or a suspension",
        &[],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/drain",
        || post(servers::drain),
        "A data server is to be stopped: hands its role over, and says when it is safe",
        &[SERVER, DRY_RUN],
        one::<Drain>,
    ),
    change(
        OPERATOR,
        "/v1/downtime",
        || post(servers::downtime),
        "Somebody works on a data server: it is not promoted, or as the master not replaced by itself",
        &[
            SERVER,
            ("seconds", Kind::Count, "for so long; 0 = that is over"),
            ("reason", Kind::Text, "what is done"),
        ],
        one::<Health>,
    ),
    change(
        ADMIN,
        "/v1/apply",
        || post(apply::apply),
        "Masters and options are to be as the text in the body says: lines of sentinel.conf",
        &[DRY_RUN],
        one::<Applied>,
    ),
    change(
        ADMIN,
        "/v1/members/found",
        || post(found),
        "Founds a group with this sentinel alone",
        &[],
        one::<Health>,
    ),
    change(
        ADMIN,
        "/v1/members/{myid}/remove",
        || post(remove),
        "Removes a sentinel from the group",
        &[DRY_RUN],
        one::<Removal>,
    ),
    change(
        ADMIN,
        "/v1/members/recover",
        || post(recovery::recover),
        "Rebuilds the cluster from this sentinel after the majority is lost",
        &[DRY_RUN],
        one::<recovery::Recovery>,
    ),
    read(
        "/v1/export",
        || get(recovery::export),
        "The state as a sentinel.conf. Passwords need the admin role",
        &[],
        one::<recovery::Export>,
    ),
    read(
        "/primary/{master}/{server}",
        || get(roles::primary),
        "200 = it is the master, 503 = it is not",
        &[],
        one::<Health>,
    ),
    read(
        "/replica/{master}/{server}",
        || get(roles::replica),
        "200 = it is a replica in reach",
        &[LAG],
        one::<Health>,
    ),
    read(
        "/read-only/{master}/{server}",
        || get(roles::read_only),
        "200 = it is one of both",
        &[LAG],
        one::<Health>,
    ),
    read(
        "/health/{master}/{server}",
        || get(roles::alive),
        "200 = it answers",
        &[],
        one::<Health>,
    ),
    probe("/healthz", || get(healthz), "The process answers"),
    probe("/liveness", || get(healthz), "The same"),
    probe(
        "/readyz",
        || get(readyz),
        "200 = this sentinel can do its work, 503 = it cannot, and why",
    ),
    probe("/readiness", || get(readyz), "The same"),
];

/// All routes.
pub(super) fn router(admin: Admin) -> Router {
    let served = |is_open: bool| {
        let routes = ROUTES.iter().filter(|route| route.is_open() == is_open);
        routes.fold(Router::new(), |all, route| {
            all.route(route.path, (route.handler)())
        })
    };
    served(false)
        .route("/v1/events/stream", get(events::follow))
        .route("/v1/openapi.json", get(openapi::answer))
        .route("/metrics", get(prometheus))
        // Not for what comes below: probes have no token, the console holds no data, and an unknown path is no secret.
        .route_layer(middleware::from_fn_with_state(admin.clone(), guard))
        .merge(served(true))
        .route("/", get(console::page))
        .route("/console", get(console::page))
        .route("/console/{file}", get(console::file))
        .fallback(unknown)
        .method_not_allowed_fallback(wrong_method)
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn(without_large_body))
        .with_state(admin)
}

/// Lets reads pass that may be answered, and writes down who changed what.
async fn guard(State(admin): State<Admin>, mut request: Request, next: Next) -> Response {
    if request.method().is_safe() {
        let is_open = admin.access.metrics_are_open && request.uri().path() == "/metrics";
        if !is_open && let Err(failure) = admin.access.may_read(request.headers()) {
            return failure.into_response();
        }
        return next.run(request).await;
    }
    let author = author(&admin, &request);
    let what = format!("{} {}", request.method(), told(request.uri()));
    let signature = admin.context.signature(author.clone());
    request.extensions_mut().insert(signature);
    let response = next.run(request).await;
    if !author.name.is_empty() {
        tracing::info!(
            "Admin request of '{}': {what}: {}",
            author.name,
            response.status()
        );
    }
    response
}

/// Whoever sent a request; without a name if there is no token: then nothing is changed.
fn author(admin: &Admin, request: &Request) -> Author {
    let token = admin.access.who(request.headers());
    let from = request.extensions().get::<SocketAddr>();
    Author {
        name: token.map(|token| token.name.clone()).unwrap_or_default(),
        role: token.map(|token| token.role.to_string()).unwrap_or_default(),
        address: from.map(ToString::to_string).unwrap_or_default(),
        request: format!("{} {}", request.method(), request.uri().path()),
    }
}

/// A request's path and parameters for the log, without passwords.
fn told(uri: &Uri) -> String {
    let Ok(Query(pairs)) = Query::<Vec<(String, String)>>::try_from_uri(uri) else {
        return uri.path().to_owned();
    };
    let is_secret = |name: &str| {
        let row = option_named(&name.to_ascii_lowercase());
        row.is_some_and(|row| matches!(row.takes, Takes::Secret(_)))
    };
    let pair = |(name, value): &(String, String)| match is_secret(name) {
        true => format!(" {name:?}=******"),
        false => format!(" {name:?}={value:?}"),
    };
    let pairs: String = pairs.iter().map(pair).collect();
    format!("{}{pairs}", uri.path())
}

/// What is announced as too large is refused, and the rest is cut off by the listener.
async fn without_large_body(request: Request, next: Next) -> Response {
    let announced = request.headers().get(header::CONTENT_LENGTH);
    let length = announced.and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if length.is_some_and(|length| length > MAX_BODY_BYTES) {
        return Failure::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "the body of the request is too large",
            "only /v1/apply takes one, of at most 64 KiB; send the masters in parts",
        )
        .into_response();
    }
    next.run(request).await
}

async fn status(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    let role = admin.access.who(&headers).map(|token| token.role.to_string());
    Json(snapshot::status(&admin.context, role)).into_response()
}

async fn masters(State(admin): State<Admin>) -> Response {
    let now = admin.context.clock.wall();
    Json(snapshot::masters(&snapshot::reader(&admin.context), now)).into_response()
}

async fn master(State(admin): State<Admin>, Path(name): Path<String>) -> Response {
    let now = admin.context.clock.wall();
    match snapshot::master(&snapshot::reader(&admin.context), &name, now) {
        Some(master) => Json(master).into_response(),
        None => Failure::no_such_master(&name).into_response(),
    }
}

async fn raft(State(admin): State<Admin>) -> Response {
    Json(snapshot::raft(&admin.context)).into_response()
}

async fn healthz() -> Response {
    Json(health::answer(Vec::new())).into_response()
}

async fn readyz(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    let reasons = health::not_ready(&snapshot::reader(&admin.context));
    let status = if reasons.is_empty() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    // Remarks tell addresses: only to who may read.
    let explained = match admin.access.may_read(&headers) {
        Ok(()) => (admin.why)(None).await.unwrap_or_default(),
        Err(_) => Vec::new(),
    };
    (status, Json(health::remarked(reasons, &explained))).into_response()
}

async fn prometheus(State(admin): State<Admin>) -> Response {
    // Without an answer in time the rest is still worth something.
    let explained = (admin.why)(None).await.unwrap_or_default();
    let mut page = metrics::page(&admin.context, &snapshot::reader(&admin.context), &explained);
    if let Some(recorded) = &admin.recorded {
        page.push_str(&recorded.render());
    }
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], page).into_response()
}

async fn reset(
    State(admin): State<Admin>,
    Path(name): Path<String>,
    Extension(by): Extension<Signature>,
    headers: HeaderMap,
) -> Response {
    let name = match allowed(&admin, &name, &headers) {
        Ok(name) => name,
        Err(failure) => return failure.into_response(),
    };
    changed(
        admin
            .context
            .control
            .change(by, Command::Reset { masters: vec![name] }.into())
            .await,
    )
}

async fn resume(
    State(admin): State<Admin>,
    Path(name): Path<String>,
    Extension(by): Extension<Signature>,
    headers: HeaderMap,
) -> Response {
    let name = match allowed(&admin, &name, &headers) {
        Ok(name) => name,
        Err(failure) => return failure.into_response(),
    };
    changed(
        admin
            .context
            .control
            .change(by, Command::Resume { master: name }.into())
            .await,
    )
}

async fn group(State(admin): State<Admin>) -> Response {
    Json(members::members(&admin.context.view.members.load())).into_response()
}

async fn found(
    State(admin): State<Admin>,
    Extension(by): Extension<Signature>,
    headers: HeaderMap,
) -> Response {
    if let Err(failure) = admin.access.may_change(&headers, Role::Admin) {
        return failure.into_response();
    }
    changed(
        admin
            .context
            .control
            .change(by, Write::Members(MembersWrite::Found))
            .await,
    )
}

/// A misspelt `dry_run` must not remove anybody.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DryRun {
    #[serde(default)]
    pub(super) dry_run: bool,
}

async fn remove(
    State(admin): State<Admin>,
    Path(myid): Path<String>,
    Extension(by): Extension<Signature>,
    query: Result<Query<DryRun>, QueryRejection>,
    headers: HeaderMap,
) -> Response {
    if let Err(failure) = admin.access.may_change(&headers, Role::Admin) {
        return failure.into_response();
    }
    let Ok(Query(DryRun { dry_run })) = query else {
        let failure = Failure::new(
            StatusCode::BAD_REQUEST,
            "the query is not dry_run=true or dry_run=false",
            "send no other parameter; without it the sentinel is removed",
        );
        return failure.into_response();
    };
    let Ok(myid) = SentinelId::new(myid.as_str()) else {
        let failure = Failure::new(
            StatusCode::BAD_REQUEST,
            "the id of a sentinel has 40 hexadecimal characters",
            "GET /v1/members shows the ids",
        );
        return failure.into_response();
    };
    match admin
        .context
        .control
        .write(by, Write::Members(MembersWrite::Remove { myid, dry_run }))
        .await
    {
        Ok(prediction) => Json(Removal {
            removed: !dry_run,
            prediction,
        })
        .into_response(),
        Err(error) => refused(&error).into_response(),
    }
}

/// Checks the token, then the name.
pub(super) fn allowed(admin: &Admin, name: &str, headers: &HeaderMap) -> Result<MasterName, Failure> {
    admin.access.may_change(headers, Role::Operator)?;
    let state = admin.context.view.state.load();
    MasterName::new(name)
        .ok()
        .filter(|name| state.groups.contains_key(name))
        .ok_or_else(|| Failure::no_such_master(name))
}

pub(super) fn changed(result: Result<(), ControlError>) -> Response {
    match result {
        Ok(()) => Json(health::answer(Vec::new())).into_response(),
        Err(error) => refused(&error).into_response(),
    }
}

pub(super) fn refused(error: &ControlError) -> Failure {
    let (status, remedy) = match error {
        ControlError::Rejected(_) => (
            StatusCode::CONFLICT,
            "the state has changed: look at GET /v1/masters/{name} and try again if it still applies",
        ),
        ControlError::InProgress => (StatusCode::CONFLICT, "wait for the open plan to end"),
        ControlError::NoGoodReplica => (
            StatusCode::CONFLICT,
            "GET /v1/masters/{name} shows why each replica is refused",
        ),
        ControlError::Refused(_) => (
            StatusCode::CONFLICT,
            "GET /v1/members shows the group as this sentinel sees it",
        ),
        ControlError::NoMajority(_) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "bring back a majority of the sentinels: GET /v1/members shows who is missing. If they are lost for good, run 'sentinel-node recover'",
        ),
        ControlError::Unknown(_) => (
            StatusCode::GATEWAY_TIMEOUT,
            "it may or may not have been done: look before you repeat it",
        ),
    };
    Failure::new(status, error.to_string(), remedy)
}

async fn unknown() -> Response {
    Failure::new(
        StatusCode::NOT_FOUND,
        "there is nothing at this path",
        "open / in a browser, or try /v1/status, /v1/why, /v1/masters, /v1/members, /v1/raft, /v1/events, /healthz, /readyz or /metrics",
    )
    .into_response()
}

async fn wrong_method() -> Response {
    Failure::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "this path does not take that method",
        "reads are GET, changes are POST",
    )
    .into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_password_is_logged_however_it_is_spelled() {
        let uri = "/v1/masters/m/options?AUTH%2Dpass=hunter2&auth-user=a%0Ab";
        let told = told(&uri.parse().unwrap());
        assert_eq!(
            told,
            "/v1/masters/m/options \"AUTH-pass\"=****** \"auth-user\"=\"a\\nb\""
        );
    }
}
