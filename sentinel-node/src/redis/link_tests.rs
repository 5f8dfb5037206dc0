use std::time::Duration;

use futures::FutureExt as _;
use sentinel_core::operation::{Condition, Recheck};

use super::super::fake::{Fake, Reports, master, soon};
use super::super::hello::{HelloEvent, PublishResult};
use super::*;
use crate::redis::recheck::AT_ONCE;

fn granted() -> LeaseCheck {
    Box::new(|| std::future::ready(Ok(())).boxed())
}

async fn world() -> (Fake, LinkHandle, Reports) {
    let fake = Fake::start().await;
    let (ports, reports) = Reports::new();
    let (link, _) = LinkHandle::start(fake.settings().into(), &Handle::current(), ports);
    (fake, link, reports)
}

async fn published(reports: &mut Reports, fake: &Fake) -> PublishResult {
    match reports.notice().await {
        HelloEvent::Published {
            master: of,
            on,
            result,
        } => {
            assert_eq!((of, on), (master(), fake.address()));
            result
        }
        other => panic!("{other:?}"),
    }
}

fn text(text: &str) -> Arc<str> {
    Arc::from(text)
}

/// The permit is asked for when the connection stands, and a refused operation sends nothing.
#[tokio::test]
async fn an_operation_that_is_no_longer_permitted_is_not_sent() {
    let (fake, link, _reports) = world().await;
    let lease_check: LeaseCheck = Box::new(|| std::future::ready(Err("revoked".to_owned())).boxed());
    let (result, mut peer) = tokio::join!(
        link.operate(Operation::ResumeWrites, lease_check),
        fake.accept_named("cmd")
    );
    assert_eq!(result, OperationResult::Denied("revoked".to_owned()));
    drop(link);
    assert_eq!(peer.next().await, None);
}

/// Clients wait for both, and neither rests on the other.
#[tokio::test]
async fn a_replica_is_looked_at_while_the_permission_is_asked_for() {
    let (fake, link, _reports) = world().await;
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
        peer.say("$9\r\nrun_id:a\n\r\n").await;
        grant.send_replace(true);
        peer.expect(&["MULTI"]).await;
    };
    tokio::select! {
        result = link.operate(promotion(), lease_check) => panic!("{result:?}"),
        () = server => {}
    }
}

/// The server stands still; when it wakes, somebody else gives the orders.
#[tokio::test]
async fn a_permission_that_waited_for_the_look_is_asked_for_again() {
    let (fake, link, _reports) = world().await;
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
        // The server stalls for longer than a permit lasts.
        tokio::time::sleep(Duration::from_millis(50)).await;
        is_revoked.store(true, std::sync::atomic::Ordering::SeqCst);
        peer.say("$9\r\nrun_id:a\n\r\n").await;
        peer
    };
    let (result, mut peer) = tokio::join!(link.operate(promotion(), lease_check), server);
    assert_eq!(result, OperationResult::Denied("revoked".to_owned()));
    drop(link);
    assert_eq!(peer.next().await, None);
}

/// What the server showed before a permission that took its time says nothing about the moment of the order.
#[tokio::test]
async fn a_look_that_waited_for_the_permission_is_repeated() {
    let (fake, link, _reports) = world().await;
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
        peer.say("$9\r\nrun_id:a\n\r\n").await;
        // Started anew meanwhile, as far as it says.
        peer.expect(&["INFO"]).await;
        peer.say("$9\r\nrun_id:b\n\r\n").await;
    };
    let (result, ()) = tokio::join!(link.operate(promotion(), lease_check), server);
    assert!(matches!(result, OperationResult::Unfit(_)), "{result:?}");
}

/// What was seen before a pause stands for the look of the next moment, and no longer.
#[tokio::test]
async fn a_look_that_was_taken_ahead_is_repeated_when_the_promotion_comes_late() {
    let (fake, link, _reports) = world().await;
    let orders = async {
        link.operate(Operation::RewriteFile, granted()).await;
        tokio::time::sleep(2 * AT_ONCE).await;
        link.operate(promotion(), granted()).await
    };
    let server = async {
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["CONFIG", "REWRITE"]).await;
        peer.say("+OK\r\n").await;
        peer.expect(&["INFO"]).await;
        peer.say("$9\r\nrun_id:a\n\r\n").await;
        peer.expect(&["INFO"]).await;
        peer.say("$9\r\nrun_id:b\n\r\n").await;
        peer
    };
    let (result, _peer) = tokio::join!(orders, server);
    assert!(matches!(result, OperationResult::Unfit(_)), "{result:?}");
}

/// The order may have been done although its answer is lost, and the server may be forgotten a moment later (`SENTINEL REMOVE`).
#[tokio::test]
async fn a_file_that_was_put_off_is_rewritten_though_the_link_ends() {
    let (fake, link, _reports) = world().await;
    let order = Operation::Promote {
        is_rehearsed: true,
        recheck: Box::default(),
    };
    let server = async {
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["INFO"]).await;
        peer.say("$9\r\nrun_id:a\n\r\n").await;
        // A look that was slow is taken once more.
        while peer.next().await.is_some_and(|words| words == ["INFO"]) {
            peer.say("$9\r\nrun_id:a\n\r\n").await;
        }
    };
    let (result, ()) = tokio::join!(link.operate(order, granted()), server);
    assert!(matches!(result, OperationResult::Unanswered(_)), "{result:?}");
    drop(link);
    let mut peer = fake.accept_named("cmd").await;
    peer.expect(&["CONFIG", "REWRITE"]).await;
}

fn promotion() -> Operation {
    Operation::Promote {
        is_rehearsed: false,
        recheck: Box::new(Recheck {
            run_id: Some("a".into()),
            condition: Condition::Promotable {
                id: None,
                had_data: false,
                is_named: false,
            },
        }),
    }
}

#[tokio::test]
async fn a_hello_is_published_over_the_command_connection_and_its_result_told() {
    let fake = Fake::start().await;
    let (ports, mut reports) = Reports::new();
    let mut settings = fake.settings();
    settings.renamed.insert("PUBLISH".to_owned(), "tell".to_owned());
    let (link, _) = LinkHandle::start(settings.into(), &Handle::current(), ports);
    link.publish(text("2,a"));
    let mut peer = fake.accept_named("cmd").await;
    peer.expect(&["tell", "__sentinel__:hello", "2,a"]).await;
    peer.say(":1\r\n").await;
    assert_eq!(published(&mut reports, &fake).await, PublishResult::Published);
    link.publish(text("2,b"));
    peer.expect(&["tell", "__sentinel__:hello", "2,b"]).await;
    peer.say("-NOPERM no channel\r\n").await;
    let refused = PublishResult::Refused("NOPERM no channel".to_owned());
    assert_eq!(published(&mut reports, &fake).await, refused);
    link.publish(text("2,c"));
    peer.next().await.unwrap();
    drop(peer);
    assert!(matches!(
        published(&mut reports, &fake).await,
        PublishResult::Unreachable(_)
    ));
    // The next one over a new connection.
    link.publish(text("2,d"));
    let mut peer = fake.accept_named("cmd").await;
    peer.expect(&["tell", "__sentinel__:hello", "2,d"]).await;
}

#[tokio::test]
async fn a_hello_waits_for_everything_else_and_only_the_newest_does() {
    let (fake, link, mut reports) = world().await;
    let server = async {
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["SCRIPT", "KILL"]).await;
        for hello in ["2,a", "2,b", "2,c"] {
            link.publish(text(hello));
        }
        // Asked for after the hellos, and done before them.
        let server = async {
            peer.say("+OK\r\n").await;
            peer.expect(&["CLIENT", "UNPAUSE"]).await;
            peer.say("+OK\r\n").await;
        };
        let (done, ()) = tokio::join!(link.operate(Operation::ResumeWrites, granted()), server);
        assert!(matches!(done, OperationResult::Done { .. }));
        peer
    };
    let (done, mut peer) = tokio::join!(link.operate(Operation::KillScript, granted()), server);
    assert!(matches!(done, OperationResult::Done { .. }));
    peer.expect(&["PUBLISH", "__sentinel__:hello", "2,c"]).await;
    peer.say(":0\r\n").await;
    assert_eq!(published(&mut reports, &fake).await, PublishResult::Published);
    let operation = tokio::spawn(async move { link.operate(Operation::ResumeWrites, granted()).await });
    peer.expect(&["CLIENT", "UNPAUSE"]).await;
    assert!(reports.notice.is_empty());
    operation.abort();
}

/// A server whose clients are paused answers neither PUBLISH nor what follows it.
#[tokio::test]
async fn an_operation_does_not_stand_behind_a_hello_that_is_not_answered() {
    let (fake, link, mut reports) = world().await;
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
    peer.say("+OK\r\n").await;
    assert!(matches!(
        soon(operation).await.unwrap(),
        OperationResult::Done { .. }
    ));
    assert_eq!(stuck.next().await, None, "its connection is closed");
}

#[tokio::test]
async fn a_hello_that_just_went_out_costs_the_next_request_no_connection() {
    let (fake, link, mut reports) = world().await;
    link.publish(text("2,a"));
    let mut peer = fake.accept_named("cmd").await;
    peer.next().await.unwrap();
    let operation = tokio::spawn(async move { link.operate(Operation::ResumeWrites, granted()).await });
    peer.say(":1\r\n").await;
    peer.expect(&["CLIENT", "UNPAUSE"]).await;
    assert_eq!(published(&mut reports, &fake).await, PublishResult::Published);
    operation.abort();
}

/// Whoever suspects something will not want to wait for it. Of a server that is well nothing is asked over a second one.
#[tokio::test]
async fn the_connection_for_operations_is_made_when_it_is_asked_for() {
    let (fake, link, _reports) = world().await;
    link.prepare();
    let mut peer = fake.accept_named("cmd").await;
    let operation = tokio::spawn(async move { link.operate(Operation::ResumeWrites, granted()).await });
    peer.expect(&["CLIENT", "UNPAUSE"]).await;
    operation.abort();
}

#[tokio::test]
async fn a_link_that_rests_has_no_connection_and_no_task_and_gets_both_again() {
    let (fake, link, _reports) = world().await;
    link.publish(text("hello"));
    let mut peer = fake.accept_named("cmd").await;
    peer.expect(&["PUBLISH", "__sentinel__:hello", "hello"]).await;
    peer.say(":1\r\n").await;
    assert_eq!(peer.next().await, None);
    assert!(link.0.commands.load().is_none());

    let operation = tokio::spawn(async move { link.operate(Operation::ResumeWrites, granted()).await });
    fake.accept_named("cmd")
        .await
        .expect(&["CLIENT", "UNPAUSE"])
        .await;
    operation.abort();
}

/// The receipt shows the server as it was before the order. A user who may not see that gives the order without it.
#[tokio::test]
async fn the_order_to_follow_brings_its_receipt_or_goes_without() {
    const QUEUED: &str = "+QUEUED\r\n";
    const ROLE: &str = "*5\r\n$5\r\nslave\r\n$8\r\n10.0.0.9\r\n:6379\r\n$7\r\nconnect\r\n:-1\r\n";
    let order: [&[&str]; 7] = [
        &["MULTI"],
        &["INFO", "replication"],
        &["SLAVEOF", "10.0.0.9", "6379"],
        &["CLIENT", "KILL", "TYPE", "normal"],
        &["CLIENT", "KILL", "TYPE", "pubsub"],
        &["CONFIG", "REWRITE"],
        &["EXEC"],
    ];
    for may_see in [true, false] {
        let (fake, link, _reports) = world().await;
        let follow = Operation::Follow {
            master: sentinel_proto::HostPort::new("10.0.0.9", 6379),
            resume_writes: false,
            recheck: Box::default(),
        };
        let operation = tokio::spawn(async move { link.operate(follow, granted()).await });
        let mut peer = fake.accept_named("cmd").await;
        peer.expect(&["INFO"]).await;
        peer.say(if may_see {
            "$11\r\nrole:master\r\n"
        } else {
            "-NOPERM no info\r\n"
        })
        .await;
        for words in order {
            peer.expect(words).await;
        }
        peer.expect(&["ROLE"]).await;
        if may_see {
            let info = "$48\r\nrole:master\r\nmaster_replid:aa\r\nmaster_repl_offset:9\r\n";
            let info = info.replace("$48", &format!("${}", info.len() - 5)) + "\r\n";
            let done = format!(
                "+OK\r\n{}*5\r\n{info}+OK\r\n+OK\r\n:0\r\n:0\r\n{ROLE}",
                QUEUED.repeat(5)
            );
            peer.say(&done).await;
        } else {
            let refused = format!(
                "+OK\r\n-NOPERM no info\r\n{}-EXECABORT x\r\n{ROLE}",
                QUEUED.repeat(4)
            );
            peer.say(&refused).await;
            for words in order.iter().filter(|words| words[0] != "INFO") {
                peer.expect(words).await;
            }
            peer.expect(&["ROLE"]).await;
            let done = format!(
                "+OK\r\n{}*4\r\n+OK\r\n+OK\r\n:0\r\n:0\r\n{ROLE}",
                QUEUED.repeat(4)
            );
            peer.say(&done).await;
        }
        let OperationResult::Done { role, report } = soon(operation).await.unwrap() else {
            panic!("it was done");
        };
        assert!(role.is_some());
        let offset = report.and_then(|report| report.master_repl_offset);
        assert_eq!(offset, may_see.then_some(9));
    }
}
