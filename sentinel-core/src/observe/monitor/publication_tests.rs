//! Tests what a monitor publishes to the engine about a healthy server.

use sentinel_proto::info::InstanceReport;

use super::*;

/// The monitor of a healthy replica, and the facts that the engine would have from its publications.
struct Listener {
    core: MonitorCore,
    now: MonoTime,
    known: InstanceFacts,
}

impl Listener {
    fn at_rest() -> Self {
        let mut assignment = assignment(5_000);
        (assignment.role, assignment.master_address) = (ReportedRole::Replica, at(6380));
        let core = MonitorCore::new(at(6379), assignment, START);
        let mut this = Self {
            known: core.facts().clone(),
            core,
            now: START,
        };
        this.give(MonitorInput::Timer);
        this.give(MonitorInput::LinkUp { generation: 1 });
        let info = "run_id:a\nloading:0\nrole:slave\nmaster_host:127.0.0.1\nmaster_port:6380\nmaster_link_status:up\n";
        this.give(MonitorInput::FullInfo(Box::new(InstanceReport::parse(info))));
        this.answer(6380, ReplicaLink::Connected, 1);
        let again = this.a_second_later(6380, ReplicaLink::Connected, 2);
        assert_eq!(again, Some(MonitorEffect::Changed), "news are told twice");
        this
    }

    fn give(&mut self, input: MonitorInput) -> Option<MonitorEffect> {
        let mut effects = Vec::new();
        self.core.step(self.now, input, &mut effects);
        let is_publication =
            |effect: &MonitorEffect| matches!(effect, MonitorEffect::Changed | MonitorEffect::Progressed);
        let told = effects.into_iter().find(is_publication)?;
        match told {
            MonitorEffect::Progressed => self.known.apply_progress(self.core.facts().progress()),
            _ => self.known = self.core.facts().clone(),
        }
        assert_eq!(self.known, *self.core.facts(), "after {told:?}");
        Some(told)
    }

    fn answer(&mut self, port: u16, link: ReplicaLink, offset: i64) -> Option<MonitorEffect> {
        let master = at(port);
        self.give(MonitorInput::Probed {
            generation: 1,
            ping: Ok("PONG".into()),
            role: RoleAnswer::Role(RoleReport::Replica { master, link, offset }),
        })
    }

    fn a_second_later(&mut self, port: u16, link: ReplicaLink, offset: i64) -> Option<MonitorEffect> {
        self.now = self.now.plus(1_000);
        assert_eq!(self.give(MonitorInput::Timer), None);
        self.answer(port, link, offset)
    }
}

#[test]
fn progress_alone_keeps_the_facts_of_a_healthy_replica_complete() {
    let mut replica = Listener::at_rest();
    for (offset, has_received) in [(9, true), (9, false), (30, true)] {
        let before = replica.now;
        let told = replica.a_second_later(6380, ReplicaLink::Connected, offset);
        assert_eq!(told, Some(MonitorEffect::Progressed));
        let report = replica.known.report.as_ref().unwrap();
        assert_eq!((report.offset, report.at), (offset.unsigned_abs(), replica.now));
        assert_eq!(report.received_after == Some(before), has_received);
    }
}

/// Otherwise the replica would block the failover of a master that hung in between, for as long as its link stays up.
#[test]
fn received_after_uses_the_time_of_the_request_not_the_reply() {
    for by_info in [false, true] {
        let mut replica = Listener::at_rest();
        replica.now = replica.now.plus(1_000);
        replica.give(MonitorInput::Timer);
        let asked = replica.now;
        replica.now = asked.plus(40);
        replica.answer(6380, ReplicaLink::Connected, 9);
        if by_info {
            let info = "role:slave\nmaster_host:127.0.0.1\nmaster_port:6380\nmaster_link_status:up\nslave_repl_offset:30\n";
            replica.give(MonitorInput::Info(Box::new(InstanceReport::parse(info))));
        } else {
            replica.a_second_later(6380, ReplicaLink::Connected, 30);
        }
        let report = replica.core.facts().report.as_ref().unwrap();
        assert_eq!(report.received_after, Some(asked), "by INFO: {by_info}");
    }
}

#[test]
fn a_new_master_or_a_broken_link_publishes_all_facts() {
    for (port, link) in [(6381, ReplicaLink::Connected), (6380, ReplicaLink::Connect)] {
        let told = Listener::at_rest().a_second_later(port, link, 9);
        assert_eq!(told, Some(MonitorEffect::Changed));
    }
}

#[test]
fn with_many_groups_a_suspicion_opens_no_command_connection() {
    let expects = |probe_level, has_many_groups| {
        let mut assignment = assignment(1_000);
        (assignment.probe_level, assignment.conditions.has_many_groups) = (probe_level, has_many_groups);
        assignment.expects_commands()
    };
    assert!(expects(ProbeLevel::Suspect, false) && expects(ProbeLevel::Agreed, true));
    assert!(!expects(ProbeLevel::Suspect, true) && !expects(ProbeLevel::Calm, false));
}

#[test]
fn the_first_info_after_a_switch_is_published_at_once() {
    let mut replica = Listener::at_rest();
    let mut assignment = replica.core.assignment().clone();
    assignment.config_epoch += 1;
    replica.give(MonitorInput::Assigned(assignment));
    for expected in [Some(MonitorEffect::Changed), None] {
        replica.now = replica.now.plus(1);
        let info = "role:slave\nmaster_host:127.0.0.1\nmaster_port:6380\nmaster_link_status:up\n";
        let told = replica.give(MonitorInput::Info(Box::new(InstanceReport::parse(info))));
        assert_eq!(told, expected);
    }
}
