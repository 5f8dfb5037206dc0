//! Tests that a member imports its configuration file only if it adds something to the cluster's state.

use super::*;
use crate::commit::payload::Import;

/// The import commands of a member that discovered these replicas before joining, in a cluster that knows only 6380.
fn proposed(replicas: &[u16]) -> Vec<Command> {
    let with = |state: &mut State, ports: &[u16]| {
        let group = Arc::make_mut(state.groups.get_mut(&name()).unwrap());
        let since = WallTime(1);
        let known = ports.iter().map(|port| (at(*port), KnownReplica { since }));
        group.replicas = known.collect();
    };
    let mut node = Node::leading(&[]);
    let (mut state, mut unjoined) = (State::clone(&node.core.raft().state), settings(2));
    with(&mut state, &[6380]);
    with(&mut unjoined, replicas);
    node.core.known.local.settings = Arc::new(unjoined);
    node.core.known.local.imported_by = 0;
    node.effects.clear();
    let raft = RaftFacts {
        state: Arc::new(state),
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    node.wait(3_000, &[]);
    let commands = node.effects.into_iter().filter_map(|effect| match effect {
        Effect::Propose(Topic::File, commands) => Some(commands),
        _ => None,
    });
    commands.flatten().collect()
}

#[test]
fn a_file_with_nothing_new_is_not_proposed() {
    assert_eq!(proposed(&[]), []);
    assert_eq!(proposed(&[6380]), []);
}

#[test]
fn a_replica_that_only_this_file_names_is_added() {
    let commands = proposed(&[6380, 6381]);
    assert!(
        matches!(&commands[..], [Command::Import(Import { replicas, .. })] if replicas.contains(&at(6381))),
        "{commands:?}"
    );
}
