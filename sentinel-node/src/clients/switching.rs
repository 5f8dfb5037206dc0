//! A planned failover closes the old master's clients just before the switch is committed. They ask for the address at once, and would
//! reconnect to a read-only server. So those queries wait for the switch. They also wait for a sentinel that has just started or resumed.

use std::time::Duration;

use sentinel_core::replicated::{Group, Phase};
use sentinel_core::time::MonoTime;
use sentinel_proto::resp::Frame;

use super::context::Context;
use crate::clock::Moment;
use crate::deadlines::CONTACT;
use crate::read::view::{NodeView, ReportedRole};

/// Covers a whole failover on a local network.
const LEAST_WAIT: Duration = Duration::from_millis(50);
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// Whether a planned failover of this master, or of any master, is about to switch.
pub(super) fn is_pending(view: &NodeView, master: Option<&str>) -> bool {
    let is_switching = |group: &Group| {
        let plan = group.plan.as_ref();
        plan.is_some_and(|plan| plan.cause.is_requested() && !matches!(plan.phase, Phase::Switched { .. }))
    };
    let groups = &view.state.load().groups;
    match master {
        Some(name) => groups.get(name).is_some_and(|group| is_switching(group)),
        None => groups.values().any(|group| is_switching(group)),
    }
}

/// Whether `stale-reads known` should wait for a majority before it names the last committed master.
pub(super) fn is_catching_up(context: &Context) -> bool {
    context.settings.stale_reads == sentinel_core::stale::StaleReads::Known
        && context.view.freshness.is_catching_up()
        && !context.view.state.load().is_lone()
}

/// Whether the master may have closed its clients before `asked`: only a later probe shows that it has not. The plan's phase does
/// not, because `durability sync` fences before it chooses, and this sentinel may apply the choice late.
fn may_be_fenced(view: &NodeView, master: Option<&str>, asked: MonoTime) -> bool {
    let state = view.state.load();
    let group = match master {
        Some(name) => state.groups.get(name),
        // A list of several masters must not wait long for one of them.
        None => state.groups.values().next().filter(|_| state.groups.len() == 1),
    };
    group.is_some_and(|group| {
        let seen = view.instance(&group.name, &group.address);
        !seen.is_some_and(|seen| {
            // A coordinated failover closes the clients while the server is still a master.
            seen.is_shown
                && !seen.is_handing_over
                && seen.role == ReportedRole::Master
                && seen.answered_probe() > Some(asked)
        })
    })
}

/// Waits, for a bounded time, until the switch is committed or the old master is seen to serve.
pub(super) async fn answer(context: &Context, master: Option<&str>) -> Frame {
    let (view, asked) = (&*context.view, context.clock.mono());
    let caught_up = async {
        while is_catching_up(context) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    let _ = tokio::time::timeout(2 * CONTACT, caught_up).await;
    let least = Moment::now().plus(LEAST_WAIT);
    let switched = async {
        while is_pending(view, master)
            && view.freshness.has_majority()
            && (least.is_to_come() || may_be_fenced(view, master, asked))
        {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    let _ = tokio::time::timeout(CONTACT, switched).await;
    super::sentinel::discovered(context, master)
}
