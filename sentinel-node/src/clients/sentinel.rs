//! Implements the `SENTINEL` subcommands. Reads are answered from snapshots, and writes are returned as [`Deferred`] requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use sentinel_core::clients::boot_role::{BootRole, StartingServer};
use sentinel_core::clients::scripts::{ScriptJob, ScriptPhase};
use sentinel_core::commit::{Command, Group};
use sentinel_core::membership::VoteRequest;
use sentinel_proto::command::{MonitorArgs, SentinelRequest, SimulatedFailure, SimulationReply};
use sentinel_proto::reply::sentinel::{CachedInfo, ScriptTiming};
use sentinel_proto::reply::session::integer;
use sentinel_proto::reply::{ErrorReply, help, sentinel as replies};
use sentinel_proto::resp::{Frame, parse_integer};
use sentinel_proto::{HostPort, MasterName, SentinelId, glob};

use crate::changes::control::{MembersWrite, Write};
use crate::views::tuning::Tuning;

use super::audit;

use super::context::Context;
use super::deferred::{self, Deferred};
use super::dispatch::Action;
use super::downtime;
use super::members;
use super::outside::Side;
use super::session::Session;
use crate::config::{Change, changes};
use crate::views::instances::{Reader, may_serve_address};

pub(super) fn perform(context: &Context, session: &Session, request: SentinelRequest) -> Action {
    match try_perform(context, session, request) {
        Ok(action) => action,
        Err(error) => error.into(),
    }
}

fn reader(context: &Context) -> Reader<'_> {
    Reader::new(&context.view, context.clock.mono(), context.settings.stale_reads)
}

fn find_group<'r>(reader: &'r Reader<'_>, name: &str) -> Result<&'r Arc<Group>, ErrorReply> {
    reader.group(name).ok_or_else(ErrorReply::no_such_master)
}

/// Implements `READABLE`: a proxy lists the replicas that it reads from in `used`, and asks which it may use.
fn readable(context: &Context, client: u64, name: &str, used: &[HostPort]) -> Result<Frame, ErrorReply> {
    let reader = reader(context);
    let (report, run_ids) = reader.readable(find_group(&reader, name)?, (client, used), context.clock.wall());
    let replicas = report
        .replicas
        .iter()
        .zip(run_ids)
        .map(|((address, lag), run_id)| {
            Frame::Array(vec![
                Frame::bulk(address.to_string()),
                lag.map_or(Frame::NullBulk, integer),
                Frame::bulk(run_id),
            ])
        });
    Ok(Frame::Array(vec![
        integer(report.config_epoch),
        Frame::Integer(report.has_majority.into()),
        Frame::Array(replicas.collect()),
    ]))
}

fn master(context: &Context, side: Side, name: &str) -> Result<Frame, ErrorReply> {
    let reader = reader(context);
    let master = side
        .addresses(context)
        .master(reader.shown_master(find_group(&reader, name)?));
    master.ok_or_else(|| ErrorReply::err("the master has no outside address: run 'sentinelctl check'"))
}

fn try_perform(context: &Context, session: &Session, request: SentinelRequest) -> Result<Action, ErrorReply> {
    use SentinelRequest as R;
    let addresses = session.side.addresses(context);
    let frame = match request {
        R::GetMasterAddr(name) => return Ok(discover(context, session.side, Some(&name))),
        R::Masters => return Ok(discover(context, session.side, None)),
        R::Master(name) => master(context, session.side, &name)?,
        R::Replicas(name) => {
            let reader = reader(context);
            let all = reader.replicas(&context.view.shown(find_group(&reader, &name)?));
            Frame::Array(all.into_iter().filter_map(|one| addresses.replica(one)).collect())
        }
        R::Sentinels(name) => {
            let reader = reader(context);
            let all = reader.sentinels(find_group(&reader, &name)?);
            Frame::Array(
                all.into_iter()
                    .filter_map(|one| addresses.sentinel(one))
                    .collect(),
            )
        }
        R::MyId => replies::myid(&context.view.myid),
        R::IsMasterDown {
            address,
            current_epoch,
            run_id,
        } => return Ok(is_master_down(&reader(context), &address, current_epoch, run_id)),
        R::CkQuorum(name) => return ck_quorum_once_formed(context, &name),
        R::InfoCache(names) => info_cache(&reader(context), &names),
        R::PendingScripts => pending_scripts(context),
        R::FlushConfig => return Ok(Action::Control(Deferred::Save { force: true })),
        R::ConfigGet(patterns) => config_get(context, &patterns),
        R::ConfigSet(pairs, malformed) => {
            config_set(context, &pairs, malformed)?;
            return Ok(Action::Control(Deferred::Save { force: false }));
        }
        R::Debug(pairs, incomplete) => {
            let frame = debug(context, &pairs)?;
            incomplete.map_or(frame, Frame::from)
        }
        R::SimulateFailure(failures, reply) => simulate(context, &failures, reply),
        R::Help => help::lines(help::SENTINEL),
        R::BootRole {
            server,
            has_data,
            waited_ms,
        } => return Ok(Action::Control(Deferred::BootRole(server, has_data, waited_ms))),
        R::Hold(name, drained) => return Ok(Action::Hold(existing(context, &name)?, drained)),
        R::Readable(name, used) => readable(context, session.id, &name, &used)?,
        R::Downtimes => downtime::all(&context.view.state.load(), context.clock.wall()),
        R::RaftStatus => replies::text_map(context.control.raft_status()),
        R::RaftAudit(count) => audit::latest(&context.view.state.load(), count),
        R::RaftMembers => members::reply(&context.view.cluster(), |at| context.view.resolver.announced(at)),
        R::Monitor(_)
        | R::Remove(_)
        | R::Failover { .. }
        | R::AcceptLoss { .. }
        | R::AddReplica(..)
        | R::DeclareDestroyed(..)
        | R::Set { .. }
        | R::Reset(_)
        | R::Pause(_)
        | R::Resume(_)
        | R::Downtime { .. }
        | R::Drain(_)
        | R::RaftFound
        | R::RaftRemove { .. }
        | R::RaftResume(_)
        | R::Peer { .. } => return write(context, request),
    };
    Ok(Action::Reply(frame))
}

fn discover(context: &Context, side: Side, name: Option<&str>) -> Action {
    let (is_fresh, state) = (context.view.freshness.is_fresh(), context.view.state.load());
    match (!is_fresh && super::address_wait::is_catching_up(context))
        || sentinel_core::clients::address_wait::is_pending(&state, name)
    {
        true => Action::Control(Deferred::Discover(side, name.map(str::to_owned))),
        false => Action::Reply(discovery_reply(context, side, (is_fresh, &state), name)),
    }
}

/// The address of one master, or the list of all. `is_fresh` says whether a majority has recently confirmed the state.
pub(super) fn discovery_reply(
    context: &Context,
    side: Side,
    (is_fresh, state): (bool, &sentinel_core::commit::State),
    name: Option<&str>,
) -> Frame {
    let addresses = side.addresses(context);
    let Some(name) = name else {
        let reader = reader(context);
        let groups = reader.monitored_groups();
        return Frame::Array(
            groups
                .filter_map(|group| addresses.master(reader.shown_master(group)))
                .collect(),
        );
    };
    let (view, rule) = (&*context.view, context.settings.stale_reads);
    let address = state
        .groups
        .get(name)
        .map(|group| view.shown(group))
        .filter(|group| may_serve_address(view, (is_fresh, state), group, rule, || context.clock.mono()))
        .and_then(|group| addresses.of(view.resolver.announced(&group.address)));
    replies::master_address(address.as_ref())
}

pub(super) async fn boot_role_reply(
    context: &Context,
    server: &HostPort,
    has_data: Option<bool>,
    waited_ms: u64,
) -> Result<Frame, ErrorReply> {
    let starting = StartingServer {
        server,
        has_data,
        waited_ms,
    };
    let answer = context
        .operations
        .boot_role(starting, None)
        .await
        .map_err(deferred::refusal)?;
    Ok(match answer.role {
        BootRole::Master => replies::boot_role("master", None, None),
        BootRole::ReplicaOf(of) => replies::boot_role("replica", Some(&of), None),
        BootRole::Wait(why) => replies::boot_role("wait", None, Some(why.to_string())),
    })
}

fn ck_quorum_once_formed(context: &Context, name: &str) -> Result<Action, ErrorReply> {
    let master = find_group(&reader(context), name)?.name.clone();
    match context.operations.is_forming(Some(&master)) {
        true => Ok(Action::Control(Deferred::CkQuorum(master))),
        false => ck_quorum(context, name).map(Action::Reply),
    }
}

/// Implements `CKQUORUM`: checks that enough sentinels are usable, and that no committed state blocks a failover.
pub(super) fn ck_quorum(context: &Context, name: &str) -> Result<Frame, ErrorReply> {
    let reader = reader(context);
    let group = find_group(&reader, name)?;
    let (usable, odown_quorum) = (reader.usable_sentinels(group), group.options.odown_quorum);
    let enough = usize::try_from(odown_quorum).is_ok_and(|needed| usable >= needed);
    Ok(
        match sentinel_core::operators::Obstacle::committed(&reader.state, group, context.clock.wall()) {
            Some(why) if enough && (reader.has_majority() || reader.state.is_unjoined()) => {
                ErrorReply::noquorum(format!("{usable} usable Sentinels. {}", why.text())).into()
            }
            _ => replies::ckquorum(usable, odown_quorum, reader.has_majority()),
        },
    )
}

/// Validates a request that changes something or hands the connection over to the peer transport.
fn write(context: &Context, request: SentinelRequest) -> Result<Action, ErrorReply> {
    let operation = match request {
        SentinelRequest::Monitor(args) => monitor(context, &args)?,
        SentinelRequest::Remove(name) => master_write(context, &name, |master| Command::Remove { master })?,
        SentinelRequest::Failover { master, kind } => {
            let (name, kind) = (existing(context, &master)?, kind?);
            Deferred::Write(Write::Failover(name, kind, None))
        }
        // The sentinels would send the servers' password to this address.
        SentinelRequest::AddReplica(..) if context.settings.is_open_for("sentinel|add-replica") => {
            return Err(ErrorReply::err(
                "ADD-REPLICA is refused because this port has no password: use 'sentinelctl add-replica', or set requirepass in the file",
            ));
        }
        SentinelRequest::AddReplica(master, server) => {
            Deferred::AddReplica(existing(context, &master)?, server)
        }
        SentinelRequest::DeclareDestroyed(master, server) => {
            Deferred::DeclareDestroyed(existing(context, &master)?, server)
        }
        SentinelRequest::AcceptLoss { master, server } => {
            Deferred::AcceptLoss(existing(context, &master)?, server?)
        }
        SentinelRequest::Set {
            master,
            pairs,
            malformed,
        } => {
            let master = existing(context, &master)?;
            let changes = context.operations.option_changes(&pairs)?;
            match malformed {
                Some(error) => return Err(error),
                None => Deferred::Write(Command::SetOptions { master, changes }.into()),
            }
        }
        SentinelRequest::Reset(pattern) => {
            let state = context.view.state.load();
            let matching = |name: &&MasterName| glob::matches(&pattern, name.as_str().as_bytes());
            let names: Vec<MasterName> = state.groups.keys().filter(matching).cloned().collect();
            if names.is_empty() {
                return Ok(Action::Reply(Frame::Integer(0)));
            }
            Deferred::Reset(names)
        }
        SentinelRequest::Pause(name) => Deferred::Pause(named_or_all(context, name)?, true),
        SentinelRequest::Resume(name) => Deferred::Pause(named_or_all(context, name)?, false),
        SentinelRequest::Downtime {
            server,
            seconds,
            reason,
        } => Deferred::Downtime(server, seconds, reason),
        SentinelRequest::Drain(server) => Deferred::Drain(server),
        SentinelRequest::RaftFound => Deferred::Write(Write::Members(MembersWrite::Bootstrap)),
        SentinelRequest::RaftRemove { myid, dry_run } => Deferred::RemoveSentinel(myid, dry_run),
        SentinelRequest::RaftResume(name) => {
            master_write(context, &name, |master| Command::Resume { master })?
        }
        SentinelRequest::Peer {
            version,
            cluster_id,
            rest,
        } => {
            return Ok(Action::Upgrade {
                version,
                cluster_id: cluster_id.map_or_else(|| "-".to_owned(), |id| format!("{id:016x}")),
                auth: rest,
            });
        }
        // `try_perform` answers all other requests itself.
        _ => return Err(ErrorReply::syntax()),
    };
    Ok(Action::Control(operation))
}

fn master_write(
    context: &Context,
    name: &str,
    command: fn(MasterName) -> Command,
) -> Result<Deferred, ErrorReply> {
    Ok(Deferred::Write(command(existing(context, name)?).into()))
}

fn named_or_all(context: &Context, name: Option<String>) -> Result<Vec<MasterName>, ErrorReply> {
    match name {
        Some(name) => Ok(vec![existing(context, &name)?]),
        None => Ok(context.view.state.load().groups.keys().cloned().collect()),
    }
}

fn existing(context: &Context, name: &str) -> Result<MasterName, ErrorReply> {
    context
        .operations
        .master(name)
        .ok_or_else(ErrorReply::no_such_master)
}

fn monitor(context: &Context, args: &MonitorArgs) -> Result<Deferred, ErrorReply> {
    let address = if context.view.resolver.accepts_hostnames() && !args.host.is_empty() {
        let Ok(port) = u16::try_from(args.port) else {
            return Ok(Deferred::MonitorBadPort(args.host.clone()));
        };
        HostPort::new(args.host.as_str(), port)
    } else {
        args.literal_address()?
    };
    let name = MasterName::new(args.name.as_str()).map_err(ErrorReply::err)?;
    Ok(Deferred::Monitor(name, address, args.odown_quorum))
}

/// Implements `IS-MASTER-DOWN-BY-ADDR`. Unless a vote is cast, the vote fields describe the running failover.
fn is_master_down(reader: &Reader<'_>, address: &HostPort, asked_epoch: i64, run_id: String) -> Action {
    let found = reader.state.groups.values().find_map(|group| {
        let late = reader.view.late_address(group);
        let shown = late.as_ref().map_or(&group.address, |late| &late.address);
        let is_asked = reader.view.resolver.same(shown, address);
        is_asked.then(|| (group, shown.clone()))
    });
    let Some((group, address)) = found else {
        return Action::Reply(replies::is_master_down(false, None));
    };
    let tilt = reader.view.tilt_since.load(Ordering::Relaxed) != 0;
    let instance = reader.instance(group, &address);
    let is_down = !tilt && instance.is_some_and(|view| view.sdown_since.is_some());
    let failover_leader = group.plan.as_deref().and_then(|plan| {
        let member = reader.state.members.get(&plan.failover_leader)?;
        Some((&member.myid, plan.failover_epoch))
    });
    match (SentinelId::new(run_id), u64::try_from(asked_epoch)) {
        (Ok(candidate), Ok(failover_epoch)) if is_down && group.plan.is_none() => {
            Action::Control(Deferred::Vote(VoteRequest {
                master: group.name.clone(),
                address,
                candidate,
                failover_epoch,
            }))
        }
        _ => Action::Reply(replies::is_master_down(is_down, failover_leader)),
    }
}

fn info_cache(reader: &Reader<'_>, names: &[String]) -> Frame {
    let cached = |group: &Group, address: &HostPort| {
        let view = reader.instance(group, address);
        CachedInfo {
            age_ms: view
                .as_ref()
                .and_then(|view| view.info_at)
                .map_or(0, |at| reader.now.ms_since(at)),
            text: view
                .and_then(|view| view.info_text.clone())
                .map(|text| Bytes::from(text.bytes())),
        }
    };
    let groups = names.iter().filter_map(|name| reader.group(name));
    replies::info_cache(groups.map(|group| {
        let addresses = group.servers();
        let instances = addresses.map(|address| cached(group, address)).collect();
        (group.name.to_string(), instances)
    }))
}

fn pending_scripts(context: &Context) -> Frame {
    let now = context.clock.mono();
    let scripts = context.view.scripts.load();
    let describe = |job: &ScriptJob| replies::PendingScript {
        argv: job.argv.to_vec(),
        pid: job.pid(),
        timing: match job.phase {
            ScriptPhase::Waiting { due } => ScriptTiming::RunDelay(due.ms_since(now)),
            ScriptPhase::Starting { since } | ScriptPhase::Running { since, .. } => {
                ScriptTiming::RunTime(now.ms_since(since))
            }
        },
        runs: job.runs,
    };
    replies::pending_scripts(scripts.iter().map(describe))
}

fn config_get(context: &Context, patterns: &[Bytes]) -> Frame {
    let mut left = context.parameters.load().entries(crate::log::level()).to_vec();
    // List the matches in the order of the patterns, without duplicates.
    let mut matched = Vec::new();
    for pattern in patterns {
        let pattern = pattern.to_ascii_lowercase();
        let matching = |(name, _): &(&str, String)| glob::matches(&pattern, name.as_bytes());
        let (found, rest): (Vec<_>, Vec<_>) = left.into_iter().partition(matching);
        matched.extend(found);
        left = rest;
    }
    replies::text_map(matched)
}

/// Sets all parameters or none, on this node only.
fn config_set(
    context: &Context,
    pairs: &[(String, String)],
    malformed: Option<ErrorReply>,
) -> Result<(), ErrorReply> {
    let changes = changes(pairs)?;
    if let Some(error) = malformed {
        return Err(error);
    }
    context.change_parameters(|parameters| changes.iter().for_each(|change| parameters.apply(change)));
    for change in &changes {
        if let Change::Level(level) = change {
            crate::log::set_level(*level);
        }
    }
    let parameters = context.parameters.load();
    let names = &context.view.resolver;
    names.set_policy(parameters.resolve_hostnames, parameters.announce_hostnames);
    Ok(())
}

/// Implements `SENTINEL DEBUG` for this process's timers. As in Redis Sentinel, pairs before an invalid one take effect.
fn debug(context: &Context, pairs: &[(String, String)]) -> Result<Frame, ErrorReply> {
    let tuning = &context.view.tuning;
    if pairs.is_empty() {
        return Ok(replies::text_map(tuning.entries()));
    }
    for (name, value) in pairs {
        if !Tuning::has_parameter(name) {
            return Err(ErrorReply::debug_unknown(name));
        }
        let ms = parse_integer(value.as_bytes()).and_then(|ms| u64::try_from(ms).ok());
        let ms = ms.filter(|ms| *ms > 0);
        tuning.set(name, ms.ok_or_else(|| ErrorReply::debug_invalid(name, value))?);
    }
    Ok(Frame::OK)
}

fn simulate(context: &Context, failures: &[SimulatedFailure], reply: SimulationReply) -> Frame {
    let mut bits = 0;
    for failure in failures {
        match failure {
            SimulatedFailure::AfterElection => {
                bits |= 1;
                tracing::warn!(
                    "Failure simulation: this Sentinel will crash after being successfully elected as failover leader"
                );
            }
            SimulatedFailure::AfterPromotion => {
                bits |= 2;
                tracing::warn!(
                    "Failure simulation: this Sentinel will crash after promoting the selected replica to master"
                );
            }
            other => tracing::warn!("Failure simulation: this Sentinel will crash ({other:?})"),
        }
    }
    context.simulated_failures.store(bits, Ordering::Relaxed);
    context.control.simulate(failures.to_vec());
    match reply {
        SimulationReply::Armed => Frame::OK,
        SimulationReply::Help => Frame::bulks(help::SIMULATE_FAILURE.iter().copied()),
        SimulationReply::Unknown => ErrorReply::unknown_simulation().into(),
    }
}
