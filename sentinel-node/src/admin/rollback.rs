//! Handles `POST /v1/masters/{name}/rollback?before=`, which restores a master's options to their values before an audit entry.

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::commit::rollback::{NoRollback, options_before};
use sentinel_core::commit::{Attribution, Command};
use serde::Deserialize;

use crate::config::declared::{Difference, MasterChange};

use super::apply::to_declared;
use super::failover::bad_query;
use super::failure::Failure;
use super::model::Applied;
use super::routes::{Admin, Name, authorized_master, to_failure};

/// Unknown parameters are rejected, so that a misspelt `dry_run` changes nothing.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct RollbackQuery {
    /// The index of the audit entry.
    #[param(format = "uint64")]
    before: u64,
    /// Only report what would happen.
    #[serde(default)]
    dry_run: bool,
    /// Restore a login even if a server rejects it.
    #[serde(default)]
    force: bool,
}

#[utoipa::path(
    post, path = "/v1/masters/{name}/rollback", operation_id = "rollback",
    summary = "Restore the options from before an audit entry",
    description = "Needs a token with the role operator.",
    params(("name" = String, Path), RollbackQuery),
    responses((status = 200, body = Applied))
)]
pub(super) async fn rollback(
    State(admin): State<Admin>,
    Name(name): Name,
    query: Result<Query<RollbackQuery>, QueryRejection>,
    Extension(by): Extension<Attribution>,
    headers: HeaderMap,
) -> Response {
    let parsed = authorized_master(&admin, &name, &headers).and_then(|name| {
        let Query(params) = query.map_err(|rejected| bad_query(&rejected))?;
        let state = admin.context.view.state.load();
        let restored =
            options_before(&state, &name, params.before).map_err(|why| rollback_failure(&name, &why))?;
        Ok((name, restored, params))
    });
    let (name, restored, RollbackQuery { dry_run, force, .. }) = match parsed {
        Ok(parsed) => parsed,
        Err(failure) => return failure.into_response(),
    };
    let changed: Vec<_> = restored
        .options
        .into_iter()
        .map(|o| (o.before, o.after))
        .collect();
    let mut masters = Vec::new();
    if !changed.is_empty() {
        let difference = Difference::of_options(&name, changed);
        if let (MasterChange::Set(changes), false) = (&difference.wanted, dry_run) {
            if let Err(failure) = super::logins::check(&admin, &name, changes, force).await {
                return failure.into_response();
            }
            let set = admin.context.operations.change(
                by,
                Command::SetOptions {
                    master: name.clone(),
                    changes: changes.clone(),
                },
            );
            if let Err(error) = set.await {
                return to_failure(&error).into_response();
            }
        }
        masters.push(to_declared(difference));
    }
    let forgotten = restored.lost_secret.and_then(|option| option.row()).map(|row| {
        let option = row.name;
        format!(
            "{option} is unchanged because the audit log stores no passwords. To restore it: SENTINEL SET \
         {name} {option} <previous value>"
        )
    });
    Json(Applied {
        applied: !dry_run,
        masters,
        remarks: forgotten.into_iter().collect(),
    })
    .into_response()
}

fn rollback_failure(name: &sentinel_proto::MasterName, why: &NoRollback) -> Failure {
    match why {
        NoRollback::NoSuchMaster => Failure::no_such_master(name.as_str()),
        other => Failure::new(
            StatusCode::CONFLICT,
            other.to_string(),
            "'sentinelctl audit' lists the changes; nothing was changed",
        ),
    }
}
