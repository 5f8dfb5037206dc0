//! Handles `GET /v1/masters/{name}/sight`, which asks every sentinel for its current view of each of a master's servers.

use axum::extract::State;
use axum::response::{IntoResponse, Json, Response};
use sentinel_proto::peer::{TargetStatus, Targets};
use serde::Serialize;
use utoipa::ToSchema;

use super::failure::Failure;
use super::routes::{Admin, Name};

/// One sentinel's view of the servers.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Observer {
    /// `myid`.
    sentinel: String,
    /// Its address.
    address: String,
    /// Empty = it does not monitor this master; null = it did not answer.
    servers: Option<Vec<Target>>,
}

/// One sentinel's view of one server.
#[derive(Debug, Serialize, ToSchema)]
struct Target {
    /// The server.
    address: String,
    /// The result of the last probe.
    evidence: String,
    /// Time spent subjectively down; null = up.
    s_down_ms: Option<u64>,
}

fn target(seen: &TargetStatus) -> Target {
    Target {
        address: seen.address.to_string(),
        evidence: seen.class.name().to_owned(),
        s_down_ms: seen.sdown_ms,
    }
}

#[utoipa::path(
    get, path = "/v1/masters/{name}/sight", operation_id = "sight_matrix",
    summary = "Each server as each sentinel sees it",
    params(("name" = String, Path)),
    responses((status = 200, body = Vec<Observer>))
)]
pub(super) async fn matrix(State(admin): State<Admin>, Name(name): Name) -> Response {
    let state = admin.context.view.state.load_full();
    let Some(group) = state.groups.get(name.as_str()) else {
        return Failure::no_such_master(&name).into_response();
    };
    let reports = (admin.reachability)(Targets::Servers(group.name.clone())).await;
    let rows = state.members.iter().map(|(node, member)| Observer {
        sentinel: member.myid.to_string(),
        address: member.address.to_string(),
        servers: reports
            .get(node)
            .map(|report| report.results.iter().map(target).collect()),
    });
    Json(rows.collect::<Vec<_>>()).into_response()
}
