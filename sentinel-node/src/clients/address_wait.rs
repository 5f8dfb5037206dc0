//! Delays an address query during a planned failover, and on a sentinel that has just started or resumed.

use std::time::Duration;

use sentinel_core::clients::address_wait::Query;
use sentinel_proto::resp::Frame;

use super::context::Context;
use super::outside::Side;
use crate::deadlines::CONTACT;
use crate::views::instances::observation;

const POLL_EVERY: Duration = Duration::from_millis(2);

/// Whether `stale-reads known` should wait for a majority before it names the last committed master.
pub(super) fn is_catching_up(context: &Context) -> bool {
    context.settings.stale_reads == sentinel_core::clients::stale_reads::StaleReads::Known
        && context.view.freshness.is_catching_up()
        && !context.view.state.load().is_unjoined()
}

fn must_wait(context: &Context, query: Query<'_>) -> bool {
    let (view, now) = (&*context.view, context.clock.mono());
    let state = view.state.load();
    let group = query.group(&state);
    let master_view = group.and_then(|group| view.instance(&group.name, &group.address));
    let answered_probe = |replica: &_| view.instance(&group?.name, replica)?.answered_probe();
    view.freshness.has_majority()
        && query.waits(
            &state,
            master_view.as_deref().map(observation),
            answered_probe,
            now,
        )
}

/// Waits, for a bounded time, until the switch is committed, or is held up while the old master serves.
pub(super) async fn answer(context: &Context, side: Side, master: Option<&str>) -> Frame {
    let caught_up = async {
        while is_catching_up(context) {
            tokio::time::sleep(POLL_EVERY).await;
        }
    };
    let _ = tokio::time::timeout(2 * CONTACT, caught_up).await;
    let (asked_at, wall) = (context.clock.mono(), context.clock.wall());
    let query = Query {
        master,
        asked_at,
        wall,
    };
    let switched = async {
        while must_wait(context, query) {
            tokio::time::sleep(POLL_EVERY).await;
        }
    };
    let _ = tokio::time::timeout(CONTACT, switched).await;
    let is_fresh = context.view.freshness.is_fresh();
    super::sentinel::discovery_reply(context, side, (is_fresh, &context.view.state.load()), master)
}
