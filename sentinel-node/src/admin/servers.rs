//! Handles requests about one Redis server: `GET /v1/boot-role` before it starts, `POST /v1/drain` before it stops, and
//! `POST /v1/downtime` for a maintenance window.

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::clients::boot_role::{BootRole, StartingServer};
use sentinel_core::commit::Attribution;
use sentinel_proto::HostPort;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::changes::control::ControlError;
use crate::config::Role;
use crate::operations::BootAnswer;

use super::failover::{bad_query, parse_address};
use super::failure::Failure;
use super::model::Health;
use super::routes::{Admin, change_response, to_failure};

/// `GET /v1/boot-role`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Boot {
    /// The name of the master that the server belongs to.
    pub master: String,
    /// `master`, `replica` or `wait`.
    pub role: String,
    /// The address to replicate from. If that is its own, the sentinels assign its role once it runs.
    pub of: Option<String>,
    /// The `redis.conf` line for this role; null = wait.
    pub line: Option<String>,
    /// Why it must wait.
    pub reason: Option<String>,
    /// The server is new and starts parked, so it needs `add-replica`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_adding: bool,
}

/// `POST /v1/drain`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Drain {
    /// The name of the master that the server belongs to.
    pub master: String,
    /// A stable code, such as `safe`, `safe-but-alone`, `hands-over`, `failing-over` or `no-successor`.
    pub state: String,
    /// It may be stopped now.
    pub may_stop: bool,
    /// A description for people, with the remedy.
    pub text: String,
}

/// Parameters of `boot-role`.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct BootRoleQuery {
    /// The Redis server.
    #[param(pattern = "^.+:[0-9]{1,5}$")]
    server: String,
    /// Whether the server has data on disk.
    data: Option<bool>,
    /// Milliseconds that the server has waited so far.
    #[serde(default)]
    #[param(format = "uint64")]
    waited: u64,
    /// The master that a new server joins.
    master: Option<String>,
}

#[utoipa::path(
    get, path = "/v1/boot-role", operation_id = "servers_boot_role",
    summary = "The role that a server should start with",
    params(BootRoleQuery),
    responses((status = 200, body = Boot))
)]
pub(super) async fn boot_role(
    State(admin): State<Admin>,
    query: Result<Query<BootRoleQuery>, QueryRejection>,
) -> Result<Response, Failure> {
    let Query(params) = query.map_err(|rejected| bad_query(&rejected))?;
    let starting = StartingServer {
        server: &parse_address(&params.server)?,
        has_data: params.data,
        waited_ms: params.waited,
    };
    let answer = admin
        .context
        .operations
        .boot_role(starting, params.master.as_deref())
        .await;
    Ok(Json(boot(answer.map_err(|error| failure(&error))?)).into_response())
}

fn boot(answer: BootAnswer) -> Boot {
    let (role, of, reason) = match answer.role {
        BootRole::Master => ("master", None, None),
        BootRole::ReplicaOf(of) => ("replica", Some(of), None),
        BootRole::Wait(why) => ("wait", None, Some(why.to_string())),
    };
    let line = match (&of, &reason) {
        (Some(HostPort { host, port }), _) => Some(format!("replicaof {host} {port}")),
        (None, None) => Some("replicaof no one".to_owned()),
        (None, Some(_)) => None,
    };
    Boot {
        master: answer.master.to_string(),
        role: role.to_owned(),
        of: of.map(|of| of.to_string()),
        line,
        reason,
        needs_adding: answer.needs_adding,
    }
}

/// Parameters of `drain`. A misspelt `dry_run` must not move a master.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct DrainQuery {
    /// The Redis server.
    #[param(pattern = "^.+:[0-9]{1,5}$")]
    server: String,
    /// Only report what would happen.
    #[serde(default)]
    dry_run: bool,
    /// Refuse if the master has been replaced since this config epoch.
    #[param(format = "uint64")]
    config_epoch: Option<u64>,
}

#[utoipa::path(
    post, path = "/v1/drain", operation_id = "servers_drain",
    summary = "Move the master role off a server and report whether it can stop",
    description = "Needs a token with the role operator.",
    params(DrainQuery),
    responses((status = 200, body = Drain))
)]
pub(super) async fn drain(
    State(admin): State<Admin>,
    query: Result<Query<DrainQuery>, QueryRejection>,
    Extension(by): Extension<Attribution>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    admin.access.may_change(&headers, Role::Operator)?;
    let Query(params) = query.map_err(|rejected| bad_query(&rejected))?;
    let drained = admin
        .context
        .operations
        .drain(
            by,
            &parse_address(&params.server)?,
            params.dry_run,
            params.config_epoch,
        )
        .await;
    let (master, state) = drained.map_err(|error| failure(&error))?;
    let answer = Drain {
        master: master.to_string(),
        state: state.name().to_owned(),
        may_stop: state.may_stop(),
        text: state.to_string(),
    };
    Ok(Json(answer).into_response())
}

/// Parameters of a downtime.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct DowntimeQuery {
    /// The Redis server.
    #[param(pattern = "^.+:[0-9]{1,5}$")]
    server: String,
    /// The duration; 0 ends it.
    #[param(format = "uint64")]
    seconds: u64,
    /// A note for other operators.
    #[serde(default)]
    reason: String,
    /// Refuse if the master has been replaced since this config epoch.
    #[param(format = "uint64")]
    config_epoch: Option<u64>,
}

#[utoipa::path(
    post, path = "/v1/downtime", operation_id = "servers_downtime",
    summary = "Start or end a maintenance window for a server",
    description = "Needs a token with the role operator.",
    params(DowntimeQuery),
    responses((status = 200, body = Health))
)]
pub(super) async fn downtime(
    State(admin): State<Admin>,
    query: Result<Query<DowntimeQuery>, QueryRejection>,
    Extension(by): Extension<Attribution>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    admin.access.may_change(&headers, Role::Operator)?;
    let Query(params) = query.map_err(|rejected| bad_query(&rejected))?;
    let done = admin
        .context
        .operations
        .downtime(
            by,
            &parse_address(&params.server)?,
            params.seconds,
            params.reason,
            params.config_epoch,
        )
        .await;
    done.map_err(|error| failure(&error))?;
    Ok(change_response(Ok(())))
}

fn failure(error: &ControlError) -> Failure {
    match error {
        ControlError::Refused(text) => Failure::new(
            StatusCode::CONFLICT,
            text,
            "'sentinelctl status' shows the servers, and whether failover is enabled",
        ),
        other => to_failure(other),
    }
}
