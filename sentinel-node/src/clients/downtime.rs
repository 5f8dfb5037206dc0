//! `SENTINEL DOWNTIME`: somebody works on a data server, see [`sentinel_core::replicated::downtime`].

use sentinel_core::replicated::{Command, Downtime, Signature, State};
use sentinel_core::time::WallTime;
use sentinel_proto::HostPort;
use sentinel_proto::reply::sentinel::text_map;
use sentinel_proto::resp::Frame;

use crate::write::control::ControlError;

use super::boot_role::unknown;
use super::context::Context;
use crate::read::instances::Reader;

/// Announces work on a server for so many seconds; 0 = it is over.
pub(crate) async fn run(
    context: &Context,
    by: Signature,
    server: &HostPort,
    seconds: u64,
    reason: String,
) -> Result<(), ControlError> {
    if reason.contains(char::is_control) {
        return Err(ControlError::Refused(
            "the reason contains a control character: give one line of plain text".to_owned(),
        ));
    }
    let reader = Reader::new(&context.view, context.clock.mono(), context.settings.stale_reads);
    if !reader.state.takes_signatures() {
        return Err(ControlError::Refused(
            "a sentinel is unreachable or runs an earlier build without downtimes: upgrade and start all sentinels"
                .to_owned(),
        ));
    }
    let (group, address) = reader.of_server(server).ok_or_else(|| unknown(server))?;
    let until = match seconds {
        0 => WallTime(0),
        _ => WallTime(by.at.0.saturating_add(seconds.saturating_mul(1_000))),
    };
    let command = Command::SetDowntime {
        master: group.name.clone(),
        server: address,
        downtime: Downtime {
            until,
            reason,
            by: by.author.name.clone(),
        },
        at: by.at,
    };
    drop(reader);
    context.control.change(by, command.into()).await
}

/// All that are not over.
pub(super) fn all(state: &State, now: WallTime) -> Frame {
    let each = state.groups.values().flat_map(|group| {
        let resting = group.resting(now);
        resting.map(|(server, downtime)| {
            text_map([
                ("master", group.name.to_string()),
                ("ip", server.host.to_string()),
                ("port", server.port.to_string()),
                ("until", downtime.until.0.to_string()),
                ("by", downtime.by.clone()),
                ("reason", downtime.reason.clone()),
            ])
        })
    });
    Frame::Array(each.collect())
}
