//! Builds the events about individual Redis servers: accepted data loss, copies, parking and scheduled downtime.

use sentinel_proto::event::{Event, EventName};

use super::{NodeState, about_monitored, master_of, replica_of};
use crate::commit::Change;

pub(super) fn of_servers(change: &Change, view: NodeState<'_>) -> Vec<Event> {
    match change {
        Change::LossAccepted(master) => about_monitored(view, master, |group| {
            vec![Event::about(EventName::LossAccepted, &master_of(group))]
        }),
        Change::Parked(master) => about_monitored(view, master, |group| {
            let grace_ms = group.options.data_grace_ms;
            vec![Event::data_parked(&master_of(group), grace_ms)]
        }),
        Change::Released(master) => about_monitored(view, master, |group| {
            vec![Event::about(EventName::DataParkedEnd, &master_of(group))]
        }),
        Change::Downtime(master, server, seconds) => about_monitored(view, master, |group| {
            let about = match *server == group.address {
                true => master_of(group),
                false => replica_of(group, server),
            };
            let reason = group.downtimes.get(server).map_or("", |own| own.reason.as_str());
            vec![Event::downtime(&about, *seconds, reason)]
        }),
        Change::SetAside(master, number) => about_monitored(view, master, |group| {
            let record = group.set_aside.get(number);
            let event = record.filter(|record| record.is_notable()).and_then(|record| {
                let (server, summary) = (replica_of(group, &record.server), record.summary(*number)?);
                Some(Event::set_aside(&server, record.failure().is_none(), &summary))
            });
            event.into_iter().collect()
        }),
        _ => Vec::new(),
    }
}
