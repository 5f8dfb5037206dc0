//! Prepares clients for a planned failover, before writes stop.
//!
//! Short-lived connections get time to finish, while new ones wait for the address ([`crate::clients::address_wait`]). Then the
//! proxies are asked to hold their clients between commands, so that they can move them afterwards.
//!
//! A proxy that is late only loses its connections. The hold ends with the switch, or when this node no longer leads the failover.

use crate::commit::Phase;
use crate::deadlines::{GRACE_MS, drain_ms};
use crate::decide::groups::GroupsEffect;
use crate::reconcile::context::{Context, Flow};
use crate::time::MonoTime;

/// A hold that this node has asked for.
#[derive(Debug)]
pub(crate) struct ProxyHold {
    failover_epoch: u64,
    /// `None` once the proxies have drained.
    awaited_until: Option<MonoTime>,
}

impl ProxyHold {
    pub(crate) fn acknowledge(&mut self, failover_epoch: u64) {
        self.awaited_until
            .take_if(|_| failover_epoch == self.failover_epoch);
    }
}

/// Complete when the proxies have drained, or the wait for them has timed out.
pub(crate) fn step(cx: &mut Context<'_>) -> Flow {
    // A predecessor may have paused writes already.
    if !cx.work.term.is_inherited {
        let grace_ms = GRACE_MS.min(cx.group.options.failover_timeout_ms / 10);
        cx.not_before(Some(cx.work.term.started.plus(grace_ms)))?;
    }
    let (failover_epoch, _) = cx.work.term.id;
    if cx
        .work
        .hold
        .as_ref()
        .is_none_or(|hold| hold.failover_epoch != failover_epoch)
    {
        cx.work.hold = Some(Box::new(ProxyHold {
            failover_epoch,
            awaited_until: Some(cx.now.plus(drain_ms(cx.observations.round_trip_ms()))),
        }));
        cx.effects.push(GroupsEffect::ProxyHold {
            master: cx.group.name.clone(),
            failover_epoch,
            config_epoch: cx.group.config_epoch,
        });
    }
    cx.not_before(cx.work.hold.as_ref().and_then(|hold| hold.awaited_until))
}

/// Resumes the proxies, unless this node is still working towards the switch.
pub(crate) fn release(cx: &mut Context<'_>, is_leading: bool) {
    let plan = cx
        .group
        .plan
        .as_deref()
        .filter(|plan| is_leading && !matches!(plan.phase, Phase::Switched { .. }));
    let is_over =
        |hold: &mut Box<ProxyHold>| plan.is_none_or(|plan| plan.failover_epoch != hold.failover_epoch);
    if cx.work.hold.take_if(is_over).is_some() {
        cx.effects
            .push(GroupsEffect::Resume(cx.group.name.clone(), cx.group.config_epoch));
    }
}
