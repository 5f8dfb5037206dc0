//! Serves the proxy's health checks and metrics.

use std::future::ready;

use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::get;
use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge};
use metrics_exporter_prometheus::PrometheusBuilder;
use sentinel_core::proxy::Reason;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::session::Offer;

/// Counts a client that the proxy closed.
pub(super) fn dropped(reason: &'static str) {
    counter!("sentinel_proxy_dropped_total", "reason" => reason).increment(1);
}

fn declare_metrics() {
    describe_gauge!("sentinel_proxy_ready", "The proxy has a usable master.");
    describe_gauge!("sentinel_proxy_barriers_enabled", "Replies wait for a barrier.");
    describe_gauge!("sentinel_proxy_sentinel_up", "The sentinel answers.");
    describe_gauge!(
        "sentinel_proxy_connections",
        "Open client connections, including held ones."
    );
    describe_counter!("sentinel_proxy_connections_total", "Client connections accepted.");
    describe_counter!(
        "sentinel_proxy_dropped_total",
        "Client connections that the proxy closed, by reason."
    );
    describe_counter!(
        "sentinel_proxy_moved_total",
        "Client connections moved to another server."
    );
    describe_gauge!(
        "sentinel_proxy_replicas",
        "Replicas that take clients of the replica address."
    );
    describe_gauge!(
        "sentinel_proxy_replica_connections",
        "Client connections on each replica."
    );
    describe_counter!(
        "sentinel_proxy_replica_fallbacks_total",
        "Clients of the replica address that were sent to the master."
    );
    gauge!("sentinel_proxy_replicas").set(0);
    counter!("sentinel_proxy_replica_fallbacks_total").increment(0);
    describe_histogram!(
        "sentinel_proxy_hold_seconds",
        "How long planned failovers held the clients."
    );
    describe_counter!("sentinel_proxy_barriers_total", "Barriers, by result.");
    describe_gauge!(
        "sentinel_proxy_login_ok",
        "The master accepts new logins of the proxy."
    );
    gauge!("sentinel_proxy_login_ok").set(1);
    gauge!("sentinel_proxy_ready").set(0);
    gauge!("sentinel_proxy_connections").set(0);
    // `increase()` misses a counter that first appears at 1.
    counter!("sentinel_proxy_connections_total").increment(0);
    counter!("sentinel_proxy_moved_total").increment(0);
    let _ = metrics::histogram!("sentinel_proxy_hold_seconds");
    for reason in
        Reason::ALL
            .map(Reason::name)
            .into_iter()
            .chain(["no-master", "tls", "limit", "unconfirmed"])
    {
        counter!("sentinel_proxy_dropped_total", "reason" => reason).increment(0);
    }
    for result in ["confirmed", "failed"] {
        counter!("sentinel_proxy_barriers_total", "result" => result).increment(0);
    }
}

/// Installs the metrics recorder and returns the HTTP routes.
pub(super) fn routes(sessions: watch::Receiver<Offer>, stop: CancellationToken) -> anyhow::Result<Router> {
    let recorded = PrometheusBuilder::new().install_recorder()?;
    declare_metrics();
    let readiness = move || {
        ready(match &*sessions.borrow() {
            _ if stop.is_cancelled() => (StatusCode::SERVICE_UNAVAILABLE, "shutting down\n".to_owned()),
            Ok(session) => (StatusCode::OK, format!("forwarding to {}\n", session.address)),
            Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
        })
    };
    let metrics = move || {
        ready((
            [(header::CONTENT_TYPE, "text/plain; version=0.0.4")],
            recorded.render(),
        ))
    };
    Ok(Router::new()
        .route("/healthz", get("ok\n"))
        .route("/readyz", get(readiness))
        .route("/metrics", get(metrics)))
}
