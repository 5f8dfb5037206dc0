//! `SENTINEL ADD-REPLICA` and `DECLARE-DESTROYED`.

use sentinel_core::replicated::{Command, LedgerChange};
use sentinel_proto::{HostPort, MasterName};

use super::context::Context;
use crate::write::control::Write;

pub(crate) fn add(context: &Context, master: MasterName, server: HostPort) -> Write {
    let change = LedgerChange::Add(as_known(context, &master, server), context.clock.wall());
    Command::Ledger(master, Box::new(change)).into()
}

pub(crate) fn destroy(context: &Context, master: MasterName, server: HostPort) -> Write {
    let change = LedgerChange::Destroy(as_known(context, &master, server));
    Command::Ledger(master, Box::new(change)).into()
}

/// The group's spelling of an address.
fn as_known(context: &Context, master: &MasterName, server: HostPort) -> HostPort {
    let state = context.view.state.load();
    let group = state
        .groups
        .get(master)
        .filter(|group| !group.has_server(&server));
    let known = group.and_then(|group| {
        group
            .servers()
            .find(|known| context.view.names.same(known, &server))
    });
    known.cloned().unwrap_or(server)
}
