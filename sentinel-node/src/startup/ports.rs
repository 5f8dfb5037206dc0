//! Builds the callbacks ("ports") that connect the actors to the rest of the node: events, operations on Redis servers,
//! simulated failures and manual failovers.

use std::collections::BTreeSet;
use std::sync::Arc;

use actix::Recipient;
use futures::FutureExt as _;
use sentinel_core::commit::disabled::disabled_reason;
use sentinel_core::decide::groups::{CopyProgress, GroupsInput};
use sentinel_core::operation::{
    Crash, FailoverPreview, FailoverRequest, Guard, NoChoice, Operation, OperationResult,
};
use sentinel_core::reconcile::request;
use sentinel_proto::command::SimulatedFailure;
use sentinel_proto::{HostPort, MasterName};
use tokio::runtime::Handle;

use crate::actors::messages::{EventSink, ToQuorum};
use crate::actors::monitor::KillScriptPort;
use crate::actors::quorum::{AskFailover, CopyPort, ExecutePort};
use crate::changes::majority::MajorityCheck;
use crate::changes::proposals::{ForcedChoice, ForcedChoicePort, HelloPort, SimulatePort};
use crate::changes::sync::SurveyPort;
use crate::clock::SharedClock;
use crate::dns::Resolver;
use crate::membership::Inputs;
use crate::net::outgoing::Outgoing;
use crate::pubsub::Hub;
use crate::redis::hello::{HelloEvent, HelloSink, ReceivedHello};
use crate::redis::link::LinkSettings;
use crate::redis::survey::{Depth, survey};
use crate::scripts::{ClientReconfig, ReconfigSink, Scripts};
use crate::views::counters::Mailbox;
use crate::views::view::NodeView;
use sentinel_core::observe::monitor::{MonitorInput, ScriptKill};

/// Logs and publishes each event, then passes it to the notification scripts. Addresses follow `announce-hostnames`.
#[must_use]
pub(super) fn events(hub: &Hub, scripts: &Scripts, resolver: &Resolver) -> EventSink {
    let (hub, scripts, resolver) = (hub.clone(), scripts.clone(), resolver.clone());
    Arc::new(move |event| {
        let event = event.map_addresses(&|address| resolver.announced(address));
        hub.publish(event.clone());
        scripts.notify(&event);
    })
}

/// Passes address changes to the client-reconfig scripts.
#[must_use]
pub(super) fn reconfigured(scripts: Scripts, resolver: Resolver) -> ReconfigSink {
    Arc::new(move |call| {
        let (from, to) = (resolver.announced(&call.from), resolver.announced(&call.to));
        scripts.reconfigure(&ClientReconfig { from, to, ..call });
    })
}

/// Runs operations. One that changes a server needs a freshly confirmed majority, and the applied state must still meet its
/// guard, the conditions under which it was decided. Operations run on the caller's thread, which is also the thread of the
/// Redis connections, because each thread switch would delay paused clients.
#[must_use]
pub(super) fn execute(majority: MajorityCheck, view: Arc<NodeView>, clock: SharedClock) -> ExecutePort {
    Arc::new(move |link, operation, guard| {
        let (majority, clock) = (majority.clone(), Arc::clone(&clock));
        // Commands outside a failover plan wait until the file is imported, because it may name another master.
        if guard.plan.is_none()
            && !operation.is_read()
            && view.is_config_pending.load(std::sync::atomic::Ordering::Acquire)
        {
            return std::future::ready(OperationResult::Denied(
                "the configuration file is not applied yet".to_owned(),
            ))
            .boxed();
        }
        let operation = canonicalized(operation, &view);
        async move {
            let (asked, master) = (operation.clone(), guard.master.clone());
            if matches!(operation, Operation::PauseWrites { .. }) {
                // Renew the lease before clients are paused, so that it also covers the commands that follow.
                majority.renew().await;
            }
            let (is_read, instance) = (operation.is_read(), link.address());
            let lease_check = move || match is_read {
                true => std::future::ready(Ok(())).boxed(),
                false => lease_check(majority.clone(), guard.clone(), Arc::clone(&clock)).boxed(),
            };
            let result = link.operate(operation, Box::new(lease_check)).await;
            match &result {
                // A refused `CONFIG REWRITE` matters only after the promotion, and is logged then.
                OperationResult::Refused(_) if asked == Operation::RewriteFile => {}
                OperationResult::Refused(why) => {
                    tracing::warn!("{master}: {instance} refused to {}: {why}", asked.request_text());
                }
                OperationResult::Unfit(why) => {
                    tracing::warn!("{master}: {instance} was not reconfigured: {}", why.name());
                }
                OperationResult::Unreachable(why) | OperationResult::Unanswered(why) => {
                    tracing::debug!("{master}: {asked:?}: {why}");
                }
                OperationResult::Done { .. } | OperationResult::Denied(_) => {}
            }
            result
        }
        .boxed()
    })
}

/// Makes copies on `runtime`, because a snapshot of gigabytes must not delay the probes.
#[must_use]
pub(super) fn copy(view: &NodeView, outgoing: &Outgoing, runtime: Handle) -> CopyPort {
    let (myid, files, outgoing) = (view.myid.clone(), view.copies.clone(), outgoing.clone());
    Arc::new(move |group, number, reading| {
        // Each kind of progress is reported once.
        let (report, reports) = tokio::sync::mpsc::channel(2);
        if let Some(record) = group.set_aside.get(&number) {
            let settings = LinkSettings::of(group, record.server.clone(), &myid, &outgoing);
            let (files, stem) = (files.clone(), record.file_stem(group.incarnation, number));
            runtime.spawn(async move {
                let on_begun = || drop(report.try_send(CopyProgress::SnapshotBegun));
                let result = crate::set_aside::copy(&files, (&settings, &stem), reading, on_begun).await;
                let _ = report.try_send(CopyProgress::Ended(result));
            });
        }
        reports
    })
}

/// `SCRIPT KILL`, for a server that says it is busy.
#[must_use]
pub(super) fn kill_script(majority: MajorityCheck, main: Handle) -> KillScriptPort {
    Arc::new(move |master, link| {
        let majority = majority.clone();
        let address = link.address();
        let work = main.spawn(async move {
            let lease_check = move || {
                let (majority, master) = (majority.clone(), master.clone());
                async move {
                    majority.confirm().await?;
                    // Entries applied during the confirmation must be taken into account.
                    disabled_reason(&majority.state(), &master).map_or(Ok(()), |why| Err(why.to_string()))
                }
                .boxed()
            };
            let result = link.operate(Operation::KillScript, Box::new(lease_check)).await;
            let outcome = ScriptKill::from(&result);
            match (outcome, &result) {
                (ScriptKill::Killed, _) => tracing::warn!("{address} is busy: its script was killed"),
                (ScriptKill::AlreadyEnded, _) => tracing::info!("{address} was busy, but runs no script now"),
                (
                    _,
                    OperationResult::Refused(why)
                    | OperationResult::Unreachable(why)
                    | OperationResult::Unanswered(why),
                ) => {
                    tracing::warn!("{address} is busy, and SCRIPT KILL did not help: {why}");
                }
                _ => tracing::debug!("{address} is busy: {result:?}"),
            }
            outcome
        });
        work.map(|outcome| MonitorInput::ScriptKill(outcome.unwrap_or(ScriptKill::NoAnswer)))
            .boxed()
    })
}

/// Names the master in an operation as it is announced to clients.
fn canonicalized(mut operation: Operation, view: &NodeView) -> Operation {
    if let Operation::Follow { master, .. } | Operation::TakeBack { master, .. } = &mut operation {
        *master = view.resolver.announced(master);
    }
    operation
}

/// Confirms a Raft majority, then checks that the applied state still allows the operation.
async fn lease_check(majority: MajorityCheck, guard: Guard, clock: SharedClock) -> Result<(), String> {
    // Commands under `durability sync` carry a ledger, and never rely on the lease.
    match guard.ledger {
        Some(_) => majority.confirm_afresh().await?,
        None => majority.confirm().await?,
    }
    if guard.not_after.is_some_and(|until| clock.mono() > until) {
        return Err("the command expired".to_owned());
    }
    let state = majority.state();
    match disabled_reason(&state, &guard.master) {
        Some(why) => Err(why.to_string()),
        None if guard.permits(&state) => Ok(()),
        None => Err("the failover is no longer current".to_owned()),
    }
}

/// Ends the process as if it had died: status 99, nothing is cleaned up.
pub(super) fn crash(_: Crash) {
    tracing::warn!("Sentinel CRASH because of SENTINEL simulate-failure");
    crate::log::flush();
    std::process::exit(99);
}

/// `SENTINEL SIMULATE-FAILURE`.
#[must_use]
pub(super) fn simulate(quorum_actor: Recipient<ToQuorum>) -> SimulatePort {
    Arc::new(move |crashes: Vec<SimulatedFailure>| {
        let armed: BTreeSet<Crash> = crashes
            .into_iter()
            .map(|crash| match crash {
                SimulatedFailure::AfterElection | SimulatedFailure::AfterOpen => Crash::AfterOpen,
                SimulatedFailure::AfterChoose => Crash::AfterChoose,
                SimulatedFailure::AfterPromotion => Crash::AfterPromotion,
                SimulatedFailure::AfterSwitch => Crash::AfterSwitch,
            })
            .collect();
        if quorum_actor.try_send(ToQuorum(GroupsInput::Arm(armed))).is_err() {
            Mailbox::Quorum.count_overflow();
        }
    })
}

/// Forwards hellos that Redis Sentinels publish directly to this node. Each applies to the master that it names.
#[must_use]
pub(super) fn direct_hellos(quorum_actor: Recipient<ToQuorum>) -> HelloPort {
    Arc::new(move |hello| {
        let input = GroupsInput::Hello(hello.master_name.clone(), hello);
        if quorum_actor.try_send(ToQuorum(input)).is_err() {
            Mailbox::Quorum.count_overflow();
        }
    })
}

/// Forwards hellos from the monitored servers to the membership task. Those in Redis Sentinel's format also go to the quorum
/// actor, and apply to the group of the server on which they arrived.
#[must_use]
pub(super) fn server_hellos(quorum_actor: Recipient<ToQuorum>, members: Inputs) -> HelloSink {
    Arc::new(move |event| {
        members.hello(&event);
        let HelloEvent::Received(ReceivedHello { master, payload, .. }) = event else {
            return;
        };
        let Ok(hello) = payload.parse() else {
            return;
        };
        let input = GroupsInput::Hello(master, hello);
        if quorum_actor.try_send(ToQuorum(input)).is_err() {
            Mailbox::Quorum.count_overflow();
        }
    })
}

/// Prepares `SENTINEL FAILOVER`, and refuses at once if failover is disabled or no replica can be promoted. This sentinel leads
/// the failover and queries the replicas before it replies OK. If it does not monitor the master, it names another leader.
#[must_use]
pub(super) fn forced_choice(view: Arc<NodeView>, quorum_actor: Recipient<AskFailover>) -> ForcedChoicePort {
    Arc::new(move |mut requested: FailoverRequest| {
        requested.target = requested
            .target
            .map(|target| canonical_if_known(&view, &requested.master, target));
        let checked = request::check(&view.state.load(), &requested.master);
        let asked = checked.map(|()| quorum_actor.send(AskFailover(requested.clone())));
        async move {
            let answer = tokio::time::timeout(crate::deadlines::STEP, asked?).await;
            let answer = answer.ok().and_then(Result::ok).unwrap_or(Err(NoChoice::Busy));
            let FailoverPreview {
                failover_leader,
                target,
            } = answer?;
            if requested.accept_loss {
                requested.target = requested.target.or(target.clone());
            }
            Ok(ForcedChoice {
                failover_leader,
                requested,
                target,
            })
        }
        .boxed()
    })
}

/// Returns the recorded form of `target`, which may be any address that resolves to the same server.
fn canonical_if_known(view: &NodeView, master: &MasterName, target: HostPort) -> HostPort {
    let state = view.state.load();
    let mut replicas = state
        .groups
        .get(master)
        .into_iter()
        .flat_map(|g| g.replicas.keys().chain([&g.address]));
    let known = replicas.find(|replica| view.resolver.same(replica, &target));
    known.cloned().unwrap_or(target)
}

/// Surveys of a group's servers, over connections of their own. A brief one asks only the master.
pub(super) fn surveys(view: &NodeView, outgoing: &Outgoing, clock: &SharedClock, depth: Depth) -> SurveyPort {
    let (myid, outgoing, clock) = (view.myid.clone(), outgoing.clone(), Arc::clone(clock));
    Arc::new(move |group| {
        let depth = if group.options.fences_master() {
            Depth::WithFence
        } else {
            depth
        };
        let asked = group
            .servers()
            .filter(|server| depth != Depth::Brief || **server == group.address);
        let each = asked.map(|address| {
            let (settings, clock) = (
                LinkSettings::of(group, address.clone(), &myid, &outgoing),
                Arc::clone(&clock),
            );
            async move { survey(&settings, depth, || clock.wall()).await }
        });
        futures::future::join_all(each).boxed()
    })
}
