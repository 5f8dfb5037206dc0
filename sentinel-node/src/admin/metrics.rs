//! Renders the Prometheus metrics that are computed from snapshots and counters on each scrape.

mod exporter;
mod failovers;
mod page;
mod process;
mod servers;
mod set_aside;

use std::sync::atomic::{AtomicU64, Ordering};

use sentinel_core::membership::{ClusterSnapshot, MasterSnapshot, Role};
use sentinel_core::observe::infrastructure::Measured;
use sentinel_core::operators::Explanation;
use sentinel_core::time::WallTime;

use self::page::Page;
use crate::clients::Context;
use crate::clients::info;
use crate::log;
use crate::views::instances::Reader;

/// Renders the page. The caller appends the metrics recorded through the `metrics` crate.
pub(super) fn page(context: &Context, reader: &Reader<'_>, explained: &[Explanation]) -> String {
    let mut page = Page::new();
    node(&mut page, context, reader);
    raft(&mut page, &context.control.raft_status());
    members(&mut page, &reader.view.cluster());
    clients(&mut page, context);
    masters(&mut page, reader);
    downtimes(&mut page, reader, context.clock.wall());
    servers::write(&mut page, reader);
    failovers::write(&mut page, reader, explained);
    exporter::write(page.with_prefix("redis_sentinel"), reader);
    process::write(page.with_prefix("process"));
    page.text()
}

fn get(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

/// `status` holds the fields of `SENTINEL RAFT STATUS`.
fn raft(page: &mut Page, status: &[(&str, String)]) {
    let field = |name: &str| {
        status
            .iter()
            .find(|(key, _)| *key == name)
            .map_or("", |(_, value)| value.as_str())
    };
    let number = |name: &str| field(name).parse().unwrap_or(0);
    for (name, help, value) in [
        ("raft_term", "Current Raft term.", number("term")),
        (
            "raft_is_leader",
            "This node is the Raft leader.",
            u64::from(field("role") == "leader"),
        ),
        (
            "raft_has_leader",
            "A Raft leader is known.",
            u64::from(!field("leader").is_empty()),
        ),
        ("raft_last_index", "Last stored log entry.", number("last-log")),
        (
            "raft_committed_index",
            "Last committed log entry.",
            number("committed"),
        ),
        (
            "raft_storage_failed",
            "The log cannot be written.",
            u64::from(!field("failed").is_empty()),
        ),
    ] {
        page.single(name, "gauge", help, value);
    }
}

fn node(page: &mut Page, context: &Context, reader: &Reader<'_>) {
    let flag = |value: bool| u64::from(value);
    let tilt = context.view.tilt_since.load(Ordering::Relaxed) != 0;
    page.single(
        "has_majority",
        "gauge",
        "In touch with a Raft majority.",
        flag(reader.has_majority()),
    );
    page.single(
        "auto_recovered_timestamp_seconds",
        "gauge",
        "When an automatic recovery started this cluster, or 0.",
        reader.state.recovery.recovered_at.map_or(0, |at| at.0 / 1_000),
    );
    page.single("tilt", "gauge", "In TILT mode.", flag(tilt));
    page.single(
        "overloaded",
        "gauge",
        "This sentinel is short of CPU and probes healthy servers less often.",
        flag(context.view.is_overloaded.load(Ordering::Relaxed)),
    );
    page.single(
        "scheduling_lag_seconds",
        "gauge",
        "How late timers ran in the last second, on average.",
        page::seconds(get(&context.view.lag_ms)),
    );
    page.single(
        "applied_index",
        "gauge",
        "Last applied log entry.",
        reader.state.last_applied,
    );
    page.single(
        "current_epoch",
        "gauge",
        "Highest failover or config epoch.",
        reader.state.current_epoch,
    );
    let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    page.single(
        "masters",
        "gauge",
        "Monitored masters.",
        count(reader.state.groups.len()),
    );
    page.single(
        "sentinels",
        "gauge",
        "Members of the cluster.",
        count(reader.state.members.len()),
    );
    page.single(
        "usable_sentinels",
        "gauge",
        "Members that are not subjectively down, this one included.",
        count(reader.usable_members()),
    );
}

/// Reports maintenance windows, so that alerts can ignore servers that are expected to be down.
fn downtimes(page: &mut Page, reader: &Reader<'_>, now: WallTime) {
    let groups = || reader.state.groups.values();
    page.family("master_downtime", "gauge", "The master is in downtime.");
    for group in groups() {
        let in_downtime = group.downtime(&group.address, now).is_some();
        page.sample(
            "master_downtime",
            &[("master", group.name.as_str())],
            u64::from(in_downtime),
        );
    }
    page.family("instance_downtime", "gauge", "The server is in downtime.");
    for group in groups() {
        for (server, _) in group.in_downtime(now) {
            let server = server.to_string();
            let labels = [("master", group.name.as_str()), ("server", &server)];
            page.sample("instance_downtime", &labels, 1);
        }
    }
}

fn infrastructure(page: &mut Page, snapshot: &ClusterSnapshot) {
    let mut family = |name: &str, help: &str, value: fn(&Measured) -> Option<f64>| {
        page.family(name, "gauge", help);
        for member in &snapshot.members {
            if let Some(value) = value(&member.measured) {
                page.sample(name, &[("member", &member.address.to_string())], value);
            }
        }
    };
    fn seconds(us: u64) -> f64 {
        std::time::Duration::from_micros(us).as_secs_f64()
    }
    family(
        "member_round_trip_seconds",
        "Time of a ping to another sentinel.",
        |measured| measured.round_trip_us.map(seconds),
    );
    family(
        "member_fsync_seconds",
        "Time of a sentinel's last fsync, or of an unfinished one that has taken longer.",
        |measured| measured.disk.map(|disk| seconds(disk.fsync_us)),
    );
    family(
        "member_disk_stalled",
        "A write to a sentinel's disk is long overdue.",
        |measured| measured.disk.map(|disk| f64::from(u8::from(disk.is_stalled))),
    );
}

fn members(page: &mut Page, snapshot: &ClusterSnapshot) {
    infrastructure(page, snapshot);
    page.family(
        "members",
        "gauge",
        "Sentinels by role; expected and lone sentinels are not members.",
    );
    for role in [Role::Voter, Role::Learner, Role::Expected, Role::Unjoined] {
        let count = snapshot
            .members
            .iter()
            .filter(|member| member.role == role)
            .count();
        let count = u64::try_from(count).unwrap_or(u64::MAX);
        page.sample("members", &[("role", role.name())], count);
    }
    page.single(
        "failures_tolerated",
        "gauge",
        "Voters that can fail without losing the majority.",
        snapshot.failures_tolerated,
    );
    let mut family = |name: &str, help: &str, value: fn(&MasterSnapshot) -> u64| {
        page.family(name, "gauge", help);
        for snapshot in &snapshot.masters {
            page.sample(name, &[("master", snapshot.name.as_str())], value(snapshot));
        }
    };
    family(
        "settled",
        "Failover is enabled for the master, unless it is suspended.",
        |name| u64::from(name.enabled),
    );
    family(
        "suspended",
        "Another sentinel cluster manages the master.",
        |name| u64::from(super::members::other_cluster(name).is_some()),
    );
    family("paused", "An operator has paused the master.", |name| {
        u64::from(super::members::is_paused(name))
    });
    family(
        "classic_sentinels",
        "Redis Sentinels seen on the master's servers.",
        |name| u64::from(name.redis_sentinels),
    );
}

fn clients(page: &mut Page, context: &Context) {
    let counters = &context.counters;
    let hub = context.hub.counters();
    let connected = u64::from(counters.connected.load(Ordering::Relaxed));
    page.single(
        "connected_clients",
        "gauge",
        "Open client connections.",
        connected,
    );
    page.single(
        "subscribed_clients",
        "gauge",
        "Clients with subscriptions.",
        get(&hub.subscribers),
    );
    for (name, help, counter) in [
        ("connections_total", "Connections accepted.", &counters.accepted),
        (
            "rejected_connections_total",
            "Connections refused.",
            &counters.rejected,
        ),
        ("commands_total", "Requests answered.", &counters.commands),
        ("error_replies_total", "Error replies.", &counters.errors),
        (
            "protocol_errors_total",
            "Connections closed by a protocol error.",
            &counters.protocol_errors,
        ),
        ("events_total", "Events published.", &hub.published),
        (
            "messages_total",
            "Messages queued for subscribers.",
            &hub.delivered,
        ),
        (
            "slow_subscribers_total",
            "Subscribers closed because they did not read.",
            &hub.overflowed,
        ),
    ] {
        page.single(name, "counter", help, get(counter));
    }
    page.single(
        "log_lines_lost_total",
        "counter",
        "Log lines dropped.",
        log::dropped_lines(),
    );
}

fn masters(page: &mut Page, reader: &Reader<'_>) {
    let groups: Vec<_> = reader.state.groups.values().collect();
    let lines: Vec<_> = groups.iter().map(|group| info::line(reader, group)).collect();
    let mut family = |name: &str, help: &str, value: &dyn Fn(usize) -> u64| {
        page.family(name, "gauge", help);
        for (at, line) in lines.iter().enumerate() {
            page.sample(name, &[("master", line.name.as_str())], value(at));
        }
    };
    let of = |at: usize, value: &dyn Fn(&sentinel_core::commit::Group) -> u64| {
        groups.get(at).map_or(0, |group| value(group))
    };
    let status = |at: usize| lines.get(at).map_or(0, |line| line.status as u64);
    family("master_status", "0 = ok, 1 = sdown, 2 = odown.", &status);
    family("master_config_epoch", "Epoch of the committed address.", &|at| {
        of(at, &|g| g.config_epoch)
    });
    family("master_replicas", "Known replicas.", &|at| {
        of(at, &|g| u64::try_from(g.replicas.len()).unwrap_or(u64::MAX))
    });
    family("master_failover_open", "A failover plan is open.", &|at| {
        of(at, &|g| u64::from(g.plan.is_some()))
    });
}
