//! Tests the repair of replicas that refuse to be reconfigured.

use super::*;

#[test]
fn a_refused_command_is_retried_with_backoff() {
    let mut world = World::new();
    let server = world.servers.get_mut(&at(6381)).unwrap();
    (server.follows, server.refuses) = (Some(at(6380)), Some("NOPERM no permissions"));
    world.run(120_000);
    let asked = world.transcript.matches("+fix-slave-config").count();
    assert!((4..=8).contains(&asked), "{}", world.transcript);
}
