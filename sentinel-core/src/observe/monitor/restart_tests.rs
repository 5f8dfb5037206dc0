//! Tests how a monitor handles restarts, busy scripts and TILT.

use sentinel_proto::info::InstanceReport;

use super::*;
use crate::operation::OperationResult;

fn info(run_id: &str) -> MonitorInput {
    let text = format!("run_id:{run_id}\nrole:master\n");
    MonitorInput::Info(Box::new(InstanceReport::parse(text)))
}

fn rebooting(period_ms: u64) -> World {
    let mut assignment = assignment(30_000);
    assignment.reboot_down_after_ms = period_ms;
    let mut world = World::new(assignment);
    world.give(info("a"));
    world.run(2_000);
    world.mode = Mode::Says("LOADING Redis is loading the dataset in memory");
    world.give(info("b"));
    world
}

#[test]
fn a_master_that_loads_for_longer_than_the_reboot_period_is_down_until_it_answers_pong() {
    let mut world = rebooting(3_000);
    assert!(world.core.facts().rebooting_since.is_some());
    world.run(10_000);
    let named = |start: &str| {
        world
            .events
            .iter()
            .find(|(_, e)| e.starts_with(start))
            .map(|(at, _)| *at)
    };
    let (rebooted, down) = (named("+reboot").unwrap(), named("+sdown").unwrap());
    assert_eq!(down - rebooted, 3_000);
    world.mode = Mode::Fine;
    world.run(2_000);
    assert!(world.events.last().unwrap().1.starts_with("-sdown master m"));
    assert_eq!(world.core.facts().rebooting_since, None);
}

#[test]
fn without_the_option_or_with_a_quick_start_a_reboot_causes_no_sdown() {
    let mut off = rebooting(0);
    off.run(10_000);
    let mut quick = rebooting(3_000);
    quick.run(2_000);
    quick.mode = Mode::Fine;
    quick.run(10_000);
    for world in [off, quick] {
        assert_eq!(world.events.len(), 1, "{:?}", world.events);
        assert_eq!(world.events[0].1, "+reboot master m 127.0.0.1 6379");
        assert_eq!(world.core.facts().rebooting_since, None);
    }
}

#[test]
fn a_busy_server_is_told_once_to_kill_its_script_and_is_down_only_much_later() {
    let mut world = World::new(assignment(1_000));
    world.run(3_000);
    world.mode = Mode::Says("BUSY Redis is busy running a script.");
    world.run(900);
    assert_eq!(world.kills, 0);
    world.run(300);
    assert_eq!(world.kills, 1);
    world.run(10_000);
    assert_eq!((world.kills, world.sdown_after(0)), (1, None));
    assert!(world.core.facts().script_kill_sent);
    world.run(5_000);
    assert!(world.sdown_after(0).is_some(), "patience has an end");
    world.mode = Mode::Fine;
    world.run(200);
    assert!(!world.core.facts().script_kill_sent);
    assert!(world.events.last().unwrap().1.starts_with("-sdown"));
}

#[test]
fn a_server_whose_script_cannot_be_killed_is_down_at_once() {
    let mut world = World::new(assignment(1_000));
    world.run(3_000);
    world.mode = Mode::Says("BUSY Redis is busy running a script.");
    world.run(1_200);
    assert_eq!((world.kills, world.sdown_after(0)), (1, None));
    let refusal = OperationResult::Refused("UNKILLABLE Sorry".to_owned());
    world.give(MonitorInput::ScriptKill((&refusal).into()));
    assert!(world.sdown_after(0).is_some());
    world.mode = Mode::Fine;
    world.run(200);
    assert!(!world.core.facts().is_unkillable);
}

#[test]
fn a_server_whose_script_another_sentinel_killed_is_not_down() {
    let mut world = World::new(assignment(1_000));
    world.run(3_000);
    world.mode = Mode::Says("BUSY Redis is busy running a script.");
    world.run(1_200);
    world.mode = Mode::Fine;
    let reply = OperationResult::Refused("NOTBUSY No scripts in execution right now.".to_owned());
    world.give(MonitorInput::ScriptKill((&reply).into()));
    world.run(2_000);
    assert_eq!((world.kills, world.sdown_after(0)), (1, None));
}

#[test]
fn script_kill_is_repeated_without_a_majority_a_connection_or_a_reply() {
    for failure in [
        OperationResult::Denied,
        OperationResult::Unreachable,
        OperationResult::Unanswered,
    ] {
        let mut world = World::new(assignment(1_000));
        world.mode = Mode::Says("BUSY Redis is busy running a script.");
        world.run(1_500);
        assert_eq!(world.kills, 1);
        world.give(MonitorInput::ScriptKill((&failure(String::new())).into()));
        assert!(!world.core.facts().script_kill_sent);
        world.run(900);
        assert_eq!(world.kills, 1);
        world.run(300);
        assert_eq!(world.kills, 2);
    }
}

#[test]
fn in_tilt_no_verdict_changes() {
    let mut world = World::new(assignment(1_000));
    world.run(3_000);
    world.set_conditions(|node| node.in_tilt = true);
    world.mode = Mode::Stopped;
    world.run(5_000);
    assert_eq!(world.events, vec![]);
    world.set_conditions(|node| node.in_tilt = false);
    assert_eq!(world.core.next_wake(), Some(world.now));
    world.give(MonitorInput::Timer);
    assert!(world.sdown_after(0).is_some());
    world.set_conditions(|node| node.in_tilt = true);
    world.mode = Mode::Fine;
    world.run(5_000);
    assert_eq!(world.events.len(), 1, "{:?}", world.events);
    world.set_conditions(|node| node.in_tilt = false);
    world.run(1_000);
    assert_eq!(world.events.len(), 2, "{:?}", world.events);
}

#[test]
fn a_refused_connection_is_reported_once_until_the_link_is_up_again() {
    let mut core = MonitorCore::new(at(6379), assignment(1_000), START);
    let mut published = 0;
    let mut give = |core: &mut MonitorCore, input: MonitorInput| {
        let mut effects = Vec::new();
        core.step(START, input, &mut effects);
        published += effects
            .iter()
            .filter(|e| matches!(e, MonitorEffect::Event(e) if e.to_string() == "-cmd-link-reconnection master m 127.0.0.1 6379 #Connection refused"))
            .count();
        published
    };
    let generation = 0;
    let failure = LinkFailure::Refused;
    give(&mut core, MonitorInput::LinkFailed { generation, failure });
    let generation = core.generation();
    assert_eq!(
        give(&mut core, MonitorInput::LinkFailed { generation, failure }),
        1
    );
    let generation = core.generation();
    give(&mut core, MonitorInput::LinkUp { generation });
    assert_eq!(
        give(&mut core, MonitorInput::LinkFailed { generation, failure }),
        2
    );
}

#[test]
fn a_late_reply_from_the_previous_process_does_not_describe_the_new_one() {
    use crate::operation::{Condition, Operation, OperationResult, Recheck};
    let report = |text: &str| Box::new(InstanceReport::parse(text));
    let recheck = Box::new(Recheck {
        run_id: Some("old".into()),
        condition: Condition::Strict,
    });
    for (operation, text) in [
        (Operation::ReadAll, "run_id:old\nrole:master\n"),
        (Operation::Unpark { recheck }, "role:master\n"),
    ] {
        let mut world = World::new(assignment(30_000));
        world.give(MonitorInput::FullInfo(report("run_id:new\nrole:slave\n")));
        let result = OperationResult::Done {
            role: None,
            report: Some(report(text)),
        };
        for input in MonitorInput::from_reply(&operation, &result) {
            world.give(input);
        }
        let facts = world.core.facts();
        assert_eq!(facts.run_id, "new");
        assert_eq!(facts.snapshot.as_ref().unwrap().role, ReportedRole::Replica);
    }
}
