//! Keeps this sentinel's copies and the log in step: it deletes the files that the log no longer wants or that are too old, and
//! records those that are gone. A file of which the log knows nothing stays until it expires, because the log may have been rebuilt.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sentinel_core::commit::{Command, Group, SetAsideStep, State};
use sentinel_core::model::set_aside::{CopyResult, Removal, SetAside};
use sentinel_proto::SentinelId;

use crate::actors::quorum::ProposePort;
use crate::clock::SharedClock;
use crate::set_aside::file_name;
use crate::views::view::NodeView;

const EVERY: Duration = Duration::from_secs(5);

fn own_records<'a>(
    state: &'a State,
    myid: &'a SentinelId,
) -> impl Iterator<Item = (&'a Group, u64, &'a SetAside)> {
    let records = (state.groups.values()).flat_map(|group| {
        group
            .set_aside
            .iter()
            .map(move |(number, record)| (&**group, *number, record))
    });
    records.filter(move |(.., record)| record.sentinel == *myid)
}

/// Runs until it is aborted.
pub async fn run(view: Arc<NodeView>, propose: ProposePort, clock: SharedClock) {
    loop {
        tokio::time::sleep(EVERY).await;
        let state = view.state.load_full();
        let is_unwanted = |record: &SetAside| match record.result {
            Some(CopyResult::Removed(_, removal)) => removal != Removal::Expired,
            _ => record.failure().is_some(),
        };
        let unwanted: BTreeSet<String> = own_records(&state, &view.myid)
            .filter(|(.., record)| is_unwanted(record))
            .map(|(group, number, record)| record.file_stem(group.incarnation, number))
            .collect();
        let (files, now) = (view.copies.clone(), clock.wall());
        let swept = tokio::task::spawn_blocking(move || files.sweep(now, |stem| unwanted.contains(stem)));
        let Ok(Ok(kept)) = swept.await else { continue };
        for (group, number, record) in own_records(&state, &view.myid) {
            if record.saved().is_some() && file_name(group, number).is_none_or(|name| !kept.contains(&name)) {
                let step = SetAsideStep::Remove(number, Removal::Expired);
                propose(Command::SetAside(group.name.clone(), Box::new(step))).await;
            }
        }
    }
}
