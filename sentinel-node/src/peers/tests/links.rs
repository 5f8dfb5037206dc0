//! Tests routing between members, and recovery from network and node failures.

use raft_store::transport::{Transport as _, TransportError};
use sentinel_proto::{HostPort, NodeId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::*;

#[tokio::test]
async fn three_nodes_meet_recognise_themselves_and_answer_requests() {
    let (stacks, addresses) = start_cluster().await;
    for (stack, own) in stacks.iter().zip(&addresses) {
        wait_for("own address recognised", || {
            stack.dial_result(own) == Some(DialResult::Myself)
        })
        .await;
        for n in 1..=3u8 {
            if n == stack.n {
                let reply = stack.call(n, b"abc").await;
                assert_eq!(
                    reply,
                    Err(TransportError::Unreachable),
                    "no connection to ourselves"
                );
                continue;
            }
            stack.assert_served_by(n).await;
            let peer = stack.last_connected(n).unwrap();
            assert_eq!(peer.statement.myid, id(n));
            assert_eq!(peer.address, addresses[usize::from(n) - 1]);
            wait_for("each dials each", || {
                stack.dial_result(&addresses[usize::from(n) - 1]) == Some(DialResult::Key(key(n)))
            })
            .await;
        }
        assert_eq!(stack.view.peers.load().len(), 2);
    }
}

#[tokio::test]
async fn two_nodes_that_dial_each_other_have_both_connections_and_lose_each_other_once() {
    let (mut sockets, addresses) = listeners(2).await;
    let one = start(1, settings(1, addresses[0].port), 0, sockets.remove(0));
    let two = start(2, settings(2, addresses[1].port), 0, sockets.remove(0));
    one.dial(&addresses);
    two.dial(&addresses);
    for (stack, other) in [(&one, 2), (&two, 1)] {
        wait_for("both connections", || {
            let routes = stack.peers.shared.routes.load();
            let links = routes.get(&key(other)).cloned().unwrap_or_default();
            links.iter().filter(|l| l.is_responsive()).count() == 2
        })
        .await;
    }
    wait_for("it is told under which address it was dialed", || {
        let events = one.events.borrow();
        events
            .connected
            .iter()
            .any(|peer| peer.dialed_as.as_ref() == Some(&addresses[0]))
    })
    .await;
    drop(two);
    wait_for("lost", || !one.events.borrow().lost.is_empty()).await;
    assert_eq!(one.events.borrow().lost.len(), 1);
    assert_eq!(one.events.borrow().lost[0].0, key(2));
}

#[tokio::test]
async fn removing_a_dial_target_closes_its_connection() {
    let (one, two, addresses) = start_two(0, 0).await;
    two.dial(&[]);
    wait_for("left", || !one.is_connected(2) && !two.is_connected(1)).await;
    two.dial(&addresses[..1]);
    wait_for("and dialed again", || one.is_connected(2) && two.is_connected(1)).await;
}

#[tokio::test]
async fn large_requests_round_trip_and_small_ones_do_not_wait_for_slow_ones() {
    let (stacks, _) = start_cluster().await;
    let slow = stacks[0].call(2, b"wait");
    let large = vec![b'x'; 5_000_000];
    let big = async {
        let transport = stacks[0].peers.transport();
        transport.call(NodeId(2), large.clone(), DEADLINE).await
    };
    let small = async {
        for _ in 0..20 {
            stacks[0].assert_served_by(2).await;
        }
    };
    let (slow, big, ()) = tokio::join!(slow, big, small);
    assert_eq!(slow, Err(TransportError::Timeout));
    assert_eq!(big.map(|b| b.len()), Ok(5_000_001));
}

#[tokio::test]
async fn opinions_reach_every_member_and_only_the_latest_counts() {
    let (stacks, _) = start_cluster().await;
    for down in [false, true] {
        let opinions = [opinion("a", down), opinion("b", false)];
        stacks[0].peers.broadcast(&opinions);
    }
    for stack in &stacks[1..] {
        wait_for("the latest came", || {
            let events = stack.events.borrow();
            events
                .opinions
                .last()
                .is_some_and(|(from, opinions)| *from == NodeId(1) && opinions.len() == 2 && opinions[0].down)
        })
        .await;
    }
}

#[tokio::test]
async fn a_stopped_node_is_marked_down_and_reconnects_after_a_restart() {
    let (mut stacks, addresses) = start_cluster().await;
    drop(stacks.remove(2));
    wait_for("the loss is seen", || !stacks[0].connected_to(3)).await;
    assert_eq!(stacks[0].call(3, b"x").await, Err(TransportError::Unreachable));
    assert!(!stacks[0].peers.is_connected(NodeId(3)));
    wait_for("it is down", || {
        stacks[0].events.borrow().sdown == [(id(3), true)]
    })
    .await;
    let view = stacks[0].view.peers.load_full();
    assert!(view[&NodeId(3)].sdown_since.is_some());

    let listener = rebind(&addresses[2]).await;
    let again = start(3, settings(3, addresses[2].port), 7, listener);
    let members = [(1, &addresses[0]), (2, &addresses[1]), (3, &addresses[2])];
    again.peers.set_allowlist(allowlist(3, &members));
    again.dial(&addresses);
    wait_for("both ways again", || {
        again.connected_to(1) && stacks[0].connected_to(3)
    })
    .await;
    stacks[0].assert_served_by(3).await;
    wait_for("it is up", || stacks[0].events.borrow().sdown.len() == 2).await;
    assert_eq!(stacks[0].events.borrow().sdown[1], (id(3), false));
}

/// Forwards bytes between dialers and an address while it is open; swallows them while it is shut.
struct Proxy {
    address: HostPort,
    open: tokio::sync::watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Proxy {
    async fn start(to: HostPort) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().into();
        let (open, shut) = tokio::sync::watch::channel(true);
        let task = tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let (to, shut) = (to.socket_addr().unwrap(), shut.clone());
                tokio::spawn(async move {
                    let Ok(far) = TcpStream::connect(to).await else {
                        return;
                    };
                    let ((nr, nw), (fr, fw)) = (near.into_split(), far.into_split());
                    tokio::join!(pump(nr, fw, shut.clone()), pump(fr, nw, shut));
                });
            }
        });
        Self { address, open, task }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn pump(
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
    mut open: tokio::sync::watch::Receiver<bool>,
) {
    let mut buf = vec![0; 16 * 1024];
    while let Ok(n) = from.read(&mut buf).await {
        if n == 0 || open.wait_for(|open| *open).await.is_err() || to.write_all(&buf[..n]).await.is_err() {
            return;
        }
    }
}

#[tokio::test]
async fn a_silent_network_is_a_lost_connection_and_heals() {
    let (mut sockets, addresses) = listeners(2).await;
    let proxy = Proxy::start(addresses[1].clone()).await;
    let members = [(1, &addresses[0]), (2, &addresses[1])];
    // Only node 1 dials, by way of the proxy.
    let one = start(1, settings(1, addresses[0].port), 7, sockets.remove(0));
    let two = start(2, settings(2, addresses[1].port), 7, sockets.remove(0));
    one.peers.set_allowlist(allowlist(1, &members));
    two.peers.set_allowlist(allowlist(2, &members));
    one.dial(std::slice::from_ref(&proxy.address));
    wait_for("connected", || one.connected_to(2) && two.connected_to(1)).await;
    // Over the accepted connection.
    two.assert_served_by(1).await;
    proxy.open.send_replace(false);
    wait_for("both notice the silence", || {
        !one.connected_to(2) && !two.connected_to(1)
    })
    .await;
    assert_eq!(one.call(2, b"ab").await, Err(TransportError::Unreachable));
    proxy.open.send_replace(true);
    wait_for("connected again", || one.connected_to(2) && two.connected_to(1)).await;
    one.assert_served_by(2).await;
}

/// Prints what a call costs; fails only when something is badly wrong.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_takes_far_less_than_a_heartbeat() {
    let (stacks, _) = start_cluster().await;
    let clock = SystemClock::start();
    let before = crate::clock::Clock::mono(&clock);
    for _ in 0..2000 {
        assert!(stacks[0].call(2, b"ab").await.is_ok());
    }
    let took = crate::clock::Clock::mono(&clock).ms_since(before);
    println!("2000 calls one after the other: {took} ms");
    assert!(took < 20_000, "{took} ms for 2000 calls");
}
