//! Handles `POST /v1/apply`, which adds masters and sets options to match the `sentinel.conf` lines in the request body.
//! [`crate::config::declared`] computes the differences.

use axum::Extension;
use axum::extract::rejection::{BytesRejection, QueryRejection};
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::commit::options::ValueKind;
use sentinel_core::commit::{Attribution, Command};

use crate::changes::control::Write;
use crate::config::declared::{Difference, MasterChange, differences, remarks};
use crate::config::{MasterConfig, NoIncludes, Role, parse};

use super::failover::bad_query;
use super::failure::Failure;
use super::model::{Applied, Declared};
use super::routes::{Admin, to_failure};

/// Stands in for the file name in parse errors.
const SOURCE_NAME: &str = "the request";

/// Unknown parameters are rejected, so that a misspelt `dry_run` changes nothing.
#[derive(serde::Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct ApplyQuery {
    /// Only report what would happen.
    #[serde(default)]
    dry_run: bool,
    /// Set a login even if a server rejects it.
    #[serde(default)]
    force: bool,
}

#[utoipa::path(
    post, path = "/v1/apply", operation_id = "apply",
    summary = "Apply the sentinel.conf lines in the body",
    description = "Needs a token with the role admin.",
    params(ApplyQuery),
    request_body(content = Option<String>, content_type = "text/plain"),
    responses((status = 200, body = Applied))
)]
pub(super) async fn apply(
    State(admin): State<Admin>,
    query: Result<Query<ApplyQuery>, QueryRejection>,
    Extension(by): Extension<Attribution>,
    headers: HeaderMap,
    text: Result<bytes::Bytes, BytesRejection>,
) -> Response {
    let parsed = admin.access.may_change(&headers, Role::Admin).and_then(|()| {
        let Query(query) = query.map_err(|rejected| bad_query(&rejected))?;
        let text = text.map_err(|rejected| bad_request(rejected.body_text()))?;
        let text = crate::config::decode(&text).map_err(bad_request)?;
        Ok((parse_masters(&admin, &text)?, query))
    });
    let (declared, ApplyQuery { dry_run, force }) = match parsed {
        Ok(parsed) => parsed,
        Err(failure) => return failure.into_response(),
    };
    let state = admin.context.view.state.load_full();
    let found = differences(&declared, &state);
    let checks = found.iter().filter_map(|difference| match &difference.wanted {
        MasterChange::Set(changes) => Some(super::logins::check(&admin, &difference.master, changes, force)),
        MasterChange::Monitor(..) => None,
    });
    for check in checks.collect::<Vec<_>>() {
        if let Err(failure) = check.await {
            return failure.into_response();
        }
    }
    if !dry_run {
        for (at, difference) in found.iter().enumerate() {
            let (operations, master) = (&admin.context.operations, difference.master.clone());
            let done = match difference.wanted.clone() {
                MasterChange::Monitor(address, options) => {
                    operations
                        .change(by.clone(), Write::Monitor(master, address, Box::new(options)))
                        .await
                }
                MasterChange::Set(changes) => {
                    operations
                        .change(by.clone(), Command::SetOptions { master, changes })
                        .await
                }
            };
            if let Err(error) = done {
                let done: Vec<&str> = found.iter().take(at).map(|done| done.master.as_str()).collect();
                let mut failure = to_failure(&error);
                failure.1.error = format!(
                    "{}: {error} (changed before that: {})",
                    difference.master,
                    if done.is_empty() {
                        "nothing".to_owned()
                    } else {
                        done.join(", ")
                    }
                );
                return failure.into_response();
            }
        }
    }
    Json(Applied {
        applied: !dry_run,
        masters: found.into_iter().map(to_declared).collect(),
        remarks: remarks(&declared, &state),
    })
    .into_response()
}

pub(super) fn to_declared(difference: Difference) -> Declared {
    Declared {
        master: difference.master.to_string(),
        changes: difference.changes,
        undo: difference.undo,
    }
}

fn bad_request(error: impl Into<String>) -> Failure {
    let remedy = "correct the sentinel.conf lines; nothing was changed";
    Failure::new(StatusCode::BAD_REQUEST, error, remedy)
}

/// Parses the masters in `text`. Script options are subject to the same restrictions as in `SENTINEL SET`.
fn parse_masters(admin: &Admin, text: &str) -> Result<Vec<MasterConfig>, Failure> {
    let config = parse(SOURCE_NAME, text, &mut NoIncludes).map_err(|error| {
        let cause = crate::config::likely_cause(&error.raw).map(|cause| format!(" Likely cause: {cause}"));
        bad_request(format!("{error}{}", cause.unwrap_or_default()))
    })?;
    if let Some(misread) = config.misread_numbers.first() {
        return Err(bad_request(misread));
    }
    let masters = config.masters;
    if masters.is_empty() {
        return Err(bad_request("there is no 'sentinel monitor' line in the text"));
    }
    for option in masters.iter().flat_map(|master| &master.explicit_options) {
        if let Some(row) = option
            .row()
            .filter(|row| matches!(row.kind, ValueKind::Script(_)))
        {
            let pair = (row.name.to_owned(), option.value());
            admin
                .context
                .operations
                .named_options([pair])
                .map_err(|error| bad_request(error.to_string()))?;
        }
    }
    Ok(masters)
}
