//! Handlers that show and change the sentinel cluster.

use super::failure::Failure;
use super::members;
use super::model::{Health, Members, Removal};
use super::routes::{Admin, DryRun, change_response, to_failure};
use crate::changes::control::{MembersWrite, Write};
use crate::config::Role;
use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::commit::Attribution;
use sentinel_proto::SentinelId;

#[utoipa::path(
    get, path = "/v1/members", operation_id = "cluster_group",
    summary = "The sentinel cluster",
    responses((status = 200, body = Members))
)]
pub(super) async fn list(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    super::report::json(admin, &headers, |admin| {
        members::members(&admin.context.view.cluster())
    })
    .await
}

#[utoipa::path(
    post, path = "/v1/members/found", operation_id = "cluster_found",
    summary = "Bootstrap a cluster from this sentinel",
    description = "Needs a token with the role admin.",
    responses((status = 200, body = Health))
)]
pub(super) async fn bootstrap(
    State(admin): State<Admin>,
    Extension(by): Extension<Attribution>,
    headers: HeaderMap,
) -> Response {
    if let Err(failure) = admin.access.may_change(&headers, Role::Admin) {
        return failure.into_response();
    }
    change_response(
        admin
            .context
            .operations
            .change(by, Write::Members(MembersWrite::Bootstrap))
            .await,
    )
}

#[utoipa::path(
    post, path = "/v1/members/{myid}/remove", operation_id = "cluster_remove",
    summary = "Remove a stopped sentinel",
    description = "Needs a token with the role admin.",
    params(("myid" = String, Path), DryRun),
    responses((status = 200, body = Removal))
)]
pub(super) async fn remove(
    State(admin): State<Admin>,
    Path(myid): Path<String>,
    Extension(by): Extension<Attribution>,
    query: Result<Query<DryRun>, QueryRejection>,
    headers: HeaderMap,
) -> Response {
    if let Err(failure) = admin.access.may_change(&headers, Role::Admin) {
        return failure.into_response();
    }
    let Ok(Query(DryRun { dry_run })) = query else {
        let failure = Failure::new(
            StatusCode::BAD_REQUEST,
            "the only valid parameter is dry_run=true or dry_run=false",
            "correct the query; without dry_run the sentinel is removed",
        );
        return failure.into_response();
    };
    let Ok(myid) = SentinelId::new(myid.as_str()) else {
        let failure = Failure::new(
            StatusCode::BAD_REQUEST,
            "a sentinel ID has 40 hexadecimal characters",
            "'sentinelctl members' shows the IDs",
        );
        return failure.into_response();
    };
    match admin
        .context
        .operations
        .write(by, Write::Members(MembersWrite::Remove { myid, dry_run }))
        .await
    {
        Ok(prediction) => Json(Removal {
            removed: !dry_run,
            prediction,
        })
        .into_response(),
        Err(error) => to_failure(&error).into_response(),
    }
}
