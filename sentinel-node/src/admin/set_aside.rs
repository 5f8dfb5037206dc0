//! Lists, serves and deletes the writes that were set aside. A copy holds the servers' data, so only an admin token reads it.

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Json, Response};
use futures::{StreamExt as _, stream};
use sentinel_core::commit::{self, Attribution, Command, Group, SetAsideStep};
use sentinel_core::model::set_aside::{CopyResult, Failure as Cause, Removal};
use sentinel_proto::MasterName;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::failure::Failure;
use super::model::Health;
use super::routes::{Admin, Name, change_response};
use crate::config::Role;
use crate::set_aside::file_name;

/// One attempt to copy a server before it was overwritten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetAside {
    /// Its number, which counts up for each master.
    pub number: u64,
    /// When it began, in milliseconds since 1970.
    pub at: u64,
    /// The server.
    pub server: String,
    /// The failover that discarded its writes; null after `accept-loss` without one.
    pub failover_epoch: Option<u64>,
    /// `copying`, `saved`, `deleted`, `expired`, `superseded` or `failed`.
    pub state: String,
    /// `tail` or `snapshot`; null = no copy was made.
    pub kind: Option<String>,
    /// The exact number of write commands that the master lacks; null = unknown.
    pub writes: Option<u64>,
    /// A tail selects the database of its first write. If not, that database is unknown.
    pub has_database: Option<bool>,
    /// The size of the copy.
    pub bytes: Option<u64>,
    /// Why it failed, such as `too-large`.
    pub reason: Option<String>,
    /// The `myid` of the sentinel that has the copy.
    pub sentinel: String,
    /// That sentinel's address; null = it is no longer a member.
    pub sentinel_address: Option<String>,
    /// The file, in `set-aside` in that sentinel's data directory.
    pub file: Option<String>,
    /// All this in words, which continue the server's address.
    pub summary: String,
}

/// A group's attempts, oldest first. Those that found nothing are left out, and so are interrupted ones that were repeated.
pub(super) fn attempts(state: &commit::State, group: &Group) -> Vec<SetAside> {
    let attempts = group.set_aside.iter().filter_map(|(&number, record)| {
        let mut later = group.set_aside.range(number.saturating_add(1)..);
        let is_repeated = later
            .any(|(_, next)| (&next.server, next.failover_epoch) == (&record.server, record.failover_epoch));
        if is_repeated && record.failure() == Some(Cause::Interrupted) {
            return None;
        }
        let (saved, summary) = (record.once_saved(), record.summary(number)?);
        let tail = saved.and_then(|saved| saved.tail.as_ref());
        let member = state
            .members
            .values()
            .find(|member| member.myid == record.sentinel);
        let state = match record.result {
            None => "copying",
            Some(CopyResult::Saved(_)) => "saved",
            Some(CopyResult::Removed(_, Removal::Deleted)) => "deleted",
            Some(CopyResult::Removed(_, Removal::Expired)) => "expired",
            Some(CopyResult::Removed(_, Removal::Superseded(_))) => "superseded",
            Some(CopyResult::Failed(..) | CopyResult::NothingLost) => "failed",
        };
        Some(SetAside {
            number,
            at: record.at.0,
            server: record.server.to_string(),
            failover_epoch: record.failover_epoch,
            state: state.to_owned(),
            kind: saved.map(|_| tail.map_or("snapshot", |_| "tail").to_owned()),
            writes: tail.map(|tail| tail.writes),
            has_database: tail.map(|tail| tail.has_database),
            bytes: saved.map(|saved| saved.bytes),
            reason: record.failure().map(|failure| failure.name().to_owned()),
            sentinel: record.sentinel.to_string(),
            sentinel_address: member.map(|member| member.address.to_string()),
            file: file_name(group, number).map(|name| name.display().to_string()),
            summary,
        })
    });
    attempts.collect()
}

#[utoipa::path(
    get, path = "/v1/masters/{name}/set-aside", operation_id = "set_aside_list",
    summary = "The writes that were set aside, or could not be",
    params(("name" = String, Path)),
    responses((status = 200, body = Vec<SetAside>))
)]
pub(super) async fn list(
    State(admin): State<Admin>,
    Name(name): Name,
) -> Result<Json<Vec<SetAside>>, Failure> {
    let state = admin.context.view.state.load();
    let group = state
        .groups
        .get(name.as_str())
        .ok_or_else(|| Failure::no_such_master(&name))?;
    Ok(Json(attempts(&state, group)))
}

/// Checks the token, and finds a copy that exists.
fn saved(
    admin: &Admin,
    (name, number): &(String, String),
    headers: &HeaderMap,
) -> Result<(MasterName, SetAside), Failure> {
    admin.access.may_change(headers, Role::Admin)?;
    let state = admin.context.view.state.load();
    let group = state
        .groups
        .get(name.as_str())
        .ok_or_else(|| Failure::no_such_master(name))?;
    let missing = |why: String| {
        Failure::new(
            StatusCode::NOT_FOUND,
            why,
            format!("'sentinelctl set-aside {name}' lists the copies"),
        )
    };
    match attempts(&state, group)
        .into_iter()
        .find(|copy| number.parse() == Ok(copy.number))
    {
        Some(copy) if copy.state == "saved" => Ok((group.name.clone(), copy)),
        Some(copy) => Err(missing(format!(
            "there is no copy {number}: {} {}",
            copy.server, copy.summary
        ))),
        None => Err(missing(format!("{name} has no copy '{number}'"))),
    }
}

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Range {
    /// The first byte.
    #[serde(default)]
    #[param(format = "uint64")]
    offset: u64,
    /// The most bytes to send.
    #[param(format = "uint64")]
    limit: Option<u64>,
}

#[utoipa::path(
    get, path = "/v1/masters/{name}/set-aside/{number}", operation_id = "set_aside_read",
    summary = "A copy: commands for redis-cli --pipe, or a snapshot",
    description = "Needs a token with the role admin.",
    params(("name" = String, Path), ("number" = u64, Path), Range),
    responses((status = 200, content_type = "application/octet-stream", body = Vec<u8>))
)]
pub(super) async fn read(
    State(admin): State<Admin>,
    Path(path): Path<(String, String)>,
    query: Result<Query<Range>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let invalid = |_| {
        Failure::new(
            StatusCode::BAD_REQUEST,
            "the valid parameters are offset=BYTES and limit=BYTES",
            "correct the query",
        )
    };
    let (master, copy) = saved(&admin, &path, &headers)?;
    let (Query(range), number) = (query.map_err(invalid)?, copy.number);
    let size = copy.bytes.unwrap_or(0);
    let (start, end) = (
        range.offset.min(size),
        range.offset.saturating_add(range.limit.unwrap_or(size)).min(size),
    );
    if start == 0 {
        let reader = admin
            .access
            .authenticate(&headers)
            .map_or("", |token| &token.name);
        tracing::info!("Admin request of '{reader}': read copy {number} of {master}");
    }
    let pieces = stream::try_unfold(start, move |offset| {
        let piece = (offset < end).then(|| (admin.copies)(master.clone(), number, offset));
        async move {
            let Some(piece) = piece else { return Ok(None) };
            let mut piece = piece.await?;
            piece.truncate(usize::try_from(end.saturating_sub(offset)).unwrap_or(usize::MAX));
            match piece.len() as u64 {
                0 => Err("its file is shorter than it was".to_owned()),
                length => Ok(Some((Bytes::from(piece), offset.saturating_add(length)))),
            }
        }
    });
    // A later error closes the connection before the announced length.
    let (first, rest) = Box::pin(pieces.fuse()).into_future().await;
    if let Some(Err(why)) = first {
        return Err(Failure::new(
            StatusCode::BAD_GATEWAY,
            format!(
                "copy {number} cannot be read from sentinel {}: {why}",
                copy.sentinel
            ),
            format!(
                "start that sentinel, or take {} from set-aside in its data directory",
                copy.file.unwrap_or_default()
            ),
        ));
    }
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, end.saturating_sub(start).to_string()),
        (header::CACHE_CONTROL, "no-store".to_owned()),
    ];
    Ok((headers, Body::from_stream(stream::iter(first).chain(rest))).into_response())
}

#[utoipa::path(
    post, path = "/v1/masters/{name}/set-aside/{number}/delete", operation_id = "set_aside_delete",
    summary = "Delete a copy",
    description = "Needs a token with the role admin.",
    params(("name" = String, Path), ("number" = u64, Path)),
    responses((status = 200, body = Health))
)]
pub(super) async fn delete(
    State(admin): State<Admin>,
    Path(path): Path<(String, String)>,
    Extension(by): Extension<Attribution>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let (master, copy) = saved(&admin, &path, &headers)?;
    let command = Command::SetAside(
        master,
        Box::new(SetAsideStep::Remove(copy.number, Removal::Deleted)),
    );
    Ok(change_response(
        admin.context.operations.change(by, command).await,
    ))
}
