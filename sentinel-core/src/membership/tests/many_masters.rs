//! Tests the pacing of hellos and ticks with thousands of masters.

use super::*;

/// The number of masters in addition to the one that every test node has.
const MASTERS: usize = crate::commit::limits::MAX_GROUPS - 1;

fn numbered(number: usize) -> MasterName {
    MasterName::new(format!("m{number:04}")).unwrap()
}

/// The Raft leader of a cluster with the maximum number of masters, none of which has failover enabled.
fn crowded() -> Node {
    let mut raft = Node::leading(&[6]).core.known.raft;
    let state = Arc::make_mut(&mut raft.state);
    for (index, number) in (10..).zip(0..MASTERS) {
        let monitor = Command::Monitor {
            master: numbered(number),
            address: at(6379),
            options: GroupOptions::with_quorum(2),
            at: WallTime(1),
        };
        apply(state, index, &monitor);
        apply(
            state,
            index,
            &Command::MonitorByAll {
                master: numbered(number),
            },
        );
    }
    Node::of(raft, false)
}

fn take_hellos(node: &mut Node) -> Vec<MasterName> {
    let name = |effect| match effect {
        Effect::Publish { hello, .. } => Some(hello.master_name),
        _ => None,
    };
    node.effects.drain(..).filter_map(name).collect()
}

fn tick(node: &mut Node) -> Vec<MasterName> {
    node.now = node.now.plus(TICK_MS);
    node.step(Input::Tick);
    take_hellos(node)
}

#[test]
fn hellos_cover_every_master_and_are_spread_over_ticks() {
    let mut node = crowded();
    take_hellos(&mut node);
    for _round in 0..3 {
        let mut names = BTreeSet::new();
        for _ in 0..=4_000 / TICK_MS {
            let published = tick(&mut node);
            assert!(published.len() <= 100, "{}", published.len());
            names.extend(published);
        }
        assert!((0..MASTERS).all(|number| names.contains(&numbered(number))));
    }
}

#[test]
fn a_hello_from_a_member_triggers_one_hello_for_the_same_master() {
    let mut node = crowded();
    take_hellos(&mut node);
    let last = numbered(MASTERS - 1);
    for expected in [vec![last.clone()], Vec::new()] {
        let hello = ClusterHello {
            master_name: last.clone(),
            ..hello(6, 50)
        };
        node.step(Input::Hello(last.clone(), hello));
        assert_eq!(take_hellos(&mut node), expected);
    }
}

#[test]
fn ticks_stay_frequent_enough_to_enable_failover() {
    let mut node = crowded();
    for took_ms in [0, 6, 60, 400] {
        let period_ms = took_ms + node.core.next_tick_delay(took_ms).quiet_ms;
        assert!(period_ms < MAX_STEP_GAP_MS, "{period_ms} ms");
    }
}

#[test]
fn ticks_are_far_apart_until_something_happens_to_the_members() {
    let mut node = crowded();
    let state = Arc::make_mut(&mut node.core.known.raft.state);
    for master in state.groups.keys().cloned().collect::<Vec<_>>() {
        Arc::make_mut(&mut state.membership).enabled.insert(master);
    }
    // Forget why failover was disabled.
    node.core.reasons.clear();
    let idle = [(); 6].map(|()| {
        node.core.next_tick_delay(0);
        node.core.is_idle()
    });
    // Every fourth tick is a full one, even if nothing has happened.
    assert_eq!(idle, [false, true, true, true, false, true]);
    assert_eq!(node.core.input_delay_ms(), Some(10));
    take_hellos(&mut node);
    node.now = node.now.plus(HELLO_WHEN_ENABLED_MS);
    node.step(Input::HelloTick);
    assert!(take_hellos(&mut node).len() > MASTERS / 2);
    let mut led_by_nobody = node.core.known.raft.clone();
    led_by_nobody.raft_leader = None;
    for (input, wakes) in [
        (Input::Hello(name(), hello(6, 50)), false),
        (Input::Published(name(), Published::Sent), false),
        (Input::Raft(Box::new(node.core.known.raft.clone())), false),
        (Input::Hello(name(), hello(7, 0)), true),
        (Input::Disconnected(key(6)), true),
        (Input::Raft(Box::new(led_by_nobody)), true),
    ] {
        node.core.reasons.clear();
        node.core.next_tick_delay(0);
        node.step(input);
        assert_eq!(node.core.has_input(), wakes);
        assert!(!wakes || node.core.input_delay_ms().is_none());
        assert_eq!(
            node.core.next_tick_delay(0).quiet_ms,
            if wakes { 1_000 } else { 2_500 }
        );
    }
    assert_eq!(
        node.core.next_tick_delay(0).quiet_ms,
        1_000,
        "there is no raft_leader"
    );
}

#[test]
fn a_refreshed_snapshot_equals_a_full_one() {
    let mut node = crowded();
    node.connect(6, true, statement_of(6, 50));
    let before = node.core.snapshot(node.now);
    node.now = node.now.plus(HELLO_WHEN_ENABLED_MS);
    let again = node.core.refresh_snapshot(&before, node.now);
    assert_ne!(again, before, "the members' times go on");
    assert_eq!(again, node.core.snapshot(node.now));
}
