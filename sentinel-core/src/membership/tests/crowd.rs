//! Hellos about thousands of names.

use super::*;

/// Beside the one that every node has here.
const NAMES: usize = crate::replicated::limits::MAX_GROUPS - 1;

fn numbered(number: usize) -> MasterName {
    MasterName::new(format!("m{number:04}")).unwrap()
}

/// The raft_leader of a group that has settled none of them.
fn crowded() -> Node {
    let mut raft = Node::leading(&[6]).core.raft;
    let state = Arc::make_mut(&mut raft.state);
    for (index, number) in (10..).zip(0..NAMES) {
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
            &Command::WatchByAll {
                master: numbered(number),
            },
        );
    }
    Node::of(raft, false)
}

fn spoken_of(node: &mut Node) -> Vec<MasterName> {
    let name = |effect| match effect {
        Effect::Publish { hello, .. } => Some(hello.master_name),
        _ => None,
    };
    node.effects.drain(..).filter_map(name).collect()
}

fn tick(node: &mut Node) -> Vec<MasterName> {
    node.now = node.now.plus(TICK_MS);
    node.tell(Input::Tick);
    spoken_of(node)
}

#[test]
fn each_name_has_its_turn_and_no_tick_has_all() {
    let mut node = crowded();
    spoken_of(&mut node);
    for _round in 0..3 {
        let mut names = BTreeSet::new();
        for _ in 0..=4_000 / TICK_MS {
            let said = tick(&mut node);
            assert!(said.len() <= 100, "{}", said.len());
            names.extend(said);
        }
        assert!((0..NAMES).all(|number| names.contains(&numbered(number))));
    }
}

#[test]
fn members_speak_of_a_name_at_the_same_time_and_once() {
    let mut node = crowded();
    spoken_of(&mut node);
    let last = numbered(NAMES - 1);
    for expected in [vec![last.clone()], Vec::new()] {
        let hello = GroupHello {
            master_name: last.clone(),
            ..hello(6, 50)
        };
        node.tell(Input::Heard(last.clone(), hello));
        assert_eq!(spoken_of(&mut node), expected);
    }
}
