//! Polls one sentinel for the route: the master's address, config epoch and durability mode. Events only trigger an early poll.

use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use sentinel_core::model::durability::Mode;
use sentinel_core::proxy::route::Route;
use sentinel_proto::resp::Frame;
use sentinel_proto::{HostPort, MasterName};
use tokio::sync::watch;

use crate::redis::pipeline::PipelinedConnection;

use super::cursor_tags::CursorTags;
use super::upstream::{Upstream, ask, next};
use crate::deadlines::STEP;

const POLL: Duration = Duration::from_millis(500);

/// Keeps `routes` current. While no sentinel answers, the last route stays.
pub(super) async fn follow(
    sentinels: Upstream,
    address: String,
    master: MasterName,
    routes: watch::Sender<Option<Route>>,
    cursor_tags: Rc<CursorTags>,
) {
    let is_up = metrics::gauge!("sentinel_proxy_sentinel_up", "sentinel" => address.clone());
    let mut logged = String::new();
    loop {
        let answered = || {
            is_up.set(1);
            logged.clear();
        };
        let Err(error) = listen(
            &sentinels,
            &address,
            master.as_str(),
            &routes,
            &cursor_tags,
            answered,
        )
        .await;
        is_up.set(0);
        let error = format!("{error:#}");
        if error != logged {
            tracing::warn!(
                "Cannot ask the sentinel at {address} for {master}: {error}. Check --sentinel, --sentinel-password and --tls-sentinels"
            );
            logged = error;
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn listen(
    sentinels: &Upstream,
    address: &str,
    master: &str,
    routes: &watch::Sender<Option<Route>>,
    cursor_tags: &CursorTags,
    mut answered: impl FnMut(),
) -> Result<Infallible> {
    let (mut queries, reached) = sentinels.log_in(address).await?;
    let (mut events, _) = sentinels.log_in(&reached.to_string()).await?;
    // Polling makes up for a refused subscription.
    for channel in ["+switch-master", "+set"] {
        ask(&mut events, &["SUBSCRIBE", channel], STEP).await?;
    }
    let (mut previous, mut was_quiet) = (None, false);
    loop {
        let known = routes.borrow().clone();
        // Only a sentinel that has a majority, and has had time to catch up, may move the route back to an older state.
        let is_current = was_quiet
            && previous != known
            && ask(&mut queries, &["SENTINEL", "CKQUORUM", master], STEP)
                .await?
                .as_error()
                .is_none();
        let report = route(&mut queries, master, cursor_tags).await?;
        answered();
        if previous.as_ref() != Some(&report) {
            routes.send_modify(|known| *known = Some(known.as_ref().unwrap_or(&report).advanced_by(&report)));
        } else if is_current && *routes.borrow() == known {
            routes.send_replace(Some(report.clone()));
        }
        previous = Some(report);
        let known = routes.borrow().clone();
        let event = tokio::time::timeout(POLL, next(&mut events))
            .await
            .ok()
            .transpose()?;
        was_quiet = event.is_none() && *routes.borrow() == known;
    }
}

async fn route(sentinel: &mut PipelinedConnection, master: &str, cursor_tags: &CursorTags) -> Result<Route> {
    let reply = ask(sentinel, &["SENTINEL", "MASTER", master], STEP).await?;
    if let Some(error) = reply.as_error() {
        bail!("{error}");
    }
    // Such an address must never compete with a committed one.
    ensure!(
        field(&reply, "address-inferred").is_none(),
        "it has no majority, and only infers the master from the servers"
    );
    let route = parse(&reply).context("its answer does not describe a master")?;
    let is_unreachable = |flags: &str| flags.contains("disconnected") || flags.contains("s_down");
    if !field(&reply, "flags").is_some_and(is_unreachable) {
        let run_id = field(&reply, "runid").unwrap_or_default();
        cursor_tags.at(&route.address).report(run_id);
    }
    Ok(route)
}

fn field<'a>(reply: &'a Frame, name: &str) -> Option<&'a str> {
    let (pairs, _) = reply.elements()?.as_chunks();
    let [_, value] = pairs.iter().find(|[key, _]| key.as_str() == Some(name))?;
    value.as_str()
}

fn parse(reply: &Frame) -> Option<Route> {
    let field = |name| field(reply, name);
    Some(Route {
        address: HostPort::new(field("ip")?, field("port")?.parse().ok()?),
        config_epoch: field("config-epoch")?.parse().ok()?,
        mode: [Mode::Async, Mode::Pending, Mode::Sync]
            .into_iter()
            .find(|mode| mode.field() == field("durability"))?,
        down_after_ms: field("down-after-milliseconds")?.parse().ok()?,
    })
}
