//! Handles an operator's commands for one master: failover, accept-loss, pause, resume, reset, removal and option changes.

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::commit::{Attribution, Command};
use sentinel_core::operators::loss_text;
use sentinel_proto::command::FailoverKind;

use sentinel_proto::{HostPort, MasterName};
use serde::Deserialize;

use crate::changes::control::ControlError;
use crate::changes::control::Write;
use sentinel_core::commit::Rejection;

use super::failure::Failure;
use super::model::Health;
use super::model::Prediction;
use super::routes::{Admin, DryRun, ExpectedEpoch, Name, authorized_master, change_response, to_failure};

/// Parameters of a failover. A misspelt `dry_run` must not begin one.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct FailoverQuery {
    /// Only report what would happen.
    #[serde(default)]
    dry_run: bool,
    /// The replica to promote.
    #[param(pattern = "^.+:[0-9]{1,5}$")]
    to: Option<String>,
    /// Promote it even if it lacks data that other servers have.
    #[serde(default)]
    accept_loss: bool,
    /// Has no effect: every planned failover is coordinated with the master.
    #[expect(dead_code, reason = "the parameter is accepted, like the COORDINATED option")]
    #[serde(default)]
    coordinated: bool,
    /// Refuse if the master has been replaced since this config epoch.
    #[param(format = "uint64")]
    config_epoch: Option<u64>,
}

impl FailoverQuery {
    fn kind(&self) -> Result<FailoverKind, Failure> {
        match (&self.to, self.accept_loss) {
            (None, true) => Err(Failure::new(
                StatusCode::BAD_REQUEST,
                "accept_loss needs a replica",
                "add to=host:port; 'sentinelctl topology' shows the replicas",
            )),
            (None, false) => Ok(FailoverKind::Plain),
            (Some(to), accept_loss) => Ok(FailoverKind::To {
                target: parse_address(to)?,
                accept_loss,
            }),
        }
    }
}

pub(super) fn parse_address(text: &str) -> Result<HostPort, Failure> {
    text.parse().map_err(|_| {
        Failure::new(
            StatusCode::BAD_REQUEST,
            format!("'{text}' is not a host:port address"),
            "'sentinelctl topology' shows the servers' addresses",
        )
    })
}

pub(super) fn bad_query(rejected: &QueryRejection) -> Failure {
    Failure::new(
        StatusCode::BAD_REQUEST,
        format!("invalid parameter: {}", rejected.body_text()),
        "/v1/openapi.json lists the parameters; nothing was changed",
    )
}

#[utoipa::path(
    post, path = "/v1/masters/{name}/failover", operation_id = "orders_failover",
    summary = "Start a failover, or predict it with dry_run",
    description = "Needs a token with the role operator.",
    params(("name" = String, Path), FailoverQuery),
    responses((status = 200, body = FailoverAnswer))
)]
pub(super) async fn failover(
    State(admin): State<Admin>,
    Name(name): Name,
    Extension(by): Extension<Attribution>,
    query: Result<Query<FailoverQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let name = authorized_master(&admin, &name, &headers)?;
    let Query(wanted) = query.map_err(|rejected| bad_query(&rejected))?;
    let kind = wanted.kind()?;
    expect_epoch(&admin, &name, wanted.config_epoch).await?;
    if !wanted.dry_run {
        return Ok(change_response(
            admin
                .context
                .operations
                .change(by, Write::Failover(name, kind, wanted.config_epoch))
                .await,
        ));
    }
    let prediction = predict(&admin, name, kind)
        .await
        .map_err(|error| to_failure(&error))?;
    Ok(Json(prediction).into_response())
}

async fn expect_epoch(admin: &Admin, name: &MasterName, config_epoch: Option<u64>) -> Result<(), Failure> {
    let checked = admin.context.operations.expect_epoch(name, config_epoch).await;
    checked.map_err(|error| to_failure(&error))
}

/// Predicts which replica would be promoted, how long that would take, and how much data could be lost.
async fn predict(admin: &Admin, name: MasterName, kind: FailoverKind) -> Result<Prediction, ControlError> {
    let state = admin.context.view.state.load_full();
    let from = state.groups.get(&name).map(|group| group.address.to_string());
    if admin.context.operations.is_master_already(&name, &kind).await? {
        let from = from.unwrap_or_default();
        return Ok(Prediction {
            prediction: format!("{from} is already the master, so there is nothing to do"),
            to: Some(from.clone()),
            from,
            loss_bytes: Some(0),
            switch_ms: Some(0),
        });
    }
    let accepts_loss = matches!(
        kind,
        FailoverKind::To {
            accept_loss: true,
            ..
        }
    );
    let target = admin.context.control.would_promote(name.clone(), kind).await?;
    let explained = (admin.why)(Some(name)).await.and_then(|mut all| all.pop());
    let explained = explained.as_ref();
    let loss_bytes = explained.and_then(|e| e.loss_if_requested(target.as_ref(), accepts_loss));
    let switch_ms = explained.and_then(|e| e.forecast.switch_ms);
    let (from, to) = (from.unwrap_or_default(), target.map(|target| target.to_string()));
    let successor = to.as_deref().unwrap_or("a replica that another sentinel chooses");
    let time = switch_ms.map_or_else(String::new, |ms| format!(" in about {ms} ms"));
    let loss = loss_text(loss_bytes);
    Ok(Prediction {
        prediction: format!("{successor} would take the place of {from}{time}, {loss}"),
        from,
        to,
        loss_bytes,
        switch_ms,
    })
}

/// Names the server whose data is kept. The default is the master.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct AcceptLossQuery {
    /// The Redis server.
    #[param(pattern = "^.+:[0-9]{1,5}$")]
    server: Option<String>,
    /// Only name the server that would be kept.
    #[serde(default)]
    dry_run: bool,
}

#[utoipa::path(
    post, path = "/v1/masters/{name}/accept-loss", operation_id = "orders_give_up",
    summary = "Keep one server's data and discard conflicting writes",
    description = "Needs a token with the role operator.",
    params(("name" = String, Path), AcceptLossQuery),
    responses((status = 200, body = FailoverAnswer))
)]
pub(super) async fn accept_loss(
    State(admin): State<Admin>,
    Name(name): Name,
    Extension(by): Extension<Attribution>,
    query: Result<Query<AcceptLossQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let name = authorized_master(&admin, &name, &headers)?;
    let Query(params) = query.map_err(|rejected| bad_query(&rejected))?;
    let server = params.server.as_deref().map(parse_address).transpose()?;
    if params.dry_run {
        let prediction = predict_kept(&admin, name, server).await;
        return Ok(Json(prediction.map_err(|error| to_failure(&error))?).into_response());
    }
    Ok(change_response(
        admin.context.operations.accept_loss(by, name, server).await,
    ))
}

async fn predict_kept(
    admin: &Admin,
    name: MasterName,
    server: Option<HostPort>,
) -> Result<Prediction, ControlError> {
    let state = admin.context.view.state.load_full();
    let group = state.groups.get(&name).ok_or(ControlError::Rejected(
        sentinel_core::commit::Rejection::NoSuchMaster,
    ))?;
    // The default is the master. Under `durability sync`, which keeps a ledger, it is the server with the most data.
    let kept = match server {
        None if group.ledger.is_some() => admin.context.control.would_keep(name).await?,
        server => server,
    };
    let kept = kept.as_ref().unwrap_or(&group.address).to_string();
    Ok(Prediction {
        prediction: format!(
            "The data of {kept} would be kept, and conflicting writes on other servers discarded"
        ),
        from: group.address.to_string(),
        to: Some(kept),
        loss_bytes: None,
        switch_ms: None,
    })
}

/// Its end is `.../resume`, as that of a suspension.
#[utoipa::path(
    post, path = "/v1/masters/{name}/pause", operation_id = "orders_pause",
    summary = "Stop failovers and repairs",
    description = "Needs a token with the role operator.",
    params(("name" = String, Path), ExpectedEpoch),
    responses((status = 200, body = Health))
)]
pub(super) async fn pause(
    State(admin): State<Admin>,
    Name(name): Name,
    Extension(by): Extension<Attribution>,
    query: Result<Query<ExpectedEpoch>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let name = authorized_master(&admin, &name, &headers)?;
    let Query(expected) = query.map_err(|rejected| bad_query(&rejected))?;
    expect_epoch(&admin, &name, expected.config_epoch).await?;
    Ok(change_response(
        admin.context.operations.set_paused(by, vec![name], true).await,
    ))
}

/// The parameters are options and their values, as in `SENTINEL SET`: all are changed, or none.
#[utoipa::path(
    post, path = "/v1/masters/{name}/options", operation_id = "orders_set",
    summary = "Set the options in the query or a URL-encoded body, atomically",
    description = "Needs a token with the role operator.",
    params(("name" = String, Path), ("quorum" = Option<u64>, Query, description = "Any option of SENTINEL SET can be a parameter"),
        ("force" = Option<bool>, Query, description = "Set a login even if a server rejects it")),
    responses((status = 200, body = Health))
)]
pub(super) async fn set(
    State(admin): State<Admin>,
    Name(name): Name,
    Extension(by): Extension<Attribution>,
    query: Result<Query<Vec<(String, String)>>, QueryRejection>,
    headers: HeaderMap,
    body: axum::body::Body,
) -> Result<Response, Failure> {
    let master = authorized_master(&admin, &name, &headers)?;
    let Query(mut pairs) = query.map_err(|rejected| bad_query(&rejected))?;
    let body = super::apply::read_body(body).await?;
    // Beside a query, a placeholder body such as `{}` is ignored.
    if pairs.is_empty() || body.contains(&b'=') {
        pairs.extend(form_urlencoded::parse(&body).into_owned());
    }
    // Any other value stays among the options, and is refused there.
    let force = pairs.extract_if(.., |(name, value)| {
        name == "force" && matches!(value.as_str(), "true" | "false")
    });
    let force = force.last().is_some_and(|(_, value)| value == "true");
    if pairs.is_empty() {
        let remedy = "give at least one, such as auto-failover=no";
        return Err(Failure::new(
            StatusCode::BAD_REQUEST,
            "no option was given",
            remedy,
        ));
    }
    let changes = admin.context.operations.named_options(pairs).map_err(|error| {
        let remedy = "the configuration reference lists the options; nothing was changed";
        Failure::new(StatusCode::BAD_REQUEST, error.to_string(), remedy)
    })?;
    super::logins::check(&admin, &master, &changes, force).await?;
    let command = Command::SetOptions { master, changes };
    Ok(change_response(
        admin.context.operations.change(by, command).await,
    ))
}

#[utoipa::path(
    post, path = "/v1/masters/{name}/reset", operation_id = "orders_reset",
    summary = "Forget unreachable replicas and sentinels",
    description = "Needs a token with the role operator.",
    params(("name" = String, Path)),
    responses((status = 200, body = Health))
)]
pub(super) async fn reset(
    State(admin): State<Admin>,
    Name(name): Name,
    Extension(by): Extension<Attribution>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let masters = vec![authorized_master(&admin, &name, &headers)?];
    let command = Command::Reset { masters };
    Ok(change_response(
        admin.context.operations.change(by, command).await,
    ))
}

#[utoipa::path(
    post, path = "/v1/masters/{name}/remove", operation_id = "orders_remove",
    summary = "Stop monitoring a master on all sentinels",
    description = "Needs a token with the role admin.",
    params(("name" = String, Path), DryRun),
    responses((status = 200, body = Health))
)]
pub(super) async fn remove(
    State(admin): State<Admin>,
    Name(name): Name,
    Extension(by): Extension<Attribution>,
    query: Result<Query<DryRun>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    admin.access.may_change(&headers, crate::config::Role::Admin)?;
    let master = authorized_master(&admin, &name, &headers)?;
    let Query(DryRun { dry_run }) = query.map_err(|rejected| bad_query(&rejected))?;
    Ok(change_response(match dry_run {
        true => Ok(()),
        false => {
            admin
                .context
                .operations
                .change(by, Command::Remove { master })
                .await
        }
    }))
}

#[utoipa::path(
    post, path = "/v1/masters/{name}/resume", operation_id = "orders_resume",
    summary = "End a pause or a suspension",
    description = "Needs a token with the role operator.",
    params(("name" = String, Path), ExpectedEpoch),
    responses((status = 200, body = Health))
)]
pub(super) async fn resume(
    State(admin): State<Admin>,
    Name(name): Name,
    Extension(by): Extension<Attribution>,
    query: Result<Query<ExpectedEpoch>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let name = authorized_master(&admin, &name, &headers)?;
    let Query(expected) = query.map_err(|rejected| bad_query(&rejected))?;
    expect_epoch(&admin, &name, expected.config_epoch).await?;
    let command = Command::Resume { master: name.clone() };
    match admin.context.operations.change(by, command).await {
        Err(ControlError::Rejected(Rejection::WrongPhase)) => Err(Failure::new(
            StatusCode::CONFLICT,
            format!("{name} is not paused"),
            "there is nothing to resume",
        )),
        result => Ok(change_response(result)),
    }
}

/// A dry run answers with a prediction.
#[derive(serde::Serialize, utoipa::ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
enum FailoverAnswer {
    Started(Health),
    Predicted(Prediction),
}
