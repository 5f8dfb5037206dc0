//! Handles `POST /v1/apply`, which adds masters and sets options to match the `sentinel.conf` lines in the request body.
//! [`crate::config::declared`] computes the differences.

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Json;
use futures::future::{join_all, try_join_all};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use sentinel_core::commit::options::ValueKind;
use sentinel_core::commit::{Attribution, Command};

use crate::changes::control::Write;
use crate::config::declared::{Difference, MasterChange, differences, remarks};
use crate::config::{MAX_FILE_BYTES, MasterConfig, NoIncludes, Role, parse};

use super::failover::bad_query;
use super::failure::Failure;
use super::model::{Applied, Declared};
use super::routes::{Admin, to_failure};

/// Stands in for the file name in parse errors.
const SOURCE_NAME: &str = "the request";
/// How many masters' new logins are tried at a time. Each takes a connection to each server.
const LOGINS_AT_ONCE: usize = 32;
/// How many masters' changes share a round trip to the majority, and a write to its disks.
const COMMITS_AT_ONCE: usize = 128;
/// The most masters that an error names.
const MAX_LISTED: usize = 10;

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
    body: Body,
) -> Result<Json<Applied>, Failure> {
    // Nobody without the role can make this process store a body.
    admin.access.may_change(&headers, Role::Admin)?;
    let Query(ApplyQuery { dry_run, force }) = query.map_err(|rejected| bad_query(&rejected))?;
    let text = crate::config::decode(&read_body(body).await?).map_err(bad_request)?;
    let declared = parse_masters(&admin, &text)?;
    let state = admin.context.view.state.load_full();
    let found = differences(&declared, &state);
    for batch in found.chunks(LOGINS_AT_ONCE) {
        let checks = batch.iter().filter_map(|difference| match &difference.wanted {
            MasterChange::Set(changes) => {
                Some(super::logins::check(&admin, &difference.master, changes, force))
            }
            MasterChange::Monitor(..) => None,
        });
        try_join_all(checks).await?;
    }
    if !dry_run {
        commit(&admin, &by, &found).await?;
    }
    Ok(Json(Applied {
        applied: !dry_run,
        masters: found.into_iter().map(to_declared).collect(),
        remarks: remarks(&declared, &state),
    }))
}

/// Call this only for an authorised request.
pub(super) async fn read_body(body: Body) -> Result<bytes::Bytes, Failure> {
    match Limited::new(body, MAX_FILE_BYTES).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(too_large()),
        Err(error) => Err(bad_request(error.to_string())),
    }
}

/// Commits the differences in batches, and stops after the first batch with a failure.
async fn commit(admin: &Admin, by: &Attribution, found: &[Difference]) -> Result<(), Failure> {
    let mut done: Vec<&str> = Vec::new();
    for batch in found.chunks(COMMITS_AT_ONCE) {
        let results = join_all(batch.iter().map(|difference| {
            let master = difference.master.clone();
            let write = match difference.wanted.clone() {
                MasterChange::Monitor(address, options) => Write::Monitor(master, address, Box::new(options)),
                MasterChange::Set(changes) => Command::SetOptions { master, changes }.into(),
            };
            admin.context.operations.change(by.clone(), write)
        }));
        let mut failed = None;
        for (difference, result) in batch.iter().zip(results.await) {
            match result {
                Ok(()) => done.push(difference.master.as_str()),
                Err(error) => failed = failed.or(Some((&difference.master, error))),
            }
        }
        if let Some((master, error)) = failed {
            let changed = match done.len() {
                0 => "nothing".to_owned(),
                1..=MAX_LISTED => done.join(", "),
                count => format!("{count} masters; '--dry-run' shows the rest"),
            };
            let mut failure = to_failure(&error);
            failure.1.error = format!("{master}: {error} (changed: {changed})");
            return Err(failure);
        }
    }
    Ok(())
}

pub(super) fn too_large() -> Failure {
    let remedy = format!(
        "the limit is {} MiB, as for a configuration file",
        MAX_FILE_BYTES >> 20
    );
    Failure::new(
        StatusCode::PAYLOAD_TOO_LARGE,
        "the request body is too large",
        remedy,
    )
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
