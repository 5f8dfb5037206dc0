//! Closes a demoted master's clients once more, if a sentinel had missed the switch.
//!
//! The demotion closes them, and they ask for the master. A sentinel that is behind sends them back to the demoted server, where some
//! libraries stay although every write fails. They are closed again when that sentinel has caught up. One that cannot catch up
//! serves the new address anyway after a few seconds (`clients/late_address.rs`), so they are also closed then.

use std::collections::BTreeSet;

use sentinel_proto::types::{HostPort, NodeId};

use super::need::{Need, reported};
use crate::operation::{Operation, OperationResult};
use crate::reconcile::context::{ASK_AGAIN_MS, Context, Reply};
use crate::time::MonoTime;

/// A sentinel has missed a switch if its opinion is still about the old master after this long.
const MISSED_MS: u64 = 1_000;
/// A sentinel that has the new address may withhold it until it has confirmed its state, or has seen the servers' new roles.
const CONFIRMED_MS: u64 = 1_000;
/// By this time after the demotion, a sentinel without a majority has reconnected to the servers and seen their new roles.
const LATE_ADDRESS_MS: u64 = 6_000;

/// A master that this node has demoted.
#[derive(Debug)]
pub(crate) struct Demoted {
    server: HostPort,
    config_epoch: u64,
    /// The sentinels that have missed the switch; `None` until that can be judged.
    stragglers: Option<BTreeSet<NodeId>>,
    /// When the stragglers serve the new address without having caught up.
    served_at: Option<MonoTime>,
    /// When those that have caught up serve it.
    confirmed_at: Option<MonoTime>,
    must_close: bool,
}

/// Handles the reply to `REPLICAOF`.
pub(super) fn on_reply(cx: &mut Context<'_>, reply: &Reply<'_>) {
    let is_demotion = matches!(
        reply.parts(),
        (Operation::Follow { .. }, OperationResult::Done { .. })
    );
    if is_demotion
        && cx
            .view()
            .switches()
            .next()
            .is_some_and(|plan| plan.old_address == *reply.server)
    {
        cx.work.repairs.demoted = Some(Box::new(Demoted {
            server: reply.server.clone(),
            config_epoch: cx.group.config_epoch,
            stragglers: None,
            served_at: Some(cx.now.plus(cx.with_slack(LATE_ADDRESS_MS))),
            confirmed_at: None,
            must_close: false,
        }));
    }
}

pub(crate) fn step(cx: &mut Context<'_>) {
    let demoted = cx.work.repairs.demoted.take();
    let Some(mut demoted) = demoted.filter(|demoted| demoted.config_epoch == cx.group.config_epoch) else {
        return;
    };
    let judged_at = cx.observations.config_since.plus(cx.with_slack(MISSED_MS));
    if cx.not_before(Some(judged_at)).is_ok() {
        demoted.update(cx);
        demoted.close_clients(cx);
    }
    let is_over = !demoted.must_close
        && demoted.confirmed_at.is_none()
        && demoted.stragglers.as_ref().is_some_and(BTreeSet::is_empty);
    cx.work.repairs.demoted = (!is_over).then_some(demoted);
}

impl Demoted {
    fn update(&mut self, cx: &mut Context<'_>) {
        let state = &cx.node.state;
        let is_current = |node: &NodeId| {
            let opinion = cx.observations.opinions.get(node);
            *node == cx.node.me
                || opinion.is_some_and(|(opinion, _)| opinion.config_epoch >= self.config_epoch)
        };
        let stragglers = self.stragglers.get_or_insert_with(|| {
            state
                .monitoring_members(&cx.group.name)
                .filter(|node| !is_current(node))
                .collect()
        });
        if stragglers.iter().any(is_current) {
            self.confirmed_at = Some(cx.now.plus(cx.with_slack(CONFIRMED_MS)));
        }
        stragglers.retain(|node| !is_current(node) && state.members.contains_key(node));
        if !stragglers.is_empty() && cx.not_before(self.served_at).is_ok() {
            self.must_close |= self.served_at.take().is_some();
        }
        if cx.not_before(self.confirmed_at).is_ok() {
            self.must_close |= self.confirmed_at.take().is_some();
        }
    }

    fn close_clients(&mut self, cx: &mut Context<'_>) {
        if !self.must_close || cx.group.plan.is_some() || !cx.node.state.may_act(&cx.group.name) {
            return;
        }
        // A server in any other state has lost its clients, or loses them at its next role change.
        let need = reported(cx.observations, &self.server, &cx.group.address, cx.now);
        let is_replica = matches!(need, Need::Nothing | Need::AwaitLink);
        let is_slow = need == Need::Unknown
            && cx
                .facts(&self.server)
                .is_some_and(|facts| facts.sdown_since.is_none());
        self.must_close = is_slow || is_replica && !cx.send(&self.server, Operation::CloseClients);
        if self.must_close {
            cx.wake_in(ASK_AGAIN_MS);
        }
    }
}
