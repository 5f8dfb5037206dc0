//! Tests how failed connections count as evidence, and how unanswered requests are reported.

use super::*;

fn asked(world: &World) -> (u32, Option<u64>) {
    let since = world.core.ping_sent_at().map(|at| world.now.ms_since(at));
    (world.core.unanswered_count(), since)
}

#[test]
fn a_ping_to_a_killed_server_is_pending_from_the_first_connection_attempt() {
    let mut world = World::new(assignment(2_000));
    world.run(5_000);
    assert_eq!(asked(&world), (0, None), "answered");
    let replied = world.core.last_reply();
    world.become_dead();
    for ms in [0, 500, 2_500, 9_000] {
        let mut world = World::new(assignment(2_000));
        world.run(5_050);
        world.become_dead();
        world.run(ms);
        assert_eq!(asked(&world), (2, Some(ms)), "its name and a PING");
        assert!(world.core.last_reply() >= replied && world.now.ms_since(world.core.last_reply()) >= ms);
        world.mode = Mode::Fine;
        // Avoid stopping at the moment when a probe is in flight.
        world.run(1_010);
        assert_eq!(asked(&world), (0, None));
    }
}

#[test]
fn a_ping_stays_pending_if_the_server_hangs_or_returns_an_error() {
    let mut world = World::new(assignment(2_000));
    world.run(3_000);
    world.mode = Mode::Stopped;
    world.run(5_000);
    let (count, since) = asked(&world);
    assert!(
        count >= 2 && since.is_some_and(|ms| (4_500..=5_000).contains(&ms)),
        "{count} {since:?}"
    );
    for mode in [
        Mode::Says("BUSY x"),
        Mode::Says("NOAUTH x"),
        Mode::Says("MISCONF x"),
    ] {
        let mut world = World::new(assignment(2_000));
        world.run(3_000);
        world.mode = mode;
        world.run(1_250);
        let (count, since) = asked(&world);
        assert!(
            count == 0 && since.is_some_and(|ms| ms > 900),
            "{mode:?}: {count} {since:?}"
        );
        assert!(
            world.now.ms_since(world.core.last_reply()) <= 250,
            "{mode:?} is a reply"
        );
    }
}

#[test]
fn a_new_config_epoch_resets_the_reply_times() {
    let mut world = World::new(assignment(2_000));
    world.become_dead();
    world.run(5_000);
    let mut new = assignment(2_000);
    new.config_epoch = 1;
    world.give(MonitorInput::Assigned(new));
    assert_eq!(asked(&world).1, Some(0));
    assert_eq!(world.core.last_reply(), world.now);
    assert_eq!(world.core.facts().last_ok, world.now);
}

#[test]
fn a_local_connection_fault_neither_sets_nor_clears_sdown() {
    let mut world = World::new(assignment(1_000));
    world.run(3_000);
    world.lose_link(Mode::Barred);
    world.run(60_000);
    assert_eq!(world.events, vec![]);
    assert_eq!(world.core.facts().class, EvidenceClass::OurFault);
    assert_eq!(world.core.facts().silent_since, None);
    world.mode = Mode::Fine;
    world.run(2_000);
    assert_eq!(world.events, vec![]);
    assert!(world.core.facts().connected);

    world.become_dead();
    world.run(5_000);
    assert_eq!(world.events.len(), 1, "{:?}", world.events);
    world.mode = Mode::Barred;
    world.run(5_000);
    world.mode = Mode::Dead;
    world.run(5_000);
    assert_eq!(world.events.len(), 1, "it is down as before: {:?}", world.events);
}

#[test]
fn only_the_duration_of_a_local_fault_is_discounted() {
    for (barred, then) in [
        (3_000, Mode::Dead),
        (3_000, Mode::Stopped),
        (10_000, Mode::HangsUp),
    ] {
        let mut world = World::new(assignment(1_000));
        world.run(3_000);
        world.become_dead();
        world.run(600);
        world.mode = Mode::Barred;
        world.run(barred);
        assert_eq!(world.events, vec![]);
        world.mode = then;
        let since = world.now.ms_since(START);
        world.run(3_000);
        let took = world.sdown_after(since).expect("+sdown");
        assert!((200..=1_100).contains(&took), "{then:?}: {took}");
    }
}

#[test]
fn a_rename_forgets_that_role_was_refused_and_keeps_the_link() {
    let mut world = World::new(assignment(1_000));
    world.give(MonitorInput::Probed {
        generation: world.core.generation(),
        ping: Ok("PONG".into()),
        role: RoleAnswer::Refused,
    });
    world.run(5_000);
    assert!(world.core.schedule.is_role_refused());
    world.give(MonitorInput::Renamed);
    world.run(5_000);
    assert!(!world.core.schedule.is_role_refused());
    assert_eq!((world.connects, world.events), (1, vec![]));
}
