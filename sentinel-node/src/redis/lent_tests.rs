use std::future::poll_fn;

use arc_swap::ArcSwap;
use sentinel_core::monitor::{LinkFailure, MonitorInput, RoleAnswer};

use super::super::fake::{Fake, Peer, Reports, pushed, soon};
use super::super::hello::{HelloNews, SharedHearing};
use super::super::probe::{Probe, ProbeRequest};
use super::*;
use crate::net::hangups::Hangups;

const ROLE: &str = "*3\r\n$6\r\nmaster\r\n:7\r\n*0\r\n";
const INFO: &str = "=16\r\ntxt:run_id:abc\r\n\r\n";

/// A probe that hears hellos, and its server.
struct World {
    probe: Probe,
    peer: Peer,
    reports: Reports,
}

async fn next(probe: &mut Probe) -> MonitorInput {
    soon(poll_fn(|cx| probe.poll(cx))).await
}

impl World {
    async fn new() -> Self {
        let (fake, (ports, reports)) = (Fake::start().await, Reports::new());
        let settings = Arc::new(ArcSwap::from_pointee(fake.settings()));
        let mut probe = Probe::new(settings, ports.hellos, SharedHearing::default());
        probe.request(ProbeRequest::Connect {
            generation: 1,
            timeout_ms: 10_000,
        });
        let (_, peer) = tokio::join!(next(&mut probe), fake.accept_named("probe"));
        let mut world = Self { probe, peer, reports };
        world.probe_by_itself("+PONG\r\n").await;
        assert!(!world.probe.can_lend(), "it has asked for hellos");
        let Self { probe, peer, .. } = &mut world;
        let grants = async {
            peer.expect(&["HELLO", "3"]).await;
            peer.say("%1\r\n$5\r\nproto\r\n:3\r\n").await;
            peer.expect(&["SUBSCRIBE", HELLO_CHANNEL]).await;
            peer.say(">3\r\n$9\r\nsubscribe\r\n$18\r\n__sentinel__:hello\r\n:1\r\n")
                .await;
        };
        let subscribes = poll_fn(|cx| match probe.poll(cx).is_pending() && probe.can_lend() {
            true => std::task::Poll::Ready(()),
            false => std::task::Poll::Pending,
        });
        tokio::join!(grants, soon(subscribes));
        world
    }

    async fn probe_by_itself(&mut self, answer: &str) -> MonitorInput {
        self.probe.request(ProbeRequest::Probe {
            generation: 1,
            with_role: false,
        });
        let answers = async {
            self.peer.expect(&["PING"]).await;
            self.peer.say(answer).await;
        };
        tokio::join!(next(&mut self.probe), answers).0
    }

    /// The connection, with a whole probe on its way.
    async fn asked(&mut self) -> Lent {
        assert!(self.probe.can_lend());
        let mut lent = self.probe.lend().unwrap();
        assert!(lent.ask(true, true));
        for word in ["PING", "ROLE", "INFO"] {
            self.peer.expect(&[word]).await;
        }
        lent
    }

    /// What a look finds once the server has said this.
    async fn found(&mut self, lent: &mut Lent, said: &str) -> Found {
        self.peer.say(said).await;
        let mut room = vec![0; said.len()];
        soon(async {
            while lent.socket.peek(&mut room).unwrap_or(0) < said.len() {
                tokio::task::yield_now().await;
            }
        })
        .await;
        lent.look(Some(RoleGist::of_master(&[])))
    }
}

#[tokio::test]
async fn the_expected_answer_is_found_between_hellos_and_behind_that_to_a_publish() {
    let mut world = World::new().await;
    let mut lent = world.probe.lend().unwrap();
    assert!(lent.publish("mine") && !lent.publish("another one") && lent.ask(true, true));
    world.peer.expect(&["PUBLISH", HELLO_CHANNEL, "mine"]).await;
    assert!(matches!(lent.look(None), Found::Nothing));
    let said = format!(
        "{}:1\r\n+PONG\r\n{ROLE}{INFO}{}",
        pushed("mine"),
        pushed("theirs")
    );
    let Found::Expected(Some(7), Some((text, report))) = world.found(&mut lent, &said).await else {
        panic!("not found");
    };
    assert_eq!(
        (text.bytes(), report.run_id),
        (b"run_id:abc\r\n".into(), Some("abc".into()))
    );
    assert_eq!(world.reports.heard().await, "mine");
    let published = world.reports.news().await;
    assert!(matches!(
        published,
        HelloNews::Published {
            result: PublishResult::Published,
            ..
        }
    ));
    assert_eq!(world.reports.heard().await, "theirs");
}

#[tokio::test]
async fn wherever_an_answer_breaks_off_the_probe_reads_all_of_it_once() {
    let mut world = World::new().await;
    let said = format!("{}+PONG\r\n{}{ROLE}{INFO}", pushed("one"), pushed("two"));
    for at in 1..said.len() {
        let mut lent = world.asked().await;
        let found = world.found(&mut lent, &said[..at]).await;
        assert!(matches!(found, Found::Other | Found::Nothing), "{at}");
        world.probe.take_back(lent);
        world.peer.say(&said[at..]).await;
        let probed = next(&mut world.probe).await;
        let is_whole = matches!(
            probed,
            MonitorInput::Probed {
                ping: Ok(_),
                role: RoleAnswer::Role(_),
                ..
            }
        );
        assert!(is_whole, "{at}: {probed:?}");
        assert!(
            matches!(next(&mut world.probe).await, MonitorInput::FullInfo(_)),
            "{at}"
        );
        assert_eq!(
            [world.reports.heard().await, world.reports.heard().await],
            ["one", "two"]
        );
    }
}

#[tokio::test]
async fn any_other_answer_is_for_the_probe() {
    let mut world = World::new().await;
    let turned = "*5\r\n$5\r\nslave\r\n$1\r\nm\r\n:1\r\n$9\r\nconnected\r\n:7\r\n";
    for (ping, role) in [
        ("-BUSY a script\r\n", ROLE),
        ("+PONG\r\n", turned),
        ("+PONG\r\n", "-NOPERM no\r\n"),
    ] {
        let mut lent = world.asked().await;
        let found = world.found(&mut lent, &format!("{ping}{role}{INFO}")).await;
        assert!(matches!(found, Found::Other), "{ping}{role}");
        assert!(
            matches!(lent.look(None), Found::Other),
            "a second look takes nothing more"
        );
        world.probe.take_back(lent);
        let MonitorInput::Probed { ping: answer, .. } = next(&mut world.probe).await else {
            panic!("{ping}{role}");
        };
        assert_eq!(answer.is_ok(), ping.starts_with('+'));
        assert!(matches!(next(&mut world.probe).await, MonitorInput::FullInfo(_)));
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_end_of_a_connection_is_told_at_once_and_an_answer_is_not() {
    let (mut world, hangups) = (World::new().await, Hangups::new().unwrap());
    let mut lent = world.asked().await;
    hangups.watch(lent.socket(), 5).unwrap();
    world.found(&mut lent, "+PO").await;
    assert!(poll_fn(|cx| std::task::Poll::Ready(hangups.closed(cx).is_empty())).await);
    drop(world.peer);
    let closed = poll_fn(|cx| match hangups.closed(cx) {
        keys if keys.is_empty() => std::task::Poll::Pending,
        keys => std::task::Poll::Ready(keys),
    });
    assert_eq!(soon(closed).await, [5]);
    world.probe.take_back(lent);
    assert!(!world.probe.can_lend());
    let failed = next(&mut world.probe).await;
    assert!(matches!(
        failed,
        MonitorInput::LinkFailed {
            failure: LinkFailure::Closed,
            ..
        }
    ));
}

#[tokio::test]
async fn what_a_full_socket_does_not_take_is_sent_by_the_probe_once() {
    let mut world = World::new().await;
    let mut lent = world.probe.lend().unwrap();
    // More than the buffers of both ends hold.
    let long = "x".repeat(16 << 20);
    assert!(!lent.publish(&long));
    world.probe.take_back(lent);
    let World { probe, peer, .. } = &mut world;
    let words = ["PUBLISH", HELLO_CHANNEL, &long];
    tokio::select! {
        input = next(probe) => panic!("{input:?}"),
        () = peer.expect(&words) => {}
    }
    world.peer.say(":1\r\n").await;
    let probed = world.probe_by_itself("+PONG\r\n").await;
    assert!(matches!(probed, MonitorInput::Probed { ping: Ok(_), .. }));
}
