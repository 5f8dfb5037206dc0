//! Handles `GET /v1/export`, which returns the state as a `sentinel.conf`, and `POST /v1/members/recover`, which rebuilds
//! the cluster from this sentinel. Both work without a majority.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::{Extension, Json};
use sentinel_core::commit::Attribution;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::failure::Failure;
use super::routes::{Admin, DryRun, to_failure};
use crate::changes::control::{MembersWrite, Write};
use crate::config::{self, Role};

/// The state as a configuration file.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Export {
    /// The file.
    pub(crate) text: String,
    /// Passwords were left out, because the request lacked the admin role.
    pub(crate) lacks_passwords: bool,
}

/// The result of a recovery, or of a dry run.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Recovery {
    /// False after a dry run.
    pub(crate) recovered: bool,
    /// One line for each master.
    pub(crate) prediction: String,
}

#[utoipa::path(
    get, path = "/v1/export", operation_id = "recovery_export",
    summary = "The state as a sentinel.conf. Passwords need an admin token",
    responses((status = 200, body = Export))
)]
pub(super) async fn export(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    let is_admin = admin.access.may_change(&headers, Role::Admin).is_ok();
    let build = move |admin: &Admin| {
        let state = admin.context.view.state.load();
        let parameters = admin.context.parameters.load().entries(crate::log::level());
        let text = config::export(&state, &parameters, is_admin);
        Export {
            // Compare with an export that includes the passwords, because there may be none to leave out.
            lacks_passwords: !is_admin && text != config::export(&state, &parameters, true),
            text,
        }
    };
    // Never compressed: the size would say something about the passwords.
    super::report::json(admin, &HeaderMap::new(), build).await
}

#[utoipa::path(
    post, path = "/v1/members/recover", operation_id = "recovery_recover",
    summary = "Rebuild the cluster after the majority is lost",
    description = "Needs a token with the role admin.",
    params(DryRun),
    responses((status = 200, body = Recovery))
)]
pub(super) async fn recover(
    State(admin): State<Admin>,
    Extension(by): Extension<Attribution>,
    query: Result<Query<DryRun>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Json<Recovery>, Failure> {
    admin.access.may_change(&headers, Role::Admin)?;
    let Query(DryRun { dry_run }) = query.map_err(|_| {
        Failure::new(
            StatusCode::BAD_REQUEST,
            "the only valid parameter is dry_run=true or dry_run=false",
            "correct the query",
        )
    })?;
    let written = admin
        .context
        .operations
        .write(by, Write::Members(MembersWrite::Recover { dry_run }))
        .await;
    Ok(Json(Recovery {
        recovered: !dry_run,
        prediction: written.map_err(|error| to_failure(&error))?,
    }))
}
