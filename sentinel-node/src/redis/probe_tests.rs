use std::future::poll_fn;

use sentinel_proto::info::ReportedRole;
use sentinel_proto::role::RoleReport;
use tokio::sync::mpsc;

use super::super::fake::{FakeServer, Peer, Reports, in_time, pushed};
use super::super::hello::HelloEvent;
use super::super::link::Deliver;
use super::*;

const SUBSCRIBED: &str = ">3\r\n$9\r\nsubscribe\r\n$18\r\n__sentinel__:hello\r\n:1\r\n";
const RESP3: &str = "%2\r\n$6\r\nserver\r\n$5\r\nredis\r\n$5\r\nproto\r\n:3\r\n";
const ROLE: &str = "*3\r\n$6\r\nmaster\r\n:7\r\n*0\r\n";

/// A probe that is driven as a monitor would drive it, and its fake server.
struct World {
    fake: FakeServer,
    requests: mpsc::Sender<ProbeRequest>,
    settings: Arc<ArcSwap<LinkSettings>>,
    reception: SharedReception,
    reports: Reports,
    generation: u64,
}

async fn run(mut probe: Probe, mut requests: mpsc::Receiver<ProbeRequest>, deliver: Deliver) {
    loop {
        tokio::select! {
            input = poll_fn(|cx| probe.poll(cx)) => deliver(input).await,
            request = requests.recv() => match request {
                Some(request) => probe.request(request),
                None => return,
            }
        }
    }
}

impl World {
    async fn new() -> Self {
        Self::with(RETRY_DELAYS).await
    }

    async fn with(waits: RetryDelays) -> Self {
        let fake = FakeServer::start().await;
        let settings = Arc::new(ArcSwap::from_pointee(fake.settings()));
        let (ports, reports) = Reports::new();
        let reception = SharedReception::default();
        let (requests, asked) = mpsc::channel(8);
        let mut probe = Probe::new(Arc::clone(&settings), ports.hellos, reception.clone());
        probe.retry_delays = Box::leak(Box::new(waits));
        tokio::spawn(run(probe, asked, ports.deliver));
        Self {
            fake,
            requests,
            settings,
            reception,
            reports,
            generation: 0,
        }
    }

    async fn request(&self, request: ProbeRequest) {
        self.requests.send(request).await.unwrap();
    }

    async fn ask_to_connect(&mut self) {
        self.generation += 1;
        self.request(ProbeRequest::Connect {
            generation: self.generation,
            timeout_ms: 10_000,
        })
        .await;
    }

    async fn connect(&mut self) -> Peer {
        self.ask_to_connect().await;
        let peer = self.fake.accept_named("probe").await;
        assert!(
            matches!(self.reports.input().await, MonitorInput::LinkUp { generation } if
            generation == self.generation)
        );
        peer
    }

    async fn ask_probe(&self, with_role: bool) {
        let generation = self.generation;
        self.request(ProbeRequest::Probe {
            generation,
            with_role,
        })
        .await;
    }

    /// The PING and ROLE replies of the next probe.
    async fn probed(&mut self) -> (PingAnswer, RoleAnswer) {
        match self.reports.input().await {
            MonitorInput::Probed {
                generation,
                ping,
                role,
            } => {
                assert_eq!(generation, self.generation);
                (ping, role)
            }
            other => panic!("{other:?}"),
        }
    }

    /// Runs one probe, to which the server replies with `answer`.
    async fn probe(&mut self, peer: &mut Peer, answer: &str) -> PingAnswer {
        self.ask_probe(false).await;
        peer.expect(&["PING"]).await;
        peer.send(answer).await;
        self.probed().await.0
    }

    async fn failed(&mut self) -> LinkFailure {
        match self.reports.input().await {
            MonitorInput::LinkFailed { generation, failure } => {
                assert_eq!(generation, self.generation);
                failure
            }
            other => panic!("{other:?}"),
        }
    }

    async fn until(&mut self, reception: Reception) {
        in_time(async {
            while self.reception.get() != reception {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }

    /// Asserts that the server receives nothing but probes.
    async fn assert_only_probes(&mut self, peer: &mut Peer) {
        for _ in 0..2 {
            assert_eq!(self.probe(peer, "+PONG\r\n").await, Ok("PONG".into()));
        }
    }

    /// Opens a connection that is subscribed to hellos.
    async fn connect_subscribed(&mut self) -> Peer {
        let mut peer = self.connect().await;
        self.probe(&mut peer, "+PONG\r\n").await.unwrap();
        peer.expect(&["HELLO", "3"]).await;
        peer.send(RESP3).await;
        peer.expect(&["SUBSCRIBE", HELLO_CHANNEL]).await;
        peer.send(SUBSCRIBED).await;
        self.until(Reception::Pushed).await;
        peer
    }
}

#[tokio::test]
async fn info_a_probe_and_a_hello_are_pipelined_on_one_connection() {
    let mut world = World::new().await;
    let mut peer = world.connect_subscribed().await;
    world.request(ProbeRequest::Info { full: true }).await;
    world.ask_probe(true).await;
    world.request(ProbeRequest::Publish(Arc::from("2,a"))).await;
    peer.expect(&["INFO"]).await;
    peer.expect(&["PING"]).await;
    peer.expect(&["ROLE"]).await;
    peer.expect(&["PUBLISH", HELLO_CHANNEL, "2,a"]).await;
    let info = format!("role:master\r\nx:{}\r\n", "y".repeat(100_000));
    peer.send(&format!("={}\r\ntxt:{info}\r\n", info.len() + 4)).await;
    match world.reports.input().await {
        MonitorInput::FullInfo(report) => assert_eq!(report.role, Some(ReportedRole::Master)),
        other => panic!("{other:?}"),
    }
    peer.send(&format!("+PONG\r\n{ROLE}")).await;
    peer.send("-NOPERM no channel\r\n").await;
    assert_eq!(world.probed().await.0, Ok("PONG".into()));
    match world.reports.hello_event().await {
        HelloEvent::Published { result, .. } => {
            assert_eq!(result, PublishResult::Refused("NOPERM no channel".to_owned()));
        }
        other => panic!("{other:?}"),
    }
    world.request(ProbeRequest::Info { full: false }).await;
    peer.expect(&["INFO", "replication"]).await;
}

#[tokio::test]
async fn interleaved_hellos_are_not_taken_for_replies() {
    let mut world = World::new().await;
    let mut peer = world.connect_subscribed().await;
    peer.send(&pushed("a")).await;
    assert_eq!(
        world.reports.hello_event().await,
        HelloEvent::Received(crate::redis::hello::ReceivedHello {
            master: crate::redis::fake::master(),
            server: world.fake.address(),
            payload: "a".to_owned(),
        })
    );
    world.ask_probe(true).await;
    peer.expect(&["PING"]).await;
    peer.expect(&["ROLE"]).await;
    // A push is never a reply, even if it looks like the confirmation of SUBSCRIBE.
    peer.send(&(pushed("b") + SUBSCRIBED)).await;
    peer.send(&("+PONG\r\n".to_owned() + &pushed("c") + ROLE + &pushed("d")))
        .await;
    let (ping, role) = world.probed().await;
    assert_eq!(ping, Ok("PONG".into()));
    assert!(matches!(
        role,
        RoleAnswer::Role(RoleReport::Master { offset: 7, .. })
    ));
    for text in ["b", "c", "d"] {
        assert_eq!(world.reports.hello_payload().await, text);
    }
    // Only pushes: the probe stays unanswered.
    world.ask_probe(false).await;
    peer.expect(&["PING"]).await;
    peer.send(&(pushed("+PONG") + ">1\r\n+PONG\r\n")).await;
    assert_eq!(world.reports.hello_payload().await, "+PONG");
    assert!(world.reports.inputs.is_empty());
    peer.send("-LOADING Redis is loading\r\n").await;
    assert_eq!(world.probed().await.0, Err("LOADING Redis is loading".to_owned()));
}

#[tokio::test]
async fn a_probe_waits_for_the_answer_to_role_and_errors_are_handed_on() {
    let mut world = World::new().await;
    let mut peer = world.connect().await;
    for (ping, role, expected) in [
        ("+PONG\r\n", "-NOPERM no\r\n", RoleAnswer::Refused),
        (
            "$4\r\nPONG\r\n",
            "-ERR unknown command 'ROLE'\r\n",
            RoleAnswer::Refused,
        ),
        ("-MISCONF disk\r\n", "-LOADING x\r\n", RoleAnswer::Unusable),
        ("-BUSY script\r\n", "+OK\r\n", RoleAnswer::Unusable),
        ("-MASTERDOWN link\r\n", "*0\r\n", RoleAnswer::Unusable),
    ] {
        world.ask_probe(true).await;
        peer.expect(&["PING"]).await;
        peer.expect(&["ROLE"]).await;
        peer.send(ping).await;
        peer.send(role).await;
        let answered = world.probed().await;
        assert_eq!(answered.1, expected, "{role}");
        match ping.strip_prefix('-') {
            Some(error) => assert_eq!(answered.0, Err(error.trim_end().to_owned())),
            None => assert_eq!(answered.0, Ok("PONG".into())),
        }
        // HELLO follows the first probe, and this server does not support it.
        if ping == "+PONG\r\n" {
            peer.expect(&["HELLO", "3"]).await;
            peer.send("-ERR unknown command 'HELLO'\r\n").await;
        }
    }
}

#[tokio::test]
async fn a_server_without_resp3_is_remembered_until_the_settings_change() {
    for refusal in [
        "-ERR unknown command `HELLO`, with args beginning with: `3`\r\n",
        "-NOPERM this user has no permissions to run the 'hello' command\r\n",
        "-NOPROTO unsupported protocol version\r\n",
        "+OK\r\n",
    ] {
        let mut world = World::new().await;
        let mut peer = world.connect().await;
        world.probe(&mut peer, "+PONG\r\n").await.unwrap();
        peer.expect(&["HELLO", "3"]).await;
        peer.send(refusal).await;
        world.until(Reception::NoResp3).await;
        world.assert_only_probes(&mut peer).await;
        drop(peer);
        assert_eq!(world.failed().await, LinkFailure::Closed);
        world.until(Reception::Unknown).await;
        let mut peer = world.connect().await;
        world.until(Reception::NoResp3).await;
        world.assert_only_probes(&mut peer).await;

        let mut settings = world.fake.settings();
        settings.renamed.insert("HELLO".to_owned(), "hi".to_owned());
        world.settings.store(Arc::new(settings));
        world.probe(&mut peer, "+PONG\r\n").await.unwrap();
        peer.expect(&["hi", "3"]).await;
        peer.send(refusal).await;
        world.assert_only_probes(&mut peer).await;

        world.settings.store(Arc::new(world.fake.settings()));
        let mut peer = world.connect().await;
        world.probe(&mut peer, "+PONG\r\n").await.unwrap();
        peer.expect(&["HELLO", "3"]).await;
    }
}

#[tokio::test]
async fn where_the_subscription_is_refused_the_connection_goes_back_to_resp2() {
    let mut world = World::new().await;
    let mut peer = world.connect().await;
    world.probe(&mut peer, "+PONG\r\n").await.unwrap();
    peer.expect(&["HELLO", "3"]).await;
    peer.send(RESP3).await;
    peer.expect(&["SUBSCRIBE", HELLO_CHANNEL]).await;
    peer.send("-NOPERM No permissions to access a channel\r\n").await;
    peer.expect(&["HELLO", "2"]).await;
    // The reply to HELLO 2 must not be taken for the next probe's.
    world.ask_probe(false).await;
    peer.expect(&["PING"]).await;
    peer.send("*2\r\n$5\r\nproto\r\n:2\r\n+PONG\r\n").await;
    assert_eq!(world.probed().await.0, Ok("PONG".into()));
    world.until(Reception::NoSubscription).await;
    world.assert_only_probes(&mut peer).await;
}

#[tokio::test]
async fn a_refused_hello_is_retried_on_the_same_connection() {
    let short = Duration::from_millis(20);
    for (refusal, expected) in [
        ("-BUSY x\r\n", Reception::Unknown),
        ("-ERR x\r\n", Reception::NoResp3),
    ] {
        let mut world = World::with(RetryDelays {
            refused: short,
            unanswered: short,
            busy: short,
        })
        .await;
        let mut peer = world.connect().await;
        world.probe(&mut peer, "+PONG\r\n").await.unwrap();
        peer.expect(&["HELLO", "3"]).await;
        peer.send(refusal).await;
        peer.expect(&["HELLO", "3"]).await;
        assert_eq!(world.reception.get(), expected);
        peer.send(RESP3).await;
        peer.expect(&["SUBSCRIBE", HELLO_CHANNEL]).await;
        peer.send(SUBSCRIBED).await;
        world.until(Reception::Pushed).await;
    }
}

/// Ends a connection while HELLO 3 is unanswered. If `silent`, the monitor closes it instead of the server.
async fn ends_unanswered(world: &mut World, silent: bool) {
    let mut peer = world.connect().await;
    world.probe(&mut peer, "+PONG\r\n").await.unwrap();
    peer.expect(&["HELLO", "3"]).await;
    if silent {
        world.request(ProbeRequest::Disconnect).await;
        // It stays open for a pause.
        world.request(ProbeRequest::PauseWrites(5)).await;
        peer.expect(&["CLIENT", "PAUSE", "5", "WRITE"]).await;
    } else {
        drop(peer);
        assert_eq!(world.failed().await, LinkFailure::Closed);
    }
}

#[tokio::test]
async fn hello_is_skipped_after_it_ended_the_connection_twice() {
    for silent in [false, true] {
        let mut world = World::new().await;
        ends_unanswered(&mut world, silent).await;
        ends_unanswered(&mut world, silent).await;
        let mut peer = world.connect().await;
        world.assert_only_probes(&mut peer).await;
        world.until(Reception::NoResp3).await;
    }
}

/// Reconfiguring a server kills all of its client connections. That can happen at any time, and repeatedly.
#[tokio::test]
async fn one_disconnect_during_hello_does_not_stop_subscribing() {
    let mut world = World::new().await;
    for text in ["a", "b"] {
        ends_unanswered(&mut world, false).await;
        let mut peer = world.connect_subscribed().await;
        peer.send(&pushed(text)).await;
        assert_eq!(world.reports.hello_payload().await, text);
        drop(peer);
        assert_eq!(world.failed().await, LinkFailure::Closed);
    }
}

#[tokio::test]
async fn a_new_connection_subscribes_again() {
    let mut world = World::new().await;
    for text in ["a", "b"] {
        let mut peer = world.connect_subscribed().await;
        peer.send(&pushed(text)).await;
        assert_eq!(world.reports.hello_payload().await, text);
        drop(peer);
        assert_eq!(world.failed().await, LinkFailure::Closed);
        assert_eq!(world.reception.get(), Reception::Unknown);
    }
}

/// Opens a connection with credentials, and replies to AUTH with `answer`.
async fn logging_in(world: &mut World, answer: &str) -> Peer {
    let mut settings = world.fake.settings();
    (settings.user, settings.password) = (Some("u".to_owned()), Some("p w".to_owned()));
    settings.renamed.insert("AUTH".to_owned(), "login".to_owned());
    world.settings.store(Arc::new(settings));
    world.ask_to_connect().await;
    let mut peer = world.fake.accept().await;
    peer.expect(&["login", "u", "p w"]).await;
    peer.send(answer).await;
    peer
}

#[tokio::test]
async fn an_unexpected_auth_reply_fails_the_connection() {
    for (answer, failure) in [
        ("$2\r\nOK\r\n", LinkFailure::Protocol),
        ("nonsense\r\n", LinkFailure::Protocol),
        ("-ERR max number of clients reached\r\n", LinkFailure::Protocol),
        (
            "-DENIED Redis is running in protected mode\r\n",
            LinkFailure::Protocol,
        ),
        ("", LinkFailure::Closed),
    ] {
        let mut world = World::new().await;
        let peer = logging_in(&mut world, answer).await;
        if answer.is_empty() {
            drop(peer);
        }
        assert_eq!(world.failed().await, failure, "{answer}");
    }
}

#[tokio::test]
async fn rejected_credentials_matter_only_if_the_server_requires_auth() {
    for refused in [
        "-WRONGPASS invalid username-password pair\r\n",
        "-ERR Client sent AUTH, but no password is set\r\n",
        "-ERR AUTH <password> called without any password configured for the default user.\r\n",
    ] {
        let mut world = World::new().await;
        let mut peer = logging_in(&mut world, refused).await;
        assert_eq!(peer.next().await.unwrap()[..2], ["CLIENT", "SETNAME"]);
        peer.send("-NOAUTH Authentication required.\r\n").await;
        assert_eq!(world.failed().await, LinkFailure::Auth, "{refused}");

        let mut peer = logging_in(&mut world, refused).await;
        peer.next().await.unwrap();
        peer.send("+OK\r\n").await;
        assert!(
            matches!(world.reports.input().await, MonitorInput::LinkUp { .. }),
            "{refused}"
        );
    }
}

#[tokio::test]
async fn a_server_without_users_gets_the_password_alone() {
    let mut world = World::new().await;
    let mut settings = world.fake.settings();
    (settings.user, settings.password) = (Some("u".to_owned()), Some("p".to_owned()));
    world.settings.store(Arc::new(settings));
    world.ask_to_connect().await;
    let mut peer = world.fake.accept().await;
    peer.expect(&["AUTH", "u", "p"]).await;
    peer.send("-ERR wrong number of arguments for 'auth' command\r\n")
        .await;
    peer.expect(&["AUTH", "p"]).await;
    peer.send("+OK\r\n").await;
    assert_eq!(peer.next().await.unwrap()[..2], ["CLIENT", "SETNAME"]);
    peer.send("+OK\r\n").await;
    assert!(matches!(world.reports.input().await, MonitorInput::LinkUp { .. }));
}

#[tokio::test]
async fn the_setname_reply_shows_whether_the_server_accepts_clients() {
    for (answer, failure) in [
        ("-NOAUTH Authentication required.\r\n", Some(LinkFailure::Auth)),
        ("-WRONGPASS x\r\n", Some(LinkFailure::Auth)),
        ("-NOPERM x\r\n", None),
        ("-ERR unknown command 'CLIENT'\r\n", None),
        ("-LOADING x\r\n", None),
        (
            "-ERR max number of clients reached\r\n",
            Some(LinkFailure::Protocol),
        ),
        (
            "-DENIED Redis is running in protected mode\r\n",
            Some(LinkFailure::Protocol),
        ),
        ("HTTP/1.1 400\r\n", Some(LinkFailure::Protocol)),
        ("", Some(LinkFailure::Closed)),
    ] {
        let mut world = World::new().await;
        world.ask_to_connect().await;
        let mut peer = world.fake.accept().await;
        peer.next().await.unwrap();
        peer.send(answer).await;
        if answer.is_empty() {
            drop(peer);
        }
        match failure {
            Some(failure) => assert_eq!(world.failed().await, failure, "{answer}"),
            None => assert!(matches!(world.reports.input().await, MonitorInput::LinkUp { .. })),
        }
    }
}

#[tokio::test]
async fn closed_silent_and_refused_connections_are_distinguished() {
    let mut world = World::new().await;
    world.ask_probe(false).await;
    assert_eq!(world.failed().await, LinkFailure::Closed);
    world.generation = 1;
    world
        .request(ProbeRequest::Connect {
            generation: 1,
            timeout_ms: 50,
        })
        .await;
    let _silent = world.fake.accept().await;
    assert_eq!(world.failed().await, LinkFailure::HandshakeTimeout);

    let mut settings = world.fake.settings();
    settings.address.port = 1;
    world.settings.store(Arc::new(settings));
    world.ask_to_connect().await;
    assert_eq!(world.failed().await, LinkFailure::Refused);
}
