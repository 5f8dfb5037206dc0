//! Serves the audit log ([`sentinel_core::commit::audit`]) at `GET /v1/audit` and `GET /v1/masters/{name}/history`.
//!
//! Each change carries the index of its Raft log entry. Indexes only increase, so a client that passes its last index as
//! `after` misses no retained entry.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::commit::OptionChange;
use sentinel_core::commit::audit::{Entry, OptionDiff};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::failover::bad_query;
use super::failure::Failure;
use super::routes::{Admin, Name};

/// The default for `limit`.
const DEFAULT_ENTRIES: usize = 100;

/// A change, and who made it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Audited {
    /// Index of its entry in the log.
    pub index: u64,
    /// Wall clock of the sentinel that was asked, in milliseconds since 1970.
    pub at: u64,
    /// Name of the admin token, or the user of the Redis port.
    pub by: String,
    /// Role of the token; null = a client of the Redis port, or the configuration file.
    pub role: Option<String>,
    /// Where the request came from; null = the configuration file.
    pub from: Option<String>,
    /// The command or HTTP request.
    pub request: String,
    /// `myid` of the sentinel that was asked.
    pub sentinel: String,
    /// The affected master; null = several, or the sentinels themselves.
    pub master: Option<String>,
    /// The equivalent command, without passwords.
    pub what: String,
    /// Options that it changed.
    pub options: Vec<AlteredOption>,
}

/// An option before and after a change. A password is `******`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlteredOption {
    /// Its name.
    pub option: String,
    /// The value before.
    pub before: String,
    /// The value that was set.
    pub after: String,
}

/// Pagination parameters.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct AuditQuery {
    /// The most entries to return.
    limit: Option<usize>,
    /// Return entries with a higher index only.
    #[param(format = "uint64")]
    after: Option<u64>,
}

impl From<&Entry> for Audited {
    fn from(entry: &Entry) -> Self {
        let author = &entry.by.author;
        let given = |text: &String| (!text.is_empty()).then(|| text.clone());
        Self {
            index: entry.index,
            at: entry.by.at.0,
            by: author.name.clone(),
            role: given(&author.role),
            from: given(&author.address),
            request: author.request.clone(),
            sentinel: entry.by.sentinel.to_string(),
            master: entry.master.as_ref().map(ToString::to_string),
            what: entry.shown_summary(),
            options: entry.options.iter().map(AlteredOption::from).collect(),
        }
    }
}

impl From<&OptionDiff> for AlteredOption {
    fn from(altered: &OptionDiff) -> Self {
        // For `rename-command`, the original command is shown as part of the option's name.
        let (option, value): (String, fn(&OptionChange) -> String) = match &altered.after {
            OptionChange::RenameCommand(old, _) => (format!("rename-command {old}"), |change| match change {
                OptionChange::RenameCommand(old, new) if old.eq_ignore_ascii_case(new) => new.clone(),
                _ => sentinel_core::commit::options::MASK.to_owned(),
            }),
            other => {
                let name = other.row().map_or("", |row| row.name);
                (name.to_owned(), OptionChange::value)
            }
        };
        Self {
            option,
            before: value(&altered.before),
            after: value(&altered.after),
        }
    }
}

/// Returns the matching entries that follow `after`, or the latest ones if it is absent, oldest first.
fn read(admin: &Admin, wanted: &AuditQuery, matches: impl Fn(&Entry) -> bool) -> Vec<Audited> {
    let state = admin.context.view.state.load();
    let entries = state.audit.entries().filter(|entry| matches(entry));
    let limit = wanted.limit.unwrap_or(DEFAULT_ENTRIES);
    match wanted.after {
        Some(after) => {
            let later = entries.filter(|entry| entry.index > after);
            later.take(limit).map(|entry| Audited::from(&**entry)).collect()
        }
        None => {
            let latest = entries.rev().take(limit);
            let mut latest: Vec<Audited> = latest.map(|entry| Audited::from(&**entry)).collect();
            latest.reverse();
            latest
        }
    }
}

#[utoipa::path(
    get, path = "/v1/audit", operation_id = "audit_list",
    summary = "The audit log, oldest first",
    params(AuditQuery),
    responses((status = 200, body = Vec<Audited>))
)]
pub(super) async fn list(
    State(admin): State<Admin>,
    query: Result<Query<AuditQuery>, QueryRejection>,
) -> Response {
    match query {
        Ok(Query(wanted)) => Json(read(&admin, &wanted, |_| true)).into_response(),
        Err(rejected) => bad_query(&rejected).into_response(),
    }
}

/// Also of a master that is not monitored any more, as long as there are entries.
#[utoipa::path(
    get, path = "/v1/masters/{name}/history", operation_id = "audit_history",
    summary = "Audited changes of a master's options",
    params(("name" = String, Path), AuditQuery),
    responses((status = 200, body = Vec<Audited>))
)]
pub(super) async fn history(
    State(admin): State<Admin>,
    Name(name): Name,
    query: Result<Query<AuditQuery>, QueryRejection>,
) -> Response {
    let wanted = match query {
        Ok(Query(wanted)) => wanted,
        Err(rejected) => return bad_query(&rejected).into_response(),
    };
    let is_about = |entry: &Entry| {
        entry
            .master
            .as_ref()
            .is_some_and(|master| master.as_str() == name)
    };
    let is_known = {
        let state = admin.context.view.state.load();
        state.groups.keys().any(|master| master.as_str() == name)
            || state.audit.entries().any(|entry| is_about(entry))
    };
    match is_known {
        true => Json(read(&admin, &wanted, |entry| {
            is_about(entry) && !entry.options.is_empty()
        }))
        .into_response(),
        false => Failure::no_such_master(&name).into_response(),
    }
}
