//! Tests the allowlist, the delivery of statements (peers' descriptions of themselves), and join requests.

use raft_store::transport::TransportError;
use sentinel_proto::KeyHash;
use sentinel_proto::peer::JoinRefusal;

use super::*;

/// Two connected nodes. The second always allows the first, and the first allows the second if `one_knows_two`.
async fn pair_of(cluster_ids: (u64, u64), one_knows_two: bool) -> (Stack, Stack) {
    let (one, two, addresses) = start_two(cluster_ids.0, cluster_ids.1).await;
    let both = [(1, &addresses[0]), (2, &addresses[1])];
    let of_one = if one_knows_two { &both[..] } else { &both[..1] };
    one.peers.set_allowlist(allowlist(1, of_one));
    two.peers.set_allowlist(allowlist(2, &both));
    (one, two)
}

/// Waits until a new statement arrives, which implies that all earlier messages have.
async fn statement_arrives(from: &Stack, to: &Stack, cluster_id: u64, rank: u64) {
    let mut new = statement(from.n, cluster_id);
    new.rank = rank;
    from.peers.set_statement(Arc::new(new.clone()));
    wait_for("the statement is there", || {
        let events = to.events.borrow();
        events
            .statements
            .iter()
            .any(|(by, received)| *by == key(from.n) && **received == new)
    })
    .await;
}

#[tokio::test]
async fn opinions_and_raft_requests_from_unlisted_peers_are_dropped() {
    let (one, two) = pair_of((7, 7), false).await;
    assert_eq!(two.call(1, b"ab").await, Err(TransportError::Unreachable));
    two.peers.broadcast(&[opinion("m", true)]);
    statement_arrives(&two, &one, 7, 99).await;
    assert!(one.events.borrow().opinions.is_empty());
    assert!(one.view.peers.load().is_empty());

    // Once the peer is listed in `extra`, its messages are delivered under that Raft ID.
    let mut trusting = Allowlist::clone(&allowlist(1, &[]));
    trusting.extra.insert(key(2), NodeId(5));
    one.peers.set_allowlist(Arc::new(trusting));
    assert_eq!(two.call(1, b"ab").await.as_deref(), Ok(&b"5ba"[..]));
    two.peers.broadcast(&[opinion("m", true)]);
    wait_for("the opinion came", || !one.events.borrow().opinions.is_empty()).await;
    assert_eq!(one.events.borrow().opinions[0].0, NodeId(5));
    assert_eq!(
        one.call(5, b"ab").await.as_deref(),
        Ok(&b"1ba"[..]),
        "and the other way"
    );
    assert!(one.view.peers.load().is_empty(), "no member yet");
}

#[tokio::test]
async fn a_member_that_claims_another_cluster_is_ignored() {
    let (one, two) = pair_of((7, 8), true).await;
    assert_eq!(two.call(1, b"ab").await, Err(TransportError::Unreachable));
    two.peers.broadcast(&[opinion("m", true)]);
    statement_arrives(&two, &one, 8, 99).await;
    assert!(one.events.borrow().opinions.is_empty());
    statement_arrives(&two, &one, 7, 99).await;
    two.assert_served_by(1).await;
    statement_arrives(&two, &one, 0, 99).await;
    assert_eq!(
        two.call(1, b"ab").await,
        Err(TransportError::Unreachable),
        "it left"
    );
}

#[tokio::test]
async fn statements_are_coalesced_and_the_last_always_arrives() {
    let (one, two, _) = start_two(0, 0).await;
    for rank in 1..=300 {
        let mut new = statement(2, 0);
        new.rank = rank;
        two.peers.set_statement(Arc::new(new));
    }
    wait_for("the last one", || {
        let events = one.events.borrow();
        events
            .statements
            .last()
            .is_some_and(|(_, received)| received.rank == 300)
    })
    .await;
    assert!(one.is_connected(2), "and that was not too much");
    assert!(one.events.borrow().statements.len() < 100);
}

#[tokio::test]
async fn a_large_statement_arrives_during_and_after_the_handshake() {
    let (mut sockets, addresses) = listeners(2).await;
    let large = |rank: u64| {
        let mut large = statement(2, 0);
        let key = |n: u32| KeyHash(u128::from(n).to_be_bytes());
        large.expected_keys = Some((0..20_000).map(key).collect());
        large.rank = rank;
        Arc::new(large)
    };
    let one = start(1, settings(1, addresses[0].port), 0, sockets.remove(0));
    let two = start(2, settings(2, addresses[1].port), 0, sockets.remove(0));
    two.peers.set_statement(large(1));
    two.dial(&addresses[..1]);
    wait_for("at first", || {
        one.last_connected(2)
            .is_some_and(|peer| peer.statement == large(1))
    })
    .await;
    two.peers.set_statement(large(2));
    wait_for("and later", || {
        one.events
            .borrow()
            .statements
            .last()
            .is_some_and(|(_, received)| *received == large(2))
    })
    .await;
}

#[tokio::test]
async fn a_join_request_and_its_answer_are_delivered() {
    let (one, two, _) = start_two(7, 0).await;
    two.peers.ask_join(key(1), 7);
    wait_for("asked", || one.events.borrow().join_requests == [(key(2), 7)]).await;
    let answer = JoinAnswer::Refused(JoinRefusal::NothingInCommon);
    one.peers.answer_join(key(2), 7, answer.clone());
    wait_for("answered", || {
        two.events.borrow().join_answers == [(key(1), 7, answer.clone())]
    })
    .await;
    two.peers.ask_join(key(9), 7); // No such peer.
}

#[tokio::test]
async fn a_closed_connection_says_why_and_is_made_again() {
    let (one, two, _) = start_two(0, 0).await;
    one.peers.close(key(2), "because of this");
    wait_for("closed with the reason", || {
        let events = two.events.borrow();
        let lost = events.lost.first();
        lost.is_some_and(|(by, why)| *by == key(1) && why.contains("because of this"))
    })
    .await;
    wait_for("and made again", || one.is_connected(2) && two.is_connected(1)).await;
    two.peers.close_all("all of them");
    wait_for("both lost it", || {
        one.events.borrow().lost.len() == 2 && two.events.borrow().lost.len() == 2
    })
    .await;
    wait_for("and met again", || one.is_connected(2) && two.is_connected(1)).await;
}

#[tokio::test]
async fn join_requests_are_rate_limited_without_disconnecting() {
    let (one, two, _) = start_two(7, 0).await;
    let started = two.peers.shared.clock.mono();
    while one.events.borrow().join_requests.len() < 25 {
        two.peers.ask_join(key(1), 7);
        tokio::task::yield_now().await;
        assert!(two.peers.shared.clock.mono().ms_since(started) < 10_000);
    }
    let took = two.peers.shared.clock.mono().ms_since(started);
    let asked = one.events.borrow().join_requests.len() as u64;
    assert!(asked <= 20 + 1 + took / 100, "{asked} in {took} ms");
    // The rate limit does not drop its statements.
    statement_arrives(&two, &one, 0, 5).await;
    assert!(one.is_connected(2) && one.events.borrow().lost.is_empty());
}

#[tokio::test]
async fn a_member_that_never_connected_has_its_committed_address() {
    let (mut sockets, addresses) = listeners(2).await;
    let one = start(1, settings(1, addresses[0].port), 7, sockets.remove(0));
    one.peers
        .set_allowlist(allowlist(1, &[(1, &addresses[0]), (2, &addresses[1])]));
    wait_for("shown", || one.view.peers.load().contains_key(&NodeId(2))).await;
    let peer = one.view.peers.load()[&NodeId(2)].clone();
    assert_eq!((&peer.address, peer.connected), (&addresses[1], false));
    wait_for("down after a while", || {
        one.events.borrow().sdown == [(id(2), true)]
    })
    .await;
    one.peers.set_allowlist(allowlist(1, &[(1, &addresses[0])]));
    wait_for("gone", || one.view.peers.load().is_empty()).await;
}
