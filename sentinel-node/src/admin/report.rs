//! Builds the responses whose size grows with the number of masters. That happens on another thread, one at a time, so that
//! probes and role checks do not wait for it, and it cannot take more than one core from the monitors.

use std::io::Write as _;

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;
use tokio::sync::Semaphore;

use super::routes::Admin;

static TURN: Semaphore = Semaphore::const_new(1);

/// Answers with the JSON of what `build` returns.
pub(super) async fn json<T: Serialize>(
    admin: Admin,
    request: &HeaderMap,
    build: impl FnOnce(&Admin) -> T + Send + 'static,
) -> Response {
    let build = move |admin: &Admin| Ok(serde_json::to_vec(&build(admin))?);
    respond(admin, request, "application/json", build).await
}

/// Answers with what `build` returns, compressed if the request allows it.
pub(super) async fn respond(
    admin: Admin,
    request: &HeaderMap,
    content_type: &'static str,
    build: impl FnOnce(&Admin) -> std::io::Result<Vec<u8>> + Send + 'static,
) -> Response {
    let (turn, compresses) = (TURN.acquire().await, accepts_gzip(request));
    let work = move || -> std::io::Result<Response> {
        let (_turn, body) = (turn, build(&admin)?);
        let headers = [
            (header::CONTENT_TYPE, content_type),
            (header::VARY, "accept-encoding"),
        ];
        if !compresses {
            return Ok((headers, body).into_response());
        }
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&body)?;
        Ok((headers, [(header::CONTENT_ENCODING, "gzip")], encoder.finish()?).into_response())
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(response)) => response,
        _ => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// A client that weighs the encodings gets the plain body, which is always acceptable.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let accepted = request
        .get(header::ACCEPT_ENCODING)
        .and_then(|value| value.to_str().ok());
    accepted.is_some_and(|list| {
        list.split(',')
            .any(|name| name.trim().eq_ignore_ascii_case("gzip"))
    })
}
