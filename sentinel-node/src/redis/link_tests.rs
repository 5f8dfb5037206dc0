use std::time::Duration;

use futures::FutureExt as _;
use sentinel_core::operation::{Condition, Recheck};

use super::super::fake::{FakeServer, Reports, in_time, master};
use super::super::hello::{HelloEvent, PublishResult};
use super::*;
use crate::redis::recheck::FRESH_FOR;

fn granted() -> LeaseCheck {
    Box::new(|| std::future::ready(Ok(())).boxed())
}

async fn setup() -> (FakeServer, LinkHandle, Reports) {
    let fake = FakeServer::start().await;
    let (ports, reports) = Reports::new();
    let (link, _) = LinkHandle::start(fake.settings().into(), &Handle::current(), ports);
    (fake, link, reports)
}

async fn published(reports: &mut Reports, fake: &FakeServer) -> PublishResult {
    match reports.hello_event().await {
        HelloEvent::Published {
            master: of,
            server,
            result,
        } => {
            assert_eq!((of, server), (master(), fake.address()));
            result
        }
        other => panic!("{other:?}"),
    }
}

fn text(text: &str) -> Arc<str> {
    Arc::from(text)
}

/// The lease is checked after the connection is established.
#[tokio::test]
async fn an_operation_that_is_no_longer_permitted_is_not_sent() {
    let (fake, link, _reports) = setup().await;
    let lease_check: LeaseCheck = Box::new(|| std::future::ready(Err("revoked".to_owned())).boxed());
    let (result, mut peer) = tokio::join!(
        link.operate(Operation::ResumeWrites, lease_check),
        fake.accept_named("cmd")
    );
    assert_eq!(result, OperationResult::Denied("revoked".to_owned()));
    drop(link);
    assert_eq!(peer.next().await, None);
}

/// Clients wait for both, and they are independent.
#[tokio::test]
async fn the_recheck_and_the_lease_check_run_concurrently() {
    let (fake, link, _reports) = setup().await;
    let (grant, granted) = tokio::sync::watch::channel(false);
    let lease_check: LeaseCheck = Box::new(move || {
        let mut granted = granted.clone();
        async move {
            granted
                .wait_for(|yes| *yes)
                .await
                .map(|_| ())
                .map_err(|e| e.to_string())
        }
        .boxed()
    });
    let server = async {
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["INFO"]).await;
        peer.send("$9\r\nrun_id:a\n\r\n").await;
        grant.send_replace(true);
        peer.expect(&["MULTI"]).await;
    };
    tokio::select! {
        result = link.operate(promotion(), lease_check) => panic!("{result:?}"),
        () = server => {}
    }
}

/// By the time that a stalled server answers, another sentinel may be leading the failover.
#[tokio::test]
async fn the_lease_is_checked_again_after_a_slow_recheck() {
    let (fake, link, _reports) = setup().await;
    let is_revoked = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let revoked = Arc::clone(&is_revoked);
    let lease_check: LeaseCheck = Box::new(move || {
        let answer = match revoked.load(std::sync::atomic::Ordering::SeqCst) {
            true => Err("revoked".to_owned()),
            false => Ok(()),
        };
        std::future::ready(answer).boxed()
    });
    let server = async {
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["INFO"]).await;
        // The server stalls for longer than a lease lasts.
        tokio::time::sleep(Duration::from_millis(50)).await;
        is_revoked.store(true, std::sync::atomic::Ordering::SeqCst);
        peer.send("$9\r\nrun_id:a\n\r\n").await;
        peer
    };
    let (result, mut peer) = tokio::join!(link.operate(promotion(), lease_check), server);
    assert_eq!(result, OperationResult::Denied("revoked".to_owned()));
    drop(link);
    assert_eq!(peer.next().await, None);
}

/// After a slow lease check, the server's earlier report is out of date.
#[tokio::test]
async fn the_recheck_is_repeated_after_a_slow_lease_check() {
    let (fake, link, _reports) = setup().await;
    let lease_check: LeaseCheck = Box::new(|| {
        async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            Ok(())
        }
        .boxed()
    });
    let server = async {
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["INFO"]).await;
        peer.send("$9\r\nrun_id:a\n\r\n").await;
        // The server has restarted meanwhile.
        peer.expect(&["INFO"]).await;
        peer.send("$9\r\nrun_id:b\n\r\n").await;
    };
    let (result, ()) = tokio::join!(link.operate(promotion(), lease_check), server);
    assert!(matches!(result, OperationResult::Unfit(_)), "{result:?}");
}

/// An `INFO` prefetched before a pause is valid only briefly.
#[tokio::test]
async fn prefetched_info_is_not_used_for_a_late_promotion() {
    let (fake, link, _reports) = setup().await;
    let commands = async {
        link.operate(Operation::RewriteFile, granted()).await;
        tokio::time::sleep(2 * FRESH_FOR).await;
        link.operate(promotion(), granted()).await
    };
    let server = async {
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["CONFIG", "REWRITE"]).await;
        peer.send("+OK\r\n").await;
        peer.expect(&["INFO"]).await;
        peer.send("$9\r\nrun_id:a\n\r\n").await;
        peer.expect(&["INFO"]).await;
        peer.send("$9\r\nrun_id:b\n\r\n").await;
        peer
    };
    let (result, _peer) = tokio::join!(commands, server);
    assert!(matches!(result, OperationResult::Unfit(_)), "{result:?}");
}

/// The command may have run although its reply was lost, and `SENTINEL REMOVE` may drop the link a moment later.
#[tokio::test]
async fn a_deferred_rewrite_runs_even_if_the_link_is_dropped() {
    let (fake, link, _reports) = setup().await;
    let promote = Operation::Promote {
        is_disk_tested: true,
        recheck: Box::default(),
    };
    let server = async {
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["INFO"]).await;
        peer.send("$9\r\nrun_id:a\n\r\n").await;
        // A slow recheck is repeated.
        while peer.next().await.is_some_and(|words| words == ["INFO"]) {
            peer.send("$9\r\nrun_id:a\n\r\n").await;
        }
    };
    let (result, ()) = tokio::join!(link.operate(promote, granted()), server);
    assert!(matches!(result, OperationResult::Unanswered(_)), "{result:?}");
    drop(link);
    let mut peer = fake.accept_named("cmd").await;
    peer.expect(&["CONFIG", "REWRITE"]).await;
}

fn promotion() -> Operation {
    Operation::Promote {
        is_disk_tested: false,
        recheck: Box::new(Recheck {
            run_id: Some("a".into()),
            condition: Condition::Promotable {
                id: None,
                master_id: None,
                had_data: false,
                is_named: false,
            },
        }),
    }
}

#[tokio::test]
async fn a_hello_uses_the_command_connection_and_reports_its_result() {
    let fake = FakeServer::start().await;
    let (ports, mut reports) = Reports::new();
    let mut settings = fake.settings();
    settings.renamed.insert("PUBLISH".to_owned(), "tell".to_owned());
    let (link, _) = LinkHandle::start(settings.into(), &Handle::current(), ports);
    link.publish(text("2,a"));
    let mut peer = fake.accept_named("cmd").await;
    peer.expect(&["tell", "__sentinel__:hello", "2,a"]).await;
    peer.send(":1\r\n").await;
    assert_eq!(published(&mut reports, &fake).await, PublishResult::Published);
    link.publish(text("2,b"));
    peer.expect(&["tell", "__sentinel__:hello", "2,b"]).await;
    peer.send("-NOPERM no channel\r\n").await;
    let refused = PublishResult::Refused("NOPERM no channel".to_owned());
    assert_eq!(published(&mut reports, &fake).await, refused);
    link.publish(text("2,c"));
    peer.next().await.unwrap();
    drop(peer);
    assert!(matches!(
        published(&mut reports, &fake).await,
        PublishResult::Unreachable(_)
    ));
    // The next hello uses a new connection.
    link.publish(text("2,d"));
    let mut peer = fake.accept_named("cmd").await;
    peer.expect(&["tell", "__sentinel__:hello", "2,d"]).await;
}

#[tokio::test]
async fn operations_go_first_and_only_the_newest_hello_is_kept() {
    let (fake, link, mut reports) = setup().await;
    let server = async {
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["SCRIPT", "KILL"]).await;
        for hello in ["2,a", "2,b", "2,c"] {
            link.publish(text(hello));
        }
        // This operation is requested after the hellos, but runs before them.
        let server = async {
            peer.send("+OK\r\n").await;
            peer.expect(&["CLIENT", "UNPAUSE"]).await;
            peer.send("+OK\r\n").await;
        };
        let (done, ()) = tokio::join!(link.operate(Operation::ResumeWrites, granted()), server);
        assert!(matches!(done, OperationResult::Done { .. }));
        peer
    };
    let (done, mut peer) = tokio::join!(link.operate(Operation::KillScript, granted()), server);
    assert!(matches!(done, OperationResult::Done { .. }));
    peer.expect(&["PUBLISH", "__sentinel__:hello", "2,c"]).await;
    peer.send(":0\r\n").await;
    assert_eq!(published(&mut reports, &fake).await, PublishResult::Published);
    let operation = tokio::spawn(async move { link.operate(Operation::ResumeWrites, granted()).await });
    peer.expect(&["CLIENT", "UNPAUSE"]).await;
    assert!(reports.hello_events.is_empty());
    operation.abort();
}

/// A server whose clients are paused answers neither PUBLISH nor what follows it.
#[tokio::test]
async fn an_unanswered_hello_does_not_block_an_operation() {
    let (fake, link, mut reports) = setup().await;
    link.publish(text("2,a"));
    let mut stuck = fake.accept_named("cmd").await;
    stuck.next().await.unwrap();
    let operation = tokio::spawn(async move { link.operate(Operation::ResumeWrites, granted()).await });
    let mut peer = fake.accept_named("cmd").await;
    peer.expect(&["CLIENT", "UNPAUSE"]).await;
    assert!(matches!(
        published(&mut reports, &fake).await,
        PublishResult::Unreachable(_)
    ));
    peer.send("+OK\r\n").await;
    assert!(matches!(
        in_time(operation).await.unwrap(),
        OperationResult::Done { .. }
    ));
    assert_eq!(stuck.next().await, None, "its connection is closed");
}

#[tokio::test]
async fn the_connection_is_reused_after_a_promptly_answered_hello() {
    let (fake, link, mut reports) = setup().await;
    link.publish(text("2,a"));
    let mut peer = fake.accept_named("cmd").await;
    peer.next().await.unwrap();
    let operation = tokio::spawn(async move { link.operate(Operation::ResumeWrites, granted()).await });
    peer.send(":1\r\n").await;
    peer.expect(&["CLIENT", "UNPAUSE"]).await;
    assert_eq!(published(&mut reports, &fake).await, PublishResult::Published);
    operation.abort();
}

/// Connecting early saves time when a failure is suspected. A healthy server needs no second connection.
#[tokio::test]
async fn prepare_opens_the_command_connection() {
    let (fake, link, _reports) = setup().await;
    link.preconnect();
    let mut peer = fake.accept_named("cmd").await;
    let operation = tokio::spawn(async move { link.operate(Operation::ResumeWrites, granted()).await });
    peer.expect(&["CLIENT", "UNPAUSE"]).await;
    operation.abort();
}

#[tokio::test]
async fn an_idle_link_drops_its_connection_and_task_until_needed() {
    let (fake, link, _reports) = setup().await;
    link.publish(text("hello"));
    let mut peer = fake.accept_named("cmd").await;
    peer.expect(&["PUBLISH", "__sentinel__:hello", "hello"]).await;
    peer.send(":1\r\n").await;
    assert_eq!(peer.next().await, None);
    assert!(link.0.commands.load().is_none());

    let operation = tokio::spawn(async move { link.operate(Operation::ResumeWrites, granted()).await });
    fake.accept_named("cmd")
        .await
        .expect(&["CLIENT", "UNPAUSE"])
        .await;
    operation.abort();
}

/// The receipt is the server's `INFO` from just before the role change. It is omitted if the user may not run `INFO`.
#[tokio::test]
async fn follow_returns_a_receipt_unless_info_is_denied() {
    const QUEUED: &str = "+QUEUED\r\n";
    const ROLE: &str = "*5\r\n$5\r\nslave\r\n$8\r\n10.0.0.9\r\n:6379\r\n$7\r\nconnect\r\n:-1\r\n";
    let expected: [&[&str]; 7] = [
        &["MULTI"],
        &["INFO", "replication"],
        &["SLAVEOF", "10.0.0.9", "6379"],
        &["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"],
        &["CLIENT", "KILL", "TYPE", "pubsub"],
        &["CONFIG", "REWRITE"],
        &["EXEC"],
    ];
    for may_run_info in [true, false] {
        let (fake, link, _reports) = setup().await;
        let follow = Operation::Follow {
            master: sentinel_proto::HostPort::new("10.0.0.9", 6379),
            resume_writes: false,
            recheck: Box::default(),
        };
        let operation = tokio::spawn(async move { link.operate(follow, granted()).await });
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["INFO"]).await;
        peer.send(if may_run_info {
            "$11\r\nrole:master\r\n"
        } else {
            "-NOPERM no info\r\n"
        })
        .await;
        for words in expected {
            peer.expect(words).await;
        }
        peer.expect(&["ROLE"]).await;
        if may_run_info {
            let info = "$48\r\nrole:master\r\nmaster_replid:aa\r\nmaster_repl_offset:9\r\n";
            let info = info.replace("$48", &format!("${}", info.len() - 5)) + "\r\n";
            let done = format!(
                "+OK\r\n{}*5\r\n{info}+OK\r\n+OK\r\n:0\r\n:0\r\n{ROLE}",
                QUEUED.repeat(5)
            );
            peer.send(&done).await;
        } else {
            let refused = format!(
                "+OK\r\n-NOPERM no info\r\n{}-EXECABORT x\r\n{ROLE}",
                QUEUED.repeat(4)
            );
            peer.send(&refused).await;
            for words in expected.iter().filter(|words| words[0] != "INFO") {
                peer.expect(words).await;
            }
            peer.expect(&["ROLE"]).await;
            let done = format!(
                "+OK\r\n{}*4\r\n+OK\r\n+OK\r\n:0\r\n:0\r\n{ROLE}",
                QUEUED.repeat(4)
            );
            peer.send(&done).await;
        }
        let OperationResult::Done { role, report } = in_time(operation).await.unwrap() else {
            panic!("it was done");
        };
        assert!(role.is_some());
        let offset = report.and_then(|report| report.master_repl_offset);
        assert_eq!(offset, may_run_info.then_some(9));
    }
}
