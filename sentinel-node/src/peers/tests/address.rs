//! Tests how a peer is reached after it moves, or when it announces an address that does not work.

use super::*;

#[tokio::test]
async fn a_member_at_a_new_address_is_reached_before_anything_is_committed() {
    let (mut sockets, addresses) = listeners(3).await;
    let members = [(1, &addresses[0]), (2, &addresses[1])];
    let one = start(1, settings(1, addresses[0].port), 7, sockets.remove(0));
    // Node 2 was committed at addresses[1] and starts at addresses[2].
    let two = start(2, settings(2, addresses[2].port), 7, sockets.remove(1));
    one.peers.set_allowlist(allowlist(1, &members));
    two.peers.set_allowlist(allowlist(2, &members));
    one.dial(&addresses[1..2]);
    two.dial(&addresses[..1]);
    wait_for("the moved node reaches the other", || two.connected_to(1)).await;
    // Node 1 must have the new address in its peer view and in its latest connection event.
    wait_for("its new address is told and shown", || {
        let peers = one.view.peers.load();
        let in_view = peers
            .get(&NodeId(2))
            .is_some_and(|p| p.address == addresses[2] && p.connected);
        in_view
            && one
                .last_connected(2)
                .is_some_and(|peer| peer.address == addresses[2])
    })
    .await;
    one.assert_served_by(2).await;
}

#[tokio::test]
async fn a_member_that_announces_an_unreachable_address_stays_connected() {
    let (mut sockets, addresses) = listeners(2).await;
    let members = [(1, &addresses[0]), (2, &addresses[1])];
    let nowhere = HostPort::new("no-such-host.invalid", addresses[1].port);
    let one = start(1, settings(1, addresses[0].port), 7, sockets.remove(0));
    let mut unreachable = settings(2, addresses[1].port);
    unreachable.announce_host = Some(nowhere.host.to_string());
    let two = start(2, unreachable, 7, sockets.remove(0));
    for stack in [&one, &two] {
        stack.peers.set_allowlist(allowlist(stack.n, &members));
    }
    one.dial(&[addresses[1].clone(), nowhere.clone()]);
    two.dial(&addresses[..1]);
    for again in [false, true] {
        wait_for("reached where it was dialed", || {
            let dialed = one
                .peers
                .shared
                .routes
                .load()
                .get(&key(2))
                .map(|links| links[0].via.dialed().cloned());
            one.connected_to(2) && dialed == Some(Some(addresses[1].clone()))
        })
        .await;
        assert_eq!(one.view.peers.load()[&NodeId(2)].address, nowhere);
        assert_eq!(one.last_connected(2).unwrap().address, nowhere);
        if !again {
            one.peers.close(key(2), "by the test");
            wait_for("that ended", || one.events.borrow().lost.len() == 1).await;
        }
    }
    one.assert_served_by(2).await;
    wait_for("the other address failed", || {
        matches!(one.dial_result(&nowhere), Some(DialResult::Failed(_)))
    })
    .await;
}

#[tokio::test]
async fn connected_peers_learn_a_new_announced_address() {
    let (stacks, addresses) = start_cluster().await;
    let parameters = crate::config::Parameters {
        announce_ip: Some("127.0.0.9".to_owned()),
        ..Default::default()
    };
    let in_view = |stack: &Stack| stack.view.peers.load()[&NodeId(2)].address.clone();
    let in_event = |stack: &Stack| stack.last_connected(2).map(|peer| peer.address);
    stacks[1].peers.reconfigure(&parameters);
    let announced = HostPort::new("127.0.0.9", addresses[1].port);
    for stack in [&stacks[0], &stacks[2]] {
        wait_for("the announced address", || {
            in_view(stack) == announced && in_event(stack).as_ref() == Some(&announced)
        })
        .await;
    }
    stacks[1].peers.reconfigure(&Default::default());
    for stack in [&stacks[0], &stacks[2]] {
        wait_for("the address that works", || {
            in_view(stack) == addresses[1] && in_event(stack).as_ref() == Some(&addresses[1])
        })
        .await;
        assert!(stack.connected_to(2));
    }
}

#[tokio::test]
async fn our_own_address_is_reported_once_and_not_redialed() {
    let (mut sockets, addresses) = listeners(2).await;
    let one = start(1, settings(1, addresses[0].port), 0, sockets.remove(0));
    let two = start(2, settings(2, addresses[1].port), 0, sockets.remove(0));
    one.dial(&addresses);
    wait_for("recognised", || {
        one.dial_result(&addresses[0]) == Some(DialResult::Myself)
    })
    .await;
    wait_for("the other one, too", || {
        one.dial_result(&addresses[1]) == Some(DialResult::Key(key(2)))
    })
    .await;
    // A changed set of targets is no reason to dial ourselves again.
    one.dial(&addresses[..1]);
    wait_for("only ourselves are left", || {
        !one.is_connected(2) && !two.is_connected(1)
    })
    .await;
    assert_eq!(one.events.borrow().dial_result_count, 2);
    // The result is reported again when the address returns to the targets.
    one.events.send_modify(|events| events.dial_results.clear());
    let mut is_target = true;
    wait_for("told again", || {
        is_target = !is_target;
        one.dial(if is_target { &addresses[..1] } else { &[] });
        one.dial_result(&addresses[0]) == Some(DialResult::Myself)
    })
    .await;
    assert!(
        one.events
            .borrow()
            .connected
            .iter()
            .all(|peer| peer.key == key(2))
    );
    assert!(one.events.borrow().copied.is_empty());
}
