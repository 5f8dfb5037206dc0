//! Handlers that report state: status, masters, probes and metrics.

use super::failure::Failure;
use super::model::{Health, Master, MasterSummary, Status};
use super::routes::{Admin, Name};
use super::{health, metrics, report, snapshot};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Json, Response};

#[utoipa::path(
    get, path = "/v1/status", operation_id = "status",
    summary = "This sentinel, its cluster and a summary of each master",
    responses((status = 200, body = Status))
)]
pub(super) async fn status(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    let role = admin
        .access
        .authenticate(&headers)
        .map(|token| token.role.to_string());
    report::json(admin, &headers, |admin| snapshot::status(&admin.context, role)).await
}

#[utoipa::path(
    get, path = "/v1/masters", operation_id = "status_masters",
    summary = "A summary of each master",
    responses((status = 200, body = Vec<MasterSummary>))
)]
pub(super) async fn masters(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    let build =
        |admin: &Admin| snapshot::masters(&snapshot::reader(&admin.context), admin.context.clock.wall());
    report::json(admin, &headers, build).await
}

#[utoipa::path(
    get, path = "/v1/topology", operation_id = "status_topology",
    summary = "Each master with its servers, options and failovers",
    responses((status = 200, body = Vec<Master>))
)]
pub(super) async fn topology(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    let build = |admin: &Admin| {
        let (reader, now) = (snapshot::reader(&admin.context), admin.context.clock.wall());
        let (cluster, groups) = (reader.view.cluster(), reader.state.groups.values());
        Vec::from_iter(groups.map(|group| snapshot::master(&reader, &cluster, group, now)))
    };
    report::json(admin, &headers, build).await
}

#[utoipa::path(
    get, path = "/v1/masters/{name}", operation_id = "status_master",
    summary = "A master with its servers, options and failovers",
    params(("name" = String, Path)),
    responses((status = 200, body = Master))
)]
pub(super) async fn master(State(admin): State<Admin>, Name(name): Name) -> Response {
    let (reader, now) = (snapshot::reader(&admin.context), admin.context.clock.wall());
    match reader.group(&name) {
        Some(group) => Json(snapshot::master(&reader, &reader.view.cluster(), group, now)).into_response(),
        None => Failure::no_such_master(&name).into_response(),
    }
}

#[utoipa::path(
    get, path = "/v1/raft", operation_id = "status_raft",
    summary = "The Raft status of this sentinel",
    responses((status = 200, body = Object))
)]
pub(super) async fn raft(State(admin): State<Admin>) -> Response {
    Json(snapshot::raft(&admin.context)).into_response()
}

#[utoipa::path(
    get, path = "/healthz", operation_id = "status_healthz",
    summary = "The process is alive",
    responses((status = 200, body = Health), (status = 503, body = Health))
)]
pub(super) async fn healthz() -> Response {
    Json(health::response(Vec::new())).into_response()
}

#[utoipa::path(
    get, path = "/readyz", operation_id = "status_readyz",
    summary = "200 if this sentinel can take part in a failover",
    responses((status = 200, body = Health), (status = 503, body = Health))
)]
pub(super) async fn readyz(State(admin): State<Admin>) -> Response {
    let reasons = health::unready_reasons(&snapshot::reader(&admin.context));
    let status = if reasons.is_empty() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, Json(health::response(reasons))).into_response()
}

pub(super) async fn prometheus(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    // If this times out, the other metrics are still useful.
    let explained = (admin.why)(None).await.unwrap_or_default();
    let build = move |admin: &Admin| {
        let reader = snapshot::reader(&admin.context);
        let mut page = metrics::page(&admin.context, &reader, &explained);
        if let Some(recorded) = &admin.recorder {
            reader
                .state
                .groups
                .keys()
                .for_each(crate::views::counters::declare);
            page.push_str(&recorded.render());
        }
        Ok(page.into_bytes())
    };
    report::respond(admin, &headers, "text/plain; version=0.0.4", build).await
}
