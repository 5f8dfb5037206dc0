//! Updates a server's facts from its replies to `ROLE` and `INFO`, and classifies its replies to `PING`.

use std::sync::Arc;

use sentinel_proto::EvidenceClass;
use sentinel_proto::event::{Event, EventName};
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::HostPort;

use super::addresses::Addresses;
use super::schedule::Schedule;
use super::server::Server;
use super::types::{MonitorEffect, MonitorInput, PingAnswer, RoleAnswer};
use crate::model::instance::{ReplicationLink, Report, ServerSnapshot, has_writes};
use crate::operation::{Operation, OperationResult};
use crate::time::MonoTime;

impl MonitorInput {
    /// What a monitor learns from the reply to an operation.
    #[must_use]
    pub fn from_reply(operation: &Operation, result: &OperationResult) -> Vec<Self> {
        let (role, mut report) = match (operation, result) {
            // Its reply describes the role that the server has just left.
            (Operation::StepDown { .. }, _) => (None, None),
            (_, OperationResult::Done { role, report }) => (role.clone(), report.clone()),
            _ => (None, None),
        };
        // The process was checked on the connection that carried the operation.
        if let Some(report) = report.as_mut().filter(|report| report.run_id.is_none()) {
            report.run_id = operation.recheck().and_then(|recheck| recheck.run_id.clone());
        }
        report
            .map(Self::Info)
            .into_iter()
            .chain(role.map(Self::RoleSeen))
            .collect()
    }
}

/// Stands for `None` in a field. An `Option` would double the field, and push each monitor into the allocator's next size class.
const NEVER: MonoTime = MonoTime(u64::MAX);

#[derive(Debug)]
pub(super) struct Reports {
    pub(super) addresses: Addresses,
    /// The role last reported, or assigned since. In Redis Sentinel too, a switch creates a new instance.
    last_role: ReportedRole,
    /// When the last acceptably answered probe was sent.
    answered_probe: MonoTime,
    /// The server made its last report after this time, however much later it was read.
    report_asked: MonoTime,
    /// `replica_announced` of the last full `INFO`.
    announced: bool,
}

impl Reports {
    pub(super) fn new(role: ReportedRole, now: MonoTime) -> Self {
        Self {
            addresses: Addresses::default(),
            last_role: role,
            answered_probe: NEVER,
            report_asked: now,
            announced: true,
        }
    }

    pub(super) fn answered_probe(&self) -> Option<MonoTime> {
        Some(self.answered_probe).filter(|at| *at != NEVER)
    }

    pub(super) fn announced(&self) -> bool {
        self.announced
    }

    pub(super) fn set_answered_probe(&mut self, sent: Option<MonoTime>) {
        self.answered_probe = sent.unwrap_or(NEVER);
    }

    pub(super) fn role_assigned(&mut self, role: ReportedRole) {
        self.last_role = role;
    }

    /// Publishes a role-change event if the role differs from the one last reported or assigned.
    pub(super) fn announce_role(&mut self, server: &Server, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        let Some(report) = server.facts.report.as_ref().filter(|r| r.at == now) else {
            return;
        };
        let role = report.role;
        if self.last_role != role {
            self.last_role = role;
            let agrees = role == server.assignment.role;
            let event = Event::role_change(&server.instance_ref(), role, agrees);
            effects.push(MonitorEffect::Event(event));
        }
    }

    /// Whether an input may change more than timestamps, liveness and the offset.
    pub(super) fn may_change_facts(&self, server: &Server, input: &MonitorInput) -> bool {
        let MonitorInput::Probed { role, .. } = input else {
            return !matches!(input, MonitorInput::Timer);
        };
        match role {
            RoleAnswer::NotAsked => false,
            RoleAnswer::Role(role) => self.offset_if_the_same(server, role).is_none(),
            RoleAnswer::Refused | RoleAnswer::Unusable => true,
        }
    }

    /// The offset in a ROLE reply, if nothing else has changed and the server has its assigned role.
    fn offset_if_the_same(&self, server: &Server, role: &RoleReport) -> Option<u64> {
        let last = self.steady_report(server)?;
        let (is_same, offset) = match role {
            RoleReport::Master { offset, replicas } => {
                let is_listed = |replica| replicas.iter().any(|(address, _)| address == replica);
                let same = replicas.len() == self.addresses.listed_raw().len()
                    && self.addresses.listed_raw().iter().all(is_listed);
                (last.role == ReportedRole::Master && same, offset)
            }
            RoleReport::Replica { master, link, offset } => {
                let streams = *link == ReplicaLink::Connected && last.role == ReportedRole::Replica;
                (streams && self.addresses.followed_raw() == Some(master), offset)
            }
            RoleReport::Sentinel { .. } => return None,
        };
        u64::try_from(*offset).ok().filter(|_| is_same)
    }

    /// The last report, if receiving it again would have no effect. That excludes a report with a host name that is not in the
    /// log, which must be looked up again.
    pub(super) fn steady_report<'a>(&self, server: &'a Server) -> Option<&'a Report> {
        let last = server.facts.report.as_ref()?;
        let is_steady = match last.role {
            ReportedRole::Master => self.addresses.lists_replicas() || self.addresses.listed_raw().is_empty(),
            ReportedRole::Replica => last.link == ReplicationLink::Up,
        };
        let has_assigned_role = server.facts.is_identified() && last.role == server.assignment.role;
        (is_steady && has_assigned_role && !self.addresses.reports_a_host()).then_some(last)
    }

    /// Takes a `ROLE` reply in which only the offset has changed.
    pub(super) fn take_offset(&mut self, server: &mut Server, role: &RoleReport, now: MonoTime) {
        if let Some(offset) = self.offset_if_the_same(server, role) {
            let (mut progress, asked) = (server.facts.progress(), self.next_report());
            let receives = matches!(role, RoleReport::Replica { .. });
            progress.reported(offset, receives.then_some(asked), now);
            server.facts.apply_progress(progress);
        }
    }

    /// Dates a new report by the last answered probe, which was sent before the report was made. Returns the previous report's date.
    fn next_report(&mut self) -> MonoTime {
        let asked = self.answered_probe().unwrap_or(self.report_asked);
        std::mem::replace(&mut self.report_asked, asked)
    }

    /// Takes a `ROLE` reply.
    pub(super) fn take_role(
        &mut self,
        server: &mut Server,
        schedule: &mut Schedule,
        role: RoleReport,
        now: MonoTime,
        effects: &mut Vec<MonitorEffect>,
    ) {
        match role {
            RoleReport::Master { offset, replicas } => {
                self.report(
                    server,
                    schedule,
                    (ReportedRole::Master, None, ReplicationLink::Down),
                    offset,
                    now,
                );
                self.addresses.list(
                    server,
                    replicas.into_iter().map(|(address, _)| address).collect(),
                    effects,
                );
            }
            RoleReport::Replica { master, link, offset } => {
                let awaits_sync = link == ReplicaLink::Handshake;
                let link = match link {
                    ReplicaLink::Connected => ReplicationLink::Up,
                    ReplicaLink::Sync => ReplicationLink::Syncing,
                    ReplicaLink::Connect | ReplicaLink::Connecting | ReplicaLink::Handshake => {
                        ReplicationLink::Down
                    }
                };
                self.report(
                    server,
                    schedule,
                    (ReportedRole::Replica, Some(master), link),
                    offset,
                    now,
                );
                if let Some(report) = &mut server.facts.report {
                    report.awaits_sync = awaits_sync;
                }
            }
            RoleReport::Sentinel { .. } => {}
        }
    }

    /// Takes an `INFO` reply.
    pub(super) fn take_info(
        &mut self,
        server: &mut Server,
        schedule: &mut Schedule,
        info: &InstanceReport,
        now: MonoTime,
        effects: &mut Vec<MonitorEffect>,
    ) {
        if let Some(run_id) = info.run_id.as_ref().filter(|id| **id != server.facts.run_id) {
            if !server.facts.run_id.is_empty() {
                effects.push(MonitorEffect::Event(Event::about(
                    EventName::Reboot,
                    &server.instance_ref(),
                )));
                let tracks_reboot = server.assignment.role == ReportedRole::Master
                    && server.assignment.reboot_down_after_ms > 0;
                server.facts.rebooting_since = tracks_reboot.then_some(now);
            }
            server.facts.run_id.clone_from(run_id);
            schedule.shorten_info_period(server, now);
        }
        match info.role {
            Some(ReportedRole::Master) => {
                let offset = info.master_repl_offset.unwrap_or(0);
                self.report(
                    server,
                    schedule,
                    (ReportedRole::Master, None, ReplicationLink::Down),
                    offset,
                    now,
                );
            }
            Some(ReportedRole::Replica) => self.take_replica_info(server, schedule, info, now),
            None => {}
        }
        // Any replica of the committed master may replace it, whatever role that master reports: it may have been demoted manually,
        // or be an `active-replica` (sentinel.c `sentinelRefreshInstanceInfo`).
        self.addresses.list(server, info.replicas.clone(), effects);
    }

    fn take_replica_info(
        &mut self,
        server: &mut Server,
        schedule: &mut Schedule,
        info: &InstanceReport,
        now: MonoTime,
    ) {
        let link = match (info.master_sync_in_progress, info.master_link_up) {
            (Some(true), _) => ReplicationLink::Syncing,
            (_, Some(true)) => ReplicationLink::Up,
            _ => ReplicationLink::Down,
        };
        let follows = match (&info.master_host, info.master_port) {
            (Some(host), Some(port)) => Some(HostPort::new(host.clone(), port)),
            _ => None,
        };
        // A missing offset (Pika, Redis 2.6) does not disqualify a server; it is compared by the other fields.
        let offset = info.slave_repl_offset.or(info.master_repl_offset).unwrap_or(0);
        self.report(
            server,
            schedule,
            (ReportedRole::Replica, follows, link),
            offset,
            now,
        );
        server.facts.priority = info
            .slave_priority
            .and_then(|p| u32::try_from(p).ok())
            .unwrap_or(100);
        if let Some(report) = &mut server.facts.report {
            let seconds = |s: Option<i64>| s.and_then(|s| u64::try_from(s).ok());
            report.link_down_ms = match report.link {
                ReplicationLink::Up => Some(0),
                _ => seconds(info.master_link_down_since_s).map(|s| s.saturating_mul(1_000)),
            };
            report.last_io_s = seconds(info.master_last_io_s);
            report.last_io_at = now;
        }
    }

    fn report(
        &mut self,
        server: &mut Server,
        schedule: &mut Schedule,
        (role, follows, link): (ReportedRole, Option<HostPort>, ReplicationLink),
        offset: i64,
        now: MonoTime,
    ) {
        let asked = self.next_report();
        let follows = self.addresses.followed(server, follows);
        let offset = u64::try_from(offset).ok();
        let before = server.facts.report.as_ref();
        let same = before.filter(|r| r.role == role);
        if same.is_none_or(|r| r.follows != follows) {
            // Decisions about a server with a new role or master need the current state of its data.
            schedule.ask_full_info(now);
        }
        let streams = |r: &&Report| {
            r.link == ReplicationLink::Up && link == ReplicationLink::Up && r.follows == follows
        };
        let moved = same
            .filter(streams)
            .filter(|r| offset.is_some_and(|o| o > r.offset));
        // A link that has just come up proves that the master is alive.
        let up = |r: &&Report| {
            r.link != ReplicationLink::Up && link == ReplicationLink::Up && r.follows == follows
        };
        if same.is_some_and(|r| (r.link == ReplicationLink::Up) != (link == ReplicationLink::Up)) {
            // Only INFO tells the ID that it has now, and its offset while the link is down.
            schedule.ask_info(now);
        }
        let received_after = moved
            .or(same.filter(up))
            .map(|_| asked)
            .or_else(|| same.filter(streams).and_then(|r| r.received_after));
        let written_after = match moved.zip(offset) {
            _ if role == ReportedRole::Master => same
                .filter(|r| !has_writes(r.offset, offset.unwrap_or(0)))
                .map_or(now, |r| r.written_after),
            Some((r, offset)) if has_writes(r.offset, offset) => asked,
            _ => same.filter(streams).map(|r| r.written_after).unwrap_or_default(),
        };
        let offset_at = match (offset, same) {
            (Some(_), _) => now,
            // An offset read while the link was up is not final, so it becomes stale when the link changes.
            (None, Some(r)) if r.link == link => r.offset_at,
            (None, _) => MonoTime::default(),
        };
        // Only ROLE shows it.
        let awaits_sync =
            link == ReplicationLink::Down && same.is_some_and(|r| r.awaits_sync && r.follows == follows);
        server.facts.report = Some(Report {
            awaits_sync,
            role,
            role_since: same.map_or(now, |r| r.role_since),
            follows,
            link,
            link_down_ms: before
                .filter(|_| link != ReplicationLink::Up)
                .map_or(Some(0), |r| r.link_down_ms),
            received_after,
            written_after,
            last_io_s: before.and_then(|r| r.last_io_s),
            last_io_at: before.map_or(now, |r| r.last_io_at),
            offset: offset.unwrap_or_else(|| same.map_or(0, |r| r.offset)),
            offset_at,
            at: now,
        });
    }

    /// Takes the data fields of an `INFO`, after its role and master have been taken.
    pub(super) fn update_snapshot(
        &mut self,
        server: &mut Server,
        schedule: &mut Schedule,
        info: &InstanceReport,
        full: bool,
        now: MonoTime,
    ) {
        let follows = server.facts.report.as_ref().and_then(|r| r.follows.clone());
        if full {
            self.announced = info.replica_announced.unwrap_or(true);
            server.facts.snapshot =
                ServerSnapshot::of(info, server.facts.snapshot.as_deref(), follows, now).map(Arc::new);
            server.facts.has_current_snapshot = server.facts.snapshot.is_some();
            if server.has_unfinished_aof() {
                schedule.shorten_info_period(server, now);
            }
        } else if let Some(snapshot) = server
            .facts
            .snapshot
            .as_mut()
            .filter(|_| server.facts.has_current_snapshot)
        {
            // After a full sync, the key count and the state of the AOF are out of date.
            let has_connected = info.master_link_up == Some(true) && !snapshot.is_linked;
            if has_connected || info.replid.as_ref().is_some_and(|id| *id != snapshot.id) {
                schedule.want_full_info();
            }
            Arc::make_mut(snapshot).update(info, follows, now);
        }
    }
}

/// sentinel.c `sentinelPingReplyCallback`: PONG, LOADING and MASTERDOWN are acceptable, all else counts as silence.
pub(super) fn classify(ping: &PingAnswer) -> EvidenceClass {
    match ping {
        Ok(text) if text.starts_with("PONG") => EvidenceClass::Alive,
        Ok(_) => EvidenceClass::ErrorReply,
        Err(text) => match text.split([' ', ':']).next().unwrap_or_default() {
            "LOADING" => EvidenceClass::Loading,
            "MASTERDOWN" => EvidenceClass::Alive,
            "BUSY" => EvidenceClass::Busy,
            "MISCONF" => EvidenceClass::PersistFail,
            "NOAUTH" | "WRONGPASS" | "NOPERM" => EvidenceClass::Auth,
            _ => EvidenceClass::ErrorReply,
        },
    }
}
