//! `SENTINEL ACCEPT-LOSS`: what one server holds is the truth, what others have beside it is given up.
//!
//! ```text
//! the master, or nobody is named     a word for the log: see `sentinel_core::history::Truth`
//! another server                     SENTINEL FAILOVER ... TO that server ACCEPT-LOSS
//! ```

use sentinel_core::history::Truth;
use sentinel_core::replicated::{Command, Rejection, Signature};
use sentinel_proto::EvidenceClass;
use sentinel_proto::command::FailoverKind;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::{HostPort, MasterName};

use crate::write::control::{ControlError, Write};

use super::context::Context;

pub(crate) async fn run(
    context: &Context,
    by: Signature,
    name: MasterName,
    server: Option<HostPort>,
) -> Result<(), ControlError> {
    let state = context.view.state.load_full();
    // Removed since it was looked up.
    let Some(group) = state.groups.get(&name) else {
        return Err(ControlError::Rejected(Rejection::NoSuchMaster));
    };
    if group.ledger.is_some() {
        return context.control.change(by, Write::Override(name, server)).await;
    }
    let address = group.address.clone();
    if let Some(target) = server.filter(|named| !context.view.names.same(&address, named)) {
        let accept_loss = true;
        let kind = FailoverKind::To { target, accept_loss };
        return context.control.change(by, Write::Failover(name, kind)).await;
    }
    let report = |server: &HostPort| {
        let view = context.view.instance(&name, server)?;
        let fresh = view.connected && view.class == EvidenceClass::Alive && view.sdown_since.is_none();
        let text = view.info_text.clone().filter(|_| fresh)?;
        Some(text.report())
    };
    let others: Vec<_> = group
        .replicas
        .keys()
        .filter_map(|replica| Some((replica, report(replica)?)))
        .collect();
    let master = report(&address).filter(|m| m.role == Some(ReportedRole::Master));
    let shown = others.iter().map(|(address, report)| (*address, report));
    let truth = master.and_then(|master| Truth::of(&master, shown));
    let Some(truth) = truth else {
        return Err(ControlError::Refused(format!(
            "{address} does not answer as a master: choose the server to keep with SENTINEL ACCEPT-LOSS \
             {name} <host> <port>"
        )));
    };
    let command = Command::AcceptLoss {
        master: name,
        address,
        truth,
    };
    context.control.change(by, command.into()).await
}
