//! `SENTINEL DRAIN`: a data server is to be stopped, see [`sentinel_core::drain`].

use sentinel_core::drain::{Drained, Seen, drained};
use sentinel_core::replicated::{Group, Signature};
use sentinel_proto::command::FailoverKind;
use sentinel_proto::{HostPort, MasterName};

use crate::read::view::ReportedRole;
use crate::write::control::{ControlError, Write};

use super::boot_role::unknown;
use super::context::Context;
use crate::read::instances::Reader;

/// Says whether the server may be stopped; if it is the master and another one can be, the master role moves there, unless this is a
/// `dry_run`. Whoever waits asks again.
pub(crate) async fn run(
    context: &Context,
    by: Signature,
    server: &HostPort,
    dry_run: bool,
) -> Result<(MasterName, Drained), ControlError> {
    let (master, state) = look(context, server)?;
    if state != Drained::HandOver || dry_run {
        return Ok((master, state));
    }
    // The kind that holds writes back for the shortest time, and loses none.
    let begun = context
        .control
        .change(by, Write::Failover(master.clone(), FailoverKind::Plain))
        .await;
    match begun {
        Ok(()) => Ok((master, state)),
        Err(ControlError::InProgress) => Ok((master, Drained::FailingOver)),
        Err(ControlError::NoGoodReplica) => Ok((master, Drained::NoSuccessor)),
        Err(error) => Err(error),
    }
}

fn look(context: &Context, server: &HostPort) -> Result<(MasterName, Drained), ControlError> {
    let reader = Reader::new(&context.view, context.clock.mono(), context.settings.stale_reads);
    if reader.state.is_lone() || !reader.has_majority() {
        return Err(ControlError::NoMajority(
            "no failover is possible now: SENTINEL RAFT MEMBERS shows which sentinels are missing".to_owned(),
        ));
    }
    let (group, address) = reader.of_server(server).ok_or_else(|| unknown(server))?;
    let judged = drained(group, &address, &seen(&reader, group), context.clock.wall());
    Ok((group.name.clone(), judged))
}

fn seen(reader: &Reader<'_>, group: &Group) -> Seen {
    let names = &reader.view.names;
    let master = reader.instance(group, &group.address);
    let written = master.as_ref().map_or(0, |view| view.offset());
    let follower = |replica: &HostPort| {
        let view = reader.instance(group, replica)?;
        let follows = view.follows.as_ref();
        let follows = follows.is_some_and(|master| names.same(master, &group.address));
        let answers = view.connected && view.sdown_since.is_none();
        let is_linked = follows && view.master_link_up && view.role == ReportedRole::Replica;
        let lacks = written.saturating_sub(view.offset());
        (answers && is_linked && view.priority > 0).then(|| (replica.clone(), lacks))
    };
    Seen {
        rate: master.as_ref().map_or(0, |view| view.rate),
        master: master.is_some_and(|view| {
            view.connected && view.sdown_since.is_none() && view.role == ReportedRole::Master
        }),
        followers: group.replicas.keys().filter_map(follower).collect(),
    }
}
