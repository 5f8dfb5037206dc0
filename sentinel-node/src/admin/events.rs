//! Serves this sentinel's events over HTTP, as a list or as a stream of server-sent events.
//!
//! Event indexes increase, even across restarts. A client that resumes from its last index misses nothing, provided that
//! index is among the [`KEPT`] latest. The listener closes a stream after a minute; `EventSource` clients then reconnect
//! automatically with `Last-Event-ID`.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event as Message, Sse};
use axum::response::{IntoResponse, Json, Response};
use futures::stream;
use serde::Deserialize;

use crate::pubsub::{Hub, Published, RECENT_EVENTS as KEPT};

use super::failure::Failure;
use super::model::Event;
use super::routes::Admin;

/// The default for `limit`.
const DEFAULT_EVENTS: usize = 100;
/// Frequent enough for a human reader. Each poll costs one message to the pub/sub hub.
const POLL_EVERY: Duration = Duration::from_millis(200);

/// Pagination parameters.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct EventsQuery {
    /// The most entries to return.
    limit: Option<usize>,
    /// Return entries with a higher index only.
    #[param(format = "uint64")]
    after: Option<u64>,
}

fn event(published: &Published) -> Event {
    Event {
        index: published.index(),
        at: published.at.0,
        name: published.event.name.as_str().to_owned(),
        payload: published.event.payload.clone(),
        level: published.event.level.name().to_owned(),
    }
}

/// Returns the events that follow `after`, or the latest ones if it is `None`, oldest first.
async fn read(hub: &Hub, after: Option<u64>, limit: usize) -> Vec<Event> {
    match after {
        None => hub
            .recent(limit)
            .await
            .iter()
            .map(|published| event(published))
            .collect(),
        Some(after) => {
            let all = hub.recent(KEPT).await;
            let later = all.iter().filter(|published| published.index() > after);
            later.take(limit).map(|published| event(published)).collect()
        }
    }
}

fn bad_query() -> Response {
    Failure::new(
        StatusCode::BAD_REQUEST,
        "the only valid parameters are limit=COUNT and after=INDEX",
        "correct the query",
    )
    .into_response()
}

#[utoipa::path(
    get, path = "/v1/events", operation_id = "events_list",
    summary = "Recent events, oldest first",
    params(EventsQuery),
    responses((status = 200, body = Vec<Event>))
)]
pub(super) async fn list(
    State(admin): State<Admin>,
    query: Result<Query<EventsQuery>, QueryRejection>,
) -> Response {
    let Ok(Query(EventsQuery { limit, after })) = query else {
        return bad_query();
    };
    Json(read(&admin.context.hub, after, limit.unwrap_or(DEFAULT_EVENTS)).await).into_response()
}

pub(super) async fn follow(
    State(admin): State<Admin>,
    query: Result<Query<EventsQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Response {
    let Ok(Query(EventsQuery { limit, after })) = query else {
        return bad_query();
    };
    let last = headers
        .get("last-event-id")
        .and_then(|value| value.to_str().ok()?.parse().ok());
    let (hub, stop) = (admin.context.hub.clone(), admin.context.stop.clone());
    let first: VecDeque<Event> = read(&hub, last.or(after), limit.unwrap_or(DEFAULT_EVENTS))
        .await
        .into();
    let begin = match first.back() {
        Some(newest) => newest.index,
        None => last.or(after).unwrap_or(0),
    };
    let messages = stream::unfold((first, begin), move |(mut waiting, mut newest)| {
        let (hub, stop) = (hub.clone(), stop.clone());
        async move {
            while waiting.is_empty() {
                tokio::select! {
                    () = stop.cancelled() => return None,
                    () = tokio::time::sleep(POLL_EVERY) => {}
                }
                waiting = read(&hub, Some(newest), KEPT).await.into();
                newest = waiting.back().map_or(newest, |event| event.index);
            }
            let event = waiting.pop_front()?;
            let message = Message::default()
                .id(event.index.to_string())
                .event(event.name.clone());
            // Serialising numbers and strings cannot fail.
            let message = message.json_data(&event).unwrap_or_default();
            Some((Ok::<_, Infallible>(message), (waiting, newest)))
        }
    });
    Sse::new(messages).into_response()
}
