//! Handles `POST /v1/masters/{name}/add-replica` and `declare-destroyed`, which add a server to a group and remove one from it.

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::response::Response;
use sentinel_core::commit::Attribution;
use sentinel_proto::HostPort;
use serde::Deserialize;

use super::failover::{bad_query, parse_address};
use super::failure::Failure;
use super::model::Health;
use super::routes::{Admin, Name, authorized_master, change_response};

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Replica {
    /// The Redis server.
    #[param(pattern = "^.+:[0-9]{1,5}$")]
    server: String,
}

fn server(query: Result<Query<Replica>, QueryRejection>) -> Result<HostPort, Failure> {
    parse_address(&query.map_err(|rejected| bad_query(&rejected))?.server)
}

#[utoipa::path(
    post,
    path = "/v1/masters/{name}/add-replica",
    operation_id = "replicas_add",
    summary = "Add a parked server, replacing its data",
    description = "Needs a token with the role operator.",
    params(("name" = String, Path), Replica),
    responses((status = 200, body = Health))
)]
pub(super) async fn add(
    State(admin): State<Admin>,
    Name(name): Name,
    Extension(by): Extension<Attribution>,
    query: Result<Query<Replica>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let name = authorized_master(&admin, &name, &headers)?;
    Ok(change_response(
        admin
            .context
            .operations
            .add_replica(by, name, server(query)?)
            .await,
    ))
}

#[utoipa::path(
    post,
    path = "/v1/masters/{name}/declare-destroyed",
    operation_id = "replicas_destroy",
    summary = "Forget a replica that will never run again",
    description = "Needs a token with the role operator.",
    params(("name" = String, Path), Replica),
    responses((status = 200, body = Health))
)]
pub(super) async fn destroy(
    State(admin): State<Admin>,
    Name(name): Name,
    Extension(by): Extension<Attribution>,
    query: Result<Query<Replica>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let name = authorized_master(&admin, &name, &headers)?;
    Ok(change_response(
        admin
            .context
            .operations
            .declare_destroyed(by, name, server(query)?)
            .await,
    ))
}
