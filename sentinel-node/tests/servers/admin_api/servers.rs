//! Tests the routes about data servers: `boot-role` before a start, `drain` before a stop, and the preflight `check`.

use super::*;
use crate::server_support::Client;

const ADMIN: &str = "Authorization: Bearer t0ken\r\n";

#[tokio::test]
async fn boot_role_returns_the_role_for_a_starting_server() {
    let server = start(|_| {});
    let address = serve(&server, None).await;
    let role = |port: u16, more: &str| format!("/v1/boot-role?server=127.0.0.1:{port}{more}");
    let master = json(address, &role(6379, "")).await;
    assert_eq!(
        (&master["role"], &master["line"]),
        (&"master".into(), &"replicaof no one".into())
    );
    let own = json(address, &role(6380, "&data=true&waited=5")).await;
    assert_eq!(own["line"], "replicaof 127.0.0.1 0", "nobody knows what it holds");
    let empty = json(address, &role(6380, "&data=false")).await;
    assert_eq!(
        (&empty["of"], &empty["master"]),
        (&"127.0.0.1:6379".into(), &"m".into())
    );
    let new = json(address, &role(7000, "&master=m")).await;
    assert_eq!(new["of"], "127.0.0.1:6379");
    for (query, expected) in [
        ("?server=127.0.0.1:7000", 409),
        ("?server=nowhere", 400),
        ("?server=127.0.0.1:6380&data=maybe", 400),
        ("?server=127.0.0.1:6380&empty=true", 400),
        ("", 400),
    ] {
        let (status, body) = http(address, &format!("GET /v1/boot-role{query}"), "").await;
        assert_eq!(status, expected, "{query}: {body}");
    }
    let mut client = Client::connect(&server).await;
    let reply = client.ask("SENTINEL BOOT-ROLE 127.0.0.1 6380 EMPTY").await;
    assert_eq!(format!("{reply:?}").matches("6379").count(), 1, "{reply:?}");
    let reply = client.ask("SENTINEL BOOT-ROLE 127.0.0.1 6380 NONSENSE").await;
    assert!(format!("{reply:?}").contains("takes DATA or EMPTY"), "{reply:?}");
    // The node loses contact with the Raft majority.
    server.view.freshness.end();
    let (status, _) = http(address, &format!("GET {}", role(6380, "")), "").await;
    assert_eq!(status, 503, "may be out of date");
}

#[tokio::test]
async fn drain_fails_over_a_master_but_not_a_replica() {
    let mut server = start(|_| {});
    let address = serve(&server, Some("t0ken")).await;
    let path = |port: u16| format!("POST /v1/drain?server=127.0.0.1:{port}");
    assert_eq!(http(address, &path(6379), "").await.0, 401);
    let reader = "Authorization: Bearer look\r\n";
    assert_eq!(http(address, &path(6379), reader).await.0, 403);
    assert!(
        http(address, &path(6380), ADMIN)
            .await
            .1
            .contains("\"may_stop\":true")
    );
    let mark = server.writes.try_recv().unwrap();
    assert!(mark.contains("Drain"), "{mark}");
    for (request, expected, text) in [
        (format!("{}&dry_run=true", path(6379)), 200, "hands-over"),
        (format!("{}&dryrun=true", path(6379)), 400, "nothing was changed"),
        (path(7000), 409, "no master has a server at 127.0.0.1:7000"),
    ] {
        let (status, body) = http(address, &request, ADMIN).await;
        assert!(
            status == expected && body.contains(text),
            "{request}: {status} {body}"
        );
        assert!(server.writes.try_recv().is_err(), "{request}");
    }
    assert_eq!(http(address, &path(6379), ADMIN).await.0, 200);
    // The trailing `false` is the failover's `accept_loss` flag.
    for expected in [
        "would fail over m to 127.0.0.1:6380",
        "Drain",
        "failover m to 127.0.0.1:6380 false",
    ] {
        let write = server.writes.try_recv().unwrap();
        assert!(write.contains(expected), "{write}");
    }
}

#[tokio::test]
async fn check_rejects_unknown_masters_and_wrong_methods() {
    let server = start(|_| {});
    let address = serve(&server, None).await;
    assert_eq!(http(address, "GET /v1/masters/x/check", "").await.0, 404);
    assert_eq!(http(address, "POST /v1/check", "").await.0, 405);
}
