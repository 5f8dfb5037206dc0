//! Builds the admin port's router, with the middleware and error mapping that its handlers share.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequestParts, Path, Query, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Json, Response};
use axum::routing::get;
use metrics_exporter_prometheus::PrometheusHandle;
use sentinel_core::commit::Author;
use sentinel_core::commit::options::{ValueKind, option_named};
use sentinel_core::membership::recovery::NO_MAJORITY_REMEDY;
use sentinel_proto::MasterName;
use serde::Deserialize;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::recovery;
use super::replicas;
use crate::actors::why::WhyPort;
use crate::changes::control::ControlError;
use crate::clients::Context;
use crate::config::{MAX_FILE_BYTES, Role};
use crate::peers::{CopyReader, ReachabilityPort};

use super::access::Access;
use super::check::{self, Surveyor};
use super::failure::Failure;
use super::{
    apply, audit, console, events, failover, health, openapi, reachability, roles, rollback, servers, why,
};
use super::{cluster, set_aside, status};

/// The state that all handlers share.
#[derive(Clone)]
pub struct Admin {
    /// The same context as the RESP server's.
    pub context: Arc<Context>,
    /// The authorisation rules.
    pub access: Arc<Access>,
    /// Explains whether each master can fail over.
    pub why: WhyPort,
    /// Asks every sentinel which servers or peers it can reach.
    pub reachability: ReachabilityPort,
    /// Reads a copy from the sentinel that has it.
    pub copies: CopyReader,
    /// Queries the Redis servers for `/v1/check`.
    pub surveyor: Arc<Surveyor>,
    /// Metrics recorded through the `metrics` crate, if a recorder is installed.
    pub recorder: Option<PrometheusHandle>,
}

/// The JSON API, which may need a token.
pub(super) fn api() -> OpenApiRouter<Admin> {
    OpenApiRouter::new()
        .routes(routes!(status::status))
        .routes(routes!(status::masters))
        .routes(routes!(status::master))
        .routes(routes!(status::topology))
        .routes(routes!(why::all))
        .routes(routes!(why::one))
        .routes(routes!(reachability::matrix))
        .routes(routes!(set_aside::list))
        .routes(routes!(set_aside::read))
        .routes(routes!(set_aside::delete))
        .routes(routes!(check::all))
        .routes(routes!(check::one))
        .routes(routes!(cluster::list))
        .routes(routes!(audit::list))
        .routes(routes!(audit::history))
        .routes(routes!(status::raft))
        .routes(routes!(events::list))
        .routes(routes!(servers::boot_role))
        .routes(routes!(failover::failover))
        .routes(routes!(failover::accept_loss))
        .routes(routes!(failover::reset))
        .routes(routes!(failover::remove))
        .routes(routes!(failover::set))
        .routes(routes!(rollback::rollback))
        .routes(routes!(failover::pause))
        .routes(routes!(failover::resume))
        .routes(routes!(replicas::add))
        .routes(routes!(replicas::destroy))
        .routes(routes!(servers::drain))
        .routes(routes!(servers::downtime))
        .routes(routes!(apply::apply))
        .routes(routes!(cluster::bootstrap))
        .routes(routes!(cluster::remove))
        .routes(routes!(recovery::recover))
        .routes(routes!(recovery::export))
        .routes(routes!(roles::primary))
        .routes(routes!(roles::replica))
        .routes(routes!(roles::read_only))
        .routes(routes!(roles::alive))
}

/// Probes need no token. Each has two paths.
pub(super) fn probes() -> OpenApiRouter<Admin> {
    // Moves a route to `path`. `route.1` holds its OpenAPI paths, whose operation IDs must stay unique.
    let alias = |path: &str, mut route: utoipa_axum::router::UtoipaMethodRouter<Admin>| {
        if let Some((_, mut item)) = route.1.paths.pop_first() {
            item.get
                .iter_mut()
                .for_each(|operation| operation.operation_id = None);
            route.1.paths.insert(path.to_owned(), item);
        }
        route
    };
    OpenApiRouter::new()
        .routes(routes!(status::healthz))
        .routes(routes!(status::readyz))
        .routes(alias("/liveness", routes!(status::healthz)))
        .routes(alias("/readiness", routes!(status::readyz)))
}

pub(super) fn router(admin: Admin) -> Router {
    Router::from(api())
        .route("/v1/events/stream", get(events::follow))
        .route("/v1/openapi.json", get(openapi::answer))
        .route("/metrics", get(status::prometheus))
        // The routes below are unguarded: probes send no token, the console holds no data, and a 404 reveals nothing.
        .route_layer(middleware::from_fn_with_state(admin.clone(), guard))
        .merge(probes())
        .route("/", get(console::page))
        .route("/console", get(console::page))
        .route("/console/{file}", get(console::file))
        .fallback(unknown)
        .method_not_allowed_fallback(wrong_method)
        .layer(middleware::from_fn(reject_large_body))
        .with_state(admin)
}

/// Authorises reads. A change is attributed and logged here, but its handler must authorise it.
async fn guard(State(admin): State<Admin>, mut request: Request, next: Next) -> Response {
    if request.method().is_safe() {
        let is_open = admin.access.metrics_are_open && request.uri().path() == "/metrics";
        if !is_open && let Err(failure) = admin.access.may_read(request.headers()) {
            return failure.into_response();
        }
        let mut response = next.run(request).await;
        if !admin.context.view.has_majority() {
            response.headers_mut().insert(
                super::NO_MAJORITY_HEADER,
                axum::http::HeaderValue::from_static("1"),
            );
        }
        return response;
    }
    let author = author(&admin, &request);
    let request_line = format!("{} {}", request.method(), redacted_uri(request.uri()));
    let attribution = admin.context.attribution(author.clone());
    request.extensions_mut().insert(attribution);
    let response = next.run(request).await;
    if !author.name.is_empty() {
        tracing::info!(
            "Admin request of '{}': {request_line}: {}",
            author.name,
            response.status()
        );
    }
    response
}

/// Identifies the sender for the audit log. Without a valid token the name is empty, and the handler refuses the change.
fn author(admin: &Admin, request: &Request) -> Author {
    let token = admin.access.authenticate(request.headers());
    let from = request.extensions().get::<SocketAddr>();
    Author {
        name: token.map(|token| token.name.clone()).unwrap_or_default(),
        role: token.map(|token| token.role.to_string()).unwrap_or_default(),
        address: from.map(ToString::to_string).unwrap_or_default(),
        request: format!("{} {}", request.method(), request.uri().path()),
    }
}

/// A request's path and parameters for the log, without passwords.
fn redacted_uri(uri: &Uri) -> String {
    let Ok(Query(pairs)) = Query::<Vec<(String, String)>>::try_from_uri(uri) else {
        return uri.path().to_owned();
    };
    let is_secret = |name: &str| {
        let row = option_named(&name.to_ascii_lowercase());
        row.is_some_and(|row| matches!(row.kind, ValueKind::Secret(_)))
    };
    let pair = |(name, value): &(String, String)| match is_secret(name) {
        true => format!(" {name:?}=******"),
        false => format!(" {name:?}={value:?}"),
    };
    let pairs: String = pairs.iter().map(pair).collect();
    format!("{}{pairs}", uri.path())
}

/// Refuses an excessive `Content-Length` at once. `read_body` limits one that declares no length.
async fn reject_large_body(request: Request, next: Next) -> Response {
    let announced = request.headers().get(header::CONTENT_LENGTH);
    let length = announced.and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    match length.is_some_and(|length| length > MAX_FILE_BYTES) {
        true => apply::too_large().into_response(),
        false => next.run(request).await,
    }
}

/// Unknown parameters are rejected, so that a misspelt `dry_run` changes nothing.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct DryRun {
    /// Only report what would happen.
    #[serde(default)]
    pub(super) dry_run: bool,
}

/// The parameter of a change that has no other.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct ExpectedEpoch {
    /// Refuse if the master has been replaced since this config epoch.
    #[param(format = "uint64")]
    pub(super) config_epoch: Option<u64>,
}

/// The master's name in a path. Browsers remove the segments `.` and `..`, so a space may follow, which no name contains.
pub(super) struct Name(pub(super) String);

impl FromRequestParts<Admin> for Name {
    type Rejection = PathRejection;

    async fn from_request_parts(parts: &mut Parts, admin: &Admin) -> Result<Self, PathRejection> {
        let Path(name) = Path::<String>::from_request_parts(parts, admin).await?;
        Ok(Self(name.trim_end().to_owned()))
    }
}

/// Checks that the token has at least the operator role, then that the master exists.
pub(super) fn authorized_master(
    admin: &Admin,
    name: &str,
    headers: &HeaderMap,
) -> Result<MasterName, Failure> {
    admin.access.may_change(headers, Role::Operator)?;
    admin
        .context
        .operations
        .master(name)
        .ok_or_else(|| Failure::no_such_master(name))
}

pub(super) fn change_response(result: Result<(), ControlError>) -> Response {
    match result {
        Ok(()) => Json(health::response(Vec::new())).into_response(),
        Err(error) => to_failure(&error).into_response(),
    }
}

pub(super) fn to_failure(error: &ControlError) -> Failure {
    let (status, remedy) = match error {
        ControlError::Rejected(_) => (
            StatusCode::CONFLICT,
            "check 'sentinelctl status', and try again if the request still applies",
        ),
        ControlError::InProgress => (StatusCode::CONFLICT, "wait for the current failover to end"),
        ControlError::NoGoodReplica => (
            StatusCode::CONFLICT,
            "'sentinelctl why' shows why each replica is refused",
        ),
        ControlError::Refused(_) => (
            StatusCode::CONFLICT,
            "'sentinelctl why' and 'sentinelctl members' show the current state",
        ),
        ControlError::Disabled(_) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "'sentinelctl why' shows the cause and the remedy",
        ),
        ControlError::NoMajority(_) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "bring back a majority of the sentinels: 'sentinelctl members' shows which are missing. If \
             they are lost for good, run 'sentinelctl recover'",
        ),
        ControlError::Unknown(_) => (
            StatusCode::GATEWAY_TIMEOUT,
            "the change may have been applied: check 'sentinelctl audit' before you repeat it",
        ),
    };
    // The Redis port has no field for a remedy, so some errors end with this one.
    let text = error.to_string().replace(&format!("; {NO_MAJORITY_REMEDY}"), "");
    Failure::new(status, text, remedy)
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
        let logged = redacted_uri(&uri.parse().unwrap());
        assert_eq!(
            logged,
            "/v1/masters/m/options \"AUTH-pass\"=****** \"auth-user\"=\"a\\nb\""
        );
    }
}
