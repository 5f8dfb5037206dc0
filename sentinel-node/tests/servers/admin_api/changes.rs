//! Tests the audit log, option rollback and scheduled downtime in the admin API.

use super::*;
use sentinel_core::commit::{Attribution, Author, Command, OptionChange, apply};
use sentinel_proto::peer::LOG_VERSION;

const ADMIN: &str = "Authorization: Bearer t0ken\r\n";
const READER: &str = "Authorization: Bearer look\r\n";

/// Applies two option changes to `m`, with an author for the audit log, as entries 20 and 21. Also raises the cluster's log
/// version to the current one.
fn with_changes(server: &Server) {
    let mut state = (*state(9, 6379)).clone();
    state.log_version = LOG_VERSION;
    let grace = [OptionChange::DataGraceMs(5), OptionChange::DataGraceMs(6)];
    for (index, change) in (20..).zip(grace) {
        let author = Author {
            name: "anna".to_owned(),
            role: "operator".to_owned(),
            address: "10.0.0.7:5000".to_owned(),
            request: "POST /v1/masters/m/options".to_owned(),
        };
        let by = Attribution {
            author,
            sentinel: SentinelId::from_bytes([1; 20]),
            at: WallTime(7),
        };
        let set = Command::SetOptions {
            master: name("m"),
            changes: vec![change],
        };
        let attributed = Command::Attributed {
            by: Box::new(by),
            command: Box::new(set),
        };
        apply(&mut state, index, &attributed);
    }
    server.view.state.store(Arc::new(state));
}

#[tokio::test]
async fn the_audit_log_lists_changes_with_their_authors() {
    let server = start(|_| {});
    let address = serve(&server, None).await;
    assert_eq!(json(address, "/v1/audit").await, Value::Array(Vec::new()));
    with_changes(&server);
    let all = json(address, "/v1/audit").await;
    assert_eq!(all.as_array().unwrap().len(), 2);
    let first = &all[0];
    assert_eq!((&first["by"], &first["index"]), (&"anna".into(), &20.into()));
    assert_eq!(first["what"], "SENTINEL SET m data-grace 5");
    assert_eq!(first["options"][0]["before"], "30000");
    assert_eq!(json(address, "/v1/masters/m/history").await, all);
    assert_eq!(json(address, "/v1/audit?after=20").await[0], all[1]);
    assert_eq!(json(address, "/v1/audit?limit=1").await[0], all[1]);
    assert_eq!(http(address, "GET /v1/audit?since=1", "").await.0, 400);
    assert_eq!(http(address, "GET /v1/masters/x/history", "").await.0, 404);
    let (status, text, _) = run_cli(address, &["audit"], None).await;
    assert_eq!(status, Some(0));
    let line =
        "anna (operator) from 10.0.0.7:5000: SENTINEL SET m data-grace 5\n    data-grace: 30000 -> 5\n";
    assert!(text.contains(line), "{text}");
}

#[tokio::test]
async fn rollback_restores_earlier_options() {
    let mut server = start(|_| {});
    let address = serve(&server, Some("t0ken")).await;
    with_changes(&server);
    let path = "POST /v1/masters/m/rollback?before=20";
    assert_eq!(http(address, path, "").await.0, 401);
    assert_eq!(http(address, path, READER).await.0, 403);
    for (request, expected) in [
        ("/v1/masters/m/rollback", 400),
        ("/v1/masters/m/rollback?before=20&dryrun=true", 400),
        ("/v1/masters/x/rollback?before=20", 404),
        ("/v1/masters/m/rollback?before=3", 409),
    ] {
        let (status, body) = http(address, &format!("POST {request}"), ADMIN).await;
        assert_eq!(status, expected, "{request}: {body}");
    }
    let (status, body) = http(address, &format!("{path}&dry_run=true"), ADMIN).await;
    assert!(
        status == 200 && body.contains("data-grace 6 -> 30000"),
        "{status} {body}"
    );
    assert!(server.writes.try_recv().is_err(), "nothing was changed");
    assert_eq!(http(address, path, ADMIN).await.0, 200);
    assert_eq!(server.writes.recv().await.unwrap(), "set m [data-grace 30000]");
}

#[tokio::test]
async fn downtime_is_validated_and_scheduled() {
    let mut server = start(|_| {});
    let address = serve(&server, Some("t0ken")).await;
    let path = "POST /v1/downtime?server=127.0.0.1:6380&seconds=60&reason=disk";
    assert_eq!(http(address, path, "").await.0, 401);
    assert_eq!(http(address, path, READER).await.0, 403);
    with_changes(&server);
    for (query, expected) in [
        ("?server=127.0.0.1:6380", 400),
        ("?server=127.0.0.1:6380&seconds=-1", 400),
        ("?server=nowhere&seconds=60", 400),
        ("?server=127.0.0.1:7000&seconds=60", 409),
    ] {
        let (status, body) = http(address, &format!("POST /v1/downtime{query}"), ADMIN).await;
        assert_eq!(status, expected, "{query}: {body}");
    }
    assert!(server.writes.try_recv().is_err(), "nothing was changed");
    // Ignore the status: `Recorder` rejects writes that contain 77 or 78, as a timestamp may.
    http(address, path, ADMIN).await;
    let write = server.writes.recv().await.unwrap();
    assert!(
        write.starts_with("SetDowntime") && write.contains("reason: \"disk\""),
        "{write}"
    );
}
