//! Writes metrics for each Redis server as this sentinel sees it.
//! The label is `server`, because Prometheus sets `instance` to the sentinel that it scraped.

use std::fmt::Display;
use std::sync::Arc;

use sentinel_core::commit::Group;

use super::page::{Page, seconds};
use crate::views::instances::Reader;
use crate::views::view::{InstanceView, ReportedRole};

struct Server<'a> {
    group: &'a Group,
    address: String,
    view: Arc<InstanceView>,
    /// Bytes of the replication stream not yet applied. `None` unless the server is up and replicates from the master.
    lag: Option<u64>,
}

fn servers<'a>(reader: &Reader<'_>, group: &'a Group) -> Vec<Server<'a>> {
    let master = reader.instance(group, &group.address);
    let addresses = group.servers();
    let server = |address| {
        let view = reader.instance(group, address)?;
        let follows = view
            .follows
            .as_ref()
            .is_some_and(|of| reader.view.resolver.same(of, &group.address));
        let master = master.as_ref().filter(|_| follows && is_up(&view));
        Some(Server {
            group,
            address: address.to_string(),
            lag: master.map(|master| view.lag_behind(master)),
            view,
        })
    };
    addresses.filter_map(server).collect()
}

pub(super) fn is_up(view: &InstanceView) -> bool {
    view.connected && view.sdown_since.is_none()
}

/// Bytes that a replica had read and not applied at its last INFO; `None` before Redis 7.
fn unapplied(view: &InstanceView) -> Option<u64> {
    let info = view.info_text.as_ref()?.report();
    u64::try_from(
        info.slave_read_repl_offset?
            .checked_sub(info.slave_repl_offset?)?,
    )
    .ok()
}

pub(super) fn write(page: &mut Page, reader: &Reader<'_>) {
    let groups = reader.state.groups.values();
    let all: Vec<Server<'_>> = groups.flat_map(|group| servers(reader, group)).collect();
    page.family(
        "masters_observed",
        "gauge",
        "Reachable servers that report the master role.",
    );
    for of_group in all.chunk_by(|a, b| a.group.name == b.group.name) {
        let masters = of_group
            .iter()
            .filter(|s| is_up(&s.view) && s.view.role == ReportedRole::Master);
        if let Some(first) = of_group.first() {
            page.sample(
                "masters_observed",
                &[("master", first.group.name.as_str())],
                masters.count(),
            );
        }
    }
    let up = |s: &Server<'_>| Some(u8::from(is_up(&s.view)));
    gauge_per_server(page, &all, "server_up", "The server answers this sentinel.", up);
    let offset = |s: &Server<'_>| Some(s.view.offset());
    gauge_per_server(
        page,
        &all,
        "server_offset_bytes",
        "Replication offset of the server.",
        offset,
    );
    let trip = |s: &Server<'_>| s.view.round_trip_ms().filter(|_| is_up(&s.view)).map(seconds);
    gauge_per_server(
        page,
        &all,
        "server_probe_seconds",
        "Round trip of the last probe.",
        trip,
    );
    gauge_per_server(
        page,
        &all,
        "replica_applied_lag_bytes",
        "Bytes that the replica has not applied.",
        |s| s.lag,
    );
    let received = |s: &Server<'_>| Some(s.lag?.saturating_sub(unapplied(&s.view)?));
    gauge_per_server(
        page,
        &all,
        "replica_received_lag_bytes",
        "Bytes that the replica has not received.",
        received,
    );
}

fn gauge_per_server<V: Display>(
    page: &mut Page,
    all: &[Server<'_>],
    name: &str,
    help: &str,
    value: impl Fn(&Server<'_>) -> Option<V>,
) {
    page.family(name, "gauge", help);
    for server in all {
        if let Some(value) = value(server) {
            page.sample(
                name,
                &[
                    ("master", server.group.name.as_str()),
                    ("server", &server.address),
                ],
                value,
            );
        }
    }
}
