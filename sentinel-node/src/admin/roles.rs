//! Answers a load balancer's health checks for one Redis server with 200 or 503.
//!
//! | Path | 200 if the server |
//! |---|---|
//! | `/primary/{master}/{host:port}` | is the committed master and not ODOWN, and `sentinel stale-reads` allows an answer |
//! | `/replica/{master}/{host:port}?lag=` | answers, replicates from that master, and is at most `lag` bytes behind |
//! | `/read-only/{master}/{host:port}?lag=` | passes either check above |
//! | `/health/{master}/{host:port}` | answers this sentinel |
//!
//! A master that only this sentinel cannot reach still passes, so one sentinel's network fault cannot cut off all clients.
//! A header carries the config epoch, so a caller that asks several sentinels can pick the newest answer.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::commit::Group;
use sentinel_proto::HostPort;
use serde::Deserialize;

use crate::views::instances::Reader;

use super::failure::Failure;
use super::model::Health;
use super::routes::Admin;
use super::{health, snapshot};

const EPOCH_HEADER: &str = "sentinel-config-epoch";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HealthCheck {
    Primary,
    Replica,
    ReadOnly,
    Alive,
}

/// What this sentinel knows of the server.
#[derive(Debug, Clone, Copy, Default)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "independent inputs of the decision table in `judge`"
)]
struct ServerState {
    /// The server is the committed master.
    is_master: bool,
    /// `sentinel stale-reads` allows this sentinel to report the master's address.
    is_current: bool,
    /// The group's master is objectively down.
    is_odown: bool,
    /// The server answers this sentinel.
    is_alive: bool,
    /// The server replicates from the committed master, and its link is up.
    is_attached: bool,
    /// The replication lag in bytes, if known.
    lag: Option<u64>,
}

/// Implements the table in the module header. The error is the reason for a 503.
fn judge(check: HealthCheck, state: ServerState, max_lag: Option<u64>) -> Result<(), &'static str> {
    let primary = match state {
        ServerState { is_master: false, .. } => Err("it is not the master"),
        ServerState {
            is_current: false, ..
        } => Err("it was the master, but this sentinel has lost contact with the majority"),
        ServerState { is_odown: true, .. } => Err("it is the master, and objectively down"),
        _ => Ok(()),
    };
    let replica = match state {
        ServerState { is_master: true, .. } => Err("it is the master"),
        ServerState { is_alive: false, .. } => Err("it does not answer"),
        ServerState {
            is_attached: false, ..
        } => Err("it has no link to the master"),
        _ => match (max_lag, state.lag) {
            (Some(limit), Some(lag)) if lag > limit => Err("it is too far behind the master"),
            (Some(_), None) => Err("its replication lag is unknown"),
            _ => Ok(()),
        },
    };
    match check {
        HealthCheck::Primary => primary,
        HealthCheck::Replica => replica,
        HealthCheck::ReadOnly if state.is_master => primary,
        HealthCheck::ReadOnly => replica,
        HealthCheck::Alive if state.is_alive => Ok(()),
        HealthCheck::Alive => Err("it does not answer"),
    }
}

fn server_state(reader: &Reader<'_>, group: &Group, server: &HostPort) -> Option<ServerState> {
    let same = |other: &HostPort| reader.view.resolver.same(other, server);
    let is_master = same(&group.address);
    let address = match is_master {
        true => &group.address,
        false => group.replicas.keys().find(|replica| same(replica))?,
    };
    let replication = reader.replication(group, address);
    Some(ServerState {
        is_master,
        is_current: reader.may_route(group),
        is_odown: reader
            .group_view(group)
            .is_some_and(|observations| observations.odown_since.is_some()),
        is_alive: replication.is_alive,
        is_attached: replication.is_attached,
        lag: replication.lag,
    })
}

/// Unknown parameters are rejected, so that a misspelt `lag` does not disable the limit.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct LagQuery {
    /// The largest acceptable lag, in bytes.
    #[param(format = "uint64")]
    lag: Option<u64>,
}

type Extractors = (
    State<Admin>,
    Path<(String, String)>,
    Result<Query<LagQuery>, QueryRejection>,
);

fn answer(check: HealthCheck, (State(admin), Path((name, server)), query): Extractors) -> Response {
    let Ok(Query(limit)) = query else {
        let failure = Failure::new(
            StatusCode::BAD_REQUEST,
            "the only valid parameter is lag=BYTES",
            "correct the query",
        );
        return failure.into_response();
    };
    let reader = snapshot::reader(&admin.context);
    let Some(group) = reader.group(&name) else {
        return Failure::no_such_master(&name).into_response();
    };
    let found = server
        .parse()
        .ok()
        .and_then(|server| server_state(&reader, group, &server));
    let Some(state) = found else {
        let failure = Failure::new(
            StatusCode::NOT_FOUND,
            format!("'{server}' is not a server of {name}"),
            "'sentinelctl topology' lists the servers",
        );
        return failure.into_response();
    };
    let verdict = judge(check, state, limit.lag).err();
    let status = match verdict {
        None => StatusCode::OK,
        Some(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    let header = [(EPOCH_HEADER, group.config_epoch.to_string())];
    let reasons = verdict.map(str::to_owned).into_iter().collect();
    (status, header, Json(health::response(reasons))).into_response()
}

#[utoipa::path(
    get, path = "/primary/{master}/{server}", operation_id = "roles_primary",
    summary = "200 if the server is the master",
    params(("master" = String, Path), ("server" = String, Path, pattern = "^.+:[0-9]{1,5}$")),
    responses((status = 200, body = Health), (status = 503, body = Health))
)]
pub(super) async fn primary(
    admin: State<Admin>,
    path: Path<(String, String)>,
    query: Result<Query<LagQuery>, QueryRejection>,
) -> Response {
    answer(HealthCheck::Primary, (admin, path, query))
}

#[utoipa::path(
    get, path = "/replica/{master}/{server}", operation_id = "roles_replica",
    summary = "200 if the server is a connected replica",
    params(("master" = String, Path), ("server" = String, Path, pattern = "^.+:[0-9]{1,5}$"), LagQuery),
    responses((status = 200, body = Health), (status = 503, body = Health))
)]
pub(super) async fn replica(
    admin: State<Admin>,
    path: Path<(String, String)>,
    query: Result<Query<LagQuery>, QueryRejection>,
) -> Response {
    answer(HealthCheck::Replica, (admin, path, query))
}

#[utoipa::path(
    get, path = "/read-only/{master}/{server}", operation_id = "roles_read_only",
    summary = "200 if the server is the master or a connected replica",
    params(("master" = String, Path), ("server" = String, Path, pattern = "^.+:[0-9]{1,5}$"), LagQuery),
    responses((status = 200, body = Health), (status = 503, body = Health))
)]
pub(super) async fn read_only(
    admin: State<Admin>,
    path: Path<(String, String)>,
    query: Result<Query<LagQuery>, QueryRejection>,
) -> Response {
    answer(HealthCheck::ReadOnly, (admin, path, query))
}

#[utoipa::path(
    get, path = "/health/{master}/{server}", operation_id = "roles_alive",
    summary = "200 if the server answers",
    params(("master" = String, Path), ("server" = String, Path, pattern = "^.+:[0-9]{1,5}$")),
    responses((status = 200, body = Health), (status = 503, body = Health))
)]
pub(super) async fn alive(
    admin: State<Admin>,
    path: Path<(String, String)>,
    query: Result<Query<LagQuery>, QueryRejection>,
) -> Response {
    answer(HealthCheck::Alive, (admin, path, query))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MASTER: ServerState = ServerState {
        is_master: true,
        is_current: true,
        is_odown: false,
        is_alive: true,
        is_attached: false,
        lag: Some(0),
    };
    const REPLICA: ServerState = ServerState {
        is_master: false,
        is_attached: true,
        lag: Some(100),
        ..MASTER
    };

    fn passed_checks(state: ServerState, limit: Option<u64>) -> String {
        let all = [
            (HealthCheck::Primary, 'p'),
            (HealthCheck::Replica, 'r'),
            (HealthCheck::ReadOnly, 'o'),
            (HealthCheck::Alive, 'a'),
        ];
        let passed = all
            .into_iter()
            .filter(|(check, _)| judge(*check, state, limit).is_ok());
        passed.map(|(_, letter)| letter).collect()
    }

    #[test]
    fn checks_depend_on_role_health_and_lag() {
        for (state, limit, expected) in [
            (MASTER, None, "poa"),
            (
                ServerState {
                    is_current: false,
                    ..MASTER
                },
                None,
                "a",
            ),
            (
                ServerState {
                    is_odown: true,
                    ..MASTER
                },
                None,
                "a",
            ),
            (
                ServerState {
                    is_alive: false,
                    ..MASTER
                },
                None,
                "po",
            ),
            (REPLICA, None, "roa"),
            (REPLICA, Some(100), "roa"),
            (REPLICA, Some(99), "a"),
            (ServerState { lag: None, ..REPLICA }, Some(99), "a"),
            (ServerState { lag: None, ..REPLICA }, None, "roa"),
            (
                ServerState {
                    is_attached: false,
                    ..REPLICA
                },
                None,
                "a",
            ),
            (
                ServerState {
                    is_alive: false,
                    ..REPLICA
                },
                None,
                "",
            ),
            // A sentinel without a majority can still observe replication.
            (
                ServerState {
                    is_current: false,
                    ..REPLICA
                },
                None,
                "roa",
            ),
        ] {
            assert_eq!(passed_checks(state, limit), expected, "{state:?} {limit:?}");
        }
    }

    #[test]
    fn no_server_passes_as_both_master_and_replica() {
        for bits in 0..32u8 {
            let has = |bit: u8| bits & (1 << bit) != 0;
            let state = ServerState {
                is_master: has(0),
                is_current: has(1),
                is_odown: has(2),
                is_alive: has(3),
                is_attached: has(4),
                lag: None,
            };
            let passed = passed_checks(state, None);
            assert!(!(passed.contains('p') && passed.contains('r')), "{state:?}");
            assert_eq!(
                passed.contains('o'),
                passed.contains('p') || passed.contains('r'),
                "{state:?}"
            );
        }
    }
}
