//! Runs the requests that cannot be answered from a snapshot, such as writes to the Raft log and queries of the client table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use sentinel_core::commit::{Attribution, Author, Command, GroupOptions, Rejection};
use sentinel_core::membership::VoteRequest;
use sentinel_core::time::MonoTime;
use sentinel_proto::command::{ClientFilter, ClientKind, KillFilter, TrackingRequest};
use sentinel_proto::reply::sentinel::is_master_down;
use sentinel_proto::reply::session::{ClientLine, client_lines, integer};
use sentinel_proto::reply::{ErrorReply, members};
use sentinel_proto::resp::Frame;
use sentinel_proto::{HostPort, MasterName, SentinelId};

use crate::changes::control::{ControlError, MembersWrite, Write};

use super::context::Context;
use super::session::Session;
use crate::client_table::ClientInfo;

/// A `SENTINEL` request whose reply must be awaited.
#[derive(Debug, Clone)]
pub(super) enum Deferred {
    Write(Write),
    Monitor(MasterName, HostPort, u32),
    /// A `MONITOR` with an invalid port. The host is still resolved, because Redis Sentinel reports a bad host first.
    MonitorBadPort(String),
    /// Never empty.
    Reset(Vec<MasterName>),
    /// Keeps the data of this server, or of the default choice for `None`, and discards conflicting writes.
    AcceptLoss(MasterName, Option<HostPort>),
    AddReplica(MasterName, HostPort),
    DeclareDestroyed(MasterName, HostPort),
    /// Pauses (`true`) or resumes (`false`) failovers and repairs of these masters.
    Pause(Vec<MasterName>, bool),
    /// A maintenance window: the server, the duration in seconds and the reason.
    Downtime(HostPort, u64, String),
    /// Prepares a server to be stopped.
    Drain(HostPort),
    /// A starting server, whether it has data, and for how many milliseconds it has waited.
    BootRole(HostPort, Option<bool>, u64),
    /// `GET-MASTER-ADDR-BY-NAME`, or without a name `MASTERS`, during a planned failover.
    Discover(super::outside::Side, Option<String>),
    /// `CKQUORUM` while the cluster forms.
    CkQuorum(MasterName),
    /// `IS-MASTER-DOWN-BY-ADDR` with a candidate, about a master that is down.
    Vote(VoteRequest),
    /// The flag is `DRYRUN`.
    RemoveSentinel(SentinelId, bool),
    /// Rewrites the configuration file. `force` overwrites even an operator's edits.
    Save {
        force: bool,
    },
}

/// A `CLIENT` subcommand that needs the client table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ClientsOperation {
    List(ClientFilter),
    Info,
    KillAddress(String),
    Kill(KillFilter),
}

/// Runs a deferred request and builds its reply.
pub(super) async fn run(context: &Context, author: Author, operation: Deferred) -> Frame {
    let by = context.attribution(author);
    let (operations, mut done) = (&context.operations, Frame::OK);
    let result = match operation {
        Deferred::Discover(side, name) => {
            return super::address_wait::answer(context, side, name.as_deref()).await;
        }
        Deferred::Vote(request) => return vote(context, request).await,
        Deferred::CkQuorum(name) => {
            operations.await_forming(Some(&name)).await;
            return super::sentinel::ck_quorum(context, name.as_str()).unwrap_or_else(Frame::from);
        }
        Deferred::Monitor(name, address, odown_quorum) => {
            let Some(address) = resolved(context, &name, address).await else {
                return ErrorReply::invalid_host().into();
            };
            monitor(context, by, name, address, odown_quorum).await
        }
        Deferred::BootRole(server, has_data, waited_ms) => {
            let reply = super::sentinel::boot_role_reply(context, &server, has_data, waited_ms).await;
            return reply.unwrap_or_else(Frame::from);
        }
        Deferred::MonitorBadPort(host) => {
            let host = HostPort::new(host, 0);
            return match resolves(context, &host).await {
                true => ErrorReply::port_out_of_range().into(),
                false => ErrorReply::invalid_host().into(),
            };
        }
        Deferred::Write(write) => operations.change(by, write).await,
        Deferred::Reset(names) => {
            done = Frame::Integer(i64::try_from(names.len()).unwrap_or(i64::MAX));
            operations.change(by, Command::Reset { masters: names }).await
        }
        Deferred::AcceptLoss(name, server) => operations.accept_loss(by, name, server).await,
        Deferred::AddReplica(name, server) => operations.add_replica(by, name, server).await,
        Deferred::DeclareDestroyed(name, server) => operations.declare_destroyed(by, name, server).await,
        Deferred::Pause(names, on) => operations.set_paused(by, names, on).await,
        Deferred::Downtime(server, seconds, reason) => {
            operations.downtime(by, &server, seconds, reason, None).await
        }
        Deferred::Drain(server) => {
            return match operations.drain(by, &server, false, None).await {
                Ok((_, state)) if state.may_stop() => done,
                Ok((_, state)) => ErrorReply::raw(format!("TRYAGAIN {state}")).into(),
                Err(error) => refusal(error).into(),
            };
        }
        Deferred::RemoveSentinel(myid, dry_run) => {
            let result = operations
                .write(by, Write::Members(MembersWrite::Remove { myid, dry_run }))
                .await;
            return members::removal(result.map_err(refusal));
        }
        Deferred::Save { force } => {
            context.save_credentials().await;
            return match context.settings.rewriter.save(force).await {
                true => done,
                false => ErrorReply::config_not_saved().into(),
            };
        }
    };
    match result {
        Ok(()) => done,
        Err(error) => refusal(error).into(),
    }
}

/// Returns the group's existing spelling of the address, if it has one. Returns `None` for a new host that does not resolve.
async fn resolved(context: &Context, master: &MasterName, address: HostPort) -> Option<HostPort> {
    let names = &context.view.resolver;
    let known = || {
        let state = context.view.state.load();
        let group = state.groups.get(master)?;
        let first = group.history.first().map(|closed| &closed.plan.old_address);
        let mut known = std::iter::once(&group.address).chain(first);
        known.find(|known| names.same(known, &address)).cloned()
    };
    if let Some(same) = known() {
        return Some(same);
    }
    if !resolves(context, &address).await {
        return None;
    }
    Some(known().unwrap_or(address))
}

/// Whether there is an IP address to connect to.
async fn resolves(context: &Context, address: &HostPort) -> bool {
    let look_up = context
        .view
        .resolver
        .look_up(&address.host, crate::deadlines::CONNECT);
    address.ip().is_some() || !look_up.await.is_empty()
}

/// A new master gets the usual defaults, or those that SENTINEL DEBUG set on this node.
async fn monitor(
    context: &Context,
    by: Attribution,
    master: MasterName,
    address: HostPort,
    odown_quorum: u32,
) -> Result<(), ControlError> {
    let options = GroupOptions {
        down_after_ms: context.view.tuning.ms("DEFAULT-DOWN-AFTER"),
        failover_timeout_ms: context.view.tuning.ms("DEFAULT-FAILOVER-TIMEOUT"),
        ..GroupOptions::with_quorum(odown_quorum)
    };
    context
        .operations
        .change(by, Write::Monitor(master, address, Box::new(options)))
        .await
}

/// The error reply for a failed write.
pub(crate) fn refusal(error: ControlError) -> ErrorReply {
    match error {
        ControlError::Rejected(Rejection::NoSuchMaster) => ErrorReply::no_such_master(),
        ControlError::Rejected(Rejection::DuplicateMaster) => ErrorReply::duplicate_master(),
        ControlError::Rejected(Rejection::PlanOpen) | ControlError::InProgress => {
            ErrorReply::failover_in_progress()
        }
        ControlError::Rejected(Rejection::InvalidOption { option, value }) => {
            ErrorReply::set_invalid(&option, &value)
        }
        ControlError::Rejected(other) => ErrorReply::err(other),
        ControlError::NoMajority(text) | ControlError::Disabled(text) => ErrorReply::noquorum(text),
        ControlError::Unknown(text) => ErrorReply::outcome_unknown(text),
        ControlError::NoGoodReplica => ErrorReply::no_good_replica(),
        ControlError::Refused(text) => ErrorReply::err(text),
    }
}

/// Answers a proxy's `SENTINEL HOLD` poll. `drained` is the last hold for which that proxy has drained its requests.
pub(super) async fn hold(context: &Context, client: u64, master: &MasterName, drained: u64) -> Frame {
    let hold = context.view.holds.poll(client, master, drained).await;
    Frame::Array(vec![integer(hold.failover_epoch), integer(hold.config_epoch)])
}

/// CLIENT TRACKING.
pub(super) async fn track(context: &Context, session: &mut Session, request: &TrackingRequest) -> Frame {
    if let Some(id) = request.redirect {
        let all = context.clients.list().await;
        if !all.iter().any(|client| u64::try_from(id) == Ok(client.id)) {
            return ErrorReply::err("The client ID you want redirect to does not exist").into();
        }
    }
    let tracking = &mut session.labels_mut().tracking;
    let before = tracking.is_on();
    if let Err(error) = tracking.change(request) {
        return error.into();
    }
    match (before, tracking.is_on()) {
        (false, true) => context.counters.tracking.fetch_add(1, Ordering::Relaxed),
        (true, false) => context.counters.tracking.fetch_sub(1, Ordering::Relaxed),
        _ => 0,
    };
    Frame::OK
}

/// Implements `CLIENT LIST`, `INFO` and `KILL`. The flag means that the caller's connection must close after the reply.
pub(super) async fn clients(
    context: &Context,
    caller: &Arc<ClientInfo>,
    operation: ClientsOperation,
) -> (Frame, bool) {
    let all = match operation {
        ClientsOperation::Info => vec![Arc::clone(caller)],
        _ => context.clients.list().await,
    };
    let (me, now) = (caller.id, context.clock.mono());
    match operation {
        ClientsOperation::Info => (lines(all.iter(), now), false),
        ClientsOperation::List(filter) => {
            let of_kind = |client: &&Arc<ClientInfo>| filter.kind.is_none_or(|kind| is_kind(client, kind));
            let listed = match filter.ids {
                None => lines(all.iter().filter(of_kind), now),
                // Keep the order and the duplicates of the requested IDs.
                Some(ids) => {
                    let by_id: BTreeMap<u64, &Arc<ClientInfo>> =
                        all.iter().map(|client| (client.id, client)).collect();
                    lines(ids.iter().filter_map(|id| by_id.get(id).copied()), now)
                }
            };
            (listed, false)
        }
        ClientsOperation::KillAddress(address) => {
            let found = all.iter().find(|client| client.addr.to_string() == address);
            match found {
                Some(client) => (Frame::OK, kill(client, me)),
                None => (ErrorReply::no_such_client().into(), false),
            }
        }
        ClientsOperation::Kill(filter) => {
            let mut close_me = false;
            let mut killed = 0u64;
            for client in all.iter().filter(|client| matches(client, &filter, me, now)) {
                close_me |= kill(client, me);
                killed = killed.saturating_add(1);
            }
            if let Some(user) = filter.user.as_ref().filter(|_| names_only_a_user(&filter)) {
                let links = context.acl.kill_logins(bytes::Bytes::copy_from_slice(user)).await;
                killed = killed.saturating_add(u64::try_from(links).unwrap_or(0));
            }
            (integer(killed), close_me)
        }
    }
}

/// The connections of other sentinels have no client ID or age, and count as normal clients.
fn names_only_a_user(filter: &KillFilter) -> bool {
    filter.id.is_none()
        && filter.address.is_none()
        && filter.local_address.is_none()
        && filter.max_age_s.is_none()
        && filter.kind.is_none_or(|kind| kind == ClientKind::Normal)
}

/// Closes another client. If `client` is the caller, returns true instead, so that it can reply first.
fn kill(client: &ClientInfo, me: u64) -> bool {
    if client.id != me {
        client.close.cancel();
    }
    client.id == me
}

fn matches(client: &ClientInfo, filter: &KillFilter, me: u64, now: MonoTime) -> bool {
    let age_s = now.ms_since(client.since) / 1000;
    !(filter.skip_me && client.id == me)
        && filter.id.is_none_or(|id| id == client.id)
        && filter.kind.is_none_or(|kind| is_kind(client, kind))
        && filter
            .address
            .as_ref()
            .is_none_or(|addr| *addr == client.addr.to_string())
        && filter
            .local_address
            .as_ref()
            .is_none_or(|addr| *addr == client.laddr.to_string())
        && filter
            .user
            .as_ref()
            .is_none_or(|user| *user == client.labels.load().user.as_bytes())
        && filter.max_age_s.is_none_or(|age| age_s >= age)
}

fn is_kind(client: &ClientInfo, kind: ClientKind) -> bool {
    match kind {
        ClientKind::Normal => !client.is_subscribed(),
        ClientKind::PubSub => client.is_subscribed(),
        ClientKind::Replication => false,
    }
}

fn lines<'a>(clients: impl Iterator<Item = &'a Arc<ClientInfo>>, now: MonoTime) -> Frame {
    let lines: Vec<ClientLine> = clients.map(|client| client.line(now)).collect();
    client_lines(&lines)
}

async fn vote(context: &Context, request: sentinel_core::membership::VoteRequest) -> Frame {
    let vote = context.control.vote(request).await;
    is_master_down(
        true,
        vote.as_ref().map(|vote| (&vote.candidate, vote.failover_epoch)),
    )
}
