//! Tests the handshake against peers that violate the protocol.

use sentinel_proto::peer::{PEER_VERSION, PeerBody, PeerFrame, PeerHello};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::super::frame::{Encoded, FrameReader, encode};
use super::super::keys::{Role, transcript};
use super::*;

/// A client that sends raw frames.
struct Raw {
    reader: FrameReader<OwnedReadHalf>,
    write: OwnedWriteHalf,
    /// The hello of the node under test.
    hello: PeerHello,
}

async fn connect(address: &HostPort) -> TcpStream {
    TcpStream::connect(address.socket_addr().unwrap()).await.unwrap()
}

/// Asks for the upgrade; the reply is still to be read.
async fn request_upgrade(address: &HostPort, version: &str, cluster_id: &str) -> TcpStream {
    let mut stream = connect(address).await;
    let request = format!(
        "*4\r\n$8\r\nSENTINEL\r\n$4\r\nPEER\r\n${}\r\n{version}\r\n${}\r\n{cluster_id}\r\n",
        version.len(),
        cluster_id.len()
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

async fn upgraded(address: &HostPort) -> TcpStream {
    let mut stream = request_upgrade(address, &PEER_VERSION.to_string(), "-").await;
    let mut ok = [0; 5];
    stream.read_exact(&mut ok).await.unwrap();
    assert_eq!(&ok, b"+OK\r\n");
    stream
}

/// Everything that comes until the other side closes.
async fn read_to_end(mut stream: TcpStream) -> Vec<u8> {
    let mut all = Vec::new();
    let end = tokio::time::timeout(DEADLINE, stream.read_to_end(&mut all)).await;
    assert!(end.is_ok(), "still open");
    all
}

impl Raw {
    async fn start(address: &HostPort) -> Self {
        let (read, write) = upgraded(address).await.into_split();
        let mut reader = FrameReader::new(read, BytesMut::new());
        let PeerBody::Hello(hello) = reader.next().await.unwrap().body else {
            panic!("no hello")
        };
        reader.set_limit(1 << 20);
        Self { reader, write, hello }
    }

    async fn send(&mut self, body: PeerBody) {
        let Encoded::Whole(bytes) = encode(&PeerFrame { id: 0, body }).unwrap() else {
            panic!("too large")
        };
        // It may be closed already.
        let _ = self.write.write_all(&bytes).await;
    }

    async fn receive(&mut self) -> Option<PeerBody> {
        let next = tokio::time::timeout(DEADLINE, self.reader.next()).await;
        next.expect("neither a frame nor an end")
            .ok()
            .map(|frame| frame.body)
    }

    /// Returns the reason in the `Goodbye`, or an empty string if the connection closes without one.
    async fn goodbye(mut self) -> String {
        while let Some(body) = self.receive().await {
            if let PeerBody::Goodbye(reason) = body {
                return reason;
            }
        }
        String::new()
    }

    /// Sends a hello with the key `claimed`, and a proof signed by `signs` as `role`.
    async fn claim_key(&mut self, claimed: PublicKey, signs: &KeyPair, role: Role) {
        let hello = hello(claimed);
        let signed = transcript(role, &hello, &self.hello).unwrap();
        self.send(PeerBody::Hello(hello)).await;
        self.send(PeerBody::Proof(signs.sign(&signed))).await;
    }

    /// Performs a correct handshake.
    async fn shake_hands(&mut self, n: u8) {
        self.claim_key(key(n), &key_pair(n), Role::Dialer).await;
        self.send(PeerBody::Statement(Box::new(statement(n, 0)))).await;
    }
}

fn hello(key: PublicKey) -> PeerHello {
    PeerHello {
        key,
        nonce: [9; 32],
        announce_host: None,
        announce_port: 26379,
        dialed: None,
        boot: 12345,
    }
}

async fn node() -> (Stack, HostPort) {
    let (mut sockets, mut addresses) = listeners(1).await;
    let address = addresses.remove(0);
    (start(1, settings(1, address.port), 0, sockets.remove(0)), address)
}

#[tokio::test]
async fn hello_proof_and_statement_make_a_connection() {
    let (one, address) = node().await;
    let mut raw = Raw::start(&address).await;
    raw.shake_hands(2).await;
    wait_for("met", || one.last_connected(2).is_some()).await;
    let peer = one.last_connected(2).unwrap();
    assert_eq!((peer.boot, peer.has_secret, peer.dialed), (12345, false, None));
    assert_eq!(peer.address, HostPort::new("127.0.0.1", 26379));
    assert_eq!(peer.local_ip, Some("127.0.0.1".parse().unwrap()));
    assert!(!one.is_connected(2), "no ping was answered");
    let own = raw.hello.key;
    let Some(PeerBody::Proof(proof)) = raw.receive().await else {
        panic!("no proof")
    };
    let signed = transcript(Role::Acceptor, &hello(key(2)), &raw.hello).unwrap();
    assert!(own == key(1) && verify(&own, &signed, &proof));
    assert!(
        matches!(raw.receive().await, Some(PeerBody::Statement(received)) if *received == statement(1, 0))
    );
    while !matches!(raw.receive().await, Some(PeerBody::Ping)) {}
    raw.send(PeerBody::Pong).await;
    wait_for("connected", || one.is_connected(2)).await;
    drop(raw);
    wait_for("lost", || one.events.borrow().lost.len() == 1).await;
}

#[tokio::test]
async fn a_peer_that_cannot_prove_its_key_is_refused() {
    let (one, address) = node().await;
    for (claimed, signs, role) in [
        (key(2), key_pair(3), Role::Dialer),
        (key(2), key_pair(2), Role::Acceptor),
        // The node's own key, unproved, must not be taken for the node itself or a copy.
        (key(1), key_pair(3), Role::Dialer),
        (PublicKey::default(), key_pair(3), Role::Dialer),
    ] {
        let mut raw = Raw::start(&address).await;
        raw.claim_key(claimed, &signs, role).await;
        let reason = raw.goodbye().await;
        assert!(reason.contains("could not prove its key"), "{reason}");
    }
    // Reflect the node's own hello and proof.
    let mut raw = Raw::start(&address).await;
    raw.send(PeerBody::Hello(raw.hello.clone())).await;
    let Some(PeerBody::Proof(proof)) = raw.receive().await else {
        panic!("no proof")
    };
    raw.send(PeerBody::Proof(proof)).await;
    assert!(raw.goodbye().await.contains("could not prove its key"));
    let events = one.events.borrow();
    assert!(events.connected.is_empty() && events.copied.is_empty());
}

#[tokio::test]
async fn a_replayed_handshake_is_refused() {
    let (one, address) = node().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let recorder = HostPort::from(listener.local_addr().unwrap());
    let target = address.clone();
    let record = tokio::spawn(async move {
        let (near, _) = listener.accept().await.unwrap();
        let (mut near_read, mut near_write) = near.into_split();
        let (mut far_read, mut far_write) = connect(&target).await.into_split();
        let back = tokio::spawn(async move { tokio::io::copy(&mut far_read, &mut near_write).await });
        let (mut all, mut buf) = (Vec::new(), vec![0; 4096]);
        while let Ok(count @ 1..) = near_read.read(&mut buf).await {
            all.extend_from_slice(&buf[..count]);
            if far_write.write_all(&buf[..count]).await.is_err() {
                break;
            }
        }
        back.abort();
        all
    });
    let (mut sockets, addresses) = listeners(1).await;
    let two = start(2, settings(2, addresses[0].port), 0, sockets.remove(0));
    two.dial(std::slice::from_ref(&recorder));
    wait_for("met by way of the recorder", || one.is_connected(2)).await;
    drop(two);
    wait_for("lost", || one.events.borrow().lost.len() == 1).await;
    let recorded = record.await.unwrap();
    let mut stream = connect(&address).await;
    stream.write_all(&recorded).await.unwrap();
    let answer = read_to_end(stream).await;
    assert!(!answer.is_empty());
    assert_eq!(one.events.borrow().connected.len(), 1);
}

#[tokio::test]
async fn frames_out_of_order_are_refused() {
    let (one, address) = node().await;
    one.peers.set_allowlist(allowlist(1, &[(2, &address)]));
    let early = || PeerBody::Opinions(vec![opinion("m", true)]);
    for first in [
        early(),
        PeerBody::Proof(vec![0; 64]),
        PeerBody::Raft(vec![1]),
        PeerBody::Ping,
    ] {
        let mut raw = Raw::start(&address).await;
        raw.send(first).await;
        assert!(raw.goodbye().await.contains("first frame was not a hello"));
    }
    for second in [early(), PeerBody::Statement(Box::new(statement(2, 7)))] {
        let mut raw = Raw::start(&address).await;
        raw.send(PeerBody::Hello(hello(key(2)))).await;
        raw.send(second).await;
        assert!(raw.goodbye().await.contains("second frame was not a proof"));
    }
    for third in [early(), PeerBody::Raft(vec![1])] {
        let mut raw = Raw::start(&address).await;
        raw.claim_key(key(2), &key_pair(2), Role::Dialer).await;
        raw.send(third).await;
        assert!(raw.goodbye().await.contains("third frame was not a statement"));
    }
    let events = one.events.borrow();
    assert!(events.connected.is_empty() && events.opinions.is_empty());
}

#[tokio::test]
async fn a_peer_before_the_previous_release_is_refused_with_the_remedy() {
    let (one, address) = node().await;
    let mut raw = Raw::start(&address).await;
    raw.claim_key(key(2), &key_pair(2), Role::Dialer).await;
    let old = Statement {
        version: sentinel_proto::peer::OLDEST_LOG_VERSION - 1,
        ..statement(2, 7)
    };
    raw.send(PeerBody::Statement(Box::new(old))).await;
    assert!(raw.goodbye().await.contains("upgrade through 0.6.0"));
    assert!(one.events.borrow().connected.is_empty());
}

#[tokio::test]
async fn garbage_and_silence_close_that_connection_only() {
    let (stacks, addresses) = start_cluster().await;
    for garbage in [
        &b"\xff\xff\xff\xff"[..],
        // Larger than the limit for a hello.
        b"\x00\x00\x20\x00",
        b"\x00\x00\x00\x05hello",
        b"\x00\x00\x00\x00",
        b"\x80\x00\xff\xff",
        b"",
    ] {
        let mut stream = upgraded(&addresses[0]).await;
        stream.write_all(garbage).await.unwrap();
        // Returns when the node closes the connection, after an error or a timeout.
        read_to_end(stream).await;
    }
    stacks[1].assert_served_by(1).await;
}

#[tokio::test]
async fn a_wrong_version_or_malformed_cluster_id_is_refused() {
    let (_one, address) = node().await;
    let text = read_to_end(request_upgrade(&address, "999", "-").await).await;
    let text = String::from_utf8_lossy(&text);
    assert!(
        text.starts_with("-ERR sentinels of this build speak version 2"),
        "{text}"
    );
    for cluster_id in ["x", "00000000000000", "000000000000000g", "+000000000000007"] {
        let text = read_to_end(request_upgrade(&address, &PEER_VERSION.to_string(), cluster_id).await).await;
        assert!(
            String::from_utf8_lossy(&text).starts_with("-ERR the cluster ID"),
            "{cluster_id}"
        );
    }
    upgraded(&address).await;
}

#[tokio::test]
async fn peers_wait_until_a_node_has_a_statement() {
    let (mut sockets, addresses) = listeners(2).await;
    let silent = start_without_listener(1, settings(1, addresses[0].port));
    let accept_task = tokio::spawn(serve_client_port(sockets.remove(0), silent.peers.clone()));
    let silent = replace_accept_task(silent, accept_task);
    let two = start(2, settings(2, addresses[1].port), 0, sockets.remove(0));
    two.dial(&addresses[..1]);
    // Both sides have the same timeout, so either may give up first.
    wait_for("told so", || {
        let problem = two.dial_error(&addresses[0]);
        problem.contains("no statement in time") || problem.contains("still starting")
    })
    .await;
    silent.peers.set_statement(Arc::new(statement(1, 0)));
    wait_for("now it speaks", || two.is_connected(1) && silent.is_connected(2)).await;
}

#[tokio::test]
async fn the_same_id_under_another_key_is_refused_with_a_remedy() {
    let (mut sockets, addresses) = listeners(2).await;
    let one = start(1, settings(1, addresses[0].port), 0, sockets.remove(0));
    let two = start(2, settings(2, addresses[1].port), 0, sockets.remove(0));
    let mut same = statement(2, 0);
    same.myid = id(1);
    two.peers.set_statement(Arc::new(same.clone()));
    for (stack, address) in [(&one, &addresses[1]), (&two, &addresses[0])] {
        stack.dial(std::slice::from_ref(address));
        wait_for("refused with the remedy", || {
            let problem = stack.dial_error(address);
            problem.contains("has the same id") && problem.contains("remove the 'sentinel myid' line")
        })
        .await;
    }
    assert!(one.events.borrow().connected.is_empty());
    // A conflict that arises after the handshake is refused too.
    two.peers.set_statement(Arc::new(statement(2, 0)));
    wait_for("another id is welcome", || one.is_connected(2)).await;
    two.peers.set_statement(Arc::new(same));
    wait_for("until it is ours again", || {
        let events = one.events.borrow();
        events
            .lost
            .first()
            .is_some_and(|(_, why)| why.contains("has the same id"))
    })
    .await;
}

#[tokio::test]
async fn a_copied_data_directory_is_seen_on_both_sides() {
    let (mut sockets, addresses) = listeners(2).await;
    let one = start(1, settings(1, addresses[0].port), 0, sockets.remove(0));
    let twin = start(1, settings(1, addresses[1].port), 0, sockets.remove(0));
    one.dial(&addresses);
    wait_for("both know", || {
        !one.events.borrow().copied.is_empty() && !twin.events.borrow().copied.is_empty()
    })
    .await;
    assert_eq!(one.events.borrow().copied[0], addresses[1]);
    assert_eq!(twin.events.borrow().copied[0], addresses[0]);
    wait_for("the remedy is told", || {
        one.dial_error(&addresses[1]).contains("data directory is a copy")
    })
    .await;
    wait_for("and ourselves are no copy", || {
        one.dial_result(&addresses[0]) == Some(DialResult::Myself)
    })
    .await;
    assert!(one.events.borrow().connected.is_empty() && twin.events.borrow().connected.is_empty());
}

#[tokio::test]
async fn a_second_process_with_the_same_key_does_not_evict_the_first() {
    let (mut sockets, addresses) = listeners(3).await;
    let one = start(1, settings(1, addresses[0].port), 0, sockets.remove(0));
    let two = start(2, settings(2, addresses[1].port), 0, sockets.remove(0));
    two.dial(&addresses[..1]);
    wait_for("the first one", || one.is_connected(2)).await;
    let copy = start(2, settings(2, addresses[2].port), 0, sockets.remove(0));
    copy.dial(&addresses[..1]);
    wait_for("the second one is refused", || {
        copy.dial_error(&addresses[0]).contains("is in use at")
    })
    .await;
    assert!(one.is_connected(2) && one.events.borrow().lost.is_empty());
}

/// Opens handshakes and leaves them half open, as fast as it can.
async fn flood(address: HostPort) {
    let mut open = Vec::new();
    loop {
        if let Ok(mut stream) = TcpStream::connect(address.socket_addr().unwrap()).await {
            let request =
                format!("*4\r\n$8\r\nSENTINEL\r\n$4\r\nPEER\r\n$1\r\n{PEER_VERSION}\r\n$1\r\n-\r\n");
            let _ = stream.write_all(request.as_bytes()).await;
            open.push(stream);
        }
        if open.len() > 300 {
            open.drain(..100);
        }
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_half_open_handshakes_keeps_nobody_out() {
    let (one, address) = node().await;
    let attack = tokio::spawn(flood(address.clone()));
    let (mut sockets, addresses) = listeners(1).await;
    for again in 0..5 {
        let two = start(2, settings(2, addresses[0].port), 0, sockets.remove(0));
        two.dial(std::slice::from_ref(&address));
        wait_for("it gets in", || one.is_connected(2) && two.is_connected(1)).await;
        drop(two);
        wait_for("lost again", || one.events.borrow().lost.len() == again + 1).await;
        sockets.push(rebind(&addresses[0]).await);
    }
    attack.abort();
}

#[tokio::test]
async fn unknown_keys_are_evicted_and_cannot_lock_out_a_member() {
    let (mut sockets, mut addresses) = listeners(2).await;
    let address = addresses.remove(0);
    let mut patient = settings(1, address.port);
    patient.timing.lost_after = DEADLINE * 2;
    let one = start(1, patient, 7, sockets.remove(0));
    let mut invented = Vec::new();
    for n in 10..110 {
        let mut raw = Raw::start(&address).await;
        raw.shake_hands(n).await;
        invented.push(raw);
        wait_for("met", || one.last_connected(n).is_some()).await;
    }
    wait_for("the first ones had to go", || {
        one.events.borrow().lost.len() == 100 - 64
    })
    .await;
    one.peers
        .set_allowlist(allowlist(1, &[(1, &address), (2, &addresses[0])]));
    let two = start(2, settings(2, addresses[0].port), 7, sockets.remove(0));
    two.dial(std::slice::from_ref(&address));
    wait_for("the member gets in", || one.connected_to(2)).await;
    assert!(one.events.borrow().lost.iter().all(|(by, _)| *by != key(2)));
}
